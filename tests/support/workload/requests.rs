//! Random checks and writes, and their representation in the history.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use tokio::time::timeout;
use tonic::Status;

use super::calls::NAMESPACE;
use crate::invariants::history::{Call, Change, Key, Outcome};

/// Number of subjects that all clients share at any one time.
pub const SUBJECTS: usize = 8;
/// Purposes that all clients share: a small hierarchy and its root, `*`.
pub const PURPOSES: [&str; 4] = ["analytics", "marketing", "marketing.email", "*"];

/// The subjects and purpose of a check.
pub type CheckQuery = (Vec<String>, String);

pub fn random_check(random: &mut StdRng, subject: impl Fn(usize) -> String) -> CheckQuery {
    // Only subjects 0 and 1 ever appear in the same check request. This lets the checker verify the
    // history of every other subject independently.
    let subjects = if random.random_bool(0.1) {
        vec![subject(0), subject(1)]
    } else {
        vec![subject(random.random_range(0..SUBJECTS))]
    };
    (subjects, PURPOSES[random.random_range(0..3)].to_owned())
}

/// Returns a random opt-out or opt-in with one or two purposes.
pub fn change(random: &mut StdRng) -> (Change, Vec<String>) {
    let change = if random.random_bool(0.55) { Change::OptOut } else { Change::OptIn };
    let mut purpose = || PURPOSES[random.random_range(0..PURPOSES.len())].to_owned();
    let mut purposes = vec![purpose()];
    let other = purpose();
    if random.random_bool(0.2) && other != purposes[0] {
        purposes.push(other);
    }
    (change, purposes)
}

/// Builds the `Call` that represents a write in the history.
pub fn set(id: &str, change: Change, subject: &str, purposes: &[String]) -> Call {
    let keys = purposes.iter();
    let keys = keys.map(|purpose| Key::new(NAMESPACE, subject, purpose));
    Call::set(id, change, keys)
}

/// Builds the `Call` that represents a check in the history.
pub fn check((subjects, purpose): &CheckQuery) -> Call {
    Call::Check {
        namespace: NAMESPACE.to_owned(),
        tokens: subjects.clone(),
        purpose: purpose.clone(),
    }
}

/// Builds the `Call` that represents a preferences query in the history.
pub fn preferences(subject: &str) -> Call {
    Call::Preferences { namespace: NAMESPACE.to_owned(), tokens: vec![subject.to_owned()] }
}

/// Awaits an RPC and asserts that it returns `count` outcomes. The deadline includes the time to
/// connect, and late responses are discarded.
pub async fn await_outcomes(
    count: usize,
    deadline: Duration,
    rpc: impl Future<Output = Result<Vec<Outcome>, Status>>,
) -> Result<Vec<Outcome>, Status> {
    let result = timeout(deadline, rpc).await;
    let result = result
        .unwrap_or_else(|_| Err(Status::deadline_exceeded("no response before the deadline")));
    result.inspect(|outcomes| {
        assert_eq!(outcomes.len(), count, "expected one outcome per operation");
    })
}
