//! Recovers the opt-outs that a node applied after the history that it shares with the cluster.
//!
//! They are sent as dated list rows, which never revoke a later opt-in. Each row has a single
//! subject token, so that it cannot restore a link.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt as _;
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_client::{Client, Error};
use refrain_command::CommandError;
use refrain_consensus::StoppedNode;
use refrain_domain::{
    Change, Decision, DecisionQuery, Derivation, Detail, Event, EventId, EventKind, ListName,
    Millis, Namespace, Preferences, PurposeName, Reason, RequestId, Revision, ServiceName, State,
    StoredPreference, SubjectToken, TokenRole,
};
use refrain_proto::v1::{AppendOptOutsRequest, ImportRow};
use refrain_storage::OpenError;

use super::{
    report::{Outranked, ReplayReport},
    requests::{identifiers, rejection},
    target,
};

/// The list for opt-outs that did not come from a list.
pub const RECOVERED_LIST: &str = "recovered";

pub const ROWS_PER_REQUEST: usize = 500;

/// The parent of each child namespace in the directory.
pub type Parents = BTreeMap<Namespace, Namespace>;

/// An opt-out that is in effect in the directory.
pub struct OptOut {
    /// The record, with the time of its last repetition.
    record: StoredPreference,
    subject: SubjectToken,
    /// The descendants of the purpose that a later opt-in allows.
    revoked: Vec<PurposeName>,
    /// The event from which the opt-out was inherited.
    source: Option<EventId>,
    import_id: Option<RequestId>,
    /// Whether the cluster has the event, and can lack only a repetition.
    is_shared: bool,
}

/// Returns the opt-outs that were recorded or repeated after revision `shared`.
pub fn find(node: &mut StoppedNode, shared: Revision) -> Vec<OptOut> {
    let state = node.state.clone();
    let mut event_at = |revision| Event::decode(&node.leaf(revision)?).ok();
    let shared_until = event_at(shared).map_or(Millis(0), |event| event.received_at);
    let records = state.active_records().filter(|record| {
        record.change == Change::OptOut && !record.unconfirmed && !record.namespace.is_probe()
    });
    let records = records.filter_map(|mut record| {
        let repeated_at = state.repeated_at(&record);
        record.stated_at = repeated_at.unwrap_or(record.stated_at);
        (record.revision > shared || repeated_at >= Some(shared_until)).then_some(record)
    });
    let mut records: Vec<_> = records.collect();
    // This order reads each journal file once.
    records.sort_unstable_by_key(|record| record.revision);
    let (mut found, mut unreadable) = (Vec::new(), 0_u64);
    for record in records {
        let opt_out =
            event_at(record.revision).and_then(|event| OptOut::new(&state, record, &event, shared));
        unreadable += u64::from(opt_out.is_none());
        found.extend(opt_out.filter(|one| !one.revoked.contains(&one.record.purpose)));
    }
    if unreadable > 0 {
        let reason = format!("the events of {unreadable} opt-outs are missing or damaged");
        node.errors.push(OpenError::damaged("journal", reason));
    }
    found
}

