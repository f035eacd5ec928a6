//! Field-by-field mappings between domain types and protobuf messages.

use refrain_proto::{
    persisted,
    v1::{
        self, Leaf,
        leaf::{self, Detail as DetailKind, proposed_change::Change as ChangeKind},
    },
};

use super::{DecodeError, Stored, messages, one_of, pairs, required, wrapped};
use crate::{
    anomaly::{Anomaly, AnomalySettings, ConfigureAnomalies},
    change::{
        Approve, Basis, NamespaceSettings, Override, OverrideTerms, Pending, Propose,
        ProposedChange, SchemaFloor, UndoImport, Unlink, Withdraw,
    },
    command::{
        AddNamespace, AppendRows, BackfillLinks, BackfillTypes, CleanUpUndone, CompleteImport,
        ConfigureNamespace, Create, DatePurposes, Decision, ImportChunk, LinkIdentifiers,
        PutPurpose, RaiseFeatureLevel, RemoveNamespace, RemovePurpose, RenamePurpose, ReplaceKey,
        ReportSignal, ResetTime, SetSchemaFloor, TypeHistory,
    },
    erasure::{EraseEvidence, ErasedEvidence, RewrapEvidence, RotateWrappingKey},
    event::{Detail, Event, EventToken, ListRef},
    evidence::{Evidence, WrappedKey},
    evidence_access::{EvidenceRead, ExportEvidenceKeys, ReadEvidence},
    gate::{ChangeGates, RegisteredGate},
    ids::Revision,
    member::{Member, RecordMembership, Restored},
    monitor::{ReportViolations, Sample, Violations},
    names::{Namespace, Principal, PurposeName, ServiceName},
    person_erasure::{ErasePerson, Erasure, EventCounts, Removal, RestateOptOuts, Tally},
    purpose::{DefaultOrigin, EarlierText, Purpose},
    region::Region,
    token::SubjectToken,
    usage::{MistakeCount, MistakeSource, OverrideUsage, ReportUsage, ServiceSeen, ServiceUsage},
};

// Subjects, purposes, members, keys and evidence.
messages! {
    SubjectToken = leaf::SubjectToken {
        token, role, suffix; identifier_type = r#type, parent_token = above
    }
    Purpose = leaf::Purpose {
        name, description, default_deny, essential, schema_version, also_denied_by, since,
        removed, former_names, regions, consent_text, consent_since, earlier_texts, deciding_type,
        origin; since_at = since_ms
    }
    EarlierText = leaf::EarlierText { text, after, until }
    Member = leaf::Member { node_id, peer_address, voter }
    ReplaceKey = leaf::NodeKey { node_id, public_key }
    Evidence = persisted::Evidence { statement, ip_address, user_agent }
    WrappedKey = persisted::WrappedKey { under, nonce, wrapped }
}

/// The default value is omitted, so that a purpose from before feature level 20 keeps its bytes.
impl Stored<Option<leaf::DefaultOrigin>> for DefaultOrigin {
    fn store(&self) -> Option<leaf::DefaultOrigin> {
        (*self != Self::default()).then(|| leaf::DefaultOrigin {
            follows_parent: self.follows_parent,
            regions: self.regions.store(),
            is_lenient: self.is_lenient,
            is_built_in: self.is_built_in,
        })
    }

    fn load(stored: &Option<leaf::DefaultOrigin>) -> Result<Self, DecodeError> {
        let Some(stored) = stored else { return Ok(Self::default()) };
        Ok(Self {
            follows_parent: stored.follows_parent,
            regions: Stored::load(&stored.regions)?,
            is_lenient: stored.is_lenient,
            is_built_in: stored.is_built_in,
        })
    }
}

// Events, encoded as journal leaves. The `direct` module must agree with this mapping.
messages! {
    Event = Leaf {
        id, revision, kind, namespace, tokens, purposes, signal, principal, evidence_sha256, detail,
        change_id, proposed_by, basis, service, follows, region, consent_text, decisions,
        from_parent, list, channel, derivation, is_backdated;
        received_at = received_at_ms, expressed_at = expressed_at_ms, valid_until = valid_until_ms
    }
    EventToken = leaf::Token { subject, previous }
    ListRef = leaf::List { name, import_id, number, is_bounce }
}
one_of! {
    Detail = DetailKind {
        Created, Purpose, FeatureLevel, OptedIn, Settings, SchemaFloor, Proposed, Lifted, StampKey,
        JournalKey, Anomaly, AnomalySettings, Membership, Violations, ErasedEvidence, Linked,
        Unlinked,
        Configured, Restored, EvidenceRead, Erasure, Removal
    } or None
}

