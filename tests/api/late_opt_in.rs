//! Delayed or retried opt-ins that arrive after a newer opt-out.

use std::time::SystemTime;

use refrain::proto::v1::{Decision, SetOptInRequest, SetOptOutRequest, SetPreferencesRequest};
use serde_json::json;
use test_support::{
    builders::{opt_in, opt_out, request_id},
    http,
};
use tonic::Code;

use super::{
    principals::ADA,
    rest::lookups,
    support::{Node, assert_opted_out, assert_rejected},
};

/// Covers `SetOptIn` and `SetPreferences`, each with a request ID generated before the opt-out.
#[tokio::test]
async fn opt_in_older_than_opt_out_is_rejected() {
    let node = Node::start().await;
    let (ada, sale) = (ADA, "sale");
    node.opt_out(ada, sale).await;
    let late_opt_in = SetOptInRequest { request_id: request_id(), ..opt_in(ada, sale) };
    let both = SetPreferencesRequest {
        request_id: request_id(),
        identifiers: late_opt_in.identifiers.clone(),
        opt_out: vec!["analytics".to_owned()],
        opt_in: late_opt_in.purposes.clone(),
        evidence: late_opt_in.evidence.clone(),
        ..SetPreferencesRequest::default()
    };
    // Opting out again does not change the preference, but it does update the time of the person's
    // latest opt-out. The opt-ins prepared above are now older than that time.
    assert!(!node.opt_out(ada, sale).await.changed);
    for _ in 0..2 {
        let late = node.preferences().set_opt_in(late_opt_in.clone()).await;
        assert_rejected(late, Code::FailedPrecondition, "OPTED_OUT_SINCE");
        let late = node.preferences().set_preferences(both.clone()).await;
        let failed = Code::FailedPrecondition;
        assert_opted_out(late, failed, "OPTED_OUT_SINCE", "analytics");
    }
    assert_eq!(node.check(ada, sale).await.decision(), Decision::Deny);
    let other = node.check(ada, "analytics").await;
    assert_eq!(other.decision(), Decision::Deny, "the opt-out in the same request should apply");

    // An opt-in without a request ID is timestamped when it is received.
    let now = node.preferences().set_opt_in(opt_in(ada, sale)).await;
    assert!(now.expect("opt in").into_inner().changed);
    assert_eq!(node.check(ada, sale).await.decision(), Decision::Allow);
}

#[tokio::test]
async fn matching_last_revision_overrides_slow_clock() {
    let node = Node::start().await;
    let (ada, sale) = (ADA, "sale");
    let slow = SetOptInRequest { request_id: request_id(), ..opt_in(ada, sale) };
    let out = node.opt_out(ada, sale).await;
    let seen = SetOptInRequest { if_last_revision: Some(out.revision), ..slow };
    let done = node.preferences().set_opt_in(seen).await;
    assert!(done.expect("opt in").into_inner().changed);
    assert_eq!(node.check(ada, sale).await.decision(), Decision::Allow);
}

#[tokio::test]
async fn stale_idempotency_key_does_not_revoke_opt_out() {
    let node = Node::start().await;
    let key = request_id();
    node.opt_out(ADA, "sale").await;
    let body = json!({
        "identifiers": [lookups::email(ADA)],
        "preferences": { "sale": "in" },
        "evidence": { "statement": "ticked the box" },
    });
    let set = |headers: Vec<(&'static str, String)>| {
        let (node, body) = (&node, body.to_string());
        async move {
            let headers: Vec<_> =
                headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
            let headers = [&[http::JSON], &headers[..]].concat();
            http::send(node, "PATCH", "/v1/default/preferences", &headers, body).await
        }
    };
    let keyed = || ("idempotency-key", key.clone());
    for _ in 0..2 {
        set(vec![keyed()]).await.assert_rejected(409, "OPTED_OUT_SINCE");
    }
    assert_eq!(node.check(ADA, "sale").await.decision(), Decision::Deny);
    // With `If-Match`, the caller proves that it has seen the opt-out.
    let seen = ("if-match", "\"2\"".to_owned());
    set(vec![keyed(), seen]).await.ok();
    assert_eq!(node.check(ADA, "sale").await.decision(), Decision::Allow);
}

#[tokio::test]
async fn backdated_opt_in_revokes_only_older_opt_outs() {
    let node = Node::start().await;
    node.opt_out(ADA, "sale").await;
    let set = async |expressed_at: Option<String>| {
        let body = json!({
            "identifiers": [lookups::email(ADA)],
            "preferences": { "sale": "in" },
            "signal": "operator",
            "evidence": { "statement": "a signed form" },
            "expressed_at": expressed_at,
        });
        http::json(&node, "PATCH", "/v1/default/preferences", &body).await
    };
    for (at, status, reason) in [
        (None, 409, "EXPRESSED_AT_REQUIRED"),
        (Some("2020-01-31T12:00:00Z"), 409, "OPTED_OUT_SINCE"),
        (Some("2999-01-31T12:00:00Z"), 400, "EXPRESSED_AT_INVALID"),
    ] {
        let response = set(at.map(str::to_owned)).await;
        response.assert_rejected(status, reason);
    }
    let now = prost_types::Timestamp::from(SystemTime::now());
    let done = set(Some(now.to_string())).await.ok();
    assert_eq!(node.check(ADA, "sale").await.decision(), Decision::Allow);

    // On an opt-out, `expressed_at` keeps it from canceling the newer consent.
    let out = SetOptOutRequest {
        expressed_at: Some(prost_types::Timestamp { seconds: 1_580_472_000, nanos: 0 }),
        ..opt_out(ADA, "sale")
    };
    let out = node.preferences().set_opt_out(out).await;
    assert_eq!(out.expect("opt out").into_inner().outranked_purposes, ["sale"]);
    assert_eq!(node.check(ADA, "sale").await.decision(), Decision::Allow);
    let history = format!("/v1/default/subjects/{}/events", lookups::token(&node, ADA).await);
    let events = http::get(&node, &history).await.ok()["events"].clone();
    assert_eq!(events[0]["expressed_at"], "2020-01-31T12:00:00Z");
    assert_eq!(events[0]["is_backdated"], true);
    assert_eq!(events[1]["id"], done["event_id"]);
    assert!(events[1]["expressed_at"].is_string(), "{events}");
}

#[tokio::test]
async fn dated_opt_out_in_batch_reports_outranked_descendant() {
    let node = Node::start().await;
    node.preferences().set_opt_in(opt_in(ADA, "marketing.email")).await.expect("opt in");
    let change = json!({
        "identifiers": [lookups::email(ADA)],
        "preferences": { "marketing": "out" },
        "expressed_at": "2020-01-31T12:00:00Z",
    });
    let batch = json!({ "items": [{ "change": change }] });
    let response = http::json(&node, "POST", "/v1/default/batch-write", &batch).await.ok();
    let outranked = &response["results"][0]["change"]["outranked_purposes"];
    assert_eq!(*outranked, json!(["marketing.email"]), "{response}");
    assert_eq!(node.check(ADA, "marketing.email").await.decision(), Decision::Allow);
    assert_eq!(node.check(ADA, "marketing.sms").await.decision(), Decision::Deny);
}
