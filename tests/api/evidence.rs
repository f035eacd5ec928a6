//! Reading, erasing and exporting consent evidence, and the permissions required for each.

use refrain::{
    node::{
        auth::Permission,
        config::Config,
        storage::{log::MemoryLog, memory::MemoryFiles},
    },
    proto::v1::{
        AddNamespaceRequest, Decision, EraseEvidenceRequest, EraseEvidenceResponse, EventKind,
        ExportEvidenceKeysRequest, ExportRequest, ListEventsRequest, ReadEvidenceRequest,
        SetOptInRequest, audit_service_client::AuditServiceClient,
        backup_service_client::BackupServiceClient,
    },
};
use test_support::builders::{email, opt_in, request_id, with_token};
use tonic::{Code, Status};

use super::{
    principals::{grant, with_principals},
    support::{Node, assert_rejected},
};

async fn record_opt_in(node: &Node, address: &str) {
    let request = opt_in(address, "sale");
    node.preferences().set_opt_in(request).await.unwrap();
}

fn erase_request(address: &str) -> EraseEvidenceRequest {
    EraseEvidenceRequest {
        request_id: request_id(),
        identifiers: vec![email(address)],
        ..EraseEvidenceRequest::default()
    }
}

async fn erase(
    node: &Node,
    request: EraseEvidenceRequest,
) -> Result<EraseEvidenceResponse, Status> {
    let done = node.preferences().erase_evidence(request).await;
    done.map(tonic::Response::into_inner)
}

#[tokio::test]
async fn erasure_is_idempotent_and_keeps_events() {
    let node = Node::start().await;
    record_opt_in(&node, "ada@example.com").await;
    record_opt_in(&node, "ben@example.com").await;
    let request = erase_request("ada@example.com");
    let done = erase(&node, request.clone()).await.unwrap();
    assert_eq!((done.revision, done.erased, done.remaining), (4, 1, 0));
    assert_eq!(done.request_id, request.request_id);
    assert_eq!(erase(&node, request.clone()).await.unwrap(), done);
    let nothing = erase(&node, erase_request("ada@example.com")).await.unwrap();
    assert_eq!((nothing.event_id.as_str(), nothing.erased), ("", 0));

    let other = EraseEvidenceRequest { identifiers: vec![email("ben@example.com")], ..request };
    let reused = erase(&node, other).await;
    assert_rejected(reused, Code::AlreadyExists, "REQUEST_ID_REUSED");
    let no_identifiers = EraseEvidenceRequest::default();
    let no_identifiers = erase(&node, no_identifiers).await;
    assert_rejected(no_identifiers, Code::InvalidArgument, "IDENTIFIERS_REQUIRED");
    let unknown_namespace = EraseEvidenceRequest {
        namespace: "nowhere".to_owned(),
        ..erase_request("ada@example.com")
    };
    let unknown_namespace = erase(&node, unknown_namespace).await;
    assert_rejected(unknown_namespace, Code::NotFound, "NAMESPACE_UNKNOWN");

    let response = node.check("ada@example.com", "sale").await;
    assert_eq!(response.decision(), Decision::Allow);
    let history = ListEventsRequest {
        identifiers: vec![email("ada@example.com")],
        ..ListEventsRequest::default()
    };
    let events = node.preferences().list_events(history).await.unwrap();
    let events = events.into_inner().events;
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].kind(), EventKind::OptIn);
    assert_eq!(events[0].evidence_sha256.len(), 32);
}

