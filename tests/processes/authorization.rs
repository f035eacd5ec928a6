//! External authorization through real reverse proxies.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use axum::{Router, http::HeaderMap};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use refrain::node::auth::Permission;
use tempfile::TempDir;
use test_support::{
    Node, eventually, expect,
    http::exchange,
    http_client,
    issuer::{MockIssuer, Options},
    principal,
    proxy::{Proxy, TOKEN},
    token_key,
};
use tokio::net::TcpListener;

async fn get(address: &str, path: &str, headers: &str) -> Option<String> {
    send(address, "GET", path, headers).await
}

async fn send(address: &str, method: &str, path: &str, headers: &str) -> Option<String> {
    let request =
        format!("{method} {path} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n{headers}\r\n");
    exchange(address, request).await.ok()
}

/// Asserts that the proxy forwards only allowed requests. `outage_status` is the status line that
/// the proxy returns when no node responds.
async fn assert_forwards_only_allowed(program: &str, example: &str, outage_status: &str) {
    let dir = tempfile::tempdir().unwrap();
    let file = |name| dir.path().join(name).display().to_string();
    let mut rules =
        include_str!("../../deploy/proxies/rules.toml").replace("personalization", "sale");
    let mut settings = String::new();
    // Caddy and Traefik add forwarding headers, and the node never authenticates such requests as
    // the `local` principal. These two proxies therefore need an access token.
    let has_token = ["caddy", "traefik"].contains(&program);
    if has_token {
        rules = rules.replace("\"local\"", &format!("{TOKEN:?}"));
        settings = principal(TOKEN, &[Permission::Check, Permission::OptOut]);
    }
    for (name, text) in [("rules", &*rules), ("settings", &settings), ("token", TOKEN)] {
        std::fs::write(file(name), text).unwrap();
    }
    let mut node = Node::start(
        &dir.path().join("node"),
        &token_key(dir.path()),
        &["--proxies", &file("rules"), "--config", &file("settings")],
    )
    .await;
    let (listener, served) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), Arc::new(AtomicUsize::new(0)));
    let (service, count) = (listener.local_addr().unwrap().to_string(), Arc::clone(&served));
    let page = Router::new().fallback(move |headers: HeaderMap| async move {
        count.fetch_add(1, SeqCst);
        format!("served under {:?}", headers["refrain-decision-id"])
    });
    tokio::spawn(axum::serve(listener, page).into_future());
    let upstreams = [("7400", &*node.client), ("8000", &service)];
    let Some(proxy) = Proxy::start(program, example, "8080", &upstreams, dir.path()) else {
        return;
    };
    let wait_for_response = async |path, headers, text: &str| {
        eventually(text, || async {
            get(&proxy.address, path, headers).await.filter(|response| response.contains(text))
        })
        .await
    };
    let ada = "X-Email: Ada@example.com\r\n\
         Authorization: Bearer her-own\r\n\
         Refrain-Decision-Id: forged\r\n";
    assert!(!wait_for_response("/", ada, "served under").await.contains("forged"));
    std::fs::set_permissions(file("token"), Permissions::from_mode(0o600)).unwrap();
    let token = format!("--token-file={}", file("token"));
    let mut opt_out = vec!["opt-out", "--email=ada@example.com", "--id=account:7", "--all"];
    opt_out.extend(has_token.then_some(&*token));
    expect(&node.run(&opt_out), 0);
    wait_for_response("/users/8", "", "served under").await;
    let before = served.load(SeqCst);
    for (path, headers, reason) in [
        ("/", ada, "OPTED_OUT"),
        ("/users/7/offers", "X-Forwarded-Uri: /users/8\r\n", "OPTED_OUT"),
        ("/users/7.json", "", "OPTED_OUT"),
        ("/users/8", "Sec-GPC: 1\r\n", "BROWSER_OPT_OUT"),
        ("/", "", "PERSON_MISSING"),
        ("/", "X-Email: ada\r\n", "IDENTIFIER_INVALID"),
        ("/", "X-Email: bob@example.com\r\nX-Email: ada@example.com\r\n", "REQUEST_UNCLEAR"),
        // Traefik normalizes the path before it sends the authorization request.
        ("/users/8/../7", "", if program == "traefik" { "OPTED_OUT" } else { "REQUEST_UNCLEAR" }),
    ] {
        let response = wait_for_response(path, headers, reason).await;
        assert!(
            response.starts_with("HTTP/1.1 403") && !response.contains("example.com"),
            "{response}"
        );
    }
    let forwarded = "X-Email: bob@example.com\r\nX-Forwarded-For: 192.0.2.1\r\n";
    let response = get(&node.client, "/authorize/shop", forwarded).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 40"), "{response}");
    node.pause();
    wait_for_response("/users/8", "", outage_status).await;
    node.kill();
    wait_for_response("/users/8", "", outage_status).await;
    assert_eq!(served.load(SeqCst), before);
    assert!(!node.log().contains("example.com"));
}

