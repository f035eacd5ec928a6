//! Tests with quorum queues, streams and single-active-consumer queues as the source, sharing one
//! `RabbitMQ` server.

use std::{
    collections::BTreeSet,
    ops::Range,
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

use futures::{FutureExt as _, StreamExt as _, future::join_all};
use lapin::{
    BasicProperties, Channel, Consumer,
    options::{
        BasicConsumeOptions, BasicPublishOptions, ConfirmSelectOptions, QueueDeclareOptions,
    },
    types::{AMQPValue, FieldTable},
};
use serde_json::{Value, json};
use test_support::{Node, TEST_TIMEOUT, eventually};
use tokio::{
    io::{self, AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::timeout,
};

use crate::{
    process::Process,
    rabbitmq::Rabbit,
    scenarios::{TEST_LOCK, TestBroker as _, start_relay},
};

/// Forwards connections to the broker, with a connection limit and a way to delay `queue.declare`.
struct Proxy {
    url: String,
    connections: Semaphore,
    refused: AtomicUsize,
    /// The proxy delays `queue.declare` requests until this many have arrived.
    simultaneous: usize,
    declares: AtomicUsize,
}

impl Proxy {
    async fn start(rabbit: &Rabbit, connections: usize, simultaneous: usize) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Arc::new(Self {
            url: format!("amqp://{}", listener.local_addr().unwrap()),
            connections: Semaphore::new(connections),
            refused: AtomicUsize::new(0),
            simultaneous,
            declares: AtomicUsize::new(0),
        });
        let (shared, broker) = (Arc::clone(&proxy), rabbit.address());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&shared).forward(client, broker.clone()));
            }
        });
        proxy
    }

    async fn forward(self: Arc<Self>, mut client: TcpStream, broker: String) -> io::Result<()> {
        const QUEUE_DECLARE: [u8; 4] = [0, 50, 0, 10];
        let Ok(_permit) = self.connections.try_acquire() else {
            self.refused.fetch_add(1, SeqCst);
            return Ok(());
        };
        let mut broker = TcpStream::connect(broker).await?;
        client.set_nodelay(true)?;
        broker.set_nodelay(true)?;
        let (mut from_client, mut to_client) = client.split();
        let (mut from_broker, mut to_broker) = broker.split();
        let requests = async {
            let mut buffer = vec![0; 1 << 16];
            while let length @ 1.. = from_client.read(&mut buffer).await? {
                let bytes = &buffer[..length];
                if bytes.windows(4).any(|method| method == QUEUE_DECLARE) {
                    self.declares.fetch_add(1, SeqCst);
                    eventually("every relay sends queue.declare", || async {
                        (self.declares.load(SeqCst) >= self.simultaneous).then_some(())
                    })
                    .await;
                }
                to_broker.write_all(bytes).await?;
            }
            Ok(())
        };
        tokio::select! {
            result = requests => result,
            result = io::copy(&mut from_broker, &mut to_client) => result.map(drop),
        }
    }
}

struct Harness {
    rabbit: Rabbit,
    node: Node,
    channel: Channel,
}

impl Harness {
    async fn declare(&self, queue: &str, arguments: Value) {
        let mut table = FieldTable::default();
        for (name, value) in arguments.as_object().unwrap() {
            let value = match value {
                Value::String(text) => AMQPValue::LongString(text.as_str().into()),
                Value::Bool(flag) => AMQPValue::Boolean(*flag),
                number => AMQPValue::LongLongInt(number.as_i64().unwrap()),
            };
            table.insert(name.as_str().into(), value);
        }
        let durable = QueueDeclareOptions { durable: true, ..Default::default() };
        let declared = self.channel.queue_declare(queue.into(), durable, table);
        declared.await.unwrap();
    }

    /// Declares a source queue with `arguments`, and a classic destination queue called
    /// `{name}.out`. Returns a consumer of the destination queue.
    async fn route(&self, name: &str, arguments: Value) -> Consumer {
        let destination = format!("{name}.out");
        self.declare(name, arguments).await;
        self.declare(&destination, json!({})).await;
        consume(&self.channel, &destination, true).await
    }

    /// Publishes numbered messages. They all concern the same person, so the relay must preserve
    /// their order.
    async fn publish(&self, queue: &str, numbers: Range<u64>) {
        let stored = numbers.map(async |number| {
            let body = json!({ "account": 4712, "number": number }).to_string();
            let sent = self.channel.basic_publish(
                "".into(),
                queue.into(),
                BasicPublishOptions::default(),
                body.as_bytes(),
                BasicProperties::default(),
            );
            assert!(sent.await.unwrap().await.unwrap().is_ack());
        });
        futures::stream::iter(stored).for_each(|stored| stored).await;
    }

