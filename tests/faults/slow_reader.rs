//! Pauses the leader while clients stream many small frames through a follower. Every message must
//! get a response on its original connection.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt as _, stream};
use refrain::proto::v1::{
    CheckStreamRequest, check_stream_response::Result as Checked,
    decision_service_client::DecisionServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use rustix::process::{Signal, kill_process};
use test_support::{
    Cluster,
    builders::{check_request, import_messages, import_row, request_id, stream_request},
    channel,
};
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::SERIAL;

/// Duration of the leader's pause, long enough for a new leader to be elected.
const PAUSE: Duration = Duration::from_secs(3);
/// Number of messages per stream.
const COUNT: u64 = 20_000;

/// Yields before each message, so that the client library flushes every message in its own frame.
fn one_by_one<T>(messages: impl Iterator<Item = T>) -> impl Stream<Item = T> {
    stream::iter(messages).then(|message| async {
        yield_now().await;
        message
    })
}

fn check_requests() -> impl Iterator<Item = CheckStreamRequest> {
    (0..COUNT).map(|n| {
        stream_request(n.to_string(), check_request(&format!("{n}@example.com"), "analytics"))
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_complete_while_leader_is_paused() {
    let _one = SERIAL.lock().await;
    let cluster = Cluster::start(3, &[]).await;
    let leader = cluster.leader().await;
    let leader_pid = cluster.nodes[leader].pid().unwrap();
    let channel = channel(&cluster.nodes[(leader + 1) % 3].client).unwrap();
    let mut decisions = DecisionServiceClient::new(channel.clone());
    let mut preferences = PreferenceServiceClient::new(channel);

    cluster.nodes[leader].pause();
    let resume_leader = async {
        sleep(PAUSE).await;
        kill_process(leader_pid, Signal::CONT).unwrap();
    };
    let checks = async {
        let responses = decisions.check_stream(one_by_one(check_requests())).await;
        let mut responses = responses.unwrap().into_inner();
        let mut answered = HashSet::new();
        while let Some(response) = responses.message().await.unwrap() {
            let ok = matches!(response.result, Some(Checked::Ok(_)));
            assert!(ok, "{response:?}");
            answered.insert(response.correlation_id);
        }
        answered.len() as u64
    };
    let rows = (0..COUNT).map(|n| import_row(&format!("{n}@example.com"), "sale"));
    let rows = import_messages(&request_id(), rows, 1).into_iter();
    let import = async {
        let report = preferences.import_opt_outs(one_by_one(rows)).await;
        report.unwrap().into_inner().changed
    };
    let (answered, changed, ()) = tokio::join!(checks, import, resume_leader);
    assert_eq!((answered, changed), (COUNT, COUNT));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streamed_checks_fail_individually_in_time_without_quorum() {
    let _one = SERIAL.lock().await;
    let deadline = Duration::from_secs(1);
    let cluster = Cluster::start(3, &["--deadline-default-ms", "1000"]).await;
    let channel = channel(&cluster.nodes[0].client).unwrap();
    let mut decisions = DecisionServiceClient::new(channel);
    for node in &cluster.nodes[1..] {
        node.pause();
    }
    let began = Instant::now();
    let responses = decisions.check_stream(one_by_one(check_requests())).await;
    let mut responses = responses.unwrap().into_inner();
    let mut rejected = HashSet::new();
    while let Some(response) = responses.message().await.unwrap() {
        let error = matches!(response.result, Some(Checked::Error(_)));
        assert!(error, "expected an error without a quorum: {response:?}");
        rejected.insert(response.correlation_id);
    }
    assert_eq!(rejected.len() as u64, COUNT);
    // Each check's deadline must be measured from the arrival of that check, even while earlier
    // checks are still waiting. If deadlines started only when processing began, the 20,000 checks
    // would time out in successive batches of 1,024, and the test would take 20 times the deadline.
    let took = began.elapsed();
    assert!(took < 8 * deadline, "{took:?}");
}
