//! Tests that opt-outs from unsubscribe links and browser signals are spooled to disk while there
//! is no quorum, and replayed once the quorum is restored.

use refrain::proto::v1::preference_service_client::PreferenceServiceClient;
use serde_json::{Value, json};
use test_support::{
    Cluster, Node, assert_contains, channel, eventually, expect,
    http::{blocking, send_raw},
    retryable_opt_out,
};

const ONE_CLICK: (&str, &str) =
    ("Content-Type: application/x-www-form-urlencoded\r\n", "List-Unsubscribe=One-Click");

/// Sends an HTTP request and returns the status code and the body.
fn http_request(node: &Node, method: &str, path: &str, headers: &str, body: &str) -> (u16, String) {
    let response = blocking(send_raw(node, method, path, headers, body.as_bytes()));
    (response.status, response.body)
}

pub fn click(node: &Node, link: &str, accept: &str) -> (u16, String) {
    let (form, body) = ONE_CLICK;
    http_request(node, "POST", link, &format!("{form}{accept}"), body)
}

pub fn signal(node: &Node, device: &str) -> (u16, String) {
    let body = json!({ "identifiers": [{ "type": "device", "value": device }] });
    let headers = "Content-Type: application/json\r\nSec-GPC: 1\r\n";
    http_request(node, "POST", "/v1/default/signals", headers, &body.to_string())
}

pub fn link(node: &Node, address: &str) -> String {
    let args = ["link", "--email", address, "--purpose", "sale", "-o", "json"];
    let created: Value = serde_json::from_str(&expect(&node.run(&args), 0)).unwrap();
    created["path"].as_str().unwrap().to_owned()
}

async fn until_denied(node: &Node, id: &str) {
    eventually("the opt-out takes effect", || async {
        let output = node.run(&["check", "--id", id, "--purpose", "sale"]);
        (output.status.code() == Some(3)).then_some(())
    })
    .await;
}

