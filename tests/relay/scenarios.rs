//! Broker-independent relay scenarios, including fault injection.

use std::{
    collections::{BTreeMap, BTreeSet},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use refrain::node::auth::Permission;
use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};
use test_support::{
    Cluster, Node, TEST_TIMEOUT, binary, eventually, expect, fetch, gated::Gated, http_client,
    principal, token_key,
};
use tokio::sync::Mutex;

use crate::process::Process;

pub const TOPICS: [&str; 3] = ["in", "allowed", "aside"];
/// Headers attached to every test message.
pub const HEADERS: [(&str, &str); 2] = [("Trace", "kept"), ("refrain-stamp", "forged")];
pub const ROUTE: &str = "--from in --to allowed --aside aside --person email=json:to.email";
pub const PASSED: &str = r#"messages_total{outcome="passed"}"#;
const PEOPLE: u64 = 50;
/// Number of consecutive messages about one person.
const RUN: u64 = 10;
const NO_DECISION: &str = "the cluster returned no decision";

/// Serializes the tests, because brokers detect dead clients with timeouts that are sensitive to
/// load.
pub static TEST_LOCK: Mutex<()> = Mutex::const_new(());

pub struct ReceivedMessage {
    pub body: Vec<u8>,
    pub headers: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy)]
pub enum BrokerFault {
    Killed,
    /// The broker stops responding but keeps its connections open.
    Unresponsive,
    Full,
}

/// A test broker on which all [`TOPICS`] exist.
pub trait TestBroker: Sized {
    /// Starts the broker, or returns `None` if it is not installed.
    async fn start(dir: &Path) -> Option<Self>;
    fn url(&self) -> String;
    /// Returns a URL with a round-trip time of 10 ms.
    async fn distant_url(&self) -> String;
    /// Publishes `(key, body)` pairs to the topic `in`.
    async fn publish(&self, messages: Vec<(String, String)>);
    /// Returns messages that arrived on `topic` since the last call. The result may be incomplete,
    /// in which case later calls return the remaining messages.
    async fn receive(&mut self, topic: &str) -> Vec<ReceivedMessage>;
    async fn inject_fault(&mut self, fault: BrokerFault);
    async fn clear_fault(&mut self, fault: BrokerFault);
}

pub fn relay(broker: &impl TestBroker, node: &Node, extra_flags: &str) -> Process {
    start_relay(&broker.url(), node, &format!("{ROUTE} {extra_flags}"))
}

/// Waits for exactly `count` more messages on `topic`.
pub async fn receive(
    broker: &mut impl TestBroker,
    topic: &str,
    count: usize,
) -> Vec<ReceivedMessage> {
    let (started, mut all) = (Instant::now(), Vec::new());
    while all.len() < count && started.elapsed() < TEST_TIMEOUT {
        all.extend(broker.receive(topic).await);
    }
    assert_eq!(all.len(), count, "messages on `{topic}`");
    all
}

/// Starts a relay for the purpose `analytics`. `flags` must include the route and `--person`.
pub fn start_relay(broker: &str, node: &Node, flags: &str) -> Process {
    let mut command = Command::new(binary());
    command
        .args(["relay", "--purpose", "analytics", "--broker", broker])
        .args(["--metrics-listen", "127.0.0.1:0"])
        .args(flags.split_whitespace())
        .env("REFRAIN_ENDPOINT", &node.client);
    let logs = (0..).map(|index| node.data.with_file_name(format!("relay-{index}.log")));
    let log = logs.take(100).find(|path| !path.exists()).unwrap();
    Process::start(&mut command, log).unwrap()
}

fn person(number: u64) -> u64 {
    number / RUN % PEOPLE
}

fn address(person: u64) -> String {
    format!("p{person}@example.com")
}

/// Returns the key and body of a test message.
///
/// Every seventh message is large. A nearly full broker may reject a large message but accept the
/// small one after it.
pub fn message(number: u64, person: u64) -> (String, String) {
    let text = "x".repeat(if number.is_multiple_of(7) { 1_000 } else { 10 });
    (
        person.to_string(),
        json!({ "to": { "email": address(person) }, "number": number, "text": text }).to_string(),
    )
}

struct Scenario<S, N = Node> {
    broker: S,
    node: N,
    sent: u64,
    /// For each person with an opt-out, the number of the first message that the opt-out applies
    /// to.
    opted_out: BTreeMap<u64, u64>,
    arrived: BTreeSet<u64>,
    /// The `Refrain-Reason` headers of dead-lettered messages that have no message number.
    unreadable: BTreeSet<String>,
    stamp: String,
}

