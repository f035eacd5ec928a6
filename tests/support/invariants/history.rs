//! The history of a run as plain data, which is the only input to the invariant checkers.
//!
//! A test records operations while it runs (see `record.rs`). At the end, it adds the journals,
//! states and watches that it read from the nodes. Browser signals, overrides and `snapshot`
//! watches are not modeled.

use std::collections::BTreeMap;
use std::time::Duration;

/// A position in the journal, as reported by the nodes.
pub type Revision = u64;
/// A logical timestamp. All clients share one counter, which is incremented each time something is
/// added to the history.
pub type Tick = u64;
/// The index of a node in the cluster.
pub type Node = usize;

/// The key of a preference record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    pub namespace: String,
    /// The subject token, or any other subject name that is used consistently throughout the
    /// history.
    pub token: String,
    /// The purpose, or `*` for all purposes.
    pub purpose: String,
}

/// The preference that a write sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Change {
    OptOut,
    OptIn,
}

/// The preference to set for each key.
pub type Changes = BTreeMap<Key, Change>;

/// A request sent to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    /// A write of opt-outs, opt-ins or both. Each row of an import is a separate write with its own
    /// ID.
    Set {
        /// The idempotency key, shared by all retries of a request.
        request_id: String,
        changes: Changes,
    },
    /// A check of whether processing is allowed.
    Check {
        namespace: String,
        /// The person's subject tokens. The least permissive result wins.
        tokens: Vec<String>,
        purpose: String,
    },
    /// A read of all of a person's preferences.
    Preferences {
        namespace: String,
        /// The person's subject tokens.
        tokens: Vec<String>,
    },
}

/// The result of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The write was acknowledged.
    Done {
        /// The revision of the write's event.
        revision: Revision,
        event_id: String,
        /// `false` if the write was a no-op. The response then refers to the earlier event that
        /// already set the same preference.
        changed: bool,
    },
    /// The check returned a decision.
    Decided {
        /// `true` for ALLOW, `false` for DENY.
        allow: bool,
        /// The revision at which the decision was made.
        revision: Revision,
    },
    /// The read returned the person's preferences.
    Preferences {
        /// The records in effect, each with the revision that set it.
        records: BTreeMap<Key, (Change, Revision)>,
        /// The revision at which the records were read.
        revision: Revision,
    },
    /// An error that guarantees that the call had no effect. Other errors must be recorded as
    /// `Unknown`.
    Failed,
    /// An indeterminate result. The call may have taken effect, or may take effect at any later
    /// time.
    Unknown,
}

/// A call from one client to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// The client that made the call.
    pub client: usize,
    /// The node that the call was sent to.
    pub node: Node,
    /// A tick taken no later than when the request was sent.
    pub begun: Tick,
    /// A logical timestamp taken at or after the arrival of the response, or `None` if the call
    /// never completed.
    pub ended: Option<Tick>,
    pub call: Call,
    pub outcome: Outcome,
    /// The call's latency and deadline, if the run measures time.
    pub timing: Option<CallTiming>,
}

/// The latency and deadline of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CallTiming {
    /// Time from sending the request to receiving the response or error.
    pub elapsed: Duration,
    /// The deadline that the caller set.
    pub deadline: Duration,
    /// Whether the node itself responded, even with an error. `false` after a client-side timeout
    /// or a connection failure.
    pub by_node: bool,
}

/// An event from a journal or a watch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Entry {
    pub revision: Revision,
    pub event_id: String,
    /// The namespace, or `None` for a cluster-wide event.
    pub namespace: Option<String>,
    /// The purposes that the event affects. Administrative events can also affect purposes.
    pub purposes: Vec<String>,
    /// The preferences that the event sets. Empty for administrative events.
    pub changes: Changes,
    /// The ID of the request that produced the event, if known.
    pub request_id: Option<String>,
    /// Whether the cluster generated this event to rewrite an existing opt-out, without a new
    /// request from the person. Rewriting an opt-out does not change its order relative to opt-ins.
    pub rewritten: bool,
}

/// A node's journal at the end of the run, after all acknowledged writes have had time to
/// replicate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Journal {
    pub node: Node,
    /// The events, in the order in which they were read.
    pub entries: Vec<Entry>,
}

/// A watch filter. An empty list matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filter {
    /// The namespaces to match.
    pub namespaces: Vec<String>,
    /// The purposes to match, including their ancestors and descendants.
    pub purposes: Vec<String>,
    /// The subject tokens to match.
    pub tokens: Vec<String>,
}

/// An item in the history of a watcher.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchItem {
    /// The watcher subscribed to a node, either initially or to resume a broken stream.
    Subscribed {
        node: Node,
        /// The first requested revision, which is at least 1.
        from: Revision,
    },
    Event(Entry),
    /// A bookmark: there are no further matching events up to this revision.
    Heartbeat(Revision),
    /// The node rejected the subscription and reported the earliest revision that it still has.
    EarliestAvailable(Revision),
}

