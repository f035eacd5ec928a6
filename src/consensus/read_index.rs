//! The `ReadIndex` quorum check: a majority of the voters confirms that this node is still the
//! leader.
//!
//! A voter confirms the leader if the voter has not voted in a later term. Terms only increase, so
//! that voter had not voted in a later term at the start of the round either. Confirmation by a
//! majority therefore proves that no newer leader acknowledged a write before the round began. See
//! section 6.4 of the Raft dissertation, which uses heartbeats for the same purpose.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{FutureExt as _, future::BoxFuture};
use openraft::{Raft, RaftState};
use tokio::time::timeout;

use super::errors::Unavailable;
use super::in_flight;
use super::peers::{Peers, link::PeerLink};
use super::raft::state_machine::StateMachine;
use super::raft::types::{Peer, StoredMembership, Types, Vote, term_and_index};
use crate::limits::CONFIRM_HEDGE_DELAY;

/// Number of rounds between quorum checks in which the leader contacts all voters. In the other
/// rounds, the leader initially contacts only enough voters to form a quorum.
const FULL_ROUND_INTERVAL: u64 = 64;

/// The voters of the latest membership in this node's log.
pub struct Voters(Arc<StoredMembership>);

/// A point-in-time view of the leader's Raft state.
pub struct LeaderState {
    vote: Vote,
    pub voters: Voters,
    /// The commit index. Every previously acknowledged write is at or below it.
    pub committed: u64,
}

impl Voters {
    pub async fn current(raft: &Raft<Types, StateMachine>) -> Result<Self, Unavailable> {
        let inspect = |state: &RaftState<Types>| Self::from_state(state);
        let result = raft.with_raft_state(inspect).await;
        result.map_err(|_| Unavailable::StorageFailed)
    }

    fn from_state(state: &RaftState<Types>) -> Self {
        Self(state.membership_state.effective().clone())
    }

    /// Returns whether `nodes` form a quorum. Joint consensus requires a majority of both the old
    /// and the new voters.
    pub fn is_quorum(&self, nodes: &BTreeSet<u64>) -> bool {
        let configs = self.0.get_joint_config();
        configs.iter().all(|voters| voters.intersection(nodes).count() * 2 > voters.len())
    }

    pub fn others(&self, own: u64) -> impl Iterator<Item = (u64, &Peer)> {
        let others = self.0.voter_ids().filter(move |id| *id != own);
        others.filter_map(|id| Some((id, self.0.get_node(&id)?)))
    }
}

impl LeaderState {
    /// Returns the current leader state, or `None` if this node is not the leader.
    ///
    /// Also returns `None` until the leader has committed an entry in its own term. Before that
    /// point, the leader's commit index may be out of date.
    pub async fn current(raft: &Raft<Types, StateMachine>) -> Result<Option<Self>, Unavailable> {
        let inspect = |state: &RaftState<Types>| {
            let vote = *state.vote_ref();
            let (term, committed) = term_and_index(state.local_committed()?);
            let is_leader = state.server_state.is_leader() && vote.committed;
            (is_leader && term == vote.leader_id.term).then(|| Self {
                vote,
                voters: Voters::from_state(state),
                committed,
            })
        };
        let result = raft.with_raft_state(inspect).await;
        result.map_err(|_| Unavailable::StorageFailed)
    }

    pub fn term(&self) -> u64 {
        self.vote.leader_id.term
    }
}

/// Runs successive rounds of leadership confirmation.
pub struct QuorumCheck {
    peers: Peers,
    node_id: u64,
    round: u64,
    /// The outstanding RPCs, one for each voter in `in_flight`. A round ends as soon as a quorum
    /// has confirmed, so slower RPCs complete during a later round.
    calls: Vec<BoxFuture<'static, Confirmation>>,
    in_flight: BTreeSet<u64>,
    /// The links to the voters that have no RPC in flight.
    idle: BTreeMap<u64, PeerLink>,
    /// The voters selected for the current round.
    selected: BTreeSet<u64>,
    /// The voters that have confirmed the current round, including this node.
    confirmed: BTreeSet<u64>,
}

