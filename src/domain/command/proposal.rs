//! Encoding and size validation of proposals.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use refrain_proto::persisted;

use super::{Body, Command, Proposal};
use crate::{
    encoding::{self, DecodeError, Stored as _},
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

/// A proposal with its encoding, which is shared by validation and forwarding.
#[derive(Clone)]
pub struct EncodedProposal {
    /// Shared, because every future on the write path would otherwise contain a copy.
    proposal: Arc<Proposal>,
    stored: Arc<persisted::Proposal>,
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
        Self { proposal: Arc::new(proposal), stored: Arc::new(stored), encoded }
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
        let persisted::Proposal { principal, body, settings_digest } = (*self.stored).clone();
        let command = persisted::Command {
            received_at_ms: received_at.store(),
            event_id: event_id.store(),
            principal,
            body,
            settings_digest,
        };
        command.encode_to_vec().into()
    }
}
