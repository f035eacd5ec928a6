//! The cluster under test: real node processes, their network links and their disks.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use refrain::proto::v1::StatusResponse;
use rustix::process::{Pid, Signal, kill_process};
use test_support::{Runtime, eventually, expect, invariants::history::Node, skip, token_key};
use tokio::task::block_in_place;
use tokio::time::timeout;

use crate::disk::{Disk, Shim};
use crate::links::Links;
use crate::record::SharedRecord;

/// Maximum time for every member to resume serving requests after a fault is healed (invariant
/// I10).
pub const SERVES_WITHIN: Duration = Duration::from_secs(10);
/// Timeout for the harness's own requests, which may go to a paused or isolated node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The node whose data directory is on a dedicated tmpfs, if one can be mounted.
pub const ON_DISK: Node = 1;
/// Log size in bytes that triggers a snapshot. It is small so that snapshots are frequent.
const SNAPSHOT_LOG_BYTES: &str = "65536";

/// A test cluster. Each node occupies a numbered slot, and spare slots are reserved for nodes that
/// join later.
pub struct Harness {
    /// The network between the nodes.
    pub links: Links,
    /// The disk of [`ON_DISK`], if it could be mounted.
    pub disk: Option<Disk>,
    /// The fsync fault injector, if it could be compiled.
    pub shim: Option<Shim>,
    /// The recorded history and shared state.
    pub record: SharedRecord,
    /// The longest time that the cluster took to recover from a fault.
    pub max_recovery_time: Duration,
    /// Number of snapshots that were installed by nodes whose data was later wiped.
    installed_before: usize,
    nodes: Vec<Option<test_support::Node>>,
    pub(crate) peers: Vec<String>,
    dir: PathBuf,
}

impl Harness {
    /// Starts a cluster in the first `members` slots and waits until it is ready.
    pub async fn start(dir: PathBuf, links: Links, members: usize, record: SharedRecord) -> Self {
        token_key(&dir);
        let slots = links.nodes();
        let mut peers = Vec::new();
        for slot in 0..slots {
            peers.push(links.expose(slot).await.to_string());
        }
        let disk = Disk::mount(&dir.join(format!("node{ON_DISK}")));
        let disk = disk
            .inspect_err(|error| {
                skip("disk", &format!("cannot mount a tmpfs for disk-full faults: {error}"));
            })
            .ok();
        let shim = Shim::compile(&dir);
        let shim = shim
            .inspect_err(|error| skip("cc", &format!("cannot inject fsync failures: {error}")))
            .ok();
        let mut harness = Self {
            links,
            disk,
            shim,
            record,
            max_recovery_time: Duration::ZERO,
            installed_before: 0,
            nodes: (0..slots).map(|_| None).collect(),
            peers,
            dir,
        };
        for slot in 0..members {
            harness.spawn(slot).await;
        }
        expect(&harness.run(0, &["cluster", "init"]), 0);
        for slot in 1..members {
            expect(&harness.run(0, &["cluster", "add", &harness.peers[slot]]), 0);
        }
        harness.record.lock().members = (0..members).collect();
        for slot in 0..members {
            harness.node(slot).until_ready().await;
        }
        harness.load_metadata().await;
        harness
    }

    /// Returns the node in `slot`. Panics if the slot is empty.
    pub fn node(&self, slot: Node) -> &test_support::Node {
        self.nodes[slot].as_ref().expect("the slot should contain a node")
    }

    pub fn node_mut(&mut self, slot: Node) -> &mut test_support::Node {
        self.nodes[slot].as_mut().expect("the slot should contain a node")
    }

    /// Returns the path of the trigger file that makes the node's next fsync fail.
    pub fn fail_sync_trigger(&self, slot: Node) -> PathBuf {
        self.dir.join(format!("node{slot}.fail"))
    }

    /// Returns the path of the trigger file that slows down the node's fsyncs for as long as it
    /// exists.
    pub fn slow_sync_trigger(&self, slot: Node) -> PathBuf {
        self.dir.join(format!("node{slot}.slow"))
    }

