//! Events: immutable records of accepted changes. Each event is a leaf of the journal, and the
//! state is built by applying events in order.

use super::anomaly::{Anomaly, AnomalySettings};
use super::change::{Basis, Mark, NamespaceSettings, Parent, ProposedChange, SchemaFloor};
use super::command::{Change, Channel, Create, Decision, ReplaceKey, Signal};
use super::erasure::ErasedEvidence;
use super::evidence_access::EvidenceRead;
use super::ids::{EventId, Millis, Revision};
use super::member::{RecordMembership, Restored};
use super::monitor::Violations;
use super::names::{Namespace, Principal, PurposeName, ServiceName};
use super::person_erasure::{Erasure, Removal};
use super::purpose::Purpose;
use super::region::Region;
use super::token::{SubjectToken, Token};

pub use super::source::ListRef;

/// The type of an event. See `v1::EventKind`, which uses the same numbers, for the meaning of each
/// variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum EventKind {
    Created = 1,
    OptOut = 2,
    OptIn = 3,
    Purpose = 4,
    Namespace = 5,
    FeatureLevel = 6,
    Preferences = 7,
    NamespaceSettings = 8,
    SchemaFloor = 9,
    ChangeProposed = 10,
    ChangeWithdrawn = 11,
    OverrideBegan = 12,
    OverrideRevoked = 13,
    OverrideEnded = 14,
    StampKey = 15,
    Membership = 16,
    Anomaly = 17,
    AnomalySettings = 18,
    Violation = 19,
    EvidenceErased = 20,
    JournalKey = 21,
    Linked = 22,
    Unlinked = 23,
    Released = 24,
    NamespaceRemoved = 25,
    ImportUndone = 26,
    Restored = 27,
    EvidenceRead = 28,
    Repeated = 29,
    EvidenceKeysExported = 30,
    Region = 31,
    EventsRemoved = 32,
    TimeReset = 33,
}

/// How the cluster derived an event. See `v1::Derivation`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Derivation {
    Inherited = 1,
    Kept = 2,
    Redated = 3,
    Restated = 4,
    Split = 5,
    Placeholder = 6,
    Shared = 7,
    Unmarked = 8,
    InheritedPart = 9,
    KeptPart = 10,
    Lifted = 11,
    Undone = 12,
}

impl From<Mark> for Derivation {
    fn from(mark: Mark) -> Self {
        match mark {
            Mark::Personal => Self::Unmarked,
            Mark::Placeholder => Self::Placeholder,
            Mark::Shared => Self::Shared,
        }
    }
}

/// A subject token in an event, with a pointer to the previous event for the same token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventToken {
    pub subject: SubjectToken,
    /// The revision of the previous event for this token, or 0 if there is none.
    pub previous: Revision,
}

/// The kind-specific payload of an event. See `v1::Leaf` for the variants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Detail {
    None,
    Created(Box<Create>),
    Purpose(Box<Purpose>),
    FeatureLevel(u32),
    OptedIn(Vec<PurposeName>),
    Settings(Vec<PurposeName>),
    SchemaFloor(SchemaFloor),
    Proposed(Box<ProposedChange>),
    Lifted(Vec<(ServiceName, u64)>),
    StampKey(ReplaceKey),
    JournalKey(ReplaceKey),
    Membership(RecordMembership),
    Violations(Box<Violations>),
    Anomaly(Box<Anomaly>),
    AnomalySettings(AnomalySettings),
    ErasedEvidence(Box<ErasedEvidence>),
    /// The linked identifiers, grouped by person.
    Linked(Vec<Vec<SubjectToken>>),
    Unlinked(Vec<SubjectToken>),
    Configured(Box<NamespaceSettings>),
    Restored(Box<Restored>),
    EvidenceRead(Box<EvidenceRead>),
    Erasure(Erasure),
    Removal(Box<Removal>),
}

/// An accepted change. See `v1::Leaf` for the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub id: EventId,
    /// The event's sequence number, which equals its leaf index in the journal plus one.
    pub revision: Revision,
    pub kind: EventKind,
    pub namespace: Option<Namespace>,
    pub tokens: Vec<EventToken>,
    pub purposes: Vec<PurposeName>,
    /// The source of the change. Administrative events use `Operator`.
    pub signal: Signal,
    pub principal: Principal,
    /// The timestamp of the event in the Raft log. It never decreases from one event to the next.
    pub received_at: Millis,
    pub evidence_sha256: Option<[u8; 32]>,
    pub detail: Detail,
    pub change_id: Option<EventId>,
    pub proposed_by: Option<Principal>,
    pub basis: Option<Basis>,
    pub service: ServiceName,
    pub expressed_at: Option<Millis>,
    /// Whether the event's opt-outs count from `expressed_at` instead of `received_at`.
    pub is_backdated: bool,
    pub follows: Option<EventId>,
    pub region: Option<Region>,
    pub valid_until: Option<Millis>,
    pub consent_text: String,
    /// Whether the event was propagated from the parent namespace.
    pub from_parent: bool,
    pub list: Option<ListRef>,
    pub channel: Option<Channel>,
    pub derivation: Option<Derivation>,
    /// The decision for each affected purpose after this event, evaluated over all of the event's
    /// tokens. These decisions are not stored in the state.
    pub decisions: Vec<(PurposeName, Decision)>,
}

