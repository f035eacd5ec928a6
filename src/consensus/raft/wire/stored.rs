//! The types that nodes both store and send.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use serde::{Deserialize, Serialize};

use super::{Wire, invalid};
use crate::raft::types::{self, Peer};

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct LogId {
    #[serde(rename = "leader_id")]
    term: u64,
    index: u64,
}

impl Wire for types::LogId {
    type Form = LogId;

    fn to_form(&self) -> LogId {
        let (term, index) = types::term_and_index(self);
        LogId { term, index }
    }

    fn from_form(form: LogId) -> io::Result<Self> {
        Ok(types::log_id(form.term, form.index))
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Vote {
    leader_id: LeaderId,
    committed: bool,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct LeaderId {
    term: u64,
    /// Always present.
    voted_for: Option<u64>,
}

impl Wire for types::Vote {
    type Form = Vote;

    fn to_form(&self) -> Vote {
        Vote {
            leader_id: LeaderId {
                term: self.leader_id.term,
                voted_for: Some(self.leader_id.voted_for),
            },
            committed: self.committed,
        }
    }

    fn from_form(form: Vote) -> io::Result<Self> {
        let LeaderId { term, voted_for } = form.leader_id;
        let voted_for = voted_for.ok_or_else(|| invalid("the vote names no candidate"))?;
        Ok(Self { committed: form.committed, ..Self::new(term, voted_for) })
    }
}

#[derive(Serialize, Deserialize)]
pub struct Membership {
    /// The voters. There are two sets during a joint consensus.
    configs: Vec<BTreeSet<u64>>,
    /// The voters and learners.
    nodes: BTreeMap<u64, Peer>,
}

impl Wire for types::Membership {
    type Form = Membership;

    fn to_form(&self) -> Membership {
        Membership {
            configs: self.get_joint_config().clone(),
            nodes: self.nodes().map(|(id, peer)| (*id, peer.clone())).collect(),
        }
    }

    fn from_form(form: Membership) -> io::Result<Self> {
        Self::new(form.configs, form.nodes).map_err(invalid)
    }
}

#[derive(Serialize, Deserialize)]
pub struct SnapshotMeta {
    last_log_id: Option<LogId>,
    last_membership: StoredMembership,
    /// Always empty.
    #[serde(default)]
    snapshot_id: String,
}

#[derive(Serialize, Deserialize)]
struct StoredMembership {
    log_id: Option<LogId>,
    membership: Membership,
}

impl Wire for types::SnapshotMeta {
    type Form = SnapshotMeta;

    fn to_form(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.last_log_id.to_form(),
            last_membership: StoredMembership {
                log_id: self.last_membership.log_id().to_form(),
                membership: self.last_membership.membership().to_form(),
            },
            snapshot_id: String::new(),
        }
    }

    fn from_form(form: SnapshotMeta) -> io::Result<Self> {
        Ok(Self {
            last_log_id: Wire::from_form(form.last_log_id)?,
            last_membership: types::StoredMembership::new(
                Wire::from_form(form.last_membership.log_id)?,
                Wire::from_form(form.last_membership.membership)?,
            ),
        })
    }
}
