//! Encoding and size validation of proposals.

use std::sync::Arc;

use bytes::Bytes;
use prost::{
    Message as _,
    encoding::{WireType, encode_key},
    length_delimiter_len,
};
use refrain_proto::persisted;

use super::{Body, Command, Proposal};
use crate::{
    encoding::{self, DecodeError, Stored as _, wire::Writer},
    ids::{EventId, Millis},
    limits,
    names::Principal,
    rejection::Rejection,
};

impl Proposal {
    /// Creates a proposal on behalf of the cluster itself.
    pub fn internal(body: Body) -> Self {
        Self { principal: Principal::cluster(), body }
    }

    /// Converts the proposal to a command with the leader's timestamp and event ID.
    pub fn into_command(self, received_at: Millis, event_id: EventId) -> Command {
        Command {
            received_at,
            event_id,
            principal: self.principal,
            body: self.body,
            settings_digest: None,
        }
    }

    /// Runs all validation that does not depend on the state. `State::apply` repeats every check
    /// except the size limit.
    pub fn validate(&self) -> Result<(), Rejection> {
        validate_proposal(&self.body, &self.encode())
    }

    /// Encodes the proposal for forwarding to the leader.
    pub fn encode(&self) -> Bytes {
        encoding::encode::<persisted::Proposal>(self).into()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        encoding::decode::<persisted::Proposal, _>(bytes)
    }
}

fn validate_proposal(body: &Body, encoded: &[u8]) -> Result<(), Rejection> {
    body.validate()?;
    if encoded.len() > limits::MAX_PROPOSAL_BYTES {
        return Err(Rejection::CommandTooLarge);
    }
    Ok(())
}

/// A proposal with its encoding, which is shared by validation, forwarding and the log entry.
#[derive(Clone)]
pub struct EncodedProposal {
    /// Shared, because every future on the write path would otherwise contain a copy.
    proposal: Arc<Proposal>,
    encoded: Bytes,
}

impl From<Proposal> for EncodedProposal {
    fn from(proposal: Proposal) -> Self {
        Self::new(proposal, None)
    }
}

impl EncodedProposal {
    /// Encodes a proposal together with its [`Command::settings_digest`].
    pub fn new(proposal: Proposal, settings_digest: Option<u64>) -> Self {
        let stored = persisted::Proposal { settings_digest, ..proposal.store() };
        let encoded = stored.encode_to_vec().into();
        let proposal = Arc::new(proposal);
        Self { proposal, encoded }
    }

    /// Decodes the result of [`Self::bytes`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let stored = persisted::Proposal::decode(bytes)?;
        Ok(Self::new(Proposal::load(&stored)?, stored.settings_digest))
    }

    pub fn body(&self) -> &Body {
        &self.proposal.body
    }

    /// See [`Proposal::validate`].
    pub fn validate(&self) -> Result<(), Rejection> {
        validate_proposal(self.body(), &self.encoded)
    }

    /// Returns the encoding that is forwarded to the leader.
    pub fn bytes(&self) -> Bytes {
        self.encoded.clone()
    }

    /// Returns an upper bound on the size of [`Self::command`].
    pub fn command_bytes(&self) -> usize {
        self.encoded.len() + 32
    }

    /// Returns the encoded [`Command`].
    pub fn command(&self, received_at: Millis, event_id: EventId) -> Bytes {
        let principal = self.proposal.principal.as_str();
        // The principal is the proposal's first field. The one-byte key of its body follows. The
        // digest comes last, and has the same field number in both messages.
        let body = 1 + length_delimiter_len(principal.len()) + principal.len() + 1;
        let mut command = Vec::with_capacity(self.command_bytes());
        let mut fields = Writer(&mut command);
        fields.number(1, received_at.0);
        fields.bytes(2, event_id.0);
        fields.bytes(3, principal);
        encode_key(4, WireType::LengthDelimited, &mut command);
        command.extend_from_slice(&self.encoded[body..]);
        command.into()
    }
}
