//! Commands: the writes that are proposed to the leader and replicated through the Raft log.

mod proposal;
mod split;
mod validate;

use bytes::Bytes;
use prost::Message as _;
use refrain_proto::persisted;

use super::anomaly::ConfigureAnomalies;
use super::change::{
    Approve, NamespaceSettings, Parent, Propose, ProposedChange, SchemaFloor, Withdraw,
};
use super::encoding::{self, DecodeError, Stored as _};
use super::erasure::{EraseEvidence, RewrapEvidence, RotateWrappingKey};
use super::evidence::SealedEvidence;
use super::evidence_access::{ExportEvidenceKeys, ReadEvidence};
use super::gate::ChangeGates;
use super::ids::{EventId, Millis, OpaqueKey, RequestId, Revision};
use super::member::{Member, RecordMembership};
use super::monitor::ReportViolations;
use super::names::{IdentifierType, ListName, Namespace, Principal, PurposeName, ServiceName};
use super::purpose::{Purpose, default_purposes};
use super::region::Region;
use super::token::{KeyFingerprint, SubjectToken, TokenRole};
use super::usage::ReportUsage;

pub use proposal::EncodedProposal;

/// The highest feature level that this build supports. The cluster's feature level determines how
/// commands are applied and which data is included in snapshots.
///
/// The rules of a released level never change, because members running different versions must
/// apply each command identically. Each level added the following:
///
/// 1. The baseline: all behavior not listed below.
/// 2. Opt-ins and single-person overrides do not affect opt-outs that were recorded after the
///    opt-in or override was requested (`state/preferences/stale_opt_ins.rs`).
/// 3. An opt-out covers all of the person's linked identifiers, and the purposes that contain or
///    replace the opted-out purpose. It is accepted even if the rest of the request is rejected.
/// 4. Imported lists are stored separately from stated preferences, and imports can be undone
///    (`state/preferences/lists.rs`). An identifier can have several tokens.
/// 5. Restoring a backup creates a new cluster (`state/restored.rs`), and nodes reject unencrypted
///    peer connections. Commands are applied as at level 4.
/// 6. An opt-in revokes an earlier repeated opt-out even if both have the same timestamp.
///    Timestamps can be equal when the leader's clock is behind (`state/preferences/propagate.rs`).
/// 7. Evidence can be read, and each read is recorded. Violation events list every affected person,
///    and override events include the scope, expiry and reason. The size of an import is compared
///    with that of the previous import, even if the previous one finished only recently.
/// 8. Gates can be registered, and writes wait for them (`state/gates`).
/// 9. Repeated opt-outs are recorded in the journal (`state/preferences/repeats.rs`). When a
///    consent ends, any opt-out that it had revoked takes effect again. Identifiers linked in a
///    parent namespace are also linked in its children. Idempotency keys may be opaque strings.
///    Nodes replicate and export evidence keys.
/// 10. The Raft log uses a write-ahead ring. Commands are applied as at level 9.
/// 11. Rows can be appended to a list without an import (`state/append.rs`). A repeated opt-in
///     records its later time (`state/preferences/redundancy.rs`).
/// 12. An opt-out that staff enter has a channel and may have an encrypted reference. It is never
///     redundant.
/// 13. A command is rejected if its tokens were derived with outdated namespace settings. An empty
///     list frees its slot, and rows are applied only if all of their lists fit
///     (`state/registry/namespaces/slots.rs`).
pub const FEATURE_LEVEL: u32 = 13;

/// The first feature level at which a command can carry the digest of its token settings.
pub const SETTINGS_DIGEST_LEVEL: u32 = 13;

/// The first feature level at which an empty list frees its slot, and at which a command checks all
/// of its lists before it changes any.
pub const SLOT_REUSE_LEVEL: u32 = 13;

/// The first feature level at which an opt-out can have a channel and a reference.
pub const CHANNEL_LEVEL: u32 = 12;

