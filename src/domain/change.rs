//! Changes that require two-person approval because they can turn a DENY into an ALLOW: overrides
//! and some registry changes.

use std::fmt;

use sha2::{Digest as _, Sha256};

use super::identifier_types::{TypeSettings, format_list, parse_list};
use super::ids::{EventId, Millis, RequestId, Revision};
use super::names::{IdentifierType, Namespace, Principal, PurposeName, ServiceName};
use super::purpose::Purpose;
use super::region::Region;
use super::rejection::Rejection;
use super::token::SubjectToken;
use super::validate::{check_purposes, check_signal_purposes, check_tokens, has_duplicates};
use crate::limits;

/// The minimum registry schema version that calling services must have been built against.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaFloor {
    /// The purpose that the floor applies to, including its descendants. `None` applies the floor
    /// to the whole cluster.
    pub purpose: Option<PurposeName>,
    /// The minimum version, or 0 for no floor.
    pub version: u32,
}

/// The settings of a namespace. In an update, empty fields keep their current values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamespaceSettings {
    pub namespace: Namespace,
    /// The purposes that a Global Privacy Control signal opts out of. Must contain between 1 and 16
    /// entries, without duplicates.
    pub gpc_purposes: Vec<PurposeName>,
    /// The identifier types that are linked when they appear in the same request. Must contain at
    /// most 64 entries, without duplicates.
    pub linked_types: Vec<IdentifierType>,
    /// Number of days after an opt-out before the person may be asked for consent again.
    pub ask_again_after_days: Option<u32>,
    /// The parent namespace, whose opt-outs also apply in this namespace.
    pub parent: Option<Parent>,
    /// The country assumed for phone numbers that have no country code.
    pub phone_country: Option<Region>,
    pub types: TypeSettings,
    pub family_purposes: FamilyPurposes,
    /// Whether a device inherits the opt-outs of the people with whom it was named.
    pub devices_inherit: Option<bool>,
}

/// The purposes whose opt-outs apply in a parent and in all of its children. `None` means that the
/// setting is unchanged, or was never configured.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FamilyPurposes(pub Option<Vec<PurposeName>>);

/// The entry that stands for an empty list.
const NO_PURPOSES: &str = "none";

impl FamilyPurposes {
    pub fn parse(entries: &[String]) -> Result<Self, Rejection> {
        parse_list(entries, NO_PURPOSES, PurposeName::parse).map(Self)
    }

    /// Returns the value of the `family_purposes` field.
    pub fn entries(&self) -> Vec<String> {
        format_list(self.0.as_deref(), NO_PURPOSES)
    }

    pub fn names(&self) -> &[PurposeName] {
        self.0.as_deref().unwrap_or_default()
    }
}

/// The parent of a namespace. `None` means no parent and is written as `-`, which is not a valid
/// namespace name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parent(pub Option<Namespace>);

impl Parent {
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let has_parent = text != NO_PARENT;
        let parent = has_parent.then(|| Namespace::parse(text)).transpose()?;
        Ok(Self(parent))
    }
}

const NO_PARENT: &str = "-";

impl fmt::Display for Parent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_ref().map_or(NO_PARENT, Namespace::as_str))
    }
}

impl NamespaceSettings {
    /// Returns whether an update names no setting.
    pub fn is_empty(&self) -> bool {
        self.gpc_purposes.is_empty() && !self.has_non_gpc_settings()
    }

    /// Validates the update, using only the checks that do not depend on the registry.
    pub fn validate(&self) -> Result<(), Rejection> {
        let Self {
            namespace,
            gpc_purposes,
            linked_types,
            ask_again_after_days,
            parent,
            phone_country,
            types,
            family_purposes,
            devices_inherit: _,
        } = self;
        if !family_purposes.names().is_empty() {
            check_signal_purposes(family_purposes.names())?;
        }
        if !(self.has_non_gpc_settings() && gpc_purposes.is_empty()) {
            check_signal_purposes(gpc_purposes)?;
        }
        let why = if linked_types.len() > limits::MAX_LINKED_TYPES {
            "`linked_types` must have at most 64 entries"
        } else if has_duplicates(linked_types, IdentifierType::as_str) {
            "`linked_types` contains a duplicate; list each identifier type once"
        } else if *ask_again_after_days > Some(limits::MAX_ASK_AGAIN_DAYS) {
            "`ask_again_after_days` must be at most 3,660 (ten years)"
        } else if *parent == Some(Parent(Some(namespace.clone()))) {
            "a namespace cannot be its own parent"
        } else if phone_country.is_some_and(|region| !region.is_country()) {
            "`phone_country` must be a two-letter country code, such as `US`"
        } else {
            return types.validate();
        };
        Err(Rejection::NamespaceSettingsInvalid { why })
    }

