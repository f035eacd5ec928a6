//! Structure and attributes of exported trace spans.

mod safety;
mod speed;

use opentelemetry_proto::tonic::trace::v1::{span::SpanKind, status::StatusCode};
use refrain::proto::v1::{
    CheckResponse, SetOptOutResponse, decision_service_client::DecisionServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use test_support::{
    Cluster, Node,
    builders::{check_request, stream_request},
    channel,
    collector::{Collector, ReceivedSpan},
    http::{blocking, exchange},
    retryable_opt_out, token_key,
};
use tonic::{Request, Status};

/// The caller's span ID, used as the parent in every trace.
const PARENT: &str = "b7ad6b7169203331";

fn trace(number: u8) -> String {
    format!("{}{number:02x}", "0af7651916cd43dd8448eb211c8031")
}

/// Wraps a message in a request with a `traceparent` header.
fn with_traceparent<T>(message: T, parent: &str) -> Request<T> {
    let mut request = Request::new(message);
    let value = parent.parse().unwrap();
    request.metadata_mut().insert("traceparent", value);
    request
}

fn sampled_parent(trace: &str) -> String {
    format!("00-{trace}-{PARENT}-01")
}

async fn traced_check(node: &Node, purpose: &str, parent: &str) -> Result<CheckResponse, Status> {
    let mut client = DecisionServiceClient::new(channel(&node.client).unwrap());
    let request = check_request("ada@example.com", purpose);
    Ok(client.check(with_traceparent(request, parent)).await?.into_inner())
}

async fn traced_opt_out(node: &Node, parent: &str) -> SetOptOutResponse {
    let mut client = PreferenceServiceClient::new(channel(&node.client).unwrap());
    let request = with_traceparent(retryable_opt_out("ada@example.com"), parent);
    client.set_opt_out(request).await.unwrap().into_inner()
}

/// Sends a raw HTTP request and returns the response. Each line of `headers` must end with CRLF.
fn http(node: &Node, line: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    let raw = format!(
        "{line} HTTP/1.1\r\n\
         Host: x\r\n\
         Connection: close\r\n\
         {headers}Content-Type: application/json\r\n\
         Content-Length: {length}\r\n\
         \r\n\
         {body}"
    );
    // A content type in `headers` overrides the default.
    let own = headers.contains("Content-Type");
    let raw = raw.replacen("Content-Type: application/json\r\n", "", usize::from(own));
    blocking(exchange(node, raw)).unwrap()
}

async fn start_traced_node(collector: &str, dir: &tempfile::TempDir, extra: &[&str]) -> Node {
    let key = token_key(dir.path());
    let extra = [&["--traces", collector], extra].concat();
    let node = Node::start(&dir.path().join("node"), &key, &extra).await;
    node.until_ready().await;
    node
}

fn one<'a>(spans: &'a [ReceivedSpan], name: &str) -> &'a ReceivedSpan {
    let mut named = spans.iter().filter(|received| received.span.name == name);
    let (Some(one), None) = (named.next(), named.next()) else {
        panic!("expected exactly one span named {name} in {spans:#?}");
    };
    one
}

fn kind(received: &ReceivedSpan) -> SpanKind {
    SpanKind::try_from(received.span.kind).unwrap()
}

fn failed(received: &ReceivedSpan) -> bool {
    let status = received.span.status.as_ref();
    status.is_some_and(|status| status.code() == StatusCode::Error)
}

#[tokio::test]
async fn span_compression_is_enabled_by_environment() {
    let collector = Collector::start().await;
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let compress = ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip");
    let env = vec![(compress.0.to_owned(), compress.1.to_owned())];
    let extra = ["--traces", &collector.url];
    let mut node = Node::start_in(&dir.path().join("node"), &key, &extra, env).await;
    node.until_ready().await;
    let trace = trace(9);
    traced_check(&node, "analytics", &sampled_parent(&trace)).await.unwrap();
    assert!(node.terminate().await.success());
    assert!(!collector.of_trace(&trace).is_empty());
}

