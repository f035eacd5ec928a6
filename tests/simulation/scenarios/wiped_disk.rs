//! A voter whose disk was wiped restarts as a different node. It neither votes nor serves checks
//! until it is added again.

use refrain::proto::v1::Decision;

use super::harness::{TIMEOUT, check, opt_out, others, run_scenario, wait_for_decision};
use crate::operator::{add, form, member_on, remove, status, wait_until};
use crate::world::channel;

#[test]
fn wiped_voter_is_excluded_until_added_again() {
    run_scenario(51, 3, None, |control| async move {
        form(3).await;
        opt_out(0, "s1").await;
        control.crash(2).await;
        control.with_sim(|_, hosts| hosts[2].wipe()).await;
        control.restart(2).await;
        for _ in 0..20 {
            assert!(
                check(2, "s1").await.is_err(),
                "the wiped node served a check from its empty state"
            );
        }
        // Crash a second voter. The wiped node must not count toward the quorum, so the cluster is
        // now left without one.
        let [_, other] = others(2);
        control.crash(other).await;
        let survivor = others(2)[0];
        let alone = check(survivor, "s1").await;
        assert!(!matches!(alone, Ok(Decision::Allow)), "{alone:?}");
        control.restart(other).await;
        assert_eq!(wait_for_decision(survivor, "s1").await, Decision::Deny);

        let old = wait_until("the former member is listed", TIMEOUT, || async {
            let status = status(channel(survivor), TIMEOUT / 20).await.ok()?;
            member_on(&status, 2)
        })
        .await;
        wait_until("the former member is removed", TIMEOUT, || remove(survivor, &old, false)).await;
        wait_until("the wiped node is added as a new member", TIMEOUT, || add(survivor, 2)).await;
        assert_eq!(wait_for_decision(2, "s1").await, Decision::Deny);
    });
}
