//! Tracing must not leak caller data, export spans unless enabled, or delay calls.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use refrain::proto::v1::{
    GetTokensRequest, identifier::Form, preference_service_client::PreferenceServiceClient,
};
use test_support::{
    Node, builders::email, channel, collector::Collector, eventually, retryable_opt_out, token_key,
};

use super::{http, sampled_parent, start_traced_node, trace, traced_check, with_traceparent};

#[tokio::test]
async fn spans_contain_no_caller_supplied_data() {
    let collector = Collector::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut node = start_traced_node(&collector.url, &dir, &["--log", "trace"]).await;
    let canary = "grace.hopper.4711@example.com";
    let mut preferences = PreferenceServiceClient::new(channel(&node.client).unwrap());
    let mut request = with_traceparent(retryable_opt_out(canary), &sampled_parent(&trace(1)));
    for header in ["baggage", "x-anything", "user-agent", "authorization"] {
        request.metadata_mut().insert(header, canary.parse().unwrap());
    }
    preferences.set_opt_out(request).await.unwrap();
    let mut odd = retryable_opt_out(canary);
    odd.purposes = vec![canary.to_owned()];
    let rejected = preferences.set_opt_out(with_traceparent(odd, &sampled_parent(&trace(2)))).await;
    assert!(rejected.is_err());
    // Call an unknown method whose name is an email address.
    let traced =
        format!("traceparent: {}\r\nContent-Type: application/grpc\r\n", sampled_parent(&trace(3)));
    http(&node, &format!("POST /refrain.v1.DecisionService/{canary}"), &traced, "");
    http(&node, &format!("POST /{canary}/Check"), &traced, "");
    http(&node, &format!("GET /v1/default/{canary}?{canary}"), "", canary);
    http(&node, &format!("GET /u/{canary}"), "", "");
    let request =
        GetTokensRequest { identifiers: vec![email(canary)], ..GetTokensRequest::default() };
    let tokens =
        preferences.get_tokens(with_traceparent(request, &sampled_parent(&trace(4)))).await;
    let mut forbidden = vec![canary.as_bytes().to_vec()];
    for token in tokens.unwrap().into_inner().tokens {
        let Some(Form::Token(token)) = token.form else {
            panic!("expected a subject token");
        };
        let (_, digits) = token.split_once(':').unwrap();
        forbidden.push(hex::decode(digits).unwrap());
    }
    assert_eq!(forbidden.len(), 2);
    assert!(node.terminate().await.success());
    collector.assert_excludes(&forbidden);
    for number in 1..=4 {
        assert!(!collector.of_trace(&trace(number)).is_empty(), "trace {number}");
    }
    assert!(collector.spans().iter().any(|received| received.span.name == "_OTHER/_OTHER"));
    assert!(
        collector.spans().iter().any(|received| received.attribute("http.route") == "/u/{link}")
    );
}

#[tokio::test]
async fn tracing_is_disabled_by_default() {
    let collector = Collector::start().await;
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let data = dir.path().join("node");
    // The standard OpenTelemetry variables must not enable tracing.
    let env = ["OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"];
    let env = env.map(|name| (name.to_owned(), collector.url.clone()));
    let mut node = Node::start_in(&data, &key, &["--log", "trace"], env.to_vec()).await;
    node.until_ready().await;
    traced_check(&node, "analytics", &sampled_parent(&trace(1))).await.unwrap();
    assert!(node.terminate().await.success());
    assert_eq!(collector.connections(), 0);
    assert!(!node.log().contains("authority.read"), "spans must not appear in the log");
}

#[tokio::test]
async fn zero_sampling_exports_only_caller_sampled_traces() {
    let collector = Collector::start().await;
    let dir = tempfile::tempdir().unwrap();
    let extra = ["--traces-sampled", "0", "--log", "trace", "--log-format", "json"];
    let mut node = start_traced_node(&collector.url, &dir, &extra).await;
    traced_check(&node, "analytics", "none").await.unwrap();
    traced_check(&node, "analytics", &sampled_parent(&trace(1))).await.unwrap();
    assert!(node.terminate().await.success());
    let wanted = collector.of_trace(&trace(1)).len();
    assert!(wanted > 0);
    assert_eq!(collector.spans().len(), wanted);
    let log = node.log();
    assert!(
        log.contains("TRACE") && !log.contains("authority.read"),
        "spans must not appear in the log"
    );
}

#[tokio::test]
async fn unresponsive_collector_does_not_delay_calls() {
    // Test both a closed port and a listener that never responds.
    let closed =
        TcpStream::connect("127.0.0.1:1").map_or("http://127.0.0.1:1", |_| "http://127.0.0.1:2");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = (format!("http://{}", silent.local_addr().unwrap()), silent);
    for url in [closed, &silent.0] {
        let dir = tempfile::tempdir().unwrap();
        let mut node = start_traced_node(url, &dir, &[]).await;
        for _ in 0..300 {
            traced_check(&node, "analytics", "none").await.unwrap();
        }
        eventually("spans are lost", || {
            let page = http(&node, "GET /metrics", "", "");
            let lost = page.lines().find_map(|line| {
                let count = line.strip_prefix("refrain_trace_spans_lost_total ")?;
                count.trim().parse::<u64>().ok()
            });
            async move { lost.filter(|lost| *lost > 0) }
        })
        .await;
        let begun = Instant::now();
        assert!(node.terminate().await.success());
        let took = begun.elapsed();
        assert!(took < Duration::from_secs(10), "{url}: {took:?}");
        let log = node.log();
        let warnings = log.matches("cannot export spans to the trace collector").count();
        assert_eq!(warnings, 1, "the warning should be logged at most once per minute: {log}");
    }
}
