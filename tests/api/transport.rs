//! Behavior shared by all calls: deadlines, size limits, malformed messages and unknown methods.

use std::time::Duration;

use refrain::{
    node::domain::value_sha256,
    proto::v1::{BatchCheckRequest, CheckRequest, CheckResponse, Identifier, identifier::Form},
};
use test_support::builders::check_request;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::{Code, Request, Status, client::Grpc, codegen::http::uri::PathAndQuery};
use tonic_prost::ProstCodec;

use super::support::{Node, assert_rejected, assert_status};

/// A `CheckRequest` with bytes in place of strings, so that it can carry invalid UTF-8.
#[derive(Clone, PartialEq, prost::Message)]
struct RawCheck {
    #[prost(bytes = "vec", tag = "1")]
    namespace: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    purpose: Vec<u8>,
}

async fn raw<T: prost::Message + 'static>(
    node: &Node,
    path: &'static str,
    message: T,
) -> Result<CheckResponse, Status> {
    let mut client = Grpc::new(node.channel.clone()).max_encoding_message_size(usize::MAX);
    client.ready().await.expect("ready");
    let response = client
        .unary(
            Request::new(message),
            PathAndQuery::from_static(path),
            ProstCodec::<T, CheckResponse>::default(),
        )
        .await?;
    Ok(response.into_inner())
}

const CHECK: &str = "/refrain.v1.DecisionService/Check";

#[tokio::test]
async fn invalid_utf8_is_rejected() {
    let node = Node::start().await;
    let message = RawCheck {
        namespace: vec![0xff, 0xfe, b's', b'e', b'c', b'r', b'e', b't'],
        purpose: b"sale".to_vec(),
    };
    let status = raw(&node, CHECK, message).await.expect_err("invalid UTF-8 should be rejected");
    assert_status(&status, Code::InvalidArgument, "MESSAGE_INVALID");
    assert!(
        status.message().contains("namespace") && !status.message().contains("secret"),
        "{status:?}"
    );
}

#[tokio::test]
async fn oversized_message_is_rejected_without_closing_connection() {
    let node = Node::start().await;
    let message = RawCheck { namespace: vec![b'a'; 5 << 20], purpose: Vec::new() };
    let response = raw(&node, CHECK, message).await;
    assert_rejected(response, Code::InvalidArgument, "MESSAGE_TOO_LARGE");
    node.check("ada@example.com", "sale").await;
}

#[tokio::test]
async fn largest_batch_fits_in_one_message() {
    let node = Node::start().await;
    let hashed = |n: u32| Identifier {
        r#type: "t".repeat(32),
        form: Some(Form::Sha256(value_sha256(&n.to_string()).to_vec())),
    };
    let item = |n: u32| CheckRequest {
        identifiers: (0..16).map(|i| hashed(n * 16 + i)).collect(),
        service: "s".repeat(128),
        ..check_request("", "marketing.email")
    };
    let items = (0..1_000).map(item).collect();
    let response = node.decisions().batch_check(BatchCheckRequest { items }).await;
    assert_eq!(response.expect("batch").into_inner().results.len(), 1_000);
}

/// A `BatchCheckRequest` with items as raw bytes, so that the test need not build each one.
#[derive(Clone, PartialEq, prost::Message)]
struct RawBatch {
    #[prost(bytes = "vec", repeated, tag = "1")]
    items: Vec<Vec<u8>>,
}

#[tokio::test]
async fn excessive_item_count_is_rejected_before_allocation() {
    let node = Node::start().await;
    // An empty item is only two bytes on the wire.
    let message = RawBatch { items: vec![Vec::new(); 200_000] };
    let response = raw(&node, "/refrain.v1.DecisionService/BatchCheck", message).await;
    let status = response.as_ref().expect_err("the batch should be rejected").clone();
    assert!(
        status.message().contains("a repeated field in the request has too many items"),
        "{status:?}"
    );
    assert_rejected(response, Code::InvalidArgument, "BATCH_TOO_LARGE");
    node.check("ada@example.com", "sale").await;
}

#[tokio::test]
async fn unknown_methods_are_unimplemented() {
    let node = Node::start().await;
    for path in ["/refrain.v1.DecisionService/Guess", "/refrain.v2.DecisionService/Check"] {
        let response = raw(&node, path, CheckRequest::default()).await;
        assert_rejected(response, Code::Unimplemented, "METHOD_UNKNOWN");
    }
}

#[tokio::test]
async fn expired_deadline_fails_check() {
    let node = Node::start().await;
    let mut request = Request::new(check_request("ada@example.com", "sale"));
    request.metadata_mut().insert("grpc-timeout", "1n".parse().expect("value"));
    let status =
        node.decisions().check(request).await.expect_err("the deadline should have expired");
    assert!(matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled), "{status:?}");
    let mut request = Request::new(check_request("ada@example.com", "sale"));
    request.set_timeout(Duration::from_secs(30));
    node.decisions().check(request).await.expect("check");
}

