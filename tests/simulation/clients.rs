//! Simulated clients that send random requests, retry with the same request ID, and record the
//! outcomes.

use std::time::Duration;

use futures::join;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use test_support::{
    invariants::history::{Call, CallTiming, Change, Node, Outcome, Tick},
    workload::{
        calls,
        requests::{self, CheckQuery, SUBJECTS},
    },
};
use tokio::time::{Instant, sleep};
use tonic::{Status, transport::Channel};

use crate::operator::status;
use crate::record::{Phase, SharedRecord};
use crate::world::{channel, request_id};

/// Maximum number of attempts for a write.
const MAX_ATTEMPTS: usize = 4;

pub struct Client {
    id: usize,
    nodes: usize,
    record: SharedRecord,
    random: StdRng,
    channels: Vec<Option<Channel>>,
    /// Earlier writes, some of which are sent again much later.
    past_writes: Vec<calls::Write>,
}

impl Client {
    /// Creates a client for nodes `0..nodes`.
    pub fn new(id: usize, nodes: usize, record: SharedRecord, random: StdRng) -> Self {
        Self { id, nodes, record, random, channels: vec![None; nodes], past_writes: Vec::new() }
    }

    /// Sends random requests until fault injection ends.
    pub async fn run(mut self) {
        loop {
            sleep(Duration::from_millis(self.random.random_range(0..80))).await;
            let phase = self.record.borrow().phase;
            match phase {
                Phase::Forming => {}
                Phase::Faults => self.step().await,
                Phase::Healing | Phase::Collecting | Phase::Done => return,
            }
        }
    }

    /// Sends requests to nodes that are cut off from the quorum, or to a random node if none is cut
    /// off.
    pub async fn probe(mut self) {
        loop {
            sleep(Duration::from_millis(self.random.random_range(20..120))).await;
            let (phase, closed) = {
                let record = self.record.borrow();
                (record.phase, record.cut_off.clone())
            };
            if phase > Phase::Faults {
                return;
            }
            if phase == Phase::Faults {
                let node = if closed.is_empty() {
                    self.random.random_range(0..self.nodes)
                } else {
                    closed[self.random.random_range(0..closed.len())]
                };
                let deadline = Duration::from_millis(self.random.random_range(100..400));
                if self.random.random_bool(0.7) {
                    self.check(node, deadline).await;
                } else {
                    let (change, subject, purposes) = self.new_change();
                    let id = self.fresh_id();
                    self.set(node, deadline, &id, change, &subject, &purposes).await;
                }
            }
        }
    }

    /// Sends opt-ins without a request ID to nodes that are cut off, and opts out while they wait.
    pub async fn overtake_opt_ins(mut self) {
        while self.record.borrow().phase <= Phase::Faults {
            sleep(Duration::from_millis(self.random.random_range(100..400))).await;
            let Some(node) = self.record.borrow().cut_off.first().copied() else {
                continue;
            };
            let (_, subject, purposes) = self.new_change();
            let [opt_in, opt_out] = [self.fresh_id(), self.fresh_id()];
            // The history knows the opt-in by an ID that the node never sees.
            let call = requests::set(&opt_in, Change::OptIn, &subject, &purposes);
            self.record.borrow_mut().history.arrivals.insert(opt_in.clone(), Tick::MAX);
            let (connection, deadline) = (channel(node), Duration::from_secs(4));
            let rpc =
                calls::set(connection.clone(), deadline, "", Change::OptIn, &subject, &purposes);
            let random = StdRng::from_rng(&mut self.random);
            let mut other = Self::new(self.id + 1, self.nodes, self.record.clone(), random);
            let overtake = async {
                // A response on the same connection proves that the opt-in has arrived.
                if status(connection, Duration::from_millis(300)).await.is_ok() {
                    // A node knows the leader's time at the arrival only to within a round trip.
                    sleep(Duration::from_millis(300)).await;
                    let arrived_by = other.record.borrow().history.ticks;
                    other.record.borrow_mut().history.arrivals.insert(opt_in, arrived_by);
                    other.set_with_retries(&opt_out, Change::OptOut, &subject, &purposes).await;
                }
            };
            let rpc = async { rpc.await.map(|outcome| vec![outcome]) };
            join!(Box::pin(self.record_call(node, deadline, vec![call], rpc)), Box::pin(overtake));
        }
    }

