//! A gate's partial replica of the state, and the checks that it can decide locally.

use std::borrow::Cow;
use std::sync::OnceLock;

use fastbloom::BloomFilter;
use hashbrown::HashMap;
use refrain_proto::v1::{GateChanges, GatePosition};

use super::scope::{Scope, fingerprint};
use crate::{
    command::Decision,
    gate::Subscription,
    ids::Millis,
    names::{Namespace, PurposeName, ServiceName},
    state::{
        State,
        preferences::{DecisionQuery, GateRow, Key, Reason, Records, Verdict, region_row},
        registry::NamespaceId,
    },
    token::{SubjectToken, TokenKey},
    tokenizer::{TokenSettings, Tokenizer},
};

/// Bloom filter bits per subject token. A new filter starts two-thirds full, with a false positive
/// rate of 1 in 1,900. The rate rises to 1 in 280 when the filter is full.
const BITS_PER_TOKEN: usize = 12;
const HASHES: u32 = 6;
/// Fixed headroom for a new Bloom filter, in tokens. It is added to the headroom that scales with
/// the number of rows.
const EXTRA_CAPACITY: usize = 100_000;

pub struct PartialReplica {
    subscription: Subscription,
    /// A state that contains only the configuration (purposes, namespaces and schema floors). It is
    /// used to evaluate checks for subjects that have no preference records.
    rules: State,
    /// A state that contains both the configuration and the preference records. It is dropped once
    /// the number of rows exceeds `exact_up_to`.
    exact: Option<State>,
    exact_up_to: u64,
    /// Bloom filter of the subject tokens that have a record or a region.
    filter: BloomFilter,
    free_capacity: usize,
    overrides: bool,
    position: Option<GatePosition>,
    // The remaining fields are derived from `rules`.
    scope: Scope,
    purposes: HashMap<PurposeName, OnceLock<DefaultDecision>>,
    namespaces: Vec<TokenSettings>,
}

/// A purpose's cached decision for subjects without records, with the namespace and schema version
/// for which it was computed.
type DefaultDecision = ((NamespaceId, u32), Option<Decision>);

impl PartialReplica {
    /// Creates an empty replica that is sized for a snapshot of `rows` rows.
    pub fn new(subscription: Subscription, rows: u64, exact_up_to: u64) -> Self {
        let free_capacity =
            u32::try_from(rows).unwrap_or(u32::MAX) as usize / 2 * 3 + EXTRA_CAPACITY;
        Self {
            subscription,
            rules: State::default(),
            exact: (rows <= exact_up_to).then(State::default),
            exact_up_to,
            filter: BloomFilter::with_num_bits(free_capacity * BITS_PER_TOKEN).hashes(HASHES),
            free_capacity,
            overrides: false,
            position: None,
            scope: Scope::default(),
            purposes: HashMap::new(),
            namespaces: Vec::new(),
        }
    }

    /// Returns the position of the last applied command, or `None` until the snapshot is complete.
    pub fn position(&self) -> Option<&GatePosition> {
        self.position.as_ref()
    }

    /// Applies a snapshot chunk or an incremental update.
    ///
    /// Returns `None` if the changes cannot be applied. The replica must then no longer be used for
    /// decisions.
    #[must_use]
    pub fn apply(&mut self, changes: GateChanges) -> Option<()> {
        if !changes.rules.is_empty() {
            self.apply_rules(State::from_rules(&changes.rules).ok()?)?;
        }
        for fingerprint in changes.fingerprints {
            self.insert_fingerprint(fingerprint);
        }
        if let Some(exact) = &mut self.exact {
            for key in changes.erased.as_chunks().0 {
                exact.records.remove(Key::from_bytes(*key));
            }
        }
        for row in changes.records.chunks(GateRow::BYTES) {
            let row = GateRow::decode(row)?;
            self.insert_fingerprint(fingerprint(&row.key.token().bytes));
            if let Some(exact) = &mut self.exact {
                exact.records.put_gate_row(&row);
            }
        }
        for row in changes.regions.as_chunks().0 {
            let (key, region) = region_row::from_row(row)?;
            self.insert_fingerprint(fingerprint(&key.token().bytes));
            if let Some(exact) = &mut self.exact {
                exact.records.set_region(key, region);
            }
        }
        self.exact.take_if(|exact| {
            let records: u64 = exact.records.counts().flat_map(|(.., counts)| counts).sum();
            records + exact.records.regions_len() > self.exact_up_to
        });
        // Once the Bloom filter is at capacity, its false positive rate keeps rising. If the gate
        // stores the preference records locally, false positives only slow down lookups. Otherwise,
        // each false positive causes a request to the cluster, so require a new snapshot.
        if self.free_capacity == 0 && self.exact.is_none() {
            return None;
        }
        for state in self.exact.iter_mut().chain([&mut self.rules]) {
            state.revision = changes.revision;
        }
        self.position = changes.position;
        self.overrides = changes.overrides;
        Some(())
    }

