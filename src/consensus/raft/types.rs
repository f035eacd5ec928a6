//! openraft type configuration, and conversions between Raft entries and their stored form.

use std::{fmt, io};

use bytes::Bytes;
use openraft::{EntryPayload, type_config::alias as of};
use prost::Message as _;
use refrain_domain::Reply;
use refrain_proto::persisted::{Blank, LogPayload, log_payload::Kind};
use refrain_storage::log::LogEntry;
use serde::{Deserialize, Serialize};

use super::wire;

openraft::declare_raft_types!(
    /// openraft type configuration: at most one leader per term, byte-encoded commands, and a
    /// Tokio runtime.
    pub Types:
        D = EncodedCommand,
        R = Vec<Reply>,
        NodeId = u64,
        Node = Peer,
        LeaderId = openraft::impls::leader_id_std::LeaderId<Self::Term, Self::NodeId>,
        AsyncRuntime = super::runtime::Runtime,
);

/// Term and index of a log entry.
pub type LogId = of::LogIdOf<Types>;
/// A Raft log entry.
pub type Entry = of::EntryOf<Types>;
/// A Raft vote.
pub type Vote = of::VoteOf<Types>;
/// The voters and learners of a cluster.
pub type Membership = openraft::Membership<u64, Peer>;
/// A membership configuration and the ID of the log entry that introduced it.
pub type StoredMembership = of::StoredMembershipOf<Types>;
/// Last log ID and membership included in a snapshot.
pub type SnapshotMeta = of::SnapshotMetaOf<Types>;

/// Network addresses of a cluster member.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Peer {
    /// Address of the peer listener, as `host:port`.
    pub peer_address: String,
    /// Address of the client listener, as `host:port`.
    pub client_address: String,
}

/// An encoded `domain::Command`. `Debug` and `Display` print only the length, to keep the contents
/// out of logs.
#[derive(Clone, PartialEq, Eq)]
pub struct EncodedCommand(pub Bytes);

impl fmt::Debug for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.0.len())
    }
}

impl fmt::Display for EncodedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(of::CommittedLeaderIdOf::<Types>::new(term), index)
}

pub fn term_and_index(id: &LogId) -> (u64, u64) {
    (id.committed_leader_id().term, id.index)
}

/// Encodes a Raft entry for storage.
pub fn to_stored(entry: Entry) -> io::Result<LogEntry> {
    let (term, index) = term_and_index(&entry.log_id);
    let encode = |kind| LogPayload { kind: Some(kind) }.encode_to_vec();
    let payload = match entry.payload {
        EntryPayload::Blank => encode(Kind::Blank(Blank {})),
        EntryPayload::Normal(EncodedCommand(command)) => encode(Kind::Command(command)),
        EntryPayload::Membership(members) => encode(Kind::Membership(wire::to_json(&members)?)),
    };
    let payload = payload.into();
    Ok(LogEntry { term, index, payload })
}

/// Decodes a stored log entry.
pub fn from_stored(stored: LogEntry) -> io::Result<Entry> {
    let LogEntry { term, index, payload } = stored;
    let damaged = |reason: String| {
        io::Error::new(io::ErrorKind::InvalidData, format!("log entry {index}: {reason}"))
    };
    let payload = LogPayload::decode(payload).map_err(|e| damaged(e.to_string()))?;
    let payload = match payload.kind {
        Some(Kind::Blank(_)) => EntryPayload::Blank,
        Some(Kind::Command(bytes)) => EntryPayload::Normal(EncodedCommand(bytes)),
        Some(Kind::Membership(json)) => EntryPayload::Membership(
            wire::from_json(json.as_bytes()).map_err(|e| damaged(e.to_string()))?,
        ),
        None => {
            return Err(damaged(
                "this version of Refrain does not support the log entry's type".to_owned(),
            ));
        }
    };
    Ok(Entry { log_id: log_id(term, index), payload })
}
