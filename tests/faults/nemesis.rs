//! The fault injector. It injects a fault, waits, heals the fault, and then requires every member
//! to serve requests again.

use std::fmt;
use std::time::{Duration, Instant};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use rustix::process::Signal;
use test_support::{
    TEST_TIMEOUT,
    invariants::history::{FailClosedReason, Node},
};
use tokio::time::sleep;

use crate::harness::Harness;
use crate::links::{LinkState, Links};
use crate::run::RunConfig;

/// The nodes' default minimum election timeout.
pub const ELECTION_TIMEOUT: Duration = Duration::from_millis(500);
/// Minimum number of responses to observe during a fault before it is healed.
pub const MIN_RESPONSES: usize = 5;
/// Minimum number of calls that a node must receive during a fault that requires it to fail closed
/// (never return ALLOW).
const MIN_PROBES: usize = 4;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// Kills the leader or another node.
    Kill,
    /// Kills all nodes at once.
    KillAll,
    /// Kills a node and restarts it while it is isolated.
    StartsAlone,
    /// Pauses the leader or another node with `SIGSTOP`, then resumes it.
    Pause,
    /// Blocks all traffic to and from a node.
    Isolated,
    /// Blocks a node's inbound traffic.
    Deaf,
    /// Blocks a node's outbound traffic.
    Mute,
    /// Closes the connections between two nodes and prevents new ones.
    Broken,
    /// Blocks traffic from one node to one other node.
    OneWay,
    /// Delays all traffic between nodes, and kills one node during the delay.
    SlowLinks,
    /// Reduces a node's free disk space below the minimum required to accept writes.
    NearlyFull,
    /// Fills a node's disk completely.
    Full,
    /// Fails a single fsync. Later fsyncs would succeed.
    FailedSync,
    /// Sends a node's log output to a pipe that is never read.
    BlockedLog,
    /// Restarts all nodes, one at a time.
    RollingRestart,
    /// Adds two nodes and removes two while another node is isolated.
    Membership,
    /// Triggers snapshots under maximum write load.
    Snapshots,
    /// Keeps a node down until the other nodes have purged the log entries that it needs.
    PurgedLog,
}

impl FaultKind {
    /// All fault kinds.
    pub const ALL: [Self; 18] = [
        Self::Kill,
        Self::KillAll,
        Self::StartsAlone,
        Self::Pause,
        Self::Isolated,
        Self::Deaf,
        Self::Mute,
        Self::Broken,
        Self::OneWay,
        Self::SlowLinks,
        Self::NearlyFull,
        Self::Full,
        Self::FailedSync,
        Self::BlockedLog,
        Self::RollingRestart,
        Self::Membership,
        Self::Snapshots,
        Self::PurgedLog,
    ];