    fn insert_fingerprint(&mut self, fingerprint: u64) {
        let known = self.filter.insert_hash(fingerprint);
        self.free_capacity = self.free_capacity.saturating_sub((!known).into());
    }

    fn apply_rules(&mut self, rules: State) -> Option<()> {
        // If an existing namespace or purpose has just become relevant to this gate, the gate never
        // received its older rows. Require a new snapshot in that case.
        let scope = rules.scope(&self.subscription);
        let before = &self.rules;
        let mut new_partitions = scope.partitions.difference(&self.scope.partitions);
        let mut purposes = scope.purposes.difference(&self.scope.purposes);
        if self.position.is_some()
            && (new_partitions.any(|id| usize::from(id.0) < before.namespaces.slot_count())
                || purposes.any(|id| usize::from(id.0) <= before.registry.in_order().count()))
        {
            return None;
        }
        let purposes = scope.checkable.iter().filter_map(|id| rules.registry.purpose(*id));
        let names = purposes.flat_map(|purpose| purpose.former_names.iter().chain([&purpose.name]));
        self.purposes = names
            .filter(|name| rules.registry.id(name).is_some_and(|id| scope.checkable.contains(&id)))
            .map(|name| (name.clone(), OnceLock::new()))
            .collect();
        let namespaces = self.subscription.namespaces.iter();
        self.namespaces = namespaces.map(|name| rules.read_settings(name)).collect();
        if let Some(exact) = &mut self.exact {
            let records = std::mem::replace(&mut exact.records, Records::small());
            *exact = State { records, ..rules.clone() };
        }
        self.rules = rules;
        self.scope = scope;
        Some(())
    }

    /// Returns the parameters for deriving subject tokens in a subscribed namespace. An empty name
    /// means `default`.
    pub fn naming<'a>(&'a self, key: &'a TokenKey, namespace: &str) -> Option<Tokenizer<'a>> {
        let namespace = if namespace.is_empty() { "default" } else { namespace };
        let subscribed =
            self.namespaces.iter().find(|subscribed| subscribed.namespace.as_str() == namespace)?;
        Some(subscribed.tokenizer(key))
    }

    pub fn registry(&self) -> std::sync::Arc<crate::Registry> {
        self.rules.shared_registry()
    }

    /// Like [`State::unrecorded_signal_purposes`]. Without exact records, no signal is known.
    pub fn unrecorded_signal_purposes(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        revision: u64,
    ) -> Option<Vec<PurposeName>> {
        let state = self.exact.as_ref().unwrap_or(&self.rules);
        state.unrecorded_signal_purposes(namespace, tokens, revision).ok()
    }

