//! One scenario for each rule in `docs/design/leases.md`, designed to fail if the rule is broken.

use std::sync::Arc;
use std::time::Duration;

use refrain::client::{
    TaggedRow,
    gate::{Answer, GateOptions},
};
use refrain::node::domain::FEATURE_LEVEL;
use refrain::proto::v1::{
    self, cluster_service_client::ClusterServiceClient, gate_service_client::GateServiceClient,
    import_opt_outs_request::Part, journal_service_client::JournalServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use test_support::{
    invariants::history::Change,
    workload::calls::{self, identifiers},
};
use tokio::time::{Instant, sleep};

use super::harness::{
    SimControl, TIMEOUT, check, find_leader, id, opt_out, partition, run_scenario,
};
use crate::clock::{DriftingClock, SimulatedClock};
use crate::gate_host::{GateHost, client_builder};
use crate::operator::{form, wait_until};
use crate::random::SeededEntropy;
use crate::world::{channel, name};

const GATE: &str = "gate-0";

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Runs a scenario with three nodes and a gate that connects only to node 0, the leader. The gate
/// starts with a fresh lease. `rate` is the speed of the gate's clock in thousandths (1,000 is
/// normal speed).
fn with_gate<F: Future<Output = ()>>(
    rate: i64,
    scenario: impl FnOnce(SimControl, GateHost) -> F + 'static,
) {
    run_scenario(2_100, 3, None, move |control| async move {
        form(3).await;
        assert_eq!(find_leader(0).await, 0);
        let gate = GateHost::new(0);
        gate.clock.set(Duration::ZERO, 0, rate);
        let started = gate.clone();
        control
            .with_sim(move |sim, _| started.start(sim, 1, vec![0], GateOptions::default()))
            .await;
        wait_for_answer(&gate, Answer::Allow, "ada").await;
        for subject in ["first", "second"] {
            opt_out(0, subject).await;
            wait_for_answer(&gate, Answer::Deny, subject).await;
        }
        scenario(control, gate).await;
    });
}

async fn wait_for_answer(gate: &GateHost, answer: Answer, subject: &str) {
    wait_until("the gate returns the expected decision", TIMEOUT, || async {
        gate.returns(answer, subject, "analytics").then_some(())
    })
    .await;
}

/// Opts a subject out and asserts that the gate no longer returns ALLOW for that subject. Returns
/// the latency of the opt-out.
async fn opt_out_and_verify(gate: &GateHost, node: usize, subject: &str) -> Duration {
    let started = Instant::now();
    opt_out(node, subject).await;
    assert!(
        !gate.returns(Answer::Allow, subject, "analytics"),
        "the gate allows after an acknowledged opt-out"
    );
    started.elapsed()
}

async fn send(request_id: &str, subject: &str, return_at_commit: bool) {
    let request = v1::SetOptOutRequest {
        request_id: request_id.to_owned(),
        identifiers: identifiers(&[subject.to_owned()]),
        purposes: vec!["analytics".to_owned()],
        return_at_commit,
        ..Default::default()
    };
    let response =
        PreferenceServiceClient::new(channel(1)).set_opt_out(request).await.unwrap().into_inner();
    assert!(response.committed && response.effective != return_at_commit);
}

async fn wait_for_gate_count(count: usize) {
    wait_until("the expected number of gates is registered", TIMEOUT, || async {
        let listed =
            GateServiceClient::new(channel(0)).list_gates(v1::ListGatesRequest {}).await.ok()?;
        (listed.into_inner().gates.len() == count).then_some(())
    })
    .await;
}

#[test]
fn writes_wait_once_for_partitioned_slow_clock_gate() {
    with_gate(810, |_, gate| async move {
        turmoil::partition(GATE, name(0));
        assert!(opt_out_and_verify(&gate, 0, "ada").await < ms(2_200));
        assert!(opt_out_and_verify(&gate, 0, "bob").await < ms(200));
        wait_for_gate_count(0).await;
        turmoil::repair(GATE, name(0));
        wait_for_answer(&gate, Answer::Deny, "bob").await;
    });
}

#[test]
fn retried_and_repeated_opt_outs_wait_for_gate() {
    for again in ["one", "another"] {
        with_gate(1_000, move |_, gate| async move {
            // This scenario tests a repeated opt-out, which creates no event. An unrelated event at
            // the same time could hide a bug, so first wait until every node has written its key
            // registration event.
            wait_until("every node has registered its key", TIMEOUT, || async {
                let mut journal = JournalServiceClient::new(channel(0));
                let listed = journal.list_journal_keys(v1::ListJournalKeysRequest {});
                (listed.await.ok()?.into_inner().keys.len() == 3).then_some(())
            })
            .await;
            turmoil::partition(GATE, name(0));
            let (first, again) = (id("one"), id(again));
            send(&first, "ada", true).await;
            assert!(gate.returns(Answer::Allow, "ada", "analytics"));
            send(&again, "ada", false).await;
            assert!(
                !gate.returns(Answer::Allow, "ada", "analytics"),
                "the gate allows after an acknowledged opt-out"
            );
        });
    }
}

/// Returns import rows that opt out `row0`, `row1` and so on.
fn rows(numbers: std::ops::Range<u64>) -> impl Iterator<Item = v1::ImportRow> {
    numbers.map(|number| v1::ImportRow {
        identifiers: identifiers(&[format!("row{number}")]),
        purposes: vec!["analytics".to_owned()],
        ..Default::default()
    })
}

/// Sends one import call through a follower.
async fn import(id: &str, numbers: std::ops::Range<u64>, return_at_commit: bool) {
    let header = Part::Header(v1::ImportHeader { import_id: id.to_owned(), ..Default::default() });
    let chunks = numbers.clone().step_by(1_000).map(|first_row| {
        let rows = rows(first_row..numbers.end.min(first_row + 1_000)).collect();
        Part::Rows(v1::ImportRows { first_row, rows })
    });
    let parts = std::iter::once(header).chain(chunks);
    let messages = parts.map(|part| v1::ImportOptOutsRequest { part: Some(part) });
    let mut request = tonic::Request::new(tokio_stream::iter(messages.collect::<Vec<_>>()));
    if return_at_commit {
        let value = "true".parse().unwrap();
        let metadata = request.metadata_mut();
        metadata.insert("refrain-return-at-commit", value);
    }
    let mut preferences = PreferenceServiceClient::new(channel(1));
    let report = preferences.import_opt_outs(request).await.unwrap();
    assert_eq!(report.get_ref().next_row, numbers.end);
}

/// Disconnects the gate from the cluster and runs an import of 1,001 rows. Asserts that all rows
/// are committed before the gate's lease expires.
async fn import_during_lease(gate: &GateHost, import: impl Future<Output = ()>) {
    turmoil::partition(GATE, name(0));
    let allows = || gate.returns(Answer::Allow, "row1000", "analytics");
    let committed = async {
        wait_until("the last row is committed", TIMEOUT, || async {
            (check(0, "row1000").await.ok()? == v1::Decision::Deny).then_some(())
        })
        .await;
        assert!(allows(), "an import chunk waited for the lease to expire");
    };
    let acknowledged = async {
        import.await;
        assert!(!allows(), "the gate allows after an acknowledged opt-out");
    };
    tokio::join!(committed, acknowledged);
}

#[test]
fn import_stream_waits_for_gates_only_before_responding() {
    with_gate(1_000, |_, gate| async move {
        import_during_lease(&gate, import(&id("import"), 0..1_001, false)).await;
    });
}

#[test]
fn client_import_sends_ahead_and_reports_steps_once_effective() {
    with_gate(1_000, |_, gate| async move {
        let clock = Arc::new(DriftingClock(SimulatedClock::default()));
        let client = client_builder(&[1], SeededEntropy::new(1, 7, 0)).clock(clock);
        let (client, mut reported) = (client.build().unwrap(), Vec::new());
        let header = v1::ImportHeader { import_id: id("import"), ..Default::default() };
        let rows = rows(0..1_001).map(|row| TaggedRow { tag: 0, row });
        let import = client.import(header, tokio_stream::iter(rows), |step| {
            assert!(
                !gate.returns(Answer::Allow, "row0", "analytics"),
                "the gate allows after an acknowledged opt-out"
            );
            reported.push(step.next_row);
        });
        import_during_lease(&gate, async { drop(import.await.unwrap()) }).await;
        assert_eq!(reported, [1_000, 1_001]);
    });
}

#[test]
fn deposed_leader_grants_no_lease() {
    with_gate(1_000, |_, gate| async move {
        partition(0, [1, 2]);
        opt_out_and_verify(&gate, 1, "ada").await;
    });
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn first_lease_covers_writes_acknowledged_during_quorum_check() {
    with_gate(1_000, |control, gate| async move {
        let acknowledged = std::cell::RefCell::new(Vec::new());
        let writers = (0..8).map(async |writer| {
            for number in 0..u64::MAX {
                let subject = format!("w{writer}-{number}");
                opt_out(0, &subject).await;
                acknowledged.borrow_mut().push(subject);
            }
        });
        let checker = async {
            for _ in 0..6 {
                control.with_sim(|sim, _| sim.crash(GATE)).await;
                sleep(ms(2_100)).await;
                control.with_sim(|sim, _| sim.bounce(GATE)).await;
                for _ in 0..150 {
                    sleep(ms(2)).await;
                    let allows = acknowledged
                        .borrow()
                        .iter()
                        .rev()
                        .take(8)
                        .any(|subject| gate.returns(Answer::Allow, subject, "analytics"));
                    assert!(!allows, "the gate allows after an acknowledged opt-out");
                }
            }
        };
        tokio::select! {
            _ = futures::future::join_all(writers) => {}
            () = checker => assert!(acknowledged.borrow().len() > 50),
        }
    });
}

#[test]
fn delayed_response_does_not_extend_lease() {
    with_gate(1_000, |_, gate| async move {
        turmoil::hold(GATE, name(0));
        send("", "bob", true).await;
        sleep(ms(650)).await;
        turmoil::release(GATE, name(0));
        turmoil::partition_oneway(GATE, name(0));
        wait_for_answer(&gate, Answer::Deny, "bob").await;
        opt_out_and_verify(&gate, 0, "ada").await;
    });
}

#[test]
fn lease_expires_during_suspend() {
    with_gate(1_000, |_, gate| async move {
        // To the process, a suspend looks like a clock jump during which no timers fire.
        gate.clock.set(turmoil::sim_elapsed().unwrap(), 2_000, 1_000);
        assert!(
            !gate.returns(Answer::Allow, "ada", "analytics"),
            "the gate allows after its lease has expired"
        );
        wait_for_answer(&gate, Answer::Allow, "ada").await;
    });
}

#[test]
fn new_leader_waits_for_previous_leases() {
    with_gate(810, |_, gate| async move {
        // Change the leader with a transfer instead of an election. An election could take so long
        // that the lease expires first.
        turmoil::partition(GATE, name(0));
        let transferred = ClusterServiceClient::new(channel(0))
            .transfer_leader(v1::TransferLeaderRequest::default())
            .await;
        transferred.unwrap();
        opt_out_and_verify(&gate, 1, "ada").await;
    });
}

#[test]
fn leadership_transfer_does_not_restart_lease_wait() {
    with_gate(811, |_, _gate| async move {
        turmoil::partition(GATE, name(0));
        let (id, purposes) = (id("waits"), ["analytics".to_owned()]);
        let change = calls::set(channel(1), ms(2_800), &id, Change::OptOut, "ada", &purposes);
        let transfer = async {
            sleep(ms(1_200)).await;
            let mut cluster = ClusterServiceClient::new(channel(0));
            let to_any = v1::TransferLeaderRequest::default();
            cluster.transfer_leader(to_any).await
        };
        let (changed, transferred) = tokio::join!(change, transfer);
        transferred.unwrap();
        changed.unwrap();
    });
}

#[test]
fn eviction_waits_for_old_lease_after_shortening() {
    with_gate(1_000, |_, gate| async move {
        turmoil::partition(GATE, name(0));
        GateServiceClient::new(channel(0))
            .configure_gates(v1::ConfigureGatesRequest { lease_ms: 200 })
            .await
            .unwrap();
        sleep(ms(700)).await;
        opt_out_and_verify(&gate, 0, "ada").await;
        wait_for_gate_count(0).await;
    });
}

/// Registers a gate with ID 7, without actually running one, and downloads the gate's snapshot.
/// Returns the position reported at the end of the snapshot.
async fn register(feature_level: u32) -> Result<v1::GatePosition, tonic::Status> {
    let mut calls = GateServiceClient::new(channel(1));
    let request = v1::RegisterGateRequest {
        id: 7,
        feature_level,
        public_key: vec![9; 32],
        ..Default::default()
    };
    calls.register_gate(request).await?;
    let pieces = calls.get_gate_snapshot(v1::GetGateSnapshotRequest::default());
    let (mut pieces, mut applied) = (pieces.await?.into_inner(), None);
    while let Some(piece) = pieces.message().await? {
        applied = piece.changes.unwrap().position;
    }
    Ok(applied.unwrap())
}

async fn renew(id: u64, feature_level: u32, applied: &v1::GatePosition) -> v1::RenewLeaseResponse {
    let request = v1::RenewLeaseRequest {
        id,
        feature_level,
        taken: Some(applied.clone()),
        ..Default::default()
    };
    let mut calls = GateServiceClient::new(channel(1));
    calls.renew_lease(request).await.unwrap().into_inner()
}

#[test]
fn rolled_back_gate_receives_missed_changes_with_lease() {
    with_gate(1_000, |_, _| async move {
        let old = register(FEATURE_LEVEL).await.unwrap();
        opt_out(0, "ada").await;
        let changes = renew(7, FEATURE_LEVEL, &old).await.changes.unwrap();
        let newer = changes.position.unwrap();
        assert_ne!(changes.records, [0u8; 0]);
        assert_eq!(renew(7, FEATURE_LEVEL, &newer).await.lease_ms, 2_000);
        let again = renew(7, FEATURE_LEVEL, &old).await;
        assert_eq!(again.changes.unwrap().records, changes.records);
        wait_for_gate_count(1).await;
        assert!(renew(7, FEATURE_LEVEL, &old).await.unknown);
    });
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn import_pauses_while_responsive_gate_catches_up() {
    run_scenario(2_100, 2, None, |_| async {
        form(2).await;
        GateServiceClient::new(channel(0))
            .configure_gates(v1::ConfigureGatesRequest { lease_ms: 4_000 })
            .await
            .unwrap();
        let renew_from = async |applied: v1::GatePosition| {
            let response = renew(7, FEATURE_LEVEL, &applied).await;
            let position = response.changes.unwrap().position.unwrap();
            (position, response.lease_ms > 0)
        };
        let (applied, _) = renew_from(register(FEATURE_LEVEL).await.unwrap()).await;
        let id = id("import");
        import(&id, 0..10_000, true).await;
        let (applied, leased) = renew_from(applied).await;
        assert!(!leased, "the backlog must not fit in one response");

        let mut next = std::pin::pin!(import(&id, 10_000..10_001, true));
        let early = tokio::time::timeout(ms(500), &mut next).await;
        assert!(early.is_err(), "the import did not wait for the gate to catch up");
        let (applied, leased) = renew_from(applied).await;
        assert!(leased);
        renew_from(applied).await;
        tokio::time::timeout(ms(500), next).await.unwrap();
    });
}

#[test]
fn gate_fails_to_open_if_leases_arrive_expired() {
    with_gate(1_000, |_, _| async move {
        let racing = SimulatedClock::default();
        racing.set(Duration::ZERO, 0, 10_000_000);
        let client = client_builder(&[0], SeededEntropy::new(1, 7, 0))
            .clock(Arc::new(DriftingClock(racing)));
        let error = client.build().unwrap().gate().await.unwrap_err();
        assert!(error.message().contains("timed out waiting for a valid lease"), "{error}");
    });
}

#[test]
fn stalled_unknown_or_outdated_gate_gets_no_lease() {
    with_gate(1_000, |_, _| async move {
        register(FEATURE_LEVEL - 1).await.unwrap_err();
        let applied = register(FEATURE_LEVEL).await.unwrap();
        let lease = async |id, feature_level| renew(id, feature_level, &applied).await.lease_ms;
        assert_eq!(lease(8, FEATURE_LEVEL).await, 0, "an unregistered gate was granted a lease");
        assert_eq!(
            lease(7, FEATURE_LEVEL - 1).await,
            0,
            "a gate at an older feature level was granted a lease"
        );
        opt_out(0, "ada").await;
        assert_eq!(lease(7, FEATURE_LEVEL).await, 2_000);
        assert_eq!(
            lease(7, FEATURE_LEVEL).await,
            0,
            "a gate that makes no progress was granted a lease"
        );
    });
}
