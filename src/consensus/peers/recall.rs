//! What the members remember of each other, and by it whether this one has less of the log than it acknowledged.
//!
//! A node that was put back to an older state of its disk, or whose disk lost something unnoticed, would vote and acknowledge by
//! what it has left: a majority with it could lack what was acknowledged. So each call between nodes carries the sender's start
//! and what it has heard of the receiver (its latest start, how far it had applied the log), and each `AppendEntries` how far
//! the receiver told this leader that it holds the log. A node that cannot find itself in that has no vote and acknowledges
//! nothing until it has recovered, see `duties::recovery`.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use refrain_base::clock::Entropy;
use refrain_proto::peer;
use refrain_storage::{
    Refused,
    files::Files,
    log::{Log, Position},
    starts::{Heard, STARTS_FILE, Start, Starts},
};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::{
    errors::Unavailable,
    limits::HEARD_SAVE_INTERVAL,
    raft::{
        replica::Replica,
        types::{LogId, Peer, Vote},
    },
};

/// See the module. Clones share it.
#[derive(Clone)]
pub struct Recall(Arc<Inner>);

struct Inner {
    files: Arc<dyn Files>,
    log: Arc<dyn Log>,
    replica: Arc<Replica>,
    entropy: Arc<dyn Entropy>,
    known: Mutex<Known>,
    /// Held while the file is written, apart from what is known: who only looks that up never waits for the disk. It holds which
    /// version of it is there.
    written: Mutex<u64>,
    lost: watch::Sender<bool>,
}

struct Known {
    starts: Starts,
    /// Counts what was to be written.
    version: u64,
    saved: Instant,
    /// Whether the others were asked since this start what they remember.
    asked: bool,
    /// Who told this node last that it lacks something, and where that one listens for peers. This node may be so old that it knows of
    /// no other member.
    teller: Option<(u64, String)>,
    /// What has to be in the log before this node is whole again.
    awaited: Option<Position>,
    /// As a leader: how far each follower said that it holds the log, and in which term.
    acknowledged: HashMap<u64, (u64, Position)>,
    /// As a candidate: who gave it a vote, and in which term.
    granted: (u64, BTreeSet<u64>),
}

impl Recall {
    /// Begins a new start of the node. `accept` names the start whose loss the operator accepts.
    pub fn begin(
        files: Arc<dyn Files>,
        log: Arc<dyn Log>,
        replica: Arc<Replica>,
        entropy: Arc<dyn Entropy>,
        accept: Option<u64>,
    ) -> Result<Self, Refused> {
        let mut starts = Starts::load(&*files)?;
        if starts.lost && accept == Some(starts.latest().number) {
            tracing::warn!("taking part with what is left of the log, as --accept-loss says");
            starts.lost = false;
            starts.accepted = starts.latest().number + 1;
        }
        starts.begin(draw(&*entropy));
        starts
            .save(&*files)
            .map_err(|error| Refused::io(STARTS_FILE, error))?;
        let known = Known {
            version: 0,
            saved: Instant::now(),
            asked: false,
            teller: None,
            awaited: None,
            acknowledged: HashMap::new(),
            granted: Default::default(),
            starts,
        };
        Ok(Self(Arc::new(Inner {
            files,
            log,
            replica,
            entropy,
            lost: watch::Sender::new(known.starts.lost),
            known: Mutex::new(known),
            written: Mutex::default(),
        })))
    }

    /// Whether this node has lost part of its log and has not recovered, and news of it.
    pub fn lost(&self) -> watch::Receiver<bool> {
        self.0.lost.subscribe()
    }

    /// Whether this node has lost part of its log and has not recovered.
    pub fn has_lost(&self) -> bool {
        *self.0.lost.borrow()
    }

    /// This node's start.
    pub fn start(&self) -> peer::Start {
        let known = self.known();
        peer::Start {
            accepted: known.starts.accepted,
            ..to_wire(known.starts.latest())
        }
    }

    /// What was heard of another node.
    pub fn heard(&self, of: u64) -> Option<peer::Heard> {
        let known = self.known();
        known.starts.others.get(&of).map(|heard| peer::Heard {
            start: Some(to_wire(heard.start)),
            applied: heard.applied,
        })
    }

