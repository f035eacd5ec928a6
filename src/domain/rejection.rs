//! Transport-independent reasons for rejecting a request. A rejected request has no effect.

use refrain_base::Revision;

/// The category of a rejection, which determines the status code and how the caller should react.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum RejectionKind {
    /// The request is invalid regardless of the current state.
    Invalid = 1,
    /// The request refers to something that does not exist.
    NotFound = 2,
    /// The request conflicts with something that already exists.
    AlreadyExists = 3,
    /// The request is not allowed in the current state.
    Precondition = 4,
    /// The request refers to data outside the available range.
    OutOfRange = 5,
    /// A resource is temporarily exhausted.
    Exhausted = 6,
}

/// Generates the `Rejection` enum. Entries are grouped by kind, and each consists of the stable
/// reason code, the variant with its fields, and the message.
macro_rules! rejections {
    ($($kind:ident {
        $($reason:ident $name:ident $({ $($field:ident: $type:ty),* })? $message:literal,)*
    })*) => {
        /// An error returned for a rejected request. Messages describe the problem and the fix, and
        /// never contain a person's identifier.
        #[derive(Debug, Clone, thiserror::Error)]
        pub enum Rejection {
            $($(#[error($message)] $name $({ $($field: $type),* })?,)*)*
            /// A rejection received from another node, or one with an extended message.
            #[error("{message}")]
            Relayed {
                reason: &'static str,
                message: String,
                kind: RejectionKind,
            },
        }

        impl Rejection {
            /// Returns the stable reason code, such as `PURPOSE_UNKNOWN`.
            pub fn reason(&self) -> &'static str {
                match self {
                    $($(Self::$name { .. } => stringify!($reason),)*)*
                    Self::Relayed { reason, .. } => reason,
                }
            }

            pub fn kind(&self) -> RejectionKind {
                match self {
                    $($(Self::$name { .. })|* => RejectionKind::$kind,)*
                    Self::Relayed { kind, .. } => *kind,
                }
            }

            /// Reconstructs a rejection received from another node. An unknown reason code becomes
            /// `REFUSED`, and the message is preserved.
            pub fn relayed(reason: &str, message: String, kind: RejectionKind) -> Self {
                let reason = match reason {
                    $($(stringify!($reason) => stringify!($reason),)*)*
                    _ => "REFUSED",
                };
                Self::Relayed {
                    reason,
                    message,
                    kind,
                }
            }

            /// Returns a sample of every variant except `Relayed`.
            #[cfg(any(test, feature = "test-util"))]
            pub fn every() -> Vec<Self> {
                vec![$($(Self::$name $({ $($field: sample::Sample::sample()),* })?),*),*]
            }
        }
    };
}

rejections! {
    Invalid {
        NAMESPACE_INVALID NamespaceInvalid
            "invalid namespace: the name must be 1 to 64 characters from `a-z 0-9 _ -`, starting \
             with a letter or digit",
        PURPOSE_INVALID PurposeInvalid { why: &'static str }
            "invalid purpose: {why}",
        IDENTIFIER_INVALID IdentifierInvalid { why: &'static str }
            "invalid identifier: {why}",
        IDENTIFIER_TYPE_UNDECLARED IdentifierTypeUndeclared { which: String, declared: String }
            "the namespace does not declare {which}; use one of its types ({declared}), or add the \
             type to its `identifier_types` setting",
        IDENTIFIERS_REQUIRED IdentifiersRequired
            "no identifiers were provided; specify 1 to 16 identifiers for the person",
        TOO_MANY_IDENTIFIERS TooManyIdentifiers
            "too many identifiers; provide at most 16 per person",
        DUPLICATE_IDENTIFIER DuplicateIdentifier
            "the same identifier appears twice; list each identifier once",
        PURPOSES_REQUIRED PurposesRequired
            "no purposes were provided; specify at least one",
        TOO_MANY_PURPOSES TooManyPurposes
            "too many purposes; a request can list at most 64, and the `gpc_purposes` setting at \
             most 16",
        DUPLICATE_PURPOSE DuplicatePurpose
            "the same purpose appears twice; list each purpose once",
        PRINCIPAL_INVALID PrincipalInvalid
            "invalid principal: the name must be 1 to 128 visible ASCII characters",
        REQUEST_ID_INVALID RequestIdInvalid { why: &'static str }
            "invalid request ID: {why}; generate a new UUIDv7 for each request",
        SERVICE_INVALID ServiceInvalid
            "invalid service: the name must be at most 128 characters from `a-z A-Z 0-9 . _ -`",
        LIST_INVALID ListInvalid
            "invalid list name: the name must be 1 to 128 characters long and contain only `a-z \
             A-Z 0-9 . _ -`",
        OVERRIDE_INVALID OverrideInvalid { why: &'static str }
            "invalid override: {why}",
        OVERRIDE_EXPIRY_INVALID OverrideExpiryInvalid { minutes: u32 }
            "invalid override: `expires_at` must be in the future and at most {minutes} minutes \
             from now",
        PROCESSED_AHEAD ProcessedAhead
            "`processed_at` is more than a minute ahead of the cluster's time; check the reporting \
             service's clock",
        CHANGE_WIDENS_NOTHING ChangeWidensNothing
            "this change needs no approval because it permits no additional data processing; apply \
             it directly instead of proposing it",
        STAMP_KEY_INVALID StampKeyInvalid { why: &'static str }
            "invalid stamp signing key: {why}",
        JOURNAL_KEY_INVALID JournalKeyInvalid { why: &'static str }
            "invalid checkpoint signing key: {why}",
        SIGNAL_INVALID SignalInvalid { why: &'static str }
            "invalid signal: {why}",
        EVIDENCE_REQUIRED EvidenceRequired
            "an opt-in requires evidence; set `statement` to describe how the person gave consent",
        REASON_REQUIRED ReasonRequired
            "the reason is missing or too long; provide 1 to 1,024 bytes of text without personal \
             data",
        EVIDENCE_INVALID EvidenceInvalid { why: &'static str }
            "invalid evidence: {why}",
        EXPRESSED_AT_INVALID ExpressedAtInvalid
            "`expressed_at` is in the future according to the cluster's clock; set it to the time \
             when the person made the choice, or omit it",
        LINK_INVALID LinkInvalid { why: &'static str }
            "cannot link or unlink these identifiers: {why}",
        REGION_INVALID RegionInvalid
            "unknown region; use `EU`, or an ISO 3166 code for a country (such as `DE`) or a \
             subdivision (such as `US-CA`)",
        CONSENT_INVALID ConsentInvalid { why: &'static str }
            "invalid consent: {why}",
        NAMESPACE_SETTINGS_INVALID NamespaceSettingsInvalid { why: &'static str }
            "invalid namespace settings: {why}",
        IMPORT_ROWS_REQUIRED ImportRowsRequired
            "the import chunk is empty; send 1 to 1,000 rows per chunk",
        IMPORT_CHUNK_TOO_LARGE ImportChunkTooLarge
            "the import chunk is too large; send at most 1,000 rows per chunk, or fewer if the \
             rows are large",
        IMPORT_GAP ImportGap { first_row: u64, next_row: u64 }
            "the chunk starts at row {first_row}, but the import expects row {next_row}; resume \
             from row {next_row}",
        IMPORT_INCOMPLETE ImportIncomplete { why: &'static str }
            "the import cannot count as complete: {why}",
        THRESHOLD_INVALID ThresholdInvalid { what: &'static str, bounds: &'static str }
            "invalid value for `{what}`: must be {bounds}",
        COMMAND_TOO_LARGE CommandTooLarge
            "the request is too large to replicate; split it into smaller requests",
    }
    NotFound {
        NAMESPACE_UNKNOWN NamespaceUnknown { namespace: String }
            "the namespace `{namespace}` is not registered; check the name, or add the namespace \
             first",
        PURPOSE_UNKNOWN PurposeUnknown { purpose: String }
            "the purpose `{purpose}` is not registered: register it first, or correct the name",
        IMPORT_UNKNOWN ImportUnknown
            "the import was not found in this namespace or has already been undone; you can find \
             the import ID in any event that the import created",
        NOT_LISTED NotListed { list: String }
            "none of these identifiers is on the list `{list}` for exactly these purposes, so \
             there is nothing to remove",
        EVIDENCE_UNKNOWN EvidenceUnknown
            "the event has no consent evidence for this person, or the evidence was erased; \
             specify the revision of one of the person's opt-in events",
        CHANGE_UNKNOWN ChangeUnknown
            "no pending change of this type has the given ID; the change may have expired, or it \
             may already have been approved or withdrawn; check the list of pending changes",
    }
    AlreadyExists {
        REQUEST_ID_REUSED RequestIdReused
            "the request ID was already used for a different request; generate a new UUIDv7 for \
             each request",
    }
    Precondition {
        PURPOSE_ESSENTIAL PurposeEssential { purpose: String }
            "the purpose `{purpose}` is essential (always allowed) and does not accept opt-outs or \
             opt-ins; remove it from the request",
        PARENT_UNKNOWN ParentUnknown { purpose: String }
            "the parent of the purpose `{purpose}` is not registered; register the parent first",
        ESSENTIAL_MISPLACED EssentialMisplaced { purpose: String }
            "the essential purpose `{purpose}` cannot have a non-essential parent; make \
             `{purpose}` non-essential first, or register a top-level essential purpose instead",
        PARENT_DIFFERS ParentDiffers { purpose: String }
            "`{purpose}` cannot be moved to a different parent, because moving a purpose changes \
             which opt-outs apply to it; you can rename only the last dot-separated segment of \
             the name",
        NAME_TAKEN NameTaken { name: String }
            "`{name}` is the current or former name of another purpose; choose a different name",
        STILL_IN_USE StillInUse { what: String, by: String }
            "`{what}` cannot be removed: {by}",
        TOO_MANY_DENYING TooManyDenying { limit: usize }
            "a purpose can depend on at most {limit} other purposes through `also_denied_by`, \
             directly or indirectly; remove some `also_denied_by` entries",
        WIDENS_ALLOW WidensAllow { what: String }
            "this change ({what}) would allow processing that is currently denied, so it requires \
             two-person approval; propose the change and have another principal approve it",
        REGION_ALLOWS RegionAllows
            "the region would allow processing that is denied by default for this person",
        REGISTRY_FULL RegistryFull { what: &'static str, limit: usize }
            "no more than {limit} {what} can be registered",
        SETTINGS_CHANGED SettingsChanged
            "the namespace's settings changed while the request was being processed; retry the \
             request",
        REQUEST_ID_EXPIRED RequestIdExpired
            "the request ID is too old for the cluster to detect duplicates; read the current \
             preferences and, if the change is still needed, resend the request with a new ID",
        SCHEMA_UNKNOWN SchemaUnknown { asked: u32, known: u32 }
            "schema version {asked} is newer than the cluster's schema version ({known}); \
             register the new purposes before deploying the service that uses them",
        SCHEMA_TOO_OLD SchemaTooOld { asked: u32, needed: u32 }
            "schema version {asked} is below the required minimum of {needed}; update the calling \
             service to use the current schema version",
        SUBJECT_CHANGED SubjectChanged { asked: Revision, last: Revision }
            "the subject was last changed at revision {last}, but `if_last_revision` is {asked}; \
             read the preferences again before retrying",
        ERASURE_SCOPE_CHANGED ErasureScopeChanged
            "the person's identifiers or namespaces have changed since the preview; request a new \
             preview",
        SEVERAL_ACCOUNTS SeveralAccounts
            "the erasure would reach several accounts or addresses, which may belong to different \
             people; name the person's account and own identifiers, without the linked ones or \
             namespaces that reuse their ID, or set `several_accounts` (--several-accounts) if all \
             of them are meant, as after a merge or a change of address",
        CLOCKS_DIFFER ClocksDiffer
            "the caller's clock and the leader's differ by more than a minute; correct the clocks \
             before resetting the cluster's time",
        OPTED_OUT_SINCE OptedOutSince
            "the person opted out after this request was created, or after its `expressed_at`; \
             read the preferences again and send the person's current choice with a new request \
             ID. If the new request is also rejected, the client's clock is behind the cluster's \
             clock: set `if_last_revision` or omit the request ID. If that fails too, run \
             `refrain doctor`",
        EXPRESSED_AT_REQUIRED ExpressedAtRequired
            "`expressed_at` is required to determine whether this opt-in is newer than the \
             person's opt-out; set the field to the time when the person consented. The server \
             cannot infer that time for opt-ins entered by an operator or for requests whose \
             idempotency key is not a UUIDv7",
        CONSENT_TEXT_DIFFERS ConsentTextDiffers { purpose: String, text: String }
            "an opt-in to `{purpose}` requires version `{text}` of the consent text; show that \
             version to the person, then send the opt-in with `consent_text` set to `{text}`",
        TOKEN_INCOMPLETE TokenIncomplete { parent: String }
            "the subject token cannot be used to look up the person in the parent namespace \
             `{parent}`; request a new subject token, or send the identifier instead",
        OVERRIDES_OFF OverridesOff
            "overrides are disabled; configure at least two principals with the `override` \
             permission to enable them",
        SECOND_PRINCIPAL_REQUIRED SecondPrincipalRequired
            "one principal must propose this change and another must approve it; configure two \
             principals, each with their own access token",
        CHANGE_OUTDATED ChangeOutdated
            "the proposal is out of date because the affected settings have changed since it was \
             submitted; withdraw it, review the current settings and submit a new proposal",
        TOO_MANY_CHANGES TooManyChanges { what: &'static str, limit: usize }
            "the limit of {limit} {what} has been reached; withdraw or revoke an existing one \
             first",
        SIGNAL_UNCONFIGURED SignalUnconfigured
            "this namespace has no purposes configured for Global Privacy Control (GPC), and the \
             default GPC purposes are not registered; set `gpc_purposes` on the namespace",
        EVIDENCE_FULL EvidenceFull { limit: u64 }
            "the limit of {limit} evidence records has been reached; erase evidence that is no \
             longer needed",
        EVIDENCE_OUTDATED EvidenceOutdated
            "the evidence was encrypted with a key that has since been rotated; retry the request",
        REVISION_AHEAD RevisionAhead { asked: Revision, reached: Revision }
            "revision {asked} is ahead of the cluster's current revision ({reached}). Either the \
             requested revision came from another cluster, or this cluster has since been \
             restored from a backup",
        CLUSTER_ALREADY_INITIALISED ClusterAlreadyInitialised
            "the cluster is already initialized; no action is needed",
        CLUSTER_NOT_INITIALISED ClusterNotInitialised
            "the cluster is not initialized; run `refrain cluster init` first",
        GATE_REFUSED GateRefused { why: &'static str }
            "{why}",
        FEATURE_LEVEL_NEEDED FeatureLevelNeeded { needed: u32 }
            "this request requires feature level {needed}; upgrade every member, then run `refrain \
             cluster upgrade`",
        FEATURE_LEVEL_UNKNOWN FeatureLevelUnknown { level: u32 }
            "this node does not support feature level {level}; upgrade every member first",
        STATE_INCONSISTENT StateInconsistent { what: &'static str }
            "internal error: the change is inconsistent with the cluster state ({what}); please \
             report this as a bug",
    }
    OutOfRange {
        REVISION_COMPACTED RevisionCompacted { asked: Revision, earliest: Revision }
            "revision {asked} is no longer available on this node; the earliest available revision \
             is {earliest}",
    }
    Exhausted {
        TOO_MANY_REQUESTS TooManyRequests
            "the idempotency table is full; retry in a few seconds with the same request ID",
    }
}

/// Compares reason, kind and message, so that a relayed rejection equals the original.
impl PartialEq for Rejection {
    fn eq(&self, other: &Self) -> bool {
        self.reason() == other.reason()
            && self.kind() == other.kind()
            && self.to_string() == other.to_string()
    }
}

impl Eq for Rejection {}

#[cfg(any(test, feature = "test-util"))]
mod sample {
    /// Provides a sample value for a field of a rejection.
    pub(super) trait Sample {
        fn sample() -> Self;
    }

    macro_rules! samples {
        ($($type:ty = $value:expr),*) => {
            $(impl Sample for $type {
                fn sample() -> Self {
                    $value
                }
            })*
        };
    }

    samples!(String = "a.b".to_owned(), &'static str = "why", u32 = 1, u64 = 2, usize = 3);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relayed_rejection_equals_original() {
        for rejection in Rejection::every() {
            let relayed =
                Rejection::relayed(rejection.reason(), rejection.to_string(), rejection.kind());
            assert_eq!(relayed, rejection);
        }
        let newer =
            Rejection::relayed("OF_A_NEWER_PROGRAM", "m".to_owned(), RejectionKind::Invalid);
        assert_eq!(newer.reason(), "REFUSED");
    }
}
