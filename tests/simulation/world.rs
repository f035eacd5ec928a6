//! Simulated nodes and the network that connects them.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::stream;
use refrain::net::{Connection, Connector, Listener};
use refrain::node::config::{Config, Secret, SecretSource};
use refrain::node::server::{self, NodeDependencies, disk::Disk};
use tonic::transport::{Channel, Endpoint};

use crate::clock::SimulatedClock;
use crate::disk::SimulatedDisk;
use crate::random::{SeededEntropy, stream};

pub const CLIENT_PORT: u16 = 7400;
pub const PEER_PORT: u16 = 7401;

/// Minimum and maximum message latency of a healthy network.
pub const LATENCY: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(8));

/// Path of the peer key file. Gates require the nodes to have a dedicated peer key.
static PEER_KEY: LazyLock<PathBuf> = LazyLock::new(|| {
    let path = PathBuf::from(concat!(env!("CARGO_TARGET_TMPDIR"), "/simulated-peer.key"));
    // Write the file atomically, because other test processes may be reading it.
    let file = tempfile::NamedTempFile::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    std::fs::write(&file, "09".repeat(32)).unwrap();
    file.persist(&path).unwrap();
    path
});

/// Returns a node's host name.
pub fn name(node: usize) -> String {
    format!("node-{node}")
}

/// A node's startup configuration and the state that survives a crash.
#[derive(Clone)]
pub struct Machine {
    /// The node's index.
    pub node: usize,
    pub disk: SimulatedDisk,
    pub clock: SimulatedClock,
    /// The log size in bytes that triggers a snapshot, and the number of log entries to keep after
    /// purging the log. `None` selects the defaults.
    pub compaction: Option<(u64, u64)>,
    /// Applies additional configuration.
    pub configure: fn(&mut Config),
    seed: u64,
}

impl Machine {
    /// Creates a machine with an empty disk.
    pub fn new(seed: u64, node: usize) -> Self {
        Self {
            node,
            disk: SimulatedDisk::new(stream(seed, &format!("disk {node}"))),
            clock: SimulatedClock::default(),
            compaction: None,
            configure: |_| {},
            seed,
        }
    }

    /// Runs the node until it fails or the simulation crashes it. `incarnation` distinguishes
    /// restarts of the node, so that each restart gets different random numbers.
    ///
    /// # Errors
    /// Returns the error that prevented the node from starting or made it stop.
    pub async fn run(self, incarnation: u64) -> anyhow::Result<()> {
        let entropy = SeededEntropy::new(self.seed, self.node, incarnation);
        let mut config = Config::with_data_dir(std::path::Path::new("nowhere"));
        config.join = true;
        config.insecure = true;
        config.token_key = SecretSource::Inline(Secret::new([7; 32]));
        config.sealing_key = SecretSource::Inline(Secret::new([8; 32]));
        config.peer_key_file = Some(PEER_KEY.clone());
        config.advertise = Some(format!("{}:{CLIENT_PORT}", name(self.node)));
        config.peer_advertise = Some(format!("{}:{PEER_PORT}", name(self.node)));
        if let Some((bytes, entries)) = self.compaction {
            config.snapshot_log_bytes = bytes;
            config.log_entries_kept = entries;
        }
        (self.configure)(&mut config);
        let injected = NodeDependencies {
            client_listener: listen(CLIENT_PORT).await?,
            peer_listener: listen(PEER_PORT).await?,
            public_listener: None,
            connector: Connector::new(|address| Box::pin(connect(address))),
            clock: Arc::new(self.clock),
            disk: Disk::in_memory(self.disk.log, self.disk.files, &entropy)?,
            entropy: Arc::new(entropy),
        };
        server::start(config, injected).await?.wait().await
    }
}

pub async fn connect(address: String) -> io::Result<Connection> {
    let (host, port) = address.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
    let port = port.parse::<u16>().map_err(io::Error::other)?;
    let stream = turmoil::net::TcpStream::connect((host, port)).await?;
    Ok(Connection::new(stream, None))
}

async fn listen(port: u16) -> io::Result<Listener> {
    let address = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port);
    let listener = turmoil::net::TcpListener::bind(address).await?;
    let incoming = stream::unfold(listener, |listener| async move {
        let accepted = listener.accept().await;
        Some((
            // Mark the connection as if it used TLS, which gates require.
            accepted.map(|(stream, _)| Connection::new(stream, None).decrypted()),
            listener,
        ))
    });
    // Report a loopback address, so that the node treats every caller as local.
    Ok(Listener::new(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port), incoming))
}

/// Returns a lazily connected channel to a node's client port.
pub fn channel(node: usize) -> Channel {
    let target = format!("{}:{CLIENT_PORT}", name(node));
    Endpoint::from_shared(format!("http://{target}"))
        .unwrap()
        .timeout(Duration::from_secs(10))
        .connect_timeout(Duration::from_millis(500))
        // The simulated network never retransmits, so a connection that drops a packet is dead.
        // Only keepalives can detect that.
        .http2_keep_alive_interval(Duration::from_millis(500))
        .keep_alive_timeout(Duration::from_millis(500))
        .keep_alive_while_idle(true)
        .connect_with_connector_lazy(tower::service_fn(move |_| {
            let target = target.clone();
            async move { connect(target).await.map(hyper_util::rt::TokioIo::new) }
        }))
}

/// Builds a simulation with the standard network settings.
pub fn network(seed: u64, max_duration: Duration) -> turmoil::Sim<'static> {
    turmoil::Builder::new()
        .simulation_duration(max_duration)
        .tick_duration(Duration::from_millis(2))
        .min_message_latency(LATENCY.0)
        .max_message_latency(LATENCY.1)
        .tcp_capacity(4_096)
        .epoch(std::time::UNIX_EPOCH + Duration::from_millis(crate::clock::START_MS))
        .rng_seed(seed)
        .build()
}

/// Returns a `UUIDv7` request ID for the simulated time `now`.
pub fn request_id(random: &mut impl rand::Rng, now: Duration) -> String {
    let mut rest = [0; 10];
    random.fill_bytes(&mut rest);
    let at = crate::clock::START_MS + u64::try_from(now.as_millis()).unwrap();
    uuid::Builder::from_unix_timestamp_millis(at, &rest).into_uuid().to_string()
}
