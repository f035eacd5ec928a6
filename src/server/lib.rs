//! Node assembly, startup and graceful shutdown.

pub mod disk;
mod encryption;
mod first_start;
mod issuers;
mod keys;
mod limits;
mod loading;
mod logging;
mod reload;
mod removal;
mod restore;
mod run;
mod stalls;
mod stored_state;
mod thread_exit;
mod traces;
mod unknown_names;

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Context as _;
use futures::{FutureExt as _, future::BoxFuture, stream::BoxStream};
use rustix::process::{Resource, getrlimit};
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep_until},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

pub use self::{
    logging::{LoggingGuard, install as install_logging, print_exit_message},
    restore::{RestoreWriter, RestoredNode},
    run::run,
    stored_state::StoredState,
};

use refrain_api::{ApiParts, ApiServer, LinkKey};
use refrain_authority::Authority;
use refrain_base::clock::{Clock, Entropy};
use refrain_config::{Config, pages::Pages, proxies};
use refrain_consensus::{self as consensus, Consensus, Peer, StartError};
use refrain_domain::NodeId;
use refrain_feed::Feed;
use refrain_net::{Connection, Connector, Door, Listener, tls::certificate::Certificate};
use refrain_storage::files::Files;
use refrain_telemetry::metrics::Meters;

use self::{disk::Disk, keys::Keys, reload::ActiveConfig};

/// External dependencies of a node, which tests and simulations can replace.
pub struct NodeDependencies {
    pub client_listener: Listener,
    pub peer_listener: Listener,
    /// Optional listener that serves only the public pages.
    pub public_listener: Option<Listener>,
    pub connector: Connector,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub disk: Disk,
}

/// Handle to a running node. Dropping it stops the node immediately.
pub struct RunningNode {
    /// Bound address of the client listener, with the actual port if port 0 was requested.
    pub client_address: SocketAddr,
    pub peer_address: SocketAddr,
    pub node_id: u64,
    /// The active configuration. Some of its settings can be reloaded.
    pub active_config: ActiveConfig,
    drain: CancellationToken,
    node: JoinHandle<anyhow::Result<()>>,
}

impl RunningNode {
    /// Starts a graceful shutdown. The node reports itself as not ready, transfers leadership and
    /// finishes in-flight requests. Use [`RunningNode::wait`] to wait for completion.
    pub fn shutdown(&self) {
        self.drain.cancel();
    }

    /// Waits for the node to stop. Returns an error if it stopped because of a failure.
    pub async fn wait(mut self) -> anyhow::Result<()> {
        match (&mut self.node).await {
            Ok(result) => result,
            Err(error) => Err(error).context("the node task ended unexpectedly"),
        }
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        self.node.abort();
    }
}

/// Starts a node. When the future resolves, the node is listening but may not be ready to serve
/// requests yet. Use its health status to check for readiness.
pub fn start(
    config: Config,
    deps: NodeDependencies,
) -> BoxFuture<'static, anyhow::Result<RunningNode>> {
    // Box the future to reduce build time. The body of an unboxed `async fn` is compiled again in
    // every crate that awaits it.
    Box::pin(start_node(config, deps))
}

