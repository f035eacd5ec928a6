//! Callers can only see data that their grants cover.

use std::time::Duration;

use refrain::{
    node::auth::Permission,
    proto::v1::{
        Event, EventKind, GetScoresRequest, ListPendingChangesRequest, ListServicesRequest,
        Pending, PutPurposeRequest, RevokeOverrideRequest, SetOptInRequest, SetOptOutRequest,
        SetPreferencesRequest, UnlinkIdentifiers, WatchRequest, WithdrawChangeRequest,
        monitor_service_client::MonitorServiceClient,
        override_service_client::OverrideServiceClient, pending_change::Change,
        watch_response::Item,
    },
};
use test_support::builders::{
    change_proposal, email, evidence, new_namespace, new_purpose, opt_out, override_proposal,
    request_id, value, with_token,
};
use tonic::Code;

use super::{
    principals::{ADA, grant, mailer_and_root, with_principals},
    support::{Node, assert_opted_out, assert_rejected},
};

/// Sets Ada's preferences in the `shop` namespace as `root` and returns the revision.
async fn set(node: &Node, opt_out: &[&str], opt_in: &[&str]) -> u64 {
    let owned = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
    let request = SetPreferencesRequest {
        namespace: "shop".to_owned(),
        identifiers: vec![email(ADA)],
        opt_out: owned(opt_out),
        opt_in: owned(opt_in),
        evidence: (!opt_in.is_empty()).then(|| evidence("ticked the box")),
        ..SetPreferencesRequest::default()
    };
    let done = node.preferences().set_preferences(with_token("root", request)).await;
    done.expect("set").into_inner().revision
}

/// Returns the first `count` subject events visible to a watcher limited to `marketing` in `shop`.
async fn watched(node: &Node, count: usize) -> Vec<Event> {
    let request = WatchRequest {
        from_revision: 1,
        namespaces: vec!["shop".to_owned()],
        purposes: vec!["marketing".to_owned()],
        ..WatchRequest::default()
    };
    let items = node.watches().watch(with_token("mailer", request)).await;
    let mut items = items.expect("granted").into_inner();
    let mut events = Vec::new();
    while events.len() < count {
        let item = tokio::time::timeout(Duration::from_secs(20), items.message()).await;
        let item = item.expect("timed out").expect("item").expect("the watch ended early");
        if let Some(Item::Event(event)) = item.item
            && !event.tokens.is_empty()
        {
            events.push(event);
        }
    }
    events
}

#[tokio::test]
async fn watch_shows_only_granted_purposes() {
    let node = mailer_and_root().await;
    set(&node, &["sale"], &[]).await;
    let both = set(&node, &["marketing.email", "analytics"], &[]).await;
    set(&node, &["profiling"], &[]).await;
    let out = set(&node, &["marketing.sms"], &["sale"]).await;
    let into = set(&node, &["sale"], &["marketing.email"]).await;
    let all = set(&node, &["*"], &[]).await;

    let events = watched(&node, 4).await;
    let summary = |event: &Event| {
        assert_eq!(event.opted_in_purposes, [""; 0]);
        let before = event.tokens[0].previous_revision;
        (event.revision, before, event.kind(), event.purposes.join(" "))
    };
    let summary: Vec<_> = events.iter().map(summary).collect();
    // `previous_revision` skips events that the grant does not cover.
    let expected = [
        (both, 0, EventKind::OptOut, "marketing.email"),
        (out, both, EventKind::OptOut, "marketing.sms"),
        (into, out, EventKind::OptIn, "marketing.email"),
        // An opt-out of `*` includes `marketing`.
        (all, into, EventKind::OptOut, "*"),
    ];
    let expected =
        expected.map(|(at, before, kind, purposes)| (at, before, kind, purposes.to_owned()));
    assert_eq!(summary, expected);
    // The presence of an evidence hash reveals that the event contains an opt-in. The hash is
    // therefore omitted unless the caller's grant covers that opt-in.
    let has_evidence = events.iter().map(|event| !event.evidence_sha256.is_empty());
    assert_eq!(has_evidence.collect::<Vec<_>>(), [false, false, true, false]);
    for event in &events {
        let mut decided = event.decisions.iter();
        assert!(decided.all(|decision| decision.purpose.starts_with("marketing")), "{event:?}");
    }
}

#[tokio::test]
async fn related_event_outside_grant_omits_its_origin() {
    let node = mailer_and_root().await;
    let mut calls = new_purpose("marketing.calls", false);
    calls.also_denied_by = vec!["sale".to_owned()];
    let put = PutPurposeRequest { purpose: Some(calls), ..PutPurposeRequest::default() };
    node.registry().put_purpose(with_token("root", put)).await.expect("put");
    set(&node, &["analytics"], &[]).await;
    let out = set(&node, &["sale", "sharing"], &[]).await;
    let into = set(&node, &[], &["sale"]).await;

    let events = watched(&node, 2).await;
    let summary: Vec<_> = events.iter().map(|event| (event.revision, event.kind())).collect();
    assert_eq!(summary, [(out, EventKind::OptOut), (into, EventKind::OptIn)]);
    for event in &events {
        assert_eq!(event.purposes, ["sale"]);
        assert!(event.principal.is_empty() && event.evidence_sha256.is_empty(), "{event:?}");
        assert!(event.decisions.iter().all(|decision| decision.purpose.starts_with("marketing")));
    }
}

