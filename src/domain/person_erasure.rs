//! Commands and events for erasing a person. See `docs/design/erasure.md`.

use crate::{
    ids::{EventId, Millis, RequestId, Revision},
    limits,
    names::{Namespace, Principal, PurposeName},
    rejection::Rejection,
    source::{Channel, ListRef, Signal},
    token::{SubjectToken, TokensByNamespace},
    validate::{check_tokens, fits},
};

/// Replaces all data about a person with an opt-out of all purposes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErasePerson {
    pub request_id: RequestId,
    pub namespace: Namespace,
    pub tokens: Vec<SubjectToken>,
    /// Whether the identifiers that are linked to the tokens are erased too.
    pub linked: bool,
    /// The person's tokens in the other namespaces to erase.
    pub related: TokensByNamespace,
    /// The person's tokens in the child namespaces that get only the opt-out.
    pub children: TokensByNamespace,
    /// The digest of the scope that the caller has previewed, or 0.
    pub scope_digest: u64,
    pub counts: Option<EventCounts>,
    /// The number of linked identifiers that are not covered.
    pub other_identifiers: u32,
    /// Whether the erasure may reach accounts that it does not name.
    pub several_accounts: bool,
    /// Whether the linked identifiers and devices that only this customer uses are erased too.
    pub whole_person: bool,
}

/// Records the opt-outs of devices again, so that a watcher that replays the journal still finds
/// them after the removal of their events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestateOptOuts {
    pub namespace: Namespace,
    pub tokens: Vec<SubjectToken>,
}

/// The numbers of a person's earlier events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EventCounts {
    pub removed: u64,
    /// The events that also concern other people or the cluster.
    pub kept: u64,
}

/// The payload of an erasure's opt-out. There is one such event per token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Erasure {
    /// Whether this is the first event of the erasure. Only that event has the two counts.
    pub is_first: bool,
    pub counts: Option<EventCounts>,
    pub other_identifiers: u32,
    /// Whether several people used the identifier. Always `false` below feature level 20.
    pub is_shared: bool,
}

/// Authorizes the removal of journal leaves. It is both a command and the payload of its event.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Removal {
    /// In ascending order.
    pub revisions: Vec<Revision>,
    pub tallies: Vec<Tally>,
    /// In the last event of a scan, the number of erasures that preceded the scan. Otherwise 0.
    pub completes: u64,
    /// The log time at the start of the scan.
    pub scanned_at: Millis,
}

/// The contribution of a request to the statistics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tally {
    pub revision: Revision,
    pub namespace: Namespace,
    pub opt_outs: Vec<PurposeName>,
    pub opt_ins: Vec<PurposeName>,
    pub signal: Signal,
    pub channel: Option<Channel>,
    /// The day of the request, counted from the Unix epoch.
    pub day: u64,
    pub delay_ms: u64,
    /// For an imported row: its list, the importing principal and the time of the import.
    pub list: Option<ListRef>,
    pub principal: Option<Principal>,
    pub imported_at: Millis,
    /// For a violated request: its event ID and the violated purposes.
    pub violated_id: Option<EventId>,
    pub violated: Vec<PurposeName>,
}

impl ErasePerson {
    pub(crate) fn validate(&self) -> Result<(), Rejection> {
        fits(self.related.len().max(self.children.len()) <= limits::MAX_CHILD_NAMESPACES)?;
        let others = self.related.iter().chain(&self.children);
        let mut all = others.map(|(_, tokens)| tokens).chain([&self.tokens]);
        all.try_for_each(|tokens| check_tokens(tokens))
    }
}

impl Removal {
    /// Returns whether the entries fit in one event.
    pub fn fits(revisions: usize, tally_bytes: usize) -> bool {
        10 * revisions + tally_bytes <= limits::MAX_REMOVAL_BYTES
    }

    pub(crate) fn validate(&self) -> Result<(), Rejection> {
        let tally_bytes = self.tallies.iter().map(Tally::bytes).sum();
        fits(
            Self::fits(self.revisions.len(), tally_bytes)
                && self.revisions.is_sorted_by(|a, b| a < b),
        )
    }
}

impl Tally {
    /// Returns an upper bound for the encoded size.
    pub fn bytes(&self) -> usize {
        let purposes = self.opt_outs.iter().chain(&self.opt_ins).chain(&self.violated);
        let names = purposes.map(PurposeName::as_str).chain([self.namespace.as_str()]);
        let names = names.chain(self.list.as_ref().map(|list| list.name.as_str()));
        let names = names.chain(self.principal.as_ref().map(Principal::as_str));
        112 + names.map(|name| name.len() + 3).sum::<usize>()
    }
}
