//! Tests for Kafka's committed offsets: gaps, rejected commits and the first position.

use std::fs;

use rdkafka::{
    Message as _,
    producer::{FutureProducer, FutureRecord},
    types::{
        RDKafkaApiKey::OffsetCommit,
        RDKafkaRespErr::RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED as FORBIDDEN,
    },
};
use rustix::process::Signal;
use tempfile::TempDir;
use test_support::{Node, TEST_TIMEOUT};

use crate::{
    kafka::Kafka,
    process::Process,
    scenarios::{TEST_LOCK, TestBroker as _, start_relay},
};

/// Starts a cluster whose topics `source` and `out` have one partition.
async fn start(dir: &TempDir) -> (Kafka, Node) {
    let kafka = Kafka::start(dir.path()).await.unwrap();
    for topic in ["source", "out"] {
        kafka.cluster.create_topic(topic, 1, 1).unwrap();
    }
    (kafka, Node::start_single(dir).await)
}

fn relay(kafka: &Kafka, node: &Node, properties: &str) -> Process {
    let file = node.data.with_file_name("kafka.properties");
    fs::write(&file, properties).unwrap();
    let flags = "--from source --to out --drop --name relay --person account=key --broker-config";
    start_relay(&kafka.url(), node, &format!("{flags} {}", file.display()))
}

/// Stops a relay as soon as it has connected, before it is assigned a partition.
async fn start_and_stop(kafka: &Kafka, node: &Node, properties: &str) {
    let mut relay = relay(kafka, node, properties);
    relay.wait_for_log(0, "reading").await;
    relay.signal(Signal::TERM);
    assert_eq!(relay.exit_code().await, Some(0));
}

async fn publish(kafka: &Kafka, body: &str) {
    let producer: FutureProducer = kafka.config().create().unwrap();
    let record = FutureRecord::to("source").key("4712").payload(body);
    producer.send(record, TEST_TIMEOUT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_unread_messages_are_reported() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let (kafka, node) = start(&dir).await;
    start_and_stop(&kafka, &node, "").await;
    for _ in 0..8 {
        publish(&kafka, &"x".repeat(900_000)).await;
    }
    let relay = relay(&kafka, &node, "auto.offset.reset=latest");
    relay.wait_for_log(0, "unread messages may be lost").await;
    relay.wait_for_metric(r#"offset_errors_total{kind="gap"}"#, 1..=1).await;
    // The remaining messages are not skipped.
    kafka.read("out", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_commits_are_reported() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let (kafka, node) = start(&dir).await;
    kafka.cluster.request_errors(OffsetCommit, &[FORBIDDEN; 1_000]);
    publish(&kafka, "body").await;
    let relay = relay(&kafka, &node, "");
    let cause = relay.wait_for_log(0, "rejects the relay's offset commits").await;
    assert!(cause.contains("authorization"), "{cause}");
    relay.wait_for_metric(r#"offset_errors_total{kind="commit"}"#, 3..).await;
    kafka.cluster.clear_request_errors(OffsetCommit);
    relay.wait_for_log(0, "offset commits succeed again").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_before_the_first_message_skips_nothing() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let (kafka, node) = start(&dir).await;
    publish(&kafka, "before the first start").await;
    start_and_stop(&kafka, &node, "auto.offset.reset=latest").await;
    publish(&kafka, "while stopped").await;
    let second = relay(&kafka, &node, "auto.offset.reset=latest");
    assert_eq!(kafka.read("out", 1).await[0].payload(), Some(&b"while stopped"[..]));
    assert!(!second.log().contains("warning"), "{}", second.log());
}
