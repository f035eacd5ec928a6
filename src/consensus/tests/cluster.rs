//! In-process test clusters that use loopback networking and in-memory disks.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use refrain_base::clock::SystemEntropy;
use refrain_domain::{
    CommandOutcome, Decision, DecisionQuery, KeyFingerprint, Millis, Namespace, Principal,
    PurposeName, Recorded, Rejection, SealingKey, ServiceName,
};
use refrain_net::{Connector, Listener};
use refrain_storage::{identity::Identity, log::MemoryLog, memory::MemoryFiles, space::DiskSpace};
use refrain_telemetry::metrics::Meters;
use tokio::runtime::Runtime;
use tokio::time::Instant;
use tonic::transport::Server;

use super::clocks::OffsetClock;
use super::proposals::{opt_out, token};
use crate::{AdminError, Consensus, Parts, Peer, StartError, Timing, Unavailable, WriteError};

/// Upper bound on any wait, so that a hang fails the test.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// A test node that can be stopped and restarted from its in-memory disk.
pub struct Node {
    pub consensus: Consensus,
    pub peer: String,
    pub clock: OffsetClock,
    pub log: MemoryLog,
    pub files: MemoryFiles,
    /// Dedicated runtime. Dropping it closes the node's connections, as a process crash would.
    runtime: Option<Runtime>,
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Returns the principal that makes membership changes in these tests.
pub fn operator() -> Principal {
    Principal::parse("olga").unwrap()
}

pub fn default_deadline() -> Instant {
    Instant::now() + TIMEOUT
}

/// Binds to `address`, retrying while it is in use. Another test may briefly use the port for a
/// connection while the node is down.
async fn listen(address: SocketAddr) -> Listener {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        match Listener::tcp(address).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            listener => return listener.unwrap(),
        }
    }
}

impl Node {
    pub async fn start(key: u8) -> Self {
        Self::start_on("127.0.0.1:0", MemoryLog::new(), MemoryFiles::new(), key, 64 << 20).await
    }

    pub async fn start_on(
        address: &str,
        log: MemoryLog,
        files: MemoryFiles,
        key: u8,
        snapshot_log_bytes: u64,
    ) -> Self {
        let connector = Connector::tcp();
        Self::start_with_connector(address, log, files, key, snapshot_log_bytes, connector).await
    }

    /// Like [`Self::start_on`], but connects to peers through `connector`.
    pub async fn start_with_connector(
        address: &str,
        log: MemoryLog,
        files: MemoryFiles,
        key: u8,
        snapshot_log_bytes: u64,
        connector: Connector,
    ) -> Self {
        let keys = (key, key);
        Self::start_with_keys(address, log, files, keys, snapshot_log_bytes, connector).await
    }

    /// Like `start_with_connector`, but with separate token and sealing keys.
    async fn start_with_keys(
        address: &str,
        log: MemoryLog,
        files: MemoryFiles,
        keys: (u8, u8),
        snapshot_log_bytes: u64,
        connector: Connector,
    ) -> Self {
        let started = Self::try_start(address, log, files, keys, snapshot_log_bytes, connector);
        started.await.unwrap()
    }