    fn relay(&self, url: &str, name: &str) -> Process {
        let flags = format!("--from {name} --to {name}.out --drop --person account=json:account");
        start_relay(url, &self.node, &flags)
    }
}

async fn consume(channel: &Channel, queue: &str, no_ack: bool) -> Consumer {
    let options = BasicConsumeOptions { no_ack, ..Default::default() };
    let consumer = channel.basic_consume(queue.into(), "".into(), options, FieldTable::default());
    consumer.await.unwrap()
}

async fn next_number(consumer: &mut Consumer) -> u64 {
    let next = timeout(TEST_TIMEOUT, consumer.next()).await;
    let message = next.expect("a message is missing").unwrap().unwrap();
    let body: Value = serde_json::from_slice(&message.data).unwrap();
    body["number"].as_u64().unwrap()
}

/// Asserts that `numbers` arrive in order. Duplicates of earlier messages are skipped.
async fn expect_in_order(consumer: &mut Consumer, mut numbers: Range<u64>) {
    while !numbers.is_empty() {
        let number = next_number(consumer).await;
        assert!(number <= numbers.start, "{number} precedes {numbers:?}");
        numbers.start = numbers.start.max(number + 1);
    }
}

async fn refused_second_connection_costs_no_delivery(harness: &Harness) {
    let arguments = json!({ "x-queue-type": "quorum", "x-delivery-limit": 1 });
    let mut out = harness.route("refused", arguments).await;
    harness.publish("refused", 0..20).await;
    let proxy = Proxy::start(&harness.rabbit, 1, 1).await;
    let started = Instant::now();
    let _relay = harness.relay(&proxy.url, "refused");
    eventually("four connections are refused", || async {
        (proxy.refused.load(SeqCst) >= 4).then_some(())
    })
    .await;
    let elapsed = started.elapsed();
    proxy.connections.add_permits(10);
    expect_in_order(&mut out, 0..20).await;
    assert!(elapsed >= Duration::from_millis(500 + 1_000 + 2_000), "no backoff");
}

async fn crash_loop_stays_within_the_delivery_limit(harness: &Harness) {
    let source = json!({ "x-queue-type": "quorum", "x-delivery-limit": 3 });
    let destination = json!({ "x-max-length": 5, "x-overflow": "reject-publish" });
    harness.declare("crashes", source).await;
    harness.declare("crashes.out", destination).await;
    harness.publish("crashes", 0..20).await;
    // Simulate an earlier consumer that failed before acknowledging any of the messages.
    let (connection, channel) = harness.rabbit.connect().await;
    let mut earlier = consume(&channel, "crashes", false).await;
    expect_in_order(&mut earlier, 0..20).await;
    connection.close(200, "done".into()).await.unwrap();
    // Kill the relay three times. Each time, the relay has filled the destination queue and has not
    // yet acknowledged the next source message.
    let mut arrived = Vec::new();
    for _ in 0..3 {
        let relay = harness.relay(&harness.rabbit.url(), "crashes");
        relay.wait_for_log(0, "the destination queue may be full").await;
        drop(relay);
        let (connection, channel) = harness.rabbit.connect().await;
        let mut out = consume(&channel, "crashes.out", true).await;
        for _ in 0..5 {
            arrived.push(next_number(&mut out).await);
        }
        connection.close(200, "done".into()).await.unwrap();
    }
    // The messages must still be in order after the first two consumer failures. After all four
    // failures, no message may be lost.
    assert_eq!(arrived[..10], (0..10).collect::<Vec<_>>());
    let mut missing: BTreeSet<u64> = (0..20).filter(|number| !arrived.contains(number)).collect();
    let mut out = consume(&harness.channel, "crashes.out", true).await;
    let _relay = harness.relay(&harness.rabbit.url(), "crashes");
    while !missing.is_empty() {
        missing.remove(&next_number(&mut out).await);
    }
}

async fn prefetch_grows_after_a_first_delivery(harness: &Harness) {
    let destination = json!({ "x-max-length": 1, "x-overflow": "reject-publish" });
    harness.declare("grows", json!({ "x-queue-type": "quorum" })).await;
    harness.declare("grows.out", destination).await;
    harness.publish("grows", 0..20).await;
    let relay = harness.relay(&harness.rabbit.url(), "grows");
    relay.wait_for_log(0, "the destination queue may be full").await;
    let passive = QueueDeclareOptions { passive: true, ..Default::default() };
    eventually("the relay prefetches the whole queue", || async {
        let queue = harness.channel.queue_declare("grows".into(), passive, FieldTable::default());
        (queue.await.unwrap().message_count() == 0).then_some(())
    })
    .await;
    // Requeued messages keep their order.
    drop(relay);
    let mut out = consume(&harness.channel, "grows.out", true).await;
    let _relay = harness.relay(&harness.rabbit.url(), "grows");
    expect_in_order(&mut out, 0..20).await;
}