// Event details. Most of these types are also commands or parts of commands.
messages! {
    Create = leaf::Created {
        cluster_id, key_fingerprint, purposes, namespaces, feature_level, founder
    }
    Restored = leaf::Restored { cluster_id, until, founder; former = former_cluster_id }
    SchemaFloor = v1::SchemaFloor { purpose, version }
    NamespaceSettings = leaf::NamespaceSettings {
        namespace, gpc_purposes, linked_types, ask_again_after_days, parent, phone_country, types,
        family_purposes, devices_inherit
    }
    OverrideTerms = leaf::OverrideTerms {
        namespace, purposes, services, subject, reason;
        expires_at = expires_at_ms
    }
    Basis = leaf::Basis { credential, max_minutes, reason, people; previous = stood }
    RecordMembership = leaf::Membership { node_id, peer_address; change = act }
    Anomaly = leaf::Anomaly { kind, subject, count, expected, window_s }
    AnomalySettings = v1::AnomalySettings {
        subject_window_s, subject_changes, subject_turns, caller_window_s, caller_changes,
        repeat_window_s, repeats, import_factor, import_rows
    }
    Violations = leaf::Violations {
        namespace, service, purpose, kind, count, samples;
        first_at = first_at_ms, last_at = last_at_ms
    } else { reported_by: Principal::cluster() }
    Sample = leaf::ViolationSample { token, opt_out; at = at_ms }
    ErasedEvidence = leaf::ErasedEvidence { tokens, revisions }
    EvidenceRead = leaf::EvidenceRead { tokens, revision, reason }
    Erasure = v1::Erasure { is_first, counts, other_identifiers, is_shared }
    EventCounts = v1::ErasedEventCounts { removed, kept }
    Removal = leaf::Removal { revisions, tallies, completes; scanned_at = scanned_at_ms }
    Tally = leaf::Tally {
        revision, namespace, opt_outs, opt_ins, signal, channel, day, delay_ms, list, principal,
        violated_id, violated;
        imported_at = imported_at_ms
    }
    Unlink = leaf::Unlink { namespace, tokens, keep_opt_outs, together, shared, mark }
    UndoImport = leaf::UndoImport { namespace, import_id }
}
one_of! {
    ProposedChange = ChangeKind { Override, Purpose, SchemaFloor, Settings, Unlink, UndoImport }
}
wrapped! {
    ProposedChange = leaf::ProposedChange { change }
    Vec<PurposeName> = leaf::PurposeNames { names }
    Vec<(ServiceName, u64)> = leaf::Totals { lifted }
    Vec<SubjectToken> = leaf::Identifiers { tokens }
    Vec<Vec<SubjectToken>> = leaf::Persons { persons }
}
pairs! {
    (ServiceName, u64) = leaf::Total { service, count }
    (Region, bool) = leaf::RegionalDefault { region, denies }
    (PurposeName, Decision) = leaf::Decided { purpose, decision }
}

