//! Simulated network links between nodes, built on Linux network namespaces. Each node has its own
//! namespace, and an additional namespace contains a bridge that drops and delays packets between
//! the nodes.
//!
//! Packets are dropped silently, so TCP retransmits with backoff, and a sender that receives no
//! ACKs soon stops sending new data. Blackholing one direction of a link therefore eventually
//! stalls both directions. A proxy cannot reproduce this behavior.

use std::fmt::Write as _;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use test_support::{LaunchOptions, invariants::history::Node};

use super::LinkState;

/// Peer port of every node. Each node has its own namespace, so the ports do not conflict.
const PEER_PORT: u16 = 7401;
/// Start of the address range reserved for benchmarking (RFC 2544). Each cluster uses eight
/// addresses.
const ADDRESSES: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
/// Number of clusters that fit in the address range.
const CLUSTERS: u32 = 1 << 14;
/// Packet loss on a slow link, in percent.
const LOSS_PERCENT: u32 = 10;

/// Number of clusters that this process has created.
static CREATED: AtomicU32 = AtomicU32::new(0);

/// The network namespaces of one cluster, which are deleted on drop.
pub struct Namespaces {
    /// Prefix for namespace names, unique to this cluster.
    name: String,
    /// Base address of the cluster's subnet.
    network: u32,
    link_states: Mutex<Vec<Vec<LinkState>>>,
}

impl Namespaces {
    /// Creates the namespaces and the bridge.
    ///
    /// # Errors
    /// Fails if a setup command fails. Setup requires root, `ip`, `tc` and `nft`.
    pub fn new(nodes: usize) -> Result<Self, String> {
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let cluster = std::process::id().wrapping_add(number) % CLUSTERS;
        let namespaces = Self {
            name: format!("refrain-{}-{number}", std::process::id()),
            network: u32::from(ADDRESSES) + cluster * 8,
            link_states: Mutex::new(vec![vec![LinkState::Open; nodes]; nodes]),
        };
        // If setup fails partway, `Drop` cleans up.
        namespaces.set_up()?;
        Ok(namespaces)
    }

    fn set_up(&self) -> Result<(), String> {
        let switch = self.switch();
        ip(&format!("netns add {switch}"))?;
        ip(&format!("-n {switch} link add name hub type bridge"))?;
        ip(&format!("-n {switch} link set hub up"))?;
        // Attach the test process to the bridge too, so that it can reach partitioned nodes.
        let host = self.host();
        ip(&format!("link add {host} type veth peer name host netns {switch}"))?;
        ip(&format!("-n {switch} link set host master hub up"))?;
        ip(&format!("address add {}/29 dev {host}", self.address(0)))?;
        ip(&format!("link set {host} up"))?;
        for node in 0..self.nodes() {
            let (own, address) = (self.own(node), self.address(node + 1));
            ip(&format!("netns add {own}"))?;
            ip(&format!("-n {switch} link add node{node} type veth peer name switch netns {own}"))?;
            ip(&format!("-n {switch} link set node{node} master hub up"))?;
            ip(&format!("-n {own} address add {address}/29 dev switch"))?;
            ip(&format!("-n {own} link set lo up"))?;
            ip(&format!("-n {own} link set switch up"))?;
        }
        // Try both `nft` and `tc` now, so that a missing tool or kernel feature is detected during
        // setup.
        for link_state in [LinkState::Slow(Duration::from_millis(1)), LinkState::Open] {
            self.link_states.lock().unwrap()[0][1] = link_state;
            self.apply()?;
        }
        Ok(())
    }

    /// Returns the maximum number of nodes.
    pub fn nodes(&self) -> usize {
        self.link_states.lock().unwrap().len()
    }

    /// Returns the peer address of `node`.
    pub fn peer(&self, node: Node) -> SocketAddr {
        (self.address(node + 1), PEER_PORT).into()
    }