/// The first feature level at which rows can be appended to a list, and at which a repeated opt-in
/// records its later time.
pub const APPEND_LEVEL: u32 = 11;

/// The first feature level at which an opt-out covers linked identifiers and related purposes.
pub const PERSON_WIDE_OPT_OUTS_LEVEL: u32 = 3;

/// The first feature level at which violation events list every affected person and override events
/// include the override's terms.
pub const DETAILED_EVENTS: u32 = 7;

/// The first feature level that supports gates.
pub const GATES: u32 = 8;

/// The first feature level at which consent evidence and repeated opt-outs are stored durably
/// enough to survive the loss of a node or of the whole cluster.
pub const DURABLE_PROOF: u32 = 9;

/// The direction of a preference change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Change {
    OptOut = 1,
    OptIn = 2,
}

/// Whether the caller may process the data. Any result other than `Allow` must be treated as a
/// denial.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Decision {
    /// Processing is not permitted.
    Deny = 1,
    /// Processing is permitted.
    Allow = 2,
}

/// The source of a preference change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Signal {
    /// The person, through the product's UI.
    User = 1,
    /// A browser's Global Privacy Control signal.
    Gpc = 2,
    /// A one-click unsubscribe request.
    ListUnsubscribe = 3,
    Import = 4,
    /// A member of staff or a cluster operator.
    Operator = 5,
    /// A synthetic write that tests the cluster.
    Probe = 6,
    /// Propagated from a linked identifier, or from the same person in the parent namespace.
    Link = 7,
    /// An opt-in awaiting the person's confirmation (double opt-in). Checks are denied until it is
    /// confirmed.
    Unconfirmed = 8,
}

/// The channel through which a request reached staff. See `v1::Channel`, which uses the same
/// numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Channel {
    Email = 1,
    Phone = 2,
    Letter = 3,
    Chat = 4,
    InPerson = 5,
    Agent = 6,
    Other = 7,
}

/// The same person's tokens in other namespaces, grouped by namespace.
pub type TokensByNamespace = Vec<(Namespace, Vec<SubjectToken>)>;

/// A write request on its way to the leader, before it is assigned a timestamp and an event ID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    pub principal: Principal,
    pub body: Body,
}

/// An entry in the replicated log: a proposal plus the timestamp and event ID assigned by the
/// leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    pub received_at: Millis,
    /// The ID of the resulting event. For an import, the event ID of each row is derived from this
    /// ID.
    pub event_id: EventId,
    pub principal: Principal,
    pub body: Body,
    /// The digest of the namespace settings with which the tokens in `body` were derived. If it is
    /// `None`, the command is applied whatever the settings are.
    pub settings_digest: Option<u64>,
}

/// The operation that a command performs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    Create(Create),
    SetPreference(SetPreference),
    ReportSignal(ReportSignal),
    ImportChunk(ImportChunk),
    PutPurpose(PutPurpose),
    AddNamespace(AddNamespace),
    ConfigureNamespace(ConfigureNamespace),
    SetSchemaFloor(SetSchemaFloor),
    ConfigureAnomalies(ConfigureAnomalies),
    Propose(Propose),
    Approve(Approve),
    Withdraw(Withdraw),
    /// Replaces a node's key for signing stamps.
    StampKey(ReplaceKey),
    /// Replaces a node's key for signing journal checkpoints.
    JournalKey(ReplaceKey),
    RecordMembership(RecordMembership),
    ReportUsage(ReportUsage),
    ReportViolations(ReportViolations),
    EraseEvidence(EraseEvidence),
    RewrapEvidence(RewrapEvidence),
    RotateWrappingKey(RotateWrappingKey),
    RaiseFeatureLevel(RaiseFeatureLevel),
    LinkIdentifiers(LinkIdentifiers),
    RecallLinks(RecallLinks),
    DatePurposes(DatePurposes),
    RemovePurpose(RemovePurpose),
    RemoveNamespace(RemoveNamespace),
    RenamePurpose(RenamePurpose),
    EndUndone(EndUndone),
    ReadEvidence(ReadEvidence),
    ChangeGates(ChangeGates),
    ExportEvidenceKeys(ExportEvidenceKeys),
    AppendRows(AppendRows),
}

