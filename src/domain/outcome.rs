//! The result of applying a command. If a follower forwarded the command, the leader sends this
//! result back to that follower.

use bytes::Bytes;
use refrain_proto::{persisted, v1::ImportRowResult};

use super::encoding::{self, DecodeError};
use super::event::Event;
use super::evidence::SealedEvidence;
use super::ids::{EventId, Millis, Revision};
use super::names::PurposeName;
use super::purpose::Purpose;
use super::rejection::Rejection;

/// The result of recording a preference change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recorded {
    /// The ID of the new event, or of the existing event if nothing changed.
    pub event_id: EventId,
    pub revision: Revision,
    pub changed: bool,
    /// When the leader received the request that produced the event.
    pub received_at: Millis,
    /// Whether the change joined two accounts through a shared address.
    pub joined_accounts: bool,
}

impl Recorded {
    /// Returns the outcome of a request that recorded `event`.
    pub(crate) fn changed_by(event: &crate::Event) -> Self {
        Self {
            event_id: event.id,
            revision: event.revision,
            changed: true,
            received_at: event.received_at,
            joined_accounts: false,
        }
    }
}

/// The result of an accepted command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommandOutcome {
    /// The result of `SetPreference`, or of a `LinkIdentifiers` that joined two accounts.
    Preference(Recorded),
    /// The result of a partially applied `SetPreference`, in which only the opt-outs were accepted.
    OptOuts {
        recorded: Recorded,
        /// The purposes that were opted out of.
        purposes: Vec<PurposeName>,
        /// The reason the rest of the request was rejected.
        refusal: Rejection,
    },
    /// The result of `ReportSignal`.
    Signal {
        recorded: Recorded,
        /// The purposes that the signal opts the person out of in this namespace.
        purposes: Vec<PurposeName>,
    },
    /// The result of `ImportChunk`.
    Import {
        /// Number of rows that produced an event.
        changed: u64,
        /// Number of rows that produced no event.
        unchanged: u64,
        /// Number of rows that were already applied by an earlier chunk.
        skipped: u64,
        /// The row number and rejection for each row that the state machine rejected. Does not
        /// include rows that had already been rejected by the node that received the request.
        refusals: Vec<(u64, Rejection)>,
        /// The result of each row that this chunk applied. Empty for `AppendRows`, and below
        /// feature level 14.
        results: Vec<ImportRowResult>,
        /// The index of the next row to send.
        next_row: u64,
        revision: Revision,
    },
    /// The result of a command that affects the registry, settings, proposed changes or keys.
    Registry {
        /// The event ID, or `None` if nothing changed. When a change is proposed for approval, this
        /// is also the ID of the pending change.
        event_id: Option<EventId>,
        revision: Revision,
        changed: bool,
        /// The updated purpose. Only set for `PutPurpose`.
        purpose: Option<Purpose>,
    },
    /// The result of `EraseEvidence`.
    Erased {
        /// The ID of the erasure event, or `None` if there was nothing to erase.
        event_id: Option<EventId>,
        revision: Revision,
        /// Number of events whose evidence was erased.
        erased: u64,
        /// Number of the subject's events that still have evidence.
        remaining: u64,
    },
    /// The result of any other command.
    Done { revision: Revision },
}

impl CommandOutcome {
    /// Returns the ID of the event that records the command, if there is a single such event.
    pub fn event_id(&self) -> Option<EventId> {
        match self {
            Self::Preference(recorded)
            | Self::OptOuts { recorded, .. }
            | Self::Signal { recorded, .. } => Some(recorded.event_id),
            Self::Registry { event_id, .. } | Self::Erased { event_id, .. } => *event_id,
            Self::Import { .. } | Self::Done { .. } => None,
        }
    }
}

/// The response to a proposal. A rejection means that the command had no effect.
pub type Reply = Result<CommandOutcome, Rejection>;

/// The reply and events produced by applying a command.
#[derive(Debug, Clone)]
pub struct Applied {
    pub reply: Reply,
    /// The new events in order, each with the evidence to store alongside it. A rejected, retried
    /// or redundant command normally produces no events. However, if an override has expired, any
    /// command can produce an event that records the expiry. That event comes first in the list.
    pub events: Vec<(Event, Option<SealedEvidence>)>,
}

/// Encodes a reply for the node that forwarded the proposal.
pub fn encode_reply(reply: &Reply) -> Bytes {
    encoding::encode::<persisted::Reply>(reply).into()
}

pub fn decode_reply(bytes: &[u8]) -> Result<Reply, DecodeError> {
    encoding::decode::<persisted::Reply, _>(bytes)
}
