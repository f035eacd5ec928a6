//! Encoding of a preference change.

use bytes::Bytes;
use prost::Message as _;
use refrain_proto::persisted;

use super::{DecodeError, Stored, encode};
use crate::{
    command::{Change, SetPreference},
    evidence::SealedEvidence,
};

impl Stored<Bytes> for SetPreference {
    fn store(&self) -> Bytes {
        encode::<persisted::SetPreference>(self).into()
    }

    fn load(message: &Bytes) -> Result<Self, DecodeError> {
        Self::load(&persisted::SetPreference::decode(message.clone())?)
    }
}

impl Stored<persisted::SetPreference> for SetPreference {
    fn store(&self) -> persisted::SetPreference {
        // The stored format has one `purposes` list, and `change` specifies whether that list
        // contains opt-outs or opt-ins. If a request has both, its opt-ins are stored in
        // `opt_in_purposes`.
        let (change, purposes, opt_in_purposes) = if self.denied.is_empty() {
            (Change::OptIn, self.opt_in.store(), Vec::new())
        } else {
            (Change::OptOut, self.denied.store(), self.opt_in.store())
        };
        let evidence = self.evidence.as_ref();
        persisted::SetPreference {
            request_id: self.request_id.store(),
            namespace: self.namespace.store(),
            tokens: self.tokens.store(),
            purposes,
            change: change.store(),
            signal: self.signal.store(),
            schema_version: self.schema_version,
            min_revision: self.min_revision,
            evidence: evidence.map_or_default(|sealed| sealed.bytes.clone()),
            evidence_digest: evidence.map_or_default(|sealed| sealed.digest.store()),
            opt_in_purposes,
            if_last_revision: self.if_last_revision,
            service: self.service.store(),
            evidence_key: evidence.map(|sealed| sealed.key.store()),
            expressed_at_ms: self.expressed_at.store(),
            region: self.region.store(),
            valid_for_days: self.valid_for_days,
            consent_text: self.consent_text.clone(),
            children: self.children.store(),
            list: self.list.store(),
            opaque_key: self.opaque_key.store(),
            channel: self.channel.store(),
            arrived_at_ms: self.arrived_at.store(),
        }
    }

    fn load(stored: &persisted::SetPreference) -> Result<Self, DecodeError> {
        let purposes = Vec::load(&stored.purposes)?;
        let extra_opt_ins = Vec::load(&stored.opt_in_purposes)?;
        let (denied, opt_in) = match Change::load(&stored.change)? {
            Change::OptOut => (purposes, extra_opt_ins),
            Change::OptIn if extra_opt_ins.is_empty() => (extra_opt_ins, purposes),
            Change::OptIn => return Err(DecodeError::Damaged("SetPreference")),
        };
        let evidence = if stored.evidence.is_empty() && stored.evidence_digest.is_empty() {
            None
        } else {
            Some(SealedEvidence {
                digest: Stored::load(&stored.evidence_digest)?,
                bytes: stored.evidence.clone(),
                key: Stored::load(&stored.evidence_key)?,
            })
        };
        Ok(Self {
            request_id: Stored::load(&stored.request_id)?,
            namespace: Stored::load(&stored.namespace)?,
            tokens: Stored::load(&stored.tokens)?,
            denied,
            opt_in,
            signal: Stored::load(&stored.signal)?,
            schema_version: stored.schema_version,
            min_revision: stored.min_revision,
            evidence,
            if_last_revision: stored.if_last_revision,
            service: Stored::load(&stored.service)?,
            expressed_at: Stored::load(&stored.expressed_at_ms)?,
            arrived_at: Stored::load(&stored.arrived_at_ms)?,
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