#[tokio::test]
async fn call_limit_exempts_probes_and_watches() {
    let node = Node::start_with(|config| config.max_calls = 1).await;
    // An unfinished import stream occupies the only call slot.
    let (rows, rest) = tokio::sync::mpsc::channel(1);
    let import = tokio::spawn({
        let mut client = node.preferences();
        async move { client.import_opt_outs(tokio_stream::wrappers::ReceiverStream::new(rest)).await }
    });
    // Give the import time to acquire the slot before making other calls.
    tokio::time::sleep(Duration::from_millis(300)).await;
    let status = loop {
        if let Err(status) = node.decisions().check(check_request("ada@example.com", "sale")).await
        {
            break status;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert_status(&status, Code::ResourceExhausted, "OVERLOADED");
    let probe = tonic_health::pb::health_client::HealthClient::new(node.channel.clone())
        .check(tonic_health::pb::HealthCheckRequest { service: "live".to_owned() })
        .await;
    probe.expect("health probes should bypass the call limit");
    let watch = node.watches().watch(refrain::proto::v1::WatchRequest::default()).await;
    let status = watch.expect("watches should have a separate limit");
    drop((rows, status));
    let ended = import.await.expect("task");
    assert_rejected(ended, Code::InvalidArgument, "IMPORT_HEADER_REQUIRED");
    node.check("ada@example.com", "sale").await;
}

#[tokio::test]
async fn incomplete_message_times_out() {
    let node = Node::start_with(|config| {
        config.deadlines.default = Duration::from_millis(200);
    })
    .await;
    // Send a partial gRPC frame. HTTP/1.1 is used because it is easy to write by hand.
    let partial = format!(
        "POST {CHECK} HTTP/1.1\r\n\
         host: node\r\n\
         content-type: application/grpc\r\n\
         content-length: 100\r\n\
         connection: close\r\n\
         \r\n\
         \0\0\0"
    );
    let mut stream =
        tokio::net::TcpStream::connect(node.running.client_address).await.expect("connect");
    stream.write_all(partial.as_bytes()).await.expect("write");
    let mut response = Vec::new();
    let read = stream.read_to_end(&mut response);
    let read = tokio::time::timeout(Duration::from_secs(20), read).await;
    read.expect("the server should respond").expect("read");
    let response = String::from_utf8_lossy(&response);
    assert!(response.contains("grpc-status: 4"), "{response}");
    assert!(response.contains("timed%20out%20reading"), "{response}");
}

/// Sends raw bytes on a new connection and reads until the server closes it.
async fn exchange(node: &Node, sent: &[u8]) -> Vec<u8> {
    let connected = tokio::net::TcpStream::connect(node.running.client_address).await;
    let mut stream = connected.expect("connected");
    stream.write_all(sent).await.expect("sent");
    let mut response = Vec::new();
    let read = stream.read_to_end(&mut response);
    let closed = tokio::time::timeout(Duration::from_secs(60), read).await;
    // Ignore read errors, because the server may reset the connection if it did not read the whole
    // request.
    let _ = closed.expect("the server should close the connection");
    response
}

#[tokio::test]
async fn idle_connection_is_closed() {
    let node = Node::start().await;
    assert_eq!(exchange(&node, b"").await, b"");
}

#[tokio::test]
async fn header_size_is_limited_over_http1() {
    let node = Node::start().await;
    let with = |length| {
        let filler = "a".repeat(length);
        format!("GET /livez HTTP/1.1\r\nhost: a\r\nconnection: close\r\nx: {filler}\r\n\r\n")
    };
    let fits = exchange(&node, with(15_000).as_bytes()).await;
    assert!(fits.starts_with(b"HTTP/1.1 200 "), "{fits:?}");
    let rejected = exchange(&node, with(20_000).as_bytes()).await;
    assert!(rejected.starts_with(b"HTTP/1.1 431 "), "{rejected:?}");
}

#[tokio::test]
async fn readyz_reports_readiness_in_grpc_status() {
    let node = Node::start().await;
    let request = b"POST /readyz HTTP/1.1\r\nhost: a\r\ncontent-type: application/grpc\r\n\
                  content-length: 0\r\nconnection: close\r\n\r\n";
    let response = String::from_utf8(exchange(&node, request).await).expect("text");
    assert!(response.contains("grpc-status: 0\r\n"), "{response}");
    let unjoined = Node::start_with(|config| config.join = true).await;
    let response = String::from_utf8(exchange(&unjoined, request).await).expect("text");
    assert!(response.contains("grpc-status: 14\r\n"), "{response}");
}