    pub async fn try_start(
        address: &str,
        log: MemoryLog,
        files: MemoryFiles,
        (token_key, sealing_key): (u8, u8),
        snapshot_log_bytes: u64,
        connector: Connector,
    ) -> Result<Self, StartError> {
        let (listener, clock) = (address.parse().unwrap(), OffsetClock::default());
        let identity = Identity::load(&files).unwrap().unwrap_or_else(|| {
            let identity = Identity::random(&SystemEntropy);
            identity.save(&files).unwrap();
            identity
        });
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let parts = Parts {
            log: Arc::new(log.clone()),
            files: Arc::new(files.clone()),
            space: Arc::new(DiskSpace::new(Arc::new(files.clone()), None)),
            connector,
            certificate: None,
            clock: Arc::new(clock.clone()),
            entropy: Arc::new(SystemEntropy),
            identity,
            advertised: Peer::default(),
            key_fingerprint: KeyFingerprint([token_key; 16]),
            sealing_key: SealingKey::new(&[sealing_key; 32]),
            timing: timing(snapshot_log_bytes),
            meters: Meters::default(),
            settings: Arc::new(Vec::new),
            accept_loss: None,
            shared_key: None,
            report_retention: crate::Retention { max_age_ms: 0, max_bytes: 0 },
        };
        let start = async move {
            let listener = listen(listener).await;
            let address = listener.address.to_string();
            let own = Peer { peer_address: address, client_address: String::new() };
            let consensus = Consensus::start(Parts { advertised: own, ..parts }).await?;
            let server = Server::builder().add_routes(consensus.peer_service());
            tokio::spawn(server.serve_with_incoming(listener.incoming()));
            Ok::<_, StartError>(consensus)
        };
        let consensus = match runtime.spawn(start).await.unwrap() {
            Ok(consensus) => consensus,
            Err(error) => {
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let peer = consensus.parts.advertised.peer_address.clone();
        Ok(Self { consensus, peer, clock, log, files, runtime: Some(runtime) })
    }

    /// Simulates a crash that discards unsynced writes, then restarts the node at the same address.
    pub async fn crash_and_restart(self, snapshot_log_bytes: u64) -> Self {
        self.restart((7, 7), snapshot_log_bytes).await
    }

    /// Like `crash_and_restart`, but restarts with the given sealing key.
    pub async fn restart_with_sealing_key(self, key: u8) -> Self {
        self.restart((7, key), 64 << 20).await
    }

    async fn restart(self, keys: (u8, u8), snapshot_log_bytes: u64) -> Self {
        let (peer, log, files) = self.stop().await;
        let connector = Connector::tcp();
        Self::start_with_keys(&peer, log, files, keys, snapshot_log_bytes, connector).await
    }

    /// Stops the node and discards unsynced writes. Returns its address, log and files.
    pub async fn stop(mut self) -> (String, MemoryLog, MemoryFiles) {
        let (log, files, peer) = (self.log.clone(), self.files.clone(), self.peer.clone());
        // Wait for the node's threads to exit, so that none of them writes to the disk after the
        // simulated crash.
        let runtime = self.runtime.take().unwrap();
        drop(self);
        let stop = move || runtime.shutdown_timeout(TIMEOUT);
        tokio::task::spawn_blocking(stop).await.unwrap();
        log.crash();
        files.crash();
        (peer, log, files)
    }

    pub async fn ready(&self) {
        let mut health = self.consensus.health();
        let ready = tokio::time::timeout(TIMEOUT, health.wait_for(|health| health.ready));
        ready.await.expect("node did not become ready").unwrap();
    }

    pub async fn write(&self, subject: u8) -> Result<CommandOutcome, WriteError> {
        self.consensus.write(opt_out(subject), default_deadline()).await
    }

    /// Performs a linearizable read and returns the decision for `subject`.
    pub async fn decide(&self, subject: u8) -> Result<Decision, Unavailable> {
        self.consensus.read(Instant::now() + Duration::from_secs(5)).await?;
        let verdict = self.consensus.with_state(|state| {
            state.decide(&DecisionQuery {
                namespace: &Namespace::default_namespace(),
                tokens: &[token(subject)],
                purpose: &PurposeName::parse("analytics").unwrap(),
                service: &ServiceName::none(),
                schema_version: 0,
                min_revision: 0,
                at: Millis(0),
                region: None,
            })
        });
        Ok(verdict.unwrap().decision)
    }
}

fn timing(snapshot_log_bytes: u64) -> Timing {
    Timing {
        heartbeat_ms: 50,
        election_timeout_ms: (200, 400),
        snapshot_log_bytes,
        log_entries_kept: crate::limits::RETAINED_LOG_ENTRIES,
        usage_report_ms: 60_000,
        stamp_key_ms: 60_000,
        erasure_period_ms: 0,
    }
}

pub async fn cluster(size: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for _ in 0..size {
        nodes.push(Node::start(7).await);
    }
    nodes[0].consensus.init(default_deadline()).await.unwrap();
    nodes[0].ready().await;
    for node in &nodes[1..] {
        add(&nodes[0], node).await.unwrap();
        node.ready().await;
    }
    nodes
}

pub async fn add(via: &Node, node: &Node) -> Result<(), AdminError> {
    let mut progress = via.consensus.add(node.peer.clone(), false, operator());
    while let Some(step) = progress.next().await {
        step?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_is_immediately_visible_on_every_node() {
    let nodes = cluster(3).await;
    for subject in 0..30 {
        let via = &nodes[usize::from(subject) % 3];
        assert!(matches!(
            via.write(subject).await,
            Ok(CommandOutcome::Preference(Recorded { changed: true, .. }))
        ));
        for node in &nodes {
            assert_eq!(node.decide(subject).await, Ok(Decision::Deny));
        }
    }
    assert_eq!(nodes[0].decide(200).await, Ok(Decision::Allow));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_cluster_rejects_reads_and_writes() {
    let node = Node::start(7).await;
    let deadline = Instant::now() + Duration::from_millis(200);
    assert_eq!(node.consensus.read(deadline).await, Err(Unavailable::WaitingForCluster));
    let result = node.consensus.write(opt_out(1), deadline).await;
    assert_eq!(result, Err(WriteError::NotApplied { cause: Unavailable::WaitingForCluster }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_quorum_fails_requests_and_becomes_unready() {
    let mut nodes = cluster(3).await;
    nodes[0].write(1).await.unwrap();
    let last = nodes.pop().unwrap();
    drop(nodes);
    let deadline = Instant::now() + Duration::from_millis(1_500);
    assert_eq!(last.consensus.read(deadline).await, Err(Unavailable::NoQuorum));
    let outcome = last.consensus.write(opt_out(2), Instant::now() + Duration::from_secs(2)).await;
    assert!(
        matches!(outcome, Err(WriteError::NotApplied { .. } | WriteError::Unknown { .. })),
        "{outcome:?}"
    );
    let mut health = last.consensus.health();
    let unready = tokio::time::timeout(TIMEOUT, health.wait_for(|health| !health.ready));
    unready.await.expect("node stayed ready without a quorum").unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adding_node_with_different_token_key_fails() {
    let first = Node::start(7).await;
    first.consensus.init(default_deadline()).await.unwrap();
    first.ready().await;
    let other = Node::start(8).await;
    let error = add(&first, &other).await.unwrap_err().to_string();
    assert!(error.contains("token key"), "{error}");
    assert_eq!(other.consensus.cluster_id(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adding_node_from_another_cluster_fails() {
    let first = Node::start(7).await;
    first.consensus.init(default_deadline()).await.unwrap();
    first.ready().await;
    let other = Node::start(7).await;
    other.consensus.init(default_deadline()).await.unwrap();
    other.ready().await;
    let error = add(&first, &other).await.unwrap_err().to_string();
    assert!(error.contains("another cluster"), "{error}");
    let again = first.consensus.init(default_deadline()).await.unwrap_err();
    assert_eq!(again, WriteError::Rejected(Rejection::ClusterAlreadyInitialised).into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_survive_power_loss_on_every_node() {
    let mut nodes = cluster(3).await;
    for subject in 0..20 {
        nodes[0].write(subject).await.unwrap();
    }
    let mut restarted = Vec::new();
    while let Some(node) = nodes.pop() {
        restarted.push(node.crash_and_restart(64 << 20).await);
    }
    for node in &restarted {
        node.ready().await;
        for subject in 0..20 {
            assert_eq!(node.decide(subject).await, Ok(Decision::Deny));
        }
    }
    let status = restarted[0].consensus.status(default_deadline()).await;
    assert!(status.alarms.is_empty(), "{:?}", status.alarms);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_transfer_elects_new_leader() {
    let nodes = cluster(3).await;
    let (old, _) = nodes[0].consensus.leader().unwrap();
    // Request the transfer through a follower. Without a target, the most up-to-date voter becomes
    // leader.
    let follower = nodes.iter().find(|node| node.consensus.node_id() != old).unwrap();
    let new = follower.consensus.transfer_leader(None, default_deadline()).await.unwrap();
    assert_ne!(new, old);
    nodes[0].write(1).await.unwrap();
    assert_eq!(nodes[2].decide(1).await, Ok(Decision::Deny));
}