/// The history of one watcher across all reconnects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Watch {
    pub filter: Filter,
    /// The observed items, in order.
    pub seen: Vec<WatchItem>,
    /// The revision that the test waited for this watcher to reach before ending the run, or 0 if
    /// the test did not wait for this watcher.
    pub reaches: Revision,
}

/// The hashes that a node reported at one revision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct State {
    pub node: Node,
    pub revision: Revision,
    /// The state hash, in hex.
    pub hash: Option<String>,
    /// The Merkle root of the journal, in hex.
    pub root: Option<String>,
}

/// The decision for a purpose when the person has no recorded preference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    DefaultAllow,
    DefaultDeny,
    /// Always ALLOW, even after an opt-out.
    Essential,
}

/// An injected fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// The kind of fault, such as `partition`.
    pub kind: &'static str,
    /// The tick at which the fault was injected.
    pub from: Tick,
    /// The tick at which the fault was healed, or `None` if it never was.
    pub until: Option<Tick>,
}

/// The reason that a node must fail closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailClosedReason {
    /// The node cannot reach a quorum.
    NoQuorum,
    /// The node has not caught up since it started.
    Starting,
    /// The node's disk has failed.
    BrokenDisk,
}

/// An interval during which a node cannot confirm that its state is current, and must not return
/// ALLOW.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailClosedWindow {
    pub node: Node,
    pub reason: FailClosedReason,
    /// The first tick at which the node definitely had to fail closed.
    pub from: Tick,
    /// The last tick at which the node was definitely required to fail closed, or `None` if the
    /// interval lasted until the end of the history.
    pub until: Option<Tick>,
}

/// Everything recorded during a run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// The registered purposes, which do not change during the run.
    pub rules: BTreeMap<String, Rule>,
    /// All calls made to nodes.
    pub operations: Vec<Operation>,
    /// For each opt-in that was sent without its request ID, a tick by which it had arrived.
    pub arrivals: BTreeMap<String, Tick>,
    /// The checks that gates answered with ALLOW from their local replica. They are verified only
    /// against invariant I2 (no ALLOW after an acknowledged opt-out).
    pub at_gates: Vec<Operation>,
    /// The journals of all nodes that are members at the end.
    pub journals: Vec<Journal>,
    pub watches: Vec<Watch>,
    /// State hashes and journal roots that nodes reported during the run.
    pub states: Vec<State>,
    /// The injected faults.
    pub faults: Vec<Fault>,
    /// The intervals during which nodes had to fail closed.
    pub fail_closed_windows: Vec<FailClosedWindow>,
    /// Tolerance added to each deadline to allow for scheduling delays on the test machine.
    pub grace: Duration,
    /// The last tick issued.
    pub ticks: Tick,
}

impl History {
    /// Returns the longest journal, which serves as the reference for checking responses. The
    /// checker for invariant I8 verifies that the other journals match it.
    pub fn journal(&self) -> &[Entry] {
        let longest = self.journals.iter().max_by_key(|journal| journal.entries.len());
        longest.map_or(&[], |journal| &journal.entries)
    }
}

impl Key {
    pub fn new(namespace: &str, token: &str, purpose: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            token: token.to_owned(),
            purpose: purpose.to_owned(),
        }
    }

    /// Returns the namespace and subject token.
    pub fn subject(&self) -> (&str, &str) {
        (&self.namespace, &self.token)
    }
}

impl Call {
    /// Creates a write that applies the same change to every key.
    pub fn set(
        request_id: impl Into<String>,
        change: Change,
        keys: impl IntoIterator<Item = Key>,
    ) -> Self {
        Self::Set {
            request_id: request_id.into(),
            changes: keys.into_iter().map(|key| (key, change)).collect(),
        }
    }

    /// Creates a check for a single subject token.
    pub fn check(key: &Key) -> Self {
        Self::Check {
            namespace: key.namespace.clone(),
            tokens: vec![key.token.clone()],
            purpose: key.purpose.clone(),
        }
    }
}

impl Outcome {
    /// Returns the revision in the response, if the call succeeded.
    pub fn revision(&self) -> Option<Revision> {
        match self {
            Self::Done { revision, .. }
            | Self::Decided { revision, .. }
            | Self::Preferences { revision, .. } => Some(*revision),
            Self::Failed | Self::Unknown => None,
        }
    }
}

impl Operation {
    /// Returns whether the call ended before `tick`.
    pub fn ended_before(&self, tick: Tick) -> bool {
        self.ended.is_some_and(|ended| ended < tick)
    }
}

impl Entry {
    /// Returns whether two entries describe the same event. The request ID is ignored, because it
    /// is not always known.
    pub fn agrees(&self, other: &Self) -> bool {
        (self.revision, &self.event_id, &self.changes)
            == (other.revision, &other.event_id, &other.changes)
    }
}
