//! A node exits on the first failed fsync, even if a retry would succeed, and does not acknowledge
//! the affected write.

use std::time::Duration;

use refrain::proto::v1::Decision;
use tokio::time::sleep;

use super::harness::{check, find_leader, opt_out, others, run_scenario, wait_for_decision};
use crate::operator::form;

#[test]
fn node_exits_on_first_sync_failure() {
    run_scenario(41, 3, None, |control| async move {
        form(3).await;
        let failing = find_leader(0).await;
        control
            .with_sim(move |_, hosts| {
                hosts[failing].may_exit = true;
                hosts[failing].machine().disk.fail_log();
            })
            .await;
        opt_out(others(failing)[0], "s1").await;
        sleep(Duration::from_secs(1)).await;
        control
            .with_sim(move |_, hosts| {
                assert!(!hosts[failing].up, "the node kept running after a failed sync");
            })
            .await;
        assert!(check(failing, "s1").await.is_err());
        control.restart(failing).await;
        assert_eq!(wait_for_decision(failing, "s1").await, Decision::Deny);
    });
}
