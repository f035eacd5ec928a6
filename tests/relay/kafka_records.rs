//! Kafka records with structured keys, and tombstones.

use rdkafka::{
    Message as _,
    message::{Header, Headers as _, OwnedHeaders, OwnedMessage},
    producer::{FutureProducer, FutureRecord},
};
use rustix::process::Signal;
use tempfile::TempDir;
use test_support::{Node, expect};

use crate::{
    kafka::Kafka,
    scenarios::{TEST_LOCK, TestBroker as _, start_relay},
};

const ROUTE: &str = "--from source --to passed --aside rejected";
const UNREADABLE: &str = "MESSAGE_UNREADABLE";

/// A key and a payload.
type Record<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// Starts a broker with `records` in the topic `source`, and a node on which account 4711 has opted
/// out.
async fn start(dir: &TempDir, records: &[Record<'_>]) -> (Kafka, Node) {
    let kafka = Kafka::start(dir.path()).await.unwrap();
    for topic in ["source", "passed", "rejected"] {
        kafka.cluster.create_topic(topic, 1, 1).unwrap();
    }
    let producer: FutureProducer = kafka.config().create().unwrap();
    for &(key, payload) in records {
        let headers = OwnedHeaders::new().insert(Header { key: "Name", value: Some("Ada") });
        let record = FutureRecord { key, payload, ..FutureRecord::to("source").headers(headers) };
        let stored = producer.send_result(record).unwrap();
        stored.await.unwrap().unwrap();
    }
    let node = Node::start_single(dir).await;
    expect(&node.run(&["opt-out", "--id", "account:4711", "--all"]), 0);
    (kafka, node)
}

fn reason(record: &OwnedMessage) -> &str {
    let mut headers = record.headers().unwrap().iter();
    let header = headers.find(|header| header.key == "Refrain-Reason");
    str::from_utf8(header.unwrap().value.unwrap()).unwrap()
}

/// Asserts that each `rejected` key is dead-lettered with the given reason, and that only the
/// `allowed` keys are forwarded.
async fn assert_routing(selectors: &str, rejected: &[(&[u8], &str)], allowed: &[&[u8]]) {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let keys = rejected.iter().map(|(key, _)| key).chain(allowed);
    let records: Vec<Record> = keys.map(|key| (Some(*key), Some(&b"{}"[..]))).collect();
    let (kafka, node) = start(&dir, &records).await;
    let mut relay = start_relay(&kafka.url(), &node, &format!("{ROUTE} {selectors}"));
    relay.wait_for_log(0, "reading").await;
    for (record, key) in kafka.read("passed", allowed.len()).await.iter().zip(allowed) {
        assert_eq!(record.key(), Some(*key));
    }
    let dead_letters = kafka.read("rejected", rejected.len()).await;
    for (record, expected) in dead_letters.iter().zip(rejected) {
        assert_eq!((record.key().unwrap(), reason(record)), *expected);
    }
    relay.signal(Signal::TERM);
    assert_eq!(relay.exit_code().await, Some(0));
    assert!(!relay.log().contains("=4711"));
}

#[tokio::test(flavor = "multi_thread")]
async fn structured_key_without_path_is_unreadable() {
    assert_routing(
        "--person account=key",
        &[
            (b"4711", "OPTED_OUT"),
            (br#""4711""#, UNREADABLE),
            (br#"{"id":4711}"#, UNREADABLE),
            (b"Struct{id=4711}", UNREADABLE),
            (br#"{"schema":{"type":"int32"},"payload":4711}"#, UNREADABLE),
            // Two binary keys: an Avro value with Schema Registry framing, and a big-endian
            // integer.
            (b"\0\0\0\0\x01\x084711", UNREADABLE),
            (b"\0\0\x12\x67", UNREADABLE),
        ],
        &[b"4712"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn json_key_is_read_by_path() {
    assert_routing(
        "--person account=key:id --person account=key:payload.id --order-by key",
        &[
            (br#"{"id":4711}"#, "OPTED_OUT"),
            (br#"{"schema":{},"payload":{"id":"4711"}}"#, "OPTED_OUT"),
            (br#"{"other":4711}"#, "PERSON_MISSING"),
            (b"Struct{id=4711}", UNREADABLE),
        ],
        &[br#"{"id":4712}"#, br#"{"schema":{},"payload":{"id":4712}}"#],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keyed_tombstone_is_forwarded_without_headers() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let passed: [Record; 5] = [
        (Some(b"4712"), Some(b"{}")),
        (Some(b"4712"), None),
        (Some(b"4711"), None),
        (Some(b"\0\0\x12\x67"), None),
        (Some(b"4713"), Some(b"{}")),
    ];
    // Neither record counts as a tombstone: the first has an empty payload instead of a null one,
    // and the second has a null payload but no key.
    let rejected: [Record; 2] = [(Some(b"4711"), Some(b"")), (None, None)];
    let (kafka, node) = start(&dir, &[&rejected[..], &passed].concat()).await;
    let _relay = start_relay(&kafka.url(), &node, &format!("{ROUTE} --person account=key"));
    for (record, expected) in kafka.read("passed", passed.len()).await.iter().zip(passed) {
        assert_eq!((record.key(), record.payload()), expected);
        let headers = record.headers().map_or(0, OwnedHeaders::count);
        assert_eq!(headers == 0, record.payload().is_none());
    }
    let dead_letters = kafka.read("rejected", rejected.len()).await;
    assert_eq!(
        dead_letters.iter().map(reason).collect::<Vec<_>>(),
        ["OPTED_OUT", "PERSON_MISSING"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_record_is_dead_lettered() {
    let (_serial, dir) = (TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let records = [b"1", b"2"].map(|key| (Some(&key[..]), Some(&b"{}"[..])));
    let (kafka, node) = start(&dir, &records).await;
    let too_large = rdkafka::types::RDKafkaRespErr::RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE;
    // The broker refuses the first record with and without the stamp.
    kafka.cluster.request_errors(rdkafka::types::RDKafkaApiKey::Produce, &[too_large; 2]);
    let flags = format!("{ROUTE} --person account=key --order-by header:Name");
    let _relay = start_relay(&kafka.url(), &node, &flags);
    assert_eq!(kafka.read("passed", 1).await[0].key(), records[1].0);
    assert_eq!(reason(&kafka.read("rejected", 1).await[0]), "MESSAGE_TOO_LARGE");
}
