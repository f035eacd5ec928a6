//! `ImportOptOuts` and `GetImport`.

use std::time::{Instant, SystemTime};

use prost_types::Timestamp;
use refrain::{
    node::domain::value_sha256,
    proto::v1::{
        Decision, GetImportRequest, Identifier, ImportHeader, ImportOptOutsRequest,
        ImportOptOutsResponse, ImportRow, ImportRows, identifier::Form,
        import_opt_outs_request::Part,
    },
};
use test_support::builders::{import_row, opt_in, request_id};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::support::{Node, assert_rejected};

fn header(import_id: &str) -> ImportOptOutsRequest {
    part(Part::Header(ImportHeader { import_id: import_id.to_owned(), ..ImportHeader::default() }))
}

fn part(part: Part) -> ImportOptOutsRequest {
    ImportOptOutsRequest { part: Some(part) }
}

fn rows(first_row: u64, rows: Vec<ImportRow>) -> ImportOptOutsRequest {
    part(Part::Rows(ImportRows { first_row, rows }))
}

fn numbered(numbers: std::ops::Range<u64>) -> Vec<ImportRow> {
    numbers.map(|n| import_row(&format!("{n}@example.com"), "marketing")).collect()
}

async fn import(
    node: &Node,
    messages: Vec<ImportOptOutsRequest>,
) -> Result<ImportOptOutsResponse, Status> {
    let response = node.preferences().import_opt_outs(tokio_stream::iter(messages)).await?;
    Ok(response.into_inner())
}

async fn next_row(node: &Node, import_id: &str) -> u64 {
    let request =
        GetImportRequest { import_id: import_id.to_owned(), ..GetImportRequest::default() };
    let response = node.preferences().get_import(request).await;
    response.expect("get import").into_inner().next_row
}

#[tokio::test]
async fn invalid_rows_are_reported_and_valid_rows_imported() {
    let node = Node::start().await;
    let id = request_id();
    let mixed = vec![
        import_row("0@example.com", "sale"),
        import_row("not an address", "sale"),
        import_row("2@example.com", "nothing"),
        ImportRow::default(),
        import_row("4@example.com", "service.legal"),
        import_row("0@example.com", "sale"),
        import_row("6@example.com", "sale"),
    ];
    let report = import(&node, vec![header(&id), rows(0, mixed)]).await.expect("import");
    assert_eq!((report.rows, report.changed, report.unchanged, report.skipped), (7, 2, 1, 0));
    assert_eq!((report.refused, report.next_row, report.revision), (4, 7, 3));
    let rejected: Vec<(u64, &str)> = report
        .refusals
        .iter()
        .map(|rejection| (rejection.row, rejection.reason.as_str()))
        .collect();
    assert_eq!(
        rejected,
        [
            (1, "IDENTIFIER_INVALID"),
            (2, "PURPOSE_UNKNOWN"),
            (3, "IDENTIFIERS_REQUIRED"),
            (4, "PURPOSE_ESSENTIAL")
        ]
    );
    assert!(report.refusals.iter().all(|rejection| !rejection.message.contains("address\"")));
    for (address, decision) in
        [("0", Decision::Deny), ("2", Decision::Allow), ("6", Decision::Deny)]
    {
        let response = node.check(&format!("{address}@example.com"), "sale").await;
        assert_eq!(response.decision(), decision);
    }
    assert_eq!(next_row(&node, &id).await, 7);
}

#[tokio::test]
async fn row_timestamp_preserves_only_later_opt_in() {
    let node = Node::start().await;
    let now = Timestamp::from(SystemTime::now());
    let at = |seconds| Some(Timestamp { seconds, ..now });
    let bad = Some(Timestamp { nanos: -1, ..now });
    let cases = [
        ("earlier", at(now.seconds - 3_600), Decision::Allow),
        ("ahead", at(now.seconds + 3_600), Decision::Deny),
        ("bad", bad, Decision::Deny),
        ("none", None, Decision::Deny),
    ];
    let mut list = Vec::new();
    for (name, expressed_at, _) in cases {
        let address = format!("{name}@example.com");
        let consent = opt_in(&address, "marketing.email");
        node.preferences().set_opt_in(consent).await.expect("opt in");
        list.push(ImportRow { expressed_at, ..import_row(&address, "marketing.email") });
    }
    let report = import(&node, vec![header(&request_id()), rows(0, list)]).await;
    let report = report.expect("import");
    assert_eq!((report.rows, report.refused), (4, 0));
    for (name, _, decision) in cases {
        let address = format!("{name}@example.com");
        let response = node.check(&address, "marketing.email").await;
        assert_eq!(response.decision(), decision, "{name}");
    }
}

#[tokio::test]
async fn interrupted_import_resumes() {
    let node = Node::start().await;
    let id = request_id();
    assert_eq!(next_row(&node, &id).await, 0);
    let first = import(&node, vec![header(&id), rows(0, numbered(0..600))]).await.expect("first");
    assert_eq!((first.changed, first.next_row), (600, 600));
    assert_eq!(next_row(&node, &id).await, 600);

    let messages =
        vec![header(&id), rows(500, numbered(500..900)), rows(900, numbered(900..1_000))];
    let second = import(&node, messages).await.expect("second");
    assert_eq!((second.rows, second.changed, second.skipped), (500, 400, 100));
    assert_eq!((second.next_row, second.revision), (1_000, 1_001));
}

