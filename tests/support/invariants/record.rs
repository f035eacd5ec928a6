//! Methods for recording a history during a run. Every record gets its own tick.

use super::history::{
    Call, CallTiming, FailClosedReason, FailClosedWindow, Fault, History, Node, Operation, Outcome,
    Tick,
};

/// A handle to a call in progress.
#[derive(Debug, Clone, Copy)]
#[must_use = "the outcome of the call must be recorded"]
pub struct PendingCall(usize);

impl PendingCall {
    /// Returns the call's index in `History::operations`.
    pub fn index(self) -> usize {
        self.0
    }
}

impl History {
    /// Advances the logical clock and returns the new tick.
    pub fn tick(&mut self) -> Tick {
        self.ticks += 1;
        self.ticks
    }

    /// Records the start of a call. Call this before sending the request. The outcome is unknown
    /// until `end` is called.
    pub fn begin(&mut self, client: usize, node: Node, call: Call) -> PendingCall {
        let begun = self.tick();
        self.operations.push(Operation {
            client,
            node,
            begun,
            ended: None,
            call,
            outcome: Outcome::Unknown,
            timing: None,
        });
        PendingCall(self.operations.len() - 1)
    }

    /// Records the outcome of a call. Call this after receiving the response.
    pub fn end(&mut self, begun: PendingCall, outcome: Outcome, timing: Option<CallTiming>) {
        let ended = self.tick();
        let operation = &mut self.operations[begun.0];
        operation.ended = Some(ended);
        operation.outcome = outcome;
        operation.timing = timing;
    }

    /// Records that a gate allowed a check at the current tick.
    pub fn gate_allows(&mut self, gate: Node, call: Call) {
        let begun = self.begin(gate, gate, call);
        self.end(begun, Outcome::Decided { allow: true, revision: 0 }, None);
        self.at_gates.extend(self.operations.pop());
    }

    /// Records the start of a fault and returns the index to pass to [`History::healed`].
    pub fn fault(&mut self, kind: &'static str) -> usize {
        let from = self.tick();
        let until = None;
        self.faults.push(Fault { kind, from, until });
        self.faults.len() - 1
    }

    /// Records that a fault was healed.
    pub fn healed(&mut self, fault: usize) {
        self.faults[fault].until = Some(self.tick());
    }

    /// Records that `node` must fail closed from now on, and returns the index to pass to
    /// [`History::end_fail_closed`]. Call this only once the condition is certain.
    pub fn begin_fail_closed(&mut self, node: Node, reason: FailClosedReason) -> usize {
        let from = self.tick();
        self.fail_closed_windows.push(FailClosedWindow { node, reason, from, until: None });
        self.fail_closed_windows.len() - 1
    }

    /// Ends a fail-closed window. Call this before healing the fault, so that the node cannot
    /// recover while the window is still open.
    pub fn end_fail_closed(&mut self, window: usize) {
        self.fail_closed_windows[window].until = Some(self.tick());
    }
}
