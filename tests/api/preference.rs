//! `SetOptOut`, `SetOptIn` and `GetPreferences`.

use refrain::proto::v1::{
    Change, Decision, Evidence, GetPreferencesRequest, Reason, SetOptInRequest, SetOptOutRequest,
    Signal,
};
use test_support::builders::{check_request, email, opt_in, opt_out, request_id};
use tonic::Code;

use super::support::{Node, assert_opted_out, assert_rejected};

#[tokio::test]
async fn retry_is_idempotent() {
    let node = Node::start().await;
    let request =
        SetOptOutRequest { request_id: request_id(), ..opt_out("ada@example.com", "marketing") };
    let set = || async { node.preferences().set_opt_out(request.clone()).await };
    let first = set().await.expect("first").into_inner();
    assert!(first.changed);
    assert_eq!((first.revision, &first.request_id), (2, &request.request_id));
    assert!(first.received_at.is_some());
    let again = set().await.expect("again").into_inner();
    assert_eq!(again, first);

    let other = SetOptOutRequest { purposes: vec!["sale".to_owned()], ..request.clone() };
    // An opt-out is accepted even if the client reuses a request ID for different content.
    let other = node.preferences().set_opt_out(other).await;
    assert!(other.expect("taken").into_inner().changed);
}

#[tokio::test]
async fn repeated_opt_out_returns_original_event() {
    let node = Node::start().await;
    let first = node.opt_out("ada@example.com", "marketing").await;
    let again = node.opt_out("ada@example.com", "marketing").await;
    assert_eq!(
        (again.event_id, again.revision, again.changed),
        (first.event_id, first.revision, false)
    );
    assert_ne!(again.request_id, first.request_id);
    assert!(!again.request_id.is_empty(), "the server should generate and return a request ID");
}

#[tokio::test]
async fn parent_opt_in_keeps_child_opt_out() {
    let node = Node::start().await;
    node.opt_out("ada@example.com", "marketing.email").await;
    let above = node.preferences().set_opt_in(opt_in("ada@example.com", "marketing")).await;
    assert!(above.expect("opt in").into_inner().changed);
    assert_eq!(node.check("ada@example.com", "marketing.email").await.decision(), Decision::Deny);
    let at = node.preferences().set_opt_in(opt_in("ada@example.com", "marketing.email")).await;
    let at = at.expect("opt in").into_inner();
    let response = node.check("ada@example.com", "marketing.email").await;
    assert_eq!((response.decision(), response.reason()), (Decision::Allow, Reason::OptedIn));
    assert_eq!(response.event_id, at.event_id);
}

#[tokio::test]
async fn retried_opt_in_is_deduplicated_despite_reencryption() {
    let node = Node::start().await;
    let request =
        SetOptInRequest { request_id: request_id(), ..opt_in("ada@example.com", "ai_training") };
    let set = |request: SetOptInRequest| async { node.preferences().set_opt_in(request).await };
    let first = set(request.clone()).await.expect("first").into_inner();
    let again = set(request.clone()).await.expect("again").into_inner();
    assert_eq!(again, first);
    let mut other = request;
    other.evidence =
        Some(Evidence { statement: "something else".to_owned(), ..Evidence::default() });
    assert_rejected(set(other).await, Code::AlreadyExists, "REQUEST_ID_REUSED");
}

