//! Audit export: filtering, ordering and resumption.

use std::time::{Duration, SystemTime};

use refrain::{
    node::auth::Permission,
    proto::v1::{
        Event, EventKind, ExportRequest, ExportResponse, audit_service_client::AuditServiceClient,
    },
};
use test_support::builders::{email, opt_out, with_token};
use tonic::{Code, Status};

use super::{
    principals::{grant, with_principals},
    support::{Node, assert_rejected},
};

async fn chunks(node: &Node, request: ExportRequest) -> Result<Vec<ExportResponse>, Status> {
    let mut client = AuditServiceClient::new(node.channel.clone());
    let mut stream = client.export(request).await?.into_inner();
    let mut chunks = Vec::new();
    while let Some(chunk) = stream.message().await? {
        chunks.push(chunk);
    }
    Ok(chunks)
}

/// Returns the exported events. Asserts that only the last chunk is marked complete.
async fn exported(node: &Node, request: ExportRequest) -> Vec<Event> {
    let chunks = chunks(node, request).await.unwrap();
    let complete: Vec<bool> = chunks.iter().map(|chunk| chunk.complete).collect();
    let (last, others) = complete.split_last().unwrap();
    assert!(*last && !others.contains(&true), "{complete:?}");
    chunks.into_iter().flat_map(|chunk| chunk.events).collect()
}

fn revisions(events: &[Event]) -> Vec<u64> {
    events.iter().map(|event| event.revision).collect()
}

#[tokio::test]
async fn export_returns_each_matching_event_once() {
    let node = Node::start().await;
    node.add_namespace("other").await;
    let mut ours = opt_out("chosen@example.com", "sale");
    ours.service = "shop".to_owned();
    let ours = node.preferences().set_opt_out(ours).await.unwrap();
    let ours = ours.into_inner();
    let mut theirs = opt_out("chosen@example.com", "sale");
    theirs.namespace = "other".to_owned();
    let theirs = node.preferences().set_opt_out(theirs).await.unwrap();
    let theirs = theirs.into_inner().revision;
    node.opt_out_many(600).await;

    let all = exported(&node, ExportRequest::default()).await;
    let newest = all.last().unwrap().revision;
    assert_eq!(revisions(&all), (1..=newest).collect::<Vec<_>>());
    let kinds: Vec<EventKind> = all.iter().map(Event::kind).collect();
    assert_eq!(kinds[0], EventKind::Created);
    assert!(kinds.contains(&EventKind::Namespace));

    let of_shop = ExportRequest { service: "shop".to_owned(), ..ExportRequest::default() };
    let of_shop = exported(&node, of_shop).await;
    assert_eq!(revisions(&of_shop), [ours.revision]);
    assert_eq!(of_shop[0].service, "shop");
    let of_other = ExportRequest { namespace: "other".to_owned(), ..ExportRequest::default() };
    let of_other = revisions(&exported(&node, of_other).await);
    assert!(of_other.contains(&theirs) && !of_other.contains(&ours.revision));
    let of_person = ExportRequest {
        identifiers: vec![email("CHOSEN@example.com")],
        ..ExportRequest::default()
    };
    let of_person = revisions(&exported(&node, of_person).await);
    assert_eq!(of_person, [ours.revision], "only events in `default` should match");

    // Filter by time, from the third event up to but excluding the import. All imported rows share
    // one timestamp, so all of them are excluded.
    let (first, last) = (&all[2], &all[all.len() - 1]);
    let span = ExportRequest {
        since: first.received_at,
        until: last.received_at,
        ..ExportRequest::default()
    };
    let within = all.iter().filter(|event| {
        let at = |event: &Event| event.received_at.map(|at| (at.seconds, at.nanos));
        at(event) >= at(first) && at(event) < at(last)
    });
    let expected: Vec<u64> = within.map(|event| event.revision).collect();
    assert_eq!(revisions(&exported(&node, span).await), expected);
    let later = ExportRequest {
        since: Some((SystemTime::now() + Duration::from_secs(60)).into()),
        ..ExportRequest::default()
    };
    assert_eq!(exported(&node, later).await, []);
}

#[tokio::test]
async fn interrupted_export_resumes() {
    let node = Node::start().await;
    // Create enough events to require more than one chunk.
    node.opt_out_many(6_000).await;
    let whole = chunks(&node, ExportRequest::default()).await.unwrap();
    assert!(whole.len() > 1, "expected more than one chunk");
    let from = whole[0].next_revision;
    let rest = ExportRequest { from_revision: from, ..ExportRequest::default() };
    let rest = exported(&node, rest).await;
    assert_eq!(rest.first().map(|event| event.revision), Some(from));
    let newest = rest.last().unwrap().revision;
    let whole: Vec<Event> = whole.into_iter().flat_map(|chunk| chunk.events).collect();
    assert_eq!(revisions(&whole), (1..=newest).collect::<Vec<_>>());

    let next = |from_revision| ExportRequest { from_revision, ..ExportRequest::default() };
    assert_eq!(exported(&node, next(newest + 1)).await, []);
    let ahead = chunks(&node, next(newest + 2)).await;
    assert_rejected(ahead, Code::FailedPrecondition, "REVISION_AHEAD");
}

#[tokio::test]
async fn invalid_or_unauthorized_export_is_rejected() {
    let node = Node::start().await;
    let now = SystemTime::now();
    let empty = ExportRequest {
        since: Some(now.into()),
        until: Some(now.into()),
        ..ExportRequest::default()
    };
    let empty = chunks(&node, empty).await;
    assert_rejected(empty, Code::InvalidArgument, "SPAN_EMPTY");
    let unknown = ExportRequest { namespace: "nowhere".to_owned(), ..ExportRequest::default() };
    let unknown = chunks(&node, unknown).await;
    assert_rejected(unknown, Code::NotFound, "NAMESPACE_UNKNOWN");

    // An auditor of one namespace cannot export other namespaces or cluster-wide events.
    let here = grant(&[Permission::Audit], Some(&["default"]), None);
    let node = with_principals([("auditor".to_owned(), vec![here])]).await;
    let mut client = AuditServiceClient::new(node.channel.clone());
    let all = client.export(with_token("auditor", ExportRequest::default())).await;
    assert_rejected(all, Code::PermissionDenied, "PERMISSION_DENIED");
    let ours = ExportRequest { namespace: "default".to_owned(), ..ExportRequest::default() };
    let mut ours = client.export(with_token("auditor", ours)).await.unwrap().into_inner();
    let first = ours.message().await.unwrap().unwrap();
    assert!(first.complete && first.events.is_empty(), "{first:?}");
}
