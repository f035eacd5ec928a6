//! Preferences over gRPC. Writes go to one follower and reads to the other.

use refrain::proto::v1::import_opt_outs_request::Part;
use refrain::proto::v1::watch_response::Item;
use refrain::proto::v1::{
    BatchCheckRequest, BatchWriteItem, BatchWriteRequest, CreateLinkRequest, CreatePageLinkRequest,
    Decision, EraseEvidenceRequest, ErasePersonRequest, Event, EventKind, ExplainRequest,
    GetImportRequest, GetPreferencesRequest, GetTokensRequest, Identifier, ImportEntriesRequest,
    ImportEntry, ImportHeader, ImportOptOutsRequest, ImportRows, LinkIdentifiersRequest,
    ListEventsRequest, ListImportsRequest, ListStampKeysRequest, ReadEvidenceRequest, Reason,
    ReportSignalRequest, SetOptInRequest, SetOptOutRequest, SetPreferencesRequest, Signal,
    VerifyStampRequest, WatchRequest, batch_check_item, batch_write_result, check_stream_response,
    decision_service_client::DecisionServiceClient, identifier::Form,
    preference_service_client::PreferenceServiceClient, stamp_service_client::StampServiceClient,
    watch_service_client::WatchServiceClient,
};
use test_support::{
    TEST_TIMEOUT,
    builders::{check_request, evidence, import_row, request_id, stream_request},
    eventually,
};
use tokio::time::timeout;

use super::Fixture;
use crate::interfaces::trio::{ADA, email_identifiers};

const EVE: &str = "eve@example.com";

fn marketing() -> Vec<String> {
    vec!["marketing".to_owned()]
}