impl Event {
    /// Creates a cluster-wide event that has no subject.
    pub fn cluster_wide(
        id: EventId,
        revision: Revision,
        principal: Principal,
        received_at: Millis,
        kind: EventKind,
        detail: Detail,
    ) -> Self {
        Self {
            id,
            revision,
            kind,
            namespace: None,
            tokens: Vec::new(),
            purposes: Vec::new(),
            signal: Signal::Operator,
            principal,
            received_at,
            evidence_sha256: None,
            detail,
            change_id: None,
            proposed_by: None,
            basis: None,
            service: ServiceName::none(),
            expressed_at: None,
            is_backdated: false,
            follows: None,
            region: None,
            valid_until: None,
            consent_text: String::new(),
            decisions: Vec::new(),
            from_parent: false,
            list: None,
            channel: None,
            derivation: None,
        }
    }

    /// Returns the event's own tokens, followed by the tokens of any identifiers that the event
    /// links.
    pub fn named_tokens(&self) -> impl Iterator<Item = &SubjectToken> {
        let linked = match &self.detail {
            Detail::Linked(persons) => &persons[..],
            _ => &[],
        };
        let tokens = self.tokens.iter().map(|token| &token.subject);
        tokens.chain(linked.iter().flatten())
    }

    /// Returns each purpose whose preference the event changes, along with the direction (opt-out
    /// or opt-in). Empty for events that do not change preferences.
    pub fn changes(&self) -> Vec<(&PurposeName, Change)> {
        self.iter_changes().collect()
    }

    /// Like [`Self::changes`], but does not allocate.
    pub fn iter_changes(&self) -> impl Iterator<Item = (&PurposeName, Change)> + Clone {
        let (own, change, opted_in): (&[_], _, &[_]) = match self.kind {
            EventKind::OptOut | EventKind::Preferences => {
                (&self.purposes, Change::OptOut, self.opted_in())
            }
            EventKind::OptIn => (&self.purposes, Change::OptIn, self.opted_in()),
            _ => (&[], Change::OptOut, &[]),
        };
        let own = own.iter().map(move |purpose| (purpose, change));
        own.chain(opted_in.iter().map(|purpose| (purpose, Change::OptIn)))
    }

    /// Returns the time at which the person expressed `change`.
    ///
    /// An opt-out uses `expressed_at` if it is backdated, was imported, was propagated from another
    /// opt-out, or came from a GPC signal. Otherwise, it uses the time at which the cluster
    /// received it. For a GPC signal, `expressed_at` is the time of the first signal.
    pub fn stated_at(&self, change: Change) -> Millis {
        let can_backdate = change == Change::OptIn
            || self.is_backdated
            || matches!(self.signal, Signal::Import | Signal::Gpc)
            || self.follows.is_some();
        let expressed_at = self.expressed_at.filter(|_| can_backdate);
        expressed_at.map_or(self.received_at, |at| at.min(self.received_at))
    }

    /// Returns when the subject opted in, if the event contains an opt-in.
    pub fn opted_in_at(&self) -> Option<Millis> {
        let opts_in = matches!(self.kind, EventKind::OptIn | EventKind::Preferences);
        opts_in.then(|| self.stated_at(Change::OptIn))
    }

    /// Returns every subject token that the event references, including those in its payload
    /// (violations, anomalies, evidence and links).
    pub fn subjects(&self) -> impl Iterator<Item = &SubjectToken> {
        let (samples, payload_tokens) = match &self.detail {
            Detail::Violations(found) => (&found.samples[..], &[][..]),
            Detail::Anomaly(found) => (&[][..], found.subject.as_slice()),
            Detail::ErasedEvidence(erased) => (&[][..], &erased.tokens[..]),
            Detail::EvidenceRead(read) => (&[][..], &read.tokens[..]),
            Detail::Unlinked(tokens) => (&[][..], &tokens[..]),
            _ => (&[][..], &[][..]),
        };
        let linked = match &self.detail {
            Detail::Linked(persons) => &persons[..],
            _ => &[],
        };
        let own = self.tokens.iter().map(|token| &token.subject);
        own.chain(samples.iter().map(|sample| &sample.token))
            .chain(payload_tokens)
            .chain(linked.iter().flatten())
    }

    /// Returns whether the event concerns nothing but its subjects, so that it can be removed once
    /// all of them are erased. Backups need the events of erasures to repeat them.
    pub fn is_personal(&self) -> bool {
        use EventKind::{
            EvidenceRead, Linked, OptIn, OptOut, Preferences, Region, Released, Repeated, Unlinked,
        };
        let is_personal = matches!(
            self.kind,
            OptOut
                | OptIn
                | Preferences
                | Released
                | Repeated
                | Region
                | Linked
                | Unlinked
                | EvidenceRead
        );
        let has_subject = self.subjects().next().is_some();
        is_personal
            && has_subject
            && self.change_id.is_none()
            && !self.is_erasure()
            && self.mark().is_none()
    }