async fn stream_is_rejected(harness: &Harness) {
    harness.route("stream", json!({ "x-queue-type": "stream" })).await;
    let mut relay = harness.relay(&harness.rabbit.url(), "stream");
    assert_eq!(relay.exit_code().await, Some(64));
    assert!(relay.log().contains("`stream` is a RabbitMQ stream"));
}

async fn one_of_two_simultaneous_relays_reads(harness: &Harness, name: &str, arguments: Value) {
    let mut out = harness.route(name, arguments).await;
    let proxy = Proxy::start(&harness.rabbit, 100, 2).await;
    let mut relays = Vec::from([(); 2].map(|()| harness.relay(&proxy.url, name)));
    let reads = |relay: &Process| relay.log().contains(&format!("reading `{name}`"));
    let active = eventually("one relay reads and the other waits", || async {
        let active = relays.iter().position(reads)?;
        let standby = &relays[1 - active];
        assert!(!reads(standby), "both relays read");
        standby.log().contains("on standby").then_some(active)
    })
    .await;
    harness.publish(name, 0..30).await;
    expect_in_order(&mut out, 0..10).await;
    relays.remove(active);
    harness.publish(name, 30..40).await;
    expect_in_order(&mut out, 10..40).await;
}

async fn later_consumer_is_reported(harness: &Harness) {
    let _out = harness.route("shared", json!({ "x-queue-type": "quorum" })).await;
    let relay = harness.relay(&harness.rabbit.url(), "shared");
    relay.wait_for_log(0, "reading").await;
    let _application = consume(&harness.channel, "shared", true).await;
    relay.wait_for_log(0, "has another consumer").await;
}

async fn dead_letter_does_not_expire(harness: &Harness) {
    let mut out = harness.route("ttl", json!({})).await;
    let properties = BasicProperties::default().with_expiration("600000".into());
    harness
        .channel
        .basic_publish("".into(), "ttl".into(), BasicPublishOptions::default(), b"{}", properties)
        .await
        .unwrap();
    let flags = "--from ttl --to allowed --aside ttl.out --person account=json:id";
    let _relay = start_relay(&harness.rabbit.url(), &harness.node, flags);
    let letter = timeout(TEST_TIMEOUT, out.next()).await.unwrap().unwrap().unwrap();
    assert!(letter.properties.expiration().is_none());
}

async fn missing_lock_permission_is_reported(harness: &Harness) {
    let mut out = harness.route("restricted", json!({ "x-queue-type": "quorum" })).await;
    harness.publish("restricted", 0..5).await;
    let relay = harness.relay(&harness.rabbit.url(), "restricted");
    expect_in_order(&mut out, 0..5).await;
    assert!(relay.log().contains("configure permission"));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_queue_type_is_relayed_in_order_or_rejected() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let Some(rabbit) = Rabbit::start(dir.path()).await else {
        return;
    };
    let configure = "^(?!refrain.lock.restricted)";
    rabbit.control(&["set_permissions", "guest", configure, ".*", ".*"]);
    let (_connection, channel) = rabbit.connect().await;
    let confirms = channel.confirm_select(ConfirmSelectOptions::default());
    confirms.await.unwrap();
    let harness = &Harness { rabbit, node: Node::start_single(&dir).await, channel };
    let two_relays = |name, kind: &str, single_active: bool| {
        let arguments = json!({ "x-queue-type": kind, "x-single-active-consumer": single_active });
        (name, one_of_two_simultaneous_relays_reads(harness, name, arguments).boxed_local())
    };
    let scenarios = [
        ("refused", refused_second_connection_costs_no_delivery(harness).boxed_local()),
        ("crashes", crash_loop_stays_within_the_delivery_limit(harness).boxed_local()),
        ("grows", prefetch_grows_after_a_first_delivery(harness).boxed_local()),
        ("stream", stream_is_rejected(harness).boxed_local()),
        ("restricted", missing_lock_permission_is_reported(harness).boxed_local()),
        ("shared", later_consumer_is_reported(harness).boxed_local()),
        ("ttl", dead_letter_does_not_expire(harness).boxed_local()),
        two_relays("quorum", "quorum", false),
        two_relays("single-quorum", "quorum", true),
        two_relays("single-classic", "classic", true),
    ];
    let results = scenarios.map(async |(name, scenario)| {
        let result = AssertUnwindSafe(scenario).catch_unwind().await;
        result.is_err().then_some(name)
    });
    let failed: Vec<&str> = join_all(results).await.into_iter().flatten().collect();
    assert!(failed.is_empty(), "failed scenarios: {failed:?}");
}