impl Body {
    /// Returns the hash of the caller's idempotency key. Returns `None` if that key is a `UUIDv7`,
    /// which is used directly as the request ID.
    pub fn opaque_key(&self) -> Option<OpaqueKey> {
        match self {
            Self::SetPreference(set) => set.opaque_key,
            Self::ReportSignal(report) => report.opaque_key,
            _ => None,
        }
    }

    /// Returns the namespace of the subject tokens that a caller's request can contain.
    pub fn subject_namespace(&self) -> Option<&Namespace> {
        match self {
            Self::SetPreference(SetPreference { namespace, .. })
            | Self::ReportSignal(ReportSignal { namespace, .. })
            | Self::ImportChunk(ImportChunk { namespace, .. })
            | Self::AppendRows(AppendRows { namespace, .. })
            | Self::LinkIdentifiers(LinkIdentifiers { namespace, .. })
            | Self::EraseEvidence(EraseEvidence { namespace, .. })
            | Self::ReadEvidence(ReadEvidence { namespace, .. }) => Some(namespace),
            Self::Propose(propose) => match &propose.change {
                ProposedChange::Unlink(unlink) => Some(&unlink.namespace),
                ProposedChange::Override(terms) => Some(&terms.namespace),
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns whether the response must wait for gates to apply this command. Only internal
    /// bookkeeping commands skip the wait.
    pub fn waits_for_gates(&self) -> bool {
        match self {
            // An empty `ChangeGates` is a no-op that is sent only to wait for the gates.
            Self::ChangeGates(change) => *change == ChangeGates::default(),
            Self::StampKey(_)
            | Self::JournalKey(_)
            | Self::RecordMembership(_)
            | Self::ReportUsage(_)
            | Self::ReportViolations(_)
            | Self::ExportEvidenceKeys(_)
            | Self::RewrapEvidence(_)
            | Self::RotateWrappingKey(_) => false,
            _ => true,
        }
    }

    /// Returns the minimum feature level for this command. A member that supports only lower levels
    /// would misinterpret the command.
    pub fn required_level(&self) -> u32 {
        match self {
            Self::SetPreference(set) if set.channel.is_some() => CHANNEL_LEVEL,
            _ if self.opaque_key().is_some() => DURABLE_PROOF,
            Self::ExportEvidenceKeys(_) => DURABLE_PROOF,
            Self::AppendRows(_) => APPEND_LEVEL,
            Self::ChangeGates(_) => GATES,
            Self::ReadEvidence(_) => 7,
            Self::Propose(propose) if !propose.reason.is_empty() => 7,
            Self::SetPreference(set) if set.list.is_some() => 4,
            Self::ImportChunk(chunk) if chunk.list.is_some() => 4,
            Self::EndUndone(_)
            | Self::Propose(Propose {
                change: ProposedChange::UndoImport(_),
                ..
            }) => 4,
            // A request that sets `expressed_at` requires feature level 3 only if it contains an
            // opt-in. A request with only opt-outs is accepted at every feature level, although the
            // level affects how `expressed_at` is interpreted.
            Self::SetPreference(set) if set.expressed_at.is_some() && !set.opt_in.is_empty() => 3,
            Self::SetPreference(set)
                if set.signal == Signal::Unconfirmed
                    || set.region.is_some()
                    || set.valid_for_days > 0
                    || !set.consent_text.is_empty() =>
            {
                3
            }
            Self::Propose(Propose {
                change: ProposedChange::Settings(settings),
                ..
            }) => settings.required_level(),
            Self::ConfigureNamespace(configure) => configure.settings().required_level(),
            Self::PutPurpose(put) => put.purpose.required_level(),
            Self::Propose(Propose {
                change: ProposedChange::Purpose(purpose),
                ..
            }) => purpose.required_level(),
            Self::LinkIdentifiers(_)
            | Self::RecallLinks(_)
            | Self::Propose(Propose {
                change: ProposedChange::Unlink(_),
                ..
            })
            | Self::DatePurposes(_)
            | Self::RemovePurpose(_)
            | Self::RemoveNamespace(_)
            | Self::RenamePurpose(_) => 3,
            _ => 1,
        }
    }
}

/// Creates a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Create {
    pub cluster_id: [u8; 16],
    pub key_fingerprint: KeyFingerprint,
    /// The initial purposes, with parents before their children.
    pub purposes: Vec<Purpose>,
    pub namespaces: Vec<Namespace>,
    pub feature_level: u32,
    /// The first member, which is a voter. `None` in clusters created before this field existed.
    pub founder: Option<Member>,
}

/// Changes one subject's preferences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetPreference {
    /// The idempotency key. A retry with the same ID is not applied again.
    pub request_id: RequestId,
    pub namespace: Namespace,
    /// The subject's tokens: between 1 and 16, with no duplicates.
    ///
    /// At feature level 4 and above, these are followed by suffix tokens, which are derived from
    /// the last digits of the person's phone numbers. An opt-out may be stored under a suffix
    /// token. The suffix tokens are included so that an opt-in cannot revoke such an opt-out if the
    /// caller has not seen it yet.
    pub tokens: Vec<SubjectToken>,
    /// The purposes to opt out of. Together, `opt_out` and `opt_in` contain 1 to 64 distinct
    /// purposes, which may include `*`.
    pub opt_out: Vec<PurposeName>,
    pub opt_in: Vec<PurposeName>,
    pub signal: Signal,
    /// The schema version that the caller was built against, or 0 if unknown.
    pub schema_version: u32,
    /// The minimum revision that the state must have reached, or 0 for no requirement.
    pub min_revision: Revision,
    /// A compare-and-set precondition: the revision of the subject's latest event must equal this
    /// value. Use 0 for a subject that has no events.
    pub if_last_revision: Option<Revision>,
    /// The time at which the person stated the preference, if they did so before this request (for
    /// example, on paper, by phone or in another system).
    pub expressed_at: Option<Millis>,
    /// Evidence for the opt-in, or the reference of an opt-out that has a `channel`.
    pub evidence: Option<SealedEvidence>,
    /// The self-reported name of the calling service.
    pub service: ServiceName,
    /// The person's region, if it should be recorded.
    pub region: Option<Region>,
    /// Number of days the opt-in is valid, counted from when the person consented. 0 means that it
    /// never expires.
    pub valid_for_days: u32,
    /// The version of the consent text that the person agreed to, as registered on the purpose.
    /// Empty if unspecified.
    pub consent_text: String,
    /// The person's tokens in each child namespace. Opt-outs are recorded in those namespaces too.
    pub children: TokensByNamespace,
    /// The name of an imported opt-out list. If set, the request does not record an opt-in.
    /// Instead, it removes the subject's entries for the purposes in `opt_in` from that list.
    pub list: Option<ListName>,
    /// The hash of a caller-supplied idempotency key. If set, this hash is used instead of
    /// `request_id` to detect retries. In that case, `request_id` is generated by the node, so its
    /// embedded timestamp is not the time at which the caller first sent the request.
    pub opaque_key: Option<OpaqueKey>,
    /// The channel of an opt-out that staff enter on the person's behalf.
    pub channel: Option<Channel>,
}

impl SetPreference {
    /// Creates an unconditional opt-out with all optional fields unset.
    pub fn new_opt_out(
        request_id: RequestId,
        namespace: Namespace,
        tokens: Vec<SubjectToken>,
        purposes: Vec<PurposeName>,
        signal: Signal,
    ) -> Self {
        Self {
            request_id,
            namespace,
            tokens,
            opt_out: purposes,
            opt_in: Vec::new(),
            signal,
            schema_version: 0,
            min_revision: 0,
            if_last_revision: None,
            expressed_at: None,
            evidence: None,
            service: ServiceName::none(),
            region: None,
            valid_for_days: 0,
            consent_text: String::new(),
            children: Vec::new(),
            list: None,
            opaque_key: None,
            channel: None,
        }
    }

