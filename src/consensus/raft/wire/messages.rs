//! The requests and responses of Raft's RPCs.

use std::io;

use bytes::Bytes;
use openraft::{
    EntryPayload,
    raft::{self, AppendError, AppendResult, TransferLeaderError},
};
use serde::{Deserialize, Serialize};

use super::{
    Wire, invalid,
    stored::{LogId, Membership, Vote},
};
use crate::raft::types::{self, EncodedCommand, Types};

#[derive(Serialize, Deserialize)]
pub struct Entry {
    log_id: LogId,
    payload: Payload,
}

#[derive(Serialize, Deserialize)]
enum Payload {
    Blank,
    Command(Bytes),
    Membership(Membership),
}

impl Wire for types::Entry {
    type Form = Entry;

    fn to_form(&self) -> Entry {
        Entry {
            log_id: self.log_id.to_form(),
            payload: match &self.payload {
                EntryPayload::Blank => Payload::Blank,
                EntryPayload::Normal(command) => Payload::Command(command.0.clone()),
                EntryPayload::Membership(members) => Payload::Membership(members.to_form()),
            },
        }
    }

    fn from_form(form: Entry) -> io::Result<Self> {
        Ok(Self {
            log_id: Wire::from_form(form.log_id)?,
            payload: match form.payload {
                Payload::Blank => EntryPayload::Blank,
                Payload::Command(command) => EntryPayload::Normal(EncodedCommand(command)),
                Payload::Membership(members) => EntryPayload::Membership(Wire::from_form(members)?),
            },
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct AppendRequest {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

impl Wire for raft::AppendEntriesRequest<Types> {
    type Form = AppendRequest;

    fn to_form(&self) -> AppendRequest {
        AppendRequest {
            vote: self.vote.to_form(),
            prev_log_id: self.prev_log_id.to_form(),
            entries: self.entries.iter().map(Wire::to_form).collect(),
            leader_commit: self.leader_commit.to_form(),
        }
    }

    fn from_form(form: AppendRequest) -> io::Result<Self> {
        let entries = form.entries.into_iter().map(Wire::from_form);
        Ok(Self {
            vote: Wire::from_form(form.vote)?,
            prev_log_id: Wire::from_form(form.prev_log_id)?,
            entries: entries.collect::<io::Result<_>>()?,
            leader_commit: Wire::from_form(form.leader_commit)?,
        })
    }
}

/// The result of an append, without the log IDs that the leader knows from its request.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum AppendResponse {
    Success,
    /// No version sends this variant, but it determines the numbers of the next two.
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl AppendResponse {
    /// Converts the result of a follower, which accepts a request entirely or not at all.
    pub fn new(result: &AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.to_form()),
        }
    }

    pub fn is_success(&self) -> bool {
        matches!(self, Self::Success)
    }

    /// Returns the result of a request with the entries after `previous` and up to `last`.
    pub fn into_result(
        self,
        previous: Option<types::LogId>,
        last: Option<types::LogId>,
    ) -> io::Result<AppendResult<Types>> {
        Ok(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(matched) => Ok(Wire::from_form(matched)?),
            Self::Conflict => Err(AppendError::Conflict {
                log_id: previous.ok_or_else(|| invalid("conflict at the start of the log"))?,
                hint: None,
            }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(Wire::from_form(vote)?)),
        })
    }
}

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct VoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    leadership_transfer: bool,
}

impl VoteRequest {
    pub fn new(request: &raft::VoteRequest<Types>) -> Self {
        Self {
            vote: request.vote.to_form(),
            last_log_id: request.last_log_id.to_form(),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }

    /// Converts the request for a voter whose vote is `own`.
    ///
    /// The message does not name the leader that authorized a transfer, so the voter assumes that
    /// its own leader did. That only ends the leader's lease early, on which no read depends. The
    /// candidate still needs a later term and an up-to-date log.
    pub fn into_request(self, own: types::Vote) -> io::Result<raft::VoteRequest<Types>> {
        Ok(raft::VoteRequest {
            vote: Wire::from_form(self.vote)?,
            last_log_id: Wire::from_form(self.last_log_id)?,
            leadership_transfer_from: self.leadership_transfer.then_some(own),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct VoteResponse {
    vote: Vote,
    granted: bool,
    last_log_id: Option<LogId>,
}

impl Wire for raft::VoteResponse<Types> {
    type Form = VoteResponse;

    fn to_form(&self) -> VoteResponse {
        VoteResponse {
            vote: self.vote.to_form(),
            granted: self.vote_granted,
            last_log_id: self.last_log_id.to_form(),
        }
    }

    fn from_form(form: VoteResponse) -> io::Result<Self> {
        Ok(Self {
            vote: Wire::from_form(form.vote)?,
            vote_granted: form.granted,
            last_log_id: Wire::from_form(form.last_log_id)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct TransferRequest {
    from: Vote,
    to: u64,
    last_log_id: Option<LogId>,
}

impl Wire for raft::TransferLeaderRequest<Types> {
    type Form = TransferRequest;

    fn to_form(&self) -> TransferRequest {
        TransferRequest {
            from: self.from_leader().to_form(),
            to: *self.to_node_id(),
            last_log_id: self.last_log_id().map(Wire::to_form),
        }
    }

    fn from_form(form: TransferRequest) -> io::Result<Self> {
        let last_log_id = Wire::from_form(form.last_log_id)?;
        Ok(Self::new(Wire::from_form(form.from)?, form.to, last_log_id))
    }
}

/// Each variant has the expected and the actual value.
#[derive(Serialize, Deserialize)]
pub enum TransferError {
    VoteChanged(Vote, Vote),
    LogNotFlushed(Option<LogId>, Option<LogId>),
}

impl Wire for raft::TransferLeaderResponse<Types> {
    type Form = Result<(), TransferError>;

    fn to_form(&self) -> Self::Form {
        Err(match self {
            Ok(()) => return Ok(()),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                TransferError::VoteChanged(expected.to_form(), actual.to_form())
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                TransferError::LogNotFlushed(expected.to_form(), actual.to_form())
            }
        })
    }

    fn from_form(form: Self::Form) -> io::Result<Self> {
        Ok(match form {
            Ok(()) => Ok(()),
            Err(TransferError::VoteChanged(expected, actual)) => {
                let (expected, actual) = Wire::from_form((expected, actual))?;
                Err(TransferLeaderError::VoteChanged { expected, actual })
            }
            Err(TransferError::LogNotFlushed(expected, actual)) => {
                let (expected, actual) = Wire::from_form((expected, actual))?;
                Err(TransferLeaderError::LogNotFlushed { expected, actual })
            }
        })
    }
}

impl Wire for raft::SnapshotResponse<Types> {
    type Form = Vote;

    fn to_form(&self) -> Vote {
        self.vote.to_form()
    }

    fn from_form(form: Vote) -> io::Result<Self> {
        Wire::from_form(form).map(Self::new)
    }
}
