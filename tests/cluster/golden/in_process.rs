//! Nodes that run inside the test, at the time and with the peer addresses of a fixture.
//!
//! Links and idempotency keys expire, so the clock continues from the fixture's last write. The
//! stored peer addresses are only names, which the network maps to the nodes' current ports.

use std::collections::HashMap;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use refrain::clock::{Clock, Millis, SystemEntropy};
use refrain::net::{Connection, Connector, Listener};
use refrain::node::config::{Config, ServeArgs};
use refrain::node::server::{self, NodeDependencies, RunningNode, disk::Disk};
use test_support::eventually;
use tokio::runtime::{Builder, Runtime};

use super::fixture::Fixture;

struct FixtureClock {
    written_at: u64,
    started: Instant,
}

impl Clock for FixtureClock {
    fn now(&self) -> Millis {
        Millis(self.written_at + u64::try_from(self.started.elapsed().as_millis()).unwrap())
    }
}

/// The current socket address for each stored peer address.
type Routes = Arc<Mutex<HashMap<String, SocketAddr>>>;

/// A node's outgoing connections, or `None` once it is isolated.
#[derive(Clone)]
pub struct Uplink(Arc<Mutex<Option<Vec<TcpStream>>>>);

impl Default for Uplink {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Some(Vec::new()))))
    }
}

impl Uplink {
    /// Ensures that the node sends no further request to a peer.
    pub fn cut(&self) {
        for stream in self.0.lock().unwrap().take().into_iter().flatten() {
            // This fails only if the connection is already closed.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    fn connect(&self, address: Option<SocketAddr>) -> io::Result<Connection> {
        let mut streams = self.0.lock().unwrap();
        let (Some(streams), Some(address)) = (streams.as_mut(), address) else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        streams.push(stream.try_clone()?);
        Ok(Connection::new(tokio::net::TcpStream::from_std(stream)?, None))
    }
}

/// The clock and the network that the nodes of a fixture share.
pub struct World<'a> {
    fixture: &'a Fixture,
    clock: Arc<FixtureClock>,
    routes: Routes,
}

impl<'a> World<'a> {
    pub fn new(fixture: &'a Fixture) -> Self {
        let written_at = fixture.expected.written_at;
        let clock = Arc::new(FixtureClock { written_at, started: Instant::now() });
        Self { fixture, clock, routes: Routes::default() }
    }

    /// Opens a data directory, once the threads of a killed node have released it.
    pub async fn open(&self, data: &str) -> Disk {
        eventually("the data directory opens", || async {
            let disk = Disk::open(&self.fixture.path(data), false, &SystemEntropy);
            disk.inspect_err(|error| println!("{data}: {error:#}")).ok()
        })
        .await
    }

    /// Starts the fixture's single node.
    pub async fn start_single(&self) -> LocalNode {
        let config = Some(self.fixture.path("refrain.toml"));
        let args = ServeArgs { config, ..self.args("node") };
        self.start(&args, self.open("node").await, Uplink::default()).await
    }

    /// Opens the data directory of a member of the fixture's cluster.
    pub async fn open_member(&self, index: usize) -> Disk {
        self.open(&format!("cluster/{index}")).await
    }

    pub async fn start_member(&self, index: usize, disk: Disk, uplink: Uplink) -> LocalNode {
        let peer_advertise = Some(self.fixture.expected.cluster.peers[index].clone());
        let args = ServeArgs { peer_advertise, ..self.args(&format!("cluster/{index}")) };
        self.start(&args, disk, uplink).await
    }

    fn args(&self, data: &str) -> ServeArgs {
        let path = |name| Some(self.fixture.path(name).display().to_string());
        ServeArgs { data: path(data), token_key_file: path("token.key"), ..ServeArgs::default() }
    }

    async fn start(&self, args: &ServeArgs, disk: Disk, uplink: Uplink) -> LocalNode {
        let config = Config::load_without_env(args).unwrap();
        let routes = Arc::clone(&self.routes);
        let outgoing = uplink.clone();
        let connector = Connector::new(move |name| {
            let address = routes.lock().unwrap().get(&name).copied();
            let outgoing = outgoing.clone();
            Box::pin(async move { outgoing.connect(address) })
        });
        let clock = Arc::clone(&self.clock);
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let starting = runtime.spawn(async move {
            let port = SocketAddr::from(([127, 0, 0, 1], 0));
            let dependencies = NodeDependencies {
                client_listener: Listener::tcp(port).await?,
                peer_listener: Listener::tcp(port).await?,
                public_listener: None,
                connector,
                clock,
                entropy: Arc::new(SystemEntropy),
                disk,
            };
            server::start(config, dependencies).await
        });
        let running = starting.await.unwrap().unwrap();
        let name = args.peer_advertise.clone().unwrap_or_default();
        self.routes.lock().unwrap().insert(name.clone(), running.peer_address);
        LocalNode {
            client: running.client_address.to_string(),
            name,
            routes: Arc::clone(&self.routes),
            uplink,
            runtime: Some(runtime),
            _running: running,
        }
    }
}

/// A node that is killed on drop: all of its tasks end without a graceful shutdown.
pub struct LocalNode {
    /// The client address, as `host:port`.
    pub client: String,
    name: String,
    routes: Routes,
    uplink: Uplink,
    runtime: Option<Runtime>,
    _running: RunningNode,
}

impl Drop for LocalNode {
    fn drop(&mut self) {
        self.routes.lock().unwrap().remove(&self.name);
        self.uplink.cut();
        self.runtime.take().unwrap().shutdown_background();
    }
}