#[tokio::test]
async fn invalid_opt_out_applies_its_valid_parts() {
    let node = Node::start().await;
    let good = || opt_out("ada@example.com", "marketing");
    let purposes = |names: &[&str]| SetOptOutRequest {
        purposes: names.iter().map(ToString::to_string).collect(),
        ..good()
    };
    let id = |id: &str| SetOptOutRequest { request_id: id.to_owned(), ..good() };
    let invalid = Code::InvalidArgument;
    let many: Vec<String> = (0..65).map(|n| format!("p{n}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    for (request, code, reason) in [
        (purposes(&[]), invalid, "PURPOSES_REQUIRED"),
        (purposes(&many), invalid, "TOO_MANY_PURPOSES"),
        (purposes(&["sale", "sale"]), invalid, "DUPLICATE_PURPOSE"),
        (purposes(&["sale", "Nothing"]), invalid, "PURPOSE_INVALID"),
        (purposes(&["sale", "nothing"]), Code::NotFound, "PURPOSE_UNKNOWN"),
        (purposes(&["service.legal"]), Code::FailedPrecondition, "PURPOSE_ESSENTIAL"),
        (id("é"), invalid, "REQUEST_ID_INVALID"),
        (id(&"k".repeat(256)), invalid, "REQUEST_ID_INVALID"),
        (SetOptOutRequest { identifiers: vec![], ..good() }, invalid, "IDENTIFIERS_REQUIRED"),
        (
            SetOptOutRequest { namespace: "x".to_owned(), ..good() },
            Code::NotFound,
            "NAMESPACE_UNKNOWN",
        ),
        (
            SetOptOutRequest { schema_version: 99, ..good() },
            Code::FailedPrecondition,
            "SCHEMA_UNKNOWN",
        ),
        (
            SetOptOutRequest { min_revision: 99, ..good() },
            Code::FailedPrecondition,
            "REVISION_AHEAD",
        ),
        (SetOptOutRequest { signal: Signal::Import.into(), ..good() }, invalid, "SIGNAL_INVALID"),
        (SetOptOutRequest { signal: 99, ..good() }, invalid, "SIGNAL_INVALID"),
    ] {
        let description = format!("{request:?}");
        let partly_valid = !matches!(
            reason,
            "PURPOSES_REQUIRED"
                | "TOO_MANY_PURPOSES"
                | "PURPOSE_ESSENTIAL"
                | "IDENTIFIERS_REQUIRED"
                | "NAMESPACE_UNKNOWN"
        );
        let purpose = request.purposes.first().cloned().unwrap_or_default();
        let response = node.preferences().set_opt_out(request).await;
        if partly_valid {
            assert_opted_out(response, code, reason, &purpose);
        } else {
            let status = response.expect_err(&description);
            super::support::assert_status(&status, code, reason);
        }
    }
    // An opt-out is accepted even if its request ID has a far-future timestamp (the year 10889).
    let ahead = id("ffffffff-ffff-7000-8000-000000000000");
    node.preferences().set_opt_out(ahead).await.expect("taken");
    let history = node.check("ada@example.com", "marketing").await;
    assert_eq!(history.revision, 3, "one event for each purpose");
}

#[tokio::test]
async fn invalid_opt_ins_are_rejected() {
    let node = Node::start().await;
    let good = || opt_in("ada@example.com", "marketing");
    let evidence = |statement: &str, user_agent: &str| SetOptInRequest {
        evidence: Some(Evidence {
            statement: statement.to_owned(),
            ip_address: String::new(),
            user_agent: user_agent.to_owned(),
        }),
        ..good()
    };
    for (request, reason) in [
        (SetOptInRequest { evidence: None, ..good() }, "EVIDENCE_REQUIRED"),
        (evidence(" ", ""), "EVIDENCE_REQUIRED"),
        (evidence(&"s".repeat(4_097), ""), "EVIDENCE_INVALID"),
        (evidence("s", &"u".repeat(1_025)), "EVIDENCE_INVALID"),
        (SetOptInRequest { signal: Signal::Gpc.into(), ..good() }, "SIGNAL_INVALID"),
        (SetOptInRequest { signal: Signal::ListUnsubscribe.into(), ..good() }, "SIGNAL_INVALID"),
        (SetOptInRequest { signal: Signal::Import.into(), ..good() }, "SIGNAL_INVALID"),
    ] {
        let response = node.preferences().set_opt_in(request).await;
        assert_rejected(response, Code::InvalidArgument, reason);
    }
    let essential = node.preferences().set_opt_in(opt_in("ada@example.com", "service.legal")).await;
    assert_rejected(essential, Code::FailedPrecondition, "PURPOSE_ESSENTIAL");
}

#[tokio::test]
async fn get_preferences_returns_decision_for_every_purpose() {
    let node = Node::start().await;
    let out = node.opt_out("ada@example.com", "*").await;
    let request = GetPreferencesRequest {
        identifiers: vec![email("ada@example.com"), email("bob@example.com")],
        ..GetPreferencesRequest::default()
    };
    let found = node.preferences().get_preferences(request.clone()).await;
    let found = found.expect("preferences").into_inner();
    assert_eq!(found.revision, out.revision);
    let [record] = &found.preferences[..] else {
        panic!("{found:?}");
    };
    assert_eq!((record.purpose.as_str(), record.r#type.as_str()), ("*", "email"));
    assert_eq!((record.change(), &record.event_id), (Change::OptOut, &out.event_id));
    assert_eq!((record.revision, record.received_at), (out.revision, out.received_at));
    let decision = |name: &str| {
        let found = found.decisions.iter().find(|entry| entry.purpose == name);
        found.map(|entry| (entry.decision(), entry.reason()))
    };
    assert_eq!(decision("sale"), Some((Decision::Deny, Reason::OptedOut)));
    assert_eq!(decision("service.legal"), Some((Decision::Allow, Reason::Essential)));
    assert!(found.decisions.len() >= 17);

    let bad = GetPreferencesRequest { namespace: "x".to_owned(), ..request };
    let response = node.preferences().get_preferences(bad).await;
    assert_rejected(response, Code::NotFound, "NAMESPACE_UNKNOWN");
    let empty = node.preferences().get_preferences(GetPreferencesRequest::default()).await;
    assert_rejected(empty, Code::InvalidArgument, "IDENTIFIERS_REQUIRED");
}

#[tokio::test]
async fn preference_is_scoped_to_its_namespace() {
    let node = Node::start().await;
    node.add_namespace("brand-2").await;
    node.opt_out("ada@example.com", "sale").await;
    let mut check = check_request("ada@example.com", "sale");
    check.namespace = "brand-2".to_owned();
    let response = node.decisions().check(check).await.expect("check").into_inner();
    assert_eq!(response.decision(), Decision::Allow);
}
