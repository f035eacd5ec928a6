//! Background clients that send writes and checks during an upgrade to detect lost opt-outs.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use refrain::proto::v1::{
    BatchCheckRequest, Decision, batch_check_item, decision_service_client::DecisionServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use test_support::{
    Cluster, Node, TEST_TIMEOUT, builders::check_request, channel, eventually, retryable_opt_out,
};
use tokio::task::JoinSet;
use tonic::transport::Channel;

/// Number of writer tasks, and also of checker tasks.
const TASKS_PER_KIND: usize = 2;

/// Delay before a retry.
const PAUSE: Duration = Duration::from_millis(20);

/// The email address and event ID of an acknowledged opt-out.
type AcknowledgedOptOut = (String, String);

pub struct Clients {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

struct Shared {
    nodes: Vec<Channel>,
    done: Mutex<Vec<AcknowledgedOptOut>>,
    denied: AtomicUsize,
    failures: Mutex<Vec<String>>,
    stop: AtomicBool,
}

impl Clients {
    /// Starts the clients against the cluster's current nodes.
    pub fn start(cluster: &Cluster) -> Self {
        let nodes = cluster.nodes.iter();
        let shared = Arc::new(Shared {
            nodes: nodes.map(|node| channel(&node.client).unwrap()).collect(),
            done: Mutex::default(),
            denied: AtomicUsize::new(0),
            failures: Mutex::default(),
            stop: AtomicBool::new(false),
        });
        let mut tasks = JoinSet::new();
        for number in 0..TASKS_PER_KIND {
            tasks.spawn(write(Arc::clone(&shared), number));
            tasks.spawn(check_loop(Arc::clone(&shared)));
        }
        Self { shared, tasks }
    }

    /// Waits until `count` more writes are acknowledged and `count` more checks are denied.
    pub async fn wait_for_progress(&self, count: usize) {
        let (done, denied) = self.counts();
        eventually("more writes and checks succeed", || {
            let now = self.counts();
            async move { (now.0 >= done + count && now.1 >= denied + count).then_some(()) }
        })
        .await;
    }

    /// Returns the numbers of acknowledged writes and denied checks. Panics if a client has
    /// recorded a failure.
    pub fn counts(&self) -> (usize, usize) {
        let failures = self.shared.failures.lock().unwrap();
        assert!(failures.is_empty(), "{failures:?}");
        let done = self.shared.done.lock().unwrap().len();
        (done, self.shared.denied.load(Ordering::Relaxed))
    }

    /// Asserts that, for every acknowledged opt-out, a check on `node` returns DENY with the
    /// opt-out's original event ID.
    pub async fn assert_all_denied(&self, node: &Node) {
        let done = self.shared.done.lock().unwrap().clone();
        let client = DecisionServiceClient::new(channel(&node.client).unwrap());
        for chunk in done.chunks(1_000) {
            let items =
                chunk.iter().map(|(address, _)| check_request(address, "analytics")).collect();
            let request = BatchCheckRequest { items };
            let response = eventually("the batch check succeeds", || {
                let (mut client, request) = (client.clone(), request.clone());
                async move { client.batch_check(request).await.ok() }
            });
            let results = response.await.into_inner().results;
            assert_eq!(results.len(), chunk.len());
            for ((address, event_id), item) in chunk.iter().zip(results) {
                let Some(batch_check_item::Result::Ok(response)) = &item.result else {
                    panic!("{address}: {item:?}");
                };
                let matches =
                    response.decision() == Decision::Deny && response.event_id == *event_id;
                assert!(matches, "{address}, acknowledged as {event_id}: {response:?}");
            }
        }
    }

    /// Stops the clients and waits for them to finish.
    pub async fn end(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        while let Some(ended) = self.tasks.join_next().await {
            ended.unwrap();
        }
        self.counts();
    }
}

impl Shared {
    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn record_failure(&self, description: String) {
        self.failures.lock().unwrap().push(description);
    }
}

/// Writes opt-outs for new subjects until stopped. A failed write is retried on the next node with
/// the same request ID.
async fn write(shared: Arc<Shared>, number: usize) {
    let mut through = shared.nodes.iter().cycle();
    for count in 0.. {
        if shared.stopped() {
            return;
        }
        let address = format!("u{number}-{count}@example.com");
        let request = retryable_opt_out(&address);
        let began = Instant::now();
        for node in through.by_ref() {
            let mut client = PreferenceServiceClient::new(node.clone());
            match client.set_opt_out(request.clone()).await {
                Ok(done) => {
                    let done = (address, done.into_inner().event_id);
                    shared.done.lock().unwrap().push(done);
                    break;
                }
                Err(error) if began.elapsed() > TEST_TIMEOUT => {
                    return shared
                        .record_failure(format!("{address} was never acknowledged: {error:?}"));
                }
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }
}

/// Runs checks for subjects with an acknowledged opt-out. Ignores errors, and records any ALLOW as
/// a failure.
async fn check_loop(shared: Arc<Shared>) {
    while !shared.stopped() {
        let about = {
            let done = shared.done.lock().unwrap();
            // Pick the latest opt-out about half of the time, and a random one otherwise.
            let any =
                rand::random_range(0..=done.len().max(1) * 2).min(done.len().saturating_sub(1));
            done.get(any).cloned()
        };
        let Some((address, event_id)) = about else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let node = rand::random_range(0..shared.nodes.len());
        let mut client = DecisionServiceClient::new(shared.nodes[node].clone());
        match client.check(check_request(&address, "analytics")).await {
            Ok(response) if response.get_ref().decision() == Decision::Deny => {
                shared.denied.fetch_add(1, Ordering::Relaxed);
            }
            Ok(response) => {
                shared.record_failure(format!("node {node}, {address}, {event_id}: {response:?}"));
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}