    async fn step(&mut self) {
        let node = self.random.random_range(0..self.nodes);
        let deadline = Duration::from_millis(self.random.random_range(200..1_500));
        match self.random.random_range(0..100) {
            0..36 => self.change().await,
            36..40 => self.batch_write(node, deadline).await,
            40..44 => self.resend_opt_in().await,
            44..48 => self.delayed_opt_in().await,
            48..80 => self.check(node, deadline).await,
            80..92 => self.batch(node, deadline).await,
            _ => {
                let subject = self.subject();
                self.preferences(node, &subject).await;
            }
        }
    }

    fn subject(&mut self) -> String {
        subject(self.random.random_range(0..SUBJECTS))
    }

    fn random_check(&mut self) -> CheckQuery {
        requests::random_check(&mut self.random, subject)
    }

    fn new_change(&mut self) -> (Change, String, Vec<String>) {
        let (change, purposes) = requests::change(&mut self.random);
        (change, self.subject(), purposes)
    }

    fn fresh_id(&mut self) -> String {
        request_id(&mut self.random, turmoil::sim_elapsed().unwrap_or_default())
    }

    async fn change(&mut self) {
        let (change, subject, purposes) = self.new_change();
        let id = self.fresh_id();
        self.past_writes.push((id.clone(), change, subject.clone(), purposes.clone()));
        self.set_with_retries(&id, change, &subject, &purposes).await;
    }

    /// Changes consecutive subjects in one call, and then retries the items that failed.
    async fn batch_write(&mut self, node: Node, deadline: Duration) {
        let first = self.random.random_range(0..SUBJECTS);
        let writes: Vec<calls::Write> = (first..first + 3)
            .map(|number| {
                let (change, purposes) = requests::change(&mut self.random);
                (self.fresh_id(), change, subject(number % SUBJECTS), purposes)
            })
            .collect();
        self.past_writes.extend(writes.clone());
        let operations = writes
            .iter()
            .map(|(id, change, subject, purposes)| requests::set(id, *change, subject, purposes));
        let rpc = calls::batch_write(self.channel(node), deadline, &writes);
        let outcomes = Box::pin(self.record_call(node, deadline, operations.collect(), rpc)).await;
        for ((id, change, subject, purposes), outcome) in writes.iter().zip(outcomes) {
            if outcome.revision().is_none() {
                self.set_with_retries(id, *change, subject, purposes).await;
            }
        }
    }

    /// Resends an earlier opt-in request. The cluster must not apply the request again, no matter
    /// which writes have happened in between.
    async fn resend_opt_in(&mut self) {
        if self.past_writes.is_empty() {
            return;
        }
        let index = self.random.random_range(0..self.past_writes.len());
        let (id, change, subject, purposes) = self.past_writes[index].clone();
        if change == Change::OptIn {
            self.set_with_retries(&id, change, &subject, &purposes).await;
        }
    }

    /// Simulates a delayed opt-in that arrives after a newer opt-out.
    ///
    /// In half of the cases, an additional opt-out is sent first, so that the newer opt-out is a
    /// no-op.
    async fn delayed_opt_in(&mut self) {
        let (_, subject, purposes) = self.new_change();
        if self.random.random_bool(0.5) {
            let id = self.fresh_id();
            self.set_with_retries(&id, Change::OptOut, &subject, &purposes).await;
        }
        let (opt_in, opt_out) = (self.fresh_id(), self.fresh_id());
        let lost = requests::set(&opt_in, Change::OptIn, &subject, &purposes);
        let never = async { Err(Status::unavailable("lost")) };
        let node = self.random.random_range(0..self.nodes);
        self.record_call(node, Duration::from_secs(1), vec![lost], never).await;
        self.set_with_retries(&opt_out, Change::OptOut, &subject, &purposes).await;
        // This read proves to the checker that the opt-in has not been applied yet.
        self.preferences(node, &subject).await;
        self.set_with_retries(&opt_in, Change::OptIn, &subject, &purposes).await;
    }