    /// Returns the tokens under which the change is recorded. `tokens` may end with tokens derived
    /// from only the last digits of a phone number, and those are excluded.
    pub fn recorded_tokens(&self) -> &[SubjectToken] {
        let last = self
            .tokens
            .iter()
            .rposition(|token| token.role != TokenRole::PhoneSuffix);
        &self.tokens[..last.map_or(0, |index| index + 1)]
    }

    /// Returns whether the request contains an opt-out. Unconfirmed opt-ins do not count as
    /// opt-outs.
    pub fn has_opt_out(&self) -> bool {
        !self.opt_out.is_empty() && self.signal != Signal::Unconfirmed
    }
}

/// Reports a browser signal such as GPC. The subject is opted out of the purposes that the
/// namespace maps to that signal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportSignal {
    pub request_id: RequestId,
    pub namespace: Namespace,
    /// See [`SetPreference`].
    pub tokens: Vec<SubjectToken>,
    /// Must be [`Signal::Gpc`].
    pub signal: Signal,
    /// See [`SetPreference`].
    pub schema_version: u32,
    pub service: ServiceName,
    /// See [`SetPreference`].
    pub children: TokensByNamespace,
    /// See [`SetPreference`].
    pub opaque_key: Option<OpaqueKey>,
}

/// Records that several identifiers belong to the same person.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkIdentifiers {
    pub request_id: RequestId,
    pub namespace: Namespace,
    /// The identifiers to link: 2 to 16 distinct tokens.
    pub tokens: Vec<SubjectToken>,
    /// The same identifiers in the child namespaces. Ignored before feature level 9.
    pub children: TokensByNamespace,
}

