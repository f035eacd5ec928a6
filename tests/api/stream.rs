//! Tests for `CheckStream`.

use std::{collections::HashSet, time::Duration};

use refrain::proto::v1::{CheckStreamRequest, Decision, check_stream_response::Result as Answer};
use test_support::builders::{check_request, stream_request};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use super::support::{Node, assert_status};

fn check_item(
    correlation_id: impl Into<String>,
    address: &str,
    purpose: &str,
) -> CheckStreamRequest {
    stream_request(correlation_id, check_request(address, purpose))
}

#[tokio::test]
async fn each_pipelined_check_gets_one_response() {
    let node = Node::start().await;
    node.opt_out("7@example.com", "sale").await;
    let requests: Vec<_> = (0..5_000)
        .map(|n| check_item(n.to_string(), &format!("{n}@example.com"), "sale"))
        .collect();
    let mut stream = node
        .decisions()
        .check_stream(tokio_stream::iter(requests))
        .await
        .expect("stream")
        .into_inner();
    let mut seen = HashSet::new();
    while let Some(response) = stream.message().await.expect("answer") {
        let Some(Answer::Ok(ok)) = response.result else {
            panic!("{response:?}");
        };
        let denied = ok.decision() == Decision::Deny;
        assert_eq!(denied, response.correlation_id == "7");
        assert!(seen.insert(response.correlation_id));
    }
    assert_eq!(seen.len(), 5_000);
}

#[tokio::test]
async fn stream_continues_after_invalid_checks() {
    let node = Node::start().await;
    let (requests, receiver) = mpsc::channel(8);
    let mut stream = {
        requests.send(check_item("a", "ada@example.com", "nothing")).await.expect("send");
        let stream = node.decisions().check_stream(ReceiverStream::new(receiver)).await;
        stream.expect("stream").into_inner()
    };
    let response = stream.message().await.expect("answer").expect("one");
    let Some(Answer::Error(error)) = response.result else {
        panic!("{response:?}");
    };
    assert_eq!((response.correlation_id.as_str(), error.reason.as_str()), ("a", "PURPOSE_UNKNOWN"));

    let empty = CheckStreamRequest { correlation_id: "b".to_owned(), check: None };
    requests.send(empty).await.expect("send");
    let response = stream.message().await.expect("answer").expect("one");
    assert!(
        matches!(response.result, Some(Answer::Error(error)) if error.reason == "CHECK_REQUIRED")
    );

    // A check sees a write made after the previous check on the same stream.
    for (correlation_id, decision) in [("c", Decision::Allow), ("d", Decision::Deny)] {
        requests.send(check_item(correlation_id, "ada@example.com", "sale")).await.expect("send");
        let response = stream.message().await.expect("answer").expect("one");
        assert!(matches!(response.result, Some(Answer::Ok(ok)) if ok.decision() == decision));
        node.opt_out("ada@example.com", "sale").await;
    }
    drop(requests);
    assert!(stream.message().await.expect("end").is_none());
}

#[tokio::test]
async fn invalid_correlation_id_ends_stream_after_pending_responses() {
    let node = Node::start().await;
    let requests = vec![
        check_item("fits", "ada@example.com", "sale"),
        check_item("x".repeat(65), "ada@example.com", "sale"),
    ];
    let stream = node.decisions().check_stream(tokio_stream::iter(requests)).await;
    let mut stream = stream.expect("stream").into_inner();
    let first = stream.message().await.expect("answer").expect("one");
    assert_eq!(first.correlation_id, "fits");
    let status = stream.message().await.expect_err("ended");
    assert_status(&status, Code::InvalidArgument, "CORRELATION_ID_INVALID");
}

#[tokio::test]
async fn unread_responses_apply_backpressure() {
    let node = Node::start().await;
    let (requests, receiver) = mpsc::channel(1);
    let sender = tokio::spawn(async move {
        let mut sent = 0_u32;
        let pause = Duration::from_secs(2);
        // The responses are never read, so backpressure must eventually block the sender.
        while let Ok(Ok(())) = tokio::time::timeout(
            pause,
            requests.send(check_item("x".repeat(64), "ada@example.com", "sale")),
        )
        .await
        {
            sent += 1;
            assert!(sent < 100_000, "the stream applies no backpressure");
        }
        sent
    });
    let stream = node.decisions().check_stream(ReceiverStream::new(receiver)).await;
    let stream = stream.expect("stream").into_inner();
    let sent = sender.await.expect("sender");
    assert!(sent >= 1_024, "{sent}");
    drop(stream);
}
