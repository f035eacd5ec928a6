//! One-click unsubscribe links: creating them, and opening them as a mail client, browser or link
//! scanner.

use refrain::proto::v1::{
    CheckRequest, CreateLinkRequest, Decision, EventKind, Identifier, ListEventsRequest,
    RemovePurposeRequest, Signal, StatusRequest, identifier::Form,
};
use test_support::{
    builders::{email, link_request, new_purpose, purpose_request, request_id, value},
    http::{Response, send_raw},
};
use tonic::Code;

use super::support::{Node, assert_rejected};

const ADA: &str = "ada@example.com";
const FORM: &str = "Content-Type: application/x-www-form-urlencoded\r\n";
const ONE_CLICK: &[u8] = b"List-Unsubscribe=One-Click";
const PAGE: &str = "Accept: text/html,application/xhtml+xml;q=0.9,*/*;q=0.8\r\n";

#[track_caller]
fn assert_problem(response: &Response, code: u16, reason: &str) {
    response.assert_status(code);
    response.assert_header("content-type", "application/problem+json");
    response.assert_contains(reason);
    assert_security_headers(response);
}

/// Asserts that each security header required for link responses appears exactly once.
#[track_caller]
fn assert_security_headers(response: &Response) {
    for (name, value) in [
        ("cache-control", "no-store"),
        ("referrer-policy", "no-referrer"),
        ("x-robots-tag", "noindex"),
        ("x-content-type-options", "nosniff"),
    ] {
        response.assert_header(name, value);
        let times = response.head.matches(name).count();
        assert_eq!(times, 1, "{name}: {}", response.head);
    }
}

/// Asserts that the response is an HTML page with the expected text and no scripts, external
/// resources or identifiers.
#[track_caller]
fn assert_page(response: &Response, code: u16, expected: &str) {
    response.assert_status(code);
    response.assert_header("content-type", "text/html; charset=utf-8");
    assert!(
        response.head.contains("content-security-policy: default-src 'none'"),
        "{}",
        response.head
    );
    assert_security_headers(response);
    response.assert_contains(expected);
    for forbidden in ["<script", "http:", "https:", "src=", "@", "example", "token"] {
        let body = response.body.replace("@media", "");
        assert!(!body.contains(forbidden), "{forbidden}: {}", response.body);
    }
}

async fn link(node: &Node, request: CreateLinkRequest) -> String {
    let response = node.preferences().create_link(request).await;
    response.expect("a link").into_inner().path
}

async fn revision(node: &Node) -> u64 {
    let status = node.cluster().status(StatusRequest {}).await.expect("status");
    status.into_inner().members[0].revision
}

#[tokio::test]
async fn one_click_opt_out_is_idempotent() {
    let node = Node::start().await;
    let path = link(&node, link_request(ADA, &["marketing.email", "sale"])).await;
    assert!(!path.contains("example.com") && path.len() < 200, "{path}");
    let before = revision(&node).await;

    let response = send_raw(&node, "POST", &path, FORM, ONE_CLICK).await;
    assert_eq!((response.status, response.body.as_str()), (200, ""));
    response.assert_header("content-type", "text/plain; charset=utf-8");
    assert_security_headers(&response);
    for purpose in ["marketing.email", "sale"] {
        assert_eq!(node.check(ADA, purpose).await.decision(), Decision::Deny);
    }
    assert_eq!(node.check(ADA, "marketing.sms").await.decision(), Decision::Allow);
    assert_eq!(node.check("bo@example.com", "sale").await.decision(), Decision::Allow);

    let again = send_raw(&node, "POST", &path, FORM, ONE_CLICK).await;
    assert_eq!((again.status, again.body.as_str()), (200, ""));
    assert_eq!(revision(&node).await, before + 1);
    let request =
        ListEventsRequest { identifiers: vec![email(ADA)], ..ListEventsRequest::default() };
    let events = node.preferences().list_events(request).await.expect("events");
    let events = events.into_inner().events;
    assert_eq!(events.len(), 1);
    assert_eq!(events[0].kind(), EventKind::OptOut);
    assert_eq!(events[0].signal(), Signal::ListUnsubscribe);
    assert_eq!(events[0].principal, "link");
    assert_eq!(events[0].purposes, ["marketing.email", "sale"]);
}

