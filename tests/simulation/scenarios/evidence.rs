//! Tests that evidence stays readable on every node, even after the node that encrypted it loses
//! its disk and is replaced.

use refrain::proto::v1::{ReadEvidenceRequest, preference_service_client::PreferenceServiceClient};
use test_support::{
    invariants::history::{Change, Outcome},
    workload::calls::identifiers,
};

use super::harness::{TIMEOUT, id, others, partition, reconnect, run_scenario, set};
use crate::operator::{add, form, member_on, remove, status, wait_until};
use crate::world::channel;

async fn opt_in(node: usize, subject: &str) -> u64 {
    let id = id(subject);
    wait_until("an opt-in is accepted", TIMEOUT, || async {
        match set(node, &id, Change::OptIn, subject).await {
            Ok(Outcome::Done { revision, .. }) => Some(revision),
            _ => None,
        }
    })
    .await
}

async fn assert_readable(node: usize, opt_ins: &[(String, u64)]) {
    for (subject, revision) in opt_ins {
        let request = ReadEvidenceRequest {
            identifiers: identifiers(std::slice::from_ref(subject)),
            revision: *revision,
            reason: "an audit".to_owned(),
            ..ReadEvidenceRequest::default()
        };
        let evidence = wait_until("evidence is readable", TIMEOUT, || async {
            let mut client = PreferenceServiceClient::new(channel(node));
            let read = client.read_evidence(request.clone()).await.ok()?;
            read.into_inner().evidence
        });
        assert_eq!(evidence.await.statement, format!("{subject} said yes"));
    }
}

#[test]
fn evidence_survives_replacing_every_node() {
    run_scenario(91, 3, None, |control| async move {
        form(3).await;
        let mut opt_ins = Vec::new();
        for lost in 0..3 {
            // Wipe the node's disk right after it acknowledges the opt-in. At that point, one of
            // the two surviving nodes has not yet received the opt-in.
            let [survivor, uninformed] = others(lost);
            partition(uninformed, others(uninformed));
            let subject = format!("s{lost}");
            opt_ins.push((subject.clone(), opt_in(lost, &subject).await));
            control.crash(lost).await;
            control.with_sim(move |_, hosts| hosts[lost].wipe()).await;
            reconnect(uninformed, others(uninformed));
            for node in others(lost) {
                assert_readable(node, &opt_ins).await;
            }

            control.restart(lost).await;
            let old = wait_until("the lost member is listed", TIMEOUT, || async {
                member_on(&status(channel(survivor), TIMEOUT / 20).await.ok()?, lost)
            })
            .await;
            wait_until("the lost member is removed", TIMEOUT, || remove(survivor, &old, false))
                .await;
            wait_until("a new node is added", TIMEOUT, || add(survivor, lost)).await;
            assert_readable(lost, &opt_ins).await;
        }
        wait_until("no evidence depends on a single node", TIMEOUT, || async {
            let status = status(channel(0), TIMEOUT / 20).await.ok()?;
            let unreplicated = status.members.iter().map(|node| node.unreplicated_evidence);
            (unreplicated.sum::<u64>() + status.unreadable_evidence == 0).then_some(())
        })
        .await;
    });
}
