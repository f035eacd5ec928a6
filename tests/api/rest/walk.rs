//! Authorization tests for every REST route. Unauthenticated and unauthorized callers are rejected
//! before their request is parsed.

use std::collections::{BTreeMap, BTreeSet};

use refrain::node::auth::{Permission, Permissions};
use serde_json::{Value, json};
use test_support::http::{JSON, exchange, get, open, send};

use super::{
    super::{
        principals::{grant, with_principals},
        support::{Node, thresholds},
    },
    documents::operations,
    routes::ROUTES,
    stamp::forged,
};

/// Test values for each path parameter. The first value is valid; the others are unknown or
/// malformed.
const PARAMETERS: [(&str, &[&str]); 8] = [
    ("{namespace}", &["default", "nothing", "No!", "%ff", ""]),
    ("{token}", &["1:00112233445566778899aabbccddeeff", "ada", "%ff", ""]),
    ("{purpose}", &["sale", "nothing", "No!", "%ff"]),
    ("{name}", &["sale", "No!", "%ff"]),
    ("{id}", &["01890000-0000-7000-8000-000000000000", "ada", "%ff"]),
    ("{link}", &["nothing"]),
    ("{revision}", &["1", "0", "99", "-1", "x", "%ff"]),
    ("{path}", &["0/000.p/1", "entries/000.p/1", "0/x001/000", "nothing", "%ff"]),
];

/// A request without credentials.
#[derive(Clone)]
struct TestRequest {
    path: String,
    headers: Vec<(&'static str, &'static str)>,
    body: String,
}

/// Returns a valid request, followed by variants that each have one defect.
fn requests(method: &str, template: &str) -> Vec<TestRequest> {
    let valid = valid_request(method, template, Permission::OptOut);
    let mut all = vec![valid.clone()];
    for body in ["", "{", "[]", "null", "7", r#"{"ada":1}"#, r#"{"identifiers":[]}"#] {
        let body = body.to_owned();
        all.push(TestRequest { body, ..valid.clone() });
    }
    for headers in [
        vec![],
        vec![("content-type", "text/plain")],
        vec![JSON, ("content-encoding", "gzip")],
        vec![JSON, ("sec-gpc", "0")],
        vec![JSON, ("sec-gpc", "1"), ("idempotency-key", "ada")],
        vec![JSON, ("sec-gpc", "1"), ("if-match", "ada")],
        vec![JSON, ("sec-gpc", "1"), ("last-event-id", "ada")],
        vec![JSON, ("sec-gpc", "1"), ("last-event-id", "1"), ("last-event-id", "2")],
    ] {
        all.push(TestRequest { headers, ..valid.clone() });
    }
    for query in ["nonsense=1", "dry_run=maybe", "min_revision=ada", "from=-1", "%ff"] {
        let path = format!("{}?{query}", valid.path);
        all.push(TestRequest { path, ..valid.clone() });
    }
    for (name, values) in PARAMETERS {
        let bad = values.iter().skip(1).filter(|_| template.contains(name));
        let bad = bad.map(|value| fill_path(&template.replace(name, value)));
        // A path with an empty last segment matches a different route.
        let bad = bad.filter(|path| !path.ends_with('/'));
        all.extend(bad.map(|path| TestRequest { path, ..valid.clone() }));
    }
    all
}

fn fill_path(template: &str) -> String {
    PARAMETERS
        .iter()
        .fold(template.to_owned(), |path, (name, values)| path.replace(name, values[0]))
}

/// Returns a valid request for a caller with `permission`.
fn valid_request(method: &str, template: &str, permission: Permission) -> TestRequest {
    let path = fill_path(template);
    let body = body_for(method, &path, permission).to_string();
    let headers = vec![JSON, ("sec-gpc", "1")];
    TestRequest { path, headers, body }
}

