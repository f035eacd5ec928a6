//! Failover tests: killing the leader loses no acknowledged write, and the cluster recovers
//! quickly.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use refrain::proto::v1::preference_service_client::PreferenceServiceClient;
use test_support::{Cluster, TEST_TIMEOUT, channel, eventually, not_denied, retryable_opt_out};
use tokio::sync::Mutex;

const WRITERS: usize = 64;

struct Acknowledged {
    /// Start time of the attempt that was acknowledged.
    started: Instant,
    at: Instant,
    subject: String,
}

#[derive(Default)]
struct WriterState {
    acknowledged: Mutex<Vec<Acknowledged>>,
    next: AtomicU64,
    stop: AtomicBool,
}

/// Writes opt-outs in a loop. A failed request is retried on the next node with the same request
/// ID.
///
/// The first timeout is short, so that a writer soon leaves a silent leader. It doubles after each
/// slow attempt. Otherwise, a busy machine would spend all its time on attempts that expire.
async fn write(addresses: Vec<String>, first: usize, state: Arc<WriterState>) {
    let clients: Vec<_> = addresses
        .iter()
        .map(|address| PreferenceServiceClient::new(channel(address).unwrap()))
        .collect();
    let mut at = first;
    while !state.stop.load(Ordering::Relaxed) {
        let subject = format!("s{}@example.com", state.next.fetch_add(1, Ordering::Relaxed));
        let request = retryable_opt_out(&subject);
        let mut timeout = Duration::from_secs(1);
        let started = loop {
            let started = Instant::now();
            let mut request = tonic::Request::new(request.clone());
            request.set_timeout(timeout);
            match clients[at % clients.len()].clone().set_opt_out(request).await {
                Ok(_) => break started,
                Err(_) if state.stop.load(Ordering::Relaxed) => return,
                Err(_) => {
                    if started.elapsed() > timeout / 2 {
                        timeout *= 2;
                    }
                    at += 1;
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        };
        state.acknowledged.lock().await.push(Acknowledged { started, at: Instant::now(), subject });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_opt_out_survives_killed_leader() {
    kill_leaders_under_load(1, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full cluster"]
async fn acknowledged_opt_out_survives_five_killed_leaders() {
    kill_leaders_under_load(5, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full cluster"]
async fn acknowledged_opt_out_survives_five_silent_leaders() {
    kill_leaders_under_load(5, true).await;
}

/// Kills the leader `count` times under write load.
///
/// With `silent`, the leader is first paused with its port still open, and is killed only after
/// writes have resumed.
async fn kill_leaders_under_load(count: usize, silent: bool) {
    let mut cluster = Cluster::start(3, &[]).await;
    let state = Arc::new(WriterState::default());
    let addresses: Vec<String> = cluster.nodes.iter().map(|node| node.client.clone()).collect();
    let writers: Vec<_> =
        (0..WRITERS).map(|i| tokio::spawn(write(addresses.clone(), i, state.clone()))).collect();

    let mut kills = Vec::new();
    for _ in 0..count {
        let before = state.acknowledged.lock().await.len();
        eventually("writes succeed before the kill", || async {
            (state.acknowledged.lock().await.len() > before + 200).then_some(())
        })
        .await;
        let leader = cluster.leader().await;
        kills.push(Instant::now());
        if silent {
            cluster.nodes[leader].pause();
        } else {
            cluster.nodes[leader].kill();
        }
        let before = state.acknowledged.lock().await.len();
        eventually("writes resume after the kill", || async {
            (state.acknowledged.lock().await.len() > before + 200).then_some(())
        })
        .await;
        if silent {
            cluster.nodes[leader].kill();
        }
        cluster.nodes[leader].restart().await;
        cluster.nodes[leader].until_ready().await;
    }
    state.stop.store(true, Ordering::Relaxed);
    for writer in writers {
        tokio::time::timeout(TEST_TIMEOUT, writer)
            .await
            .expect("a writer did not stop in time")
            .unwrap();
    }

    let acknowledged = state.acknowledged.lock().await;
    for (n, kill) in kills.iter().enumerate() {
        // Measure the outage from the kill until the first acknowledgment. Only count attempts that
        // started after the kill, because a response that was already in flight does not show that
        // the cluster has recovered.
        let next = acknowledged.iter().filter(|ack| ack.started > *kill);
        let gap = next.map(|ack| ack.at - *kill).min().unwrap();
        println!("kill {}: writes were unavailable for {gap:?}", n + 1);
        assert!(gap < Duration::from_secs(15), "the cluster hung for {gap:?}");
    }
    let subjects: Vec<String> = acknowledged.iter().map(|ack| ack.subject.clone()).collect();
    println!("{} acknowledged opt-outs", subjects.len());
    for node in &cluster.nodes {
        let wrong = not_denied(node, &subjects).await;
        assert!(
            wrong.is_empty(),
            "node {}: {} of {} opted-out subjects are not denied, for example {:?}",
            node.id,
            wrong.len(),
            subjects.len(),
            wrong.first()
        );
    }
    let status = eventually("all nodes agree", || async {
        let status = cluster.nodes[0].status().await?;
        status.alarms.is_empty().then_some(status)
    })
    .await;
    assert_eq!(status.members.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_transfers_leadership_on_graceful_shutdown() {
    let mut cluster = Cluster::start(3, &[]).await;
    let leader = cluster.leader().await;
    let old = cluster.nodes[leader].id.clone();
    let status = cluster.nodes[leader].terminate().await;
    assert!(status.success(), "{status}");
    assert!(
        cluster.nodes[leader].log().contains("transferred leadership"),
        "{}",
        cluster.nodes[leader].log()
    );
    let other = (leader + 1) % 3;
    let now = cluster.nodes[other].status().await.unwrap().leader_id;
    assert!(!now.is_empty() && now != old, "expected a leader other than {old}, got `{now}`");
}