#[tokio::test]
async fn nginx_forwards_only_allowed_requests() {
    assert_forwards_only_allowed("nginx", "proxies/nginx.conf", "HTTP/1.1 403").await;
}

#[tokio::test]
async fn envoy_forwards_only_allowed_requests() {
    assert_forwards_only_allowed("envoy", "proxies/envoy.yaml", "HTTP/1.1 403").await;
}

#[tokio::test]
async fn caddy_forwards_only_allowed_requests() {
    assert_forwards_only_allowed("caddy", "proxies/Caddyfile", "HTTP/1.1 50").await;
}

#[tokio::test]
async fn traefik_forwards_only_allowed_requests() {
    assert_forwards_only_allowed("traefik", "proxies/traefik-routes.yaml", "HTTP/1.1 500").await;
}

const NGINX: &str = include_str!("../../deploy/proxies/nginx.conf");
const ENVOY: &str = include_str!("../../deploy/proxies/envoy.yaml");

/// A proxy in front of two nodes. One node is ready and has opt-outs for account 7 and device `d1`;
/// the other is not ready.
struct Shop {
    proxy: Proxy,
    ready: Node,
    _unready: Node,
    _directory: TempDir,
}

impl Shop {
    /// Starts the nodes and the proxy. In `config`, port 7400 refers to the ready node and port
    /// 7410 to the unready one.
    async fn start(program: &str, config: &str, person: &str) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let file = |name| directory.path().join(name).display().to_string();
        let rules = format!(
            "[shop]\n\
             principal = 'local'\n\
             purpose = 'sale'\n\
             allow_anonymous = true\n\
             person = {{ {person} }}"
        );
        let example = file("proxy.yaml");
        std::fs::write(file("rules"), rules).unwrap();
        std::fs::write(&example, config).unwrap();
        let key = token_key(directory.path());
        let flags = ["--proxies", &file("rules"), "--join"];
        let ready = Node::start(&directory.path().join("ready"), &key, &flags[..2]).await;
        let unready = Node::start(&directory.path().join("unready"), &key, &flags).await;
        ready.until_ready().await;
        let opt_out = ["opt-out", "--id=account:7", "--id=device:d1", "--all"];
        expect(&ready.run(&opt_out), 0);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let service = listener.local_addr().unwrap().to_string();
        tokio::spawn(axum::serve(listener, Router::new().fallback("served")).into_future());
        let mut upstreams =
            vec![("7400", &*ready.client), ("7410", &unready.client), ("8000", &service)];
        upstreams.retain(|(port, _)| config.contains(port));
        let proxy = Proxy::start(program, &example, "8080", &upstreams, directory.path())?;
        eventually("the proxy serves a request", || async {
            let response = get(&proxy.address, "/", "").await;
            response.filter(|response| response.contains("served"))
        })
        .await;
        Some(Self { proxy, ready, _unready: unready, _directory: directory })
    }

    async fn assert_response(&self, method: &str, path: &str, headers: &str, expected: &str) {
        let response = send(&self.proxy.address, method, path, headers).await;
        let response = response.unwrap();
        let status = if expected == "served" { 200 } else { 403 };
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(expected),
            "{method} {path}: {response}"
        );
    }
}

const ACCOUNT_AND_DEVICE: &str = "account = 'path:/users/{}', device = 'query:device'";