    /// Returns whether the update names any setting other than `gpc_purposes`. This also selects
    /// the encoding of its event.
    pub fn has_non_gpc_settings(&self) -> bool {
        let Self {
            linked_types,
            ask_again_after_days,
            parent,
            phone_country,
            types,
            family_purposes,
            devices_inherit,
            namespace: _,
            gpc_purposes: _,
        } = self;
        !linked_types.is_empty()
            || ask_again_after_days.is_some()
            || parent.is_some()
            || phone_country.is_some()
            || !types.is_empty()
            || family_purposes.0.is_some()
            || devices_inherit.is_some()
    }
}

/// The scope, justification and expiry of an override.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverrideTerms {
    pub namespace: Namespace,
    /// The purposes covered, including their descendants. Must contain between 1 and 16 entries,
    /// without duplicates, and must not include `*`.
    pub purposes: Vec<PurposeName>,
    /// The services covered. Must contain between 1 and 16 non-empty names, without duplicates.
    pub services: Vec<ServiceName>,
    /// The identifier whose opt-outs are overridden, or `None` to cover all subjects.
    pub subject: Option<SubjectToken>,
    pub reason: String,
    pub expires_at: Millis,
}

/// A request to detach identifiers from a person's other identifiers. The detached identifiers lose
/// the opt-outs that they inherited through the link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unlink {
    pub namespace: Namespace,
    /// The identifiers to unlink: 1 to 16 distinct tokens.
    pub tokens: Vec<SubjectToken>,
    /// Whether all identifiers keep the opt-outs that they inherited.
    pub keep_opt_outs: bool,
    /// Whether the identifiers stay linked to each other.
    pub together: bool,
    /// The tokens of the numbers and addresses that connected the identifiers to the others. They
    /// are marked as shared. The proposing node finds them.
    pub shared: Vec<SubjectToken>,
    /// The mark that the identifiers get. [`Mark::Personal`] unlinks nothing.
    pub mark: Option<Mark>,
}

/// What an identifier says about who a person is. See `v1::Mark`, which uses the same numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Mark {
    Personal = 1,
    Placeholder = 2,
    Shared = 3,
}

impl Unlink {
    /// Creates a request to remove wrong links.
    pub fn new(namespace: Namespace, tokens: Vec<SubjectToken>) -> Self {
        Self {
            namespace,
            tokens,
            keep_opt_outs: false,
            together: false,
            shared: Vec::new(),
            mark: None,
        }
    }

    fn validate(&self) -> Result<(), Rejection> {
        check_tokens(&self.tokens)?;
        let why = if self.mark.is_some() && (self.together || self.keep_opt_outs) {
            "a change that marks identifiers has no other options"
        } else if self.shared.len() > if self.together { limits::MAX_LINKED_TOKENS } else { 0 } {
            "the unlink has too many shared identifiers"
        } else {
            return Ok(());
        };
        Err(Rejection::LinkInvalid { why })
    }
}

/// A request to revert an import. Removes the import's opt-outs and identifier links, and any
/// opt-outs inherited through those links. A record is kept if it also came from another source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UndoImport {
    pub namespace: Namespace,
    pub import_id: RequestId,
}

/// A change submitted for two-person approval.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProposedChange {
    Override(OverrideTerms),
    /// The new definition of a purpose. Its `schema_version` must be 0.
    Purpose(Purpose),
    SchemaFloor(SchemaFloor),
    Settings(NamespaceSettings),
    Unlink(Unlink),
    UndoImport(UndoImport),
}

/// The category of a proposed change, which determines the required permission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ChangeKind {
    Override,
    /// Any change other than an override, such as a change to a purpose, a schema floor or
    /// namespace settings.
    Registry,
}

/// An opaque fingerprint of a caller's credential. It reveals only whether two callers
/// authenticated with the same credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Credential(pub [u8; 16]);

impl Credential {
    /// The fingerprint of a caller that has no credential.
    pub const NONE: Self = Self([0; 16]);