    /// Sends a write to a random node, and retries with the same request ID until the write
    /// succeeds or `MAX_ATTEMPTS` is reached.
    async fn set_with_retries(
        &mut self,
        id: &str,
        change: Change,
        subject: &str,
        purposes: &[String],
    ) {
        for _ in 0..MAX_ATTEMPTS {
            let node = self.random.random_range(0..self.nodes);
            let deadline = Duration::from_millis(self.random.random_range(200..1_500));
            let outcome = self.set(node, deadline, id, change, subject, purposes).await;
            if outcome.revision().is_some() || self.random.random_bool(0.2) {
                return;
            }
            sleep(Duration::from_millis(self.random.random_range(0..300))).await;
        }
    }

    async fn set(
        &mut self,
        node: Node,
        deadline: Duration,
        id: &str,
        change: Change,
        subject: &str,
        purposes: &[String],
    ) -> Outcome {
        let call = requests::set(id, change, subject, purposes);
        let rpc = calls::set(self.channel(node), deadline, id, change, subject, purposes);
        let mut outcomes = Box::pin(self.record_call(node, deadline, vec![call], async {
            rpc.await.map(|outcome| vec![outcome])
        }))
        .await;
        let outcome = outcomes.pop().unwrap();
        self.record
            .borrow_mut()
            .just_changed
            .extend(outcome.revision().map(|_| subject.to_owned()));
        outcome
    }

    async fn check(&mut self, node: Node, deadline: Duration) {
        let query = self.random_check();
        let call = requests::check(&query);
        let rpc = calls::check(self.channel(node), deadline, &query.0, &query.1);
        self.record_call(node, deadline, vec![call], async {
            rpc.await.map(|outcome| vec![outcome])
        })
        .await;
    }

    async fn batch(&mut self, node: Node, deadline: Duration) {
        let count = self.random.random_range(2..5);
        let queries: Vec<_> = (0..count).map(|_| self.random_check()).collect();
        let operations = queries.iter().map(requests::check).collect();
        let rpc = calls::batch_check(self.channel(node), deadline, &queries);
        self.record_call(node, deadline, operations, rpc).await;
    }

    async fn preferences(&mut self, node: Node, subject: &str) {
        let deadline = Duration::from_millis(self.random.random_range(200..1_500));
        let call = requests::preferences(subject);
        let rpc = calls::preferences(self.channel(node), deadline, subject);
        self.record_call(node, deadline, vec![call], async {
            rpc.await.map(|outcome| vec![outcome])
        })
        .await;
    }

    /// Awaits one RPC, which may contain several operations, and records each operation in the
    /// history.
    async fn record_call(
        &mut self,
        node: Node,
        deadline: Duration,
        operations: Vec<Call>,
        rpc: impl Future<Output = Result<Vec<Outcome>, Status>>,
    ) -> Vec<Outcome> {
        let client = self.id;
        let begun: Vec<_> = operations
            .into_iter()
            .map(|call| self.record.borrow_mut().begin(client, node, call))
            .collect();
        let start = Instant::now();
        let result = requests::await_outcomes(begun.len(), deadline, Box::pin(rpc)).await;
        let waited = CallTiming {
            elapsed: start.elapsed(),
            deadline,
            // Always assume that the node responded, because the simulated network may have dropped
            // the response.
            by_node: true,
        };
        let mut record = self.record.borrow_mut();
        let outcomes = match result {
            Ok(outcomes) => outcomes,
            Err(status) => {
                record.note(format_args!("client {client}: {}", calls::reason(&status)));
                // Reconnect next time, because message loss may have broken the connection.
                self.channels[node] = None;
                vec![calls::error_outcome(&status); begun.len()]
            }
        };
        for (begun, outcome) in begun.into_iter().zip(&outcomes) {
            record.end(client, begun, outcome.clone(), waited);
        }
        outcomes
    }

    fn channel(&mut self, node: Node) -> Channel {
        self.channels[node].get_or_insert_with(|| channel(node)).clone()
    }
}

fn subject(number: usize) -> String {
    format!("s{number}")
}