/// A command that backfills identifier links from events recorded before feature level 3.
/// Identifiers that appeared in the same event are linked. Each command processes one batch of
/// events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecallLinks {
    /// The last revision scanned by the previous batch.
    pub after: Revision,
    /// The last revision scanned by this batch.
    pub to: Revision,
    /// The identifiers in each event, grouped by namespace.
    pub persons: Vec<(Namespace, Vec<Vec<SubjectToken>>)>,
}

/// A batch of consecutive import rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportChunk {
    pub import_id: RequestId,
    pub namespace: Namespace,
    /// See [`SetPreference`].
    pub schema_version: u32,
    /// The zero-based index of the chunk's first row within the import.
    pub first_row: u64,
    pub rows: Vec<ImportRow>,
    /// The list that the rows are imported into. `None` before feature level 4, when imported rows
    /// were stored as if each person had opted out directly.
    pub list: Option<ListName>,
}

/// Rows that are appended to a list without belonging to an import. They cannot be undone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendRows {
    pub namespace: Namespace,
    pub list: ListName,
    pub rows: Vec<ImportRow>,
    /// Whether existing entries of the list keep their time.
    pub keep_times: bool,
}

/// A command that cleans up after imports have been undone, by removing the records that those
/// imports added to a list. Each command handles one batch of identifiers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndUndone {
    pub namespace: Namespace,
    pub list: ListName,
    /// The subject tokens that were added by the imports being undone. Includes only the tokens
    /// found in the events scanned for this batch.
    pub tokens: Vec<SubjectToken>,
    /// The last revision scanned by the previous batch.
    pub after: Revision,
    /// The last revision scanned by this batch.
    pub to: Revision,
}

