//! The history and coordination state shared by the tasks of a run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use test_support::invariants::{
    history::{
        Call, CallTiming, FailClosedReason, Filter, History, Node, Outcome, Revision, Watch,
        WatchItem,
    },
    record::PendingCall,
};

/// The phase of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Clients send requests while faults are injected.
    Faults,
    /// All faults are healed and the clients stop.
    Healing,
    /// All members have caught up, and the watchers finish.
    Collecting,
}

/// State shared by the clients, the watchers and the fault injector.
pub struct Record {
    /// The history to check.
    pub history: History,
    pub phase: Phase,
    /// Client address of each node, or `None` while the node is down.
    pub addresses: Vec<Option<String>>,
    /// The current cluster members.
    pub members: Vec<Node>,
    /// Nodes that must currently fail closed.
    pub closed: Vec<Node>,
    /// Whether the burst writers are active.
    pub burst: bool,
    /// Subject names by subject token.
    pub subjects: BTreeMap<String, String>,
    /// Identifies the set of subjects that the clients currently use. The set is replaced
    /// periodically, to keep each subject's history short enough for the linearizability checker.
    pub generation: usize,
    /// The revision that all members and watchers must reach.
    pub goal: Revision,
    /// The longest interval without an acknowledged write.
    pub longest_pause: Duration,
    acknowledged_at: Instant,
    error_counts: BTreeMap<String, usize>,
}

/// A shared handle to the `Record`.
#[derive(Clone)]
pub struct SharedRecord(Arc<Mutex<Record>>);

impl SharedRecord {
    /// Creates an empty record for `nodes` nodes.
    pub fn new(nodes: usize) -> Self {
        Self(Arc::new(Mutex::new(Record {
            history: History::default(),
            phase: Phase::Faults,
            addresses: vec![None; nodes],
            members: Vec::new(),
            closed: Vec::new(),
            burst: false,
            subjects: BTreeMap::new(),
            generation: 0,
            goal: 0,
            longest_pause: Duration::ZERO,
            acknowledged_at: Instant::now(),
            error_counts: BTreeMap::new(),
        })))
    }

    /// Locks the record. The guard must not be held across an await. Poisoning is ignored, so that
    /// the other tasks can finish after one panics.
    pub fn lock(&self) -> MutexGuard<'_, Record> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Record {
    /// Records the start of a call.
    pub fn begin(&mut self, client: usize, node: Node, call: Call) -> PendingCall {
        self.history.begin(client, node, call)
    }

    /// Records the outcome of a call.
    pub fn end(&mut self, begun: PendingCall, outcome: Outcome, waited: CallTiming) {
        if matches!(outcome, Outcome::Done { .. }) {
            self.longest_pause = self.longest_pause.max(self.acknowledged_at.elapsed());
            self.acknowledged_at = Instant::now();
        }
        self.observe_revision(outcome.revision());
        self.history.end(begun, outcome, Some(waited));
    }

    /// Counts an error by its reason.
    pub fn count_error(&mut self, reason: String) {
        *self.error_counts.entry(reason).or_default() += 1;
    }

    /// Returns the number of failed calls for each error reason.
    pub fn reasons(&self) -> &BTreeMap<String, usize> {
        &self.error_counts
    }

    /// Raises the target revision (`goal`) to at least `revision`. Has no effect once the run is in
    /// the `Collecting` phase.
    pub fn observe_revision(&mut self, revision: Option<Revision>) {
        if self.phase < Phase::Collecting {
            self.goal = self.goal.max(revision.unwrap_or(0));
        }
    }

    /// Returns the last revision to check, or `None` before the `Collecting` phase.
    ///
    /// This cutoff is needed because a write with an unknown outcome may still commit while the
    /// journals are being read.
    pub fn last_checked_revision(&self) -> Option<Revision> {
        (self.phase >= Phase::Collecting).then_some(self.goal)
    }

    /// Records that `node` must fail closed from now on.
    pub fn begin_fail_closed(&mut self, node: Node, reason: FailClosedReason) -> usize {
        self.closed.push(node);
        self.history.begin_fail_closed(node, reason)
    }

    /// Records that `node` may serve requests again.
    pub fn end_fail_closed(&mut self, node: Node, window: usize) {
        self.closed.retain(|other| *other != node);
        self.history.end_fail_closed(window);
    }

    /// Counts the completed calls to `node` that began after the tick `since`.
    pub fn calls_since(&self, node: Node, since: u64) -> usize {
        let of_node = |operation: &&test_support::invariants::history::Operation| {
            operation.node == node && operation.begun > since && operation.ended.is_some()
        };
        self.history.operations.iter().rev().filter(of_node).count()
    }

    /// Counts the calls that succeeded at or after the tick `since`.
    pub fn responses_since(&self, since: u64) -> usize {
        let responses_since = self.history.operations.iter();
        responses_since
            .filter(|operation| {
                operation.outcome.revision().is_some() && operation.ended >= Some(since)
            })
            .count()
    }

    /// Counts the acknowledged writes.
    pub fn acknowledged(&self) -> usize {
        let done = |outcome: &Outcome| matches!(outcome, Outcome::Done { .. });
        let operations = self.history.operations.iter();
        operations.filter(|operation| done(&operation.outcome)).count()
    }

    /// Registers a watcher and returns its index.
    pub fn watch(&mut self, filter: Filter) -> usize {
        self.history.watches.push(Watch { filter, seen: Vec::new(), reaches: 0 });
        self.history.watches.len() - 1
    }

    /// Records an item that a watcher observed.
    pub fn seen(&mut self, watch: usize, seen: WatchItem) {
        self.observe_revision(match &seen {
            WatchItem::Event(entry) => Some(entry.revision),
            WatchItem::Heartbeat(revision) => Some(*revision),
            WatchItem::Subscribed { .. } | WatchItem::EarliestAvailable(_) => None,
        });
        self.history.watches[watch].seen.push(seen);
    }
}