    /// Returns the mark that the event gives to its identifiers.
    pub fn mark(&self) -> Option<Mark> {
        let marks = [Mark::Personal, Mark::Placeholder, Mark::Shared];
        marks.into_iter().find(|mark| self.derivation == Some(Derivation::from(*mark)))
    }

    /// Returns the tokens of [`Self::subjects`], and those in a proposed change.
    pub fn mentions(&self) -> impl Iterator<Item = Token> {
        let proposed: [&[SubjectToken]; 2] = match &self.detail {
            Detail::Proposed(change) => match &**change {
                ProposedChange::Override(terms) => [terms.subject.as_slice(), &[]],
                ProposedChange::Unlink(unlink) => [&unlink.tokens, &unlink.shared],
                ProposedChange::Purpose(_)
                | ProposedChange::SchemaFloor(_)
                | ProposedChange::Settings(_)
                | ProposedChange::UndoImport(_) => [&[], &[]],
            },
            _ => [&[], &[]],
        };
        let people = self.basis.iter().flat_map(|basis| &basis.people);
        self.subjects()
            .chain(proposed.into_iter().flatten())
            .chain(people)
            .map(|subject| subject.token)
    }

    /// Returns whether the event can contain free text.
    pub fn has_reason(&self) -> bool {
        matches!(self.detail, Detail::Proposed(_) | Detail::EvidenceRead(_))
    }

    pub fn is_bounce(&self) -> bool {
        self.list.as_ref().is_some_and(|list| list.is_bounce)
    }

    pub fn is_erasure(&self) -> bool {
        matches!(self.detail, Detail::Erasure(_))
    }

    /// Returns all purposes that the event affects.
    pub fn affected_purposes(&self) -> impl Iterator<Item = &PurposeName> {
        self.purposes.iter().chain(self.opted_in())
    }

    /// Returns the parent that the event sets or proposes for its namespace.
    pub fn new_parent(&self) -> Option<&Parent> {
        match &self.detail {
            Detail::Configured(settings) => settings.parent.as_ref(),
            Detail::Proposed(change) => change.parent(),
            _ => None,
        }
    }

    fn opted_in(&self) -> &[PurposeName] {
        match &self.detail {
            Detail::OptedIn(purposes) => purposes,
            _ => &[],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::super::*;
    use crate::limits;

    /// Returns a purpose name of maximum length that ends in `n`.
    fn long_name(n: usize) -> String {
        format!("{}{n:02}", "p".repeat(limits::MAX_PURPOSE_BYTES - 2))
    }

    fn long_purpose(n: usize) -> Purpose {
        Purpose {
            description: "d".repeat(limits::MAX_DESCRIPTION_BYTES),
            default_deny: true,
            essential: false,
            ..purpose(&long_name(n))
        }
    }

    fn long_namespace(n: usize) -> Namespace {
        let text = format!("{}{n:02}", "n".repeat(limits::MAX_NAMESPACE_BYTES - 2));
        Namespace::parse(&text).unwrap()
    }

    fn only_event(harness: &mut StateHarness, body: Body) -> Event {
        let mut command = harness.command(body);
        command.principal = Principal::parse(&"x".repeat(limits::MAX_PRINCIPAL_BYTES)).unwrap();
        harness.apply(&command).unwrap();
        harness.events.last().unwrap().clone()
    }

    #[test]
    fn largest_events_fit_in_leaf() {
        let mut harness = StateHarness::empty();
        let mut create = Create::new([7; 16], KeyFingerprint([8; 16]));
        create.purposes = (0..limits::PURPOSES_AT_CREATION).map(long_purpose).collect();
        create.namespaces = (0..limits::NAMESPACES_AT_CREATION).map(long_namespace).collect();
        let proposal = Proposal { principal: principal(), body: Body::Create(create.clone()) };
        assert_eq!(proposal.validate(), Ok(()));
        let created = only_event(&mut harness, proposal.body);

        for n in limits::PURPOSES_AT_CREATION..limits::MAX_PURPOSES_PER_REQUEST {
            harness.put(long_purpose(n)).unwrap();
        }
        let put = harness.events.last().unwrap().clone();

        let mut set = harness.preference(Change::OptIn, &[], &[]);
        set.namespace = long_namespace(0);
        set.opt_in = (0..limits::MAX_PURPOSES_PER_REQUEST).map(|n| name(&long_name(n))).collect();
        set.tokens = (0..16).map(subject).collect();
        for subject in &mut set.tokens {
            let text = "t".repeat(limits::MAX_IDENTIFIER_TYPE_BYTES);
            subject.identifier_type = IdentifierType::parse(&text).unwrap();
        }
        let preference = only_event(&mut harness, Body::SetPreference(set));

        for event in [created, put, preference] {
            let leaf = event.encode();
            assert!(leaf.len() <= limits::MAX_LEAF_BYTES, "{} bytes", leaf.len());
            assert_eq!(Event::decode(&leaf).unwrap(), event);
        }
    }
}
