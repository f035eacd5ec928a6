//! A node that stays cut off rejects calls at once and ends its streams, so that its callers can
//! move to another node.

use std::time::Duration;

use futures::{StreamExt as _, join, stream};
use refrain::proto::v1::{
    Decision, WatchRequest, decision_service_client::DecisionServiceClient,
    watch_service_client::WatchServiceClient,
};
use test_support::{
    builders::{check_request, stream_request},
    invariants::history::{Change, Outcome},
    workload::calls::{self, reason},
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status, Streaming};

use super::harness::{
    TIMEOUT, check, find_leader, id, others, partition, quick_status, reconnect, run_scenario, set,
    wait_for_decision,
};
use crate::operator::form;
use crate::world::{channel, name};

/// Time after a partition by which every call has ended.
const LIMIT: Duration = Duration::from_secs(6);

async fn end_of<T>(mut stream: Streaming<T>) -> Status {
    loop {
        if let Err(status) = stream.next().await.expect("the stream should fail") {
            return status;
        }
    }
}

fn assert_no_quorum(status: &Status) {
    assert_eq!((status.code(), &*reason(status)), (Code::Unavailable, "NO_QUORUM"));
}

/// Cuts `node` off with `cut`, and asserts that it lets go of waiting and of new calls.
async fn assert_rejects_calls(node: usize, cut: impl FnOnce()) {
    let request = stream_request("1".to_owned(), check_request("s1@example.com", "analytics"));
    let open_checks = async || {
        let requests = stream::iter([request.clone()]).chain(stream::pending());
        DecisionServiceClient::new(channel(node)).check_stream(requests).await
    };
    let checks = open_checks().await.unwrap().into_inner();
    let watch = WatchRequest { heartbeat_interval_ms: 500, ..WatchRequest::default() };
    let watch = WatchServiceClient::new(channel(node)).watch(watch).await;
    cut();

    let (subjects, purposes) = (["s1".to_owned()], ["analytics".to_owned()]);
    let read = calls::check(channel(node), TIMEOUT, &subjects, "analytics");
    let write = calls::set(channel(node), TIMEOUT, "", Change::OptOut, "s2", &purposes);
    let waiting = async { join!(read, write, end_of(checks), end_of(watch.unwrap().into_inner())) };
    let (read, write, checks, watch) = timeout(LIMIT, waiting).await.expect("a call still waits");
    for status in [read.unwrap_err(), checks, watch] {
        assert_no_quorum(&status);
    }
    assert_eq!(write.unwrap_err().code(), Code::Unavailable);

    let started_at = Instant::now();
    assert_no_quorum(&check(node, "s1").await.unwrap_err());
    assert_no_quorum(&open_checks().await.unwrap_err());
    for change in [Change::OptOut, Change::OptIn] {
        let status = set(node, &id("rejected"), change, "s1").await.unwrap_err();
        assert_no_quorum(&status);
        assert_eq!(calls::error_outcome(&status), Outcome::Failed);
    }
    assert!(started_at.elapsed() < Duration::from_millis(500));
    assert!(quick_status(node).await.is_some());
}

#[test]
fn cut_off_node_rejects_calls_until_it_is_reconnected() {
    run_scenario(131, 3, None, |_| async move {
        form(3).await;
        let leader = find_leader(0).await;
        for node in [others(leader)[0], leader] {
            assert_rejects_calls(node, || partition(node, others(node))).await;
            reconnect(node, others(node));
            assert_eq!(wait_for_decision(node, "s1").await, Decision::Allow);
        }
    });
}

#[test]
fn election_fails_no_call() {
    run_scenario(132, 3, None, |_| async move {
        form(3).await;
        let leader = find_leader(0).await;
        for peer in others(leader) {
            turmoil::hold(name(leader), name(peer));
        }
        let load = async |node: usize| {
            for _ in 0..50 {
                let purposes = ["analytics".to_owned()];
                calls::set(channel(node), TIMEOUT, "", Change::OptOut, "s1", &purposes).await?;
                calls::check(channel(node), TIMEOUT, &["s1".to_owned()], "analytics").await?;
                sleep(Duration::from_millis(100)).await;
            }
            Ok::<_, Status>(())
        };
        for result in futures::future::join_all(others(leader).map(load)).await {
            result.unwrap();
        }
    });
}