impl<S> Scenario<S> {
    fn opt_out(&mut self, person: u64, from: u64) {
        expect(&self.node.run(&["opt-out", "--email", &address(person), "--all"]), 0);
        self.opted_out.insert(person, from);
    }
}

impl<S: TestBroker, N> Scenario<S, N> {
    fn new(broker: S, node: N) -> Self {
        Self {
            broker,
            node,
            sent: 0,
            opted_out: BTreeMap::new(),
            arrived: BTreeSet::new(),
            unreadable: BTreeSet::new(),
            stamp: String::new(),
        }
    }

    async fn send(&mut self, count: u64) {
        self.broker
            .publish(
                (self.sent..self.sent + count)
                    .map(|number| message(number, person(number)))
                    .collect(),
            )
            .await;
        self.sent += count;
    }

    /// Waits until `count` distinct messages have arrived. Asserts that each message is on the
    /// correct topic and that each person's messages are in order.
    async fn wait_for_messages(&mut self, count: u64) {
        let started = Instant::now();
        loop {
            for topic in &TOPICS[1..] {
                for ReceivedMessage { body, headers } in self.broker.receive(topic).await {
                    assert!(
                        headers["Trace"] == "kept"
                            && !headers.values().any(|value| value == "forged"),
                        "{headers:?}"
                    );
                    let Some(number) = serde_json::from_slice::<Value>(&body)
                        .ok()
                        .and_then(|json| json["number"].as_u64())
                    else {
                        assert_eq!(*topic, "aside");
                        self.unreadable.insert(headers["Refrain-Reason"].clone());
                        continue;
                    };
                    assert_eq!(body, message(number, person(number)).1.as_bytes());
                    let opted_out_from = self.opted_out.get(&person(number));
                    let previous = (0..number).rfind(|other| person(*other) == person(number));
                    if *topic == "allowed" {
                        assert!(
                            opted_out_from.is_none_or(|from| number < *from),
                            "message {number} was forwarded despite an opt-out"
                        );
                        assert!(
                            previous.is_none_or(|previous| self.arrived.contains(&previous)),
                            "message {number} arrived out of order"
                        );
                    } else {
                        assert!(
                            opted_out_from.is_some() && headers["Refrain-Reason"] == "OPTED_OUT",
                            "message {number} was unexpectedly dead-lettered: {headers:?}"
                        );
                    }
                    if number == 0 {
                        self.stamp = headers.get("Refrain-Stamp").cloned().unwrap_or_default();
                    }
                    self.arrived.insert(number);
                }
            }
            if self.arrived.len() as u64 >= count {
                return;
            }
            assert!(
                started.elapsed() < TEST_TIMEOUT * 2,
                "timed out after receiving {} of {count} messages",
                self.arrived.len()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

pub async fn faults_cause_no_loss_reordering_or_leak<S: TestBroker>() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(broker) = S::start(dir.path()).await else {
        return;
    };
    let node = Node::start_single(&dir).await;
    let mut scenario = Scenario::new(broker, node);
    let start = |scenario: &Scenario<S>| relay(&scenario.broker, &scenario.node, "--timeout 2s");
    scenario.opt_out(3, 0);

    println!("phase: invalid messages and a single valid message");
    let both = json!({ "to": [{ "email": address(1) }, { "email": address(3) }] }).to_string();
    let bad = ["", "<xml/>", "{}", r#"{"to":{"email":"nobody"}}"#, &both];
    scenario.broker.publish(bad.map(|body| ("0".to_owned(), body.to_owned())).into()).await;
    let mut relay = start(&scenario);
    scenario.send(1).await;
    scenario.wait_for_messages(1).await;
    expect(
        &scenario.node.run(&[
            "stamp",
            "verify",
            &scenario.stamp,
            "--email",
            &address(0),
            "--purpose",
            "analytics",
        ]),
        0,
    );

    println!("phase: cluster is down, relay is killed with messages in flight");
    scenario.node.kill();
    scenario.send(2_500).await;
    relay.wait_for_log(0, NO_DECISION).await;
    scenario.wait_for_messages(1).await;
    assert_eq!(scenario.arrived.len(), 1);
    drop(relay);
    scenario.node.restart().await;
    relay = start(&scenario);
    scenario.wait_for_messages(100).await;
    println!("phase: relay is killed while forwarding");
    drop(relay);
    relay = start(&scenario);
    scenario.wait_for_messages(scenario.sent).await;

    for fault in [BrokerFault::Killed, BrokerFault::Unresponsive] {
        println!("phase: broker fault {fault:?}");
        scenario.send(1_500).await;
        // Pause the node so that the relay has messages in flight when the fault starts, regardless
        // of the relay's speed.
        let (node, log_offset) = (scenario.node.pid().unwrap(), relay.log().len());
        scenario.node.pause();
        scenario.send(100).await;
        relay.wait_for_log(log_offset, NO_DECISION).await;
        scenario.broker.inject_fault(fault).await;
        kill_process(node, Signal::CONT).unwrap();
        eventually("the relay stalls on the broker", || async {
            let is_broker_stall =
                |line: &str| line.starts_with("relay stalled") && !line.contains(NO_DECISION);
            relay.log()[log_offset..].lines().any(is_broker_stall).then_some(())
        })
        .await;
        scenario.broker.clear_fault(fault).await;
        scenario.wait_for_messages(scenario.sent).await;
    }

    println!("phase: a person opts out while the broker's disk is full");
    relay.signal(Signal::TERM);
    relay.wait_for_log(0, "forwarded,").await;
    assert!(!relay.log().contains("example.com"));
    drop(relay);
    let before = scenario.sent;
    scenario.send(500).await;
    scenario.broker.inject_fault(BrokerFault::Full).await;
    relay = start(&scenario);
    relay.wait_for_log(0, "reading").await;
    relay.wait_for_log(relay.log().find("reading").unwrap(), "relay stalled").await;
    scenario.opt_out(person(before + (PEOPLE - 1) * RUN), before);
    scenario.broker.clear_fault(BrokerFault::Full).await;
    scenario.wait_for_messages(scenario.sent).await;
    assert_eq!(
        Vec::from_iter(scenario.unreadable),
        ["IDENTIFIER_INVALID", "MESSAGE_UNREADABLE", "OPTED_OUT", "PERSON_MISSING"]
    );
}

pub async fn standby_relay_takes_over<S: TestBroker>() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(broker) = S::start(dir.path()).await else {
        return;
    };
    let mut scenario = Scenario::new(broker, Node::start_single(&dir).await);
    scenario.opt_out(3, 0);
    let first = relay(&scenario.broker, &scenario.node, "");
    scenario.send(100).await;
    scenario.wait_for_messages(100).await;
    let second = relay(&scenario.broker, &scenario.node, "");
    second.wait_for_metric("standby", 1..).await;
    assert_eq!(second.wait_for_metric("held", ..).await, 0);
    second.get("/readyz").await.unwrap();
    scenario.send(1_000).await;
    scenario.wait_for_messages(200).await;
    drop(first);
    scenario.send(100).await;
    scenario.wait_for_messages(scenario.sent).await;
}

pub async fn drop_flag_counts_and_discards_denied_messages<S: TestBroker>() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(broker) = S::start(dir.path()).await else {
        return;
    };
    let mut scenario = Scenario::new(broker, Node::start_single(&dir).await);
    scenario.opt_out(3, 0);
    let relay = relay(&scenario.broker, &scenario.node, "--drop");
    scenario.send(5 * RUN).await;
    scenario.wait_for_messages(4 * RUN).await;
    relay.signal(Signal::TERM);
    assert_eq!(relay.wait_for_log(0, "40 forwarded,").await, " 10 denied, 0 unreadable");
    assert!(!scenario.arrived.contains(&30) && scenario.broker.receive("aside").await.is_empty());
}

/// Rate-limits the relay so that the check calls for a single batch finish half a second apart. By
/// the time the last call finishes, the earlier decisions are stale, and the relay must repeat
/// those checks.
pub async fn stale_decisions_are_rechecked<S: TestBroker>() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(broker) = S::start(dir.path()).await else {
        return;
    };
    let [config, token] = ["refrain.toml", "token"].map(|name| dir.path().join(name));
    let limited =
        principal("relay", &Permission::ALL) + "[principal.limits]\nitems_per_second = 500\n";
    std::fs::write(&config, limited).unwrap();
    std::fs::write(&token, "relay").unwrap();
    std::fs::set_permissions(&token, PermissionsExt::from_mode(0o600)).unwrap();
    let (data, key) = (dir.path().join("node"), token_key(dir.path()));
    let node = Node::start(&data, &key, &["--config", config.to_str().unwrap()]).await;
    broker.publish((0..2_000).map(|number| message(number, number)).collect()).await;
    let flags = format!("--timeout 30s --token-file {}", token.display());
    let relay = relay(&broker, &node, &flags);
    relay.wait_for_metric(PASSED, 2_000..).await;
    let request = http_client().get(format!("http://{}/metrics", node.client));
    let (status, page) = fetch(request.bearer_auth("relay")).unwrap();
    assert_eq!(status, 200, "{page}");
    let counts = page.lines().filter(|line| line.starts_with("refrain_decisions_total"));
    let counts = counts.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap());
    assert!(counts.sum::<u64>() > 2_250, "{page}");
}