#[tokio::test]
async fn trace_propagates_from_follower_to_leader() {
    let collector = Collector::start().await;
    let mut cluster = Cluster::start(3, &["--traces", &collector.url]).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let (write, read, local) = (trace(1), trace(2), trace(3));
    let written = traced_opt_out(&cluster.nodes[follower], &sampled_parent(&write)).await;
    let answered =
        traced_check(&cluster.nodes[follower], "analytics", &sampled_parent(&read)).await;
    traced_opt_out(&cluster.nodes[leader], &sampled_parent(&local)).await;
    // Nodes flush their remaining spans on shutdown.
    for node in &mut cluster.nodes {
        assert!(node.terminate().await.success());
    }
    let id_of = |index: usize| cluster.nodes[index].id.clone();

    let spans = collector.of_trace(&write);
    let call = one(&spans, "refrain.v1.PreferenceService/SetOptOut");
    assert_eq!((kind(call), call.parent()), (SpanKind::Server, PARENT.to_owned()));
    assert_eq!(call.node, id_of(follower));
    for (key, value) in [
        ("rpc.system", "grpc"),
        ("rpc.service", "refrain.v1.PreferenceService"),
        ("rpc.method", "SetOptOut"),
        ("rpc.grpc.status_code", "0"),
    ] {
        assert_eq!(call.attribute(key), value, "{key} of {call:#?}");
    }
    assert_eq!(one(&spans, "admission").parent(), call.id());
    let authority = one(&spans, "authority.write");
    assert_eq!(authority.parent(), call.id());
    assert_eq!(authority.attribute("refrain.event_id"), written.event_id);
    let proposals: Vec<&ReceivedSpan> =
        spans.iter().filter(|received| received.span.name == "refrain.peer.Peer/Propose").collect();
    let sent = proposals.iter().find(|received| kind(received) == SpanKind::Client);
    let served = proposals.iter().find(|received| kind(received) == SpanKind::Server);
    let (sent, served) = (sent.unwrap(), served.unwrap());
    assert_eq!((sent.parent(), &sent.node), (authority.id(), &id_of(follower)));
    assert_eq!((served.parent(), &served.node), (sent.id(), &id_of(leader)));
    let commit = one(&spans, "consensus.commit");
    assert_eq!((commit.parent(), &commit.node), (served.id(), &id_of(leader)));
    let times = |received: &ReceivedSpan| {
        (received.span.start_time_unix_nano, received.span.end_time_unix_nano)
    };
    assert!(times(call).0 <= times(authority).0 && times(authority).1 <= times(call).1);

    let spans = collector.of_trace(&read);
    let call = one(&spans, "refrain.v1.DecisionService/Check");
    assert_eq!(call.attribute("refrain.decision_id"), answered.unwrap().decision_id);
    let authority = one(&spans, "authority.read");
    let round = one(&spans, "consensus.read_round");
    assert_eq!((authority.parent(), round.parent()), (call.id(), authority.id()));
    let of_leader = spans.iter().filter(|received| received.node == id_of(leader));
    let of_leader: Vec<&str> = of_leader.map(|received| received.span.name.as_str()).collect();
    assert_eq!(of_leader, ["refrain.peer.Peer/ReadIndex"]);

    let spans = collector.of_trace(&local);
    let authority = one(&spans, "authority.write");
    assert_eq!(one(&spans, "consensus.commit").parent(), authority.id());

    // Every root span must be a server span, because background tasks are not traced.
    for received in collector.spans() {
        let root = received.span.parent_span_id.is_empty();
        assert!(!root || kind(&received) == SpanKind::Server, "{received:#?}");
    }
    for resource in collector.resources() {
        let mut keys: Vec<_> = resource.keys().map(String::as_str).collect();
        keys.sort_unstable();
        assert_eq!(keys, ["service.instance.id", "service.name", "service.version"]);
        assert_eq!(resource["service.name"], "refrain");
    }
}

#[tokio::test]
async fn batched_reads_link_to_shared_round() {
    let collector = Collector::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut node = start_traced_node(&collector.url, &dir, &[]).await;
    let many = (0..100).map(|number| {
        let parent = sampled_parent(&trace(number));
        let node = &node;
        async move { traced_check(node, "analytics", &parent).await.unwrap() }
    });
    futures::future::join_all(many).await;
    assert!(node.terminate().await.success());
    let spans = collector.spans();
    let of_ours = |received: &&ReceivedSpan| {
        hex::encode(&received.span.trace_id).starts_with(&trace(0)[..30])
    };
    let reads = spans.iter().filter(of_ours);
    let reads: Vec<&ReceivedSpan> =
        reads.filter(|received| received.span.name == "authority.read").collect();
    let rounds: Vec<&ReceivedSpan> =
        spans.iter().filter(|received| received.span.name == "consensus.read_round").collect();
    assert_eq!(reads.len(), 100);
    for read in reads {
        let own = rounds.iter().any(|round| round.parent() == read.id());
        let links = &read.span.links;
        let linked =
            links.iter().any(|link| rounds.iter().any(|round| round.span.span_id == link.span_id));
        assert!(own || linked, "{read:#?}");
    }
}