    /// Returns the name under which the fault is recorded in the history.
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::KillAll => "kill_all",
            Self::StartsAlone => "starts_alone",
            Self::Pause => "pause",
            Self::Isolated => "isolated",
            Self::Deaf => "deaf",
            Self::Mute => "mute",
            Self::Broken => "broken",
            Self::OneWay => "one_way",
            Self::SlowLinks => "slow_links",
            Self::NearlyFull => "nearly_full",
            Self::Full => "full",
            Self::FailedSync => "failed_sync",
            Self::BlockedLog => "blocked_log",
            Self::RollingRestart => "rolling_restart",
            Self::Membership => "membership",
            Self::Snapshots => "snapshots",
            Self::PurgedLog => "purged_log",
        }
    }

    /// Returns whether this fault can be injected in the current environment.
    pub fn is_supported(self, harness: &Harness) -> bool {
        match self {
            Self::NearlyFull | Self::Full => harness.disk.is_some(),
            Self::FailedSync => harness.shim.is_some(),
            Self::Broken => matches!(harness.links, Links::Proxies(_)),
            _ => true,
        }
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A seeded fault injector.
pub struct Nemesis {
    /// The cluster under test.
    pub harness: Harness,
    /// Source of all random choices.
    pub random: StdRng,
    /// Maximum duration of a pause, in election timeouts.
    pub longest_pause: f64,
    leader_bias: f64,
}

impl Nemesis {
    pub fn new(harness: Harness, config: &RunConfig) -> Self {
        Self {
            harness,
            random: StdRng::seed_from_u64(config.seed),
            longest_pause: config.longest_pause,
            leader_bias: config.leader_bias,
        }
    }

    /// Injects and heals one fault, then waits until every member serves requests again. Returns a
    /// description of the fault.
    pub async fn inject(&mut self, kind: FaultKind) -> String {
        let recorded = self.harness.record.lock().history.fault(kind.name());
        let since = self.harness.record.lock().history.ticks;
        let description = match kind {
            FaultKind::Kill => self.kill(since).await,
            FaultKind::KillAll => self.kill_all(since).await,
            FaultKind::StartsAlone => self.starts_alone().await,
            FaultKind::Pause => self.pause(since).await,
            FaultKind::Isolated => {
                self.cut_off([LinkState::Blackholed, LinkState::Blackholed]).await
            }
            FaultKind::Deaf => self.cut_off([LinkState::Blackholed, LinkState::Open]).await,
            FaultKind::Mute => self.cut_off([LinkState::Open, LinkState::Blackholed]).await,
            FaultKind::Broken => self.between([LinkState::Broken, LinkState::Broken], since).await,
            FaultKind::OneWay => {
                self.between([LinkState::Blackholed, LinkState::Open], since).await
            }
            FaultKind::SlowLinks => self.slow_links(since).await,
            FaultKind::NearlyFull => self.nearly_full(since).await,
            FaultKind::Full => self.full(since).await,
            FaultKind::FailedSync => self.failed_sync(since).await,
            FaultKind::BlockedLog => self.blocked_log(since).await,
            FaultKind::RollingRestart => self.rolling_restart().await,
            FaultKind::Membership => self.membership(since).await,
            FaultKind::Snapshots => self.snapshots().await,
            FaultKind::PurgedLog => self.purged_log().await,
        };
        self.harness.record.lock().history.healed(recorded);
        self.harness.wait_until_serving().await;
        for member in self.harness.members() {
            assert!(self.harness.is_running(member), "node {member} exited unexpectedly");
        }
        description
    }

    /// Waits until `min` has elapsed and at least `MIN_RESPONSES` responses have been recorded
    /// since the tick `since`.
    pub(crate) async fn hold_fault(&self, min: Duration, since: u64) {
        let began = Instant::now();
        while began.elapsed() < min
            || self.harness.record.lock().responses_since(since) < MIN_RESPONSES
        {
            // Give up waiting. The coverage check at the end of the run will report that too few
            // responses arrived.
            if began.elapsed() > TEST_TIMEOUT {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns a random duration within `millis`.
    pub(crate) fn random_duration(&mut self, millis: std::ops::Range<u64>) -> Duration {
        Duration::from_millis(self.random.random_range(millis))
    }

    /// Picks the leader with probability `leader_bias`, and otherwise a random member.
    pub(crate) async fn victim(&mut self) -> Node {
        if self.random.random_bool(self.leader_bias) {
            return self.harness.leader().await;
        }
        self.member()
    }

    pub(crate) fn member(&mut self) -> Node {
        *self.harness.members().choose(&mut self.random).unwrap()
    }

    async fn kill(&mut self, since: u64) -> String {
        let node = self.victim().await;
        let downtime = self.random_duration(0..2_000);
        self.harness.kill(node);
        self.hold_fault(downtime, since).await;
        self.harness.restart(node).await;
        format!("node {node} for {downtime:?}")
    }

    async fn kill_all(&mut self, since: u64) -> String {
        // Wait until writes are in flight and some have been acknowledged.
        let busy = self.random_duration(100..800);
        self.hold_fault(busy, since).await;
        for node in self.harness.members() {
            self.harness.kill(node);
        }
        for node in self.harness.members() {
            self.harness.restart(node).await;
        }
        "all members".to_owned()
    }

    async fn pause(&mut self, since: u64) -> String {
        let node = self.victim().await;
        let max = self.longest_pause;
        let paused_for = ELECTION_TIMEOUT.mul_f64(self.random.random_range(0.5..max));
        self.harness.signal(node, Signal::STOP);
        sleep(paused_for).await;
        self.harness.signal(node, Signal::CONT);
        // Keep observing, because bugs are most likely right after the node resumes with stale
        // state.
        self.hold_fault(Duration::ZERO, since).await;
        format!("node {node} for {paused_for:?}")
    }

    /// Sets the state of all inbound and outbound links of one node.
    async fn cut_off(&mut self, [inward, outward]: [LinkState; 2]) -> String {
        let node = self.victim().await;
        let duration = self.random_duration(1_500..4_000);
        let link_states = self.link_states(node, inward, outward);
        self.harness.links.set(link_states);
        // The node is now partitioned. It cannot reach a quorum for any call that starts from here
        // on, so it must fail closed.
        let (window, since) = {
            let mut record = self.harness.record.lock();
            let window = record.begin_fail_closed(node, FailClosedReason::NoQuorum);
            (window, record.history.ticks)
        };
        self.hold_fault(duration, since).await;
        self.wait_for_probes(node, since).await;
        self.harness.record.lock().end_fail_closed(node, window);
        self.harness.links.open();
        format!("node {node} for {duration:?}")
    }

    /// Waits until `node` has received `MIN_PROBES` calls since the tick `since`.
    pub(crate) async fn wait_for_probes(&self, node: Node, since: u64) {
        let began = Instant::now();
        while self.harness.record.lock().calls_since(node, since) < MIN_PROBES
            && began.elapsed() < TEST_TIMEOUT
        {
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Restarts a node while it is isolated, so that it has only the state on its disk.
    async fn starts_alone(&mut self) -> String {
        let node = self.victim().await;
        self.harness.kill(node);
        let link_states = self.link_states(node, LinkState::Blackholed, LinkState::Blackholed);
        self.harness.links.set(link_states);
        // Begin the period in which the node must fail closed before restarting the node, so that
        // the period covers the entire startup.
        let (window, since) = {
            let mut record = self.harness.record.lock();
            let window = record.begin_fail_closed(node, FailClosedReason::Starting);
            (window, record.history.ticks)
        };
        self.harness.restart(node).await;
        self.hold_fault(ELECTION_TIMEOUT, since).await;
        self.wait_for_probes(node, since).await;
        self.harness.record.lock().end_fail_closed(node, window);
        self.harness.links.open();
        format!("node {node}")
    }

    /// Returns link updates for both directions between `node` and every other node.
    pub(crate) fn link_states(
        &self,
        node: Node,
        inward: LinkState,
        outward: LinkState,
    ) -> Vec<(Node, Node, LinkState)> {
        let others = (0..self.harness.slots()).filter(|peer| *peer != node);
        others.flat_map(|peer| [(peer, node, inward), (node, peer, outward)]).collect()
    }

    /// Sets the state of both directions of the link between two members.
    async fn between(&mut self, [one, other]: [LinkState; 2], since: u64) -> String {
        let node = self.victim().await;
        let mut others = self.harness.members();
        others.retain(|peer| *peer != node);
        let far = *others.choose(&mut self.random).unwrap();
        let duration = self.random_duration(1_000..3_000);
        // Pick the direction at random.
        let (from, to) = if self.random.random_bool(0.5) { (node, far) } else { (far, node) };
        self.harness.links.set([(from, to, one), (to, from, other)]);
        self.hold_fault(duration, since).await;
        self.harness.links.open();
        format!("from node {from} to node {to} for {duration:?}")
    }

    async fn slow_links(&mut self, since: u64) -> String {
        let by = self.random_duration(5..120);
        let slots = self.harness.slots();
        let all = (0..slots).flat_map(|from| (0..slots).map(move |to| (from, to)));
        self.harness.links.set(all.map(|(from, to)| (from, to, LinkState::Slow(by))));
        let duration = self.random_duration(500..1_500);
        self.hold_fault(duration, since).await;
        let description = self.kill(since).await;
        self.hold_fault(duration, since).await;
        self.harness.links.open();
        format!("delay of {by:?} per chunk; killed {description}")
    }

    async fn rolling_restart(&mut self) -> String {
        for node in self.harness.members() {
            self.harness.stop(node).await;
            self.harness.restart(node).await;
            self.harness.wait_until_serving().await;
        }
        "all members".to_owned()
    }
}
