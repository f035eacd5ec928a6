//! Clients that send many small frames faster than they read responses. Every message must be
//! processed without blocking other calls on the connection.

use std::{
    collections::HashSet,
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use axum::http::{Request, StatusCode, header};
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use refrain::{
    client::Client,
    node::limits::CONNECTION_WINDOW_BYTES,
    proto::v1::{
        CheckStreamRequest, CheckStreamResponse, Decision, Processing,
        check_stream_response::Result as Answer, decision_service_client::DecisionServiceClient,
        monitor_service_client::MonitorServiceClient,
    },
};
use test_support::builders::{
    check_request, email, import_messages, import_row, report_request, request_id, stream_request,
    watch_from,
};
use tokio::{
    sync::{mpsc, oneshot},
    task::yield_now,
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{body::Body, transport::Endpoint};
use tower::ServiceExt as _;

use super::support::Node;

/// The number of messages sent before the first response is read.
const COUNT: u64 = 20_000;

/// A generous timeout that only detects hangs.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a stream that sends each message in its own frame, and a oneshot receiver that resolves
/// once the last message has been sent.
fn one_by_one<T: Send + 'static>(
    messages: impl Iterator<Item = T> + Send + 'static,
) -> (impl Stream<Item = T> + Send, oneshot::Receiver<()>) {
    let (last, all_sent) = oneshot::channel();
    let messages = async_stream::stream! {
        for message in messages {
            yield message;
            // Yielding makes the client flush its buffer, so each message gets its own frame.
            yield_now().await;
        }
        let _ = last.send(());
    };
    (messages, all_sent)
}

fn check_item(address: &str) -> CheckStreamRequest {
    stream_request(address, check_request(address, "sale"))
}

fn decision(response: &CheckStreamResponse) -> Decision {
    match &response.result {
        Some(Answer::Ok(ok)) => ok.decision(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelined_checks_see_earlier_opt_out() {
    let node = Node::start().await;
    let (first, all_sent) = one_by_one((0..COUNT).map(|n| check_item(&format!("{n}@example.com"))));
    let (more, rest) = mpsc::channel(1);
    let stream = node.decisions().check_stream(first.chain(ReceiverStream::new(rest))).await;
    let mut stream = stream.expect("stream").into_inner();
    timeout(HANG_TIMEOUT, all_sent).await.expect("timed out sending").expect("sent");

    // Opt out, then queue one more check behind all the checks already sent on the stream.
    node.opt_out("late@example.com", "sale").await;
    more.send(check_item("late@example.com")).await.expect("send");
    drop(more);
    assert_eq!(node.check("beside@example.com", "sale").await.decision(), Decision::Allow);

    let mut seen = HashSet::new();
    while let Some(response) = stream.message().await.expect("answer") {
        let late = response.correlation_id == "late@example.com";
        let expected = if late { Decision::Deny } else { Decision::Allow };
        assert_eq!(decision(&response), expected, "{response:?}");
        assert!(seen.insert(response.correlation_id));
    }
    assert_eq!(seen.len() as u64, COUNT + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_stream_does_not_block_other_calls() {
    let node = Node::start().await;
    // Use a large HTTP/2 flow-control window for the connection, so that unread responses do not
    // exhaust it on the client side.
    let channel = Endpoint::from_shared(format!("http://{}", node.running.client_address))
        .expect("endpoint")
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .connect()
        .await;
    let mut client = DecisionServiceClient::new(channel.expect("connect"));
    let sent = Arc::new(AtomicU64::new(0));
    let mut streams = Vec::new();
    for _ in 0..4 {
        let sent = Arc::clone(&sent);
        let endless = std::iter::repeat_with(move || {
            sent.fetch_add(1, Ordering::Relaxed);
            check_item("ada@example.com")
        });
        let (requests, _) = one_by_one(endless);
        let stream = client.check_stream(requests).await;
        streams.push(stream.expect("stream").into_inner());
    }
    let mut before = 0;
    loop {
        // Keep making unary checks until the streams stop sending. At that point, backpressure has
        // blocked every stream.
        for _ in 0..200 {
            let unary = client.check(check_request("beside@example.com", "sale"));
            timeout(HANG_TIMEOUT, unary).await.expect("timed out").expect("answer");
        }
        let now = sent.load(Ordering::Relaxed);
        if now == before {
            break;
        }
        before = now;
    }
    assert!(before > COUNT, "{before}");
    // The streams resume once their responses are read.
    for stream in &mut streams {
        for _ in 0..COUNT {
            let response = timeout(HANG_TIMEOUT, stream.message()).await.expect("timed out");
            decision(&response.expect("answer").expect("one"));
        }
    }
    assert!(sent.load(Ordering::Relaxed) > before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reports_are_accepted_before_responses_are_read() {
    // A batch waits in proportion to the time that the last one took, which a busy machine extends.
    let node = Node::start_with(|config| config.deadlines.default = config.deadlines.max).await;
    let now = std::time::SystemTime::now();
    // Use fewer messages, because reports are slow to evaluate.
    let count = COUNT / 4;
    let batches = (0..count).map(move |n| {
        report_request(
            "mailer",
            vec![Processing {
                identifiers: vec![email(&format!("{n}@example.com"))],
                purpose: "sale".to_owned(),
                processed_at: Some(now.into()),
                ..Processing::default()
            }],
        )
    });
    let (batches, all_sent) = one_by_one(batches);
    let mut monitor = MonitorServiceClient::new(node.channel.clone());
    let stream = monitor.report_processing(batches).await;
    let mut stream = stream.expect("stream").into_inner();
    timeout(HANG_TIMEOUT, all_sent).await.expect("timed out sending").expect("sent");
    node.check("beside@example.com", "sale").await;
    let mut received = 0;
    while let Some(response) = stream.message().await.expect("answer") {
        // Each report is a violation, because the service never performed a check.
        assert_eq!((response.judged, response.violations.len()), (1, 1), "{response:?}");
        received += 1;
    }
    assert_eq!(received, count);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_accepts_one_row_per_frame() {
    let node = Node::start().await;
    let rows = (0..COUNT).map(|n| import_row(&format!("{n}@example.com"), "sale"));
    let (messages, _) = one_by_one(import_messages(&request_id(), rows, 1).into_iter());
    let report = node.preferences().import_opt_outs(messages).await;
    let report = report.expect("import").into_inner();
    assert_eq!((report.rows, report.changed), (COUNT, COUNT), "{report:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn body_can_arrive_one_byte_per_frame() {
    let node = Node::start().await;
    let body =
        r#"{"identifiers": [{"type": "email", "value": "ada@example.com"}], "purpose": "sale"}"#;
    let padded = body.replace(' ', &" ".repeat(5_000));
    let (bytes, _) = one_by_one(padded.into_bytes().into_iter());
    let frames = bytes.map(|byte| Ok::<_, Infallible>(Frame::data(Bytes::from(vec![byte]))));
    let request = Request::post(format!("http://{}/v1/default/check", node.running.client_address))
        .header(header::CONTENT_TYPE, "application/json")
        .body(Body::new(StreamBody::new(frames)));
    let response = node.channel.clone().oneshot(request.expect("request")).await;
    let response = response.expect("response");
    let status = response.status();
    let text = response.into_body().collect().await.expect("text").to_bytes();
    assert_eq!(status, StatusCode::OK, "{text:?}");
    assert!(text.starts_with(br#"{"decision":"allow""#), "{text:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_watches_do_not_block_checks() {
    let node = Node::start().await;
    node.opt_out_many(COUNT).await;
    let client = Client::builder()
        .endpoint(node.running.client_address.to_string())
        .deadline(HANG_TIMEOUT)
        .build();
    let client = client.expect("client");
    let mut feeds = Vec::new();
    for _ in 0..4 {
        let mut feed = client.watch(watch_from(1));
        feed.next().await.expect("an item").expect("an event");
        feeds.push(feed);
    }
    // Checks must keep succeeding while the unread watch streams fill their flow-control windows.
    for _ in 0..200 {
        let allowed = client.check(check_request("beside@example.com", "sale")).await;
        allowed.expect("allowed");
    }
}
