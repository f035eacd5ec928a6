//! Relay tests against librdkafka's mock cluster, which listens on loopback and retains 5 MiB per
//! partition.

use std::{collections::BTreeMap, path::Path, time::Duration};

use futures::StreamExt as _;
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _, StreamConsumer},
    message::{Header, Headers as _, OwnedHeaders, OwnedMessage},
    mocking::MockCluster,
    producer::{DefaultProducerContext, FutureProducer, FutureRecord},
    types::{
        RDKafkaApiKey::Produce,
        RDKafkaRespErr::RD_KAFKA_RESP_ERR_KAFKA_STORAGE_ERROR as STORAGE_ERROR,
    },
};
use test_support::TEST_TIMEOUT;
use tokio::time::timeout;

use crate::{
    payloads,
    scenarios::{self, BrokerFault, HEADERS, ReceivedMessage, TOPICS, TestBroker},
    speed,
};

const PARTITIONS: i32 = 24;

pub struct Kafka {
    readers: BTreeMap<String, BaseConsumer>,
    pub cluster: MockCluster<'static, DefaultProducerContext>,
}

impl Kafka {
    pub fn config(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", self.cluster.bootstrap_servers())
            .set("enable.idempotence", "true");
        config
            .set("group.id", "test")
            .set("enable.auto.commit", "false")
            .set("queue.buffering.max.messages", "0");
        config
    }

    /// Waits for the first `count` records of a topic with one partition.
    pub async fn read(&self, topic: &str, count: usize) -> Vec<OwnedMessage> {
        let reader: StreamConsumer = self.config().create().unwrap();
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
        reader.assign(&partitions).unwrap();
        let records = reader.stream().map(|record| record.unwrap().detach());
        timeout(TEST_TIMEOUT, records.take(count).collect())
            .await
            .unwrap_or_else(|_| panic!("`{topic}` has fewer than {count} records"))
    }
}

impl TestBroker for Kafka {
    async fn start(_: &Path) -> Option<Self> {
        let cluster = MockCluster::new(1).unwrap();
        for topic in TOPICS {
            cluster.create_topic(topic, PARTITIONS, 1).unwrap();
        }
        Some(Self { readers: BTreeMap::new(), cluster })
    }

    fn url(&self) -> String {
        format!("kafka://{}", self.cluster.bootstrap_servers())
    }

    async fn distant_url(&self) -> String {
        self.cluster.broker_round_trip_time(1, speed::ROUND_TRIP).unwrap();
        self.url()
    }

    async fn publish(&self, messages: Vec<(String, String)>) {
        let producer: FutureProducer = self.config().create().unwrap();
        let headers = HEADERS.iter().fold(OwnedHeaders::new(), |all, (key, value)| {
            all.insert(Header { key, value: Some(*value) })
        });
        let stored = messages.iter().map(|(key, body)| {
            producer
                .send_result(FutureRecord::to("in").key(key).payload(body).headers(headers.clone()))
                .unwrap()
        });
        for stored in stored.collect::<Vec<_>>() {
            stored.await.unwrap().unwrap();
        }
    }

    async fn receive(&mut self, topic: &str) -> Vec<ReceivedMessage> {
        let config = self.config();
        let reader = self.readers.entry(topic.into()).or_insert_with(|| {
            let (reader, mut all) =
                (config.create::<BaseConsumer>().unwrap(), TopicPartitionList::new());
            all.add_partition_range(topic, 0, PARTITIONS - 1);
            all.set_all_offsets(Offset::Beginning).unwrap();
            reader.assign(&all).unwrap();
            reader
        });
        // Ignore consumer errors, which are expected while faults are injected.
        let read = std::iter::from_fn(|| reader.poll(Duration::from_millis(10))).flatten();
        read.map(|message| {
            let headers = message.headers().unwrap().iter().map(|header| {
                (header.key.into(), String::from_utf8_lossy(header.value.unwrap()).into())
            });
            ReceivedMessage {
                headers: headers.collect(),
                body: message.payload().unwrap_or_default().into(),
            }
        })
        .collect()
    }

    async fn inject_fault(&mut self, fault: BrokerFault) {
        match fault {
            BrokerFault::Killed => self.cluster.broker_down(1).unwrap(),
            BrokerFault::Unresponsive => {
                self.cluster.broker_round_trip_time(1, Duration::from_secs(8)).unwrap();
            }
            BrokerFault::Full => self.cluster.request_errors(Produce, &[STORAGE_ERROR; 1_000]),
        }
    }

    async fn clear_fault(&mut self, fault: BrokerFault) {
        match fault {
            BrokerFault::Killed => self.cluster.broker_up(1).unwrap(),
            BrokerFault::Unresponsive => {
                self.cluster.broker_round_trip_time(1, Duration::ZERO).unwrap();
            }
            BrokerFault::Full => self.cluster.clear_request_errors(Produce),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn faults_cause_no_loss_reordering_or_leak() {
    scenarios::faults_cause_no_loss_reordering_or_leak::<Kafka>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_with_three_nodes() {
    scenarios::kills_with_three_nodes::<Kafka>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_shows_lag_and_stalls() {
    scenarios::status_shows_lag_and_stalls::<Kafka>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn graceful_stop_causes_no_duplicates() {
    scenarios::graceful_stop_causes_no_duplicates::<Kafka>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_takes_the_right_route() {
    payloads::each_message_takes_the_right_route::<Kafka>().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rebalance_is_not_a_stall() {
    let (_serial, dir) = (scenarios::TEST_LOCK.lock().await, tempfile::tempdir().unwrap());
    let kafka = Kafka::start(dir.path()).await.unwrap();
    let (node, mut relays) = (test_support::Node::start_single(&dir).await, Vec::new());
    for _ in 0..2 {
        let relay = scenarios::relay(&kafka, &node, "");
        relay.wait_for_metric("lag_messages", 0..=0).await;
        relays.push(relay);
    }
    assert!(relays.iter().all(|relay| !relay.log().contains("stalled")));
}
