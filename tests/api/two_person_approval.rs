//! Two-person approval of overrides and of changes that permit more processing.

use std::time::{Duration, SystemTime};

use refrain::{
    node::{
        auth::{Permission, PrincipalEntry},
        domain::ServiceName,
    },
    proto::v1::{
        ApproveOverrideRequest, BatchCheckRequest, CheckRequest, Decision, Event, EventKind,
        ExportRequest, Identifier, ListOverridesRequest, Processing, ProposeOverrideResponse,
        Reason, RevokeOverrideRequest, audit_service_client::AuditServiceClient, batch_check_item,
        monitor_service_client::MonitorServiceClient,
        override_service_client::OverrideServiceClient, pending_change::Change,
    },
};
use test_support::builders::{
    change_proposal, check_request, email, new_purpose, opt_out, override_proposal, report_request,
    request_id, with_token,
};
use tonic::{Code, Status, transport::Channel};

use super::{
    principals::{ADA, entry, grant, with_principals},
    support::{Node, assert_rejected},
};

fn overrides(node: &Node) -> OverrideServiceClient<Channel> {
    OverrideServiceClient::new(node.channel.clone())
}

async fn propose(
    node: &Node,
    token: &str,
    purpose: &str,
) -> Result<ProposeOverrideResponse, Status> {
    propose_for(node, token, purpose, None).await
}

async fn propose_for(
    node: &Node,
    token: &str,
    purpose: &str,
    subject: Option<Identifier>,
) -> Result<ProposeOverrideResponse, Status> {
    let mut request = override_proposal(purpose);
    request.scope.as_mut().expect("scope").subject = subject;
    let response = overrides(node).propose_override(with_token(token, request)).await;
    response.map(tonic::Response::into_inner)
}

async fn approve(node: &Node, token: &str, id: &str) -> Result<(), Status> {
    let request =
        ApproveOverrideRequest { override_id: id.to_owned(), ..ApproveOverrideRequest::default() };
    let response = overrides(node).approve_override(with_token(token, request)).await;
    response.map(drop)
}

#[tokio::test]
async fn override_needs_two_principals_but_one_revokes() {
    let permissions = [Permission::Override];
    let all = [Permission::Check, Permission::OptOut];
    let node = with_principals([
        ("first".to_owned(), vec![grant(&permissions, None, None)]),
        ("second".to_owned(), vec![grant(&permissions, None, None)]),
        ("limited".to_owned(), vec![grant(&permissions, None, Some(&["marketing"]))]),
        ("recall".to_owned(), vec![grant(&all, None, None)]),
        ("auditor".to_owned(), vec![grant(&[Permission::Audit], None, None)]),
    ])
    .await;
    let mut preferences = node.preferences();
    let out = preferences.set_opt_out(with_token("recall", opt_out(ADA, "marketing")));
    out.await.expect("opt out");
    let check = || async {
        let request = CheckRequest {
            service: "recall".to_owned(),
            want_stamp: true,
            ..check_request(ADA, "marketing.email")
        };
        let response = node.decisions().check(with_token("recall", request)).await;
        response.expect("check").into_inner()
    };

    assert_rejected(
        propose(&node, "limited", "sale").await,
        Code::PermissionDenied,
        "PERMISSION_DENIED",
    );
    let proposed = propose(&node, "first", "marketing").await.expect("granted");
    let id = proposed.override_id;
    assert_eq!(check().await.decision(), Decision::Deny);
    assert_rejected(
        approve(&node, "first", &id).await,
        Code::FailedPrecondition,
        "SECOND_PRINCIPAL_REQUIRED",
    );
    assert_rejected(
        approve(&node, "limited", &id).await,
        Code::PermissionDenied,
        "PERMISSION_DENIED",
    );
    approve(&node, "second", &id).await.expect("a second principal approves");
    let overridden = check().await;
    assert_eq!((overridden.decision(), overridden.reason()), (Decision::Allow, Reason::Overridden));
    assert_eq!(overridden.override_id, id);
    assert_eq!(overridden.stamp, "", "overridden decisions are never stamped");

    let mut client = overrides(&node);
    let list = client.list_overrides(with_token("second", ListOverridesRequest {}));
    let active = list.await.expect("list").into_inner().overrides;
    assert_eq!(
        (active[0].proposed_by.as_str(), active[0].approved_by.as_str()),
        ("first", "second")
    );
    let revoke = RevokeOverrideRequest { override_id: id, ..RevokeOverrideRequest::default() };
    let revoked = client.revoke_override(with_token("limited", revoke));
    revoked.await.expect("revoking needs no second approver");
    let denied = check().await;
    assert_eq!(denied.decision(), Decision::Deny);
    assert_ne!(denied.stamp, "");

    // An export that is filtered by service includes every event for an override that applies to
    // the service, from proposal to revocation. This holds even if the export starts after the
    // proposal.
    let expected =
        [EventKind::ChangeProposed, EventKind::OverrideBegan, EventKind::OverrideRevoked];
    let all = export_for_service(&node, "recall", 0).await;
    let kinds: Vec<EventKind> = all.iter().map(Event::kind).collect();
    assert_eq!(kinds, expected);
    let rest = export_for_service(&node, "recall", all[1].revision).await;
    assert_eq!(rest, all[1..]);
    assert_eq!(export_for_service(&node, "mailer", 0).await, []);
}

