//! If only the leader has synced an entry, the write is not acknowledged, no matter how long the
//! followers take to sync.

use std::time::Duration;

use test_support::invariants::history::Change;
use tokio::time::sleep;

use super::harness::{check, find_leader, id, others, run_scenario, set, wait_for_decision};
use crate::operator::form;

#[test]
fn write_is_not_acknowledged_before_quorum_syncs() {
    run_scenario(31, 3, None, |control| async move {
        form(3).await;
        let initial_leader = find_leader(0).await;
        let hour = Duration::from_secs(3_600);
        for other in others(initial_leader) {
            control
                .with_sim(move |_, hosts| {
                    hosts[other].machine().disk.set_sync_latency((hour, hour));
                })
                .await;
        }
        // No write can be acknowledged now, not even a no-op.
        let result = set(initial_leader, &id("lost"), Change::OptOut, "s1").await;
        assert!(result.is_err(), "{result:?}");
        // Only the leader has synced the entry. Crash all nodes, so that the followers lose their
        // unsynced copies.
        control
            .with_sim(|sim, hosts| {
                for host in hosts {
                    host.crash(sim, Duration::MAX, true);
                }
            })
            .await;
        for other in others(initial_leader) {
            control.restart(other).await;
        }
        let without = wait_for_decision(others(initial_leader)[0], "s1").await;
        control.restart(initial_leader).await;
        sleep(Duration::from_secs(5)).await;
        // The old leader has rejoined with its uncommitted entry. Every node must still return the
        // same decision as when the old leader was down.
        for node in 0..3 {
            assert_eq!(check(node, "s1").await.unwrap(), without, "node {node}");
        }
    });
}
