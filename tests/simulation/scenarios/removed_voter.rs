//! A voter that was removed from the cluster while partitioned still has its log. It must neither
//! serve checks nor become the leader.

use std::time::Duration;

use refrain::proto::v1::Decision;
use tokio::time::sleep;

use super::harness::{
    TIMEOUT, check, find_leader, opt_out, others, partition, quick_status, reconnect, run_scenario,
    wait_for_decision,
};
use crate::operator::{add, form, member_on, remove, status, wait_until};
use crate::world::{channel, name};

#[test]
fn unaware_removed_voter_neither_allows_nor_leads() {
    run_scenario(61, 3, None, |_| async move {
        form(3).await;
        opt_out(0, "s1").await;
        let initial_leader = find_leader(0).await;
        let gone = others(initial_leader)[0];
        let node_id = {
            let status = status(channel(initial_leader), TIMEOUT).await.unwrap();
            member_on(&status, gone).unwrap()
        };
        for other in others(gone) {
            turmoil::partition(name(gone), name(other));
        }
        wait_until("the partitioned voter is removed", TIMEOUT, || {
            remove(initial_leader, &node_id, false)
        })
        .await;
        opt_out(initial_leader, "s2").await;
        for other in others(gone) {
            turmoil::repair(name(gone), name(other));
        }
        for _ in 0..40 {
            let result = check(gone, "s2").await;
            assert!(!matches!(result, Ok(Decision::Allow)), "{result:?}");
        }
        for node in others(gone) {
            assert_eq!(wait_for_decision(node, "s2").await, Decision::Deny);
            assert_ne!(find_leader(node).await, gone);
        }
    });
}

#[test]
fn lagging_node_does_not_report_member_as_removed() {
    run_scenario(62, 4, None, |control| async move {
        form(3).await;
        let initial_leader = find_leader(0).await;
        let [behind, other] = others(initial_leader);
        // Partition `behind` so that it misses the addition of node 3. Later, `behind` will be the
        // only peer that node 3 can reach.
        partition(behind, [initial_leader, other, 3]);
        wait_until("a node is added", TIMEOUT, || add(initial_leader, 3)).await;
        opt_out(3, "s1").await;
        control.crash(initial_leader).await;
        control.crash(other).await;
        reconnect(behind, [initial_leader, other, 3]);
        sleep(Duration::from_secs(6)).await;
        let members = quick_status(3).await.unwrap().members;
        let reasons = members.into_iter().filter_map(|member| member.health);
        let reasons: Vec<_> = reasons.map(|health| health.reason).collect();
        let removed = reasons.iter().any(|reason| reason == "removed");
        assert!(!removed, "a member wrongly reports that it was removed: {reasons:?}");
    });
}
