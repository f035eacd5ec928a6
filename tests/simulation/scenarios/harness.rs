//! Scenario harness. A scenario runs as a client of a simulated cluster, and injects faults through
//! a `SimControl`.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use refrain::node::config::Config;
use refrain::proto::v1::{
    Decision, Identifier, ImportOptOutsResponse, ImportRow, Member, StatusRequest, StatusResponse,
    cluster_service_client::ClusterServiceClient, identifier::Form,
    preference_service_client::PreferenceServiceClient,
};
use test_support::{
    builders::import_messages,
    invariants::history::{Change, Outcome, Revision},
    workload::calls,
};
use tokio::time::sleep;
use tonic::Status;
use turmoil::Sim;

use crate::hosts::Host;
use crate::log_counter::LogCounter;
use crate::operator::{leader_host, status, wait_until};
use crate::random::stream;
use crate::world::{channel, name, network, request_id};

/// Default timeout when waiting for a condition, in simulated time.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The message that a node logs after installing a snapshot from a peer.
pub const SNAPSHOT_INSTALLED: &str = "installed a snapshot";

type SimAction = Box<dyn FnOnce(&mut Sim<'static>, &mut [Host])>;

/// A handle that lets a scenario control the simulation and inspect the nodes' logs.
#[derive(Clone)]
pub struct SimControl {
    queue: Rc<RefCell<VecDeque<SimAction>>>,
    log_count: Rc<dyn Fn(&str) -> usize>,
}

impl SimControl {
    /// Runs `action` between simulation steps and waits for it to finish.
    pub async fn with_sim(&self, action: impl FnOnce(&mut Sim<'static>, &mut [Host]) + 'static) {
        self.queue.borrow_mut().push_back(Box::new(action));
        while !self.queue.borrow().is_empty() {
            sleep(Duration::from_millis(2)).await;
        }
    }

    /// Crashes a node, which stays down until it is restarted.
    pub async fn crash(&self, node: usize) {
        self.with_sim(move |sim, hosts| hosts[node].crash(sim, Duration::MAX, true)).await;
    }

    /// Restarts a crashed node.
    pub async fn restart(&self, node: usize) {
        self.with_sim(move |sim, hosts| hosts[node].restart(sim)).await;
    }

    /// Restarts a crashed node with the given sync latency in effect from the start.
    pub async fn restart_slow(&self, node: usize, latency: Duration) {
        self.with_sim(move |sim, hosts| {
            hosts[node].restart(sim);
            hosts[node].machine().disk.set_sync_latency((latency, latency));
        })
        .await;
    }

    /// Sets a node's sync latency until its next restart.
    pub async fn slow_disk(&self, node: usize, latency: Duration) {
        self.with_sim(move |_, hosts| {
            hosts[node].machine().disk.set_sync_latency((latency, latency));
        })
        .await;
    }

    /// Returns the number of times that the nodes have logged `message`.
    pub fn log_count(&self, message: &str) -> usize {
        (self.log_count)(message)
    }
}

/// Runs a scenario on `nodes` hosts and returns the log message counts. Panics if a node exits
/// unexpectedly.
pub fn run_scenario<F>(
    seed: u64,
    nodes: usize,
    compaction: Option<(u64, u64)>,
    scenario: impl FnOnce(SimControl) -> F + 'static,
) -> LogCounter
where
    F: Future<Output = ()> + 'static,
{
    run_scenario_with_config(seed, nodes, compaction, |_| {}, scenario)
}

/// Like [`run_scenario`], but applies `configure` to each node's configuration.
pub fn run_scenario_with_config<F>(
    seed: u64,
    nodes: usize,
    compaction: Option<(u64, u64)>,
    configure: fn(&mut Config),
    scenario: impl FnOnce(SimControl) -> F + 'static,
) -> LogCounter
where
    F: Future<Output = ()> + 'static,
{
    let logs = LogCounter::install();
    let mut sim = network(seed, Duration::from_secs(600));
    let hosts = (0..nodes).map(|node| Host::start(&mut sim, seed, node, compaction, configure));
    let mut hosts: Vec<Host> = hosts.collect();
    let control = SimControl { queue: Rc::default(), log_count: Rc::new(logs.reader()) };
    let queue = control.queue.clone();
    sim.client("story", async move {
        scenario(control).await;
        Ok(())
    });
    while !sim.step().unwrap() {
        let now = sim.elapsed();
        for host in &mut hosts {
            if let Some(reason) = host.exit_reason() {
                assert!(host.may_exit, "node {} exited unexpectedly: {reason}", host.node);
                host.crash(&mut sim, Duration::MAX, true);
            }
            if host.up {
                host.machine().disk.advance(now);
            }
        }
        let action = queue.borrow_mut().pop_front();
        if let Some(action) = action {
            action(&mut sim, &mut hosts);
        }
    }
    drop(sim);
    logs
}

/// Makes a node wait 15 seconds for a quorum before it counts as cut off.
pub fn delay_cut_off(config: &mut Config) {
    config.timing.election_max = Duration::from_secs(5);
}

/// Checks a subject on a node.
pub async fn check(node: usize, subject: &str) -> Result<Decision, Status> {
    let deadline = Duration::from_secs(2);
    let subject = [subject.to_owned()];
    match calls::check(channel(node), deadline, &subject, "analytics").await? {
        Outcome::Decided { allow: true, .. } => Ok(Decision::Allow),
        _ => Ok(Decision::Deny),
    }
}

/// Returns a request ID derived from `label` and the current simulated time.
pub fn id(label: &str) -> String {
    let now = turmoil::sim_elapsed().unwrap_or_default();
    request_id(&mut stream(0, label), now)
}

/// Records an opt-out or opt-in for a subject through a node.
pub async fn set(node: usize, id: &str, change: Change, subject: &str) -> Result<Outcome, Status> {
    let purposes = ["analytics".to_owned()];
    let deadline = Duration::from_secs(2);
    calls::set(channel(node), deadline, id, change, subject, &purposes).await
}

/// Opts a subject out through a node, retrying until the write succeeds.
pub async fn opt_out(node: usize, subject: &str) {
    let id = id(&format!("{node} {subject}"));
    wait_until("an opt-out is accepted", TIMEOUT, || async {
        set(node, &id, Change::OptOut, subject).await.ok()
    })
    .await;
}

/// Retries a check until the node returns a decision.
pub async fn wait_for_decision(node: usize, subject: &str) -> Decision {
    wait_until("a node returns a decision", TIMEOUT, || async { check(node, subject).await.ok() })
        .await
}

/// Queries the node `through` and returns the leader that it reports.
pub async fn find_leader(through: usize) -> usize {
    wait_until("a leader is known", TIMEOUT, || async {
        let mut cluster = ClusterServiceClient::new(channel(through));
        let status = cluster.status(StatusRequest {}).await.ok()?.into_inner();
        leader_host(&status)
    })
    .await
}

/// Fetches the cluster status with a short deadline, to avoid waiting for unreachable members.
pub async fn quick_status(node: usize) -> Option<StatusResponse> {
    let deadline = Duration::from_millis(200);
    status(channel(node), deadline).await.ok()
}

/// Returns the node's term if it considers itself the leader.
pub async fn leader_term(node: usize) -> Option<u64> {
    let status = quick_status(node).await?;
    (status.answered_by == status.leader_id).then_some(status.term)
}

/// Returns the revision of the node's state.
pub async fn revision(node: usize) -> Revision {
    wait_until("a node reports its revision", TIMEOUT, || async {
        let status = quick_status(node).await?;
        let own = |member: &&Member| member.node_id == status.answered_by;
        Some(status.members.iter().find(own)?.revision)
    })
    .await
}

/// Waits until the cluster has `nodes` members at the same revision, then asserts that their state
/// hashes and journal roots match.
pub async fn assert_converged(nodes: usize) {
    let members = wait_until("all members reach the same revision", TIMEOUT, || async {
        let status = status(channel(0), TIMEOUT / 20).await.ok()?;
        let revision = status.members.first()?.revision;
        let caught_up =
            |member: &Member| member.revision == revision && member.journal_events == revision;
        let all = status.members.len() == nodes && status.members.iter().all(caught_up);
        all.then_some(status.members)
    })
    .await;
    let hashes = |member: &Member| {
        let hash = (member.hash_revision, member.state_hash.clone());
        (hash, member.journal_root.clone())
    };
    let first = hashes(&members[0]);
    for member in &members {
        assert_eq!(hashes(member), first, "{}", member.peer_address);
    }
}

/// Sends an import to `node`. The import contains one opt-out for each number in `rows`, each with
/// a distinct subject token.
pub async fn import(node: usize, id: &str, rows: Range<usize>) -> ImportOptOutsResponse {
    let row = |number: usize| ImportRow {
        identifiers: vec![Identifier {
            r#type: "email".to_owned(),
            form: Some(Form::Token(format!("1:{number:032x}"))),
        }],
        purposes: vec!["analytics".to_owned()],
        ..ImportRow::default()
    };
    let parts = import_messages(id, rows.clone().map(row), 1_000);
    wait_until("an import is accepted", TIMEOUT, || async {
        let mut client = PreferenceServiceClient::new(channel(node));
        let parts = tokio_stream::iter(parts.clone());
        Some(client.import_opt_outs(parts).await.ok()?.into_inner())
    })
    .await
}

/// Partitions `node` from `others` in both directions.
pub fn partition(node: usize, others: impl IntoIterator<Item = usize>) {
    for other in others {
        turmoil::partition(name(node), name(other));
    }
}

/// Repairs the links between `node` and `others`, undoing [`partition`] and any one-way partition.
pub fn reconnect(node: usize, others: impl IntoIterator<Item = usize>) {
    for other in others {
        turmoil::repair(name(node), name(other));
    }
}

/// Returns the other two nodes of a three-node cluster.
pub fn others(node: usize) -> [usize; 2] {
    [(node + 1) % 3, (node + 2) % 3]
}
