//! Encoding of proposals and commands, including the parts that need custom conversions.

use refrain_proto::persisted::{self, body::Kind};

use super::{DecodeError, Stored, messages, one_of, required};
use crate::{
    command::{Body, Command, Proposal},
    feature::FEATURE_LEVEL,
};

messages! {
    Proposal = persisted::Proposal { principal, body }
    Command = persisted::Command {
        event_id, principal, body, settings_digest; received_at = received_at_ms
    }
}
one_of! {
    Body = Kind {
        Create, SetPreference, ReportSignal, ImportChunk, PutPurpose, AddNamespace,
        ConfigureNamespace, SetSchemaFloor, ConfigureAnomalies, Propose, Approve, Withdraw,
        StampKey, JournalKey, RecordMembership, ReportUsage, ReportViolations, EraseEvidence,
        RewrapEvidence, RotateWrappingKey, RaiseFeatureLevel, LinkIdentifiers, BackfillLinks,
        DatePurposes, RemovePurpose, RemoveNamespace, RenamePurpose, CleanUpUndone, ReadEvidence,
        ChangeGates, ExportEvidenceKeys, AppendRows, ErasePerson, RemoveEvents, BackfillTypes,
        RestateOptOuts, ResetTime
    }
}
required!(Body = persisted::Body);

impl Stored<persisted::Body> for Body {
    fn store(&self) -> persisted::Body {
        persisted::Body { kind: self.store() }
    }

    fn load(stored: &persisted::Body) -> Result<Self, DecodeError> {
        let body = Self::load(&stored.kind)?;
        // This binary cannot apply the rules of a feature level above its own.
        if body.new_level().is_some_and(|level| level > FEATURE_LEVEL) {
            return Err(DecodeError::UnknownCommand);
        }
        Ok(body)
    }
}