    /// Returns `name` if it is a current or former name of a subscribed purpose.
    pub fn purpose(&self, name: &str) -> Option<Cow<'_, PurposeName>> {
        self.resolve(name).map(|(name, _)| name)
    }

    fn resolve(&self, name: &str) -> Option<(Cow<'_, PurposeName>, &OnceLock<DefaultDecision>)> {
        if let Some((name, cached)) = self.purposes.get_key_value(name) {
            return Some((Cow::Borrowed(name), cached));
        }
        // Fall back to the registry. A dotted purpose name may use a former name for any of its
        // ancestors, and there are too many possible combinations to index.
        let name = PurposeName::parse(name).ok()?;
        let current = &self.rules.registry.get(&name)?.name;
        Some((Cow::Owned(name), self.purposes.get(current)?))
    }

    fn may_have_records(&self, tokens: &[SubjectToken]) -> bool {
        let in_filter = |token: &[u8]| self.filter.contains_hash(fingerprint(token));
        tokens.iter().any(|subject| {
            in_filter(&subject.token.bytes)
                || subject.parent_token.is_some_and(|parent_token| in_filter(&parent_token))
        })
    }

    /// Like [`Self::decide`], but returns only the decision. Assumes valid tokens and no region.
    ///
    /// Most subjects have no records, so their decision is computed once per purpose and cached.
    pub fn decision(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        purpose: &str,
        service: &ServiceName,
        schema_version: u32,
    ) -> Option<Decision> {
        let (purpose, cached) = self.resolve(purpose)?;
        let decide = || {
            let verdict = self.decide(&DecisionQuery {
                namespace,
                tokens,
                purpose: &purpose,
                service,
                schema_version,
                min_revision: 0,
                at: Millis(0),
                region: None,
            });
            verdict.map(|verdict| verdict.decision)
        };
        let id = self
            .namespaces
            .iter()
            .find(|subscribed| subscribed.namespace == *namespace)?
            .index
            .map(NamespaceId)?;
        if self.may_have_records(tokens) || self.rules.check_parent_tokens(id, tokens).is_err() {
            return decide();
        }
        let (cached_for, decision) = cached.get_or_init(|| ((id, schema_version), decide()));
        if *cached_for == (id, schema_version) { *decision } else { decide() }
    }

    /// Evaluates a check for a subscribed namespace and purpose, with the same result as a node.
    ///
    /// Returns `None` if the check must be sent to a node, which happens in these cases:
    ///
    /// - The subject's records are not available locally.
    /// - The result depends on the current time, an override, an erasure, evidence or a link.
    /// - A node would reject the request.
    pub fn decide(&self, query: &DecisionQuery<'_>) -> Option<Verdict> {
        let is_current = self.rules.supports(crate::Feature::LatestWish);
        // After a change of settings, notices are missing until a scan has written them.
        if is_current && !self.rules.family_backfill().is_done() {
            return None;
        }
        if !self.may_have_records(query.tokens) {
            return self.rules.decide(query).ok();
        }
        let exact = self.exact.as_ref()?;
        let verdict = if is_current {
            exact.local_verdict(query)
        } else {
            exact.legacy_local_verdict(query)
        }?;
        let may_be_overridden = match verdict.reason {
            Reason::OptedOut | Reason::Bounced | Reason::ConsentEnded => self.overrides,
            Reason::DefaultDeny
            | Reason::OptedIn
            | Reason::DefaultAllow
            | Reason::Essential
            | Reason::Overridden
            | Reason::Unconfirmed => false,
        };
        (!may_be_overridden).then_some(verdict)
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

    use super::*;

    /// The `OPT_OUTS` environment variable sets the number of opt-outs.
    #[test]
    #[ignore = "slow: .ci/run"]
    fn filter_meets_size_and_false_positive_targets() {
        let count: u32 =
            std::env::var("OPT_OUTS").map_or(1_000_000, |value| value.parse().unwrap());
        let mut replica = PartialReplica::new(Subscription::parse(None).unwrap(), count.into(), 0);
        let tokens = |seed| SmallRng::seed_from_u64(seed).random_iter::<u64>().take(count as usize);
        tokens(1).for_each(|hash| replica.insert_fingerprint(hash));
        assert!(tokens(1).all(|hash| replica.filter.contains_hash(hash)));
        let false_positives = tokens(2).filter(|hash| replica.filter.contains_hash(*hash)).count();
        let bytes = size_of_val(replica.filter.as_slice());
        println!(
            "{count} opt-outs: {} MiB, {false_positives} false positives in as many lookups",
            bytes >> 20
        );
        assert!(
            bytes * 100_000_000 <= (256 << 20) * count as usize
                && false_positives < count as usize / 1_000
        );
    }

    #[test]
    fn full_filter_requires_snapshot_only_without_exact_records() {
        for (exact_up_to, usable) in [(0, false), (1, true)] {
            let mut replica =
                PartialReplica::new(Subscription::parse(None).unwrap(), 1, exact_up_to);
            let tokens = SmallRng::seed_from_u64(1).random_iter::<u64>();
            let changes = GateChanges {
                fingerprints: tokens.take(2 * EXTRA_CAPACITY).collect(),
                ..Default::default()
            };
            assert_eq!(replica.apply(changes).is_some(), usable);
        }
    }
}
