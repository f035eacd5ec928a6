//! A seeded random workload of appends, votes, truncations, snapshots, purges, key changes and
//! restarts. All of its disk operations are recorded.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tempfile::TempDir;
use zeroize::Zeroizing;

use super::node::{Node, NodeState, entry, waiter};
use super::trace::{DiskStep, Recorder, Trace};
use crate::{
    data_dir::DataDir,
    files::Files,
    identity::Identity,
    log::{Done, Log as _},
    secrets::STAMPS,
};

/// Number of random operations in a workload, excluding the initial setup.
const OPERATIONS: usize = 60;

/// The disk steps and logical operations recorded during one run.
pub struct Workload {
    pub steps: Vec<DiskStep>,
    pub history: History,
}

/// The operations in submission order. Acknowledged operations must survive a crash, while later
/// ones may or may not.
#[derive(Default)]
pub struct History {
    ops: Vec<Op>,
}

#[derive(Clone, Debug)]
enum Op {
    Identity(Identity),
    Vote(Bytes),
    Secrets(Vec<u8>),
    /// Appends entries with these terms.
    Append(Vec<u64>),
    /// Truncates the log to this many entries.
    Truncate(usize),
}

impl Op {
    fn apply(&self, state: &mut NodeState) {
        match self {
            Self::Identity(identity) => state.identity = Some(*identity),
            Self::Vote(vote) => state.vote = Some(vote.clone()),
            Self::Secrets(secrets) => state.secrets.clone_from(secrets),
            Self::Append(terms) => state.terms.extend(terms),
            Self::Truncate(remaining) => state.terms.truncate(*remaining),
        }
    }

    /// Returns whether `found` can result from applying this operation to `before`, either fully or
    /// partially.
    fn is_intermediate_state(&self, before: &NodeState, found: &NodeState) -> bool {
        let mut after = before.clone();
        self.apply(&mut after);
        let lengths =
            before.terms.len().min(after.terms.len())..=before.terms.len().max(after.terms.len());
        let longer = if after.terms.len() > before.terms.len() {
            after.terms.clone()
        } else {
            before.terms.clone()
        };
        let same = |state: &NodeState| {
            let actual = (&found.identity, &found.vote, &found.secrets);
            actual == (&state.identity, &state.vote, &state.secrets)
        };
        same(&after) && lengths.contains(&found.terms.len()) && longer.starts_with(&found.terms)
    }
}

impl History {
    /// Checks that `found` is a valid state after a crash in which the first `acked` operations had
    /// been acknowledged.
    pub fn allows(&self, acked: usize, found: &NodeState) -> Result<(), String> {
        let mut state = NodeState::default();
        for op in &self.ops[..acked] {
            op.apply(&mut state);
        }
        let acknowledged = state.clone();
        if state == *found {
            return Ok(());
        }
        for op in &self.ops[acked..] {
            if op.is_intermediate_state(&state, found) {
                return Ok(());
            }
            op.apply(&mut state);
        }
        Err(format!(
            "{acked} operations were acknowledged, resulting in {} entries and {:?}, but recovery \
             found {} entries and {:?}",
            acknowledged.terms.len(),
            (acknowledged.identity, acknowledged.vote, acknowledged.secrets),
            found.terms.len(),
            (&found.identity, &found.vote, &found.secrets),
        ))
    }

    /// Like `allows`, but for a log that was corrupted in addition to the crash.
    ///
    /// If no write was acknowledged after a truncation, corruption can make the truncated entries
    /// reappear. This is allowed, because those entries were never committed and the next leader
    /// will truncate them again.
    pub fn allows_damaged(&self, acked: usize, found: &NodeState) -> Result<(), String> {
        let mut state = NodeState::default();
        for op in &self.ops[..acked] {
            op.apply(&mut state);
        }
        let mut states = vec![state.clone()];
        for op in &self.ops[acked..] {
            op.apply(&mut state);
            states.push(state.clone());
        }
        let has_acked_entries = found.terms.starts_with(&states[0].terms);
        let is_known = states.into_iter().any(|mut state| {
            state.terms.clone_from(&found.terms);
            state == *found
        });
        if has_acked_entries && is_known {
            return Ok(());
        }
        self.allows(acked, found)
    }
}

/// Creates a temporary directory, in `/dev/shm` if possible. The tests open thousands of states and
/// do not depend on the underlying file system.
pub fn new_temp_dir() -> TempDir {
    let memory = Path::new("/dev/shm");
    let in_memory = memory.is_dir().then(|| tempfile::tempdir_in(memory).ok());
    in_memory.flatten().unwrap_or_else(|| tempfile::tempdir().unwrap())
}

/// Runs and records the workload for `seed`.
pub fn run(seed: u64) -> Workload {
    let dir = new_temp_dir();
    let trace = Trace::new(dir.path());
    let mut driver = Driver::begin(dir.path(), trace.clone(), StdRng::seed_from_u64(seed));
    for operation in 0..OPERATIONS {
        // The first workload never uses the ring. The others switch to it after a few operations.
        if seed > 0 && operation >= 5 {
            driver.node().log.enable_ring();
        }
        driver.random_operation();
    }
    driver.wait();
    let history = driver.history;
    drop(driver.node);
    Workload { steps: trace.take(), history }
}