#[tokio::test]
async fn erasure_requires_grant_for_all_purposes() {
    let all = [Permission::OptIn, Permission::OptOut, Permission::Audit];
    let here = grant(&[Permission::Erase], Some(&["default"]), None);
    let elsewhere = grant(&[Permission::Erase], Some(&["other"]), None);
    // An opt-in has a single evidence record for all of its purposes. A grant limited to one
    // purpose therefore does not permit erasing the record.
    let a_purpose = grant(&[Permission::Erase], None, Some(&["sale"]));
    let node = with_principals([
        ("officer".to_owned(), vec![here]),
        ("elsewhere".to_owned(), vec![elsewhere]),
        ("narrow".to_owned(), vec![a_purpose]),
        ("mailer".to_owned(), vec![grant(&all, None, None)]),
    ])
    .await;
    let mut preferences = node.preferences();
    for name in ["elsewhere", "narrow", "mailer"] {
        let request = with_token(name, erase_request("ada@example.com"));
        let rejected = preferences.erase_evidence(request).await;
        assert_rejected(rejected, Code::PermissionDenied, "PERMISSION_DENIED");
    }
    let request = with_token("officer", erase_request("ada@example.com"));
    let done = preferences.erase_evidence(request).await.unwrap();
    assert_eq!(done.into_inner().erased, 0);
}

#[tokio::test]
async fn reading_evidence_requires_permission_and_reason() {
    let may = |permission| vec![grant(&[permission], None, None)];
    let node = with_principals([
        ("officer".to_owned(), may(Permission::Evidence)),
        ("eraser".to_owned(), may(Permission::Erase)),
        ("auditor".to_owned(), may(Permission::Audit)),
        ("shop".to_owned(), may(Permission::OptIn)),
    ])
    .await;
    let mut preferences = node.preferences();
    let ada = || vec![email("ada@example.com")];
    let opt_in = opt_in("ada@example.com", "sale");
    let done = preferences.set_opt_in(with_token("shop", opt_in)).await.unwrap();
    let read = |reason: &str| ReadEvidenceRequest {
        identifiers: ada(),
        revision: done.get_ref().revision,
        reason: reason.to_owned(),
        ..ReadEvidenceRequest::default()
    };
    let rejected = preferences.read_evidence(with_token("auditor", read("an audit"))).await;
    assert_rejected(rejected, Code::PermissionDenied, "PERMISSION_DENIED");
    let rejected = preferences.read_evidence(with_token("officer", read(""))).await;
    assert_rejected(rejected, Code::InvalidArgument, "REASON_REQUIRED");
    let response = preferences.read_evidence(with_token("officer", read("an audit"))).await;
    let response = response.unwrap().into_inner();
    assert_eq!(response.evidence.unwrap().statement, "ticked the box");
    let export = ExportRequest { identifiers: ada(), ..ExportRequest::default() };
    let mut audit = AuditServiceClient::new(node.channel.clone());
    let mut events = audit.export(with_token("auditor", export)).await.unwrap().into_inner();
    let events = events.message().await.unwrap().unwrap().events;
    let event = events.iter().find(|event| event.id == response.event_id).unwrap();
    assert_eq!(event.principal, "officer");
    assert_eq!(event.evidence_read.as_ref().unwrap().reason, "an audit");
    let erase = with_token("eraser", erase_request("ada@example.com"));
    preferences.erase_evidence(erase).await.unwrap();
    let rejected = preferences.read_evidence(with_token("officer", read("again"))).await;
    assert_rejected(rejected, Code::NotFound, "EVIDENCE_UNKNOWN");
}

