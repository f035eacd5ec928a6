//! Relay tests against Debian's `RabbitMQ`, with dedicated ports and directories and one durable
//! queue per topic.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use futures::StreamExt as _;
use lapin::{
    BasicProperties, Channel, Connection, ConnectionProperties,
    options::{
        BasicAckOptions, BasicConsumeOptions, BasicPublishOptions, ConfirmSelectOptions,
        QueueBindOptions, QueueDeclareOptions,
    },
    types::{AMQPValue, FieldTable},
};
use rustix::process::Signal;
use test_support::{Node, eventually, expect, free_port, skip};

use crate::{
    payloads,
    process::Process,
    scenarios::{self, BrokerFault, HEADERS, ReceivedMessage, TOPICS, TestBroker},
    speed,
};

/// Returns the directory of the server's own scripts. The tests bypass Debian's wrappers on the
/// `PATH`, which switch to another user and use system-wide directories.
fn scripts_dir() -> PathBuf {
    std::env::var_os("TEST_RABBITMQ").map_or_else(|| "/usr/lib/rabbitmq/bin".into(), PathBuf::from)
}

pub struct Rabbit {
    process: Option<Process>,
    _epmd: Process,
    dir: PathBuf,
    /// The AMQP port, the distribution port that `rabbitmqctl` uses, and the `epmd` port.
    ports: [String; 3],
}

impl Rabbit {
    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(scripts_dir().join(program));
        command.env("HOME", &self.dir).current_dir(&self.dir).envs([
            ("RABBITMQ_NODENAME", "test@localhost"),
            ("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1"),
            ("RABBITMQ_NODE_PORT", &self.ports[0]),
            ("RABBITMQ_DIST_PORT", &self.ports[1]),
            ("ERL_EPMD_PORT", &self.ports[2]),
            ("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "-kernel inet_dist_use_interface {127,0,0,1}"),
        ]);
        for name in ["MNESIA_BASE", "LOG_BASE", "ENABLED_PLUGINS_FILE", "CONFIG_FILE"] {
            command.env(format!("RABBITMQ_{name}"), self.dir.join(name));
        }
        command
    }

    async fn run(&mut self) {
        let process =
            Process::start(&mut self.command("rabbitmq-server"), self.dir.join("rabbitmq.log"));
        self.process.insert(process.unwrap()).wait_for_log(0, "completed with").await;
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.ports[0])
    }

    pub async fn connect(&self) -> (Connection, Channel) {
        let url = format!("amqp://{}", self.address());
        let connection = eventually("RabbitMQ listens", || async {
            Connection::connect(&url, ConnectionProperties::default()).await.ok()
        })
        .await;
        let channel = connection.create_channel().await.unwrap();
        (connection, channel)
    }

    pub fn control(&self, arguments: &[&str]) {
        expect(&self.command("rabbitmqctl").args(arguments).output().unwrap(), 0);
    }
}

impl TestBroker for Rabbit {
    async fn start(dir: &Path) -> Option<Self> {
        fs::metadata(scripts_dir())
            .inspect_err(|_| skip("brokers", "rabbitmq-server is not installed"))
            .ok()?;
        let ports = [(); 3].map(|()| free_port().to_string());
        let epmd = Process::start(
            Command::new("epmd").args(["-address", "127.0.0.1", "-port", &ports[2]]),
            dir.join("epmd.log"),
        );
        let mut rabbit = Self { process: None, _epmd: epmd.unwrap(), dir: dir.into(), ports };
        rabbit.run().await;
        for topic in TOPICS {
            rabbit.receive(topic).await;
        }
        // `RabbitMQ` persists queue declarations lazily, so flush them before a test kills the
        // broker.
        rabbit.control(&["eval", "mnesia:sync_log()."]);
        Some(rabbit)
    }

    fn url(&self) -> String {
        format!("amqp://127.0.0.1:{}/%2f?heartbeat=3", self.ports[0])
    }

    async fn distant_url(&self) -> String {
        self.url().replace(&self.ports[0], &speed::delayed_port(&self.ports[0]).await)
    }

    async fn publish(&self, messages: Vec<(String, String)>) {
        let ((_connection, channel), mut headers) = (self.connect().await, FieldTable::default());
        for (name, value) in HEADERS {
            headers.insert(name.into(), AMQPValue::LongString(value.into()));
        }
        // The relay must strip the `CC` header. Otherwise, the default exchange would route an
        // extra copy of the message to the `allowed` queue.
        headers.insert(
            "CC".into(),
            AMQPValue::FieldArray(vec![AMQPValue::LongString("allowed".into())].into()),
        );
        channel
            .queue_bind(
                "in".into(),
                "amq.direct".into(),
                "in".into(),
                QueueBindOptions::default(),
                FieldTable::default(),
            )
            .await
            .unwrap();
        let properties = BasicProperties::default().with_headers(headers).with_delivery_mode(2);
        channel.confirm_select(ConfirmSelectOptions::default()).await.unwrap();
        let mut stored = Vec::new();
        for (_, body) in messages {
            stored.push(
                channel
                    .basic_publish(
                        "amq.direct".into(),
                        "in".into(),
                        BasicPublishOptions::default(),
                        body.as_bytes(),
                        properties.clone(),
                    )
                    .await
                    .unwrap(),
            );
        }
        for stored in stored {
            assert!(stored.await.unwrap().is_ack());
        }
    }