    /// Takes in what comes with each call of another node, and with each answer: which start that node is in, and what it has
    /// heard of this one.
    pub fn meet(
        &self,
        from: u64,
        start: Option<peer::Start>,
        heard: Option<peer::Heard>,
    ) -> Result<(), Unavailable> {
        if let Some(heard) = heard {
            self.told(&heard)?;
        }
        let Some(told) = start else {
            return Ok(());
        };
        let start = from_wire(told);
        let mut known = self.known();
        let before = known.starts.others.get(&from).copied().unwrap_or_default();
        if before.start == start {
            return Ok(());
        }
        if start.number <= before.start.number {
            return Err(Unavailable::Recovering);
        }
        let mut heard = Heard { start, ..before };
        if told.accepted > before.start.number {
            heard.applied = 0;
            known.acknowledged.remove(&from);
        }
        known.starts.others.insert(from, heard);
        // Durable before the call goes on: after a vote, nobody may forget whom it was given to.
        self.save(known)
    }

    /// Holds what another node has heard of this one against what is here.
    fn told(&self, heard: &peer::Heard) -> Result<(), Unavailable> {
        let start = heard.start.map(from_wire).unwrap_or_default();
        let mut known = self.known();
        if !known.starts.knows(start) {
            known.starts.adopt(start);
            known.starts.begin(draw(&*self.0.entropy));
            return self.lose(known, "another node has heard of a later start of this one");
        }
        let counts = start.number >= known.starts.accepted;
        if counts && !known.starts.lost && heard.applied > self.reach() {
            return self.lose(known, "another node knows that this one had applied more");
        }
        Ok(())
    }

    /// Whether what another node has heard of this one counts, or is from before a loss that the operator has accepted.
    pub fn counts(&self, heard: Option<&peer::Heard>) -> bool {
        let start = heard.and_then(|heard| heard.start);
        start.map_or(0, |start| start.number) >= self.known().starts.accepted
    }

    /// Holds a leader's message against what this node told that leader.
    pub fn check_append(
        &self,
        vote: &Vote,
        acknowledged: Option<peer::LogPosition>,
    ) -> Result<(), Unavailable> {
        let known = self.known();
        if let Some(at) = acknowledged
            && !known.starts.lost
            && !self.holds((at.term, at.index))
            && !self.follows_later(vote)
        {
            self.lose(
                known,
                "the leader knows that this node had acknowledged more",
            )?;
            return Err(Unavailable::Recovering);
        }
        if known.starts.lost && known.awaited.is_none() {
            return Err(Unavailable::Recovering);
        }
        Ok(())
    }

    /// Notes that the log is durable up to `last`, as a leader has it. With that this node may be whole again.
    pub fn reached(&self, last: u64) {
        let mut known = self.known();
        let whole = known
            .awaited
            .is_some_and(|awaited| awaited.1 <= last && self.holds(awaited));
        if !whole {
            return;
        }
        known.awaited = None;
        known.starts.lost = false;
        if self.save(known).is_ok() {
            tracing::info!("this node has all again that it ever acknowledged, and takes part");
            self.0.lost.send_replace(false);
        } else {
            self.known().starts.lost = true;
        }
    }

    /// Whether this node may give a vote to another one whose log ends at `last`.
    pub fn may_vote(&self, to: u64, last: Option<LogId>) -> Result<(), Unavailable> {
        let known = self.known();
        let heard = known.starts.others.get(&to);
        let forgot = heard.is_some_and(|heard| heard.applied > last.map_or(0, |id| id.index));
        if known.starts.lost || forgot {
            Err(Unavailable::Recovering)
        } else if known.asked {
            Ok(())
        } else {
            Err(Unavailable::Starting)
        }
    }

    /// Notes that the others were asked what they remember, as far as they could be reached.
    pub fn asked(&self) {
        self.known().asked = true;
    }

    /// From now on the log is taken in again; with this entry in it, this node is whole.
    pub fn await_entry(&self, entry: Position) {
        self.known().awaited = Some(entry);
    }

    /// Notes who asked what this node is, and where that one listens for peers.
    pub fn note_teller(&self, from: u64, peer_address: String) {
        if !peer_address.is_empty() {
            self.known().teller = Some((from, peer_address));
        }
    }

    /// See [`Self::note_teller`].
    pub fn teller(&self) -> Option<(u64, String)> {
        self.known().teller.clone()
    }

    /// Takes part with what is left, where no other node was ever heard of: there is nobody who could have more.
    pub fn nobody_has_more(&self) {
        let mut known = self.known();
        if known.teller.is_some() || !known.starts.others.is_empty() {
            return;
        }
        known.starts.lost = false;
        if self.save(known).is_ok() {
            self.0.lost.send_replace(false);
        }
    }

    /// Notes how far another node has applied the log.
    pub fn note_applied(&self, by: u64, applied: u64) {
        let mut known = self.known();
        if let Some(heard) = known.starts.others.get_mut(&by) {
            heard.applied = heard.applied.max(applied);
        }
    }