    /// Derives the fingerprint from the SHA-256 hash of an access token.
    ///
    /// Proposals store fingerprints, so the derivation is part of the data format. Changing the
    /// prefix would let a caller approve a proposal that they made before an upgrade.
    pub fn from_token_hash(hash: [u8; 32]) -> Self {
        let digest = Sha256::new_with_prefix(b"refrain: who proposes and approves")
            .chain_update(hash)
            .finalize();
        let mut half = [0; 16];
        half.copy_from_slice(&digest[..16]);
        Self(half)
    }
}

/// Proposes a change, which has no effect until it is approved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Propose {
    pub request_id: RequestId,
    pub change: ProposedChange,
    /// Maximum duration of an override in minutes, as configured on the node that received the
    /// request. Set to 0 if the change is not an override.
    pub max_minutes: u32,
    pub credential: Option<Credential>,
    /// The justification, limited to 1,024 bytes. Empty for an override, which stores its
    /// justification in `OverrideTerms`.
    pub reason: String,
}

/// Approves and applies a pending change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Approve {
    pub request_id: RequestId,
    /// The ID of the event that proposed the change.
    pub change_id: EventId,
    /// The kind of change that the approver expects `change_id` to refer to.
    pub kind: ChangeKind,
    /// See [`Propose`]. `None` in commands written by older versions.
    pub max_minutes: Option<u32>,
    pub credential: Option<Credential>,
}

/// Withdraws a pending change, or revokes an override.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Withdraw {
    pub request_id: RequestId,
    /// The ID of the event that proposed the change.
    pub change_id: EventId,
    /// The kind of change that the caller expects `change_id` to refer to.
    pub kind: ChangeKind,
}

/// Details that are captured when a change is proposed and kept until it is approved. Older
/// versions did not record these details.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Basis {
    /// The proposer's credential, used to prevent self-approval. Comparing principal names is not
    /// enough, because the same caller's name can differ between nodes or change over time.
    pub credential: Credential,
    /// See [`Propose`].
    pub max_minutes: u32,
    /// The value that the change would replace. `None` for an override, or if there is no previous
    /// value.
    pub previous: Option<Box<ProposedChange>>,
    /// See [`Propose`].
    pub reason: String,
    /// The people whom the reason may describe: the change's subjects, and the identifiers that
    /// were linked to them at the time.
    pub people: Vec<SubjectToken>,
}

/// A proposed change that is awaiting approval.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pending {
    /// The ID of the event that proposed the change.
    pub id: EventId,
    pub change: ProposedChange,
    pub proposed_by: Principal,
    /// The timestamp of the proposal in the Raft log.
    pub proposed_at: Millis,
    pub basis: Option<Basis>,
}

/// An approved override.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Override {
    /// The ID of the event that proposed the override.
    pub id: EventId,
    pub terms: OverrideTerms,
    pub proposed_by: Principal,
    /// The timestamp of the proposal in the Raft log.
    pub proposed_at: Millis,
    pub approved_by: Principal,
    /// The first revision at which the override applies.
    pub since: Revision,
    /// The timestamp of the revocation in the Raft log, or `None` if the override was not revoked.
    pub revoked_at: Option<Millis>,
}

impl SchemaFloor {
    pub(super) fn validate(&self) -> Result<(), Rejection> {
        match &self.purpose {
            Some(purpose) if purpose.is_root() => Err(Rejection::PurposeInvalid {
                why: "a schema floor cannot be set on `*`; omit the purpose to set the floor for \
                    the whole cluster",
            }),
            _ => Ok(()),
        }
    }
}

impl ProposedChange {
    /// Returns whether the caller of a node without principals needs no approver. Such a change
    /// only ends opt-outs of individual people, whom that caller can opt in anyway.
    pub fn is_open_to_sole_operator(&self) -> bool {
        match self {
            Self::Unlink(_) | Self::UndoImport(_) => true,
            Self::Override(_) | Self::Purpose(_) | Self::SchemaFloor(_) | Self::Settings(_) => {
                false
            }
        }
    }

    /// Returns the namespace and the tokens of a change that concerns one person.
    pub fn subjects(&self) -> Option<(&Namespace, &[SubjectToken])> {
        match self {
            Self::Override(terms) => {
                Some((&terms.namespace, std::slice::from_ref(terms.subject.as_ref()?)))
            }
            Self::Unlink(unlink) => Some((&unlink.namespace, &unlink.tokens)),
            Self::Purpose(_) | Self::SchemaFloor(_) | Self::Settings(_) | Self::UndoImport(_) => {
                None
            }
        }
    }

