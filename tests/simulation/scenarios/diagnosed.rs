//! Faults that `doctor` must name until the operator has repaired them.

use std::time::Duration;

use refrain::clock::Clock as _;
use refrain::proto::v1::{
    Decision, InitRequest, ResetTimeRequest, TransferLeaderRequest,
    cluster_service_client::ClusterServiceClient,
};
use refrain_doctor::{Severity, examine};
use test_support::invariants::history::Change;
use tokio::time::sleep;

use super::harness::{
    SimControl, TIMEOUT, assert_converged, find_leader, opt_out, others, run_scenario, set,
    wait_for_decision,
};
use crate::{
    clock::SimulatedClock,
    operator::{form, status, wait_until},
    world::channel,
};

const YEAR_MS: i64 = 365 * 86_400_000;

/// Waits until `doctor` fails because of `cause`, or until it passes if there is none.
async fn diagnosis(node: usize, cause: Option<&'static str>) {
    wait_until(cause.unwrap_or("doctor passes"), TIMEOUT, || async {
        let mut findings = examine(&status(channel(node), TIMEOUT).await.ok()?, None);
        findings.retain(|(severity, _)| *severity == Severity::Fix);
        let names = |cause| findings.iter().any(|(_, text)| text.contains(cause));
        cause.map_or(findings.is_empty(), names).then_some(())
    })
    .await;
}

async fn set_clock(control: &SimControl, node: usize, offset_ms: i64) {
    control
        .with_sim(move |sim, hosts| {
            hosts[node].machine().clock.set(sim.elapsed(), offset_ms, 1_000);
        })
        .await;
}

#[test]
fn one_fast_clock_leaves_no_trace() {
    run_scenario(811, 3, None, |control| async move {
        form(3).await;
        let leader = find_leader(0).await;
        set_clock(&control, leader, YEAR_MS).await;
        for node in 0..3 {
            wait_for_decision(node, "s1").await;
        }
        opt_out(leader, "s1").await;
        diagnosis(leader, Some("correct the clock")).await;
        set_clock(&control, leader, 0).await;
        diagnosis(leader, None).await;
    });
}

#[test]
fn jump_of_all_clocks_is_reported_until_repaired() {
    run_scenario(812, 3, None, |control| async move {
        form(3).await;
        for offset_ms in [YEAR_MS, 0] {
            for node in 0..3 {
                set_clock(&control, node, offset_ms).await;
            }
            sleep(Duration::from_secs(4)).await;
            opt_out(0, "s1").await;
        }
        diagnosis(0, Some("reset-time")).await;
        // A restart helps only after the reset.
        let alarms = status(channel(0), TIMEOUT).await.unwrap().alarms.join("\n");
        assert!(!alarms.contains("restart the node"), "{alarms}");
        set(0, "", Change::OptIn, "s1").await.unwrap_err();

        let now = Some(SimulatedClock::default().now().timestamp());
        let mut cluster = ClusterServiceClient::new(channel(1));
        let reset = cluster.reset_time(ResetTimeRequest { now }).await;
        assert!(reset.unwrap().into_inner().changed);
        diagnosis(0, Some("restart the node")).await;
        for node in 0..3 {
            control.crash(node).await;
            control.restart(node).await;
            assert_eq!(wait_for_decision(node, "s1").await, Decision::Deny);
        }
        diagnosis(0, None).await;
        set(0, "", Change::OptIn, "s1").await.unwrap();
        assert_eq!(wait_for_decision(2, "s1").await, Decision::Allow);
        assert_converged(3).await;
    });
}

#[test]
fn leader_with_hung_disk_is_reported_and_replaced() {
    run_scenario(813, 3, None, |control| async move {
        form(3).await;
        let leader = find_leader(0).await;
        let [follower, _] = others(leader);
        control.slow_disk(leader, Duration::from_secs(3_600)).await;
        opt_out(follower, "s1").await;
        sleep(Duration::from_secs(10)).await;
        diagnosis(follower, Some("disk_stalled")).await;
        opt_out(follower, "s2").await;
        assert_ne!(find_leader(follower).await, leader);

        let own = status(channel(leader), TIMEOUT).await.unwrap();
        assert_ne!(own.leader_id, own.answered_by);
        for node in [leader, follower] {
            let node_id = own.answered_by.clone();
            let mut cluster = ClusterServiceClient::new(channel(node));
            let error =
                cluster.transfer_leader(TransferLeaderRequest { node_id }).await.unwrap_err();
            assert!(error.message().contains("disk"), "{error}");
        }
        // This call starts with a linearizable read.
        let mut cluster = ClusterServiceClient::new(channel(leader));
        let error = cluster.reset_time(ResetTimeRequest { now: None }).await.unwrap_err();
        assert!(error.message().contains("disk"), "{error}");
    });
}

#[test]
fn wiped_member_cannot_form_a_cluster() {
    run_scenario(814, 3, None, |control| async move {
        form(3).await;
        control.crash(2).await;
        control.with_sim(|_, hosts| hosts[2].wipe()).await;
        control.restart(2).await;
        diagnosis(2, Some("a running cluster has a member")).await;
        let formed = ClusterServiceClient::new(channel(2)).init(InitRequest {}).await;
        assert!(formed.unwrap_err().message().contains("would allow everyone"));
    });
}
