//! Proxy authorization: which principals may use a rule, and fail-closed error handling.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use refrain::{
    node::auth::Permission::{Check, Watch},
    proto::v1::{SetOptInRequest, SetOptOutRequest},
};
use test_support::{
    builders::{evidence, value},
    http::send_raw,
};

use super::{
    principals::{entry, grant},
    support::Node,
};

#[tokio::test]
async fn only_rule_principal_is_allowed_despite_visitor_headers() {
    let rules = tempfile::NamedTempFile::new().unwrap();
    let rule = "[shop]\n\
         principal = 'proxy'\n\
         purpose = 'header:X-For'\n\
         person.account = 'cookie:id'\n\
         allow_anonymous = true";
    std::fs::write(&rules, rule).unwrap();
    let node = Node::start_with(|config| {
        config.proxies = Some(rules.path().to_owned());
        for (name, permission) in [("proxy", Check), ("other", Check), ("watcher", Watch)] {
            config.principals.add(entry(name, vec![grant(&[permission], None, None)])).unwrap();
        }
    })
    .await;
    let sale = "Cookie: id=7\r\nX-For: sale\r\n";
    for (rule, token, extra, code) in [
        ("shop", "proxy", sale, 200),
        ("shop", "proxy", "", 200),
        ("shop", "proxy", "Cookie: id=7\r\n", 403),
        ("shop", "proxy", "Cookie: id=7\r\nX-For: profiling\r\n", 403),
        ("shop", "other", sale, 403),
        ("shop", "watcher", sale, 403),
        ("shop", "guessed", sale, 401),
        ("shpo", "proxy", sale, 403),
        ("shop/", "proxy", sale, 404),
    ] {
        let visitor = "Authorization: Bearer proxy\r\n\
             Content-Type: application/grpc\r\n\
             Accept: text/event-stream\r\n";
        let headers = format!("Refrain-Authorization: Bearer {token}\r\n{visitor}{extra}");
        let response = send_raw(&node, "GET", &format!("/authorize/{rule}"), &headers, b"").await;
        assert_eq!(response.status, code, "{rule} {token} {extra}: {}", response.body);
    }
}

const RULES: &str = "
[path]
principal = 'local'
purpose = 'sale'
person.account = 'path:/users/{}'
allow_anonymous = true

[fields]
principal = 'local'
purpose = 'sale'
person = { device = 'query:device', account = 'cookie:user_id', login = 'header:X-User', phone = 'query:to[phone]', member = 'claim:sub' }
allow_anonymous = true

[consent]
principal = 'local'
purpose = 'profiling'
person = { account = 'path:/users/{}', email = 'path:/mail/{}', device = 'query:device' }

[purpose]
principal = 'local'
purpose = 'query:for'
person.account = 'path:/users/{}'

[purpose-in-path]
principal = 'local'
purpose = 'path:/users/*/{}'
person.account = 'path:/users/{}'
";

const UUID: &str = "0b7c1f6e-52a4-4d0f-9c3b-7e1a2f4d6c88";

/// Starts a node with [`RULES`] and some opt-outs.
async fn node_with_opt_outs() -> Node {
    let rules = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&rules, RULES).unwrap();
    let node = Node::start_with(|config| config.proxies = Some(rules.path().to_owned())).await;
    for (kind, id) in [
        ("account", "4711"),
        ("account", "ada.king"),
        ("account", "ada king"),
        ("account", "a%41"),
        ("account", UUID),
        ("device", "d1"),
        ("device", "a+b"),
        ("device", "c d"),
        ("email", "news@example.com"),
        ("login", "4711"),
        ("member", "4711"),
        ("phone", "+442079460958"),
    ] {
        let request = SetOptOutRequest {
            identifiers: vec![value(kind, id)],
            purposes: vec!["*".to_owned()],
            ..SetOptOutRequest::default()
        };
        node.preferences().set_opt_out(request).await.unwrap();
    }
    node
}

