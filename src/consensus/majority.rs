//! Has a majority of the voters confirm that this node still leads, which makes its read index valid.
//!
//! Each voter answers by its vote. One that has given none to a later leader by then had given none before the question either, so
//! that after a majority of such answers no later leader can have acknowledged anything before it (Raft dissertation, section 6.4;
//! there a heartbeat is the question).

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use openraft::{Raft, RaftState};
use tokio::time::timeout;

use super::errors::Unavailable;
use super::peers::{Peers, network::Link};
use super::raft::machine::Machine;
use super::raft::types::{Peer, StoredMembership, Types, Vote, numbers};
use crate::limits::CONFIRM_PATIENCE;

/// The feature level from which on all members answer these questions.
pub const CONFIRMS_FROM_LEVEL: u32 = 5;

/// In one of so many rounds all voters are asked.
const ALL_EVERY: u64 = 64;

/// Who votes, as a node has it in its log.
pub struct Voters(Arc<StoredMembership>);

/// What a leader was at one moment.
pub struct Lead {
    vote: Vote,
    pub voters: Voters,
    /// The last log index that was committed. All that was acknowledged before lies up to it.
    pub committed: u64,
}

impl Voters {
    pub async fn now(raft: &Raft<Types, Machine>) -> Result<Self, Unavailable> {
        let look = |state: &RaftState<Types>| Self::of(state);
        let looked = raft.with_raft_state(look).await;
        looked.map_err(|_| Unavailable::StorageFailed)
    }

    fn of(state: &RaftState<Types>) -> Self {
        Self(state.membership_state.effective().clone())
    }

    /// Whether these are a majority; while the members change, both of those before and of those after.
    pub fn is_majority(&self, nodes: &BTreeSet<u64>) -> bool {
        let halves = self.0.get_joint_config();
        halves
            .iter()
            .all(|voters| voters.intersection(nodes).count() * 2 > voters.len())
    }

    pub fn others(&self, own: u64) -> impl Iterator<Item = (u64, &Peer)> {
        let others = self.0.voter_ids().filter(move |id| *id != own);
        others.filter_map(|id| Some((id, self.0.get_node(&id)?)))
    }
}

impl Lead {
    /// None if this node doesn't lead, or has committed nothing in its term yet: it can't know then what earlier leaders committed.
    pub async fn now(raft: &Raft<Types, Machine>) -> Result<Option<Self>, Unavailable> {
        let look = |state: &RaftState<Types>| {
            let vote = *state.vote_ref();
            let (term, committed) = numbers(state.local_committed()?);
            let leads = state.server_state.is_leader() && vote.committed;
            (leads && term == vote.leader_id.term).then(|| Self {
                vote,
                voters: Voters::of(state),
                committed,
            })
        };
        let looked = raft.with_raft_state(look).await;
        looked.map_err(|_| Unavailable::StorageFailed)
    }

    pub fn term(&self) -> u64 {
        self.vote.leader_id.term
    }
}

/// Asks the voters, round after round.
pub struct Majority {
    peers: Peers,
    node_id: u64,
    round: u64,
    /// One for each of `asked`. A round ends with its majority: whoever is slower answers within a later one.
    calls: FuturesUnordered<BoxFuture<'static, Answer>>,
    asked: BTreeSet<u64>,
    /// Whose answers this round waits for.
    wanted: BTreeSet<u64>,
    /// Who has confirmed this round, this node among them.
    confirmed: BTreeSet<u64>,
}

struct Answer {
    from: u64,
    /// The round in which it was asked.
    round: u64,
    /// Whether it has given no later leader a vote.
    confirms: bool,
}

impl Majority {
    pub fn new(peers: Peers, node_id: u64) -> Self {
        Self {
            peers,
            node_id,
            round: 0,
            calls: FuturesUnordered::new(),
            asked: BTreeSet::new(),
            wanted: BTreeSet::new(),
            confirmed: BTreeSet::new(),
        }
    }

    /// Whether a majority of the voters, each asked after this began, confirms the lead. Without one it may take as long as their answers.
    ///
    /// No more are asked than it takes, first those who confirmed the last round; the others once these are late.
    pub async fn confirms(&mut self, lead: &Lead) -> bool {
        self.round += 1;
        let mut voters: Vec<(u64, &Peer)> = lead.voters.others(self.node_id).collect();
        voters.sort_by_key(|(id, _)| !self.confirmed.contains(id));
        self.confirmed = BTreeSet::from([self.node_id]);
        self.wanted.clone_from(&self.confirmed);
        for (voter, peer) in &voters {
            // All now and then, to find out who is fastest.
            if lead.voters.is_majority(&self.wanted) && !self.round.is_multiple_of(ALL_EVERY) {
                break;
            }
            self.ask(lead, *voter, peer);
        }
        if let Ok(true) = timeout(CONFIRM_PATIENCE, self.hear(lead)).await {
            return true;
        }
        for (voter, peer) in voters {
            if !self.wanted.contains(&voter) {
                self.ask(lead, voter, peer);
            }
        }
        self.hear(lead).await
    }

    /// Hears answers until a majority has confirmed this round. False if no more are to come.
    async fn hear(&mut self, lead: &Lead) -> bool {
        while !lead.voters.is_majority(&self.confirmed) {
            let Some(answer) = self.calls.next().await else {
                return false;
            };
            self.asked.remove(&answer.from);
            if answer.round == self.round {
                if answer.confirms {
                    self.confirmed.insert(answer.from);
                }
            } else if self.wanted.contains(&answer.from) {
                // It was asked before whoever waits for this round came.
                let mut voters = lead.voters.others(self.node_id);
                if let Some((voter, peer)) = voters.find(|(id, _)| *id == answer.from) {
                    self.ask(lead, voter, peer);
                }
            }
        }
        true
    }

    /// Asks a voter, unless it has still to answer.
    fn ask(&mut self, lead: &Lead, voter: u64, peer: &Peer) {
        self.wanted.insert(voter);
        if !self.asked.insert(voter) {
            return;
        }
        let (link, vote) = (Link::new(&self.peers, voter, peer), lead.vote);
        let round = self.round;
        let call = async move {
            Answer {
                from: voter,
                round,
                confirms: link.confirms(vote).await,
            }
        };
        self.calls.push(call.boxed());
    }
}
