//! Scenarios in which a node loses log entries that it has acknowledged. Either its disk is
//! restored from an older copy, or the end of its log is lost.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use refrain::node::config::Config;
use refrain::proto::v1::{
    Decision, ReplacedRequest, TransferLeaderRequest, cluster_service_client::ClusterServiceClient,
};
use test_support::invariants::history::Change;
use tokio::time::{sleep, timeout};

use super::harness::{
    SimControl, TIMEOUT, assert_converged, check, find_leader, id, opt_out, others, quick_status,
    run_scenario, set, wait_for_decision,
};
use crate::disk::SimulatedDisk;
use crate::operator::{add, form, wait_until};
use crate::random::stream;
use crate::world::channel;

/// The message that a node logs when it detects the loss.
const LOG_LOSS_MESSAGE: &str = "THIS NODE HAS LOST PART OF ITS LOG: voting is suspended until \
     the missing entries are recovered from peers";

/// A copy of a node's disk, taken before the node's latest start.
struct Backup {
    node: usize,
    copy: Rc<RefCell<Option<SimulatedDisk>>>,
}

impl Backup {
    /// Stops the node, copies its disk, and restarts it.
    async fn take(control: &SimControl, node: usize) -> Self {
        control.crash(node).await;
        let copy = Rc::default();
        let backup = Self { node, copy };
        let copy = backup.copy.clone();
        control
            .with_sim(move |_, hosts| {
                let disk = hosts[node].machine().disk;
                *copy.borrow_mut() = Some(disk.copy(stream(0, "backup")));
            })
            .await;
        control.restart(node).await;
        backup
    }

    async fn restore(self, control: &SimControl) {
        let Self { node, copy } = self;
        control.crash(node).await;
        control
            .with_sim(move |_, hosts| hosts[node].restore_disk(copy.borrow().as_ref().unwrap()))
            .await;
        control.restart(node).await;
    }
}