pub async fn until_quorum_lost(node: &Node) {
    eventually("the node accepts only links and signals", || async {
        let ready = |path| http_request(node, "GET", path, "", "").0;
        ((ready("/readyz"), ready("/readyz/links")) == (503, 200)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn opt_outs_spooled_without_quorum_are_replayed() {
    let mut cluster = Cluster::start(3, &[]).await;
    let links =
        ["ada@example.com", "bo@example.com"].map(|address| link(&cluster.nodes[0], address));
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    let last = &cluster.nodes[2];
    until_quorum_lost(last).await;

    let (code, output) = click(last, &links[0], "");
    assert_eq!(code, 202, "{output}");
    assert!(output.contains("not in effect yet"), "{output}");
    let (code, page) = http_request(last, "GET", &links[1], "Accept: text/html\r\n", "");
    assert!(code == 200 && page.contains("<form"), "{code} {page}");
    let (code, page) = click(last, &links[1], "Accept: text/html\r\n");
    assert_eq!(code, 202, "{page}");
    assert_contains(&page, &["<h1>", "has not taken effect yet"]);
    let (code, output) = signal(last, "d-1");
    let output: Value = serde_json::from_str(&output).unwrap();
    assert_eq!((code, &output["in_force"]), (202, &json!(false)), "{output}");

    // The node cannot confirm which country a number without a country code belongs to.
    let body = json!({ "identifiers": [{ "type": "phone", "value": "020 7946 0958" }] });
    let headers = "Content-Type: application/json\r\nSec-GPC: 1\r\n";
    let path = "/v1/default/signals";
    let (code, output) = http_request(last, "POST", path, headers, &body.to_string());
    assert!(matches!(code, 503 | 504), "{code} {output}");

    // Invalid links are still rejected. API writes are not spooled, because their callers can
    // retry.
    let (code, output) = click(last, &links[0][..30], "");
    assert_eq!((code, output.contains("LINK_UNKNOWN")), (404, true), "{output}");
    let mut preferences = PreferenceServiceClient::new(channel(&last.client).unwrap());
    let mut request = tonic::Request::new(retryable_opt_out("cy@example.com"));
    request.set_timeout(std::time::Duration::from_millis(200));
    let rejected = preferences.set_opt_out(request).await.unwrap_err();
    assert!(
        matches!(rejected.code(), tonic::Code::Unavailable | tonic::Code::DeadlineExceeded),
        "{rejected:?}"
    );

    // The spooled opt-outs are visible in the readiness response, the metrics and `cluster status`.
    assert!(
        http_request(last, "GET", "/readyz", "", "").1.contains(r#""opt_outs_not_in_force":3"#)
    );
    assert!(http_request(last, "GET", "/metrics", "", "").1.contains("\nrefrain_kept_opt_outs 3"));
    let status = expect(&last.run(&["cluster", "status"]), 2);
    assert!(status.contains("3 OPT-OUTS ARE NOT IN EFFECT"), "{status}");
    expect(&last.run(&["health", "--service", "links"]), 0);
    expect(&last.run(&["health"]), 1);

    cluster.nodes[0].restart().await;
    for id in ["email:ada@example.com", "email:bo@example.com", "device:d-1"] {
        until_denied(&cluster.nodes[0], id).await;
    }
    let last = &cluster.nodes[2];
    eventually("the spool is empty", || async {
        let metrics = http_request(last, "GET", "/metrics", "", "").1;
        metrics.contains("\nrefrain_kept_opt_outs 0").then_some(())
    })
    .await;
    assert_eq!(click(last, &links[0], ""), (200, String::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bring_in_replays_spool_of_failed_node() {
    let mut cluster = Cluster::start(3, &[]).await;
    let link = link(&cluster.nodes[0], "ada@example.com");
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    until_quorum_lost(&cluster.nodes[2]).await;
    assert_eq!(click(&cluster.nodes[2], &link, "").0, 202);
    assert_eq!(signal(&cluster.nodes[2], "d-1").0, 202);

    let lost = cluster.nodes[2].data.display().to_string();
    let bring_in = ["cluster", "bring-in", &lost];
    // Replaying a running node's spool fails, because the node holds a lock on it.
    let output = expect(&cluster.nodes[2].run(&bring_in), 1);
    assert!(output.contains("in use"), "{output}");
    cluster.nodes[2].kill();
    std::fs::write(cluster.nodes[2].data.join("vote"), "damaged").unwrap();
    let ended = cluster.nodes[2].try_restart().await;
    assert!(ended.is_err(), "the node started with a corrupt vote file");
    let advice = format!("refrain cluster bring-in {lost}");
    assert!(cluster.nodes[2].log().contains(&advice), "{advice}");

    // Without a quorum, the replay fails and leaves the spool intact.
    cluster.nodes[0].restart().await;
    let alone = [&bring_in[..], &["--timeout", "300ms"]].concat();
    let failed = cluster.nodes[0].run(&alone);
    assert!(matches!(failed.status.code(), Some(69 | 75)), "{failed:?}");
    cluster.nodes[1].restart().await;
    cluster.nodes[0].until_ready().await;
    let output = expect(&cluster.nodes[0].run(&bring_in), 0);
    assert!(output.contains("replayed 2 opt-outs"), "{output}");
    for id in ["email:ada@example.com", "device:d-1"] {
        until_denied(&cluster.nodes[0], id).await;
    }
    let output = expect(&cluster.nodes[0].run(&bring_in), 0);
    assert!(output.contains("no opt-outs to replay"), "{output}");
    let mistyped = format!("{lost}x");
    expect(&cluster.nodes[0].run(&["cluster", "bring-in", &mistyped]), 64);
    assert!(!std::path::Path::new(&mistyped).exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partly_invalid_signal_is_spooled_and_fails() {
    let mut cluster = Cluster::start(3, &[]).await;
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    until_quorum_lost(&cluster.nodes[2]).await;
    let devices = ["", "d-1"].map(|value| json!({ "type": "device", "value": value }));
    let body = json!({ "identifiers": devices }).to_string();
    let headers = "Content-Type: application/json\r\nSec-GPC: 1\r\n";
    let path = "/v1/default/signals";
    let (_, output) = http_request(&cluster.nodes[2], "POST", path, headers, &body);
    assert_contains(&output, &[r#""outcome":"unknown""#]);
    cluster.nodes[0].restart().await;
    until_denied(&cluster.nodes[2], "device:d-1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn form_with_unknown_name_is_not_acknowledged() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let forms = r#"[forms]
        valid = { purposes = ["sale"] }
        purpose = { purposes = ["sael"] }
        namespace = { namespace = "defualt", purposes = ["sale"] }"#;
    std::fs::write(&file, forms).unwrap();
    let mut cluster = Cluster::start(3, &["--pages", file.path().to_str().unwrap()]).await;
    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.nodes[0].restart().await;
    let node = &cluster.nodes[0];
    until_quorum_lost(node).await;
    for (form, expected) in [("valid", 202), ("purpose", 503), ("namespace", 503)] {
        let (path, body) = (format!("/u/form/{form}"), "email=ada%40example.com");
        let (code, output) = http_request(node, "POST", &path, ONE_CLICK.0, body);
        assert_eq!(code, expected, "{form}: {output}");
    }
}
