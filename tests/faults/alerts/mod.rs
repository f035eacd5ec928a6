//! Checks that each fault raises exactly one alert.
//!
//! A real Prometheus scrapes a cluster using the shipped rules, while faults are injected one at a
//! time.

mod prometheus;

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use self::prometheus::{Prometheus, RATE, shipped};
use crate::SERIAL;
use crate::harness::{Harness, ON_DISK};
use crate::links::{LinkState, Links};
use crate::record::SharedRecord;
use refrain::proto::v1::preference_service_client::PreferenceServiceClient;
use test_support::{
    TEST_TIMEOUT, channel, check, eventually, expect, invariants::history::Node, retryable_opt_out,
    skip,
};

/// The target node for most faults. This node is never the leader. Faults that need a dedicated
/// disk use a different node.
const VICTIM: Node = 2;
/// The node that is the leader when a fault begins.
const LEADER: Node = 0;
/// How long an alert must remain the only one firing. This exceeds the `for` delay of every other
/// alert.
const EXCLUSIVE_PERIOD: Duration = Duration::from_secs(10);
/// Timeout for an alert to fire or resolve.
const ALERT_TIMEOUT: Duration = Duration::from_secs(90);

/// Background load that sends opt-outs and checks to the healthy nodes.
struct BackgroundLoad {
    targets: Arc<Mutex<Vec<String>>>,
    work: JoinHandle<()>,
}

impl Drop for BackgroundLoad {
    fn drop(&mut self) {
        self.work.abort();
    }
}

impl BackgroundLoad {
    fn start() -> Self {
        let targets = Arc::new(Mutex::new(Vec::<String>::new()));
        let shared_targets = Arc::clone(&targets);
        let work = tokio::spawn(async move {
            for person in 0..u64::MAX {
                let nodes = shared_targets.lock().await.clone();
                for node in nodes {
                    let address = format!("person{person}@example.com");
                    let mut client = PreferenceServiceClient::new(channel(&node).unwrap());
                    // Ignore the results. This load only exists to produce metrics.
                    let _ = timeout(ALERT_TIMEOUT, client.set_opt_out(retryable_opt_out(&address)))
                        .await;
                    let _ = timeout(ALERT_TIMEOUT, check(&node, &address)).await;
                }
                sleep(Duration::from_millis(20)).await;
            }
        });
        Self { targets, work }
    }
}

/// A cluster monitored by Prometheus.
struct MonitoredCluster {
    harness: Harness,
    prometheus: Prometheus,
    load: BackgroundLoad,
}

impl MonitoredCluster {
    async fn start(dir: &std::path::Path) -> Self {
        let links = Links::with_proxies(3);
        let harness = Harness::start(dir.join("nodes"), links, 3, SharedRecord::new(3)).await;
        let monitored = Self {
            harness,
            prometheus: Prometheus::start(&dir.join("prometheus")).await,
            load: BackgroundLoad::start(),
        };
        monitored.refresh_targets().await;
        eventually("every node is scraped", || async {
            let up = monitored.prometheus.query("sum(up)").await;
            (up == ["3"]).then_some(())
        })
        .await;
        monitored
    }

    /// Points Prometheus and the background load at the nodes' current addresses.
    async fn refresh_targets(&self) {
        let addresses = (0..3).map(|slot| self.harness.node(slot).client.clone());
        let addresses: Vec<String> = addresses.collect();
        let named = addresses
            .iter()
            .enumerate()
            .map(|(slot, address)| (format!("node{slot}"), address.clone()));
        self.prometheus.scrape(&named.collect::<Vec<_>>());
        *self.load.targets.lock().await = addresses;
    }

    /// Transfers leadership to `LEADER` and stops sending load to `victim`.
    async fn prepare_victim(&self, victim: Node) {
        let leader = self.harness.node(LEADER);
        eventually("the chosen node becomes the leader", || async {
            if self.harness.leader().await == LEADER {
                return Some(());
            }
            let hand_over = ["cluster", "transfer-leader", &leader.id];
            let _ = self.harness.run(LEADER, &hand_over);
            None
        })
        .await;
        let victim_address = self.harness.node(victim).client.clone();
        self.load.targets.lock().await.retain(|address| *address != victim_address);
    }