pub async fn gate_decides_while_cluster_is_down<S: TestBroker>() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(broker) = S::start(dir.path()).await else {
        return;
    };
    let mut gated = Gated::start(1).await;
    let flags = format!("--gate {}", gated.flags().join(" "));
    let mut scenario = Scenario::new(broker, gated.cluster.nodes.remove(0));
    expect(&scenario.node.run(&["gates", "--lease", "30s"]), 0);
    let relay = relay(&scenario.broker, &scenario.node, &flags);
    relay.wait_for_log(0, "reading").await;
    scenario.opt_out(3, 0);
    scenario.node.kill();
    scenario.send(100).await;
    scenario.wait_for_messages(100).await;
}

/// Kills the relay, the broker and the leader while messages are being forwarded.
pub async fn kills_with_three_nodes<S: TestBroker>() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(broker) = S::start(dir.path()).await else {
        return;
    };
    let mut cluster = Cluster::start(3, &[]).await;
    let endpoints: Vec<_> = cluster.nodes.iter().map(|node| &*node.client).collect();
    let flags = format!("{ROUTE} --endpoint {}", endpoints.join(","));
    let url = broker.distant_url().await;
    let mut scenario = Scenario::new(broker, ());
    let mut relay = start_relay(&url, &cluster.nodes[0], &flags);
    for (person, victim) in (0..).zip(["leader", "relay", "broker"].repeat(2)) {
        let leader = cluster.leader().await;
        expect(&cluster.nodes[leader].run(&["opt-out", "--email", &address(person), "--all"]), 0);
        scenario.opted_out.insert(person, scenario.sent);
        let before = relay.wait_for_metric(PASSED, ..).await;
        scenario.send(4_000).await;
        let passed = relay.wait_for_metric(PASSED, before + 100..).await - before;
        println!("killing the {victim} after {passed} messages");
        match victim {
            "leader" => cluster.nodes[leader].kill(),
            "relay" => {
                drop(relay);
                relay = start_relay(&url, &cluster.nodes[0], &flags);
            }
            _ => {
                scenario.broker.inject_fault(BrokerFault::Killed).await;
                relay.wait_for_metric("held", 1..).await;
                scenario.broker.clear_fault(BrokerFault::Killed).await;
            }
        }
        scenario.wait_for_messages(scenario.sent).await;
        if victim == "leader" {
            cluster.nodes[leader].restart().await;
        }
    }
}

