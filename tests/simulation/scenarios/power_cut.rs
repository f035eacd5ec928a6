//! All nodes lose power right after acknowledging a write. The first successful check after the
//! restart must reflect that write.
//!
//! This detects a bug in which the former leader resumes leadership with a stale commit index.

use std::time::Duration;

use refrain::proto::v1::Decision;
use tokio::time::sleep;

use super::harness::{check, opt_out, run_scenario, wait_for_decision};
use crate::operator::form;

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn acknowledged_write_is_visible_right_after_power_cut() {
    run_scenario(11, 3, None, |control| async move {
        form(3).await;
        for round in 0..8 {
            // Slow down syncs so that any write acknowledged before its sync would be lost.
            control
                .with_sim(|_, hosts| {
                    let slow = (Duration::from_millis(40), Duration::from_millis(60));
                    for host in hosts.iter() {
                        host.machine().disk.set_sync_latency(slow);
                    }
                })
                .await;
            let subject = format!("s{round}");
            assert_eq!(wait_for_decision(round % 3, &subject).await, Decision::Allow);
            opt_out(round % 3, &subject).await;
            control
                .with_sim(|sim, hosts| {
                    for host in hosts {
                        host.crash(sim, Duration::MAX, true);
                    }
                })
                .await;
            for node in 0..3 {
                control.restart((round + node) % 3).await;
            }
            // Immediately after the restart, every check must either fail or return DENY.
            for _ in 0..60 {
                for node in 0..3 {
                    if let Ok(decision) = check(node, &subject).await {
                        assert_eq!(decision, Decision::Deny, "node {node}, round {round}");
                    }
                }
                sleep(Duration::from_millis(5)).await;
            }
            for node in 0..3 {
                assert_eq!(wait_for_decision(node, &subject).await, Decision::Deny);
            }
        }
    });
}
