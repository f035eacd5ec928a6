//! Real proxies that ask a node before they pass a request on.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use axum::{Router, http::HeaderMap};
use rustix::process::{Signal, kill_process};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use crate::proxy::Proxy;
use crate::support::{Node, eventually, expect, token_key};

async fn get(address: &str, path: &str, headers: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).await.ok()?;
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.ok()?;
    Some(answer)
}

async fn passes_on_only_what_is_allowed(program: &str, example: &str) {
    let folder = tempfile::tempdir().unwrap();
    let rules = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/proxies/rules.toml");
    let mut node = Node::start(
        &folder.path().join("node"),
        &token_key(folder.path()),
        &["--proxies", rules],
    )
    .await;
    node.until_ready().await;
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
    expect(
        &node.run(&[
            "opt-out",
            "--email",
            "ada@example.com",
            "--id",
            "account:7",
            "--all",
        ]),
        0,
    );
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
        ("/users/8/../7", "", "REQUEST_UNCLEAR"),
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
    kill_process(node.pid().unwrap(), Signal::STOP).unwrap();
    says("/users/8", "", "HTTP/1.1 403").await;
    node.kill();
    says("/users/8", "", "HTTP/1.1 403").await;
    assert_eq!(served.load(SeqCst), before);
    assert!(!node.log().contains("example.com"));
}

#[tokio::test]
async fn nginx_passes_on_only_what_is_allowed() {
    passes_on_only_what_is_allowed("nginx", "proxies/nginx.conf").await;
}

#[tokio::test]
async fn envoy_passes_on_only_what_is_allowed() {
    passes_on_only_what_is_allowed("envoy", "proxies/envoy.yaml").await;
}