#[tokio::test]
async fn revision_condition_ignores_changes_outside_grant() {
    let permissions = [Permission::OptOut, Permission::OptIn];
    let node = with_principals([
        ("root".to_owned(), vec![grant(&Permission::ALL, None, None)]),
        ("form".to_owned(), vec![grant(&permissions, None, Some(&["marketing"]))]),
    ])
    .await;
    let added = node.registry().add_namespace(with_token("root", new_namespace("shop"))).await;
    added.expect("namespace");
    let opt_in = |if_last: u64| SetOptInRequest {
        request_id: request_id(),
        namespace: "shop".to_owned(),
        identifiers: vec![email(ADA)],
        purposes: vec!["marketing.email".to_owned()],
        evidence: Some(evidence("ticked the box")),
        if_last_revision: Some(if_last),
        ..SetOptInRequest::default()
    };
    let mut client = node.preferences();

    // Ada first changes her preference for a purpose that the caller's grant does not cover. An
    // opt-in with `if_last_revision` set to 0 must still succeed, because a failure would reveal
    // that change to the caller.
    set(&node, &["sale"], &[]).await;
    let first = opt_in(0);
    let done = client.set_opt_in(with_token("form", first.clone())).await;
    let own = done.expect("`marketing` has no changes yet").into_inner().revision;
    let elsewhere = set(&node, &["analytics"], &[]).await;
    // A retry returns the original response.
    let again = client.set_opt_in(with_token("form", first)).await;
    assert_eq!(again.expect("a retry").into_inner().revision, own);

    for revision in [0, elsewhere] {
        let rejected = client.set_opt_in(with_token("form", opt_in(revision))).await;
        let message = rejected.as_ref().expect_err("changed").message().to_owned();
        assert_rejected(rejected, Code::FailedPrecondition, "SUBJECT_CHANGED");
        assert!(message.contains(&format!("last changed at revision {own},")), "{message}");
    }
    client.set_opt_in(with_token("form", opt_in(own))).await.expect("the revision should match");

    // Opting out of `*` also changes `marketing`, so `if_last_revision` no longer matches. On a
    // mismatch, an opt-in is rejected, whereas an opt-out returns an error but is still applied.
    let all = set(&node, &["*"], &[]).await;
    let rejected = client.set_opt_in(with_token("form", opt_in(own))).await;
    assert_rejected(rejected, Code::FailedPrecondition, "SUBJECT_CHANGED");
    set(&node, &[], &["analytics"]).await;
    let out = SetOptOutRequest {
        namespace: "shop".to_owned(),
        if_last_revision: Some(own),
        ..opt_out(ADA, "marketing.sms")
    };
    let response = client.set_opt_out(with_token("form", out)).await;
    let message = response.as_ref().expect_err("changed").message().to_owned();
    assert_opted_out(response, Code::FailedPrecondition, "SUBJECT_CHANGED", "marketing.sms");
    assert!(message.contains(&format!("last changed at revision {all},")), "{message}");

    // If the caller's grant covers all purposes, `if_last_revision` must match the revision of the
    // person's most recent preference change, regardless of that change's purpose.
    let last = set(&node, &["profiling"], &["sale"]).await;
    client
        .set_opt_in(with_token("root", opt_in(last)))
        .await
        .expect("the latest revision should match");
}

#[tokio::test]
async fn receipt_requires_grant_for_all_purposes() {
    let node = mailer_and_root().await;
    let with_receipt = |address: &str| SetOptOutRequest {
        namespace: "shop".to_owned(),
        receipt: true,
        ..opt_out(address, "marketing")
    };
    set(&node, &["sale"], &[]).await;
    let mut client = node.preferences();
    // Ada previously opted out of a purpose that the caller's grant does not cover, and Bob has no
    // history. The receipt must be withheld for both. Withholding only Ada's receipt would reveal
    // that she has an earlier change.
    for address in [ADA, "bob@example.com"] {
        let done = client.set_opt_out(with_token("mailer", with_receipt(address))).await;
        let done = done.expect("the opt-out should succeed").into_inner();
        assert!(done.changed && done.receipt.is_none());
        assert_eq!(done.receipt_missing, "PERMISSION_DENIED");
    }
    let done = client.set_opt_out(with_token("root", with_receipt("eve@example.com"))).await;
    assert!(done.expect("done").into_inner().receipt.is_some());
}