pub async fn status_shows_lag_and_stalls<S: TestBroker>() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(broker) = S::start(dir.path()).await else {
        return;
    };
    let mut scenario = Scenario::new(broker, Node::start_single(&dir).await);
    let relay = relay(&scenario.broker, &scenario.node, "--timeout 2s");
    relay.wait_for_metric("lag_messages", 0..=0).await;
    relay.get("/readyz").await.unwrap();

    scenario.node.kill();
    scenario.send(300).await;
    relay.wait_for_metric("held", 1..).await;
    relay.wait_for_metric("lag_messages", 300..=300).await;
    assert!(relay.get("/healthz").await.unwrap_err().contains("503"));
    relay.get("/livez").await.unwrap();
    scenario.node.restart().await;
    relay.wait_for_metric("lag_messages", 0..=0).await;
    relay.wait_for_metric("held", 0..=0).await;

    println!("phase: the broker freezes while the relay is idle");
    scenario.broker.inject_fault(BrokerFault::Unresponsive).await;
    relay.wait_for_metric("held", 1..).await;
    scenario.broker.clear_fault(BrokerFault::Unresponsive).await;
    relay.wait_for_metric("held", 0..=0).await;
}

pub async fn graceful_stop_causes_no_duplicates<S: TestBroker>() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(broker) = S::start(dir.path()).await else {
        return;
    };
    let (node, url) = (Node::start_single(&dir).await, broker.distant_url().await);
    broker.publish((0..3_000).map(|number| message(number, number / 100)).collect()).await;
    let mut first = start_relay(&url, &node, ROUTE);
    first.wait_for_metric(PASSED, 100..).await;
    first.signal(Signal::TERM);
    assert_eq!(first.exit_code().await, Some(0));
    let log = first.log().replace(',', "");
    let count = log.lines().find_map(|line| line.split_once(" forwarded")).unwrap().0;
    broker.publish(vec![message(3_000, 0)]).await;
    let (second, rest) = (start_relay(&url, &node, ROUTE), 3_001 - count.parse::<u32>().unwrap());
    second.wait_for_metric(PASSED, rest..).await;
    second.wait_for_metric("lag_messages", 0..=0).await;
    assert_eq!(second.wait_for_metric(PASSED, ..).await, rest);
}
