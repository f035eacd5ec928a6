//! The domain model and its rules.
//!
//! This crate is pure, synchronous and deterministic. It must not read a clock, generate random
//! numbers or depend on hash map iteration order.

#![cfg_attr(test, allow(clippy::too_many_lines))]

mod anomaly;
mod calling_codes;
mod change;
mod command;
mod decision;
pub mod decision_id;
mod derived_key;
mod encoding;
mod erasure;
mod escape;
mod event;
mod evidence;
mod evidence_access;
mod feature;
#[cfg(any(test, feature = "test-util"))]
pub mod fixtures;
mod gate;
mod identifier_types;
mod ids;
mod limits;
mod member;
mod monitor;
mod names;
mod normalize;
mod outcome;
mod person_erasure;
mod purpose;
mod region;
mod registry;
mod rejection;
pub mod response;
mod source;
mod state;
#[cfg(test)]
mod tests;
mod token;
mod tokenizer;
mod usage;
mod validate;

pub use self::{
    anomaly::DEFAULT_ANOMALY_SETTINGS, change::Basis, erasure::ErasedEvidence, event::EventToken,
    evidence_access::EvidenceRead, outcome::Reply,
};
pub use anomaly::AnomalySettings;
pub use anomaly::{Anomaly, AnomalyKind, ConfigureAnomalies};
pub use change::{
    Approve, ChangeKind, Credential, FamilyPurposes, Mark, NamespaceSettings, Override,
    OverrideTerms, Parent, Pending, Propose, ProposedChange, SchemaFloor, UndoImport, Unlink,
    Withdraw,
};
pub use command::{
    AddNamespace, AppendRows, BackfillLinks, BackfillTypes, Body, Change, Channel, CleanUpUndone,
    Command, CompleteImport, ConfigureNamespace, Cost, Create, DatePurposes, Decision,
    EncodedProposal, ImportChunk, ImportRow, LinkIdentifiers, PreferenceWrite, Proposal,
    PutPurpose, RaiseFeatureLevel, RemoveNamespace, RemovePurpose, RenamePurpose, ReplaceKey,
    ReportSignal, ResetTime, SetPreference, SetSchemaFloor, Signal, TokensByNamespace, TypeHistory,
    pack, unpack,
};
pub use derived_key::{DerivedKey, MAC_BYTES};
pub use encoding::{DecodeError, wire};
pub use erasure::{EraseEvidence, RewrapEvidence, RotateWrappingKey};
pub use escape::{escaped, is_bidi_mark, needs_escaping};
pub use event::{Derivation, Detail, Event, EventKind, ListRef};
pub use evidence::{
    DataKey, Evidence, SEALING_RANDOM_BYTES, SealedEvidence, Sealer, SealingKey,
    WRAPPING_RANDOM_BYTES, WrappedKey, WrappingId,
};
pub use evidence_access::{ExportEvidenceKeys, ReadEvidence};
pub use feature::{FEATURE_LEVEL, Feature, MIN_SERVED_LEVEL, pending_levels};
pub use gate::{ChangeGates, RegisteredGate, Subscription};
pub use identifier_types::{
    Mistake, MistakeKind, TypeAlias, TypeLabel, TypeRules, TypeSettings, hashed_type, is_similar,
};
pub use ids::{EventId, Millis, NodeId, OpaqueKey, RequestId, Revision};
pub use member::{Member, MembershipChange, PeerAddress, RecordMembership, Restored};
pub use monitor::{
    DecisionPoint, ProcessingReport, Proof, ReportCounts, ReportVerdict, ReportViolations, Sample,
    ViolationKind, Violations,
};
pub use names::{IdentifierType, ListName, Namespace, Principal, PurposeName, ServiceName};
pub use normalize::{
    has_national_pattern, is_plain_address, is_valid_phone, load_numbering_plans, national_suffix,
    normalize, region_for_calling_code, spellings,
};
pub use outcome::{Applied, CommandOutcome, Recorded, decode_reply, encode_reply};
pub use person_erasure::{ErasePerson, Erasure, EventCounts, Removal, RestateOptOuts, Tally};
pub use purpose::{DefaultOrigin, EarlierText, Purpose, default_purposes, usual_deciding_type};
pub use region::Region;
pub use registry::Registry;
pub use rejection::{Rejection, RejectionKind};
pub use state::{
    Audience, AuditedSubject, Capacity, ChangeLog, CheckPlan, DecisionQuery, Explainer, GateDelta,
    JournalKey, JournalScan, Mistakes, OptOutOrigin, PartialReplica, PeopleCounts, Period,
    PeriodKind, PeriodQuery, PreferenceEffect, Preferences, Reason, ReplacedBaselines,
    RestoreError, Rewind, SharedTable, StampKey, State, StoredPreference, Verdict, Visibility,
    linkable_identifiers,
};
pub use state::{Erased, ErasedSubjects, ErasureScope, RemovalProgress};
pub use token::derive;
pub use token::{KeyFingerprint, SubjectToken, Suffix, Token, TokenKey, TokenRole, value_sha256};
pub use tokenizer::{
    Access, CallingCodes, FormRef, IdentifierRef, Placeholder, TokenSettings, Tokenizer,
    dedup_tokens, parse_sha256, require_known_key,
};
pub use usage::{
    MistakeCount, MistakeSource, OverrideUsage, ReportUsage, ServiceSeen, ServiceUsage,
};
pub use validate::{check_purposes, check_tokens};
