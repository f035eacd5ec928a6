//! Graceful shutdown.

use std::time::{Duration, Instant};

use refrain::proto::v1::WatchRequest;
use test_support::builders::{check_request, stream_request};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use super::support::{Node, assert_status};

#[tokio::test]
async fn shutdown_ends_long_lived_calls_with_draining() {
    let node = Node::start().await;
    let mut watch =
        node.watches().watch(WatchRequest::default()).await.expect("watch").into_inner();
    let (sender, receiver) = mpsc::channel(1);
    let check = stream_request("a", check_request("ada@example.com", "sale"));
    sender.send(check).await.expect("send");
    let responses = node.decisions().check_stream(ReceiverStream::new(receiver)).await;
    let mut responses = responses.expect("stream").into_inner();
    responses.message().await.expect("answer").expect("one");

    let request = HealthCheckRequest::default();
    let health = HealthClient::new(node.channel.clone()).watch(request).await;
    let mut health = health.expect("health").into_inner();
    let first = health.message().await.expect("status").expect("one");
    assert_eq!(first.status(), ServingStatus::Serving);

    let started = Instant::now();
    node.running.shutdown();
    let status = watch.message().await.expect_err("ended");
    assert_status(&status, Code::Unavailable, "DRAINING");
    let status = responses.message().await.expect_err("ended");
    assert_status(&status, Code::Unavailable, "DRAINING");
    let last = health.message().await.expect("status").expect("one");
    assert_eq!(last.status(), ServingStatus::NotServing);
    let Node { running, channel, .. } = node;
    drop(channel);
    running.wait().await.expect("stopped");
    assert!(started.elapsed() < Duration::from_secs(8), "{:?}", started.elapsed());
}

#[tokio::test]
async fn shutdown_respects_drain_timeout() {
    let node = Node::start_with(|config| config.drain_timeout = Duration::from_millis(300)).await;
    // Start an import that never finishes.
    let (_rows, receiver) = mpsc::channel::<refrain::proto::v1::ImportOptOutsRequest>(1);
    let mut client = node.preferences();
    let import =
        tokio::spawn(async move { client.import_opt_outs(ReceiverStream::new(receiver)).await });
    tokio::time::sleep(Duration::from_millis(100)).await;
    let started = Instant::now();
    node.running.shutdown();
    let Node { running, .. } = node;
    running.wait().await.expect("stopped");
    let elapsed = started.elapsed();
    assert!(
        elapsed >= Duration::from_millis(250) && elapsed < Duration::from_secs(5),
        "{elapsed:?}"
    );
    import.abort();
}
