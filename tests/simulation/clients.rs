//! Clients that ask at random, try again under the same request id, and write down what they get.

use std::time::Duration;

use rand::{Rng as _, rngs::StdRng};
use tokio::time::{Instant, sleep};
use tonic::{Status, transport::Channel};

use crate::calls;
use crate::invariants::history::{Call, Change, Node, Outcome, Waited};
use crate::questions::{self, Question, SUBJECTS};
use crate::record::{Phase, Shared};
use crate::world::{channel, request_id};

/// How often a request without a certain answer is tried.
const TRIES: usize = 4;

/// One client.
pub struct Client {
    id: usize,
    nodes: usize,
    record: Shared,
    random: StdRng,
    channels: Vec<Option<Channel>>,
    /// Requests made before: some are sent again long after.
    before: Vec<(String, Change, String, Vec<String>)>,
}

impl Client {
    /// A client of nodes `0..nodes`.
    pub fn new(id: usize, nodes: usize, record: Shared, random: StdRng) -> Self {
        Self {
            id,
            nodes,
            record,
            random,
            channels: vec![None; nodes],
            before: Vec::new(),
        }
    }

    /// Asks until the faults are over.
    pub async fn run(mut self) {
        loop {
            sleep(Duration::from_millis(self.random.random_range(0..80))).await;
            let phase = self.record.borrow().phase;
            match phase {
                Phase::Forming => {}
                Phase::Faults => self.once().await,
                Phase::Healing | Phase::Collecting | Phase::Done => return,
            }
        }
    }

    /// Asks nodes that cannot know, and others when there is none.
    pub async fn probe(mut self) {
        loop {
            sleep(Duration::from_millis(self.random.random_range(20..120))).await;
            let (phase, closed) = {
                let record = self.record.borrow();
                (record.phase, record.closed.clone())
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
                    self.set(node, deadline, &id, change, &subject, &purposes)
                        .await;
                }
            }
        }
    }

    async fn once(&mut self) {
        let node = self.random.random_range(0..self.nodes);
        let deadline = Duration::from_millis(self.random.random_range(200..1_500));
        match self.random.random_range(0..100) {
            0..40 => self.change().await,
            40..44 => self.again().await,
            44..48 => self.late().await,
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

    fn question(&mut self) -> Question {
        questions::question(&mut self.random, subject)
    }

    fn new_change(&mut self) -> (Change, String, Vec<String>) {
        let (change, purposes) = questions::change(&mut self.random);
        (change, self.subject(), purposes)
    }

    fn fresh_id(&mut self) -> String {
        request_id(&mut self.random, turmoil::sim_elapsed().unwrap_or_default())
    }

    async fn change(&mut self) {
        let (change, subject, purposes) = self.new_change();
        let id = self.fresh_id();
        self.before
            .push((id.clone(), change, subject.clone(), purposes.clone()));
        self.persist(&id, change, &subject, &purposes).await;
    }

    /// Sends an old opt-in again: it must have no second effect, whatever came after it.
    async fn again(&mut self) {
        if self.before.is_empty() {
            return;
        }
        let which = self.random.random_range(0..self.before.len());
        let (id, change, subject, purposes) = self.before[which].clone();
        if change == Change::OptIn {
            self.persist(&id, change, &subject, &purposes).await;
        }
    }

    /// An opt-in is lost on its way, and comes when the person has opted out since: perhaps as before, so that nothing changed.
    async fn late(&mut self) {
        let (_, subject, purposes) = self.new_change();
        if self.random.random_bool(0.5) {
            let id = self.fresh_id();
            self.persist(&id, Change::OptOut, &subject, &purposes).await;
        }
        let (opt_in, opt_out) = (self.fresh_id(), self.fresh_id());
        let lost = questions::set(&opt_in, Change::OptIn, &subject, &purposes);
        let never = async { Err(Status::unavailable("lost")) };
        let node = self.random.random_range(0..self.nodes);
        self.ask(node, Duration::from_secs(1), vec![lost], never)
            .await;
        self.persist(&opt_out, Change::OptOut, &subject, &purposes)
            .await;
        // What is answered now shows that the opt-in has not come yet.
        self.preferences(node, &subject).await;
        self.persist(&opt_in, Change::OptIn, &subject, &purposes)
            .await;
    }

    /// Tries until the outcome is certain, or a few times: through any node, under the same id.
    async fn persist(&mut self, id: &str, change: Change, subject: &str, purposes: &[String]) {
        for _ in 0..TRIES {
            let node = self.random.random_range(0..self.nodes);
            let deadline = Duration::from_millis(self.random.random_range(200..1_500));
            let outcome = self
                .set(node, deadline, id, change, subject, purposes)
                .await;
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
        let call = questions::set(id, change, subject, purposes);
        let asking = calls::set(self.channel(node), deadline, id, change, subject, purposes);
        let mut outcomes = Box::pin(self.ask(node, deadline, vec![call], async {
            asking.await.map(|outcome| vec![outcome])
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
        let question = self.question();
        let call = questions::check(&question);
        let asking = calls::check(self.channel(node), deadline, &question.0, &question.1);
        self.ask(node, deadline, vec![call], async {
            asking.await.map(|outcome| vec![outcome])
        })
        .await;
    }

    async fn batch(&mut self, node: Node, deadline: Duration) {
        let count = self.random.random_range(2..5);
        let questions: Vec<_> = (0..count).map(|_| self.question()).collect();
        let asked = questions.iter().map(questions::check).collect();
        let asking = calls::batch_check(self.channel(node), deadline, &questions);
        self.ask(node, deadline, asked, asking).await;
    }

    async fn preferences(&mut self, node: Node, subject: &str) {
        let deadline = Duration::from_millis(self.random.random_range(200..1_500));
        let call = questions::preferences(subject);
        let asking = calls::preferences(self.channel(node), deadline, subject);
        self.ask(node, deadline, vec![call], async {
            asking.await.map(|outcome| vec![outcome])
        })
        .await;
    }

    /// Makes one call, which may hold several questions, and records each.
    async fn ask(
        &mut self,
        node: Node,
        deadline: Duration,
        asked: Vec<Call>,
        asking: impl Future<Output = Result<Vec<Outcome>, Status>>,
    ) -> Vec<Outcome> {
        let client = self.id;
        let begun: Vec<_> = asked
            .into_iter()
            .map(|call| self.record.borrow_mut().begin(client, node, call))
            .collect();
        let start = Instant::now();
        let answered = questions::answers(begun.len(), deadline, Box::pin(asking)).await;
        let waited = Waited {
            for_: start.elapsed(),
            deadline,
            // An answer may be lost on its way here.
            by_node: true,
        };
        let mut record = self.record.borrow_mut();
        let outcomes = match answered {
            Ok(outcomes) => outcomes,
            Err(status) => {
                record.note(format_args!("client {client}: {}", calls::reason(&status)));
                // What was lost may have taken the connection with it.
                self.channels[node] = None;
                vec![calls::failed(&status); begun.len()]
            }
        };
        for (begun, outcome) in begun.into_iter().zip(&outcomes) {
            record.end(client, begun, outcome.clone(), waited);
        }
        outcomes
    }

    fn channel(&mut self, node: Node) -> Channel {
        self.channels[node]
            .get_or_insert_with(|| channel(node))
            .clone()
    }
}

fn subject(number: usize) -> String {
    format!("s{number}")
}
