//! Tests for `--broker-config` properties that conflict with the relay's own Kafka settings.

use std::fs;

use rdkafka::Message as _;
use test_support::{Node, eventually, expect};

use crate::{
    kafka::Kafka,
    process::Process,
    scenarios::{TEST_LOCK, TestBroker as _, start_relay},
};

/// Starts a relay from the topic `in` to a new topic, `out-{number}`. `properties` is a
/// space-separated list of Kafka properties for `--broker-config`.
fn start(kafka: &Kafka, node: &Node, number: usize, properties: &str) -> Process {
    let topic = format!("out-{number}");
    let file = node.data.with_file_name(format!("{topic}.properties"));
    fs::write(&file, properties.replace(' ', "\n")).unwrap();
    kafka.cluster.create_topic(&topic, 1, 1).unwrap();
    let flags = format!(
        "--from in --to {topic} --drop --person account=key --broker-config {}",
        file.display()
    );
    start_relay(&kafka.url(), node, &flags)
}

#[tokio::test(flavor = "multi_thread")]
async fn user_properties_override_conflicting_defaults() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let kafka = Kafka::start(dir.path()).await.unwrap();
    let node = Node::start_single(&dir).await;
    kafka.publish(vec![("4712".into(), "body".into())]).await;
    let cases = [
        "group.protocol=consumer",
        "max.poll.interval.ms=9000",
        "fetch.max.bytes=2000000 receive.message.max.bytes=3000000",
        "linger.ms=2000",
        "queue.buffering.max.ms=2000 delivery.timeout.ms=10000",
        "enable.partition.eof=true",
        "acks=all request.required.acks=-1 message.send.max.retries=0",
    ];
    let relays: Vec<Process> = (cases.iter().enumerate())
        .map(|(number, properties)| start(&kafka, &node, number, properties))
        .collect();
    for (number, relay) in relays.iter().enumerate() {
        let started = || async { Some(relay.log()).filter(|log| log.matches('\n').count() > 1) };
        let log = eventually("the relay starts", started).await;
        assert!(log.contains("reading"), "{}: {log}", cases[number]);
        let records = kafka.read(&format!("out-{number}"), 1).await;
        assert_eq!(records[0].payload(), Some(&b"body"[..]));
    }
    for (relay, properties) in relays.iter().zip(cases) {
        assert!(!relay.log().contains("relay stalled"), "{properties}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_properties_are_rejected_at_startup() {
    const TIMEOUT_TOO_SHORT: &str = "must be greater than `linger.ms`";
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let kafka = Kafka::start(dir.path()).await.unwrap();
    let node = Node::start_single(&dir).await;
    let cases = [
        // In the first three cases, the file sets a timeout that is shorter than the linger time.
        // The resulting error proves that the relay applied both settings.
        ("delivery.timeout.ms=100 queue.buffering.max.ms=200", TIMEOUT_TOO_SHORT),
        ("topic.message.timeout.ms=100 linger.ms=200", TIMEOUT_TOO_SHORT),
        ("message.timeout.ms=900 topic.delivery.timeout.ms=100 linger.ms=200", TIMEOUT_TOO_SHORT),
        ("group.protocol=consumer session.timeout.ms=9000", "is not supported"),
        ("transactional.id=relay", "`transactional.id` requires"),
        ("topic.request.required.acks=1", "remove line 1"),
        ("linger.ms=1 message.send.max.retries=5", "remove line 2"),
        ("delivery.report.only.error=true", "remove line 1"),
    ];
    for (number, (properties, error)) in cases.into_iter().enumerate() {
        let mut relay = start(&kafka, &node, number, properties);
        assert_eq!(relay.exit_code().await, Some(64), "{properties}");
        assert!(relay.log().contains(error), "{properties}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/run full relay"]
async fn long_delivery_timeout_does_not_forward_on_stale_decision() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let kafka = Kafka::start(dir.path()).await.unwrap();
    let node = Node::start_single(&dir).await;
    let relay = start(&kafka, &node, 0, "message.timeout.ms=300000");
    kafka.cluster.partition_leader("out-0", 0, None).unwrap();
    kafka.publish(vec![("4711".into(), "stale".into())]).await;
    relay.wait_for_log(0, "timed out waiting for the broker").await;
    expect(&node.run(&["opt-out", "--id", "account:4711", "--all"]), 0);
    kafka.cluster.partition_leader("out-0", 0, Some(1)).unwrap();
    kafka.publish(vec![("4712".into(), "fresh".into())]).await;
    let records = kafka.read("out-0", 1).await;
    assert_eq!(records[0].payload(), Some(&b"fresh"[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_error_names_its_cause() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let kafka = Kafka::start(dir.path()).await.unwrap();
    let node = Node::start_single(&dir).await;
    let sasl = "security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN sasl.username=relay \
                sasl.password=hunter2";
    let tls = start(&kafka, &node, 0, "security.protocol=SSL");
    for (relay, cause) in [(tls, "ssl://"), (start(&kafka, &node, 1, sasl), "SASL")] {
        let line = relay.wait_for_log(0, "relay stalled").await;
        assert!(line.contains(cause) && !line.contains("hunter2"), "{line}");
    }
}
