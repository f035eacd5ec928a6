//! Network fault injection between nodes.
//!
//! Each direction of each link can be blackholed, delayed or broken, either by a proxy in front of
//! each node or by the kernel.

mod namespaces;
mod origin;
mod proxies;

use std::net::SocketAddr;
use std::time::Duration;

use test_support::{LaunchOptions, invariants::history::Node};

use self::namespaces::Namespaces;
use self::proxies::Proxies;

/// The state of one direction of a link between two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkState {
    /// Traffic is delivered normally.
    Open,
    /// Each chunk of data is delayed by this duration. With network namespaces, the duration is an
    /// upper bound, and some packets are also dropped and retransmitted.
    Slow(Duration),
    /// Traffic is held until the link reopens, like dropped packets that TCP retransmits.
    Blackholed,
    /// Existing connections are closed and new ones fail.
    Broken,
}

/// The links between all nodes.
pub enum Links {
    /// Implemented with TCP proxies on loopback.
    Proxies(Proxies),
    /// Implemented with network namespaces.
    Namespaces(Namespaces),
}

impl Links {
    /// Creates open links between `nodes` nodes, using proxies.
    pub fn with_proxies(nodes: usize) -> Self {
        Self::Proxies(Proxies::new(nodes))
    }

    /// Uses network namespaces to connect the given number of nodes. All links initially allow
    /// traffic.
    ///
    /// # Errors
    /// Fails if the namespaces cannot be set up.
    pub fn with_namespaces(nodes: usize) -> Result<Self, String> {
        Namespaces::new(nodes).map(Self::Namespaces)
    }

    /// Returns the maximum number of nodes.
    pub fn nodes(&self) -> usize {
        match self {
            Self::Proxies(proxies) => proxies.nodes(),
            Self::Namespaces(namespaces) => namespaces.nodes(),
        }
    }

    /// Returns the address at which peers reach `node`, starting its proxy if proxies are used.
    pub async fn expose(&self, node: Node) -> SocketAddr {
        match self {
            Self::Proxies(proxies) => proxies.start_proxy(node).await,
            Self::Namespaces(namespaces) => namespaces.peer(node),
        }
    }

    /// Returns the addresses and command prefix with which to start `node`.
    pub fn home(&self, node: Node) -> LaunchOptions {
        match self {
            Self::Proxies(_) => LaunchOptions::default(),
            Self::Namespaces(namespaces) => namespaces.home(node),
        }
    }

    /// Registers a node's peer address and process ID.
    pub fn register(&self, node: Node, peer: SocketAddr, pid: u32) {
        if let Self::Proxies(proxies) = self {
            proxies.register(node, peer, pid);
        }
    }

    /// Records that a node's process has exited.
    pub fn unregister(&self, node: Node) {
        if let Self::Proxies(proxies) = self {
            proxies.unregister(node);
        }
    }

    /// Updates several links atomically. The new states apply to all traffic once this returns.
    pub fn set(&self, link_states: impl IntoIterator<Item = (Node, Node, LinkState)>) {
        match self {
            Self::Proxies(proxies) => proxies.set(link_states),
            Self::Namespaces(namespaces) => namespaces.set(link_states),
        }
    }

    /// Reopens all links.
    pub fn open(&self) {
        let nodes = self.nodes();
        self.set((0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to, LinkState::Open))));
    }
}