#[tokio::test]
async fn get_request_does_not_opt_out() {
    let node = Node::start().await;
    let path = link(&node, link_request(ADA, &["marketing.email"])).await;
    let before = revision(&node).await;
    let page = send_raw(&node, "GET", &path, PAGE, b"").await;
    assert_page(&page, 200, "Newsletters and offers by email.");
    page.assert_contains("<strong>Marketing email</strong>");
    page.assert_contains(r#"<form method="post">"#);
    assert!(page.body.contains(r#"name="List-Unsubscribe" value="One-Click""#), "{}", page.body);
    // A GET never opts out, regardless of its headers and body.
    assert_page(&send_raw(&node, "GET", &path, FORM, ONE_CLICK).await, 200, "Unsubscribe");
    let head = send_raw(&node, "HEAD", &path, "", b"").await;
    assert_eq!((head.status, head.body.as_str()), (200, ""));
    assert_eq!(revision(&node).await, before);
    assert_eq!(node.check(ADA, "marketing.email").await.decision(), Decision::Allow);

    // The person then clicks the unsubscribe button.
    let done = send_raw(&node, "POST", &path, &format!("{FORM}{PAGE}"), ONE_CLICK).await;
    assert_page(&done, 200, "You are unsubscribed");
    done.assert_contains("If this was a mistake");
    assert_eq!(node.check(ADA, "marketing.email").await.decision(), Decision::Deny);
}

#[tokio::test]
async fn link_to_removed_purpose_confirms_only_remaining_purposes() {
    let node = Node::start().await;
    let put = purpose_request(new_purpose("fair", false));
    node.registry().put_purpose(put).await.expect("put");
    let gone = link(&node, link_request(ADA, &["fair"])).await;
    let mixed = link(&node, link_request(ADA, &["fair", "sale"])).await;
    let remove = RemovePurposeRequest { request_id: request_id(), purpose: "fair".to_owned() };
    node.registry().remove_purpose(remove).await.expect("remove");
    for (method, headers) in [("GET", PAGE), ("POST", PAGE), ("POST", FORM)] {
        let page = send_raw(&node, method, &gone, headers, b"").await;
        assert_page(&page, 410, "This list is closed");
    }
    let page = send_raw(&node, "POST", &mixed, PAGE, b"").await;
    assert_page(&page, 200, "Sale of data");
    assert!(!page.body.contains("Fair"), "{}", page.body);
    assert_eq!(node.check(ADA, "sale").await.decision(), Decision::Deny);
}

#[tokio::test]
async fn multipart_form_is_accepted() {
    let node = Node::start().await;
    let path = link(&node, link_request(ADA, &["*"])).await;
    let body = "--x\r\n\
         Content-Disposition: form-data; name=\"List-Unsubscribe\"\r\n\
         \r\n\
         One-Click\r\n\
         --x--\r\n";
    let kind = "Content-Type: multipart/form-data; boundary=x\r\n";
    let response = send_raw(&node, "POST", &path, kind, body.as_bytes()).await;
    response.assert_status(200);
    assert_eq!(node.check(ADA, "analytics").await.decision(), Decision::Deny);
    assert_page(&send_raw(&node, "GET", &path, "", b"").await, 200, "All non-essential purposes");
}

#[tokio::test]
async fn invalid_link_changes_nothing() {
    let node = Node::start().await;
    let path = link(&node, link_request(ADA, &["marketing.email"])).await;
    let before = revision(&node).await;
    let mut flipped = path.clone().into_bytes();
    flipped[20] ^= 1;
    let flipped = String::from_utf8(flipped).expect("ascii");
    let long = format!("/u/{}", "A".repeat(4_096));
    for wrong in [
        &flipped,
        &path[..path.len() - 1],
        &path[..path.len() / 2],
        &format!("{path}A"),
        "/u/AAAA",
        "/u/%ff%fe",
        &long,
    ] {
        assert_problem(&send_raw(&node, "POST", wrong, FORM, ONE_CLICK).await, 404, "LINK_UNKNOWN");
        assert_problem(&send_raw(&node, "GET", wrong, "", b"").await, 404, "LINK_UNKNOWN");
        let page = send_raw(&node, "GET", wrong, PAGE, b"").await;
        assert_page(&page, 404, "This link does not work");
        let page = send_raw(&node, "POST", wrong, &format!("{FORM}{PAGE}"), ONE_CLICK).await;
        assert_page(&page, 404, "This link does not work");
    }
    // A link created by a cluster with a different token key.
    let other = Node::start_with(|config| {
        let key = refrain::node::config::Secret::new([9; 32]);
        config.token_key = refrain::node::config::SecretSource::Inline(key);
    })
    .await;
    let foreign = link(&other, link_request(ADA, &["marketing.email"])).await;
    assert_problem(&send_raw(&node, "POST", &foreign, FORM, ONE_CLICK).await, 404, "LINK_UNKNOWN");
    assert_eq!(revision(&node).await, before);
}

#[tokio::test]
async fn post_opts_out_regardless_of_body() {
    let node = Node::start().await;
    let large = [ONE_CLICK, b"&x=", &vec![b'x'; 64 << 10]].concat();
    let cases: [(&str, &[u8]); 9] = [
        (FORM, b""),
        ("", b""),
        (FORM, b"List-Unsubscribe=One-Click\r\n"),
        (FORM, b"list-unsubscribe=one-click"),
        (FORM, b"\xff\xfe%%%"),
        ("", ONE_CLICK),
        ("Content-Type: text/plain;charset=UTF-8\r\n", ONE_CLICK),
        ("Content-Type: multipart/form-data; boundary=x\r\n", b"--x\r\n"),
        (FORM, &large),
    ];
    for (n, (headers, body)) in cases.into_iter().enumerate() {
        let address = format!("{n}@example.com");
        let path = link(&node, link_request(&address, &["marketing.email"])).await;
        for _ in 0..2 {
            let response = send_raw(&node, "POST", &path, headers, body).await;
            assert_eq!(response.status, 200, "{n}: {}", response.body);
        }
        let decision = node.check(&address, "marketing.email").await.decision();
        assert_eq!(decision, Decision::Deny, "{n}");
    }
}

#[tokio::test]
async fn trailing_characters_in_link_are_ignored() {
    let node = Node::start().await;
    for (n, end) in ["/", ".", "%3E", "/%3E", ")", "?utm_source=mail", "/a/b"].iter().enumerate() {
        let address = format!("{n}@example.com");
        let path = link(&node, link_request(&address, &["marketing.email"])).await;
        let path = format!("{path}{end}");
        assert_page(&send_raw(&node, "GET", &path, PAGE, b"").await, 200, "Unsubscribe");
        let response = send_raw(&node, "POST", &path, FORM, ONE_CLICK).await;
        assert_eq!(response.status, 200, "{path}: {}", response.body);
        let decision = node.check(&address, "marketing.email").await.decision();
        assert_eq!(decision, Decision::Deny, "{end}");
    }
}

#[tokio::test]
async fn other_methods_are_rejected() {
    let node = Node::start().await;
    let path = link(&node, link_request(ADA, &["marketing.email"])).await;
    let before = revision(&node).await;
    for method in ["PUT", "DELETE", "PATCH", "OPTIONS"] {
        let response = send_raw(&node, method, &path, FORM, ONE_CLICK).await;
        assert_eq!(response.status, 405, "{method}: {}", response.head);
        response.assert_header("allow", "GET, HEAD, POST");
        response.assert_contains("\"status\":405");
    }
    assert_eq!(revision(&node).await, before);
}

#[tokio::test]
async fn unusable_link_is_not_created() {
    let node = Node::start().await;
    let assert_fails = async |request: CreateLinkRequest, code, reason| {
        let response = node.preferences().create_link(request).await;
        assert_rejected(response, code, reason);
    };
    assert_fails(link_request(ADA, &["nothing"]), Code::NotFound, "PURPOSE_UNKNOWN").await;
    assert_fails(
        link_request(ADA, &["sale", "service.legal"]),
        Code::FailedPrecondition,
        "PURPOSE_ESSENTIAL",
    )
    .await;
    assert_fails(link_request(ADA, &[]), Code::InvalidArgument, "PURPOSES_REQUIRED").await;
    assert_fails(link_request(ADA, &["sale", "sale"]), Code::InvalidArgument, "DUPLICATE_PURPOSE")
        .await;
    assert_fails(link_request(ADA, &["a"; 9]), Code::InvalidArgument, "LINK_TOO_LARGE").await;
    let no_identifiers =
        CreateLinkRequest { identifiers: Vec::new(), ..link_request(ADA, &["sale"]) };
    assert_fails(no_identifiers, Code::InvalidArgument, "IDENTIFIERS_REQUIRED").await;
    let too_many = CreateLinkRequest {
        identifiers: (0..5).map(|n| value("account", &n.to_string())).collect(),
        ..link_request(ADA, &["sale"])
    };
    assert_fails(too_many, Code::InvalidArgument, "LINK_TOO_LARGE").await;
    let elsewhere =
        CreateLinkRequest { namespace: "elsewhere".to_owned(), ..link_request(ADA, &["sale"]) };
    assert_fails(elsewhere, Code::NotFound, "NAMESPACE_UNKNOWN").await;

    // The purpose names alone exceed the size limit.
    let mut names = Vec::new();
    for n in 0..8 {
        let name = format!("{}{n}", "a".repeat(127));
        let purpose = new_purpose(&name, false);
        let put = purpose_request(purpose);
        node.registry().put_purpose(put).await.expect("put");
        names.push(name);
    }
    let long = CreateLinkRequest { purposes: names, ..link_request(ADA, &[]) };
    assert_fails(long, Code::InvalidArgument, "LINK_TOO_LARGE").await;

    // Passing a subject token instead of the email address produces the same unsubscribe link, so
    // the caller does not need to know the address.
    let tokenless = link(&node, link_request(ADA, &["sale"])).await;
    let request =
        ListEventsRequest { identifiers: vec![email(ADA)], ..ListEventsRequest::default() };
    node.opt_out(ADA, "analytics").await;
    let events = node.preferences().list_events(request).await.expect("events");
    let token = events.into_inner().events[0].tokens[0].token.clone();
    let by_token = CreateLinkRequest {
        identifiers: vec![Identifier {
            r#type: "email".to_owned(),
            form: Some(Form::Token(token)),
        }],
        ..link_request(ADA, &["sale"])
    };
    assert_eq!(link(&node, by_token).await, tokenless);
}

#[tokio::test]
async fn link_without_cluster_asks_to_retry() {
    let node = Node::start().await;
    let path = link(&node, link_request(ADA, &["sale"])).await;
    let waiting = Node::start_with(|config| config.join = true).await;
    let response = send_raw(&waiting, "POST", &path, FORM, ONE_CLICK).await;
    assert_problem(&response, 503, "WAITING_FOR_CLUSTER");
    let page = send_raw(&waiting, "POST", &path, &format!("{FORM}{PAGE}"), ONE_CLICK).await;
    assert_page(&page, 503, "Please try again");
    page.assert_contains("<form");
}

#[tokio::test]
async fn identifiers_linked_in_child_namespace_inherit_parent_opt_outs() {
    let node = Node::start().await;
    super::parent_namespace::add_company_and_brand(&node).await;
    for (number, company_first) in [(1, true), (2, false)] {
        let (address, account) = (format!("p{number}@example.com"), format!("a{number}"));
        let company = CreateLinkRequest {
            namespace: "company".to_owned(),
            ..link_request(&address, &["sale"])
        };
        let brand = CreateLinkRequest {
            namespace: "brand".to_owned(),
            identifiers: vec![email(&address), value("account", &account)],
            ..link_request(&address, &["marketing.sms"])
        };
        let mut paths = [link(&node, brand).await, link(&node, company).await];
        if company_first {
            paths.reverse();
        }
        for path in paths {
            assert_eq!(send_raw(&node, "POST", &path, FORM, ONE_CLICK).await.status, 200);
        }
        let check = CheckRequest {
            namespace: "brand".to_owned(),
            identifiers: vec![value("account", &account)],
            purpose: "sale".to_owned(),
            ..CheckRequest::default()
        };
        let response = node.decisions().check(check).await.unwrap();
        assert_eq!(response.into_inner().decision(), Decision::Deny, "{number}");
    }
}
