//! The properties of a command that determine how it is replicated and applied.
//!
//! The matches list every variant, so that a new command does not compile until it is classified.

use super::{AppendRows, Body, ImportChunk, LinkIdentifiers, ReportSignal, SetPreference};
use crate::{
    erasure::EraseEvidence, evidence_access::ReadEvidence, gate::ChangeGates, ids::OpaqueKey,
    names::Namespace, person_erasure::ErasePerson,
};

/// A command in which a caller states preferences. Its opt-outs must survive retries and outages.
#[derive(Debug, Clone, Copy)]
pub enum PreferenceWrite<'a> {
    Set(&'a SetPreference),
    Signal(&'a ReportSignal),
    Import(&'a ImportChunk),
    Append(&'a AppendRows),
}

/// The results of the [`Body`] methods with the same names.
#[derive(Clone, Copy)]
struct Properties<'a> {
    preference_write: Option<PreferenceWrite<'a>>,
    opaque_key: Option<OpaqueKey>,
    subject_namespace: Option<&'a Namespace>,
    new_level: Option<u32>,
    waits_for_gates: bool,
}

impl Body {
    pub fn preference_write(&self) -> Option<PreferenceWrite<'_>> {
        self.properties().preference_write
    }

    /// Returns the hash of the caller's idempotency key. Returns `None` if that key is a `UUIDv7`,
    /// which is used directly as the request ID.
    pub fn opaque_key(&self) -> Option<OpaqueKey> {
        self.properties().opaque_key
    }

    /// Returns the namespace of the subject tokens that a caller's request can contain.
    pub fn subject_namespace(&self) -> Option<&Namespace> {
        self.properties().subject_namespace
    }

    /// Returns the feature level that this command enables.
    pub(crate) fn new_level(&self) -> Option<u32> {
        self.properties().new_level
    }

    /// Returns whether the response must wait for gates to apply this command. Only internal
    /// bookkeeping commands skip the wait.
    pub fn waits_for_gates(&self) -> bool {
        self.properties().waits_for_gates
    }

    /// Returns whether the command may be packed into a log entry with others. These commands are
    /// about one person, and change no rule that another command depends on.
    pub fn can_share_entry(&self) -> bool {
        matches!(self, Self::SetPreference(_) | Self::ReportSignal(_) | Self::LinkIdentifiers(_))
    }

    #[inline]
    fn properties(&self) -> Properties<'_> {
        let plain = Properties {
            preference_write: None,
            opaque_key: None,
            subject_namespace: None,
            new_level: None,
            waits_for_gates: true,
        };
        let stating = |namespace, write| Properties {
            preference_write: Some(write),
            subject_namespace: Some(namespace),
            ..plain
        };
        match self {
            Self::SetPreference(set) => Properties {
                opaque_key: set.opaque_key,
                ..stating(&set.namespace, PreferenceWrite::Set(set))
            },
            Self::ReportSignal(report) => Properties {
                opaque_key: report.opaque_key,
                ..stating(&report.namespace, PreferenceWrite::Signal(report))
            },
            Self::ImportChunk(chunk) => stating(&chunk.namespace, PreferenceWrite::Import(chunk)),
            Self::AppendRows(append) => stating(&append.namespace, PreferenceWrite::Append(append)),
            Self::LinkIdentifiers(LinkIdentifiers { namespace, .. })
            | Self::EraseEvidence(EraseEvidence { namespace, .. })
            | Self::ErasePerson(ErasePerson { namespace, .. })
            | Self::ReadEvidence(ReadEvidence { namespace, .. }) => {
                Properties { subject_namespace: Some(namespace), ..plain }
            }
            Self::Propose(propose) => {
                Properties { subject_namespace: propose.change.subject_namespace(), ..plain }
            }
            Self::Create(create) => Properties { new_level: Some(create.feature_level), ..plain },
            Self::RaiseFeatureLevel(raise) => Properties { new_level: Some(raise.level), ..plain },
            // An empty `ChangeGates` is a no-op that is sent only to wait for the gates.
            Self::ChangeGates(change) => {
                Properties { waits_for_gates: *change == ChangeGates::default(), ..plain }
            }
            Self::StampKey(_)
            | Self::JournalKey(_)
            | Self::RecordMembership(_)
            | Self::ReportUsage(_)
            | Self::ReportViolations(_)
            | Self::ExportEvidenceKeys(_)
            | Self::RemoveEvents(_)
            | Self::RewrapEvidence(_)
            | Self::RotateWrappingKey(_) => Properties { waits_for_gates: false, ..plain },
            Self::PutPurpose(_)
            | Self::AddNamespace(_)
            | Self::ConfigureNamespace(_)
            | Self::SetSchemaFloor(_)
            | Self::ConfigureAnomalies(_)
            | Self::Approve(_)
            | Self::Withdraw(_)
            | Self::BackfillLinks(_)
            | Self::DatePurposes(_)
            | Self::RemovePurpose(_)
            | Self::RemoveNamespace(_)
            | Self::RenamePurpose(_)
            | Self::CleanUpUndone(_)
            | Self::BackfillTypes(_)
            | Self::RestateOptOuts(_)
            | Self::ResetTime(_) => plain,
        }
    }
}