    /// Writes down what was heard, now and then, and forgets who is no member. It may wait for the disk.
    pub fn keep(&self, members: &[(u64, Peer, bool)]) {
        let mut known = self.known();
        if known.saved.elapsed() < HEARD_SAVE_INTERVAL {
            return;
        }
        let is_member = |id: &u64| members.iter().any(|(member, ..)| member == id);
        known.starts.others.retain(|id, _| is_member(id));
        // What is not kept is only not remembered; the error was logged.
        let _ = self.save(known);
    }

    /// As a leader: how far a follower told it, in this term, that it holds the log.
    pub fn acknowledged(&self, by: u64, term: u64) -> Option<peer::LogPosition> {
        let known = self.known();
        let (_, (term, index)) = *known.acknowledged.get(&by).filter(|it| it.0 == term)?;
        Some(peer::LogPosition { term, index })
    }

    /// As a leader: notes how far a follower holds the log.
    pub fn note_acknowledged(&self, by: u64, term: u64, position: Position) {
        let mut known = self.known();
        let noted = known.acknowledged.entry(by).or_insert((term, position));
        // An answer may come after the next term has begun.
        *noted = (*noted).max((term, position));
    }

    /// As a candidate: notes a vote.
    pub fn note_vote(&self, by: u64, term: u64) {
        let mut known = self.known();
        if known.granted.0 < term {
            known.granted = (term, BTreeSet::new());
        }
        if known.granted.0 == term {
            known.granted.1.insert(by);
        }
    }

    /// As the leader of a term: whether it came to lead without the vote of a node.
    pub fn elected_without(&self, node: u64, term: u64) -> bool {
        let known = self.known();
        known.granted.0 != term || !known.granted.1.contains(&node)
    }

    fn lose(&self, mut known: MutexGuard<'_, Known>, why: &str) -> Result<(), Unavailable> {
        known.starts.lost = true;
        known.awaited = None;
        self.0.lost.send_replace(true);
        tracing::error!(
            why,
            start = known.starts.latest().number,
            "THIS NODE HAS LOST PART OF ITS LOG: it has no vote until it has got it back from the others"
        );
        self.save(known)
    }

    /// Writes down what is known, and lets go of it first.
    fn save(&self, mut known: MutexGuard<'_, Known>) -> Result<(), Unavailable> {
        known.saved = Instant::now();
        known.version += 1;
        let (starts, version) = (known.starts.clone(), known.version);
        drop(known);
        let mut written = self
            .0
            .written
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if *written >= version {
            // Somebody else wrote what came after, with this in it.
            return Ok(());
        }
        starts.save(&*self.0.files).map_err(|error| {
            tracing::error!(%error, "what was heard of other nodes cannot be kept");
            Unavailable::StorageFailed
        })?;
        *written = version;
        Ok(())
    }

    /// The last log index that this node has, in its log or in a snapshot.
    fn reach(&self) -> u64 {
        let last = self.0.log.ends().last.map_or(0, |(_, index)| index);
        last.max(self.0.replica.progress().borrow().index)
    }

    /// Whether an entry is in the log, or was committed and is covered by what was applied.
    fn holds(&self, (term, index): Position) -> bool {
        let purged = self.0.log.ends().purged.map_or(0, |(_, index)| index);
        let applied = self.0.replica.progress().borrow().index;
        index <= purged.max(applied) || self.0.log.term_at(index) == Some(term)
    }

    /// Whether this node has given a later leader its vote, or followed one, who may have cut what it had told this one.
    fn follows_later(&self, vote: &Vote) -> bool {
        self.term() > vote.leader_id.term
    }

    /// The term of the last leader whom this node has given its vote or followed; 0 for none. It is on the disk before anybody hears
    /// of it.
    fn term(&self) -> u64 {
        let vote = self.0.log.vote();
        let vote = vote.and_then(|bytes| serde_json::from_slice::<Vote>(&bytes).ok());
        vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// The same, if this node's word counts for whom it follows.
    pub fn term_for_reads(&self) -> Option<u64> {
        let (asked, lost) = {
            let known = self.known();
            (known.asked, known.starts.lost)
        };
        (asked && !lost).then(|| self.term())
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn draw(entropy: &dyn Entropy) -> u64 {
    let mut mark = [0; 8];
    entropy.fill(&mut mark);
    u64::from_be_bytes(mark)
}

fn to_wire(start: Start) -> peer::Start {
    peer::Start {
        number: start.number,
        mark: start.mark,
        accepted: 0,
    }
}

fn from_wire(start: peer::Start) -> Start {
    Start {
        number: start.number,
        mark: start.mark,
    }
}