/// Sends the opt-outs that the cluster lacks, and then verifies that it has all of them.
pub async fn recover(
    client: &Client,
    mut opt_outs: Vec<OptOut>,
    shared: Revision,
    parents: &Parents,
    report: &mut ReplayReport,
) -> Result<(), CommandError> {
    if opt_outs.is_empty() {
        return Ok(());
    }
    remove_withdrawn(client, &mut opt_outs, shared).await?;
    let mut cluster = target::state(client).await?;
    for (child, parent) in parents {
        let is_affected = |one: &OptOut| !one.is_shared && one.record.namespace == *parent;
        if cluster.parent(child).is_none_or(|(_, own)| own != *parent)
            && opt_outs.iter().any(is_affected)
        {
            report.reasons.insert(format!(
                "the opt-outs in {parent} also apply to {child}, which is not its child in the \
                 cluster; run `refrain namespace configure {child} --parent {parent}`"
            ));
        }
    }
    for one in &mut opt_outs {
        rebase(&cluster, parents, &one.record.namespace, &mut one.subject);
    }
    opt_outs.retain(|one| {
        let (own, missing) = (&one.record, one.missing(&cluster));
        let tokens = std::slice::from_ref(&one.subject);
        let loses = outranked(&cluster, &own.namespace, tokens, &missing, own.stated_at);
        report.outranked += u64::from(loses.is_some());
        report.outranked_opt_outs.extend(loses);
        !missing.is_empty()
    });
    // Inherited opt-outs come second, because the cluster derives them if it has the same links.
    for is_inherited in [false, true] {
        let mut lists = BTreeMap::<_, Vec<_>>::new();
        for one in opt_outs.iter().filter(|one| one.source.is_some() == is_inherited) {
            for purpose in one.missing(&cluster) {
                lists.entry((&one.record.namespace, one.list())).or_default().push((one, purpose));
            }
        }
        if lists.is_empty() {
            continue;
        }
        drop(cluster);
        for ((namespace, list), entries) in lists {
            for batch in entries.chunks(ROWS_PER_REQUEST) {
                let rows = batch.iter().map(|(one, purpose)| ImportRow {
                    identifiers: identifiers(std::slice::from_ref(&one.subject)),
                    purposes: vec![purpose.to_string()],
                    expressed_at: Some(one.record.stated_at.timestamp()),
                });
                let reasons = append(client, namespace, list, rows.collect(), false).await;
                report.reasons.extend(reasons.map_err(target::failure)?);
            }
        }
        cluster = target::state(client).await?;
    }
    for one in &opt_outs {
        let is_stored = one.missing(&cluster).is_empty();
        report.replayed += u64::from(is_stored);
        report.remaining += u64::from(!is_stored);
    }
    if report.remaining > 0 && report.reasons.is_empty() {
        let reason = "the cluster did not store the original times; check the nodes' clocks";
        report.reasons.insert(reason.to_owned());
    }
    Ok(())
}

/// Appends rows to a list, and returns the error messages of the rejected ones.
pub async fn append(
    client: &Client,
    namespace: &Namespace,
    list: &str,
    rows: Vec<ImportRow>,
    keep_times: bool,
) -> Result<Vec<String>, Error> {
    let (namespace, list) = (namespace.to_string(), list.to_owned());
    let request = AppendOptOutsRequest { namespace, list, rows, keep_times };
    match client.append_opt_outs(request).await {
        Ok(response) => Ok(response.refusals.into_iter().map(|row| row.message).collect()),
        failed => rejection(failed).map(Vec::from_iter),
    }
}