    /// Returns the addresses and command prefix with which to start `node`.
    pub fn home(&self, node: Node) -> LaunchOptions {
        LaunchOptions {
            client: format!("{}:0", self.address(node + 1)),
            peer: self.peer(node).to_string(),
            wrapper: ["ip", "netns", "exec", &self.own(node)].map(str::to_owned).to_vec(),
            ..LaunchOptions::default()
        }
    }

    /// Updates several links atomically.
    pub fn set(&self, link_states: impl IntoIterator<Item = (Node, Node, LinkState)>) {
        {
            let mut set = self.link_states.lock().unwrap();
            for (from, to, link_state) in link_states {
                set[from][to] = link_state;
            }
        }
        self.apply().unwrap();
    }

    /// Applies the link states to the bridge. The drop rules are replaced atomically.
    fn apply(&self) -> Result<(), String> {
        let link_states = self.link_states.lock().unwrap().clone();
        let mut rules = String::new();
        let mut queues = vec![None; link_states.len()];
        for (from, link_states) in link_states.iter().enumerate() {
            for (to, link_state) in link_states.iter().enumerate() {
                let loss_filter = match link_state {
                    LinkState::Open => continue,
                    LinkState::Blackholed => String::new(),
                    LinkState::Slow(by) => {
                        queues[to] = Some(*by);
                        format!("numgen random mod 100 < {LOSS_PERCENT} ")
                    }
                    LinkState::Broken => {
                        unreachable!("network namespaces do not support broken links")
                    }
                };
                // Drop only IP packets, so that ARP keeps working.
                let _ = writeln!(
                    rules,
                    "iifname node{from} oifname node{to} ether type ip {loss_filter}drop"
                );
            }
        }
        let table = format!(
            "table bridge cut\ndelete table bridge cut\ntable bridge cut {{\nchain forward {{\n\
             type filter hook forward priority 0\n{rules}}}\n}}\n"
        );
        let switch = self.switch();
        run_in_namespace(&switch, "nft -f -", &table)?;
        for (node, queue) in queues.into_iter().enumerate() {
            let tc = |args: &str| run_in_namespace(&switch, &format!("tc qdisc {args}"), "");
            let device = format!("dev node{node} root");
            match queue {
                // If the kernel does not support `netem`, fall back to a token bucket filter
                // (`tbf`). With that filter, the delay is not fixed but grows with the amount of
                // traffic.
                Some(by) => tc(&format!("replace {device} netem delay {}us", by.as_micros()))
                    .or_else(|_| {
                        let latency = by.as_micros();
                        tc(&format!(
                            "replace {device} tbf rate 2mbit burst 8kb latency {latency}us"
                        ))
                    })?,
                None => drop(tc(&format!("delete {device}"))),
            }
        }
        Ok(())
    }

    fn address(&self, at: usize) -> Ipv4Addr {
        let at = u32::try_from(at).unwrap();
        Ipv4Addr::from(self.network + 1 + at)
    }

    fn switch(&self) -> String {
        format!("{}-switch", self.name)
    }

    fn host(&self) -> String {
        format!("rf{:x}", self.network)
    }

    fn own(&self, node: Node) -> String {
        format!("{}-node{node}", self.name)
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        let _ = ip(&format!("link delete {}", self.host()));
        // Deleting a namespace also deletes the devices in it.
        let nodes = (0..self.nodes()).map(|node| self.own(node));
        for name in nodes.chain([self.switch()]) {
            let _ = ip(&format!("netns delete {name}"));
        }
    }
}

fn ip(command: &str) -> Result<(), String> {
    run(&format!("ip {command}"), "")
}

fn run_in_namespace(namespace: &str, command: &str, input: &str) -> Result<(), String> {
    run(&format!("ip netns exec {namespace} {command}"), input)
}

fn run(command: &str, input: &str) -> Result<(), String> {
    let mut split = command.split(' ');
    let mut child = Command::new(split.next().unwrap())
        .args(split)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| format!("{command}: {error}"))?;
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("{command}: {}", stderr.trim()))
}
