//! Relay tests against a real `nats-server`, with one file-backed stream per topic.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
};

use async_nats::{
    HeaderMap,
    jetstream::{
        self,
        stream::{Config, DiscardPolicy},
    },
};
use rustix::process::Signal;
use test_support::{Node, TEST_TIMEOUT, binary, eventually, expect, free_port, skip};

use crate::{
    payloads,
    process::Process,
    scenarios::{self, BrokerFault, HEADERS, ReceivedMessage, TOPICS, TestBroker},
    speed,
};

const USERS: &str = r#"authorization { users = [
    { user: me, password: "a/b" }
    { user: noack, password: "a/b", permissions: { publish: { deny: "$JS.ACK.>" } } }
] }
"#;

pub struct Nats {
    process: Option<Process>,
    dir: PathBuf,
    port: String,
    last_sequences: BTreeMap<String, u64>,
}

impl Nats {
    async fn run(&mut self) -> Option<()> {
        let mut command = Command::new("nats-server");
        command.args(["-js", "-a", "127.0.0.1", "-p", &self.port, "-sd"]).arg(&self.dir);
        let config = self.dir.join("nats.conf");
        let extra = std::fs::read_to_string(self.dir.join("extra.conf")).unwrap_or_default();
        std::fs::write(&config, extra + USERS).unwrap();
        command.arg("-c").arg(config);
        let started = Process::start(&mut command, self.dir.join("nats.log"));
        let process =
            started.inspect_err(|_| skip("brokers", "nats-server is not installed")).ok()?;
        self.process.insert(process).wait_for_log(0, "Server is ready").await;
        Some(())
    }

    async fn connect(&self) -> jetstream::Context {
        let options = async_nats::ConnectOptions::with_user_and_password("me".into(), "a/b".into());
        jetstream::new(options.connect(format!("127.0.0.1:{}", self.port)).await.unwrap())
    }

    async fn limit(&self, topic: &str, max_bytes: i64) {
        let config = Config {
            name: topic.into(),
            max_bytes,
            discard: DiscardPolicy::New,
            ..Default::default()
        };
        self.connect().await.create_or_update_stream(config).await.unwrap();
    }
}

impl TestBroker for Nats {
    async fn start(dir: &Path) -> Option<Self> {
        let mut nats = Self {
            process: None,
            dir: dir.into(),
            port: free_port().to_string(),
            last_sequences: BTreeMap::new(),
        };
        nats.run().await?;
        for topic in TOPICS {
            nats.limit(topic, -1).await;
        }
        Some(nats)
    }

    fn url(&self) -> String {
        format!("nats://me:a%2Fb@127.0.0.1:{}", self.port)
    }

    async fn distant_url(&self) -> String {
        self.url().replace(&self.port, &speed::delayed_port(&self.port).await)
    }

    async fn publish(&self, messages: Vec<(String, String)>) {
        let (context, mut headers) = (self.connect().await, HeaderMap::new());
        for (name, value) in HEADERS.into_iter().chain([("Nats-Expected-Stream", "in")]) {
            headers.insert(name, value);
        }
        for chunk in messages.chunks(1_000) {
            let mut stored = Vec::new();
            for (_, body) in chunk {
                stored.push(
                    context
                        .publish_with_headers("in", headers.clone(), body.clone().into())
                        .await
                        .unwrap(),
                );
            }
            for stored in stored {
                stored.await.unwrap();
            }
        }
    }

    async fn receive(&mut self, topic: &str) -> Vec<ReceivedMessage> {
        let stream = self.connect().await.get_stream(topic).await.unwrap();
        let (last, mut all) = (stream.cached_info().state.last_sequence, Vec::new());
        for sequence in self.last_sequences.insert(topic.into(), last).unwrap_or(0) + 1..=last {
            let message = stream.get_raw_message(sequence).await.unwrap();
            let headers = message
                .headers
                .iter()
                .map(|(name, values)| (name.to_string(), values[0].to_string()));
            all.push(ReceivedMessage { headers: headers.collect(), body: message.payload.into() });
        }
        all
    }

