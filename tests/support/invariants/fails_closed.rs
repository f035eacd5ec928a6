//! Invariant I6: nodes fail closed. A node never returns ALLOW without a quorum, during startup,
//! with a failed disk or after the deadline. It must still respond in time.
//!
//! A partitioned node must give up either consistency or availability (Gilbert and Lynch, "Brewer's
//! Conjecture and the Feasibility of Consistent, Available, Partition-Tolerant Web Services",
//! 2002). Refrain always gives up availability.
//!
//! The checker does not rely on the node's own view: the harness records the partitions, and the
//! client records the responses. A client-side timeout is not a response.

use super::history::{FailClosedReason, FailClosedWindow, History, Operation, Outcome, Tick};
use super::verdict::Findings;

/// A node's response rate is checked only if the node received at least this many calls during a
/// fail-closed window.
const MIN_CALLS: usize = 4;

/// Checks I6.
pub fn check(history: &History) -> Findings {
    let mut findings = Findings::default();
    for operation in &history.operations {
        let closed = history.fail_closed_windows.iter().find(|window| within(operation, window));
        let allows = matches!(operation.outcome, Outcome::Decided { allow: true, .. });
        let acknowledges = matches!(operation.outcome, Outcome::Done { .. });
        if let Some(window) = closed {
            let reason = window.reason;
            if allows {
                findings.violation(
                    format!("returned ALLOW while it had to fail closed ({reason:?})"),
                    [operation],
                );
            }
            if acknowledges && reason == FailClosedReason::NoQuorum {
                findings.violation("acknowledged a write without a quorum", [operation]);
            }
        }
        if let Some(waited) = operation.timing
            && waited.elapsed > waited.deadline + history.grace
        {
            let (took, deadline) = (waited.elapsed, waited.deadline);
            let verb = if allows { "allows" } else { "answers" };
            findings.violation(
                format!("the node {verb} after {took:?}, past the deadline of {deadline:?}"),
                [operation],
            );
        }
    }
    for window in &history.fail_closed_windows {
        check_responsiveness(history, window, &mut findings);
    }
    findings
}

/// Checks that a node responds to at least half of the calls while it is failing closed. The
/// remaining calls may time out if the machine is overloaded.
fn check_responsiveness(history: &History, window: &FailClosedWindow, findings: &mut Findings) {
    // A node exits after a disk failure, so it cannot respond.
    if window.reason == FailClosedReason::BrokenDisk {
        return;
    }
    let calls = history.operations.iter().filter(|operation| within(operation, window));
    let calls: Vec<_> = calls.filter(|operation| operation.timing.is_some()).collect();
    let unanswered =
        calls.iter().filter(|operation| operation.timing.is_some_and(|waited| !waited.by_node));
    let unanswered: Vec<&Operation> = unanswered.copied().collect();
    if calls.len() >= MIN_CALLS && unanswered.len() * 2 > calls.len() {
        let (total, reason) = (calls.len(), window.reason);
        findings.violation(
            format!(
                "did not respond to most of {total} calls while it had to fail closed ({reason:?})"
            ),
            unanswered,
        );
    }
}

/// Returns whether `operation` was sent to `window.node` and ran entirely within `window`.
pub fn within(operation: &Operation, window: &FailClosedWindow) -> bool {
    let until = window.until.unwrap_or(Tick::MAX);
    operation.node == window.node
        && operation.begun >= window.from
        && operation.ended.is_some_and(|ended| ended <= until)
}
