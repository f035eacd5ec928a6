//! A follower that restarts after the log was fully purged installs a snapshot and resumes
//! replication.

use refrain::proto::v1::Decision;

use super::harness::{
    SNAPSHOT_INSTALLED, find_leader, opt_out, others, run_scenario, wait_for_decision,
};
use crate::operator::form;

#[test]
fn follower_behind_purged_log_installs_snapshot() {
    // Take a snapshot every few writes, and purge all log entries that the snapshot covers.
    run_scenario(21, 3, Some((300, 0)), |control| async move {
        form(3).await;
        let behind = others(find_leader(0).await)[0];
        let up = others(behind)[0];
        control.crash(behind).await;
        let before = control.log_count(SNAPSHOT_INSTALLED);
        opt_out(up, "s1").await;
        for subject in 100..160 {
            opt_out(up, &format!("s{subject}")).await;
        }
        control.restart(behind).await;
        assert_eq!(wait_for_decision(behind, "s1").await, Decision::Deny);
        assert!(control.log_count(SNAPSHOT_INSTALLED) > before, "no snapshot was installed");
        assert_eq!(wait_for_decision(behind, "s159").await, Decision::Deny);
        // The follower now counts toward the quorum, so the cluster stays available when another
        // node crashes.
        control.crash(up).await;
        opt_out(behind, "s2").await;
        for node in others(up) {
            for subject in ["s1", "s159", "s2"] {
                assert_eq!(wait_for_decision(node, subject).await, Decision::Deny);
            }
        }
    });
}
