//! Simulates the network links between nodes by placing a TCP proxy in front of each node.
//!
//! Each proxy identifies the node that connects to it. The proxy can blackhole traffic, delay
//! traffic or break the connection, independently in each direction of each link.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use test_support::invariants::history::Node;
use tokio::io::AsyncWriteExt as _;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::{LinkState, origin};

/// The peer address and process ID of a running node.
#[derive(Debug, Clone, Copy)]
struct NodeProcess {
    peer: SocketAddr,
    pid: u32,
}

struct State {
    link_states: Vec<Vec<LinkState>>,
    processes: Vec<Option<NodeProcess>>,
}

/// The proxies for all nodes.
#[derive(Clone)]
pub struct Proxies {
    state: Arc<Mutex<State>>,
    changed: watch::Sender<u64>,
}

impl Proxies {
    /// Creates open links between `nodes` nodes.
    pub fn new(nodes: usize) -> Self {
        let state = State {
            link_states: vec![vec![LinkState::Open; nodes]; nodes],
            processes: vec![None; nodes],
        };
        Self { state: Arc::new(Mutex::new(state)), changed: watch::Sender::new(0) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Returns the maximum number of nodes.
    pub fn nodes(&self) -> usize {
        self.state().processes.len()
    }

    /// Starts the proxy in front of `node` and returns its listen address.
    pub async fn start_proxy(&self, node: Node) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = listener.local_addr().unwrap();
        let proxies = self.clone();
        tokio::spawn(async move {
            while let Ok((accepted, far)) = listener.accept().await {
                // Drop the connection if its source node is unknown. This happens if the peer has
                // already closed the connection.
                if let Some(from) = proxies.source_node(far, near) {
                    tokio::spawn(proxies.clone().proxy_connection(accepted, from, node));
                }
            }
        });
        near
    }

    /// Registers a node's peer address and process ID.
    pub fn register(&self, node: Node, peer: SocketAddr, pid: u32) {
        self.state().processes[node] = Some(NodeProcess { peer, pid });
    }

    /// Records that a node's process has exited.
    pub fn unregister(&self, node: Node) {
        self.state().processes[node] = None;
    }

    /// Updates several links atomically. The new states apply to all traffic once this returns.
    pub fn set(&self, link_states: impl IntoIterator<Item = (Node, Node, LinkState)>) {
        let mut state = self.state();
        for (from, to, link_state) in link_states {
            state.link_states[from][to] = link_state;
        }
        drop(state);
        self.changed.send_modify(|count| *count += 1);
    }

    fn source_node(&self, far: SocketAddr, near: SocketAddr) -> Option<Node> {
        let processes = self.state().processes.clone();
        let pids: Vec<u32> = processes.iter().flatten().map(|entry| entry.pid).collect();
        let pid = origin::process(&pids, far, near)?;
        processes.iter().position(|entry| entry.is_some_and(|process| process.pid == pid))
    }

    async fn proxy_connection(self, accepted: TcpStream, from: Node, to: Node) {
        // A TCP handshake needs both directions of the link, so drop the connection if either
        // direction is broken. If a direction is only blackholed, connect anyway but hold back the
        // data.
        let peer = {
            let state = self.state();
            let broken = [state.link_states[from][to], state.link_states[to][from]]
                .contains(&LinkState::Broken);
            state.processes[to].filter(|_| !broken).map(|process| process.peer)
        };
        let Some(peer) = peer else { return };
        let Ok(upstream) = TcpStream::connect(peer).await else {
            return;
        };
        for stream in [&accepted, &upstream] {
            if stream.set_nodelay(true).is_err() {
                return;
            }
        }
        let (client_read, client_write) = accepted.into_split();
        let (upstream_read, upstream_write) = upstream.into_split();
        let there = self.clone().pump(client_read, upstream_write, from, to);
        let back = self.pump(upstream_read, client_write, to, from);
        // Close the connection as soon as either direction ends.
        tokio::select! {
            () = there => {}
            () = back => {}
        }
    }

    async fn pump(self, read: OwnedReadHalf, mut write: OwnedWriteHalf, from: Node, to: Node) {
        let mut changed = self.changed.subscribe();
        let mut chunk = vec![0; 16 << 10];
        loop {
            let length = tokio::select! {
                readable = read.readable() => match readable
                    .and_then(|()| read.try_read(&mut chunk))
                {
                    Ok(0) => break,
                    Ok(length) => length,
                    Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => continue,
                    Err(_) => return,
                },
                _ = changed.changed() => {
                    if self.link_state(from, to) == LinkState::Broken {
                        return;
                    }
                    continue;
                }
            };
            if let LinkState::Slow(by) = self.link_state(from, to) {
                tokio::time::sleep(by).await;
            }
            let mut left = &chunk[..length];
            while !left.is_empty() {
                changed.borrow_and_update();
                match self.forward(from, to, &write, left) {
                    Forwarded::Bytes(count) => left = &left[count..],
                    Forwarded::Full => {
                        if write.writable().await.is_err() {
                            return;
                        }
                    }
                    Forwarded::Held => {
                        if changed.changed().await.is_err() {
                            return;
                        }
                    }
                    Forwarded::Broken => return,
                }
            }
        }
        // A blackholed link also holds back the EOF.
        while self.link_state(from, to) == LinkState::Blackholed {
            if changed.changed().await.is_err() {
                return;
            }
        }
        let _ = write.shutdown().await;
    }

    fn link_state(&self, from: Node, to: Node) -> LinkState {
        self.state().link_states[from][to]
    }

    /// Writes as many bytes as possible without blocking. The lock is held during the write, so
    /// that no data gets through after a link is blackholed or broken.
    fn forward(&self, from: Node, to: Node, write: &OwnedWriteHalf, bytes: &[u8]) -> Forwarded {
        let state = self.state();
        match state.link_states[from][to] {
            LinkState::Blackholed => Forwarded::Held,
            LinkState::Broken => Forwarded::Broken,
            LinkState::Open | LinkState::Slow(_) => match write.try_write(bytes) {
                Ok(count) => Forwarded::Bytes(count),
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => Forwarded::Full,
                Err(_) => Forwarded::Broken,
            },
        }
    }
}

/// The result of trying to forward a chunk.
enum Forwarded {
    Bytes(usize),
    Full,
    Held,
    Broken,
}
