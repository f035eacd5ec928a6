//! Commands: the writes that are proposed to the leader and replicated through the Raft log.

mod pack;
mod preference;
mod properties;
mod proposal;
mod split;
mod validate;

use bytes::Bytes;
use prost::Message as _;
use refrain_proto::persisted;

use super::anomaly::ConfigureAnomalies;
use super::change::{Approve, NamespaceSettings, Propose, SchemaFloor, Withdraw};
use super::encoding::{self, DecodeError, Stored as _};
use super::erasure::{EraseEvidence, RewrapEvidence, RotateWrappingKey};
use super::evidence_access::{ExportEvidenceKeys, ReadEvidence};
use super::feature::FEATURE_LEVEL;
use super::gate::ChangeGates;
use super::identifier_types::TypeLabel;
use super::ids::{EventId, Millis, OpaqueKey, RequestId, Revision};
use super::member::{Member, RecordMembership};
use super::monitor::ReportViolations;
use super::names::{ListName, Namespace, Principal, PurposeName, ServiceName};
use super::person_erasure::{ErasePerson, Removal, RestateOptOuts};
use super::purpose::{Purpose, default_purposes};
use super::region::Region;
use super::token::{KeyFingerprint, SubjectToken};
use super::usage::ReportUsage;

pub use super::source::{Channel, Signal};
pub use super::token::TokensByNamespace;
pub use pack::{pack, unpack};
pub use preference::SetPreference;
pub use properties::PreferenceWrite;
pub use proposal::EncodedProposal;
pub use split::Cost;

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

/// A write request on its way to the leader, before it is assigned a timestamp and an event ID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    pub principal: Principal,
    pub body: Body,
}

/// A command in the replicated log: a proposal plus the timestamp and event ID assigned by the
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
    BackfillLinks(BackfillLinks),
    DatePurposes(DatePurposes),
    RemovePurpose(RemovePurpose),
    RemoveNamespace(RemoveNamespace),
    RenamePurpose(RenamePurpose),
    CleanUpUndone(CleanUpUndone),
    ReadEvidence(ReadEvidence),
    ChangeGates(ChangeGates),
    ExportEvidenceKeys(ExportEvidenceKeys),
    AppendRows(AppendRows),
    ErasePerson(ErasePerson),
    RemoveEvents(Removal),
    BackfillTypes(BackfillTypes),
    RestateOptOuts(RestateOptOuts),
    ResetTime(ResetTime),
}

/// Sets log time back to the leader's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResetTime {
    /// The operator's clock, which must agree with the leader's.
    pub caller_time: Millis,
    /// The time of the last event whose date is not in doubt.
    pub last_correct: Millis,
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
    /// The identifiers to link: 2 to 16 distinct tokens, or one with `region`.
    pub tokens: Vec<SubjectToken>,
    /// The same identifiers in the child namespaces. Ignored before feature level 9.
    pub children: TokensByNamespace,
    /// The region to store for the tokens.
    pub region: Option<Region>,
    /// Whether the region may turn a default DENY into an ALLOW.
    pub may_allow: bool,
}

/// A command that backfills identifier links from events recorded before feature level 3.
/// Identifiers that appeared in the same event are linked. Each command processes one batch of
/// events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackfillLinks {
    /// The last revision scanned by the previous batch.
    pub after: Revision,
    /// The last revision scanned by this batch.
    pub to: Revision,
    /// The identifiers in each event, grouped by namespace.
    pub persons: Vec<(Namespace, Vec<Vec<SubjectToken>>)>,
    /// If not 0, the batch belongs to the family scan that ends at this revision. It then links
    /// nothing, and only derives the inherited opt-outs of its identifiers.
    pub spread_until: Revision,
}

/// A command that adds the identifier types from one batch of events before feature level 16.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackfillTypes {
    /// The last revision scanned by the previous batch.
    pub after: Revision,
    /// The last revision scanned by this batch.
    pub to: Revision,
    pub found: Vec<TypeHistory>,
}

/// The identifier types in a namespace's events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypeHistory {
    pub namespace: Namespace,
    pub written: Vec<TypeLabel>,
    /// Whether the namespace may have issued tokens under a parent that it no longer has.
    pub has_left_parent: bool,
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
    /// Set if the import is a complete export of its list.
    pub complete: Option<CompleteImport>,
}

/// Marks a chunk of a complete import.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CompleteImport {
    /// The purposes for which the import becomes the list's baseline. Set only in the final chunk,
    /// which has no rows.
    pub baseline_purposes: Vec<PurposeName>,
}

impl ImportChunk {
    /// See [`CompleteImport::baseline_purposes`].
    pub fn baseline_purposes(&self) -> &[PurposeName] {
        self.complete.as_ref().map_or(&[], |complete| complete.baseline_purposes.as_slice())
    }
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
pub struct CleanUpUndone {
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
        /// Whether the address cannot be reached, which is no wish of the person.
        is_bounce: bool,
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

/// Updates the settings of a namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigureNamespace {
    pub request_id: RequestId,
    pub settings: NamespaceSettings,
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
    pub fn encode(&self) -> Bytes {
        encoding::encode::<persisted::Command>(self).into()
    }

    /// Decodes one command. See [`Self::decode_entry`] for a log entry.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::load(&persisted::Command::decode(bytes)?)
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