    /// Restarts a node on the same client port. With a new port, the node-down alert could fire
    /// before Prometheus discovers the new address.
    async fn restart_in_place(&mut self, slot: Node) {
        self.harness.stop(slot).await;
        self.harness.restart_on_same_port(slot).await;
    }

    fn back_up(&self, dir: &std::path::Path) {
        let [key, to] = ["backup.key", "backup"].map(|name| dir.join(name).display().to_string());
        let recipient = expect(&test_support::refrain("", &["backup", "key", &key]), 0);
        let args = ["backup", &to, "--recipient", recipient.trim()];
        expect(&self.harness.run(LEADER, &args), 0);
    }

    /// Asserts that `alert` fires and that no other alert does.
    async fn assert_only_alert(&self, alert: &str) {
        let wanted = BTreeSet::from([alert.to_owned()]);
        let began = Instant::now();
        let mut since = None;
        loop {
            let firing = self.prometheus.firing().await;
            assert!(firing.is_subset(&wanted), "expected only {alert} to fire, but got {firing:?}");
            if firing == wanted {
                let (since, fired_after) =
                    *since.get_or_insert_with(|| (Instant::now(), began.elapsed()));
                if since.elapsed() >= EXCLUSIVE_PERIOD {
                    eprintln!(
                        "{alert} fired after {} s, and no other alert did",
                        fired_after.as_secs()
                    );
                    return;
                }
            } else {
                assert!(since.is_none(), "{alert} resolved while the fault was still active");
                assert!(began.elapsed() < ALERT_TIMEOUT, "{alert} never fired");
            }
            sleep(Duration::from_millis(300)).await;
        }
    }