#[tokio::test]
async fn exporting_keys_needs_both_permissions_and_is_recorded() {
    use Permission::{Audit, Backup, OptIn};
    let may = |name: &str, permissions| (name.to_owned(), vec![grant(permissions, None, None)]);
    let both = [Backup, Permission::Evidence];
    let partial = [grant(&both[..1], None, None), grant(&both[1..], Some(&["default"]), None)];
    let node = with_principals([
        may("shop", &[OptIn, Audit][..]),
        may("copier", &both[..1]),
        may("officer", &both[1..]),
        may("archiver", &both),
        ("partial".to_owned(), partial.to_vec()),
    ])
    .await;
    let opt_in = with_token("shop", opt_in("ada@example.com", "sale"));
    let done = node.preferences().set_opt_in(opt_in).await.unwrap();
    let revision = done.get_ref().revision;
    let export = |name, recorded_at| {
        let request = ExportEvidenceKeysRequest {
            from_revision: 1,
            to_revision: revision,
            recorded_at,
            with_token_key: false,
        };
        let mut backup = BackupServiceClient::new(node.channel.clone());
        async move { backup.export_evidence_keys(with_token(name, request)).await }
    };
    for name in ["copier", "officer", "partial"] {
        let denied = export(name, 0).await;
        assert_rejected(denied, Code::PermissionDenied, "PERMISSION_DENIED");
    }
    // Every export must be recorded in an audit event. A caller can reuse an existing audit event
    // by passing its revision as `recorded_at`. If the caller passes the revision of an unrelated
    // event, a new audit event must still be recorded.
    let page = export("archiver", revision).await.unwrap().into_inner();
    assert_eq!((page.keys[0].revision, page.unavailable), (revision, 0));
    let again = export("archiver", page.recorded_at).await.unwrap();
    assert_eq!(again.into_inner(), page);
    let mut audit = AuditServiceClient::new(node.channel.clone());
    let events = audit.export(with_token("shop", ExportRequest::default())).await;
    let events = events.unwrap().into_inner().message().await.unwrap();
    let last = events.unwrap().events.pop().unwrap();
    assert_eq!(
        (last.kind(), last.revision, last.principal.as_str()),
        (EventKind::EvidenceKeysExported, revision + 1, "archiver")
    );
}

#[tokio::test]
async fn opaque_keys_of_different_principals_do_not_collide() {
    let may = |name: &str| {
        let grants = vec![grant(&[Permission::OptIn, Permission::Registry], None, None)];
        (name.to_owned(), grants)
    };
    let node = with_principals([may("shop"), may("app")]).await;
    let send = |name, address| {
        let request = SetOptInRequest { request_id: "1".to_owned(), ..opt_in(address, "sale") };
        let mut preferences = node.preferences();
        async move { preferences.set_opt_in(with_token(name, request)).await }
    };
    send("shop", "ada@example.com").await.unwrap();
    send("app", "ben@example.com").await.unwrap();
    let reused = send("shop", "cyd@example.com").await;
    assert_rejected(reused, Code::AlreadyExists, "REQUEST_ID_REUSED");
    let add = AddNamespaceRequest { request_id: "2".to_owned(), namespace: "other".to_owned() };
    let added = node.registry().add_namespace(with_token("shop", add)).await;
    assert_rejected(added, Code::InvalidArgument, "REQUEST_ID_INVALID");
}

/// The evidence digest is replicated, and gates have the token key. If the digest depended only on
/// that key, a gate's operator could guess the evidence and confirm the guess against the digest.
#[tokio::test]
async fn evidence_digest_depends_on_the_peer_key() {
    let key_file = tempfile::NamedTempFile::new().unwrap();
    let (log, files) = (MemoryLog::new(), MemoryFiles::new());
    let request = SetOptInRequest { request_id: request_id(), ..opt_in("ada@example.com", "sale") };
    let send_with_peer_key = async |byte: &str| {
        let path = key_file.path().to_owned();
        std::fs::write(&path, byte.repeat(32)).unwrap();
        let configure = |config: &mut Config| config.peer_key_file = Some(path);
        let node = Node::start_on(log.clone(), files.clone(), configure).await;
        let response = node.preferences().set_opt_in(request.clone()).await;
        node.running.shutdown();
        node.running.wait().await.unwrap();
        response
    };
    let first = send_with_peer_key("6c").await.unwrap().into_inner();
    let retry = send_with_peer_key("6c").await.unwrap().into_inner();
    assert_eq!(retry.revision, first.revision);
    let rotated = send_with_peer_key("6d").await;
    assert_rejected(rotated, Code::AlreadyExists, "REQUEST_ID_REUSED");
}