async fn start_node(config: Config, deps: NodeDependencies) -> anyhow::Result<RunningNode> {
    let pages = config.pages.as_deref().map(Pages::read).transpose()?;
    let proxies = config.proxies.as_deref().map(proxies::read).transpose()?;
    let keys = Keys::load(&config, &*deps.entropy, deps.disk.is_new)?;
    let certificate = encryption::certificate(&config)?;
    let peer_keys = encryption::listed_keys(config.peer_key_file.as_deref(), &keys.secret)?;
    let link_keys = encryption::listed_keys(config.link_key_file.as_deref(), &keys.secret)?;
    let peers = encryption::peers(&peer_keys)?;
    let shared_key = config.separate_keys.then(|| keys.shared(&peer_keys, &link_keys)).flatten();
    deps.disk.persist_identity()?;
    let client_address = deps.client_listener.address;
    let peer_address = deps.peer_listener.address;
    let meters = Meters::with(deps.disk.log_sync, traces::spans(), logging::dropped_lines);
    let node_id = deps.disk.identity.node_id;
    let active_config = ActiveConfig::new(&config, Arc::clone(&deps.clock), meters.clone());
    active_config.pages().replace(Arc::new(pages.unwrap_or_default()));
    let consensus = Consensus::start(consensus::Parts {
        log: deps.disk.log,
        files: Arc::clone(&deps.disk.files),
        space: deps.disk.space,
        connector: peers.clone().connector(deps.connector),
        certificate: certificate.clone(),
        clock: Arc::clone(&deps.clock),
        entropy: Arc::clone(&deps.entropy),
        identity: deps.disk.identity,
        advertised: advertised(&config, peer_address, client_address),
        key_fingerprint: keys.token.fingerprint(),
        sealing_key: keys.sealing,
        timing: timing(&config),
        meters: meters.clone(),
        settings: active_config.settings(&link_keys, &peer_keys),
        accept_loss: config.accept_loss,
        shared_key,
        report_retention: report_retention(&config),
    })
    .await
    .map_err(|error| with_location(error, &config, node_id))?;
    let drain = CancellationToken::new();
    let peer_key = peer_keys.first().context("no peer key is configured")?;
    let feed = Feed::new(consensus.journal(), consensus.committed(), drain.clone());
    let journal_tasks = journal_tasks(&config, &consensus, &feed, &deps.clock, deps.disk.files);
    let link_key = LinkKey::derive_all(&link_keys, "link", &meters).context("no link key")?;
    let parts = ApiParts {
        authority: Authority::new(consensus.clone()),
        feed,
        token_key: keys.token,
        token_key_source: config.token_key.clone(),
        token_key_admits_peers: peer_keys.contains(keys.secret.expose()),
        decision_key: keys.decision,
        link_key: link_key.with_recent(active_config.recent_links()),
        opt_in_link_key: LinkKey::derive_all(&peer_keys, "peer", &meters).context("no peer key")?,
        pages: active_config.pages(),
        proxies: proxies.unwrap_or_default(),
        clock: deps.clock,
        entropy: deps.entropy,
        deadlines: config.deadlines,
        connection_max_age: config.connection_max_age,
        override_max_minutes: config.override_max_minutes,
        principals: active_config.roster(),
        stamp_ttl: config.stamp_life,
        erasure_period: config.erasure_period,
        insecure: config.insecure,
        meters: meters.clone(),
        drain: drain.clone(),
    };
    let edge = ApiServer::new(parts, config.max_calls, config.reflection, |api| {
        refrain_web::routes(api, peer_key)
    })?;
    let acceptor = Door::for_clients(certificate.clone(), config.accepts_plaintext());
    let accept =
        |listener| accept_public(listener, certificate.clone(), config.accepts_plaintext());
    let public = deps.public_listener.map(accept);
    let pages_task = config
        .pages
        .is_some()
        .then(|| unknown_names::watch(active_config.clone(), consensus.clone()).boxed());
    let node = Node {
        consensus,
        edge,
        journal_tasks,
        pages_task,
        meters,
        clients: acceptor.let_in(deps.client_listener.incoming()),
        public,
        peers: Door::for_peers(peers).let_in(deps.peer_listener.incoming()),
        certificate,
        bootstrap: (!config.join).then(|| bootstrap_delay(peer_address)),
        drain: drain.clone(),
        drain_delay: config.drain_delay,
        drain_timeout: config.drain_timeout,
    };
    Ok(RunningNode {
        client_address,
        peer_address,
        node_id,
        active_config,
        drain,
        node: tokio::spawn(node.run()),
    })
}

