//! Records the observations of a run: the history to check, and a trace hash that is used to
//! compare two runs.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use sha2::{Digest as _, Sha256};
use test_support::invariants::{
    history::{
        Call, CallTiming, Entry, FailClosedReason, History, Node, Outcome, Revision, Watch,
        WatchItem,
    },
    record::PendingCall,
};

/// The phase of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The cluster is being formed.
    Forming,
    /// Clients send requests while faults are injected.
    Faults,
    /// The faults have ended, and every member must recover.
    Healing,
    /// All members have recovered, and the watchers read up to the final revision.
    Collecting,
    /// Recording is complete.
    Done,
}

/// An action that the fault injector asks the simulated operator to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperatorAction {
    /// Transfers leadership to any eligible node.
    Transfer,
    /// Adds a spare host.
    Add(Node),
    /// Removes a member.
    Remove(Node),
}

/// State shared by all components of a run.
pub struct Record {
    /// The history that the checker verifies.
    pub history: History,
    pub phase: Phase,
    /// Pending operator actions.
    pub pending_actions: VecDeque<OperatorAction>,
    /// Finished operator actions, each with a flag that indicates whether its success was
    /// confirmed.
    pub finished_actions: Vec<(OperatorAction, bool)>,
    /// Subjects with writes that were acknowledged since the gates were last queried.
    pub just_changed: Vec<String>,
    /// Number of clients that are still running.
    pub active_clients: usize,
    /// Nodes that are currently cut off from the quorum.
    pub cut_off: Vec<Node>,
    /// Subject names by subject token.
    pub subjects: BTreeMap<String, String>,
    /// Hosts that were members at the last poll.
    pub members: Vec<Node>,
    /// The revision that all nodes must reach.
    pub goal: Revision,
    /// The highest Raft term observed.
    pub term: u64,
    /// The first alarm that reported diverging node states. The test asserts on this field only
    /// after running the state consistency checker (invariant I8), which gives a more detailed
    /// report.
    pub divergence_alarm: Option<String>,
    /// The time that the members took to recover after the faults ended.
    pub recovery_time: Option<Duration>,
    trace: Sha256,
    verbose: bool,
    now: Duration,
}

/// A shared handle to the record. The whole simulation runs on one thread.
pub type SharedRecord = Rc<RefCell<Record>>;

impl Record {
    /// Creates an empty record. With `verbose`, every observation is also printed.
    pub fn new(verbose: bool) -> SharedRecord {
        Rc::new(RefCell::new(Self {
            history: History::default(),
            phase: Phase::Forming,
            pending_actions: VecDeque::new(),
            finished_actions: Vec::new(),
            just_changed: Vec::new(),
            active_clients: 0,
            cut_off: Vec::new(),
            subjects: BTreeMap::new(),
            members: Vec::new(),
            goal: 0,
            term: 0,
            divergence_alarm: None,
            recovery_time: None,
            trace: Sha256::new(),
            verbose,
            now: Duration::ZERO,
        }))
    }

    /// Adds an observation to the trace.
    pub fn note(&mut self, message: impl Display) {
        let now = turmoil::sim_elapsed().unwrap_or(self.now);
        let line = format!("{:>10.3} {message}\n", now.as_secs_f64());
        if self.verbose {
            eprint!("{line}");
        }
        self.trace.update(line);
    }

    /// Sets the timestamp for observations made between simulation steps.
    pub fn set_now(&mut self, now: Duration) {
        self.now = now;
    }

    /// Returns the hash of all observations.
    pub fn trace(&self) -> String {
        hex::encode(self.trace.clone().finalize())
    }

    /// Records the start of a call.
    pub fn begin(&mut self, client: usize, node: Node, call: Call) -> PendingCall {
        self.note(format_args!("client {client} calls node {node}: {call}"));
        self.history.begin(client, node, call)
    }

    /// Records the outcome of a call.
    pub fn end(&mut self, client: usize, begun: PendingCall, outcome: Outcome, waited: CallTiming) {
        self.note(format_args!("client {client} received {outcome}"));
        self.raise_goal(outcome.revision());
        self.history.end(begun, outcome, Some(waited));
    }

    /// Raises `goal`, the revision that all nodes must reach, to at least `revision`. Has no effect
    /// once the run is in the `Collecting` phase.
    pub fn raise_goal(&mut self, revision: Option<Revision>) {
        if self.phase < Phase::Collecting {
            self.goal = self.goal.max(revision.unwrap_or(0));
        }
    }

    /// Returns the last revision to check, or `None` if it is not yet known.
    ///
    /// The journals may contain later revisions, because a write with an unknown outcome can still
    /// commit while the journals are being read.
    pub fn checked_up_to(&self) -> Option<Revision> {
        (self.phase >= Phase::Collecting).then_some(self.goal)
    }

    /// Records the start of a fault and returns its index.
    pub fn fault(&mut self, kind: &'static str, detail: impl Display) -> usize {
        self.note(format_args!("fault {kind}: {detail}"));
        self.history.fault(kind)
    }

    /// Records the end of a fault.
    pub fn end_fault(&mut self, kind: &'static str, fault: usize) {
        self.note(format_args!("fault {kind} ended"));
        self.history.healed(fault);
    }

    /// Records that a node is cut off from the quorum.
    pub fn mark_cut_off(&mut self, node: Node) -> usize {
        self.note(format_args!("node {node} is cut off from the quorum"));
        self.cut_off.push(node);
        self.history.begin_fail_closed(node, FailClosedReason::NoQuorum)
    }

    /// Records that a node may be able to reach a quorum again.
    pub fn mark_reconnected(&mut self, node: Node, closure: usize) {
        self.note(format_args!("node {node} may reach a quorum again"));
        self.cut_off.retain(|other| *other != node);
        self.history.end_fail_closed(closure);
    }

    /// Registers a watcher and returns its index.
    pub fn watch(&mut self, filter: test_support::invariants::history::Filter) -> usize {
        self.history.watches.push(Watch { filter, seen: Vec::new(), reaches: 0 });
        self.history.watches.len() - 1
    }

    /// Records an observation by a watcher.
    pub fn seen(&mut self, watch: usize, seen: WatchItem) {
        self.note(format_args!("watch {watch}: {}", DisplaySeen(&seen)));
        self.raise_goal(match &seen {
            WatchItem::Event(entry) => Some(entry.revision),
            WatchItem::Heartbeat(revision) => Some(*revision),
            WatchItem::Subscribed { .. } | WatchItem::EarliestAvailable(_) => None,
        });
        self.history.watches[watch].seen.push(seen);
    }
}

/// Formats a watcher's observation for the trace.
struct DisplaySeen<'a>(&'a WatchItem);

impl Display for DisplaySeen<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            WatchItem::Event(Entry { revision, event_id, .. }) => {
                write!(f, "event {event_id} at {revision}")
            }
            other => write!(f, "{other:?}"),
        }
    }
}
