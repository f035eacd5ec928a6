//! Encoding of proposals and commands, including the parts that need custom conversions.

use refrain_proto::persisted::{self, body::Kind};

use super::{DecodeError, Stored, messages, one_of, required};
use crate::{
    command::{Body, Change, Command, Proposal, SetPreference},
    evidence::SealedEvidence,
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
        ChangeGates, ExportEvidenceKeys, AppendRows, ErasePerson, RemoveEvents
    }
}
required!(Body = persisted::Body);

impl Stored<persisted::Body> for Body {
    fn store(&self) -> persisted::Body {
        persisted::Body { kind: self.store() }
    }

    fn load(stored: &persisted::Body) -> Result<Self, DecodeError> {
        let body = Self::load(&stored.kind)?;
        let level = match &body {
            Self::Create(create) => create.feature_level,
            Self::RaiseFeatureLevel(raise) => raise.level,
            _ => 0,
        };
        // This binary cannot apply the rules of a feature level above its own.
        if level > FEATURE_LEVEL {
            return Err(DecodeError::UnknownCommand);
        }
        Ok(body)
    }
}

impl Stored<persisted::SetPreference> for SetPreference {
    fn store(&self) -> persisted::SetPreference {
        // The stored format has one `purposes` list, and `change` specifies whether that list
        // contains opt-outs or opt-ins. If a request has both, its opt-ins are stored in
        // `opt_in_purposes`.
        let (change, purposes, opt_in) = if self.denied.is_empty() {
            (Change::OptIn, &self.opt_in, Vec::new())
        } else {
            (Change::OptOut, &self.denied, self.opt_in.store())
        };
        let evidence = self.evidence.as_ref();
        persisted::SetPreference {
            request_id: self.request_id.store(),
            namespace: self.namespace.store(),
            tokens: self.tokens.store(),
            purposes: purposes.store(),
            change: change.store(),
            opt_in_purposes: opt_in,
            if_last_revision: self.if_last_revision,
            signal: self.signal.store(),
            schema_version: self.schema_version,
            min_revision: self.min_revision,
            evidence: evidence
                .map(|evidence| evidence.bytes.clone())
                .unwrap_or_default(),
            evidence_digest: evidence
                .map(|evidence| evidence.digest.store())
                .unwrap_or_default(),
            evidence_key: evidence.map(|evidence| evidence.key.store()),
            service: self.service.store(),
            expressed_at_ms: self.expressed_at.store(),
            region: self.region.store(),
            valid_for_days: self.valid_for_days,
            consent_text: self.consent_text.clone(),
            children: self.children.store(),
            list: self.list.store(),
            opaque_key: self.opaque_key.store(),
            channel: self.channel.store(),
        }
    }

    fn load(stored: &persisted::SetPreference) -> Result<Self, DecodeError> {
        let evidence = if stored.evidence.is_empty() && stored.evidence_digest.is_empty() {
            None
        } else {
            Some(SealedEvidence {
                digest: Stored::load(&stored.evidence_digest)?,
                bytes: stored.evidence.clone(),
                key: Stored::load(&stored.evidence_key)?,
            })
        };
        let purposes = Stored::load(&stored.purposes)?;
        let extra_opt_ins: Vec<_> = Stored::load(&stored.opt_in_purposes)?;
        let (denied, opt_in) = match Change::load(&stored.change)? {
            Change::OptOut => (purposes, extra_opt_ins),
            Change::OptIn if extra_opt_ins.is_empty() => (extra_opt_ins, purposes),
            Change::OptIn => {
                return Err(DecodeError::Damaged(
                    "`opt_in_purposes` must be empty if the change is an opt-in",
                ));
            }
        };
        Ok(Self {
            request_id: Stored::load(&stored.request_id)?,
            namespace: Stored::load(&stored.namespace)?,
            tokens: Stored::load(&stored.tokens)?,
            denied,
            opt_in,
            if_last_revision: stored.if_last_revision,
            expressed_at: Stored::load(&stored.expressed_at_ms)?,
            signal: Stored::load(&stored.signal)?,
            schema_version: stored.schema_version,
            min_revision: stored.min_revision,
            evidence,
            service: Stored::load(&stored.service)?,
            region: Stored::load(&stored.region)?,
            valid_for_days: stored.valid_for_days,
            consent_text: stored.consent_text.clone(),
            children: Stored::load(&stored.children)?,
            list: Stored::load(&stored.list)?,
            opaque_key: Stored::load(&stored.opaque_key)?,
            channel: Stored::load(&stored.channel)?,
        })
    }
}