/// Forms a single-node cluster after `delay`, unless the node has joined a cluster by then.
async fn bootstrap(consensus: &Consensus, delay: Duration) -> anyhow::Result<()> {
    tokio::time::sleep(delay).await;
    if consensus.cluster_id().is_some() {
        return Ok(());
    }
    let (cluster_id, _) = consensus.init(Instant::now() + limits::BOOTSTRAP_TIMEOUT).await?;
    tracing::info!(
        cluster_id = hex::encode(cluster_id),
        "formed a new single-node cluster with no opt-outs. To join an existing cluster \
         instead, first stop this node. If the node has accepted any opt-outs, copy them \
         to the existing cluster with `refrain cluster bring-in`. Keep this data \
         directory, and restart the node with --join and a new data directory"
    );
    Ok(())
}

fn bootstrap_delay(peer: SocketAddr) -> Duration {
    if peer.ip().is_loopback() { Duration::ZERO } else { limits::BOOTSTRAP_DELAY }
}

/// Returns the node's advertised addresses, which default to the bound ones.
fn advertised(config: &Config, peer: SocketAddr, client: SocketAddr) -> Peer {
    let address = |configured: &Option<String>, bound: SocketAddr| {
        configured.clone().unwrap_or_else(|| bound.to_string())
    };
    Peer {
        peer_address: address(&config.peer_advertise, peer),
        client_address: address(&config.advertise, client),
    }
}

fn timing(config: &Config) -> consensus::Timing {
    consensus::Timing {
        heartbeat_ms: milliseconds(config.timing.heartbeat),
        election_timeout_ms: (
            milliseconds(config.timing.election_min),
            milliseconds(config.timing.election_max),
        ),
        snapshot_log_bytes: config.snapshot_log_bytes,
        log_entries_kept: config.log_entries_kept,
        usage_report_ms: milliseconds(config.usage_report),
        stamp_key_ms: milliseconds(config.stamp_key_life),
        erasure_period_ms: milliseconds(config.erasure_period),
    }
}

fn report_retention(config: &Config) -> consensus::Retention {
    consensus::Retention {
        max_age_ms: milliseconds(config.report_retention),
        max_bytes: config.report_max_bytes,
    }
}

/// Adds the data directory and the node ID to a storage error.
fn with_location(error: StartError, config: &Config, own_id: u64) -> StartError {
    match error {
        StartError::Storage(cause) => {
            StartError::Storage(cause.with_data_dir(&config.data).with_node_id(own_id))
        }
        other => other,
    }
}

/// Returns the tasks that maintain statistics and remove erased events.
fn journal_tasks(
    config: &Config,
    consensus: &Consensus,
    feed: &Feed,
    clock: &Arc<dyn Clock>,
    files: Arc<dyn Files>,
) -> [BoxFuture<'static, ()>; 2] {
    let removals =
        removal::run(consensus.clone(), feed.clone(), Arc::clone(clock), config.erasure_period);
    [feed.clone().maintain_statistics(files).boxed(), removals.boxed()]
}

fn accept_public(listener: Listener, certificate: Option<Certificate>, plain: bool) -> Incoming {
    // Allow plaintext on loopback, for a reverse proxy on the same host.
    let plain = plain || listener.address.ip().is_loopback();
    Door::for_clients(certificate, plain).let_in(listener.incoming())
}

/// Returns the settings reported to other nodes, including the operating system's open file limit.
fn settings(config: &Config) -> Vec<consensus::Setting> {
    let files = getrlimit(Resource::Nofile).current;
    let limit = consensus::Setting {
        name: "limit of open files".to_owned(),
        value: files.map_or("none".to_owned(), |files| files.to_string()),
        own: false,
    };
    let mut settings = config.effective();
    settings.push(limit);
    settings
}