/// One row of an import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImportRow {
    /// An opt-out for one subject.
    OptOut {
        /// The subject: 1 to 16 distinct tokens.
        tokens: Vec<SubjectToken>,
        /// The purposes to opt out of. Must contain between 1 and 64 entries, without duplicates,
        /// and may include `*`.
        purposes: Vec<PurposeName>,
        /// See [`SetPreference`].
        expressed_at: Option<Millis>,
        /// See [`SetPreference`].
        children: TokensByNamespace,
    },
    /// A placeholder for a row that was already rejected by the node that received the request.
    /// That node reports the error to the caller. The placeholder keeps the row numbers contiguous.
    Refused,
}

/// Creates or updates a purpose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutPurpose {
    pub request_id: RequestId,
    /// The purpose definition. Its `schema_version` must be 0.
    pub purpose: Purpose,
}

/// An internal command that backfills `Purpose::since` for purposes registered before that field
/// existed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatePurposes {
    /// Up to 64 purposes, each with the revision at which the purpose was registered or its meaning
    /// last changed.
    pub purposes: Vec<(PurposeName, Revision)>,
}

/// Renames a purpose without changing its parent. The old name remains valid as an alias.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RenamePurpose {
    pub request_id: RequestId,
    pub purpose: PurposeName,
    /// The full new name, which cannot be `*`.
    pub name: PurposeName,
}

/// Removes a purpose that is no longer referenced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovePurpose {
    pub request_id: RequestId,
    pub purpose: PurposeName,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddNamespace {
    pub request_id: RequestId,
    pub namespace: Namespace,
}

/// Removes a namespace that is no longer referenced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveNamespace {
    pub request_id: RequestId,
    pub namespace: Namespace,
}

/// Updates the settings of a namespace. See [`NamespaceSettings`] for the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigureNamespace {
    pub request_id: RequestId,
    pub namespace: Namespace,
    pub gpc_purposes: Vec<PurposeName>,
    pub linked_types: Vec<IdentifierType>,
    pub ask_again_after_days: Option<u32>,
    pub parent: Option<Parent>,
    pub phone_country: Option<Region>,
}

impl ConfigureNamespace {
    pub fn settings(&self) -> NamespaceSettings {
        NamespaceSettings {
            namespace: self.namespace.clone(),
            gpc_purposes: self.gpc_purposes.clone(),
            linked_types: self.linked_types.clone(),
            ask_again_after_days: self.ask_again_after_days,
            parent: self.parent.clone(),
            phone_country: self.phone_country,
        }
    }
}

/// Raises a schema floor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetSchemaFloor {
    pub request_id: RequestId,
    pub floor: SchemaFloor,
}

/// Registers a node's signing key for stamps or journal checkpoints, replacing the node's previous
/// keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplaceKey {
    pub node_id: u64,
    /// The Ed25519 public key, or `None` to retire the node's keys without a replacement.
    pub public_key: Option<[u8; 32]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaiseFeatureLevel {
    pub level: u32,
}

impl Command {
    /// Encodes the command as a log entry.
    pub fn encode(&self) -> Bytes {
        encoding::encode::<persisted::Command>(self).into()
    }

    /// Decodes a log entry. A node must stop if it encounters an unknown command.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        // With `Bytes` as the source, fields are slices of it instead of separate allocations.
        Self::load(&persisted::Command::decode(Bytes::copy_from_slice(bytes))?)
    }
}

impl Create {
    /// Returns a command that creates a cluster with the built-in purposes and the `default`
    /// namespace.
    pub fn new(cluster_id: [u8; 16], key_fingerprint: KeyFingerprint) -> Self {
        Self {
            cluster_id,
            key_fingerprint,
            purposes: default_purposes(),
            namespaces: vec![Namespace::default_namespace()],
            feature_level: FEATURE_LEVEL,
            founder: None,
        }
    }
}
