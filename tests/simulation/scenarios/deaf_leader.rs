//! A leader that can send but not receive must not block the cluster. The followers eventually
//! elect a new leader.

use std::time::Duration;

use refrain::proto::v1::Decision;
use tokio::time::sleep;

use super::harness::{check, find_leader, opt_out, others, run_scenario, wait_for_decision};
use crate::operator::form;
use crate::world::name;

/// A duration much longer than an election takes.
const LONG: Duration = Duration::from_secs(20);

/// Several seeds are needed, because the randomized timeouts determine which node starts an
/// election and when.
const SEEDS: std::ops::Range<u64> = 800..812;

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn followers_replace_deaf_leader() {
    for seed in SEEDS {
        run_scenario(seed, 3, None, |_| async {
            form(3).await;
            let deaf = find_leader(0).await;
            for other in others(deaf) {
                turmoil::partition_oneway(name(other), name(deaf));
            }
            opt_out(others(deaf)[0], "s1").await;
            for other in others(deaf) {
                assert_eq!(wait_for_decision(other, "s1").await, Decision::Deny);
            }
            // The old leader never finds out that it was replaced. Even so, it must not serve
            // checks.
            let result = check(deaf, "s2").await;
            assert!(result.is_err(), "the deaf leader served a check: {result:?}");
            for other in others(deaf) {
                assert_ne!(find_leader(other).await, deaf);
                turmoil::repair_oneway(name(other), name(deaf));
            }
            assert_eq!(wait_for_decision(deaf, "s1").await, Decision::Deny);
        });
    }
}

#[test]
fn cluster_without_quorum_recovers_when_link_heals() {
    run_scenario(84, 3, None, |control| async move {
        form(3).await;
        let deaf = find_leader(0).await;
        let [left, down] = others(deaf);
        control.crash(down).await;
        turmoil::partition_oneway(name(left), name(deaf));
        sleep(LONG).await;
        assert!(check(left, "s1").await.is_err(), "a check succeeded without a quorum");
        turmoil::repair_oneway(name(left), name(deaf));
        opt_out(left, "s1").await;
        assert_eq!(wait_for_decision(deaf, "s1").await, Decision::Deny);
    });
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn leader_with_quorum_keeps_leadership() {
    run_scenario(85, 3, None, |control| async move {
        form(3).await;
        let initial_leader = find_leader(0).await;
        sleep(LONG).await;
        // The leader still has a quorum after losing one voter.
        let [down, left] = others(initial_leader);
        control.crash(down).await;
        sleep(LONG).await;
        assert_eq!(find_leader(left).await, initial_leader);
    });
}
