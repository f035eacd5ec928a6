//! Real proxies that ask a node before they pass a request on.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use axum::{Router, http::HeaderMap};
use refrain::node::admission::Permission;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use crate::proxy::{Proxy, TOKEN};
use crate::support::{Node, eventually, expect, principal, token_key};

async fn get(address: &str, path: &str, headers: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.ok()?;
    Some(answer)
}

/// `unanswered` is the status that it gives when no node answers.
async fn passes_on_only_what_is_allowed(program: &str, example: &str, unanswered: &str) {
    let folder = tempfile::tempdir().unwrap();
    let file = |name| folder.path().join(name).display().to_string();
    let mut rules = include_str!("../../deploy/proxies/rules.toml").to_owned();
    let mut settings = String::new();
    // These tell where a visitor comes from, so that they are never `local`.
    let has_token = ["caddy", "traefik"].contains(&program);
    if has_token {
        rules = rules.replace("\"local\"", &format!("{TOKEN:?}"));
        settings = principal(TOKEN, &[Permission::Check, Permission::OptOut]);
    }
    for (name, text) in [
        ("rules", &*rules),
        ("settings", &settings),
        ("token", TOKEN),
    ] {
        std::fs::write(file(name), text).unwrap();
    }
    let mut node = Node::start(
        &folder.path().join("node"),
        &token_key(folder.path()),
        &["--proxies", &file("rules"), "--config", &file("settings")],
    )
    .await;
    let (listener, served) = (
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
        Arc::new(AtomicUsize::new(0)),
    );
    let (service, count) = (
        listener.local_addr().unwrap().to_string(),
        Arc::clone(&served),
    );
    let page = Router::new().fallback(move |headers: HeaderMap| async move {
        count.fetch_add(1, SeqCst);
        format!("served under {:?}", headers["refrain-decision-id"])
    });
    tokio::spawn(axum::serve(listener, page).into_future());
    let behind = [("7400", &*node.client), ("8000", &service)];
    let Some(proxy) = Proxy::start(program, example, "8080", &behind, folder.path()) else {
        return;
    };
    let says = async |path, headers, text: &str| {
        eventually(text, || async {
            get(&proxy.address, path, headers)
                .await
                .filter(|it| it.contains(text))
        })
        .await
    };
    let ada = "X-Email: Ada@example.com\r\nAuthorization: Bearer her-own\r\nRefrain-Decision-Id: forged\r\n";
    assert!(!says("/", ada, "served under").await.contains("forged"));
    std::fs::set_permissions(file("token"), Permissions::from_mode(0o600)).unwrap();
    let token = format!("--token-file={}", file("token"));
    let mut opt_out = vec![
        "opt-out",
        "--email=ada@example.com",
        "--id=account:7",
        "--all",
    ];
    opt_out.extend(has_token.then_some(&*token));
    expect(&node.run(&opt_out), 0);
    says("/users/8", "", "served under").await;
    let before = served.load(SeqCst);
    for (path, headers, reason) in [
        ("/", ada, "OPTED_OUT"),
        (
            "/users/7/offers",
            "X-Forwarded-Uri: /users/8\r\n",
            "OPTED_OUT",
        ),
        ("/", "", "PERSON_MISSING"),
        ("/", "X-Email: ada\r\n", "IDENTIFIER_INVALID"),
        (
            "/",
            "X-Email: bob@example.com\r\nX-Email: ada@example.com\r\n",
            "REQUEST_UNCLEAR",
        ),
        // Traefik asks about the path as the service will get it.
        (
            "/users/8/../7",
            "",
            if program == "traefik" {
                "OPTED_OUT"
            } else {
                "REQUEST_UNCLEAR"
            },
        ),
    ] {
        let answer = says(path, headers, reason).await;
        assert!(
            answer.starts_with("HTTP/1.1 403") && !answer.contains("example.com"),
            "{answer}"
        );
    }
    let passed_on = "X-Email: bob@example.com\r\nX-Forwarded-For: 192.0.2.1\r\n";
    let answer = get(&node.client, "/authorize/shop", passed_on)
        .await
        .unwrap();
    assert!(answer.starts_with("HTTP/1.1 40"), "{answer}");
    node.pause();
    says("/users/8", "", unanswered).await;
    node.kill();
    says("/users/8", "", unanswered).await;
    assert_eq!(served.load(SeqCst), before);
    assert!(!node.log().contains("example.com"));
}

#[tokio::test]
async fn nginx_passes_on_only_what_is_allowed() {
    passes_on_only_what_is_allowed("nginx", "proxies/nginx.conf", "HTTP/1.1 403").await;
}

#[tokio::test]
async fn envoy_passes_on_only_what_is_allowed() {
    passes_on_only_what_is_allowed("envoy", "proxies/envoy.yaml", "HTTP/1.1 403").await;
}

#[tokio::test]
async fn caddy_passes_on_only_what_is_allowed() {
    passes_on_only_what_is_allowed("caddy", "proxies/Caddyfile", "HTTP/1.1 50").await;
}

#[tokio::test]
async fn traefik_passes_on_only_what_is_allowed() {
    passes_on_only_what_is_allowed("traefik", "proxies/traefik-routes.yaml", "HTTP/1.1 500").await;
}
