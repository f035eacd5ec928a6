//! The leader takes a new snapshot while the previous one is still being sent to a follower.

use std::time::Duration;

use refrain::proto::v1::Decision;
use tokio::time::sleep;

use super::harness::{
    SNAPSHOT_INSTALLED, assert_converged, find_leader, opt_out, others, run_scenario,
    wait_for_decision,
};
use crate::operator::form;
use crate::world::{LATENCY, name};

#[test]
fn outdated_snapshot_is_followed_by_log_entries() {
    run_scenario(141, 3, Some((300, 0)), |control| async move {
        form(3).await;
        let initial_leader = find_leader(0).await;
        let behind = others(initial_leader)[0];
        control.crash(behind).await;
        let before = control.log_count(SNAPSHOT_INSTALLED);
        for subject in 100..130 {
            opt_out(initial_leader, &format!("s{subject}")).await;
        }
        // Slow down the link so that a transfer takes longer than the interval between snapshots.
        let slow = move |sim: &mut turmoil::Sim<'static>, max| {
            sim.set_link_max_message_latency(name(initial_leader), name(behind), max);
        };
        control.with_sim(move |sim, _| slow(sim, Duration::from_millis(400))).await;
        control.restart(behind).await;
        let mut subject = 130;
        for installed in [before + 1, before + 2] {
            while control.log_count(SNAPSHOT_INSTALLED) < installed {
                opt_out(initial_leader, &format!("s{subject}")).await;
                subject += 1;
                assert!(subject < 600, "no snapshot was installed");
            }
            // The follower continues from the log, although the leader has newer snapshots.
            let newest = format!("s{}", subject - 1);
            control.with_sim(move |sim, _| slow(sim, LATENCY.1)).await;
            assert_eq!(wait_for_decision(behind, &newest).await, Decision::Deny);
            assert_eq!(control.log_count(SNAPSHOT_INSTALLED), installed);
            // The leader keeps no entries for a follower that has acknowledged the end of the log.
            sleep(Duration::from_secs(1)).await;
            control.crash(behind).await;
            for _ in 0..60 {
                opt_out(initial_leader, &format!("s{subject}")).await;
                subject += 1;
            }
            sleep(Duration::from_secs(1)).await;
            control.with_sim(move |sim, _| slow(sim, Duration::from_millis(400))).await;
            control.restart(behind).await;
        }
        control.with_sim(move |sim, _| slow(sim, LATENCY.1)).await;
        for subject in [100, 130, subject - 1] {
            let denied = wait_for_decision(behind, &format!("s{subject}")).await;
            assert_eq!(denied, Decision::Deny, "s{subject}");
        }
        assert_converged(3).await;
    });
}