struct Confirmation {
    from: u64,
    link: PeerLink,
    /// The round in which the request was sent.
    round: u64,
    /// True if the voter has not voted in a later term.
    confirmed: bool,
}

impl QuorumCheck {
    pub fn new(peers: Peers, node_id: u64) -> Self {
        Self {
            peers,
            node_id,
            round: 0,
            calls: Vec::new(),
            in_flight: BTreeSet::new(),
            idle: BTreeMap::new(),
            selected: BTreeSet::new(),
            confirmed: BTreeSet::new(),
        }
    }

    /// Returns whether a quorum confirms that this node is the leader. Only responses to requests
    /// sent after this method was called are counted.
    ///
    /// The method first contacts a minimal quorum, preferring the voters that confirmed the last
    /// round. If those voters are slow to respond, it contacts the remaining voters too. It returns
    /// false only after all outstanding RPCs have finished.
    pub async fn confirm(&mut self, leader: &LeaderState) -> bool {
        self.round += 1;
        let mut voters: Vec<(u64, &Peer)> = leader.voters.others(self.node_id).collect();
        self.idle.retain(|id, _| voters.iter().any(|voter| voter.0 == *id));
        voters.sort_by_key(|(id, _)| !self.confirmed.contains(id));
        self.confirmed = BTreeSet::from([self.node_id]);
        self.selected.clone_from(&self.confirmed);
        for (voter, peer) in &voters {
            // Periodically contact all voters, in order to find the fastest ones.
            if leader.voters.is_quorum(&self.selected)
                && !self.round.is_multiple_of(FULL_ROUND_INTERVAL)
            {
                break;
            }
            self.send_request(leader, *voter, peer);
        }
        if let Ok(true) = timeout(CONFIRM_HEDGE_DELAY, self.await_quorum(leader)).await {
            return true;
        }
        for (voter, peer) in voters {
            if !self.selected.contains(&voter) {
                self.send_request(leader, voter, peer);
            }
        }
        self.await_quorum(leader).await
    }

    /// Processes responses until a quorum has confirmed this round. Returns false if no calls
    /// remain.
    async fn await_quorum(&mut self, leader: &LeaderState) -> bool {
        while !leader.voters.is_quorum(&self.confirmed) {
            let Some(response) = in_flight::next(&mut self.calls).await else {
                return false;
            };
            self.in_flight.remove(&response.from);
            self.idle.insert(response.from, response.link);
            if response.round == self.round {
                if response.confirmed {
                    self.confirmed.insert(response.from);
                }
            } else if self.selected.contains(&response.from) {
                // This response is from an earlier round and may predate the current reads, so ask
                // the voter again.
                let mut voters = leader.voters.others(self.node_id);
                if let Some((voter, peer)) = voters.find(|(id, _)| *id == response.from) {
                    self.send_request(leader, voter, peer);
                }
            }
        }
        true
    }

    /// Returns whether another voter confirmed the last round.
    pub fn has_peers(&self) -> bool {
        self.confirmed.len() > 1
    }

    /// Sends a confirmation request to a voter, unless one is already in flight.
    fn send_request(&mut self, leader: &LeaderState, voter: u64, peer: &Peer) {
        self.selected.insert(voter);
        if !self.in_flight.insert(voter) {
            return;
        }
        let idle = self.idle.remove(&voter).filter(|link| link.address() == peer.peer_address);
        let mut link = idle.unwrap_or_else(|| PeerLink::new(&self.peers, voter, peer));
        let (vote, round) = (leader.vote, self.round);
        let call = async move {
            Confirmation { from: voter, round, confirmed: link.confirm_leader(vote).await, link }
        };
        self.calls.push(call.boxed());
    }
}