    /// Waits until all alerts have resolved, and asserts that no new alert fires.
    async fn wait_until_resolved(&mut self, after: &str) {
        self.harness.wait_until_serving().await;
        self.refresh_targets().await;
        let began = Instant::now();
        loop {
            let firing = self.prometheus.firing().await;
            if firing.is_empty() {
                return;
            }
            assert!(
                firing.iter().all(|one| one == after),
                "unexpected alerts after healing the fault for {after}: {firing:?}"
            );
            assert!(began.elapsed() < ALERT_TIMEOUT, "{after} never resolved");
            sleep(Duration::from_millis(300)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full alerts"]
async fn each_fault_raises_only_its_own_alert() {
    if !Prometheus::is_installed() {
        return skip(
            "prometheus",
            "alerts are not tested: prometheus or promtool is missing; install the Debian package \
             `prometheus`",
        );
    }
    let _one = SERIAL.lock().await;
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("nodes")).unwrap();
    let mut monitored = MonitoredCluster::start(dir.path()).await;
    monitored.assert_only_alert("RefrainBackupMissing").await;
    monitored.back_up(dir.path());
    monitored.wait_until_resolved("RefrainBackupMissing").await;
    panels_have_data(&monitored.prometheus).await;

    monitored.prepare_victim(VICTIM).await;
    monitored.harness.kill(VICTIM);
    monitored.assert_only_alert("RefrainNodeDown").await;
    monitored.harness.restart(VICTIM).await;
    monitored.wait_until_resolved("RefrainNodeDown").await;

    monitored.prepare_victim(VICTIM).await;
    let others = (0..3).filter(|node| *node != VICTIM);
    let link_states = others.flat_map(|peer| {
        [(peer, VICTIM, LinkState::Blackholed), (VICTIM, peer, LinkState::Blackholed)]
    });
    monitored.harness.links.set(link_states.collect::<Vec<_>>());
    monitored.assert_only_alert("RefrainPartition").await;
    monitored.harness.links.open();
    monitored.wait_until_resolved("RefrainPartition").await;

    if monitored.harness.shim.is_some() {
        monitored.prepare_victim(VICTIM).await;
        let slow = monitored.harness.slow_sync_trigger(VICTIM);
        fs::write(&slow, "").unwrap();
        monitored.assert_only_alert("RefrainDiskSlow").await;
        fs::remove_file(slow).unwrap();
        monitored.wait_until_resolved("RefrainDiskSlow").await;
    }

    monitored.prepare_victim(VICTIM).await;
    let other = ("REFRAIN_MAX_CALLS".to_owned(), "64".to_owned());
    monitored.harness.node_mut(VICTIM).env.push(other);
    monitored.restart_in_place(VICTIM).await;
    monitored.refresh_targets().await;
    monitored.assert_only_alert("RefrainConfigDrift").await;
    monitored.prepare_victim(VICTIM).await;
    monitored.harness.node_mut(VICTIM).env.pop();
    monitored.restart_in_place(VICTIM).await;
    monitored.wait_until_resolved("RefrainConfigDrift").await;

    // The disk is first nearly full, and then so full that the node exits. Both stages must raise
    // the same alert.
    if monitored.harness.disk.is_some() {
        monitored.prepare_victim(ON_DISK).await;
        let disk = |cluster: &MonitoredCluster, left| {
            cluster.harness.disk.as_ref().unwrap().set_free_space(left);
        };
        disk(&monitored, 48 << 20);
        monitored.assert_only_alert("RefrainDiskFull").await;
        disk(&monitored, 0);
        let began = Instant::now();
        while monitored.harness.is_running(ON_DISK) {
            assert!(began.elapsed() < TEST_TIMEOUT, "the node did not exit when its disk was full");
            sleep(Duration::from_millis(100)).await;
        }
        monitored.assert_only_alert("RefrainDiskFull").await;
        monitored.harness.disk.as_ref().unwrap().restore_size();
        monitored.harness.mark_down(ON_DISK);
        monitored.harness.restart(ON_DISK).await;
        monitored.wait_until_resolved("RefrainDiskFull").await;
    }
}

/// Asserts that every panel of the shipped dashboard has data while the cluster is under load.
async fn panels_have_data(prometheus: &Prometheus) {
    let dashboard = fs::read_to_string(shipped("grafana/refrain.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&dashboard).unwrap();
    let mut queries = 0;
    for panel in dashboard["panels"].as_array().unwrap() {
        let title = panel["title"].as_str().unwrap();
        let targets = panel["targets"].as_array();
        assert!(targets.is_some() || panel["type"] == "row", "{title}");
        for target in targets.into_iter().flatten() {
            let expression = target["expr"].as_str().unwrap();
            let query = expression.replace("$__rate_interval", RATE).replace("$job", "refrain");
            assert!(!query.contains('$'), "{title}: {query}");
            eventually(&format!("panel {title} has data for {query}"), || async {
                let values = prometheus.query(&query).await;
                values.iter().any(|value| value != "NaN").then_some(())
            })
            .await;
            queries += 1;
        }
    }
    assert!(queries > 20, "the dashboard has only {queries} queries");
    eprintln!("all {queries} queries of the dashboard have data");
}

#[test]
#[ignore = "slow: .ci/run full alerts"]
fn alert_rules_pass_promtool_tests() {
    if !Prometheus::is_installed() {
        return skip(
            "prometheus",
            "alert rules are not tested: promtool is missing; install the Debian package \
             `prometheus`",
        );
    }
    for args in [
        ["check", "rules", "refrain.rules.yaml"],
        ["test", "rules", "refrain.rules.test.yaml"],
        ["test", "rules", "relay.rules.test.yaml"],
        ["test", "rules", "services.rules.test.yaml"],
    ] {
        let mut promtool = Command::new("promtool");
        let promtool = promtool.args(args).current_dir(shipped("prometheus"));
        expect(&promtool.output().unwrap(), 0);
    }
    // Validate the example configuration, with its file paths replaced by ones that exist.
    let example = fs::read_to_string(shipped("prometheus/prometheus.yaml")).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let token = dir.path().join("refrain.token");
    fs::write(&token, "token").unwrap();
    let here = example
        .replace("/etc/prometheus/refrain.token", token.to_str().unwrap())
        .replace("refrain.rules.yaml", shipped("prometheus/refrain.rules.yaml").to_str().unwrap());
    assert_ne!(here, example);
    let config = dir.path().join("prometheus.yaml");
    fs::write(&config, here).unwrap();
    let output = Command::new("promtool").args(["check", "config"]).arg(config).output();
    expect(&output.unwrap(), 0);
}