    async fn inject_fault(&mut self, fault: BrokerFault) {
        match fault {
            BrokerFault::Killed => self.process = None,
            BrokerFault::Unresponsive => self.process.as_ref().unwrap().signal(Signal::STOP),
            BrokerFault::Full => {
                let used = self
                    .connect()
                    .await
                    .get_stream("allowed")
                    .await
                    .unwrap()
                    .cached_info()
                    .state
                    .bytes;
                self.limit("allowed", i64::try_from(used).unwrap() + 10_000).await;
            }
        }
    }

    async fn clear_fault(&mut self, fault: BrokerFault) {
        match fault {
            BrokerFault::Killed => self.run().await.unwrap(),
            BrokerFault::Unresponsive => self.process.as_ref().unwrap().signal(Signal::CONT),
            BrokerFault::Full => self.limit("allowed", -1).await,
        }
    }
}

#[tokio::test]
async fn shop_demo_opt_out_stops_proxy_queue_and_job() {
    let _serial = scenarios::TEST_LOCK.lock().await;
    if ["nginx", "nats-server"]
        .iter()
        .any(|program| Command::new(program).arg("-v").output().is_err())
    {
        return skip("brokers", "nginx or nats-server is not installed");
    }
    let output = expect(&Command::new(binary()).args(["demo", "--shop"]).output().unwrap(), 0);
    assert!(output.contains("Ada's running job stops"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_cause_no_loss_reordering_or_leak() {
    scenarios::faults_cause_no_loss_reordering_or_leak::<Nats>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gate_decides_while_cluster_is_down() {
    scenarios::gate_decides_while_cluster_is_down::<Nats>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stamp_is_omitted_if_message_would_exceed_limit() {
    let (_serial, dir) = (scenarios::TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(nats) = Nats::start(dir.path()).await else {
        return;
    };
    let (node, client) = (Node::start_single(&dir).await, nats.connect().await.client());
    let (_relay, mut allowed) =
        (scenarios::relay(&nats, &node, ""), client.subscribe("allowed").await.unwrap());
    let mut body = br#"{"to":{"email":"ada@example.com"}}"#.to_vec();
    body.resize(client.max_payload(), b' ');
    client.publish("in", body.clone().into()).await.unwrap();
    assert!(
        tokio::time::timeout(TEST_TIMEOUT, futures::StreamExt::next(&mut allowed))
            .await
            .unwrap()
            .unwrap()
            .payload
            == body
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_relay_takes_over() {
    scenarios::standby_relay_takes_over::<Nats>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drop_flag_counts_and_discards_denied_messages() {
    scenarios::drop_flag_counts_and_discards_denied_messages::<Nats>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_decisions_are_rechecked() {
    scenarios::stale_decisions_are_rechecked::<Nats>().await;
}

/// Covers two NATS limits. The server disconnects a client that has 64 MiB of pending data. It also
/// never delivers a message that is larger than the byte limit of the consumer's pull request.
#[tokio::test(flavor = "multi_thread")]
async fn large_message_backlog_drains_without_disconnect() {
    let (_serial, dir) = (scenarios::TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    std::fs::write(dir.path().join("extra.conf"), "max_payload: 64MB\n").unwrap();
    let Some(nats) = Nats::start(dir.path()).await else {
        return;
    };
    let (node, context) = (Node::start_single(&dir).await, nats.connect().await);
    let mut sizes = vec![100 << 10; 1_200];
    sizes[600] = 20 << 20;
    for (number, size) in sizes.iter().enumerate() {
        let mut headers = HeaderMap::new();
        headers.insert("Account", number.to_string());
        let sent = context.publish_with_headers("in", headers, vec![0; *size].into());
        sent.await.unwrap().await.unwrap();
    }
    let flags = "--from in --to allowed --aside aside --person account=header:Account";
    let _relay = scenarios::start_relay(&nats.url(), &node, flags);
    let allowed = context.get_stream("allowed").await.unwrap();
    let server = nats.process.as_ref().unwrap();
    eventually("the backlog drains", || async {
        assert!(!server.log().contains("Slow Consumer"));
        let stored = allowed.get_info().await.unwrap().state.messages;
        (stored >= sizes.len() as u64).then_some(())
    })
    .await;
    let largest = allowed.get_raw_message(601).await.unwrap();
    assert_eq!(largest.payload.len(), sizes[600]);
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_with_three_nodes() {
    scenarios::kills_with_three_nodes::<Nats>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_lag_and_stalls() {
    scenarios::status_shows_lag_and_stalls::<Nats>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn graceful_stop_causes_no_duplicates() {
    scenarios::graceful_stop_causes_no_duplicates::<Nats>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_takes_the_right_route() {
    payloads::each_message_takes_the_right_route::<Nats>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_messages_do_not_stop_the_rest() {
    let (_serial, dir) = (scenarios::TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(mut nats) = Nats::start(dir.path()).await else {
        return;
    };
    let (node, context) = (Node::start_single(&dir).await, nats.connect().await);
    for (name, subject, max_message_size) in
        [("events", "events.>", -1), ("orders", "out.order", 1_000)]
    {
        let config = Config {
            name: name.into(),
            subjects: vec![subject.into()],
            max_message_size,
            ..Default::default()
        };
        context.create_stream(config).await.unwrap();
    }
    for (kind, size) in [("page", 10), ("order", 2_000), ("order", 990), ("order", 10)] {
        let body = format!("{:size$}", r#"{"id":1}"#);
        context.publish(format!("events.{kind}"), body.into()).await.unwrap().await.unwrap();
    }
    let flags = "--from events.> --to out.> --aside aside --person account=json:id";
    let relay = scenarios::start_relay(&nats.url(), &node, flags);
    let orders = scenarios::receive(&mut nats, "orders", 2).await;
    assert!(orders[0].headers.is_empty() && orders[1].headers.contains_key("Refrain-Stamp"));
    let aside = scenarios::receive(&mut nats, "aside", 2).await;
    assert_eq!(aside[0].headers["Refrain-Reason"], "UNROUTABLE");
    assert_eq!(aside[0].headers["Refrain-Routing-Key"], "events.page");
    assert_eq!(aside[1].headers["Refrain-Reason"], "MESSAGE_TOO_LARGE");
    assert!(relay.log().contains("events.page") && !relay.log().contains("stalled"));
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_consumer_is_a_stall() {
    let (_serial, dir) = (scenarios::TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(nats) = Nats::start(dir.path()).await else {
        return;
    };
    let (node, context) = (Node::start_single(&dir).await, nats.connect().await);
    let relay = scenarios::relay(&nats, &node, "--name relay");
    relay.wait_for_log(0, "reading").await;
    let until = serde_json::json!({ "pause_until": "2200-01-01T00:00:00Z" });
    let reply: serde_json::Value =
        context.request("CONSUMER.PAUSE.in.relay", &until).await.unwrap();
    assert_eq!(reply["paused"], true);
    nats.publish(vec![scenarios::message(0, 0)]).await;
    relay.wait_for_metric("held", 1..).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_permission_to_acknowledge_is_a_stall() {
    let (_serial, dir) = (scenarios::TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(nats) = Nats::start(dir.path()).await else {
        return;
    };
    nats.publish(vec![scenarios::message(0, 0)]).await;
    let (node, url) = (Node::start_single(&dir).await, nats.url().replace("me:", "noack:"));
    let relay = scenarios::start_relay(&url, &node, scenarios::ROUTE);
    relay.wait_for_log(0, "is new, so it starts with the 1 ").await;
    let cause = relay.wait_for_log(0, "stalled: cannot acknowledge").await;
    assert!(cause.contains("Permissions Violation"), "{cause}");
    relay.wait_for_metric(scenarios::PASSED, 2..).await;
    assert!(!relay.log().contains("resumed"));
}