    async fn receive(&mut self, topic: &str) -> Vec<ReceivedMessage> {
        let ((connection, channel), mut all) = (self.connect().await, Vec::new());
        let durable = QueueDeclareOptions { durable: true, ..Default::default() };
        let queue =
            channel.queue_declare(topic.into(), durable, FieldTable::default()).await.unwrap();
        let mut deliveries = channel
            .basic_consume(
                topic.into(),
                "".into(),
                BasicConsumeOptions::default(),
                FieldTable::default(),
            )
            .await
            .unwrap();
        for _ in 0..queue.message_count() {
            let message = deliveries.next().await.unwrap().unwrap();
            message.ack(BasicAckOptions::default()).await.unwrap();
            let headers = message.properties.headers().iter().flatten();
            let headers = headers.map(|(name, value)| {
                (name.to_string(), value.as_long_string().unwrap().to_string())
            });
            all.push(ReceivedMessage { headers: headers.collect(), body: message.data });
        }
        connection.close(200, "done".into()).await.unwrap();
        all
    }

    async fn inject_fault(&mut self, fault: BrokerFault) {
        match fault {
            BrokerFault::Killed => self.process = None,
            BrokerFault::Unresponsive => self.process.as_ref().unwrap().signal(Signal::STOP),
            BrokerFault::Full => self.control(&["set_disk_free_limit", "100000GB"]),
        }
    }

    async fn clear_fault(&mut self, fault: BrokerFault) {
        match fault {
            BrokerFault::Killed => self.run().await,
            BrokerFault::Unresponsive => self.process.as_ref().unwrap().signal(Signal::CONT),
            BrokerFault::Full => self.control(&["set_disk_free_limit", "1MB"]),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_cause_no_loss_reordering_or_leak() {
    scenarios::faults_cause_no_loss_reordering_or_leak::<Rabbit>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_relay_takes_over() {
    scenarios::standby_relay_takes_over::<Rabbit>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_with_three_nodes() {
    scenarios::kills_with_three_nodes::<Rabbit>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_lag_and_stalls() {
    scenarios::status_shows_lag_and_stalls::<Rabbit>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn graceful_stop_causes_no_duplicates() {
    scenarios::graceful_stop_causes_no_duplicates::<Rabbit>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_takes_the_right_route() {
    payloads::each_message_takes_the_right_route::<Rabbit>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn misrouting_loses_nothing_and_is_reported() {
    let (_serial, dir) = (scenarios::TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(mut rabbit) = Rabbit::start(dir.path()).await else {
        return;
    };
    let (node, (_connection, channel)) = (Node::start_single(&dir).await, rabbit.connect().await);
    for (queue, exchange) in [("in", "amq.fanout"), ("allowed", "amq.topic")] {
        channel
            .queue_bind(
                queue.into(),
                exchange.into(),
                "order.*".into(),
                QueueBindOptions::default(),
                FieldTable::default(),
            )
            .await
            .unwrap();
    }
    for (number, key) in ["page.viewed", "order.paid"].repeat(200).into_iter().enumerate() {
        let body = format!(r#"{{"id":{number},"type":"{key}"}}"#);
        channel
            .basic_publish(
                "amq.fanout".into(),
                key.into(),
                BasicPublishOptions::default(),
                body.as_bytes(),
                BasicProperties::default(),
            )
            .await
            .unwrap();
    }
    let url = rabbit.url();
    let start = |route: &str| {
        scenarios::start_relay(&url, &node, &format!("--from in --person account=json:id {route}"))
    };
    for (route, cause) in [
        ("--to amq.fanout/ --drop", "in a loop"),
        ("--to missing --aside aside", "no queue is declared"),
        ("--to missing/ --aside aside", "NOT_FOUND"),
        ("--to amq.topic/ --drop", "`page.viewed`); set --aside"),
    ] {
        let relay = start(route);
        relay.wait_for_log(0, cause).await;
        relay.wait_for_metric("held", 1..).await;
    }
    let relay = start("--to amq.topic/ --aside aside");
    for (queue, key) in [("allowed", "order.paid"), ("aside", "page.viewed")] {
        for message in scenarios::receive(&mut rabbit, queue, 200).await {
            assert!(str::from_utf8(&message.body).unwrap().contains(key));
        }
    }
    assert_eq!(relay.log().matches("page.viewed").count(), 1);

    println!("phase: an application still reads the source queue");
    let _consumer = channel
        .basic_consume(
            "aside".into(),
            "".into(),
            BasicConsumeOptions::default(),
            FieldTable::default(),
        )
        .await
        .unwrap();
    let relay = scenarios::start_relay(
        &url,
        &node,
        "--from aside --to allowed --drop --person account=key",
    );
    relay.wait_for_log(0, "stalled: queue `aside` has another consumer").await;
}