/// Adds a second node to a proxy configuration by duplicating each line that contains the first
/// node's port.
fn with_two_nodes(example: &str) -> String {
    let lines = example.lines().flat_map(|line| {
        let second = line.contains("7400").then(|| line.replace("7400", "7410"));
        second.into_iter().chain([line.to_owned()])
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[tokio::test]
async fn proxies_deny_alternate_encodings_of_opted_out_id() {
    for (program, example) in [("nginx", NGINX), ("envoy", ENVOY)] {
        let Some(shop) = Shop::start(program, example, ACCOUNT_AND_DEVICE).await else {
            continue;
        };
        for (path, expected) in [
            ("/?device[]=d1", "OPTED_OUT"),
            ("/?a=1;device=d1", "OPTED_OUT"),
            ("/users/7.json", "OPTED_OUT"),
            ("/users/8.json?device[]=d2;device=d3", "served"),
        ] {
            shop.assert_response("GET", path, "", expected).await;
        }
    }
}

/// Starts a `Shop` fixture with two Refrain nodes, one of which is not ready, and asserts that no
/// request fails.
async fn skips_unready_node(program: &str, example: &str) -> Option<Shop> {
    let shop = Shop::start(program, &with_two_nodes(example), ACCOUNT_AND_DEVICE).await?;
    for (path, expected) in [("/users/8", "served"), ("/users/7", "OPTED_OUT")] {
        for method in ["POST", "GET"].repeat(5) {
            shop.assert_response(method, path, "Content-Length: 0\r\n", expected).await;
        }
    }
    Some(shop)
}

#[tokio::test]
async fn envoy_skips_unready_node() {
    skips_unready_node("envoy", ENVOY).await;
}

#[tokio::test]
async fn nginx_skips_unready_node_and_recovers_after_outage() {
    let Some(mut shop) = skips_unready_node("nginx", NGINX).await else {
        return;
    };
    shop.ready.kill();
    for _ in 0..4 {
        shop.assert_response("GET", "/users/8", "", "deny").await;
    }
    shop.ready.restart().await;
    shop.ready.until_ready().await;
    for _ in 0..4 {
        shop.assert_response("GET", "/users/8", "", "served").await;
    }
}

#[tokio::test]
async fn nginx_reports_reason_of_unready_node() {
    for example in [NGINX, &NGINX.replace("?unavailable=503", "")] {
        // Point the proxy at the unready node. The readiness probe in `Shop::start` still succeeds,
        // because the probe is anonymous and anonymous requests are allowed without a check.
        let example = example.replace(":7400", ":7410");
        let Some(shop) = Shop::start("nginx", &example, ACCOUNT_AND_DEVICE).await else {
            return;
        };
        for _ in 0..3 {
            shop.assert_response("GET", "/users/8", "", "WAITING_FOR_CLUSTER").await;
        }
    }
}

#[tokio::test]
async fn envoy_jwt_filter_forwards_token_to_check() {
    let issuer = MockIssuer::start(Options::default()).await;
    let keys = http_client().get(format!("{}/keys", issuer.url)).send();
    let jwks = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&jwks, keys.await.unwrap().text().await.unwrap()).unwrap();
    // Remove the `issuer` setting instead of filling in the test issuer's URL. `Proxy::start`
    // replaces port numbers by substring, so it could corrupt the port in that URL.
    let example = ENVOY
        .replace("#jwt ", "")
        .replace("issuer: https://sign-on.example.org", "")
        .replace("audiences: [shop]", "audiences: [refrain]")
        .replace("/etc/envoy/jwks.json", jwks.path().to_str().unwrap());
    let Some(shop) = Shop::start("envoy", &example, "account = 'claim:sub'").await else {
        return;
    };
    let bearer = |token: &str| format!("Authorization: Bearer {token}\r\n");
    for (account, expected) in [("7", "OPTED_OUT"), ("8", "served")] {
        let token = issuer.token(account);
        shop.assert_response("GET", "/", &bearer(&token), expected).await;
        shop.assert_response("GET", &format!("/?access_token={token}"), "", expected).await;
    }
    // Send a token with a forged signature. Only Envoy's JWT filter verifies signatures, so a 401
    // proves that the filter is active.
    let token = issuer.token("8");
    let (unsigned, _) = token.rsplit_once('.').unwrap();
    let forged = format!("{unsigned}.{}", URL_SAFE_NO_PAD.encode([1; 64]));
    let response = get(&shop.proxy.address, "/", &bearer(&forged)).await;
    assert!(response.unwrap().starts_with("HTTP/1.1 401"));
}