#[tokio::test]
async fn services_and_scores_require_unrestricted_grant() {
    let permissions = [Permission::Audit];
    let node = with_principals([
        ("all".to_owned(), vec![grant(&permissions, None, None)]),
        ("shop".to_owned(), vec![grant(&permissions, Some(&["default"]), None)]),
        ("mail".to_owned(), vec![grant(&permissions, None, Some(&["marketing"]))]),
    ])
    .await;
    let mut monitor = MonitorServiceClient::new(node.channel.clone());
    let mut registry = node.registry();
    for token in ["shop", "mail"] {
        let services = registry.list_services(with_token(token, ListServicesRequest {})).await;
        assert_rejected(services, Code::PermissionDenied, "PERMISSION_DENIED");
        let scores = monitor.get_scores(with_token(token, GetScoresRequest::default())).await;
        assert_rejected(scores, Code::PermissionDenied, "PERMISSION_DENIED");
    }
    let services = registry.list_services(with_token("all", ListServicesRequest {})).await;
    services.expect("services");
    let scores = monitor.get_scores(with_token("all", GetScoresRequest::default())).await;
    scores.expect("scores");
}

async fn pending(node: &Node, token: &str) -> Vec<Pending> {
    let request = with_token(token, ListPendingChangesRequest {});
    let changes = node.registry().list_pending_changes(request).await;
    changes.expect("list").into_inner().changes
}

#[tokio::test]
async fn pending_changes_are_scoped_to_grant() {
    let permissions = [Permission::Registry];
    let node = with_principals([
        ("root".to_owned(), vec![grant(&Permission::ALL, None, None)]),
        ("shop".to_owned(), vec![grant(&permissions, Some(&["shop"]), None)]),
        ("mail".to_owned(), vec![grant(&permissions, None, Some(&["marketing"]))]),
    ])
    .await;
    let mut proposed = Vec::new();
    for namespace in ["shop", "bank"] {
        let added =
            node.registry().add_namespace(with_token("root", new_namespace(namespace))).await;
        added.expect("namespace");
        // Using both identifiers in a single opt-out creates a link between them.
        let mut out = opt_out(ADA, "sale");
        out.namespace = namespace.to_owned();
        out.identifiers.push(value("account", "4711"));
        let out = node.preferences().set_opt_out(with_token("root", out)).await;
        out.expect("opt out");
        let unlink = UnlinkIdentifiers {
            namespace: namespace.to_owned(),
            identifiers: vec![value("account", "4711")],
        };
        let propose = change_proposal(Change::Unlink(unlink));
        let change = node.registry().propose_change(with_token("root", propose)).await;
        proposed.push(change.expect("proposed").into_inner().change_id);
    }
    let [own, others] = [proposed.remove(0), proposed.remove(0)];
    assert_eq!(pending(&node, "root").await.len(), 2);
    assert_eq!(pending(&node, "mail").await, []);
    let seen = pending(&node, "shop").await;
    assert_eq!(seen.len(), 1);
    assert_eq!(seen[0].change_id, own);

    let withdraw = |token: &'static str, id: &str| {
        let request = WithdrawChangeRequest { request_id: request_id(), change_id: id.to_owned() };
        let mut registry = node.registry();
        async move { registry.withdraw_change(with_token(token, request)).await }
    };
    for (token, id) in [("shop", &others), ("mail", &others), ("mail", &own)] {
        let rejected = withdraw(token, id).await;
        assert_rejected(rejected, Code::NotFound, "CHANGE_UNKNOWN");
    }
    withdraw("shop", &own).await.expect("withdraw within the grant");
    withdraw("root", &others).await.expect("withdraw as root");
}

#[tokio::test]
async fn withdrawing_override_requires_permission_to_propose_it() {
    let permissions = [Permission::Override];
    let node = with_principals([
        ("root".to_owned(), vec![grant(&permissions, None, None)]),
        ("mail".to_owned(), vec![grant(&permissions, None, Some(&["marketing"]))]),
    ])
    .await;
    let mut overrides = OverrideServiceClient::new(node.channel.clone());
    let proposed = overrides.propose_override(with_token("root", override_proposal("sale"))).await;
    let id = proposed.expect("proposed").into_inner().override_id;
    let revoke =
        || RevokeOverrideRequest { override_id: id.clone(), ..RevokeOverrideRequest::default() };
    let rejected = overrides.revoke_override(with_token("mail", revoke())).await;
    assert_rejected(rejected, Code::NotFound, "CHANGE_UNKNOWN");
    let revoked = overrides.revoke_override(with_token("root", revoke())).await;
    revoked.expect("revoke as the proposer");
}

#[tokio::test]
async fn sibling_opt_outs_are_reported_only_within_grant() {
    let permissions = [Permission::Registry];
    let narrow = grant(&permissions, None, Some(&["marketing.push"]));
    let node = with_principals([
        ("root".to_owned(), vec![grant(&permissions, None, None)]),
        ("push".to_owned(), vec![narrow]),
    ])
    .await;
    let mut registry = node.registry();
    for (token, visible) in [("root", true), ("push", false)] {
        let put = PutPurposeRequest {
            purpose: Some(new_purpose("marketing.push", true)),
            dry_run: true,
            ..PutPurposeRequest::default()
        };
        let response = registry.put_purpose(with_token(token, put)).await;
        let siblings = response.expect("a dry run").into_inner().siblings;
        assert_eq!(!siblings.is_empty(), visible, "{token}: {siblings:?}");
    }
}