#[tokio::test]
async fn override_applies_only_to_principals_of_its_service() {
    let two = [Permission::Override, Permission::OptOut];
    let grants = vec![grant(&[Permission::Check, Permission::Report], None, None)];
    let node = Node::start_with(|config| {
        let with_service = |name: &str, service: &str| PrincipalEntry {
            services: Some(vec![ServiceName::parse(service).expect("service")]),
            ..entry(name, grants.clone())
        };
        for one in [
            entry("first", vec![grant(&two, None, None)]),
            entry("second", vec![grant(&two, None, None)]),
            entry("older", grants.clone()),
            with_service("recall", "recall"),
            with_service("newsletter", "newsletter"),
        ] {
            config.principals.add(one).expect("principal");
        }
    })
    .await;
    let out = with_token("first", opt_out(ADA, "sale"));
    node.preferences().set_opt_out(out).await.expect("opt out");
    let id = propose(&node, "first", "sale").await.expect("proposed");
    let id = id.override_id;
    approve(&node, "second", &id).await.expect("approved");

    let request = CheckRequest { service: "recall".to_owned(), ..check_request(ADA, "sale") };
    let mut decision_id = String::new();
    for name in ["older", "recall"] {
        let response = node.decisions().check(with_token(name, request.clone())).await;
        let response = response.expect("check").into_inner();
        assert_eq!(response.reason(), Reason::Overridden, "{name}");
        assert_eq!(response.no_override_for, "");
        decision_id = response.decision_id;
    }
    let alone = node.decisions().check(with_token("newsletter", request.clone())).await;
    let alone = alone.expect("check").into_inner();
    let batch = BatchCheckRequest { items: vec![request] };
    let batched = node.decisions().batch_check(with_token("newsletter", batch)).await;
    let batched = batched.expect("batch").into_inner().results.remove(0).result;
    let Some(batch_check_item::Result::Ok(one_of_many)) = batched else { panic!("{batched:?}") };
    for response in [alone, one_of_many] {
        assert_eq!(response.decision(), Decision::Deny);
        assert_eq!(response.reason(), Reason::OptedOut);
        assert_eq!(response.no_override_for, "recall");
    }

    // Use a processing time far enough after the opt-out for it to be a violation.
    let at = SystemTime::now() + Duration::from_secs(10);
    let report = report_request(
        "recall",
        vec![Processing {
            identifiers: vec![email(ADA)],
            purpose: "sale".to_owned(),
            processed_at: Some(at.into()),
            decision_id,
            ..Processing::default()
        }],
    );
    for (name, violations) in [("recall", 0), ("newsletter", 1)] {
        let mut client = MonitorServiceClient::new(node.channel.clone());
        let stream = tokio_stream::iter([report.clone()]);
        let stream = client.report_processing(with_token(name, stream)).await;
        let response = stream.expect("begun").into_inner().message().await;
        let response = response.expect("judged").expect("response");
        assert_eq!(response.violations.len(), violations, "{name}");
    }
}

