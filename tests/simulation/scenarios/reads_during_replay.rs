//! Reads on a restarted node wait or fail until the node has applied the entries that it missed.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};
use std::time::Duration;

use refrain::proto::v1::Decision;
use test_support::{invariants::history::Outcome, workload::calls};
use tokio::time::Instant;

use super::harness::{TIMEOUT, find_leader, opt_out, others, run_scenario, wait_for_decision};
use crate::operator::form;
use crate::world::channel;

/// Sends a check with a short deadline. Returns whether it was allowed, or the error reason.
async fn quick_check(node: usize, subject: &str) -> Result<bool, String> {
    let deadline = Duration::from_millis(100);
    let subject = [subject.to_owned()];
    match calls::check(channel(node), deadline, &subject, "analytics").await {
        Ok(Outcome::Decided { allow, .. }) => Ok(allow),
        Ok(other) => panic!("{other:?}"),
        Err(status) => Err(calls::reason(&status)),
    }
}

/// Runs the scenario with one seed and returns the number of `REPLAYING` errors.
fn count_replaying_errors(seed: u64) -> usize {
    let count = Arc::new(AtomicUsize::new(0));
    let shared_count = Arc::clone(&count);
    run_scenario(seed, 3, None, |control| async move {
        form(3).await;
        let initial_leader = find_leader(0).await;
        let behind = others(initial_leader)[0];
        let missed: Vec<_> = (0..40).map(|n| format!("s{n}")).collect();
        for subject in &missed {
            assert_eq!(wait_for_decision(behind, subject).await, Decision::Allow);
        }
        control.crash(behind).await;
        for subject in &missed {
            opt_out(initial_leader, subject).await;
        }
        // Restart with a slow disk, so that the node receives the leader's commit index long before
        // it has caught up to that index.
        control.restart_slow(behind, Duration::from_secs(1)).await;
        let (mut replaying, mut lagging) = (0, true);
        let started = Instant::now();
        while lagging {
            assert!(started.elapsed() < TIMEOUT, "the node did not catch up in time");
            lagging = false;
            for subject in missed.iter().step_by(13) {
                match quick_check(behind, subject).await {
                    Ok(allow) => assert!(!allow, "{subject} was allowed based on stale state"),
                    Err(reason) => {
                        replaying += usize::from(reason == "REPLAYING");
                        lagging = true;
                    }
                }
            }
        }
        shared_count.store(replaying, Ordering::Relaxed);
    });
    count.load(Ordering::Relaxed)
}

#[test]
fn replaying_node_serves_no_stale_reads() {
    // Catch-up time depends on the seed, so use several seeds. Each run also asserts that no stale
    // result is returned.
    let replaying: usize = (121..125).map(count_replaying_errors).sum();
    assert!(replaying > 0, "no check was rejected with REPLAYING while the node was catching up");
}