pub async fn opt_out_and_opt_in(fixture: &Fixture) {
    let trio = &fixture.trio;
    let mut near = PreferenceServiceClient::new(trio.channel(fixture.near, ADA));
    let mut far = PreferenceServiceClient::new(trio.channel(fixture.far, ADA));
    let all = [fixture.far, fixture.near, fixture.leader];
    let request = check_request(EVE, "marketing.email");

    // Retrying the same request on another node returns the original result.
    let out = SetOptOutRequest {
        request_id: request_id(),
        identifiers: email_identifiers(EVE),
        purposes: marketing(),
        ..SetOptOutRequest::default()
    };
    let done = near.set_opt_out(out.clone()).await.unwrap().into_inner();
    assert_eq!(far.set_opt_out(out).await.unwrap().into_inner(), done);
    trio.assert_reason(&all, &request, Reason::OptedOut).await;
    let back = SetOptInRequest {
        identifiers: email_identifiers(EVE),
        purposes: marketing(),
        evidence: Some(evidence("ticked the box")),
        if_last_revision: Some(done.revision),
        ..SetOptInRequest::default()
    };
    let back = far.set_opt_in(back).await.unwrap().into_inner();
    assert!(back.changed);
    // Read the evidence from a node other than the one that encrypted it.
    let read = ReadEvidenceRequest {
        identifiers: email_identifiers(EVE),
        revision: back.revision,
        reason: "an audit".to_owned(),
        ..ReadEvidenceRequest::default()
    };
    let read = near.read_evidence(read).await.unwrap().into_inner();
    assert_eq!(read.evidence, Some(evidence("ticked the box")));
    trio.assert_reason(&all, &request, Reason::OptedIn).await;
    let both = SetPreferencesRequest {
        identifiers: email_identifiers(EVE),
        opt_out: marketing(),
        opt_in: vec!["analytics".to_owned()],
        evidence: Some(evidence("ticked the box")),
        ..SetPreferencesRequest::default()
    };
    assert!(near.set_preferences(both).await.unwrap().get_ref().changed);
    trio.assert_reason(&all, &request, Reason::OptedOut).await;
    let signal = ReportSignalRequest {
        identifiers: email_identifiers(EVE),
        signal: Signal::Gpc.into(),
        ..ReportSignalRequest::default()
    };
    let signaled = near.report_signal(signal).await.unwrap().into_inner();
    let sale = check_request(EVE, "sale");
    trio.assert_reason(&all, &sale, Reason::OptedOut).await;

    // Erasure is idempotent, even when it is retried on another node.
    let erase = EraseEvidenceRequest {
        request_id: request_id(),
        identifiers: email_identifiers(EVE),
        ..EraseEvidenceRequest::default()
    };
    let erased = far.erase_evidence(erase.clone()).await.unwrap().into_inner();
    assert_eq!((erased.erased, erased.remaining), (2, 0));
    let again = near.erase_evidence(erase).await.unwrap().into_inner();
    assert_eq!(again, erased);

    let query = GetPreferencesRequest {
        identifiers: email_identifiers(EVE),
        ..GetPreferencesRequest::default()
    };
    let found = far.get_preferences(query).await.unwrap().into_inner();
    assert_eq!(found.last_revision, signaled.revision);
    let history =
        ListEventsRequest { identifiers: email_identifiers(EVE), ..ListEventsRequest::default() };
    let events = far.list_events(history).await.unwrap().into_inner().events;
    let kinds: Vec<_> = events.iter().map(Event::kind).collect();
    let [out, r#in] = [EventKind::OptOut, EventKind::OptIn];
    assert_eq!(kinds, [out, EventKind::Preferences, r#in, out]);

    let items = ["marketing.email", "analytics", "nothing"];
    let items = items.map(|purpose| check_request(EVE, purpose)).to_vec();
    let mut decisions = DecisionServiceClient::new(trio.channel(fixture.far, ADA));
    let batch = BatchCheckRequest { items };
    let results = decisions.batch_check(batch.clone()).await.unwrap();
    let results = results.into_inner().results.into_iter();
    let batched: Vec<_> = results
        .map(|item| match item.result.unwrap() {
            batch_check_item::Result::Ok(response) => Ok(response.decision()),
            batch_check_item::Result::Error(error) => Err(error.reason),
        })
        .collect();
    let expected = [Ok(Decision::Deny), Ok(Decision::Allow), Err("PURPOSE_UNKNOWN".to_owned())];
    assert_eq!(batched, expected);
    let numbered =
        (0..).zip(batch.items).map(|(n, item): (usize, _)| stream_request(n.to_string(), item));
    let numbered: Vec<_> = numbered.collect();
    let responses = decisions.check_stream(tokio_stream::iter(numbered)).await;
    let mut responses = responses.unwrap().into_inner();
    let mut streamed = vec![None; expected.len()];
    while let Some(response) = timeout(TEST_TIMEOUT, responses.message()).await.unwrap().unwrap() {
        let index: usize = response.correlation_id.parse().unwrap();
        streamed[index] = Some(match response.result.unwrap() {
            check_stream_response::Result::Ok(response) => Ok(response.decision()),
            check_stream_response::Result::Error(error) => Err(error.reason),
        });
    }
    assert_eq!(streamed, expected.map(Some));
}

pub async fn linked_identifiers(fixture: &Fixture) {
    let trio = &fixture.trio;
    let mut near = PreferenceServiceClient::new(trio.channel(fixture.near, ADA));
    let account =
        Identifier { r#type: "account".to_owned(), form: Some(Form::Value("4711".to_owned())) };
    let link = LinkIdentifiersRequest {
        identifiers: [email_identifiers("lea@example.com"), vec![account.clone()]].concat(),
        ..LinkIdentifiersRequest::default()
    };
    let linked = near.link_identifiers(link.clone()).await.unwrap();
    assert!(linked.get_ref().changed);
    let items = vec![BatchWriteItem { link: Some(link), ..BatchWriteItem::default() }];
    let again = near.batch_write(BatchWriteRequest { namespace: String::new(), items }).await;
    let result = again.unwrap().into_inner().results.remove(0).result;
    assert!(matches!(result, Some(batch_write_result::Result::Link(link)) if !link.changed));
    trio.opt_out(fixture.far, "lea@example.com", "marketing").await;
    let mut request = check_request("", "marketing.email");
    request.identifiers = vec![account];
    let all = [fixture.far, fixture.near, fixture.leader];
    trio.assert_reason(&all, &request, Reason::OptedOut).await;

    let erase = ErasePersonRequest {
        identifiers: email_identifiers("lea@example.com"),
        linked: true,
        ..ErasePersonRequest::default()
    };
    let erased = near.erase_person(erase).await.unwrap().into_inner();
    assert_eq!(erased.identifier_types, ["email", "account"]);
    "analytics".clone_into(&mut request.purpose);
    trio.assert_reason(&all, &request, Reason::OptedOut).await;
}

pub async fn import_and_watch(fixture: &Fixture) {
    let trio = &fixture.trio;
    let mut near = PreferenceServiceClient::new(trio.channel(fixture.near, ADA));
    let mut far = PreferenceServiceClient::new(trio.channel(fixture.far, ADA));
    let mut watches = WatchServiceClient::new(trio.channel(fixture.far, ADA));
    let follow = WatchRequest {
        purposes: vec!["analytics".to_owned()],
        heartbeat_interval_ms: 100,
        ..WatchRequest::default()
    };
    let mut stream = watches.watch(follow).await.unwrap().into_inner();

    let import_id = request_id();
    let header = ImportHeader { import_id: import_id.clone(), ..ImportHeader::default() };
    let rows = (0..3).map(|n| import_row(&format!("{n}@example.com"), "analytics"));
    let rows = ImportRows { first_row: 0, rows: rows.collect() };
    let parts = [Part::Header(header), Part::Rows(rows)];
    let parts = parts.map(|part| ImportOptOutsRequest { part: Some(part) });
    let report = near.import_opt_outs(tokio_stream::iter(parts)).await;
    let report = report.unwrap().into_inner();
    assert_eq!((report.changed, report.next_row), (3, 3), "{report:?}");
    let import = GetImportRequest { import_id, ..GetImportRequest::default() };
    let progress = far.get_import(import).await.unwrap().into_inner();
    assert_eq!(progress.next_row, 3);
    let listed = far.list_imports(ListImportsRequest::default()).await.unwrap();
    assert_eq!(listed.get_ref().imports[0].rows, 3);
    let bounce = ImportEntriesRequest {
        header: Some(ImportHeader { import_id: request_id(), ..ImportHeader::default() }),
        entries: vec![ImportEntry::new(import_row("gone@example.com", "marketing.email"), true)],
        ..ImportEntriesRequest::default()
    };
    let bounced = far.import_entries(bounce).await.unwrap().into_inner();
    assert_eq!(bounced.report.unwrap().changed, 1);
    let mut seen = Vec::new();
    while seen.len() < 3 {
        let sent = timeout(TEST_TIMEOUT, stream.message()).await.unwrap().unwrap();
        match sent.unwrap().item.unwrap() {
            Item::Event(event) => seen.push((event.revision, event.signal())),
            Item::Heartbeat(_) => {}
            other => panic!("{other:?}"),
        }
    }
    let last = report.revision;
    let expected = [last - 2, last - 1, last].map(|revision| (revision, Signal::Import));
    assert_eq!(seen, expected);

    let request = ExplainRequest {
        identifiers: email_identifiers("0@example.com"),
        purpose: "analytics".to_owned(),
        ..ExplainRequest::default()
    };
    let response = far.explain(request).await.unwrap().into_inner();
    assert_eq!(response.check.unwrap().reason(), Reason::OptedOut);
    assert_eq!(response.explanation.unwrap().identifier, Some(0));

    let request = GetTokensRequest {
        identifiers: email_identifiers("0@example.com"),
        ..GetTokensRequest::default()
    };
    let response = far.get_tokens(request.clone()).await.unwrap().into_inner();
    assert_eq!(near.get_tokens(request).await.unwrap().into_inner(), response);
    let mut by_token = check_request("", "analytics");
    by_token.identifiers = response.tokens;
    let all = [fixture.far, fixture.leader];
    trio.assert_reason(&all, &by_token, Reason::OptedOut).await;
    let request = CreateLinkRequest {
        identifiers: email_identifiers("0@example.com"),
        purposes: marketing(),
        ..CreateLinkRequest::default()
    };
    let path = near.create_link(request.clone()).await.unwrap();
    let path = path.into_inner().path;
    assert!(path.starts_with("/u/"), "{path}");
    let same = far.create_link(request).await.unwrap().into_inner();
    assert_eq!(same.path, path, "all nodes should generate the same link");
    let request = CreatePageLinkRequest {
        identifiers: email_identifiers("0@example.com"),
        ..CreatePageLinkRequest::default()
    };
    let page = near.create_page_link(request).await.unwrap().into_inner();
    assert!(page.path.starts_with("/u/") && page.expires_at.is_some());
}

pub async fn stamps(fixture: &Fixture) {
    let trio = &fixture.trio;
    let mut request = check_request("grace@example.com", "analytics");
    request.want_stamp = true;
    let response = eventually("a stamp is issued", || async {
        let response = trio.check(fixture.near, ADA, request.clone()).await.unwrap();
        (!response.stamp.is_empty()).then_some(response)
    })
    .await;
    let mut far = StampServiceClient::new(trio.channel(fixture.far, ADA));
    let verify = VerifyStampRequest {
        stamp: response.stamp,
        purpose: "analytics".to_owned(),
        ..VerifyStampRequest::default()
    };
    let verified = far.verify(verify).await.unwrap().into_inner();
    assert_eq!(verified.decision(), Decision::Allow);
    assert_eq!(verified.stamped_revision, response.revision);
    let keys = far.list_keys(ListStampKeysRequest {}).await.unwrap();
    let keys = keys.into_inner().keys;
    let signer = &trio.nodes[fixture.near].id;
    assert!(keys.iter().any(|key| key.node_id == *signer), "{keys:?}");
}
