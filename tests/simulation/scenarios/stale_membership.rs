//! The membership in an installed snapshot replaces the membership in the node's old log, including
//! after a restart.

use refrain::proto::v1::Decision;
use test_support::invariants::history::Change;

use super::harness::{
    SNAPSHOT_INSTALLED, TIMEOUT, check, find_leader, id, opt_out, others, partition, quick_status,
    run_scenario, set, wait_for_decision,
};
use crate::operator::{add, form, host, member_on, remove, wait_until};

const SNAPSHOT_MADE: &str = "made a snapshot";

/// Returns the host indexes of the members that `node` reports.
async fn members(node: usize) -> Vec<usize> {
    let status = wait_until("a node reports its members", TIMEOUT, || quick_status(node)).await;
    let members = status.members.iter();
    let mut members: Vec<_> = members.filter_map(|member| host(&member.peer_address)).collect();
    members.sort_unstable();
    members
}

#[test]
fn snapshot_membership_replaces_stale_log_membership() {
    run_scenario(101, 4, Some((300, 0)), |control| async move {
        form(3).await;
        let initial_leader = find_leader(0).await;
        let [behind, gone] = others(initial_leader);
        control.crash(behind).await;
        let before = control.log_count(SNAPSHOT_INSTALLED);
        // Replace one of the other members while the follower is down.
        wait_until("a new member is added", TIMEOUT, || add(initial_leader, 3)).await;
        let node_id = {
            let status = wait_until("the leader reports its members", TIMEOUT, || {
                quick_status(initial_leader)
            })
            .await;
            member_on(&status, gone).unwrap()
        };
        wait_until("the old member is removed", TIMEOUT, || remove(initial_leader, &node_id, true))
            .await;
        // Write for longer than the leader needs to take a snapshot and purge its log.
        for subject in 60..120 {
            opt_out(initial_leader, &format!("s{subject}")).await;
        }
        control.restart(behind).await;
        assert_eq!(wait_for_decision(behind, "s119").await, Decision::Deny);
        assert!(control.log_count(SNAPSHOT_INSTALLED) > before, "no snapshot was installed");
        let mut now = vec![initial_leader, behind, 3];
        now.sort_unstable();
        assert_eq!(members(behind).await, now);
        // Write until all three members, including the follower, have taken their own snapshots.
        let (before, mut subjects) = (control.log_count(SNAPSHOT_MADE), 120..1000);
        while control.log_count(SNAPSHOT_MADE) < before + 3 {
            let subject = subjects.next().expect("a member took no snapshot");
            opt_out(behind, &format!("s{subject}")).await;
        }

        // Restart the follower so that it can reach only the removed node. Under the old
        // membership, these two nodes would form a quorum.
        partition(behind, [initial_leader, 3]);
        partition(gone, [initial_leader, 3]);
        control.crash(behind).await;
        control.restart(behind).await;
        assert_eq!(members(behind).await, now, "the membership reverted after a restart");
        opt_out(initial_leader, "s1").await;
        for _ in 0..3 {
            for node in [behind, gone] {
                let result = check(node, "s1").await;
                assert!(result.is_err(), "node {node} served a check without a quorum: {result:?}");
            }
        }
        let written = set(behind, &id("the two of old"), Change::OptOut, "s2").await;
        assert!(written.is_err(), "a quorum of the old membership acknowledged a write");
    });
}
