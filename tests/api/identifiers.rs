//! Linking a person's identifiers, showing links to auditors, and unlinking with two-person
//! approval.

use refrain::{
    node::auth::Permission,
    proto::v1::{
        CheckRequest, Decision, GetPreferencesRequest, Identifier, LinkIdentifiersRequest,
        LinkIdentifiersResponse, LinkedIdentifiers, ListEventsRequest, watch_response::Item,
    },
};
use serde_json::json;
use test_support::{
    builders::{change_approval, check_request, email, opt_out, value, watch_from, with_token},
    http,
};
use tonic::{Code, Status};

use super::{
    cli::apply::{approve_all, run_as},
    principals::{ADA, ada_and_grace, grant, with_principals},
    rest::lookups::email as in_json,
    support::{Node, assert_rejected},
};

fn account() -> Identifier {
    value("account", "4711")
}

async fn link(
    node: &Node,
    identifiers: Vec<Identifier>,
) -> Result<LinkIdentifiersResponse, Status> {
    let request = LinkIdentifiersRequest { identifiers, ..LinkIdentifiersRequest::default() };
    let response = node.preferences().link_identifiers(request).await;
    response.map(tonic::Response::into_inner)
}

/// Starts a node with the principals `ada` and `grace`, whose default namespace does not link
/// phone numbers.
pub async fn node_that_links_no_numbers() -> Node {
    let node = ada_and_grace().await;
    let line = "namespace configure default --linked-types email,account --propose";
    run_as(&node, "ada", line, 0).await;
    approve_all(&node).await;
    node
}

async fn decision(node: &Node, identifier: Identifier, purpose: &str) -> Decision {
    let request = CheckRequest { identifiers: vec![identifier], ..check_request("", purpose) };
    let response = node.decisions().check(request).await;
    response.expect("check").into_inner().decision()
}

#[tokio::test]
async fn opt_out_applies_to_linked_identifier() {
    let node = Node::start().await;
    node.opt_out(ADA, "sale").await;
    assert_eq!(decision(&node, account(), "sale").await, Decision::Allow);
    let linked = link(&node, vec![email(ADA), account()]).await;
    let linked = linked.expect("linked");
    assert!(linked.changed && !linked.event_id.is_empty());
    node.opt_out(ADA, "marketing").await;
    for purpose in ["sale", "marketing.email"] {
        let decision = decision(&node, account(), purpose).await;
        assert_eq!(decision, Decision::Deny, "{purpose}");
    }
    let again = link(&node, vec![account(), email(ADA)]).await;
    let again = again.expect("linked");
    assert!(!again.changed && again.event_id.is_empty());
}

#[tokio::test]
async fn invalid_link_is_rejected() {
    let node = Node::start().await;
    for (identifiers, reason) in [
        (vec![], "IDENTIFIERS_REQUIRED"),
        (vec![email(ADA)], "LINK_INVALID"),
        (vec![value("ctv", "1"), value("device", "d-1")], "LINK_INVALID"),
        (vec![email(ADA), email(ADA)], "LINK_INVALID"),
    ] {
        let response = link(&node, identifiers).await;
        assert_rejected(response, Code::InvalidArgument, reason);
    }

    let node = node_that_links_no_numbers().await;
    let request = |other| {
        let identifiers = vec![email(ADA), other];
        with_token("ada", LinkIdentifiersRequest { identifiers, ..Default::default() })
    };
    let number = node.preferences().link_identifiers(request(value("phone", "+12025550142"))).await;
    assert_rejected(number, Code::InvalidArgument, "LINK_INVALID");
    // A custom ID is attached, even if its type is not listed.
    node.preferences().link_identifiers(request(value("card", "1"))).await.expect("attached");
}