fn body_for(method: &str, path: &str, permission: Permission) -> Value {
    let person = json!([{ "type": "email", "value": "ada@example.com" }]);
    let preference = if permission == Permission::OptIn { "in" } else { "out" };
    match (method, path.rsplit('/').next().expect("end")) {
        ("POST", "check" | "explain") => json!({ "identifiers": person, "purpose": "sale" }),
        ("POST", "batch-check") => {
            json!({ "items": [{ "identifiers": person, "purpose": "sale" }] })
        }
        ("POST", "batch-write") => {
            let change = json!({ "identifiers": person, "preferences": { "sale": preference } });
            json!({ "items": [{ "change": change }] })
        }
        ("POST", "verify") => json!({ "stamp": forged(), "purpose": "sale" }),
        ("PATCH", "preferences") => {
            json!({ "identifiers": person, "preferences": { "sale": preference } })
        }
        (
            "POST",
            "preferences:query" | "tokens" | "signals" | "evidence:erase" | "page-links"
            | "processing:query",
        ) => {
            json!({ "identifiers": person })
        }
        ("POST", "people:erase") => json!({ "identifiers": person, "preview": true }),
        ("POST", "evidence:read") => {
            json!({ "identifiers": person, "revision": 2, "reason": "an audit" })
        }
        ("POST", "identifiers:link") => {
            let account = json!({ "type": "account", "value": "4711" });
            json!({ "identifiers": [person[0], account] })
        }
        ("POST", "processing") => json!({
            "service": "newsletter",
            "reports": [
                { "identifiers": person, "purpose": "sale", "processed_at": "2026-01-31T12:00:00Z" }
            ],
        }),
        ("POST", "links") => json!({ "identifiers": person, "purposes": ["sale"] }),
        ("PUT", "sale") => json!({ "default_deny": true, "essential": false }),
        ("POST", "rename") => json!({ "new_name": "sell" }),
        ("PUT", "default") => json!({}),
        ("PUT", "schema-floors") => json!({ "version": 1 }),
        ("PUT", "anomaly-settings") => json!({ "settings": thresholds() }),
        ("POST", "changes") => json!({ "floor": { "version": 0 } }),
        ("POST", "overrides") => json!({
            "scope": { "namespace": "default", "purposes": ["sale"], "services": ["newsletter"] },
            "reason": "none",
            "expires_at": "2999-01-01T00:00:00Z",
        }),
        _ => json!(null),
    }
}

/// Returns the name of the principal that has every permission except `permissions`.
fn all_but(permissions: &[Permission]) -> String {
    let names = permissions.iter().map(Permission::to_string);
    format!("all-but-{}", names.collect::<Vec<_>>().join("-"))
}

/// Starts a node with the following principals:
///
/// - One with no grants.
/// - One per permission, with only that permission.
/// - One per route group, with every permission except those that authorize the group.
async fn node() -> Node {
    let each = Permission::ALL.map(|one| (format!("only-{one}"), vec![grant(&[one], None, None)]));
    let but = ROUTES.map(|(permissions, _)| {
        let mut grant = grant(&[], None, None);
        grant.permissions = permissions
            .iter()
            .fold(Permissions::of(&Permission::ALL), |all, one| all.without(*one));
        (all_but(permissions), vec![grant])
    });
    let nothing = [("nothing".to_owned(), Vec::new())];
    with_principals(each.into_iter().chain(but).chain(nothing)).await
}

/// Returns every non-public route with the permissions that authorize it.
async fn routes(node: &Node) -> Vec<(String, String, &'static [Permission])> {
    let mut table: BTreeMap<&str, &[Permission]> = BTreeMap::new();
    for (permissions, routes) in ROUTES {
        table.extend(routes.iter().map(|route| (*route, permissions)));
    }
    let document = get(node, "/openapi.json").await.json();
    let closed = operations(&document).into_iter().filter(|(.., open)| !open);
    let closed: Vec<(String, String)> = closed.map(|(method, path, _)| (method, path)).collect();
    let walked = closed.iter().map(|(method, path)| format!("{method} {path}"));
    let walked: BTreeSet<String> = walked.collect();
    let expected: BTreeSet<String> = table.keys().map(|route| (*route).to_owned()).collect();
    assert_eq!(walked, expected, "ROUTES does not match the OpenAPI document");
    let with = closed.into_iter().map(|(method, path)| {
        let permissions = table[format!("{method} {path}").as_str()];
        (method, path, permissions)
    });
    with.collect()
}

