//! Read-only queries other than checks: a subject's preferences, their latest revision, and all
//! active records.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashSet;

use super::decide::{DecisionQuery, Gathered, Reason, Verdict};
use crate::decision::ChoiceKind;
use crate::state::State;
use crate::state::preferences::store::record::{Key, Layer, Record, Statement, StatementKind};
use crate::state::registry::NamespaceId;
use crate::{
    command::Change,
    feature::Feature,
    ids::{EventId, Millis, Revision},
    names::{IdentifierType, ListName, Namespace, PurposeName},
    region::Region,
    rejection::Rejection,
    token::{SubjectToken, Token, TokenRole},
};

/// An active preference record, with IDs resolved to names.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent properties")]
pub struct StoredPreference {
    pub namespace: Namespace,
    pub token: Token,
    /// The purpose of the record, which may be `*`.
    pub purpose: PurposeName,
    /// Opt-out or opt-in.
    pub change: Change,
    /// The event that wrote the record.
    pub event_id: EventId,
    /// The revision of that event.
    pub revision: Revision,
    /// The time at which the leader received the change.
    pub received_at: Millis,
    /// The time at which the person stated the preference, which can be earlier.
    pub stated_at: Millis,
    /// Whether the record comes from a browser signal rather than from the person's stated
    /// preference.
    pub from_signal: bool,
    /// Whether the record comes from a linked identifier or from the parent namespace.
    pub inherited: bool,
    /// The expiry time of an opt-in, if it has one.
    pub valid_until: Option<Millis>,
    /// Whether the record is an opt-in awaiting confirmation.
    pub unconfirmed: bool,
    /// The imported list that contains the record, if any.
    pub list: Option<ListName>,
    pub is_bounce: bool,
}

/// A subject's preferences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preferences {
    /// The active records with their identifier types, ordered by requested token and then by
    /// purpose.
    pub records: Vec<(IdentifierType, StoredPreference)>,
    /// The combined verdict of all tokens for each registered purpose, sorted by purpose name.
    /// Overrides are ignored. A purpose is omitted if it requires a newer schema version than the
    /// caller's.
    pub decisions: Vec<(PurposeName, Verdict)>,
    /// The earliest time at which the person may be asked to opt in again, by purpose. Omits
    /// purposes for which they may be asked now.
    pub ask_again_at: BTreeMap<PurposeName, Millis>,
    /// The regions that are stored for the requested identifiers.
    pub regions: BTreeSet<Region>,
    /// The purposes that are denied only because the person's region is unknown.
    pub by_region: BTreeSet<PurposeName>,
    /// The revision at which the preferences were read.
    pub revision: Revision,
    /// The revision of the latest event for any of the tokens, or 0 if there is none.
    pub last_revision: Revision,
}

impl State {
    /// Returns the preferences for the query's own tokens. See `preferences_of`.
    #[cfg(test)]
    pub fn preferences(&self, query: &DecisionQuery<'_>) -> Result<Preferences, Rejection> {
        self.preferences_of(query.tokens, query)
    }