/// Asserts that none of `nodes` returns ALLOW for `subject` until `within` has elapsed.
async fn assert_never_allowed(nodes: &[usize], subject: &str, within: Duration) {
    let poll = async {
        loop {
            for node in nodes {
                let result = check(*node, subject).await;
                let allows = matches!(result, Ok(Decision::Allow));
                assert!(!allows, "node {node} allowed a subject that had opted out");
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    let _ = timeout(within, poll).await;
}

#[test]
fn restored_disk_forms_no_quorum_with_lagging_node() {
    let logs = run_scenario(91, 3, None, |control| async move {
        form(3).await;
        opt_out(0, "s0").await;
        let initial_leader = find_leader(0).await;
        let [victim, offline] = others(initial_leader);
        let backup = Backup::take(&control, victim).await;
        wait_for_decision(victim, "s0").await;
        // Taking the backup restarted `victim`. Node `offline` observed that restart, so it can
        // later detect that the backup is outdated. Crash `offline` now so that it misses the next
        // write.
        control.crash(offline).await;
        opt_out(initial_leader, "s1").await;
        control.crash(initial_leader).await;
        backup.restore(&control).await;
        control.restart(offline).await;
        assert_never_allowed(&[victim, offline], "s1", Duration::from_secs(10)).await;
        control.restart(initial_leader).await;
        for node in 0..3 {
            assert_eq!(wait_for_decision(node, "s1").await, Decision::Deny, "node {node}");
        }
        assert_converged(3).await;
    });
    assert_eq!(logs.count(LOG_LOSS_MESSAGE), 1);
}

#[test]
fn restored_disk_catches_up_and_votes_again() {
    let logs = run_scenario(92, 3, Some((512, 0)), |control| async move {
        form(3).await;
        opt_out(0, "s0").await;
        let initial_leader = find_leader(0).await;
        let [victim, offline] = others(initial_leader);
        let backup = Backup::take(&control, victim).await;
        wait_for_decision(victim, "s0").await;
        for subject in ["s1", "s2", "s3", "s4", "s5"] {
            opt_out(initial_leader, subject).await;
        }
        backup.restore(&control).await;
        assert_eq!(wait_for_decision(victim, "s5").await, Decision::Deny);
        assert_converged(3).await;
        // Verify that `victim` has fully recovered: it must count toward the quorum and be able to
        // become the leader.
        control.crash(offline).await;
        opt_out(victim, "s6").await;
        control.restart(offline).await;
        wait_for_decision(offline, "s6").await;
        control.crash(find_leader(victim).await).await;
        opt_out(victim, "s7").await;
    });
    assert_eq!(logs.count(LOG_LOSS_MESSAGE), 1);
}

#[test]
fn follower_with_truncated_log_recovers_from_leader() {
    run_scenario(93, 3, None, |control| async move {
        form(3).await;
        opt_out(0, "s0").await;
        let initial_leader = find_leader(0).await;
        let [victim, offline] = others(initial_leader);
        control.crash(offline).await;
        opt_out(initial_leader, "s1").await;
        control.crash(victim).await;
        control.with_sim(move |_, hosts| hosts[victim].machine().disk.log.lose_last(1)).await;
        control.restart(victim).await;
        // A follower that lost acknowledged entries does not count toward the quorum, so the leader
        // cannot commit new writes.
        assert_never_allowed(&[initial_leader, victim], "s1", Duration::from_secs(3)).await;
        let alone = set(initial_leader, &id("alone"), Change::OptOut, "s2").await;
        assert!(alone.is_err(), "a node with lost log entries counted toward the quorum");
        let alarms = quick_status(victim).await.unwrap().alarms;
        let reports_loss = |alarm: &String| alarm.contains("HAS LOST PART OF ITS LOG");
        assert!(alarms.iter().any(reports_loss), "{alarms:?}");
        control.restart(offline).await;
        assert_eq!(wait_for_decision(victim, "s1").await, Decision::Deny);
        opt_out(victim, "s3").await;
        assert_converged(3).await;
    });
}

#[test]
fn undetectably_lost_opt_outs_are_saved_and_resent() {
    run_scenario(94, 3, None, |control| async move {
        form(3).await;
        opt_out(0, "s0").await;
        let initial_leader = find_leader(0).await;
        let [victim, offline] = others(initial_leader);
        // Crash `offline` before taking the backup, so that it misses both the restart of `victim`
        // and the writes that follow.
        control.crash(offline).await;
        let backup = Backup::take(&control, victim).await;
        wait_for_decision(victim, "s0").await;
        opt_out(initial_leader, "s1").await;
        opt_out(initial_leader, "s2").await;
        control.crash(initial_leader).await;
        backup.restore(&control).await;
        control.restart(offline).await;
        // `victim` and `offline` form a quorum, but neither has any record of the opt-outs, so the
        // check returns ALLOW.
        assert_eq!(wait_for_decision(offline, "s1").await, Decision::Allow);
        control.restart(initial_leader).await;
        let alarm = wait_until("an alarm reports the replaced entries", TIMEOUT, || async {
            let alarms = quick_status(initial_leader).await?.alarms;
            alarms.into_iter().find(|alarm| alarm.contains("WERE OVERWRITTEN"))
        })
        .await;
        assert!(alarm.contains("refrain cluster replaced"), "{alarm}");
        let replaced = |send| async move {
            wait_until("the node lists the replaced opt-outs", TIMEOUT, || async {
                let mut cluster = ClusterServiceClient::new(channel(initial_leader));
                let response = cluster.replaced(ReplacedRequest { send }).await;
                Some(response.ok()?.into_inner())
            })
            .await
        };
        let found = replaced(false).await;
        assert_eq!(found.count, 2, "{found:?}");
        assert_eq!(found.opt_outs[1].purposes, ["analytics"]);
        assert_eq!(replaced(true).await.sent, 2);
        for node in 0..3 {
            for subject in ["s1", "s2"] {
                assert_eq!(wait_for_decision(node, subject).await, Decision::Deny, "node {node}");
            }
        }
        assert_eq!(replaced(false).await.count, 0);
        assert_converged(3).await;
    });
}

#[test]
fn restored_single_node_copy_does_not_serve_alone() {
    run_scenario(95, 3, None, |control| async move {
        form(1).await;
        opt_out(0, "s0").await;
        let backup = Backup::take(&control, 0).await;
        wait_for_decision(0, "s0").await;
        for node in [1, 2] {
            wait_until("a node is added", TIMEOUT, || add(0, node)).await;
        }
        opt_out(0, "s1").await;
        // Transfer leadership away from node 0 first. The backup dates from when node 0 was the
        // only member. If node 0 were still the leader when restored, it would serve checks on its
        // own until another node was elected.
        wait_until("leadership is transferred", TIMEOUT, || async {
            let mut cluster = ClusterServiceClient::new(channel(0));
            let request = TransferLeaderRequest::default();
            cluster.transfer_leader(request).await.ok()
        })
        .await;
        backup.restore(&control).await;
        assert_never_allowed(&[0, 1, 2], "s1", Duration::from_secs(10)).await;
        for node in 0..3 {
            assert_eq!(wait_for_decision(node, "s1").await, Decision::Deny, "node {node}");
        }
        assert_converged(3).await;
    });
}

#[test]
fn accepted_loss_persists_across_restart() {
    let found = run_scenario(96, 3, None, |control| async move {
        form(3).await;
        let initial_leader = find_leader(0).await;
        let [victim, offline] = others(initial_leader);
        for subject in ["s1", "s2", "s3"] {
            opt_out(initial_leader, subject).await;
        }
        // Wait for the nodes to poll each other's progress, which they do every few seconds.
        sleep(Duration::from_secs(7)).await;
        control.crash(victim).await;
        control.with_sim(move |_, hosts| hosts[victim].machine().disk.log.lose_last(2)).await;
        control.restart(victim).await;
        control.crash(initial_leader).await;
        let number = wait_until("the node raises a log loss alarm", TIMEOUT, || async {
            let alarms = quick_status(victim).await?.alarms;
            let found = alarms.iter().find_map(|alarm| alarm.split_once("--accept-loss "));
            found?.1.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u64>().ok()
        })
        .await;
        assert_eq!(number, 2);
        control.crash(victim).await;
        control
            .with_sim(|_, hosts| {
                let accept = |config: &mut Config| config.accept_loss = Some(2);
                for host in hosts.iter() {
                    host.configure(accept);
                }
            })
            .await;
        control.restart(victim).await;
        opt_out(offline, "s4").await;
        // Restart again with `accept_loss` still set. The node must not report the already accepted
        // loss a second time.
        control.crash(victim).await;
        control.restart(victim).await;
        opt_out(victim, "s5").await;
    });
    assert_eq!(found.count(LOG_LOSS_MESSAGE), 1);
}