/// Sends the request and returns the status, headers (except `Date`) and body as one string.
async fn response_text(
    node: &Node,
    method: &str,
    case: &TestRequest,
    token: Option<&str>,
) -> String {
    let token = token.map(|token| format!("Bearer {token}"));
    let mut headers = case.headers.clone();
    headers.extend(token.as_deref().map(|token| ("authorization", token)));
    let response = send(node, method, &case.path, &headers, case.body.clone()).await;
    let headers = response.head.lines().filter(|line| !line.starts_with("date:"));
    let headers: Vec<_> = headers.collect();
    format!("{} {headers:?} {}", response.status, response.body)
}

/// Sends the request headers but never the body, and returns the raw response.
async fn send_without_body(node: &Node, method: &str, path: &str, token: Option<&str>) -> String {
    let token = token.map(|token| format!("authorization: Bearer {token}\r\n"));
    let token = token.unwrap_or_default();
    let head = format!(
        "{method} {path} HTTP/1.1\r\n\
         host: node\r\n\
         content-type: application/json\r\n\
         content-length: 100\r\n\
         {token}connection: close\r\n\
         \r\n"
    );
    exchange(node, head).await.expect("response")
}

async fn revision(node: &Node) -> u64 {
    let headers = [("authorization", "Bearer only-check")];
    let purposes = send(node, "GET", "/admin/v1/purposes", &headers, "").await;
    purposes.ok()["revision"].as_u64().expect("revision")
}

#[tokio::test]
async fn unauthorized_callers_get_uniform_responses() {
    let node = node().await;
    let before = revision(&node).await;
    for (method, template, permissions) in routes(&node).await {
        let but = all_but(permissions);
        for (token, status, reason) in [
            (None, 401, "UNAUTHENTICATED"),
            (Some("nobody's"), 401, "UNAUTHENTICATED"),
            (Some("nothing"), 403, "PERMISSION_DENIED"),
            (Some(but.as_str()), 403, "PERMISSION_DENIED"),
        ] {
            let mut distinct = BTreeMap::new();
            for case in requests(&method, &template) {
                let response = response_text(&node, &method, &case, token).await;
                assert!(
                    response.starts_with(&format!("{status} "))
                        && response.contains(&format!("\"reason\":\"{reason}\"")),
                    "{token:?}: {method} {} {:?} {}: {response}",
                    case.path,
                    case.headers,
                    case.body
                );
                distinct.insert(response, case.path);
            }
            assert_eq!(distinct.len(), 1, "{token:?}: {method} {template}: {distinct:?}");
            let response = send_without_body(&node, &method, &fill_path(&template), token).await;
            assert!(
                response.starts_with(&format!("HTTP/1.1 {status} ")),
                "{token:?}: {method} {template}: {response}"
            );
        }
    }
    assert_eq!(revision(&node).await, before, "the state must not change");
}

#[tokio::test]
async fn each_route_requires_its_permission() {
    let node = node().await;
    for (method, template, permissions) in routes(&node).await {
        for permission in Permission::ALL {
            let case = valid_request(&method, &template, permission);
            let token = format!("Bearer only-{permission}");
            let mut headers = case.headers.clone();
            headers.push(("authorization", &token));
            // Read only the status, because the body of the change feed never ends.
            let response = open(&node, &method, &case.path, &headers, case.body).await;
            let status = response.status().as_u16();
            assert_ne!(status, 401, "{method} {template} with {permission}");
            // `page-links` requires several permissions at once, so no single permission authorizes
            // it.
            let allowed = permissions.contains(&permission) && !template.ends_with("page-links");
            assert_eq!(status != 403, allowed, "{method} {template} with {permission}");
        }
    }
}

#[tokio::test]
async fn public_routes_need_no_token() {
    let node = node().await;
    let document = get(&node, "/openapi.json").await.json();
    let open = operations(&document).into_iter().filter(|(.., open)| *open);
    let mut walked = 0;
    for (method, path, _) in open {
        let response = send(&node, &method, &fill_path(&path), &[], "").await;
        let rejected = [401, 403].contains(&response.status);
        assert!(!rejected, "{method} {path}: {response:?}");
        walked += 1;
    }
    assert!(walked > 0, "no public routes were found");
}
