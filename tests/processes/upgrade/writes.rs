//! Every kind of write about people, in a cluster with both releases.

use refrain::proto::v1::{
    AppendOptOutsRequest, BatchWriteItem, BatchWriteRequest, ReportSignalRequest,
    SetPreferencesRequest, Signal, batch_write_result,
    preference_service_client::PreferenceServiceClient, sync_service_client::SyncServiceClient,
};
use test_support::{
    Node, TEST_TIMEOUT, assert_contains,
    builders::{email, evidence, import_row, request_id, with_deadline},
    channel, expect,
};

use super::Upgrade;

/// Commands, each followed by the checks that show its effect. `#` distinguishes the rounds.
const SCRIPT: &str = "\
    opt-out --email a#@example.com --id account:a# --purpose sale --region US-CA
    OPTED_OUT --id account:a# --purpose sale
    opt-in --email a#@example.com --purpose sale --evidence form
    OPTED_IN --email a#@example.com --purpose sale
    opt-out --email b#@example.com --purpose marketing --channel letter --reference T-1 --said-at 1d
    identifiers link --email b#@example.com --id account:b#
    OPTED_OUT --id account:b# --purpose marketing.email
    identifiers link --file FILE --column account=id
    import FILE --purpose sale --list shop#
    OPTED_OUT --id account:c# --purpose sale
    migrate consents FILE --purpose analytics --time-column date --evidence-column source
    OPTED_IN --email c#@example.com --purpose analytics
    OPTED_OUT --email signal#@example.com --purpose sale
    OPTED_OUT --email entry#@example.com --purpose sale
    OPTED_OUT --email batch#-998@example.com --purpose sale
    OPTED_IN --email batch#-999@example.com --purpose sale";

/// Sends the writes for which the CLI has no command.
async fn call(node: &Node, round: usize) {
    let channel = channel(&node.client).unwrap();
    let mut client = PreferenceServiceClient::new(channel.clone());
    let signal = ReportSignalRequest {
        identifiers: vec![email(&format!("signal{round}@example.com"))],
        signal: Signal::Gpc.into(),
        ..Default::default()
    };
    client.report_signal(signal).await.unwrap();
    let rows = vec![import_row(&format!("entry{round}@example.com"), "sale")];
    let append = AppendOptOutsRequest { list: "provider".to_owned(), rows, ..Default::default() };
    SyncServiceClient::new(channel).append_opt_outs(append).await.unwrap();

    let items = (0..1_000).map(|n| {
        let mut change = SetPreferencesRequest {
            identifiers: vec![email(&format!("batch{round}-{n}@example.com"))],
            ..Default::default()
        };
        if n % 10 == 9 {
            (change.opt_in, change.evidence) = (vec!["sale".to_owned()], Some(evidence("form")));
        } else {
            change.opt_out = vec!["sale".to_owned()];
        }
        BatchWriteItem { request_id: request_id(), change: Some(change), link: None }
    });
    let batch = BatchWriteRequest { items: items.collect(), ..Default::default() };
    let response = client.batch_write(with_deadline(batch, TEST_TIMEOUT)).await.unwrap();
    for item in response.into_inner().results {
        assert!(matches!(item.result, Some(batch_write_result::Result::Change(_))), "{item:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full upgrade"]
async fn previous_release_applies_every_kind_of_write() {
    let mut up = Upgrade::start().await;
    up.upgrade(1).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("people.csv");
    // The current build receives every write, first as a follower and then as the leader.
    for leader in [0, 1] {
        up.lead(leader).await;
        let (current, previous) = (&up.cluster.nodes[1], &up.cluster.nodes[2]);
        call(current, leader).await;
        let row = format!("c{leader}@example.com,c{leader},2025-03-04,form");
        std::fs::write(&file, format!("email,id,date,source\n{row}\n")).unwrap();
        for line in SCRIPT.replace('#', &leader.to_string()).lines() {
            let words = line.split_whitespace();
            let mut words: Vec<_> = words
                .map(|word| if word == "FILE" { file.to_str().unwrap() } else { word })
                .collect();
            if words[0].starts_with("OPTED_") {
                let reason = std::mem::replace(&mut words[0], "check");
                words.extend(["-o", "json"]);
                let status = if reason == "OPTED_IN" { 0 } else { 3 };
                assert_contains(&expect(&previous.run(&words), status), &[reason]);
            } else {
                expect(&current.run(&words), 0);
            }
        }
    }
    assert_eq!(up.status().await.feature_level, up.level);
    up.clients.end().await;
    up.assert_converged().await;
}