    /// Returns the maximum number of nodes.
    pub fn slots(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the slots of the current members.
    pub fn members(&self) -> Vec<Node> {
        self.record.lock().members.clone()
    }

    /// Starts a new node that has not joined a cluster yet.
    pub async fn spawn(&mut self, slot: Node) {
        let data = self.dir.join(format!("node{slot}"));
        let shim = self.shim.as_ref();
        let env = shim.map_or_else(Vec::new, |shim| {
            shim.environment(&self.fail_sync_trigger(slot), &self.slow_sync_trigger(slot))
        });
        let key = self.dir.join("token.key");
        let mut extra = vec![
            "--join",
            "--snapshot-log-bytes",
            SNAPSHOT_LOG_BYTES,
            "--peer-advertise",
            &self.peers[slot],
        ];
        if let Links::Namespaces(_) = self.links {
            extra.push("--insecure");
        }
        let mut home = self.links.home(slot);
        home.runtime = Runtime::mixed(slot);
        let node = test_support::Node::start_at(home, &data, &key, &extra, env).await;
        self.nodes[slot] = Some(node);
        self.mark_up(slot);
    }

    /// Kills a node's process.
    pub fn kill(&mut self, slot: Node) {
        self.mark_down(slot);
        self.node_mut(slot).kill();
    }

    /// Shuts a node down gracefully and waits for it to exit.
    pub async fn stop(&mut self, slot: Node) {
        let status = self.node_mut(slot).terminate().await;
        self.mark_down(slot);
        assert!(status.success(), "node {slot} stopped with {status}");
    }

    /// Restarts a node on new ports, because another process may have taken the old ones.
    pub async fn restart(&mut self, slot: Node) {
        self.node_mut(slot).client = self.links.home(slot).client;
        self.restart_on_same_port(slot).await;
    }

    /// Restarts a node on its previous client port.
    pub async fn restart_on_same_port(&mut self, slot: Node) {
        let home = self.links.home(slot);
        let node = self.node_mut(slot);
        node.peer = home.peer;
        node.restart().await;
        self.mark_up(slot);
    }

    /// Sends a signal to a node's process.
    pub fn signal(&self, slot: Node, signal: Signal) {
        kill_process(self.pid(slot), signal).unwrap();
    }

    /// Returns whether a node's process is running.
    pub fn is_running(&mut self, slot: Node) -> bool {
        self.node_mut(slot).is_running()
    }

    /// Records that a node's process has exited.
    pub fn mark_down(&mut self, slot: Node) {
        self.record.lock().addresses[slot] = None;
        self.links.unregister(slot);
    }

    fn pid(&self, slot: Node) -> Pid {
        self.node(slot).pid().expect("the process should be running")
    }

    fn mark_up(&mut self, slot: Node) {
        let node = self.node(slot);
        let (client, peer) = (node.client.clone(), node.peer.parse().unwrap());
        let pid = self.pid(slot).as_raw_nonzero().get().cast_unsigned();
        self.links.register(slot, peer, pid);
        self.record.lock().addresses[slot] = Some(client);
    }

    /// Runs a CLI command against a node.
    pub fn run(&self, slot: Node, args: &[&str]) -> std::process::Output {
        block_in_place(|| self.node(slot).run(args))
    }

    /// Adds the node in `slot` to the cluster, starting the node if necessary. The request is sent
    /// to the member `through`.
    pub async fn add(&mut self, through: Node, slot: Node) {
        if self.nodes[slot].is_none() {
            self.spawn(slot).await;
        }
        let args = ["cluster", "add", &self.peers[slot]];
        self.run_until_success(through, &args);
        self.record.lock().members.push(slot);
    }

    /// Removes the node in `slot` from the cluster and wipes its data. The request is sent to the
    /// member `through`.
    pub fn remove(&mut self, through: Node, slot: Node) {
        let id = self.node(slot).id.clone();
        self.run_until_success(through, &["cluster", "remove", &id]);
        self.record.lock().members.retain(|member| *member != slot);
        self.kill(slot);
        self.installed_before += installed(self.node(slot));
        let node = self.nodes[slot].take().unwrap();
        for entry in std::fs::read_dir(&node.data).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                std::fs::remove_dir_all(path).unwrap();
            } else {
                std::fs::remove_file(path).unwrap();
            }
        }
        std::fs::rename(
            node.data.with_extension("log"),
            node.data.with_extension(format!("log-{id}")),
        )
        .unwrap();
    }

    /// Retries a CLI command until it succeeds, because the cluster may temporarily have no leader.
    fn run_until_success(&self, through: Node, args: &[&str]) {
        let began = Instant::now();
        loop {
            let output = self.run(through, args);
            if output.status.success() {
                return;
            }
            assert!(
                began.elapsed() < test_support::TEST_TIMEOUT,
                "{args:?}: {}",
                String::from_utf8_lossy(&output.stderr)
            );
        }
    }

    /// Returns the cluster status reported by a node, or `None` if the request fails or times out.
    pub async fn status(&self, slot: Node) -> Option<StatusResponse> {
        let status = timeout(REQUEST_TIMEOUT, self.node(slot).status()).await.ok()??;
        self.record_status(&status);
        Some(status)
    }

    /// Waits until a majority of the members report the same leader, and returns its slot.
    pub async fn leader(&self) -> Node {
        let members = self.members();
        eventually("a majority agrees on the leader", || async {
            let mut votes = vec![0; self.nodes.len()];
            for member in &members {
                let Some(status) = self.status(*member).await else {
                    continue;
                };
                let leads = |candidate: &&Node| self.node(**candidate).id == status.leader_id;
                if let Some(slot) = members.iter().find(leads) {
                    votes[*slot] += 1;
                }
            }
            votes.iter().position(|count| count * 2 > members.len())
        })
        .await
    }

    /// Asserts that every member serves requests within `SERVES_WITHIN` (invariant I10). Call this
    /// after healing a fault.
    pub async fn wait_until_serving(&mut self) {
        let healed = Instant::now();
        for member in self.members() {
            let address = self.node(member).client.clone();
            loop {
                let result =
                    timeout(REQUEST_TIMEOUT, test_support::check(&address, "nobody@example.com"))
                        .await;
                if matches!(result, Ok(Ok(_))) {
                    break;
                }
                assert!(
                    healed.elapsed() < SERVES_WITHIN,
                    "I10 is violated: node {member} did not serve requests within \
                     {SERVES_WITHIN:?}: {result:?}"
                );
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        self.max_recovery_time = self.max_recovery_time.max(healed.elapsed());
    }

    /// Returns the total number of snapshots that nodes have installed from their peers.
    pub fn installed(&self) -> usize {
        let now = self.nodes.iter().flatten().map(installed);
        self.installed_before + now.sum::<usize>()
    }
}

impl Drop for Harness {
    fn drop(&mut self) {
        for node in self.nodes.iter_mut().flatten() {
            // `SIGKILL` also terminates a paused process.
            node.kill();
        }
    }
}

fn installed(node: &test_support::Node) -> usize {
    node.log().matches("installed a snapshot").count()
}