/// Asserts that each request has the expected outcome, which is `ALLOW` or a denial reason. A
/// request is either a URI or a single header line.
async fn assert_outcomes(node: &Node, rule: &str, cases: &[(&str, &[&str])]) {
    let mut wrong = Vec::new();
    for (expected, requests) in cases {
        for request in *requests {
            let headers = if request.starts_with('/') {
                format!("X-Forwarded-Uri: {request}\r\n")
            } else {
                format!("X-Forwarded-Uri: /\r\n{request}\r\n")
            };
            let response =
                send_raw(node, "GET", &format!("/authorize/{rule}"), &headers, b"").await;
            let correct = match *expected {
                "ALLOW" => response.status == 200,
                reason => response.status == 403 && response.header("refrain-reason") == reason,
            };
            if !correct {
                wrong.push(format!("{request}: {} {}", response.status, response.body));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn path_is_denied_if_any_reading_is_opted_out() {
    let denied = [
        "/users/4711.json",
        "/users/4711%2Ejson/offers",
        "/users/ada.king.json",
        "/users/ada.king.en.html",
        "/users/ada.king.anything",
        "/users/ada.king:activate",
        "/users/ada.king%3Fa=1",
        "/users/ada+king",
        "/users/ada.king%20",
        "/users/a%41",
        "/users/ada%252Eking",
        "/users/8,ada.king.json",
        "/users/4711-ada-king",
        "/users/004711",
        "/users/+4711",
        "/users/4_711",
        "/users/0x1267",
        "/users/4.711e3",
        "/users/0B7C1F6E52A44D0F9C3B7E1A2F4D6C88.xml",
        "/index.php/users/4711",
    ];
    let allowed = [
        "/users/4712.json",
        "/users/47110",
        "/users/ada.kingsley",
        "/users/4711abcd-52a4-4d0f-9c3b-7e1a2f4d6c88",
        "/users/8/4711.json",
        "/about/4711",
    ];
    let dots = format!("/users/{}", "a.".repeat(20));
    let unclear = ["/users/4711;v=1", "/users;v=1/4711", &*dots];
    let cases = [("OPTED_OUT", &denied[..]), ("ALLOW", &allowed), ("REQUEST_UNCLEAR", &unclear)];
    assert_outcomes(&node_with_opt_outs().await, "path", &cases).await;
}

#[tokio::test]
async fn opt_out_denies_any_query_cookie_header_reading() {
    let claims = URL_SAFE_NO_PAD.encode(r#"{"sub":"4711"}"#);
    let token = format!("/?access_token=e30.{claims}.c2ln");
    let denied = [
        "/?device[]=d1",
        "/?device%5B%5D=d2&device%5b%5d=d1",
        "/?device=d2&device[0]=d1",
        "/?device[a][b]=d1",
        "/?device.0=d1",
        "/?[device]=d1",
        "/?+device=d1",
        "/?device%00x=d1",
        "/?a=1;device=d1",
        "/?device=d1;a=1",
        "/?device=c+d;a=1",
        "/?device=d2;device[]=d1",
        "/?device=d2,d1",
        "/?device[]=d2%2C+d1",
        "/?device=d2|d1",
        "/?device=d2+d1",
        "/?device=[%22d2%22,%22d1%22]",
        "/?device=a+b",
        "/?device=%2564%2531",
        "/?to.phone=%2B442079460958",
        "/?to[phone][]=%2B442079460958",
        &*token,
        "Cookie: a=1, user_id=4711",
        "Cookie: a=1 user_id=4711",
        "Cookie: user_id=ada.king a=1",
        "Cookie: user_id[]=4711",
        "Cookie: user.id=4711",
        "Cookie: user%5Fid=4711",
        "Cookie: user_id=ada+king",
        "Cookie: user_id=a%41",
        "Cookie: user_id=%224711%22",
        "Cookie: user_id=s%3Aada.king.c2ln",
        "Cookie: user_id=j%3A%224711%22",
        "X-User: \"4711\"",
        "X-User: 4711;v=1",
        "X-User: %34711",
        "X-User: 04711",
        "X.User: 4711",
    ];
    let allowed = [
        "/?device[]=d2&device[]=d3",
        "/?a=1;device=d2",
        "/?device=d1.2",
        "/?devices=d1&device_name=d1&device.name=d1&_device=d1",
        "/?next=%2F%3Fa%3D1%3Bdevice%3Dd1",
        "/?to[phone]=%2B442079460959",
        "/?access_token=opaque",
        "Cookie: user_id=8; other=4711",
        "X-User: 47110",
    ];
    let many = |count: usize| {
        let fields = (0..count).map(|number| format!("device[]=x{number}"));
        format!("/?{}", fields.collect::<Vec<_>>().join("&"))
    };
    let (at_limit, too_many, far_too_many) = (many(16), many(17), many(500));
    let unclear = ["/?device=d2&device=d1", "/?device[]=%e4", &*too_many, &*far_too_many];
    let cases = [
        ("OPTED_OUT", &denied[..]),
        ("ALLOW", &allowed),
        ("ALLOW", &[&*at_limit]),
        ("REQUEST_UNCLEAR", &unclear),
        ("IDENTIFIER_INVALID", &["/?device[]=d1%00"]),
    ];
    assert_outcomes(&node_with_opt_outs().await, "fields", &cases).await;
}

#[tokio::test]
async fn consent_is_required_for_values_but_not_fragments() {
    let node = node_with_opt_outs().await;
    for (kind, id) in [
        ("account", "bob.ross"),
        ("account", "bob.json"),
        ("account", "4711.x"),
        ("email", "bob.ross@example.com"),
        ("email", "bob+news@example.com"),
        ("device", "d2"),
    ] {
        let request = SetOptInRequest {
            identifiers: vec![value(kind, id)],
            purposes: vec!["profiling".to_owned()],
            evidence: Some(evidence("ticked the box")),
            ..SetOptInRequest::default()
        };
        node.preferences().set_opt_in(request).await.unwrap();
    }
    let allowed = [
        "/users/bob.ross",
        "/mail/bob.ross%40example.com",
        "/mail/bob+news@example.com",
        "/?device=d2&device[]=d2",
    ];
    let no_consent = [
        "/?device=d2&device[]=d3",
        "/?device=d2&a=1;device=d3",
        "/?device=d2,d3",
        "/users/bob.json",
    ];
    let cases = [
        ("ALLOW", &allowed[..]),
        ("DEFAULT_DENY", &no_consent),
        ("OPTED_OUT", &["/users/4711.x"]),
        // Some backends do not treat `device[]` as `device`, so this request does not reliably
        // identify a person. The request is rejected because the proxy rule does not allow
        // anonymous requests.
        ("PERSON_MISSING", &["/?device[]=d2"]),
    ];
    assert_outcomes(&node, "consent", &cases).await;
}

#[tokio::test]
async fn purpose_with_two_readings_is_rejected() {
    let unclear = ["/users/8?for=sale&for[]=profiling", "/users/8?for=sale&a=1;for=profiling"];
    let cases = [("REQUEST_UNCLEAR", &unclear[..]), ("ALLOW", &["/users/8?for=sale&for[]=sale"])];
    let node = node_with_opt_outs().await;
    assert_outcomes(&node, "purpose", &cases).await;
    let dotted = [("PURPOSE_UNKNOWN", &["/users/8/sale.csv"][..])];
    assert_outcomes(&node, "purpose-in-path", &dotted).await;
}

#[tokio::test]
async fn unready_node_returns_503_only_on_request() {
    let rules = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&rules, RULES).unwrap();
    let unready = Node::start_with(|config| {
        config.proxies = Some(rules.path().to_owned());
        config.join = true;
    })
    .await;
    let ready = node_with_opt_outs().await;
    for (node, query, account, code) in [
        (&unready, "", "8", 403),
        (&unready, "?unavailable=503", "8", 503),
        (&ready, "?unavailable=503", "8", 200),
        (&ready, "?unavailable=503", "4711", 403),
        (&ready, "?unavailable=503", "%00", 403),
    ] {
        let headers = format!("X-Forwarded-Uri: /users/{account}\r\n");
        let path = format!("/authorize/path{query}");
        let response = send_raw(node, "GET", &path, &headers, b"").await;
        assert_eq!(response.status, code, "{query} {account}: {}", response.body);
    }
}