    /// Returns the parent that a change of settings names.
    pub fn parent(&self) -> Option<&Parent> {
        match self {
            Self::Settings(settings) => settings.parent.as_ref(),
            Self::Override(_)
            | Self::Purpose(_)
            | Self::SchemaFloor(_)
            | Self::Unlink(_)
            | Self::UndoImport(_) => None,
        }
    }

    /// Returns the namespace of the subject tokens that the change can contain.
    pub(super) fn subject_namespace(&self) -> Option<&Namespace> {
        match self {
            Self::Override(terms) => Some(&terms.namespace),
            Self::Unlink(unlink) => Some(&unlink.namespace),
            Self::Purpose(_) | Self::SchemaFloor(_) | Self::Settings(_) | Self::UndoImport(_) => {
                None
            }
        }
    }

    pub fn kind(&self) -> ChangeKind {
        match self {
            Self::Override(_) => ChangeKind::Override,
            Self::Purpose(_)
            | Self::SchemaFloor(_)
            | Self::Settings(_)
            | Self::Unlink(_)
            | Self::UndoImport(_) => ChangeKind::Registry,
        }
    }

    pub(super) fn validate(&self) -> Result<(), Rejection> {
        match self {
            Self::Override(terms) => terms.validate(),
            Self::Purpose(purpose) => purpose.validate(),
            Self::SchemaFloor(floor) => floor.validate(),
            Self::Settings(settings) => settings.validate(),
            Self::Unlink(unlink) => unlink.validate(),
            Self::UndoImport(_) => Ok(()),
        }
    }
}

impl OverrideTerms {
    fn validate(&self) -> Result<(), Rejection> {
        check_purposes(&self.purposes)?;
        let why = if self.purposes.len() > limits::MAX_OVERRIDE_PURPOSES {
            "`purposes` must have at most 16 entries"
        } else if self.purposes.iter().any(PurposeName::is_root) {
            "an override cannot apply to `*` (all purposes); list each purpose explicitly"
        } else if self.services.is_empty() || self.services.len() > limits::MAX_OVERRIDE_SERVICES {
            "`services` must have 1 to 16 entries"
        } else if self.services.iter().any(ServiceName::is_none) {
            "`services` contains an empty name"
        } else if has_duplicates(&self.services, ServiceName::as_str) {
            "`services` contains a duplicate; list each service once"
        } else if self.reason.trim().is_empty() || self.reason.len() > limits::MAX_REASON_BYTES {
            "`reason` must be 1 to 1,024 bytes and not blank"
        } else {
            return Ok(());
        };
        Err(Rejection::OverrideInvalid { why })
    }
}

impl Pending {
    /// Returns whether the proposal has expired at time `at`.
    pub fn has_expired(&self, at: Millis) -> bool {
        at >= self.expires_at()
    }

    pub fn expires_at(&self) -> Millis {
        Millis(self.proposed_at.0.saturating_add(limits::PENDING_CHANGE_TTL_MS))
    }
}

impl Override {
    pub fn is_active(&self, at: Millis) -> bool {
        self.revoked_at.is_none() && at < self.terms.expires_at
    }

    pub fn ends_at(&self) -> Millis {
        self.revoked_at.map_or(self.terms.expires_at, |at| at.min(self.terms.expires_at))
    }

    /// Returns whether this override is active at time `at` and covers the given subject, purpose
    /// and service.
    pub(super) fn suspends(
        &self,
        namespace: &Namespace,
        token: &SubjectToken,
        purpose: &PurposeName,
        service: &ServiceName,
        at: Millis,
    ) -> bool {
        self.is_active(at) && self.covers(namespace, token, purpose, service)
    }

    /// Returns whether the given subject, purpose and service are in scope, regardless of expiry or
    /// revocation.
    pub(super) fn covers(
        &self,
        namespace: &Namespace,
        token: &SubjectToken,
        purpose: &PurposeName,
        service: &ServiceName,
    ) -> bool {
        let terms = &self.terms;
        terms.namespace == *namespace
            && terms.services.contains(service)
            && terms.purposes.iter().any(|covered| purpose.is_within(covered))
            && terms.subject.as_ref().is_none_or(|subject| subject.token == token.token)
    }
}
