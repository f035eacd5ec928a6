//! A builder for scripted histories of a three-node cluster.

use crate::invariants::check_invariants;
use crate::invariants::history::{
    Call, Change, Entry, History, Journal, Key, Node, Outcome, Revision, Rule,
};
use crate::invariants::record::PendingCall;

/// A history under construction.
pub struct HistoryBuilder(pub History);

/// The purposes in every test history. `p` and its child `p.q` allow by default, `d` denies by
/// default, and `e` is essential.
pub const PURPOSES: [(&str, Rule); 4] = [
    ("p", Rule::DefaultAllow),
    ("p.q", Rule::DefaultAllow),
    ("d", Rule::DefaultDeny),
    ("e", Rule::Essential),
];

/// Returns an empty history.
pub fn blank() -> History {
    let journals = (0..3).map(|node| Journal { node, entries: Vec::new() });
    History {
        rules: PURPOSES.map(|(name, rule)| (name.to_owned(), rule)).into(),
        journals: journals.collect(),
        ..History::default()
    }
}

/// Returns the event that the write `call` would produce at `revision`.
pub fn event(revision: Revision, call: &Call) -> Entry {
    let Call::Set { changes, .. } = call else {
        panic!("{call} does not produce an event");
    };
    Entry {
        revision,
        event_id: format!("e{revision}"),
        namespace: Some("n".to_owned()),
        purposes: changes.keys().map(|key| key.purpose.clone()).collect(),
        changes: changes.clone(),
        request_id: None,
        rewritten: false,
    }
}

/// Parses a key of the form `token/purpose`.
pub fn key(at: &str) -> Key {
    let (token, purpose) = at.split_once('/').unwrap();
    Key::new("n", token, purpose)
}

pub fn done(revision: Revision) -> Outcome {
    Outcome::Done { revision, event_id: format!("e{revision}"), changed: true }
}

pub fn unchanged(revision: Revision) -> Outcome {
    Outcome::Done { revision, event_id: format!("e{revision}"), changed: false }
}

impl HistoryBuilder {
    pub fn new() -> Self {
        Self(blank())
    }

    /// Creates an opt-out with a new request ID.
    pub fn opt_out(&self, at: &str) -> Call {
        let id = format!("r{}", self.0.operations.len());
        Call::set(id, Change::OptOut, [key(at)])
    }

    /// Creates an opt-in with a new request ID.
    pub fn opt_in(&self, at: &str) -> Call {
        let id = format!("r{}", self.0.operations.len());
        Call::set(id, Change::OptIn, [key(at)])
    }

    /// Records the start of a call to `node`.
    pub fn begin(&mut self, node: Node, call: &Call) -> PendingCall {
        self.0.begin(node, node, call.clone())
    }

    /// Records the outcome of a call.
    pub fn end(&mut self, begun: PendingCall, outcome: Outcome) {
        self.0.end(begun, outcome, None);
    }

    /// Records a complete call, with no other call starting or ending in between.
    pub fn call(&mut self, node: Node, call: &Call, outcome: Outcome) {
        let begun = self.begin(node, call);
        self.end(begun, outcome);
    }

    /// Appends the event for `call` to every journal.
    pub fn commit(&mut self, call: &Call) -> Revision {
        let revision = self.0.journal().len() as Revision + 1;
        for journal in &mut self.0.journals {
            journal.entries.push(event(revision, call));
        }
        revision
    }

    /// Commits a write and records its acknowledgment.
    pub fn set(&mut self, call: &Call) -> Revision {
        let revision = self.commit(call);
        self.call(0, call, done(revision));
        revision
    }

    /// Records a complete check and its decision.
    pub fn check(&mut self, node: Node, at: &str, allow: bool, revision: Revision) {
        let call = Call::check(&key(at));
        self.call(node, &call, Outcome::Decided { allow, revision });
    }

    /// Asserts that no invariant is violated and that the whole history was checked.
    #[track_caller]
    pub fn assert_valid(&self) {
        let report = check_invariants(&self.0);
        report.assert_holds();
        assert_eq!(report.gave_up(), 0, "{report}");
    }

    /// Asserts that exactly the `expected` invariants are violated.
    #[track_caller]
    pub fn assert_violates(&self, expected: &[&str]) {
        let report = check_invariants(&self.0);
        assert_eq!(report.violated(), expected, "{report}");
    }
}