async fn export_for_service(node: &Node, service: &str, from_revision: u64) -> Vec<Event> {
    let request =
        ExportRequest { service: service.to_owned(), from_revision, ..ExportRequest::default() };
    let mut client = AuditServiceClient::new(node.channel.clone());
    let stream = client.export(with_token("auditor", request)).await.expect("begun");
    let mut stream = stream.into_inner();
    let mut events = Vec::new();
    while let Some(chunk) = stream.message().await.expect("export chunk") {
        events.extend(chunk.events);
    }
    events
}

#[tokio::test]
async fn subject_override_ignores_opt_outs_newer_than_proposal() {
    let permissions = [Permission::Override, Permission::Check, Permission::OptOut];
    let two =
        ["first", "second"].map(|name| (name.to_owned(), vec![grant(&permissions, None, None)]));
    let node = with_principals(two).await;
    let mut preferences = node.preferences();
    let ada = || Some(email(ADA));
    for purpose in ["sale", "analytics"] {
        let proposed = propose_for(&node, "first", purpose, ada()).await;
        let id = proposed.expect("proposed").override_id;
        let out = preferences.set_opt_out(with_token("first", opt_out(ADA, purpose)));
        out.await.expect("opt out");
        let late = approve(&node, "second", &id).await;
        assert_rejected(late, Code::FailedPrecondition, "OPTED_OUT_SINCE");
        let request = CheckRequest { service: "recall".to_owned(), ..check_request(ADA, purpose) };
        let response = node.decisions().check(with_token("second", request)).await;
        assert_eq!(response.expect("check").into_inner().decision(), Decision::Deny);
    }
    // A proposal made after the opt-out can be approved.
    let second_proposal = propose_for(&node, "first", "sale", ada()).await;
    let id = second_proposal.expect("proposed").override_id;
    approve(&node, "second", &id).await.expect("approved");
}

#[tokio::test]
async fn overrides_are_disabled_with_one_eligible_principal() {
    let permissions = [Permission::Override];
    let node = with_principals([("alone".to_owned(), vec![grant(&permissions, None, None)])]).await;
    let off = Code::FailedPrecondition;
    let rejected = propose(&node, "alone", "sale").await;
    assert_rejected(rejected, off, "OVERRIDES_OFF");
    let unknown_id = request_id();
    let rejected = approve(&node, "alone", &unknown_id).await;
    assert_rejected(rejected, off, "OVERRIDES_OFF");
    let mut client = overrides(&node);
    let list = client.list_overrides(with_token("alone", ListOverridesRequest {}));
    assert_eq!(list.await.expect("list").into_inner().overrides, []);
}

#[tokio::test]
async fn widening_proposals_fail_without_principals() {
    let node = Node::start().await;
    let rejected = propose(&node, "nobody's", "sale").await;
    assert_rejected(rejected, Code::PermissionDenied, "PERMISSION_DENIED");
    let profiling = new_purpose("profiling", false);
    let change = change_proposal(Change::Purpose(profiling));
    // Unauthenticated callers cannot propose such a change. Otherwise, one user could act as
    // both parties by making one call with an access token and the other without.
    let mut registry = node.registry();
    assert_rejected(
        registry.propose_change(change).await,
        Code::FailedPrecondition,
        "SECOND_PRINCIPAL_REQUIRED",
    );
    assert_eq!(node.check(ADA, "profiling").await.decision(), Decision::Deny);
}
