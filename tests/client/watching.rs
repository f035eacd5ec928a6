//! Watches deliver each event once and in order, even if a stream ends or a node crashes.

use std::time::Duration;

use futures::{StreamExt as _, stream::BoxStream};
use refrain::{
    client::{Error, Seen},
    proto::v1::WatchRequest,
};
use test_support::builders::{opt_out, watch_from};
use tonic::Code;

use super::calls::PURPOSE;
use super::fake::{Fake, Fault, error_status, error_status_with};

/// Collects all items except heartbeats, up to and including the event at revision `last`.
async fn until(feed: &mut BoxStream<'static, Result<Seen, Error>>, last: u64) -> Vec<Seen> {
    let mut all = Vec::new();
    loop {
        let next = tokio::time::timeout(Duration::from_secs(10), feed.next());
        match next.await.unwrap().unwrap().unwrap() {
            Seen::Heartbeat(_) => {}
            Seen::Event(event) if event.revision == last => {
                all.push(Seen::Event(event));
                return all;
            }
            other => all.push(other),
        }
    }
}

fn revisions(seen: &[Seen]) -> Vec<u64> {
    let revision = |item: &Seen| match item {
        Seen::Event(event) => Some(event.revision),
        _ => None,
    };
    seen.iter().filter_map(revision).collect()
}

pub async fn opt_out_many(node: &Fake, count: u32) {
    for number in 0..count {
        let address = format!("p{number}@example.com");
        node.client().opt_out(opt_out(&address, PURPOSE)).await.unwrap();
    }
}

#[tokio::test]
async fn watch_resumes_after_stream_ends() {
    let (one, two) = Fake::pair();
    opt_out_many(&one, 5).await;
    one.fail([Fault::EndFeedAfter(2)]);
    two.fail([Fault::EndFeedAfter(1)]);
    let client = Fake::client_builder(&[&one, &two]).build().unwrap();
    let mut feed = client.watch(watch_from(1));
    let seen = until(&mut feed, 5).await;
    assert_eq!(revisions(&seen), [1, 2, 3, 4, 5]);
    let interruptions = seen.iter().filter(|item| matches!(item, Seen::Interrupted { .. })).count();
    assert_eq!(interruptions, 2);
}

#[tokio::test]
async fn watch_fails_over_without_missing_events() {
    let (one, two) = Fake::pair();
    opt_out_many(&one, 2).await;
    let client = Fake::client_builder(&[&one, &two]).build().unwrap();
    let mut feed = client.watch(watch_from(1));
    assert_eq!(revisions(&until(&mut feed, 2).await), [1, 2]);
    one.kill();
    opt_out_many(&two, 2).await;
    let seen = until(&mut feed, 4).await;
    assert_eq!(revisions(&seen), [3, 4]);
}

#[tokio::test]
async fn interrupted_snapshot_restarts() {
    let node = Fake::start();
    opt_out_many(&node, 3).await;
    node.fail([Fault::EndFeedAfter(2)]);
    let mut feed = node.client().watch(WatchRequest { snapshot: true, ..Default::default() });
    let watcher = tokio::spawn(async move { until(&mut feed, 4).await });
    tokio::time::sleep(Duration::from_millis(200)).await;
    node.client().opt_out(opt_out("late@example.com", PURPOSE)).await.unwrap();
    let seen = watcher.await.unwrap();
    let shape: Vec<&str> = seen
        .iter()
        .map(|item| match item {
            Seen::Standing(_) => "standing",
            Seen::Synced(3) => "synced",
            Seen::Interrupted { from_the_start: true, .. } => "restart",
            Seen::Event(_) => "event",
            _ => "other",
        })
        .collect();
    let whole = ["standing", "standing", "standing", "synced", "event"];
    assert_eq!(shape, [&["standing", "standing", "restart"][..], &whole[..]].concat());
}

#[tokio::test]
async fn compacted_revision_fails_only_if_all_endpoints_agree() {
    let (one, two) = Fake::pair();
    let compacted = || {
        let metadata = [("earliest_revision", "77"), ("outcome", "not_applied")];
        Fault::Reject(error_status_with(Code::OutOfRange, "REVISION_COMPACTED", &metadata))
    };
    let client = Fake::client_builder(&[&one, &two]).build().unwrap();
    opt_out_many(&one, 1).await;
    let from_one = watch_from(1);
    // If only one node has compacted the revision, the watch fails over to the other node.
    one.fail([compacted()]);
    let mut feed = client.watch(from_one.clone());
    assert_eq!(revisions(&until(&mut feed, 1).await), [1]);

    one.fail([compacted()]);
    two.fail([compacted()]);
    let mut feed = client.watch(from_one.clone());
    let error = feed.next().await.unwrap().unwrap_err();
    assert_eq!(error.metadata()["earliest_revision"], "77");
    assert!(feed.next().await.is_none());

    one.fail([Fault::Reject(error_status(Code::PermissionDenied, "MADE_UP", "not_applied"))]);
    two.fail([Fault::Reject(error_status(Code::PermissionDenied, "MADE_UP", "not_applied"))]);
    let mut feed = client.watch(from_one);
    assert_eq!(feed.next().await.unwrap().unwrap_err().reason(), "MADE_UP");
}

#[tokio::test]
async fn watch_that_never_connects_fails_at_deadline() {
    let node = Fake::start();
    node.kill();
    let client =
        Fake::client_builder(&[&node]).deadline(Duration::from_millis(200)).build().unwrap();
    let mut feed = client.watch(WatchRequest::default());
    let error = feed.next().await.unwrap().unwrap_err();
    assert!(error.is_unreachable());
}
