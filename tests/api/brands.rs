//! Isolation between brands: principals whose grants cover different namespaces.

use refrain::{
    node::auth::{Permission, Principals},
    proto::v1::{
        Event, ExportRequest, ListPendingChangesRequest, NamespaceChange, NamespaceSettings,
        ProposeChangeRequest, WithdrawChangeRequest, audit_service_client::AuditServiceClient,
        pending_change::Change,
    },
};
use serde_json::{Value, json};
use test_support::{
    builders::{change_approval, change_proposal, with_token},
    http::{Response, send},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::{Code, Status};

use super::{
    console::Browser,
    principals::{ADA, entry, grant},
    reload::reload,
    rest::lookups::email,
    support::{Node, assert_rejected},
};

/// Returns `root`, the administrators `shop`, `bank` and `both` of those namespaces, and `clerk`,
/// who administers `shop` and can only run checks in `bank`.
fn principals(without: &str) -> Principals {
    let admin = |namespaces| grant(&Permission::ALL, namespaces, None);
    let checks = grant(&[Permission::Check], Some(&["bank"]), None);
    let mut principals = Principals::default();
    for (name, grants) in [
        ("root", vec![admin(None)]),
        ("shop", vec![admin(Some(&["shop", "outlet"]))]),
        ("bank", vec![admin(Some(&["bank"]))]),
        ("both", vec![admin(Some(&["shop", "bank"]))]),
        ("clerk", vec![admin(Some(&["shop"])), checks]),
    ] {
        if name != without {
            principals.add(entry(name, grants)).unwrap();
        }
    }
    principals
}

async fn start(change: impl FnOnce(&mut refrain::node::config::Config)) -> Node {
    let node = Node::start_with(|config| {
        config.principals = principals("");
        change(config);
    });
    let node = node.await;
    for name in ["shop", "bank"] {
        let settings = json!({ "ask_again_after_days": 400 });
        configure(&node, "root", name, settings).await.ok();
    }
    node
}

async fn call(node: &Node, caller: &str, route: &str, body: Value) -> Response {
    let (method, path) = route.split_once(' ').unwrap();
    let bearer = format!("Bearer {caller}");
    let headers = [("authorization", &*bearer), ("content-type", "application/json")];
    send(node, method, path, &headers, body.to_string()).await
}

async fn configure(node: &Node, caller: &str, namespace: &str, settings: Value) -> Response {
    let route = format!("PUT /admin/v1/namespaces/{namespace}");
    call(node, caller, &route, settings).await
}

async fn propose(
    node: &Node,
    caller: &str,
    request: ProposeChangeRequest,
) -> Result<String, Status> {
    let request = with_token(caller, request);
    let response = node.registry().propose_change(request).await?;
    Ok(response.into_inner().change_id)
}

/// Returns a proposal to narrow the Global Privacy Control purposes and to set `parent`.
fn proposal(namespace: &str, parent: &str) -> ProposeChangeRequest {
    let change = Change::Settings(NamespaceChange {
        namespace: namespace.to_owned(),
        settings: Some(NamespaceSettings {
            gpc_purposes: vec!["sale".to_owned()],
            parent: parent.to_owned(),
            ..Default::default()
        }),
    });
    change_proposal(change)
}

#[tokio::test]
async fn setting_a_parent_requires_permission_in_the_parent() {
    let node = start(|_| {}).await;
    for parent in ["bank", "unknown"] {
        for namespace in ["shop", "outlet"] {
            let set = configure(&node, "shop", namespace, json!({ "parent": parent })).await;
            set.assert_rejected(403, "PERMISSION_DENIED");
        }
        let proposed = propose(&node, "shop", proposal("shop", parent)).await;
        assert_rejected(proposed, Code::PermissionDenied, "PERMISSION_DENIED");
    }
    let set = configure(&node, "clerk", "shop", json!({ "parent": "bank" })).await;
    set.assert_rejected(403, "PERMISSION_DENIED");
    let set = configure(&node, "both", "shop", json!({ "parent": "bank" })).await;
    assert_eq!(set.ok()["changed"], true);
    // The child's administrator can still submit the settings with the unchanged parent.
    let settings = json!({ "parent": "bank", "ask_again_after_days": 500 });
    let set = configure(&node, "shop", "shop", settings).await;
    assert_eq!(set.ok()["changed"], true);
}

async fn export(node: &Node, namespace: &str) -> Vec<Event> {
    let request = ExportRequest { namespace: namespace.to_owned(), ..Default::default() };
    let mut client = AuditServiceClient::new(node.channel.clone());
    let stream = client.export(with_token(namespace, request)).await;
    let (mut stream, mut events) = (stream.unwrap().into_inner(), Vec::new());
    while let Some(chunk) = stream.message().await.unwrap() {
        events.extend(chunk.events);
    }
    events
}

#[tokio::test]
async fn leaving_a_parent_needs_its_permission_and_both_logs_show_each_step() {
    let node = start(|_| {}).await;
    let set = configure(&node, "both", "shop", json!({ "parent": "bank" })).await;
    set.ok();
    for parent in ["-", "outlet"] {
        let proposed = propose(&node, "shop", proposal("shop", parent)).await;
        assert_rejected(proposed, Code::PermissionDenied, "PERMISSION_DENIED");
    }
    let change_id = propose(&node, "both", proposal("shop", "-")).await.unwrap();
    let list = with_token("shop", ListPendingChangesRequest {});
    let listed = node.registry().list_pending_changes(list).await.unwrap();
    assert_eq!(listed.into_inner().changes, []);
    let withdraw = WithdrawChangeRequest { change_id: change_id.clone(), ..Default::default() };
    let withdrawn = (node.registry().withdraw_change(with_token("shop", withdraw))).await;
    assert_rejected(withdrawn, Code::NotFound, "CHANGE_UNKNOWN");
    let approve = change_approval(&change_id);
    let approved = (node.registry().approve_change(with_token("root", approve))).await;
    approved.unwrap();

    for namespace in ["shop", "bank"] {
        let events = export(&node, namespace).await;
        let parents = events.iter().skip(2);
        let parents: Vec<_> = parents.map(|event| &*event.parent_namespace).collect();
        assert_eq!(parents, ["bank", "-", "-"], "{namespace}");
        let browser = Browser::signed_in(&node, namespace).await;
        for path in ["/console/audit", "/console/audit/export"] {
            let page = browser.get(&format!("{path}?namespace={namespace}")).await;
            assert!(page.body.contains("shop is a child of bank"), "{path}");
        }
    }
}

#[tokio::test]
async fn errors_do_not_reveal_the_settings_of_another_namespace() {
    let node = start(|_| {}).await;
    let set = configure(&node, "root", "bank", json!({ "phone_country": "US" })).await;
    set.ok();
    // The number is valid only in a namespace that has a default country.
    let identifiers = json!([{ "type": "phone", "value": "(202) 555-0143" }]);
    let browser = Browser::signed_in(&node, "shop").await;
    for namespace in ["bank", "default", "unknown"] {
        for (route, mut body) in [
            ("POST check", json!({ "purpose": "sale" })),
            ("POST stamps/verify", json!({ "purpose": "sale", "stamp": "x" })),
            ("PATCH preferences", json!({ "preferences": { "sale": "out" } })),
            ("POST preferences:query", json!({})),
            ("POST identifiers:link", json!({})),
            ("POST evidence:erase", json!({})),
            ("POST evidence:read", json!({ "revision": 1, "reason": "x" })),
            ("POST tokens", json!({})),
            ("POST links", json!({ "purposes": ["sale"] })),
            ("POST page-links", json!({})),
            ("POST processing:query", json!({})),
        ] {
            body["identifiers"] = identifiers.clone();
            let route = route.replace(' ', &format!(" /v1/{namespace}/"));
            let response = call(&node, "shop", &route, body).await;
            response.assert_rejected(403, "PERMISSION_DENIED");
        }
        let form = format!("namespace={namespace}&type=phone&who=2025550143&what=all");
        for path in [
            "person",
            "person/opt-out",
            "person/erase",
            "person/confirmation",
            "person/dossier",
            "audit/export",
        ] {
            let page = browser.post(&format!("/console/{path}"), &form).await;
            assert_eq!(page.status, 403, "{namespace} {path}");
        }
    }
}

#[tokio::test]
async fn console_uses_the_permissions_of_the_selected_namespace() {
    let node = start(|_| {}).await;
    let browser = Browser::signed_in(&node, "clerk").await;
    for (namespace, is_permitted) in [("shop", true), ("bank", false)] {
        let body = json!({ "identifiers": [email(ADA)], "preferences": { "sale": "out" } });
        let route = format!("PATCH /v1/{namespace}/preferences");
        call(&node, "root", &route, body).await.ok();
        let form = format!("namespace={namespace}&who={ADA}&company=Company");
        let page = browser.post("/console/person", &form).await.body;
        for action in ["opt-out", "opt-in", "erase", "confirmation", "dossier"] {
            let target = format!("action=\"/console/person/{action}\"");
            assert_eq!(page.contains(&target), is_permitted, "{namespace} {action}");
        }
        let signed = browser.post("/console/person/confirmation", &form).await;
        assert_eq!(signed.status, if is_permitted { 200 } else { 403 });
    }
}

#[tokio::test]
async fn console_form_fails_if_its_principal_is_removed_before_the_body_arrives() {
    let node = start(|_| {}).await;
    let browser = Browser::signed_in(&node, "shop").await;
    let form = format!("namespace=shop&who={ADA}&what=all");
    let head = format!(
        "POST /console/person/opt-out HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Sec-Fetch-Site: same-origin\r\nExpect: 100-continue\r\n{}Content-Length: {}\r\n\r\n",
        browser.headers(),
        form.len()
    );
    let mut stream = TcpStream::connect(node.running.client_address).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    // The node asks for the body once it has authenticated the request.
    let mut interim = *b"HTTP/1.1 000 Continue\r\n\r\n";
    stream.read_exact(&mut interim).await.unwrap();
    assert!(interim.starts_with(b"HTTP/1.1 100"));
    reload(&node, principals("shop"));
    stream.write_all(form.as_bytes()).await.unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).await.unwrap();
    assert!(page.contains("Your access has changed"), "{page}");
    let body = json!({ "identifiers": [email(ADA)], "purpose": "sale" });
    let checked = call(&node, "root", "POST /v1/shop/check", body).await;
    assert_eq!(checked.ok()["decision"], "allow");
}