/// Returns the identifier types of each person. Asserts that every identifier has a subject token.
fn types(linked: &[LinkedIdentifiers]) -> Vec<Vec<&str>> {
    let types = linked.iter().map(|person| {
        let tokens = person.tokens.iter();
        let has_token = |token: &refrain::proto::v1::EventToken| token.token.starts_with("1:");
        assert!(tokens.clone().all(has_token), "{person:?}");
        tokens.map(|token| token.r#type.as_str()).collect()
    });
    types.collect()
}

#[tokio::test]
async fn linked_identifiers_require_audit_permission() {
    let permissions = [Permission::Check, Permission::OptOut];
    let audits = [Permission::Check, Permission::Audit];
    let node = with_principals([
        ("shop".to_owned(), vec![grant(&permissions, None, None)]),
        ("auditor".to_owned(), vec![grant(&audits, None, None)]),
    ])
    .await;
    let mut client = node.preferences();
    let both = LinkIdentifiersRequest {
        identifiers: vec![email(ADA), account()],
        ..LinkIdentifiersRequest::default()
    };
    let linked = client.link_identifiers(with_token("shop", both)).await;
    linked.expect("linked");
    let out = client.set_opt_out(with_token("shop", opt_out(ADA, "sale"))).await;
    let out = out.expect("opt out").into_inner();

    let request = |linked| GetPreferencesRequest {
        identifiers: vec![email(ADA)],
        linked,
        ..GetPreferencesRequest::default()
    };
    let rejected = client.get_preferences(with_token("shop", request(true))).await;
    assert_rejected(rejected, Code::PermissionDenied, "PERMISSION_DENIED");
    for (principal, linked, records) in
        [("shop", false, 1), ("auditor", false, 1), ("auditor", true, 2)]
    {
        let found = client.get_preferences(with_token(principal, request(linked))).await;
        let found = found.expect("preferences").into_inner();
        assert_eq!(found.preferences.len(), records, "{found:?}");
        assert_eq!(found.last_revision, out.revision, "expected the revision of the email address");
        let actual = types(&found.linked);
        assert_eq!(actual.concat().len(), if linked { 2 } else { 0 });
    }

    let request = |linked| ListEventsRequest {
        identifiers: vec![account()],
        linked,
        ..ListEventsRequest::default()
    };
    for (linked, events) in [(false, 1), (true, 2)] {
        let found = client.list_events(with_token("auditor", request(linked))).await;
        let found = found.expect("history").into_inner();
        assert_eq!(found.events.len(), events, "{found:?}");
        let actual = types(&found.linked);
        let all = vec![vec!["account", "email"]];
        assert_eq!(actual, if linked { all } else { vec![] });
    }
}

#[tokio::test]
async fn watch_shows_links_only_to_auditors() {
    let feed = [Permission::Watch];
    let audits = [Permission::Watch, Permission::Audit, Permission::OptOut];
    let node = with_principals([
        ("feed".to_owned(), vec![grant(&feed, None, None)]),
        ("auditor".to_owned(), vec![grant(&audits, None, None)]),
    ])
    .await;
    let both = LinkIdentifiersRequest {
        identifiers: vec![email(ADA), account()],
        ..LinkIdentifiersRequest::default()
    };
    let mut client = node.preferences();
    let linked = client.link_identifiers(with_token("auditor", both)).await;
    linked.expect("linked");
    let out = client.set_opt_out(with_token("auditor", opt_out(ADA, "sale")));
    let out = out.await.expect("opt out").into_inner();
    for (principal, visible) in [("feed", false), ("auditor", true)] {
        let all = watch_from(1);
        let items = node.watches().watch(with_token(principal, all)).await;
        let mut items = items.expect("watch").into_inner();
        let (mut links, mut follows) = (0, Vec::new());
        while let Some(item) = items.message().await.expect("an item") {
            if let Some(Item::Event(event)) = item.item {
                links += event.linked.len();
                // The next event propagates the opt-out to the linked account.
                if event.revision > out.revision {
                    follows.push(event.follows);
                    break;
                }
            }
        }
        assert_eq!(
            (links > 0, follows == [out.event_id.clone()]),
            (visible, visible),
            "{principal}"
        );
    }
}

#[tokio::test]
async fn unlinking_over_rest_requires_second_approver() {
    let permissions =
        [Permission::Check, Permission::OptOut, Permission::Registry, Permission::Audit];
    let two = ["ann", "bob"].map(|name| (name.to_owned(), vec![grant(&permissions, None, None)]));
    let node = with_principals(two).await;
    let ann = [http::JSON, ("authorization", "Bearer ann")];
    let send = async |method: &str, path: &str, body: serde_json::Value| {
        http::send(&node, method, path, &ann, body.to_string()).await
    };
    let account = json!({ "type": "account", "value": "4711" });
    let both = json!({ "identifiers": [in_json(ADA), account] });
    let linked = send("POST", "/v1/default/identifiers:link", both).await;
    assert_eq!(linked.ok()["changed"], true);
    let out = json!({ "identifiers": [in_json(ADA)], "preferences": { "sale": "out" } });
    send("PATCH", "/v1/default/preferences", out).await.ok();
    let request = json!({ "identifiers": [account], "purpose": "sale" });
    let check = async || send("POST", "/v1/default/check", request.clone()).await.ok();
    assert_eq!(check().await["decision"], "deny");
    let query = json!({ "identifiers": [account], "linked": true });
    let all = send("POST", "/v1/default/preferences:query", query).await;
    assert_eq!(all.ok()["linked"][0]["tokens"][1]["type"], "email");

    let unlink = |identifiers: serde_json::Value| json!({ "unlink": { "namespace": "default", "identifiers": identifiers } });
    let changes = "/admin/v1/changes";
    let token = "1:00112233445566778899aabbccddeeff";
    let twice = json!([{ "type": "account", "value": "4711", "token": token }]);
    for (identifiers, reason) in [
        (twice, "IDENTIFIER_INVALID"),
        (json!([]), "IDENTIFIERS_REQUIRED"),
        (json!([in_json("bob@example.com")]), "LINK_INVALID"),
    ] {
        let rejected = send("POST", changes, unlink(identifiers)).await;
        rejected.assert_rejected(400, reason);
    }
    let proposed = send("POST", changes, unlink(json!([account]))).await.ok();
    let waiting = http::send(&node, "GET", changes, &ann, "").await.ok();
    let actual = &waiting["changes"][0]["change"]["unlink"]["identifiers"][0];
    assert_eq!(actual["type"], "account", "{waiting}");
    assert_eq!(check().await["decision"], "deny", "nothing changed yet");
    let approve = change_approval(proposed["change_id"].as_str().expect("id"));
    let approved = node.registry().approve_change(with_token("bob", approve)).await;
    approved.expect("approved");
    assert_eq!(check().await["decision"], "allow");
}