#[tokio::test]
async fn span_records_route_and_status() {
    let collector = Collector::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut node = start_traced_node(&collector.url, &dir, &[]).await;
    let rejected = traced_check(&node, "no.such_purpose", &sampled_parent(&trace(1))).await;
    assert_eq!(rejected.unwrap_err().code(), tonic::Code::NotFound);
    let send = |line: &str, number: u8, body: &str| {
        let traced = format!("traceparent: {}\r\n", sampled_parent(&trace(number)));
        http(&node, line, &traced, body)
    };
    let request =
        r#"{"identifiers":[{"type":"email","value":"ada@example.com"}],"purpose":"PURPOSE"}"#;
    let good = request.replace("PURPOSE", "analytics");
    assert!(send("POST /v1/default/check", 2, &good).contains("200 OK"));
    let unknown = request.replace("PURPOSE", "no.such_purpose");
    assert!(send("POST /v1/default/check", 3, &unknown).contains("404"));
    send("GET /no/such/ada@example.com", 4, "");
    send("LOVELACE /v1/default/check", 5, "");
    // Health checks and metrics scrapes are not traced.
    for (number, path) in (6..).zip(["/livez", "/readyz", "/metrics"]) {
        send(&format!("GET {path}"), number, "");
    }
    // A call is not traced if the sampled flag in its `traceparent` is unset.
    let unsampled = format!("00-{}-{PARENT}-00", trace(9));
    traced_check(&node, "analytics", &unsampled).await.unwrap();
    // A malformed `traceparent` starts a new trace.
    let before = "00-lovelace-b7ad6b7169203331-01";
    traced_check(&node, "sale", before).await.unwrap();
    assert!(node.terminate().await.success());

    let spans = collector.of_trace(&trace(1));
    let call = one(&spans, "refrain.v1.DecisionService/Check");
    assert_eq!(call.attribute("rpc.grpc.status_code"), "5");
    assert_eq!(call.attribute("refrain.reason"), "PURPOSE_UNKNOWN");
    assert!(!failed(call), "a client error must not mark the span as failed");
    for (number, status, reason) in [(2, "200", ""), (3, "404", "PURPOSE_UNKNOWN")] {
        let spans = collector.of_trace(&trace(number));
        let call = one(&spans, "POST /v1/{namespace}/check");
        assert_eq!((kind(call), call.parent()), (SpanKind::Server, PARENT.to_owned()));
        for (key, value) in [
            ("http.request.method", "POST"),
            ("http.route", "/v1/{namespace}/check"),
            ("http.response.status_code", status),
            ("refrain.call", "DecisionService/Check"),
            ("refrain.reason", reason),
        ] {
            assert_eq!(call.attribute(key), value, "{key} of {call:#?}");
        }
        assert_eq!(one(&spans, "authority.read").parent(), call.id());
    }
    one(&collector.of_trace(&trace(4)), "GET");
    let odd = collector.of_trace(&trace(5));
    assert!(odd.iter().all(|received| received.span.name.starts_with("_OTHER")), "{odd:#?}");
    for number in 6..=9 {
        assert_eq!(collector.of_trace(&trace(number)).len(), 0, "trace {number}");
    }
    let roots = collector.spans().into_iter();
    let mut roots = roots.filter(|root| root.span.parent_span_id.is_empty());
    assert!(roots.any(|root| root.span.name == "refrain.v1.DecisionService/Check"));
    assert!(!String::from_utf8_lossy(&collector.bytes()).to_lowercase().contains("lovelace"));
}

#[tokio::test]
async fn stream_span_covers_entire_stream() {
    let collector = Collector::start().await;
    let dir = tempfile::tempdir().unwrap();
    let mut node = start_traced_node(&collector.url, &dir, &[]).await;
    let mut client = DecisionServiceClient::new(channel(&node.client).unwrap());
    let (send, requests) = tokio::sync::mpsc::channel(1);
    let requests = tokio_stream::wrappers::ReceiverStream::new(requests);
    let responses =
        client.check_stream(with_traceparent(requests, &sampled_parent(&trace(1)))).await;
    let mut responses = responses.unwrap().into_inner();
    for number in 0..2 {
        let request =
            stream_request(number.to_string(), check_request("ada@example.com", "analytics"));
        send.send(request).await.unwrap();
        assert!(responses.message().await.unwrap().is_some());
    }
    drop(send);
    assert!(responses.message().await.unwrap().is_none());
    assert!(node.terminate().await.success());
    let spans = collector.of_trace(&trace(1));
    let call = one(&spans, "refrain.v1.DecisionService/CheckStream");
    assert_eq!(call.attribute("rpc.grpc.status_code"), "0");
    let reads = spans.iter().filter(|received| received.span.name == "authority.read");
    let reads: Vec<&ReceivedSpan> = reads.collect();
    assert_eq!(reads.len(), 2);
    for read in reads {
        assert_eq!(read.parent(), call.id());
        assert!(read.span.end_time_unix_nano <= call.span.end_time_unix_nano);
    }
}