struct Driver<'a> {
    root: &'a Path,
    trace: Trace,
    rng: StdRng,
    history: History,
    node: Option<Node>,
    waits: Vec<Box<dyn FnOnce()>>,
    /// Number of applied entries. They are committed and are never truncated.
    applied: u64,
    /// The index up to which the log has been purged.
    purged: u64,
    term: u64,
}

impl<'a> Driver<'a> {
    fn begin(root: &'a Path, trace: Trace, rng: StdRng) -> Self {
        let mut driver = Self {
            root,
            trace,
            rng,
            history: History::default(),
            node: None,
            waits: Vec::new(),
            applied: 0,
            purged: 0,
            term: 1,
        };
        driver.open();
        let mut identity = Identity { node_id: 42, cluster_id: None, format: 1 };
        driver.identity(identity);
        driver.vote();
        driver.append();
        identity.cluster_id = Some([9; 16]);
        driver.identity(identity);
        driver
    }

    fn node(&mut self) -> &mut Node {
        self.node.as_mut().unwrap()
    }

    /// Simulates a process start or restart, which preserves unsynced data in the page cache.
    fn open(&mut self) {
        drop(self.node.take());
        let dir = DataDir::open(self.root).unwrap();
        let files: Arc<dyn Files> = Arc::new(Recorder::new(dir, self.trace.clone()));
        let node = Node::open(files, self.root, Some(&self.trace)).unwrap();
        node.replay(self.applied).unwrap();
        let mut state = NodeState::default();
        self.history.ops.iter().for_each(|op| op.apply(&mut state));
        assert!(node.state == state, "a clean restart must not lose data");
        self.node = Some(node);
    }

    fn random_operation(&mut self) {
        match self.rng.random_range(0..20) {
            0 => {
                self.wait();
                self.open();
            }
            1..3 => self.truncate(),
            3 => self.vote(),
            4 => self.secrets(),
            5..8 => self.snapshot(),
            8..10 => self.wait(),
            _ => self.append(),
        }
    }

    /// Records an operation in the history and returns the callback that acknowledges it.
    fn begin_op(&mut self, op: Op) -> Done {
        op.apply(&mut self.node().state);
        self.history.ops.push(op);
        let (notify, wait) = waiter();
        let trace = self.trace.clone();
        self.waits.push(Box::new(wait));
        Box::new(move |result| {
            trace.record_ack();
            notify(result);
        })
    }

    /// Waits for all pending operations, then applies a random prefix of the durable entries.
    fn wait(&mut self) {
        self.waits.drain(..).for_each(|wait| wait());
        let end = self.node().state.terms.len() as u64;
        let uncommitted = self.rng.random_range(0..20);
        self.applied = self.applied.max(end.saturating_sub(uncommitted));
        let applied = self.applied;
        self.node().replay(applied).unwrap();
    }

    fn identity(&mut self, identity: Identity) {
        self.wait();
        let done = self.begin_op(Op::Identity(identity));
        identity.save(&*self.node().files).unwrap();
        done(Ok(()));
    }

    fn secrets(&mut self) {
        self.wait();
        let secrets: Vec<u8> =
            (0..self.rng.random_range(1..3)).map(|_| self.rng.random()).collect();
        let done = self.begin_op(Op::Secrets(secrets.clone()));
        let secrets: Vec<_> = secrets.iter().map(|byte| Zeroizing::new([*byte; 32])).collect();
        STAMPS.save(&*self.node().files, &secrets).unwrap();
        done(Ok(()));
    }

    fn vote(&mut self) {
        self.term += 1;
        let vote = Bytes::from(format!("vote of term {}", self.term));
        let done = self.begin_op(Op::Vote(vote.clone()));
        self.node().log.save_vote(vote, done);
    }

    fn append(&mut self) {
        for _ in 0..self.rng.random_range(1..4) {
            let count = self.rng.random_range(1..30);
            let term = self.term;
            let next = self.node().state.terms.len() as u64;
            let done = self.begin_op(Op::Append(vec![term; count]));
            let entries = (next..next + count as u64).map(|index| entry(term, index)).collect();
            self.node().log.append(entries, done).unwrap();
        }
    }

    fn truncate(&mut self) {
        self.append();
        if self.rng.random() {
            // Sometimes restart first. A restart moves the high-water mark to the end of the log,
            // which forces the truncation to lower the mark.
            self.wait();
            self.open();
        }
        let (applied, end) = (self.applied, self.node().state.terms.len() as u64);
        if applied == 0 || applied == end {
            return;
        }
        let remaining = self.rng.random_range(applied..end);
        let done = self.begin_op(Op::Truncate(usize::try_from(remaining).unwrap()));
        self.node().log.truncate_after(Some(remaining - 1), done);
        // A truncation implies a new leader, so advance the term.
        self.vote();
    }

    /// Publishes a snapshot while appends are in flight, then purges some of the entries that it
    /// covers.
    fn snapshot(&mut self) {
        if self.applied == self.purged {
            return;
        }
        self.append();
        let (applied, purged) = (self.applied, self.purged);
        let upto = self.rng.random_range(purged..applied);
        self.node().snapshot(applied);
        self.wait();
        self.node().purge(upto);
        self.purged = upto;
    }
}
