//! Encoding and size validation of proposals.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use refrain_proto::persisted;

use super::{Body, Command, Cost, Proposal, pack::decode_writes};
use crate::{
    Feature, State,
    encoding::{self, DecodeError, Stored as _, row::encode_write},
    ids::{EventId, Millis},
    limits,
    names::Principal,
    rejection::Rejection,
    validate::fits,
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
        self.body.validate()?;
        fits(self.encode().len() <= limits::MAX_PROPOSAL_BYTES)
    }

    /// Encodes the proposal for forwarding to the leader.
    pub fn encode(&self) -> Bytes {
        encoding::encode::<persisted::Proposal>(self).into()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        encoding::decode::<persisted::Proposal, _>(bytes)
    }
}

/// An upper bound on the bytes that the leader adds to a proposal, and on the framing of a row.
const COMMAND_OVERHEAD: usize = 40;
const ROW_OVERHEAD: usize = 4;

/// One or more writes of a principal that are committed in one log entry. Each has its own reply.
#[derive(Clone)]
pub struct EncodedProposal(Arc<Writes>);

struct Writes {
    first: Body,
    count: usize,
    /// One message for all writes, or one for each below feature level 20.
    messages: Vec<persisted::Proposal>,
    cost: Cost,
}

impl From<Proposal> for EncodedProposal {
    fn from(proposal: Proposal) -> Self {
        Self::new(proposal, None)
    }
}

impl State {
    /// Encodes writes with their [`Command::settings_digest`], and splits them into log entries.
    /// Several writes must have one namespace, and must be able to share an entry.
    pub fn encode_writes(
        &self,
        principal: &Principal,
        bodies: Vec<Body>,
        settings_digest: Option<u64>,
    ) -> Vec<EncodedProposal> {
        let message =
            |body| persisted::Proposal { principal: principal.store(), body, settings_digest };
        let is_shared = self.supports(Feature::SharedCommands);
        let mut entries: Vec<(Writes, Vec<Bytes>)> = Vec::new();
        for body in bodies {
            let row = if is_shared { encode_write(&body) } else { None };
            let own = row.is_none().then(|| message(body.store()));
            let bytes = row.as_ref().map_or(0, |row| row.len() + ROW_OVERHEAD)
                + own.as_ref().map_or(0, |own| own.encoded_len() + COMMAND_OVERHEAD);
            let cost = Cost { bytes, work: self.work(&body) };
            match entries.last_mut() {
                Some((writes, rows)) if (writes.cost + cost).fits_entry() => {
                    (writes.count, writes.cost) = (writes.count + 1, writes.cost + cost);
                    writes.messages.extend(own);
                    rows.extend(row);
                }
                _ => {
                    let messages = Vec::from_iter(own);
                    let writes = Writes { first: body, count: 1, messages, cost };
                    entries.push((writes, Vec::from_iter(row)));
                }
            }
        }
        let finish = |(mut writes, rows): (Writes, Vec<Bytes>)| {
            if let Some(namespace) = writes.first.subject_namespace()
                && !rows.is_empty()
            {
                let rows =
                    persisted::Rows { namespace: namespace.store(), rows, ..Default::default() };
                let kind = Some(persisted::body::Kind::ImportChunk(rows));
                let shared = message(Some(persisted::Body { kind }));
                writes.cost.bytes = shared.encoded_len() + COMMAND_OVERHEAD;
                writes.messages.push(shared);
            }
            EncodedProposal(Arc::new(writes))
        };
        entries.into_iter().map(finish).collect()
    }
}

impl EncodedProposal {
    /// Encodes one proposal together with its [`Command::settings_digest`].
    pub fn new(proposal: Proposal, settings_digest: Option<u64>) -> Self {
        let message = persisted::Proposal { settings_digest, ..proposal.store() };
        Self::of_message(message, proposal.body, 1)
    }

    fn of_message(message: persisted::Proposal, first: Body, count: usize) -> Self {
        let cost = Cost { bytes: message.encoded_len() + COMMAND_OVERHEAD, work: 0 };
        Self(Arc::new(Writes { first, count, messages: vec![message], cost }))
    }

    /// Decodes one of the results of [`Self::messages`]. Decoding every write keeps one that no
    /// node could apply out of the log.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let message = persisted::Proposal::decode(bytes)?;
        Principal::load(&message.principal)?;
        let mut writes: Vec<Body> = match decode_writes(message.body.as_ref()) {
            Some(writes) => writes.collect::<Result<_, _>>()?,
            None => vec![Body::load(&message.body)?],
        };
        let count = writes.len();
        Ok(Self::of_message(message, writes.swap_remove(0), count))
    }

    /// Returns the first write. The others are replicated and acknowledged in the same way.
    pub fn body(&self) -> &Body {
        &self.0.first
    }

    /// Returns the number of writes, and thus of replies.
    pub fn count(&self) -> usize {
        self.0.count
    }

    pub fn cost(&self) -> Cost {
        self.0.cost
    }

    /// Rejects a write that is too large for a log entry even on its own.
    pub fn check_size(&self) -> Result<(), Rejection> {
        fits(self.0.cost.bytes - COMMAND_OVERHEAD <= limits::MAX_PROPOSAL_BYTES)
    }

    /// Returns the encodings that are forwarded to the leader.
    pub fn messages(&self) -> impl Iterator<Item = Bytes> {
        self.0.messages.iter().map(|message| message.encode_to_vec().into())
    }

    /// Returns the encoded commands for a log entry.
    pub fn commands(
        &self,
        received_at: Millis,
        new_id: impl Fn() -> EventId,
    ) -> impl Iterator<Item = Bytes> {
        self.0.messages.iter().map(move |message| {
            let persisted::Proposal { principal, body, settings_digest } = message.clone();
            let command = persisted::Command {
                received_at_ms: received_at.store(),
                event_id: new_id().store(),
                principal,
                body,
                settings_digest,
            };
            command.encode_to_vec().into()
        })
    }
}
