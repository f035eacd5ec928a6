//! Client imports: batching, lost responses and resumption.

use refrain::{
    client::{ImportStep, TaggedRow, identifier},
    proto::v1::{ImportHeader, ImportRow},
};
use test_support::builders::import_row;
use tonic::Code;

use super::fake::{Fake, Fault, error_status};

fn rows(count: u64) -> Vec<TaggedRow> {
    let row = |number: u64| {
        let purpose = if number % 700 == 3 { "unknown.thing" } else { "marketing.email" };
        TaggedRow { tag: number + 10, row: import_row(&format!("p{number}@example.com"), purpose) }
    };
    (0..count).map(row).collect()
}

#[tokio::test]
async fn import_batches_rows_and_reports_rejections() {
    let node = Fake::start();
    let mut steps: Vec<ImportStep> = Vec::new();
    let summary = node
        .client()
        .import(ImportHeader::default(), futures::stream::iter(rows(2_500)), |step| {
            steps.push(step.clone());
        })
        .await
        .unwrap();
    assert_eq!(
        (summary.rows, summary.changed, summary.refused, summary.skipped),
        (2_500, 2_496, 4, 0)
    );
    assert_eq!(summary.next_row, 2_500);
    let sizes: Vec<u64> = steps.iter().map(|step| step.rows).collect();
    assert_eq!(sizes, [1_000, 1_000, 500]);
    assert_eq!(steps[2].last_tag, 2_509);
    let rejected: Vec<(u64, u64)> = steps
        .iter()
        .flat_map(|step| &step.refused)
        .map(|rejection| (rejection.row, rejection.tag))
        .collect();
    assert_eq!(rejected, [(3, 13), (703, 713), (1_403, 1_413), (2_103, 2_113)]);
}

#[tokio::test]
async fn batch_with_lost_response_is_applied_once() {
    let (one, two) = Fake::pair();
    one.fail([Fault::ApplyThenCrash]);
    let client = Fake::client_builder(&[&one, &two]).build().unwrap();
    let summary = client
        .import(ImportHeader::default(), futures::stream::iter(rows(1_500)), |_| {})
        .await
        .unwrap();
    assert_eq!((summary.skipped, summary.changed), (1_000, 499));
    assert_eq!(two.model().events.len(), 1_497);
}

#[tokio::test]
async fn import_resumes_after_last_durable_batch() {
    let node = Fake::start();
    let client = node.client();
    let header = ImportHeader { import_id: client.new_request_id(), ..Default::default() };
    node.fail([
        Fault::None, // `GetImport` succeeds.
        Fault::None, // The first batch succeeds.
        Fault::Reject(error_status(Code::PermissionDenied, "MADE_UP", "not_applied")),
    ]);
    let mut durable = 0;
    let failed = client
        .import(header.clone(), futures::stream::iter(rows(1_500)), |step| {
            durable = step.next_row;
        })
        .await;
    assert_eq!(failed.unwrap_err().reason(), "MADE_UP");
    assert_eq!(durable, 1_000);
    let summary = client.import(header, futures::stream::iter(rows(1_500)), |_| {}).await.unwrap();
    assert_eq!((summary.rows, summary.skipped, summary.changed), (1_500, 1_000, 499));
    assert_eq!(node.model().events.len(), 1_497);
}

#[tokio::test]
async fn large_rows_produce_smaller_batches() {
    let node = Fake::start();
    let big = |number: u64| TaggedRow {
        tag: number,
        row: ImportRow {
            identifiers: vec![identifier::value("account", "x".repeat(100_000))],
            purposes: vec!["marketing.email".to_owned()],
            ..ImportRow::default()
        },
    };
    let mut steps = 0;
    let rows: Vec<TaggedRow> = (0..25).map(big).collect();
    let summary = node
        .client()
        .import(ImportHeader::default(), futures::stream::iter(rows), |_| {
            steps += 1;
        })
        .await
        .unwrap();
    assert_eq!((summary.next_row, steps), (25, 3));
}

#[tokio::test]
async fn pipelined_import_resends_steps_that_arrive_early() {
    let mut gaps = 0;
    for overtaken in 0..4 {
        let node = Fake::start();
        // The step is retried after a delay, so the next one arrives before it.
        let failure = Fault::Reject(error_status(Code::Unavailable, "NO_QUORUM", "not_applied"));
        node.fail((0..overtaken).map(|_| Fault::None).chain([failure]));
        let (header, mut steps) = (ImportHeader::default(), Vec::new());
        let rows = futures::stream::iter(rows(9_500));
        let on_commit = |step: &ImportStep| steps.push(step.next_row);
        let client = node.client();
        let summary = client.import_pipelined(header, rows, on_commit, |_| {});
        let summary = summary.await.unwrap();
        assert_eq!((summary.rows, summary.changed, summary.refused), (9_500, 9_486, 14));
        let expected: Vec<u64> = (1..=10).map(|step| 9_500.min(step * 1_000)).collect();
        assert_eq!(steps, expected);
        gaps += node.model().import_gaps;
    }
    assert!(gaps > 0, "no step arrived early");
}