    /// Returns the active records stored under `tokens` and the verdict for every purpose, ignoring
    /// overrides.
    ///
    /// `tokens` is normally the same as `requested.tokens`. If the caller asked for linked
    /// identifiers, `tokens` also includes their tokens and may exceed the per-query limit. The
    /// purpose and service in `requested` are ignored.
    ///
    /// # Errors
    /// Same as [`State::decide`], except for errors related to the purpose.
    pub fn preferences_of(
        &self,
        tokens: &[SubjectToken],
        requested: &DecisionQuery<'_>,
    ) -> Result<Preferences, Rejection> {
        let DecisionQuery { namespace, schema_version, min_revision, .. } = *requested;
        let namespace_id =
            self.validate_query(namespace, requested.tokens, schema_version, min_revision)?;
        self.check_parent_tokens(namespace_id, requested.tokens)?;
        let query = &DecisionQuery { tokens, ..*requested };
        let records = self.typed_records(namespace_id, query);
        let all = self.gather(namespace_id, tokens);
        let decisions = self.registry.purposes().filter_map(|purpose| {
            let id = self.registry.id(&purpose.name)?;
            self.floors.check(&self.registry, id, schema_version).ok()?;
            // Ignore overrides, so that the result reflects the person's own choice. Overrides
            // apply only to checks, where each use can be attributed and counted.
            let verdict = self.verdict_of(query, &all, (id, purpose));
            Some((purpose.name.clone(), verdict))
        });
        let days = u64::from(self.namespaces.ask_again_after(namespace_id));
        let named = self.gather(namespace_id, requested.tokens);
        let ask_again_at = self.registry.purposes().filter_map(|purpose| {
            let id = self.registry.id(&purpose.name)?;
            let denials = match &named {
                Gathered::Current { web, .. } => {
                    let mut denials =
                        web.check(self, &web.named, self.evaluation_time(requested.at)).denials(id);
                    denials.retain(|one| one.choice.kind != ChoiceKind::Bounce);
                    denials
                        .iter()
                        .map(|one| Some(one.choice.record.with_repeat(one.choice.at)))
                        .collect()
                }
                // A newer bounce must not hide an opt-out.
                Gathered::Legacy(named) => self.denials(named, id, requested.at, |view| {
                    self.newest_denial_among(view, id, &|_, record| !record.is_bounce())
                }),
            };
            let opt_outs = denials.into_iter().flatten().filter(Statement::opts_out);
            let opt_out_times =
                opt_outs.map(|record| record.received_at().max(record.repeated_at()));
            if purpose.essential {
                return None;
            }
            let last = opt_out_times.max()?;
            let at = Millis(last.0.saturating_add(days * 86_400_000)).min(Millis::MAX);
            (at > self.evaluation_time(requested.at)).then(|| (purpose.name.clone(), at))
        });
        let decisions: Vec<_> = decisions.collect();
        let stored = |tokens| {
            SubjectToken::identifiers(tokens)
                .filter(|one| !self.namespaces.is_group(namespace_id, &one[0].identifier_type))
                .filter_map(|one| self.stored_region(namespace_id, one))
        };
        let known: Vec<_> = stored(tokens).chain(query.region).collect();
        let by_region = decisions.iter().filter(|(name, verdict)| {
            verdict.reason == Reason::DefaultDeny
                && self.registry.get(name).is_some_and(|purpose| {
                    (!purpose.default_deny || purpose.regions.iter().any(|(_, denies)| !denies))
                        && known.iter().all(|region| !self.denies_in(purpose, Some(*region)))
                        && query.region.is_none()
                })
        });
        Ok(Preferences {
            ask_again_at: ask_again_at.collect(),
            regions: stored(requested.tokens).filter(|one| *one != Region::STRICTEST).collect(),
            by_region: by_region.map(|(name, _)| name.clone()).collect(),
            decisions,
            records,
            revision: self.revision,
            last_revision: self.last_revision_of(namespace, requested.tokens),
        })
    }

    /// Returns the active and pending records of each identifier, including its list entries.
    fn typed_records(
        &self,
        namespace_id: NamespaceId,
        query: &DecisionQuery<'_>,
    ) -> Vec<(IdentifierType, StoredPreference)> {
        let mut records = Vec::new();
        let all = self.merge_subject(namespace_id, query.tokens);
        for (tokens, merged) in all.identifiers() {
            let subject = &tokens[0];
            let key = Key::new(namespace_id, subject.token);
            let view = self.identifier_view(namespace_id, tokens, merged, query.at);
            let mut active: Vec<StoredPreference> =
                view.own.visible().filter_map(|record| self.resolve_record(&key, record)).collect();
            let pending = self.records.get(&key).pending();
            let pending = pending.map(|record| record.with_kind(StatementKind::Unconfirmed));
            active.extend(pending.filter_map(|record| self.resolve_record(&key, &record)));
            // A list stores the same records under every token of an identifier, so it is enough to
            // read the first token that has records.
            let mut read = HashSet::new();
            for token in &self.stored_tokens(namespace_id, tokens) {
                for (list, listed) in self.records_by_partition(namespace_id, *token) {
                    if list != namespace_id && listed.iter().next().is_some() && read.insert(list) {
                        let key = Key::new(list, *token);
                        let listed = listed.visible();
                        active
                            .extend(listed.filter_map(|record| self.resolve_record(&key, record)));
                    }
                }
            }
            active.sort_unstable_by(|a, b| {
                (&a.purpose, a.from_signal, &a.list, a.revision).cmp(&(
                    &b.purpose,
                    b.from_signal,
                    &b.list,
                    b.revision,
                ))
            });
            let typed = |preference| (subject.identifier_type.clone(), preference);
            records.extend(active.into_iter().map(typed));
        }
        records
    }