/// Drops the opt-outs that the cluster has ended by an undo, a removal from a list or an unlink.
async fn remove_withdrawn(
    client: &Client,
    opt_outs: &mut Vec<OptOut>,
    shared: Revision,
) -> Result<(), CommandError> {
    let (mut undone, mut unlinked, mut removed) =
        (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
    let mut batches = client.stored_events(shared + 1);
    while let Some(batch) = batches.try_next().await? {
        let leaves = batch.events.iter().map(|event| &event.leaf);
        for leaf in leaves.filter(|leaf| !refrain_proof::tiles::is_marker(leaf)) {
            let event = Event::decode(leaf).map_err(|error| {
                CommandError::other(format!("cannot decode an event of the cluster: {error}"))
                    .advise("use the version of refrain that the cluster runs")
            })?;
            let tokens = event.subjects().flat_map(SubjectToken::parts);
            match (event.kind, &event.list, &event.detail) {
                (_, _, Detail::Unlinked(named)) => {
                    unlinked.extend(named.iter().flat_map(SubjectToken::parts));
                }
                (EventKind::ImportUndone, Some(list), _) => undone.extend(list.import_id),
                (EventKind::Released, Some(list), _) if event.follows.is_none() => {
                    for token in tokens {
                        for purpose in &event.purposes {
                            let entry = (token, list.name.to_string(), purpose.clone());
                            removed.insert(entry, event.received_at);
                        }
                    }
                }
                _ => {}
            }
        }
    }
    let is_unlinked = |one: &OptOut| one.subject.parts().any(|part| unlinked.contains(&part));
    let has_ended = |one: &OptOut| {
        let entry = (one.record.token, one.list().to_owned(), one.record.purpose.clone());
        removed.get(&entry) >= Some(&one.record.stated_at)
            || one.import_id.is_some_and(|id| undone.contains(&id))
    };
    let source = |id, one: &OptOut| (id, one.record.purpose.clone());
    // A source still reaches its heirs through any of its identifiers that is unaffected.
    let mut is_cut_off = BTreeMap::new();
    for one in &*opt_outs {
        *is_cut_off.entry(source(one.record.event_id, one)).or_insert(true) &=
            has_ended(one) || is_unlinked(one);
    }
    opt_outs.retain(|one| {
        let is_lost = |id| is_unlinked(one) || is_cut_off.get(&source(id, one)) == Some(&true);
        !has_ended(one) && !one.source.is_some_and(is_lost)
    });
    Ok(())
}

impl OptOut {
    fn new(
        state: &State,
        record: StoredPreference,
        event: &Event,
        shared: Revision,
    ) -> Option<Self> {
        let tokens: Vec<_> = event.named_tokens().cloned().collect();
        let subject = tokens.iter().find(|one| one.token == record.token)?;
        let spellings = SubjectToken::identifiers(&tokens).find(|all| all.contains(subject))?;
        let decisions = preferences(state, &record.namespace, spellings)?.decisions;
        let revoked = decisions.into_iter().filter(|(purpose, verdict)| {
            let is_allowed = verdict.decision == Decision::Allow;
            is_allowed
                && depends_on_preferences(verdict.reason)
                && purpose.is_within(&record.purpose)
        });
        let is_inherited = matches!(
            event.derivation,
            None | Some(Derivation::Inherited | Derivation::InheritedPart)
        );
        Some(Self {
            subject: SubjectToken { role: TokenRole::Primary, ..subject.clone() },
            revoked: revoked.map(|(purpose, _)| purpose).collect(),
            source: event.follows.filter(|_| is_inherited),
            import_id: event.list.as_ref().and_then(|list| list.import_id),
            is_shared: record.revision <= shared,
            record,
        })
    }

    fn list(&self) -> &str {
        let own = self.record.list.as_ref().filter(|list| !list.is_qualified());
        own.map_or(RECOVERED_LIST, ListName::as_str)
    }

    /// Returns the purposes for which the cluster lacks this opt-out.
    fn missing(&self, cluster: &State) -> Vec<PurposeName> {
        let (own, registry) = (&self.record, cluster.registry());
        let erased = cluster.erased_subjects().get(&own.namespace, own.token);
        if erased.is_some_and(|erased| erased.at >= own.stated_at) {
            return Vec::new();
        }
        let renamed =
            |name: &PurposeName| registry.get(name).map_or(name, |known| &known.name).clone();
        let whole = renamed(&own.purpose);
        let mut purposes = Vec::new();
        if self.revoked.is_empty() || !whole.is_root() && registry.get(&whole).is_none() {
            purposes.push(whole);
        } else {
            // The opt-in is not recovered, so name the largest subtrees that it left denied.
            for part in registry.purposes().filter(|part| !part.essential) {
                let name = &part.name;
                if name.is_within(&whole)
                    && !self.revoked.iter().any(|one| renamed(one).is_within(name))
                    && !purposes.iter().any(|larger| name.is_within(larger))
                {
                    purposes.push(name.clone());
                }
            }
        }
        let stored = preferences(cluster, &own.namespace, std::slice::from_ref(&self.subject));
        for (_, stored) in stored.into_iter().flat_map(|stored| stored.records) {
            if self.is_covered_by(cluster, &stored) {
                purposes.retain(|purpose| *purpose != stored.purpose);
            }
        }
        purposes
    }

    fn is_covered_by(&self, cluster: &State, stored: &StoredPreference) -> bool {
        let own = &self.record;
        let is_as_late = cluster.repeated_at(stored).unwrap_or(stored.stated_at) >= own.stated_at;
        match &stored.list {
            _ if stored.unconfirmed || stored.is_bounce && !own.is_bounce => false,
            _ if stored.change == Change::OptIn => is_as_late && self.is_shared,
            // The cluster replaces a time in the future with its own.
            Some(list) if list.as_str() == self.list() => {
                is_as_late || own.stated_at > SystemClock.now()
            }
            // An entry of another list could be undone.
            Some(_) => is_as_late && self.source.is_some(),
            // Only a browser's first signal counts.
            None => is_as_late || own.from_signal && stored.from_signal,
        }
    }
}

/// Returns `false` if a decision with this reason is the same for every person.
fn depends_on_preferences(reason: Reason) -> bool {
    match reason {
        Reason::Essential => false,
        Reason::OptedOut
        | Reason::DefaultDeny
        | Reason::OptedIn
        | Reason::DefaultAllow
        | Reason::Overridden
        | Reason::Unconfirmed
        | Reason::Bounced
        | Reason::ConsentEnded => true,
    }
}

/// Adapts an extended token to the cluster, where the parent can have another index or be absent.
pub fn rebase(
    cluster: &State,
    parents: &Parents,
    namespace: &Namespace,
    subject: &mut SubjectToken,
) {
    let parent = cluster.parent(namespace).filter(|(_, name)| parents.get(namespace) == Some(name));
    *subject = match parent.zip(subject.parts().nth(1)) {
        Some(((index, _), token)) => subject.clone().with_parent(index, token),
        None => subject.without_parent(),
    };
}

/// Returns the opt-out that is dated `at` if a later opt-in still allows part of `purposes`.
pub fn outranked(
    state: &State,
    namespace: &Namespace,
    tokens: &[SubjectToken],
    purposes: &[PurposeName],
    at: Millis,
) -> Option<Outranked> {
    let stored = preferences(state, namespace, tokens)?;
    let kind = tokens.first()?.identifier_type.as_str();
    let loses = stored.records.iter().any(|(_, record)| {
        record.stated_at > at
            && purposes.iter().any(|whole| record.purpose.is_within(whole))
            && stored.decisions.iter().any(|(_, verdict)| {
                verdict.decision == Decision::Allow && verdict.event_id == Some(record.event_id)
            })
    });
    loses.then(|| Outranked {
        namespace: namespace.to_string(),
        token: format!("{kind}:{}", SubjectToken::format_group(tokens)),
        purposes: purposes.iter().map(ToString::to_string).collect(),
    })
}

/// Returns the preferences of stored tokens, or `None` if the namespace does not exist.
pub fn preferences(
    state: &State,
    namespace: &Namespace,
    tokens: &[SubjectToken],
) -> Option<Preferences> {
    // A query in a child needs extended tokens, but an event can have either part alone.
    let extend = |subject: &SubjectToken| match state.parent(namespace) {
        Some((index, _)) if subject.in_parent(index).is_some() => subject.clone(),
        Some((index, _)) => subject.clone().with_parent(index, subject.token),
        None => subject.without_parent(),
    };
    let mut tokens: Vec<_> = tokens.iter().map(extend).collect();
    tokens.first_mut()?.role = TokenRole::Primary;
    let query = DecisionQuery {
        namespace,
        tokens: &tokens,
        purpose: &PurposeName::root(),
        service: &ServiceName::none(),
        schema_version: state.registry().schema_version(),
        min_revision: 0,
        at: SystemClock.now(),
        region: None,
    };
    state.preferences_of(&tokens, &query).ok()
}
