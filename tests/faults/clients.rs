//! Clients that send random requests, retry with the same request ID, and record the outcomes.

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use test_support::{
    builders::request_id,
    invariants::history::{Call, CallTiming, Change, Node, Outcome},
    workload::{
        calls,
        requests::{self, CheckQuery, SUBJECTS},
    },
};
use tokio::time::{Instant, sleep};
use tonic::{Status, transport::Channel};

use crate::record::{Phase, SharedRecord};

/// Number of subjects used by burst writers.
pub const BURST_SUBJECTS: usize = 256;
/// Maximum attempts for a request whose outcome is unknown.
const TRIES: usize = 5;

/// The workload that a client runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Sends random reads and writes.
    Random,
    /// Sends short-deadline requests to the nodes that are currently expected to fail closed, or to
    /// a random node if there are none.
    Probe,
    /// Writes as fast as possible while a burst is requested.
    Burst,
}

/// A workload client.
pub struct Client {
    id: usize,
    role: Role,
    record: SharedRecord,
    random: StdRng,
    channels: Vec<Option<(String, Channel)>>,
    /// Earlier requests, some of which are resent much later.
    sent: Vec<WriteRequest>,
}

/// A write and its request ID.
#[derive(Clone)]
struct WriteRequest {
    id: String,
    change: Change,
    subject: String,
    purposes: Vec<String>,
}

/// Returns the name of a test subject. The clients periodically switch to a new set (generation) of
/// subjects to keep each subject's history short.
pub fn subject(generation: usize, number: usize) -> String {
    format!("s{generation}-{number}")
}

/// Returns the name of a subject for burst writers.
pub fn burst_subject(number: usize) -> String {
    format!("r{number}")
}

impl Client {
    /// Creates a client with its own RNG, derived from `seed` and `id`.
    pub fn new(id: usize, role: Role, record: SharedRecord, seed: u64) -> Self {
        let nodes = record.lock().addresses.len();
        Self {
            id,
            role,
            record,
            random: StdRng::seed_from_u64(seed ^ ((id as u64 + 1) << 32)),
            channels: vec![None; nodes],
            sent: Vec::new(),
        }
    }

    /// Sends requests until the fault phase ends.
    pub async fn run(mut self) {
        loop {
            let (phase, burst, closed) = {
                let record = self.record.lock();
                (record.phase, record.burst, record.closed.clone())
            };
            if phase > Phase::Faults {
                return;
            }
            match self.role {
                Role::Random => {
                    self.random_call().await;
                    self.sleep_random(0..60).await;
                }
                Role::Probe => {
                    let node = match closed.choose(&mut self.random) {
                        Some(node) => *node,
                        None => self.node(),
                    };
                    self.probe(node).await;
                    self.sleep_random(20..120).await;
                }
                Role::Burst if burst => {
                    let request = self.new_request();
                    self.write_with_retries(&request).await;
                }
                Role::Burst => self.sleep_random(20..60).await,
            }
        }
    }

    async fn sleep_random(&mut self, millis: std::ops::Range<u64>) {
        sleep(Duration::from_millis(self.random.random_range(millis))).await;
    }

    fn node(&mut self) -> Node {
        self.random.random_range(0..self.channels.len())
    }

    fn deadline(&mut self) -> Duration {
        Duration::from_millis(self.random.random_range(300..2_000))
    }

    async fn random_call(&mut self) {
        let (node, deadline) = (self.node(), self.deadline());
        match self.random.random_range(0..100) {
            0..8 => self.batch_write(node, deadline).await,
            8..40 => {
                let request = self.new_request();
                self.sent.push(request.clone());
                self.write_with_retries(&request).await;
            }
            40..45 => {
                // Resend an old request. It must not take effect twice, regardless of later writes.
                if let Some(request) = self.sent.choose(&mut self.random).cloned() {
                    self.write_with_retries(&request).await;
                }
            }
            45..80 => self.check(node, deadline).await,
            80..92 => self.batch(node, deadline).await,
            _ => self.preferences(node, deadline).await,
        }
    }

    async fn probe(&mut self, node: Node) {
        let deadline = Duration::from_millis(self.random.random_range(300..800));
        if self.random.random_bool(0.7) {
            self.check(node, deadline).await;
        } else {
            let request = self.new_request();
            self.set(node, deadline, &request).await;
        }
    }

    fn subject(&mut self) -> String {
        let generation = self.record.lock().generation;
        subject(generation, self.random.random_range(0..SUBJECTS))
    }

    fn random_query(&mut self) -> CheckQuery {
        let generation = self.record.lock().generation;
        requests::random_check(&mut self.random, |number| subject(generation, number))
    }

    fn new_request(&mut self) -> WriteRequest {
        let (change, purposes) = requests::change(&mut self.random);
        let subject = match self.role {
            Role::Burst => burst_subject(self.random.random_range(0..BURST_SUBJECTS)),
            Role::Random | Role::Probe => self.subject(),
        };
        WriteRequest { id: request_id(), change, subject, purposes }
    }