    /// Returns all active records, in the same order on every node. This is a full scan, so call it
    /// on a clone of the state.
    pub fn active_records(&self) -> impl Iterator<Item = StoredPreference> + '_ {
        let records =
            self.records.iter().filter(|(key, record)| self.records.get(key).is_visible(record));
        records.filter_map(|(key, record)| self.resolve_record(&key, &record))
    }

    /// Returns the time at which the person last repeated a stated opt-out, if they did.
    pub fn repeated_at(&self, stored: &StoredPreference) -> Option<Millis> {
        let key = Key::new(self.namespaces.id(&stored.namespace).ok()?, stored.token);
        let purpose = self.registry.id(&stored.purpose)?;
        let mut records = self.records.get(&key).visible();
        records
            .find(|record| record.revision() == stored.revision && record.purpose() == purpose)
            .map(Statement::repeated_at)
            .filter(|at| *at > stored.stated_at && !stored.from_signal)
    }

    pub(super) fn resolve_record(&self, key: &Key, record: &Statement) -> Option<StoredPreference> {
        Some(StoredPreference {
            namespace: self.namespaces.name(key.namespace())?.clone(),
            token: key.token(),
            purpose: self.registry.name(record.purpose())?,
            change: record.change(),
            event_id: record.event_id(),
            revision: record.revision(),
            received_at: record.received_at(),
            stated_at: record.stated_at(),
            from_signal: record.is_signal(),
            inherited: record.kind().is_linked() || record.layer() == Layer::Inherited,
            valid_until: record.valid_until(),
            unconfirmed: record.kind() == StatementKind::Unconfirmed,
            list: self.namespaces.list_info(key.namespace()).map(|list| list.name.clone()),
            is_bounce: record.is_bounce(),
        })
    }

    /// Returns the revision of the latest event for any of the subject's tokens, or 0 if there is
    /// none.
    pub fn last_revision_of(&self, namespace: &Namespace, tokens: &[SubjectToken]) -> Revision {
        let tokens = self.written_tokens(namespace, tokens);
        let last = self.last_revisions(namespace, &tokens).into_iter();
        last.map(|(_, revision)| revision).max().unwrap_or(0)
    }

    /// Returns each of the subject's tokens with the revision of its latest event, including the
    /// tokens in the parent namespace.
    pub fn last_revisions(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
    ) -> Vec<(Token, Revision)> {
        let Ok(id) = self.namespaces.id(namespace) else {
            return Vec::new();
        };
        let inherited = |subject: &SubjectToken| {
            let parent = self.namespaces.parent(id)?;
            let token = subject.in_parent(parent.0)?.token;
            Some((token, self.last_revision_at(parent, &token)))
        };
        let own = |subject| {
            let tokens = self.stored_tokens(id, std::slice::from_ref(subject));
            tokens.into_iter().map(|token| (token, self.last_revision_at(id, &token)))
        };
        // Below feature level 4, skip tokens derived from the last digits of a phone number,
        // because older nodes do not include those tokens in writes.
        let known = self.supports(Feature::AlternateTokens);
        let known = tokens.iter().filter(|subject| known || subject.role != TokenRole::Ambiguous);
        known.flat_map(|subject| own(subject).chain(inherited(subject))).collect()
    }

    /// Like [`Self::last_revisions`], but counts only the events of the namespace itself.
    pub fn local_revisions(&self, name: &Namespace, of: &[SubjectToken]) -> Vec<(Token, Revision)> {
        let Ok(id) = self.namespaces.id(name) else {
            return Vec::new();
        };
        let head = |token| (token, self.last_revision_at(id, &token));
        // An ID with other leading zeros may be another customer's, with a history of its own.
        let mut of = of.to_vec();
        of.retain(|one| {
            one.identifier_type != IdentifierType::PADDED
                && (one.role != TokenRole::Ambiguous
                    || one.identifier_type == IdentifierType::PHONE)
        });
        self.stored_tokens(id, &of).into_iter().map(head).collect()
    }

    /// Returns the revision of a token's latest event, or 0 if there is none. Events are chained
    /// per token, so this revision is the starting point for reading the token's history.
    pub fn last_revision(&self, namespace: &Namespace, token: &Token) -> Revision {
        let id = self.namespaces.id(namespace);
        id.map_or(0, |id| self.last_revision_at(id, token))
    }

    /// Like `last_revision`, but takes the partition of a namespace or of one of its lists.
    pub fn last_revision_at(&self, id: NamespaceId, token: &Token) -> Revision {
        let owner = self.namespaces.owner(id);
        let revisions = self.records.of_token(*token).flat_map(|(slot, records)| {
            let revisions = records.all().map(Record::revision);
            revisions.filter(move |revision| self.namespaces.owner_at(slot, *revision) == owner)
        });
        revisions.max().unwrap_or(0)
    }

    /// Returns the number of changes that were redundant and therefore created no new event.
    #[cfg(test)]
    pub fn repeat_count(&self) -> u64 {
        self.repeat_count
    }

    /// Returns the number of tokens that have a preference record.
    pub fn subjects(&self) -> usize {
        self.records.subjects()
    }

    /// Returns the total number of preference records.
    #[cfg(test)]
    pub fn records(&self) -> u64 {
        self.records.len()
    }
}
