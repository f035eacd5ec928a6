//! Tests that the events of erased people leave every node, and that nothing else does, although
//! nodes lose power, lag or join during the removal.

use std::time::Duration;

use rand::RngExt as _;
use refrain::{
    node::storage::{files::Files as _, log::Log as _},
    proto::v1::{
        Decision, ErasePersonRequest, GetReceiptRequest, GetStatisticsRequest,
        audit_service_client::AuditServiceClient, journal_service_client::JournalServiceClient,
        preference_service_client::PreferenceServiceClient,
    },
};
use test_support::{
    invariants::history::{Change, Outcome},
    workload::calls::identifiers,
};
use tokio::time::sleep;

use super::harness::{
    SimControl, TIMEOUT, assert_converged, id, import, opt_out, quick_status,
    run_scenario_with_config, set, wait_for_decision,
};
use crate::{
    operator::{add, form, wait_until},
    random::stream,
    world::channel,
};

/// Records an opt-in, and returns its leaf and the bytes of its request ID.
async fn opt_in(subject: &str) -> [Vec<u8>; 2] {
    let id = id(subject);
    let leaf = wait_until("an opt-in has a receipt", TIMEOUT, || async {
        let Outcome::Done { revision, .. } = set(0, &id, Change::OptIn, subject).await.ok()? else {
            return None;
        };
        let request = GetReceiptRequest { namespace: "default".to_owned(), revision };
        let response = JournalServiceClient::new(channel(0)).get_receipt(request).await;
        Some(response.ok()?.into_inner().receipt?.leaf)
    });
    [leaf.await, uuid::Uuid::parse_str(&id).unwrap().into_bytes().to_vec()]
}

async fn erase(subject: &str) {
    let request = ErasePersonRequest {
        request_id: id(&format!("erase {subject}")),
        identifiers: identifiers(&[subject.to_owned()]),
        ..ErasePersonRequest::default()
    };
    wait_until("an erasure is accepted", TIMEOUT, || async {
        PreferenceServiceClient::new(channel(0)).erase_person(request.clone()).await.ok()
    })
    .await;
}

async fn assert_statistics(node: usize) {
    let counts = wait_until("a node has statistics", TIMEOUT, || async {
        let response = AuditServiceClient::new(channel(node))
            .get_statistics(GetStatisticsRequest::default())
            .await;
        response.ok()?.into_inner().total
    })
    .await;
    assert_eq!(
        (counts.opt_ins, counts.opt_outs, counts.listed),
        (6, 3, 900),
        "the statistics changed"
    );
}

async fn assert_removed(control: &SimControl, traces: Vec<[Vec<u8>; 2]>) {
    wait_until("the removal is finished", TIMEOUT, || async {
        let status = quick_status(0).await?;
        let is_done = |member: &refrain::proto::v1::Member| {
            member.reachable && member.pending_erasure.is_none_or(|steps| !steps.removal)
        };
        (status.pending_erasures == 0 && status.members.iter().all(is_done)).then_some(())
    })
    .await;
    let contains =
        |bytes: &[u8], needle: &[u8]| bytes.windows(needle.len()).any(|part| part == needle);
    let check = control.with_sim(move |_, hosts| {
        for (host, [leaf, request_id]) in
            hosts.iter().flat_map(|host| traces.iter().map(move |trace| (host, trace)))
        {
            let disk = host.machine().disk;
            for path in disk.files.paths() {
                let bytes = disk.files.read(&path).unwrap().unwrap();
                assert!(!contains(&bytes, leaf), "an erased event remains in {}", path.display());
            }
            for entry in disk.log.read(0..u64::MAX, usize::MAX).unwrap() {
                assert!(
                    !contains(&entry.payload, request_id),
                    "an erased command remains in the log"
                );
            }
        }
    });
    check.await;
}

fn run(seed: u64) {
    let configure =
        |config: &mut refrain::node::config::Config| config.erasure_period = Duration::ZERO;
    run_scenario_with_config(seed, 4, None, configure, move |control| async move {
        let (mut random, mut traces) = (stream(seed, "crashes"), Vec::new());
        form(3).await;
        for round in 0..3 {
            // The first event ends up in a full bundle, and the second in the partial one.
            let [early, late, other] =
                ["early", "late", "other"].map(|name| format!("{name}{round}"));
            traces.push(opt_in(&early).await);
            import(0, &id(&other), round * 300..(round + 1) * 300).await;
            traces.push(opt_in(&late).await);
            opt_out(0, &other).await;
            // This node is down during the first part of the removal.
            let absent = random.random_range(1..3);
            control.crash(absent).await;
            erase(&early).await;
            erase(&late).await;
            sleep(Duration::from_millis(random.random_range(0..3_000))).await;
            control.restart(absent).await;
            for _ in 0..3 {
                sleep(Duration::from_millis(random.random_range(0..1_200))).await;
                let node = random.random_range(0..3);
                control.crash(node).await;
                control.restart(node).await;
            }
            // The new node gets the first events as markers, and counts later ones before their
            // removal.
            if round == 1 {
                wait_until("a node is added", TIMEOUT, || add(0, 3)).await;
            }
        }
        assert_removed(&control, traces.clone()).await;
        for node in 0..4 {
            assert_statistics(node).await;
            control.crash(node).await;
            control.restart(node).await;
            for subject in ["early0", "late2", "other0", "other2"] {
                assert_eq!(wait_for_decision(node, subject).await, Decision::Deny);
            }
            assert_statistics(node).await;
        }
        assert_removed(&control, traces).await;
        assert_converged(4).await;
    });
}

#[test]
fn removal_survives_power_failures() {
    run(1);
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn removal_survives_power_failures_with_more_seeds() {
    (2..10).for_each(run);
}