// Other commands.
messages! {
    LinkIdentifiers = persisted::LinkIdentifiers {
        request_id, namespace, tokens, children, region, may_allow
    }
    BackfillLinks = persisted::BackfillLinks { after, to, persons, spread_until }
    ReportSignal = persisted::ReportSignal {
        request_id, namespace, tokens, signal, schema_version, service, children, opaque_key
    }
    ImportChunk = persisted::Rows {
        import_id, namespace, schema_version, first_row, rows, list, complete
    }
    CompleteImport = persisted::CompleteImport { baseline_purposes }
    AppendRows = persisted::AppendRows { namespace, list, rows, keep_times }
    CleanUpUndone = persisted::CleanUpUndone { namespace, list, tokens, after, to }
    PutPurpose = persisted::PutPurpose { request_id, purpose }
    DatePurposes = persisted::DatePurposes { purposes }
    RemovePurpose = persisted::RemovePurpose { request_id, purpose }
    RenamePurpose = persisted::RenamePurpose { request_id, purpose, name }
    RemoveNamespace = persisted::AddNamespace { request_id, namespace }
    AddNamespace = persisted::AddNamespace { request_id, namespace }
    NamespaceSettings = persisted::ConfigureNamespace {
        namespace, gpc_purposes, linked_types, ask_again_after_days, parent, phone_country, types,
        family_purposes, devices_inherit
    }
    SetSchemaFloor = persisted::SetSchemaFloor { request_id, floor }
    ConfigureAnomalies = persisted::ConfigureAnomalies { request_id, settings }
    RaiseFeatureLevel = persisted::RaiseFeatureLevel { level }
    Propose = persisted::Propose { request_id, change, max_minutes, credential, reason }
    Approve = persisted::ChangeReference {
        request_id, change_id, max_minutes, credential;
        kind = is_override
    }
    Withdraw = persisted::ChangeReference { request_id, change_id; kind = is_override }
    EraseEvidence = persisted::EraseEvidence { request_id, namespace, tokens }
    ErasePerson = persisted::ErasePerson {
        request_id, namespace, tokens, linked, related, children, scope_digest, counts,
        other_identifiers, several_accounts, whole_person
    }
    RestateOptOuts = persisted::RestateOptOuts { namespace, tokens }
    ResetTime = persisted::ResetTime {
        ; caller_time = caller_time_ms, last_correct = last_correct_ms
    }
    ChangeGates = persisted::ChangeGates { register, service, end, lease_ms; evict = strike_off }
    RegisteredGate = persisted::RegisteredGate {
        id, principal, service, lease_ms, ending; since = since_ms
    }
    ReadEvidence = persisted::ReadEvidence { request_id, namespace, tokens, revision, reason }
    ExportEvidenceKeys = persisted::ExportEvidenceKeys { request_id }
    RewrapEvidence = persisted::RewrapEvidence { from, keys }
    RotateWrappingKey = persisted::RotateWrappingKey {
        node_id, since, retired; abandoned = given_up
    }
    ReportUsage = persisted::ReportUsage { node_id, start, number, services, lifted, mistakes }
    MistakeCount = persisted::MistakeCount { source, calls; last_seen = last_seen_ms }
    MistakeSource = persisted::MistakeSource { namespace, service, kind, label }
    BackfillTypes = persisted::BackfillTypes { after, to, found }
    TypeHistory = persisted::TypeHistory { namespace, written, has_left_parent }
    ServiceUsage = persisted::ServiceUsage { service, schema_version, calls, below_floor }
    OverrideUsage = persisted::Lifted { override_id, service, count }
    ReportViolations = persisted::ReportViolations { node_id, start, number, judged, found }
}
pairs! {
    (Namespace, Vec<SubjectToken>) = persisted::Elsewhere { namespace, tokens }
    (Namespace, Vec<Vec<SubjectToken>>) = persisted::NamedTogether { namespace, persons }
    (Revision, WrappedKey) = persisted::KeptKey { revision, key }
    (ServiceName, u64) = persisted::JudgedReports { service, count }
    (PurposeName, Revision) = persisted::DatedPurpose { name, since }
}

/// The stored message is flat: the settings are its own fields, next to the request ID.
impl Stored<persisted::ConfigureNamespace> for ConfigureNamespace {
    fn store(&self) -> persisted::ConfigureNamespace {
        persisted::ConfigureNamespace {
            request_id: self.request_id.store(),
            ..self.settings.store()
        }
    }

    fn load(stored: &persisted::ConfigureNamespace) -> Result<Self, DecodeError> {
        Ok(Self { request_id: Stored::load(&stored.request_id)?, settings: Stored::load(stored)? })
    }
}

// Snapshot rows.
messages! {
    Pending = persisted::PendingChange {
        id, change, proposed_by, basis;
        proposed_at = proposed_at_ms
    }
    Override = persisted::Override {
        id, terms, proposed_by, approved_by, since;
        proposed_at = proposed_at_ms, revoked_at = revoked_at_ms
    }
    ServiceSeen = persisted::KnownService {
        usage;
        first_seen = first_seen_ms, last_seen = last_seen_ms
    }
}