#[tokio::test]
async fn concurrent_proposals_of_one_principal_leave_room_for_others() {
    let node = start(|_| {}).await;
    let proposals = (0..64).map(|_| propose(&node, "shop", proposal("shop", "")));
    let results = futures::future::join_all(proposals).await;
    let (accepted, rejected): (Vec<_>, Vec<_>) = results.into_iter().partition(Result::is_ok);
    assert_eq!(accepted.len(), 48);
    for result in rejected {
        assert_rejected(result, Code::FailedPrecondition, "TOO_MANY_CHANGES");
    }
    propose(&node, "bank", proposal("bank", "")).await.unwrap();
}

#[tokio::test]
async fn linked_types_of_one_principal_leave_room_for_others() {
    let node = start(|_| {}).await;
    let types = |prefix: &str, count: usize| {
        let custom = (0..count).map(|number| format!("{prefix}{number}"));
        let defaults = ["email", "phone", "account"].map(str::to_owned);
        json!({ "linked_types": defaults.into_iter().chain(custom).collect::<Vec<_>>() })
    };
    configure(&node, "shop", "shop", types("a", 48)).await.ok();
    let more = configure(&node, "shop", "outlet", types("b", 1)).await;
    more.assert_contains("identifier types of this principal");
    configure(&node, "bank", "bank", types("c", 12)).await.ok();
}

#[tokio::test]
async fn stalled_calls_of_one_principal_leave_room_for_others() {
    let node = start(|config| config.max_calls = 4).await;
    let head = "POST /v1/shop/check HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer shop\r\n\
        Content-Type: application/json\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n";
    let mut stalled = Vec::new();
    for expected in ["100", "100", "100", "429"] {
        let mut stream = TcpStream::connect(node.running.client_address).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut status = *b"HTTP/1.1 000";
        stream.read_exact(&mut status).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&status[9..]), expected);
        stalled.push(stream);
    }
    let body = json!({ "identifiers": [email(ADA)], "purpose": "sale" });
    call(&node, "bank", "POST /v1/bank/check", body).await.ok();
}