fn milliseconds(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

struct Node {
    consensus: Consensus,
    edge: ApiServer,
    journal_tasks: [BoxFuture<'static, ()>; 2],
    pages_task: Option<BoxFuture<'static, ()>>,
    meters: Meters,
    clients: Incoming,
    public: Option<Incoming>,
    peers: Incoming,
    certificate: Option<Certificate>,
    /// The time after which a node without data forms a cluster, unless it is to join one.
    bootstrap: Option<Duration>,
    drain: CancellationToken,
    drain_delay: Duration,
    drain_timeout: Duration,
}

type Incoming = BoxStream<'static, io::Result<Connection>>;

impl Node {
    async fn run(self) -> anyhow::Result<()> {
        let stop_serving = CancellationToken::new();
        let _certificate_watcher = self.certificate.map(|certificate| {
            AbortOnDropHandle::new(tokio::spawn(encryption::watch_certificate(certificate)))
        });
        let _journal_tasks =
            self.journal_tasks.map(|task| AbortOnDropHandle::new(tokio::spawn(task)));
        let _pages_task = self.pages_task.map(|task| AbortOnDropHandle::new(tokio::spawn(task)));
        let _stalls = AbortOnDropHandle::new(tokio::spawn(stalls::measure(self.meters)));
        let serve =
            self.edge.serve(self.clients, self.public, stop_serving.clone().cancelled_owned());
        tokio::pin!(serve);
        let stop_peers = CancellationToken::new();
        let peers = AbortOnDropHandle::new(tokio::spawn(
            tonic::transport::Server::builder()
                // Use a large connection window so that a slow snapshot transfer does not delay
                // heartbeats.
                .initial_connection_window_size(limits::CONNECTION_WINDOW_BYTES)
                .add_routes(self.consensus.peer_service())
                .serve_with_incoming_shutdown(self.peers, stop_peers.clone().cancelled_owned()),
        ));
        if let Some(delay) = self.bootstrap
            && self.consensus.cluster_id().is_none()
        {
            tokio::select! {
                formed = bootstrap(&self.consensus, delay) => formed?,
                () = &mut serve => return Err(listener_closed()),
                () = self.drain.cancelled() => return Ok(()),
            }
        }
        let fatal = self.consensus.failed();
        tokio::pin!(fatal);
        tokio::select! {
            () = &mut serve => return Err(listener_closed()),
            reason = &mut fatal => return Err(fatal_error(&reason)),
            // From this point, the health status is `draining` and long-lived calls are closed.
            () = self.drain.cancelled() => {}
        }

        tracing::info!(
            delay_ms = self.drain_delay.as_millis(),
            timeout_ms = self.drain_timeout.as_millis(),
            "draining"
        );
        let started = Instant::now();
        let until = started + self.drain_delay + self.drain_timeout;
        let finish = async {
            // Spend at most half of the drain timeout on the leadership transfer, leaving the
            // remainder for in-flight calls. The transfer fails in a single-node cluster.
            let half = Instant::now() + self.drain_timeout / 2;
            if self.consensus.is_leader() {
                match self.consensus.transfer_leader(None, half).await {
                    Ok(leader) => tracing::info!(
                        leader = %NodeId(leader),
                        "transferred leadership"
                    ),
                    Err(error) => tracing::info!(%error, "could not transfer leadership before \
                        shutdown"),
                }
            }
            // Keep accepting connections for the drain delay, because load balancers need time to
            // notice that the node is no longer ready.
            sleep_until(started + self.drain_delay).await;
            stop_serving.cancel();
        };
        // Keep serving requests during the leadership transfer.
        let drained = tokio::time::timeout_at(until, async {
            tokio::join!(finish, &mut serve);
        });
        let drained = tokio::select! {
            drained = drained => drained,
            reason = &mut fatal => return Err(fatal_error(&reason)),
        };
        let drained_in_time = drained.is_ok();
        if !drained_in_time {
            tracing::warn!("drain_timeout_ms expired; stopping with calls still in flight");
        }
        if drained_in_time {
            self.consensus.flush_reports().await;
            self.consensus.snapshot_before_shutdown(until).await;
        }
        self.consensus.shutdown().await;
        stop_peers.cancel();
        // Peer streams that are still open at the deadline are closed when the process exits.
        let _ = tokio::time::timeout_at(until, peers).await;
        tracing::info!("stopped");
        Ok(())
    }
}

fn listener_closed() -> anyhow::Error {
    anyhow::anyhow!("the client listener stopped unexpectedly")
}

fn fatal_error(reason: &str) -> anyhow::Error {
    anyhow::anyhow!("the node stopped after a fatal error: {reason}")
}