    /// Sends a write to random nodes with the same request ID until it is acknowledged, for at most
    /// `TRIES` attempts.
    async fn write_with_retries(&mut self, request: &WriteRequest) {
        for _ in 0..TRIES {
            let (node, deadline) = (self.node(), self.deadline());
            let done = self.set(node, deadline, request).await;
            if done || self.random.random_bool(0.1) {
                return;
            }
            self.sleep_random(0..200).await;
        }
    }

    async fn set(&mut self, node: Node, deadline: Duration, request: &WriteRequest) -> bool {
        let WriteRequest { id, change, subject, purposes } = request;
        let call = requests::set(id, *change, subject, purposes);
        let Some(channel) = self.channel(node).await else {
            return false;
        };
        let rpc = calls::set(channel, deadline, id, *change, subject, purposes);
        let outcomes = self.record_call(node, deadline, vec![call], async {
            rpc.await.map(|outcome| vec![outcome])
        });
        outcomes.await[0].revision().is_some()
    }

    /// Changes consecutive subjects in one call, and then retries the items that failed.
    async fn batch_write(&mut self, node: Node, deadline: Duration) {
        let generation = self.record.lock().generation;
        let first = self.random.random_range(0..SUBJECTS);
        let items: Vec<_> = (first..first + 3)
            .map(|n| WriteRequest {
                subject: subject(generation, n % SUBJECTS),
                ..self.new_request()
            })
            .collect();
        let Some(channel) = self.channel(node).await else {
            return;
        };
        self.sent.extend(items.clone());
        let writes: Vec<calls::Write> = items
            .iter()
            .cloned()
            .map(|one| (one.id, one.change, one.subject, one.purposes))
            .collect();
        let operations =
            items.iter().map(|one| requests::set(&one.id, one.change, &one.subject, &one.purposes));
        let rpc = calls::batch_write(channel, deadline, &writes);
        let outcomes = self.record_call(node, deadline, operations.collect(), rpc).await;
        for (item, outcome) in items.iter().zip(outcomes) {
            if outcome.revision().is_none() {
                self.write_with_retries(item).await;
            }
        }
    }

    async fn check(&mut self, node: Node, deadline: Duration) {
        let query = self.random_query();
        let Some(channel) = self.channel(node).await else {
            return;
        };
        let rpc = calls::check(channel, deadline, &query.0, &query.1);
        let operations = vec![requests::check(&query)];
        self.record_call(node, deadline, operations, async {
            rpc.await.map(|outcome| vec![outcome])
        })
        .await;
    }

    async fn batch(&mut self, node: Node, deadline: Duration) {
        let count = self.random.random_range(2..5);
        let questions: Vec<_> = (0..count).map(|_| self.random_query()).collect();
        let calls = questions.iter().map(requests::check).collect();
        let Some(channel) = self.channel(node).await else {
            return;
        };
        let rpc = calls::batch_check(channel, deadline, &questions);
        self.record_call(node, deadline, calls, rpc).await;
    }

    async fn preferences(&mut self, node: Node, deadline: Duration) {
        let subject = self.subject();
        let call = requests::preferences(&subject);
        let Some(channel) = self.channel(node).await else {
            return;
        };
        let rpc = calls::preferences(channel, deadline, &subject);
        self.record_call(node, deadline, vec![call], async {
            rpc.await.map(|outcome| vec![outcome])
        })
        .await;
    }

    /// Makes one RPC and records each of the operations that it contains.
    async fn record_call(
        &mut self,
        node: Node,
        deadline: Duration,
        calls: Vec<Call>,
        rpc: impl Future<Output = Result<Vec<Outcome>, Status>>,
    ) -> Vec<Outcome> {
        let begun: Vec<_> = {
            let mut record = self.record.lock();
            let begin = |call| record.begin(self.id, node, call);
            calls.into_iter().map(begin).collect()
        };
        let start = Instant::now();
        let result = requests::await_outcomes(begun.len(), deadline, Box::pin(rpc)).await;
        let waited = CallTiming {
            elapsed: start.elapsed(),
            deadline,
            by_node: result.as_ref().err().is_none_or(calls::is_from_node),
        };
        let mut record = self.record.lock();
        let outcomes = match result {
            Ok(outcomes) => outcomes,
            Err(status) => {
                record.count_error(calls::reason(&status));
                vec![calls::error_outcome(&status); begun.len()]
            }
        };
        for (begun, outcome) in begun.into_iter().zip(&outcomes) {
            record.end(begun, outcome.clone(), waited);
        }
        outcomes
    }

    /// Returns the cached channel to `node`. If the node is down, sleeps briefly and returns
    /// `None`.
    async fn channel(&mut self, node: Node) -> Option<Channel> {
        let address = self.record.lock().addresses[node].clone();
        let Some(address) = address else {
            self.sleep_random(5..20).await;
            return None;
        };
        if self.channels[node].as_ref().is_none_or(|cached| cached.0 != address) {
            let channel = test_support::channel(&address)?;
            self.channels[node] = Some((address, channel));
        }
        self.channels[node].as_ref().map(|cached| cached.1.clone())
    }
}