#[tokio::test]
async fn resent_chunk_reports_invalid_rows_again() {
    let node = Node::start().await;
    let id = request_id();
    let bad = || vec![import_row("", "sale"), import_row("1@example.com", "sale")];
    let first = import(&node, vec![header(&id), rows(0, bad())]).await.expect("first");
    assert_eq!((first.refused, first.changed), (1, 1));
    let again = import(&node, vec![header(&id), rows(0, bad())]).await.expect("again");
    assert_eq!((again.refused, again.changed, again.skipped), (1, 0, 1));
}

#[tokio::test]
async fn empty_import_returns_progress() {
    let node = Node::start().await;
    let id = request_id();
    let empty = || async { import(&node, vec![header(&id)]).await.expect("empty") };
    assert_eq!((empty().await.rows, empty().await.next_row), (0, 0));
    import(&node, vec![header(&id), rows(0, numbered(0..3))]).await.expect("rows");
    assert_eq!((empty().await.rows, empty().await.next_row), (0, 3));
}

#[tokio::test]
async fn invalid_import_streams_are_rejected() {
    let node = Node::start().await;
    let id = request_id();
    let one = || numbered(0..1);
    let invalid = Code::InvalidArgument;
    for (messages, code, reason) in [
        (vec![], invalid, "IMPORT_HEADER_REQUIRED"),
        (vec![rows(0, one())], invalid, "IMPORT_HEADER_REQUIRED"),
        (vec![ImportOptOutsRequest { part: None }], invalid, "IMPORT_PART_REQUIRED"),
        (vec![header(&id), header(&id)], invalid, "IMPORT_HEADER_REPEATED"),
        (vec![header(""), rows(0, one())], invalid, "REQUEST_ID_INVALID"),
        (vec![header(&id), rows(0, vec![])], invalid, "IMPORT_ROWS_REQUIRED"),
        (vec![header(&id), rows(0, numbered(0..1_001))], invalid, "IMPORT_CHUNK_TOO_LARGE"),
        (vec![header(&id), rows(5, one())], invalid, "IMPORT_GAP"),
        (vec![header(&id), rows(u64::MAX, one())], invalid, "IMPORT_CHUNK_TOO_LARGE"),
    ] {
        let description = format!("{messages:?}");
        let status = import(&node, messages).await.expect_err(&description);
        super::support::assert_status(&status, code, reason);
    }
    let unknown = part(Part::Header(ImportHeader {
        import_id: id.clone(),
        namespace: "x".to_owned(),
        ..ImportHeader::default()
    }));
    let response = import(&node, vec![unknown, rows(0, one())]).await;
    assert_rejected(response, Code::NotFound, "NAMESPACE_UNKNOWN");
    let newer = part(Part::Header(ImportHeader {
        import_id: id,
        schema_version: 99,
        ..ImportHeader::default()
    }));
    let response = import(&node, vec![newer, rows(0, one())]).await;
    assert_rejected(response, Code::FailedPrecondition, "SCHEMA_UNKNOWN");
}

#[tokio::test]
async fn rows_that_overtake_earlier_ones_wait_for_them() {
    let node = Node::start().await;
    // The wait is bounded, so a stalled machine can miss it.
    for _ in 0..5 {
        let id = request_id();
        let late = import(&node, vec![header(&id), rows(50, numbered(50..51))]);
        let early = import(&node, vec![header(&id), rows(0, numbered(0..50))]);
        let (late, early) = tokio::join!(late, early);
        early.expect("the first rows");
        if late.is_ok() {
            assert_eq!(next_row(&node, &id).await, 51);
            return;
        }
    }
    panic!("the later rows were always rejected");
}

#[tokio::test]
async fn failure_after_partial_import_reports_unknown_outcome() {
    let node = Node::start().await;
    let id = request_id();
    let messages = vec![header(&id), rows(0, numbered(0..10)), rows(20, numbered(20..21))];
    let status = import(&node, messages).await.expect_err("a gap");
    let info = status.get_details_error_info().expect("info");
    assert_eq!(info.reason, "IMPORT_GAP");
    assert_eq!(info.metadata.get("outcome").map(String::as_str), Some("unknown"));
    assert_eq!(next_row(&node, &id).await, 10);

    let messages = vec![header(&id), rows(20, numbered(20..21)), rows(10, numbered(10..11))];
    let status = import(&node, messages).await.expect_err("a gap");
    let info = status.get_details_error_info().expect("info");
    assert_eq!(info.metadata["outcome"] == "unknown", next_row(&node, &id).await == 11);
}

#[tokio::test]
#[ignore = "slow: .ci/run full cluster"]
async fn import_of_100k_rows_finishes_within_one_minute() {
    let node = Node::start().await;
    let id = request_id();
    let hashed = |n: u64| ImportRow {
        identifiers: vec![Identifier {
            r#type: "email".to_owned(),
            form: Some(Form::Sha256(value_sha256(&format!("{n}@example.com")).to_vec())),
        }],
        purposes: vec!["marketing.email".to_owned()],
        ..ImportRow::default()
    };
    let mut messages = vec![header(&id)];
    messages.extend((0..200).map(|chunk| {
        let first = chunk * 500;
        rows(first, (first..first + 500).map(hashed).collect())
    }));
    let started = Instant::now();
    let report = import(&node, messages).await.expect("import");
    assert_eq!((report.rows, report.changed, report.next_row), (100_000, 100_000, 100_000));
    let elapsed = started.elapsed();
    assert!(elapsed.as_secs() < 60, "{elapsed:?}");
    assert_eq!(node.check("99999@example.com", "marketing.email").await.decision(), Decision::Deny);
}
