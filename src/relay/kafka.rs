//! Kafka backend. The relay joins a consumer group and stores a message's offset only after the
//! message has been relayed.

use std::{
    collections::HashMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, Weak},
};

use anyhow::{Context as _, Error, Result, bail, ensure};
use futures::future::join_all;
use rdkafka::{
    Message as _, Offset, TopicPartitionList,
    consumer::{Consumer as _, StreamConsumer},
    error::{KafkaError, RDKafkaErrorCode},
    message::{Header, Headers as _, OwnedHeaders, OwnedMessage},
    producer::{FutureProducer, FutureRecord, Producer as _},
};
use refrain_base::ignore_poison;
use tokio::task::{block_in_place, spawn_blocking};

use super::{
    broker::{
        BacklogProbe, Broker, BrokerRejection, ClientErrors, Message, Outgoing, Route,
        is_reserved_header,
    },
    kafka_group::{Callbacks, REQUEST_TIMEOUT, backlog, commit_starts},
    kafka_settings::Settings,
};

pub struct Kafka {
    producer: FutureProducer<Callbacks>,
    consumer: Arc<StreamConsumer<Callbacks>>,
    /// Locked while a backlog probe holds a reference to the consumer.
    probing: Arc<Mutex<()>>,
    from: String,

    /// Set while `send` is running. If `send` is canceled, the flag stays set and forces a
    /// reconnect, which discards the queued messages. Otherwise, with a long `message.timeout.ms`,
    /// they could be published long after they were checked.
    sending: bool,
    /// Number of partitions per topic.
    partitions: HashMap<String, i32>,
}

pub struct Record {
    message: OwnedMessage,
    assignment: Weak<()>,
}

impl Broker for Kafka {
    type Settings = Settings;
    type Message = Record;

    async fn settings(route: &Route) -> Result<Settings> {
        Settings::read(route)
    }

    async fn open(route: &Route, settings: &Settings, errors: &ClientErrors) -> Result<Self> {
        let producer: FutureProducer<_> =
            settings.producer.create_with_context(Callbacks::new(errors))?;
        let mut partitions = HashMap::new();
        for topic in route.dead_letter.iter().chain([&route.from, &route.to]) {
            let metadata =
                block_in_place(|| producer.client().fetch_metadata(Some(topic), REQUEST_TIMEOUT))
                    .context("cannot connect to Kafka")?;
            let found = metadata.topics().first().context("Kafka returned no topic metadata")?;
            let count = found.partitions().len();
            let error =
                found.error().map_or(RDKafkaErrorCode::UnknownTopic, RDKafkaErrorCode::from);
            ensure!(count > 0, "cannot use topic `{topic}`: {error}");
            partitions.insert(topic.clone(), count.try_into()?);
        }
        let mut callbacks = Callbacks::new(errors);
        callbacks.starts_at_end = settings.start == Some(Offset::End);
        let consumer: StreamConsumer<_> = settings.consumer.create_with_context(callbacks)?;
        if let Some(start) = settings.start {
            let mut all = TopicPartitionList::new();
            all.add_partition_range(&route.from, 0, partitions[&route.from] - 1);
            // This fails if the group has other members. An assignment then tries again if needed.
            let _ = block_in_place(|| commit_starts(&consumer, &all, start));
        }
        consumer.subscribe(&[&route.from])?;
        Ok(Self {
            producer,
            consumer: Arc::new(consumer),
            probing: Arc::default(),
            from: route.from.clone(),
            sending: false,
            partitions,
        })
    }

    fn backlog_probe(&self) -> BacklogProbe {
        let (consumer, probing) = (Arc::downgrade(&self.consumer), Arc::clone(&self.probing));
        let topic = self.from.clone();
        let probe = move || {
            let _probing = ignore_poison(probing.lock());
            let consumer = consumer.upgrade().context("the consumer is closed")?;
            backlog(&consumer, &topic)
        };
        Box::new(move || {
            let task = spawn_blocking(probe.clone());
            Box::pin(async { task.await? })
        })
    }

    async fn next(&mut self) -> Result<Record> {
        loop {
            let read = self.consumer.recv().await;
            if let Some(error) = self.consumer.context().start_error.get() {
                bail!("cannot commit the first offsets for `auto.offset.reset=latest`: {error}");
            }
            match read {
                // librdkafka switches to another broker. It reports a different error when all
                // brokers are down.
                Err(KafkaError::MessageConsumption(
                    RDKafkaErrorCode::BrokerTransportFailure | RDKafkaErrorCode::Resolve,
                )) => {}
                Err(KafkaError::PartitionEOF(partition)) => {
                    self.consumer.context().reached_end(partition);
                }
                read => {
                    let message = read.context("cannot read from Kafka")?.detach();
                    let assignment = self.consumer.context().received(message.partition());
                    return Ok(Record { message, assignment });
                }
            }
        }
    }

    async fn send(&mut self, messages: Vec<Outgoing<'_, Record>>) -> Result<Vec<Result<()>>> {
        self.sending = true;
        let sent = messages.into_iter().map(|Outgoing { message, topic, headers, .. }| {
            let (is_tombstone, message) = (message.is_tombstone(), &message.message);
            // Tombstones are forwarded without a check, so strip their headers, which may
            // contain personal data.
            let original = valid_headers(message)
                .filter(|header| !is_tombstone && !is_reserved_header(header.key));
            let added = headers
                .into_iter()
                .map(|(key, value)| Header { key, value: Some(value.as_bytes()) });
            let key = message.key();
            let record = FutureRecord {
                topic,
                // Send keyless messages from the same source partition to the same destination
                // partition. By default, they would be spread across partitions and lose their
                // order.
                partition: self
                    .partitions
                    .get(topic)
                    .filter(|_| key.is_none())
                    .map(|count| message.partition() % count),
                payload: message.payload(),
                key,
                timestamp: message.timestamp().to_millis(),
                headers: Some(
                    original.chain(added).fold(OwnedHeaders::new(), OwnedHeaders::insert),
                ),
            };
            let queued = self.producer.send_result(record).map_err(|(error, _)| classify(error));
            async move { queued?.await?.map(drop).map_err(|(error, _)| classify(error)) }
        });
        // Wait for every result, even after an error. A message left in the producer's queue could
        // be published after its decision has expired.
        let results = join_all(sent).await;
        self.sending = false;
        Ok(results)
    }

    fn is_open(&self) -> bool {
        !self.sending && self.producer.client().fatal_error().is_none()
    }

    async fn acknowledge(&mut self, messages: &[Record]) -> Result<()> {
        let next = messages.iter().map(|Record { message, .. }| {
            ((message.topic(), message.partition()), message.offset() + 1)
        });
        for ((topic, partition), offset) in next.collect::<HashMap<_, _>>() {
            let mut list = TopicPartitionList::new();
            list.add_partition_offset(topic, partition, Offset::Offset(offset))?;
            match self.consumer.store_offsets(&list) {
                // The partition was reassigned to another relay, which will process these messages
                // again.
                Err(KafkaError::StoreOffset(RDKafkaErrorCode::State)) => {}
                stored => stored?,
            }
        }
        Ok(())
    }

    async fn close(self) -> Result<()> {
        let close = move || {
            // Discard unsent messages before blocking on the broker.
            drop(self.producer);
            // Dropping the consumer commits the offsets and leaves the group.
            let _probing = ignore_poison(self.probing.lock());
            drop(self.consumer);
        };
        Ok(spawn_blocking(close).await?)
    }
}

fn classify(error: KafkaError) -> Error {
    use RDKafkaErrorCode::{
        InvalidRecord, InvalidTimestamp, MessageBatchTooLarge, MessageSizeTooLarge,
    };
    let rejection = match error.rdkafka_error_code() {
        Some(MessageSizeTooLarge | MessageBatchTooLarge) => BrokerRejection::TooLarge,
        Some(InvalidRecord | InvalidTimestamp) => BrokerRejection::Invalid,
        _ => return error.into(),
    };
    Error::new(error).context(rejection)
}

/// Returns the message's headers, skipping any header whose name is not valid UTF-8.
///
/// The Kafka protocol forbids such names, but brokers accept them and `rdkafka` panics on them.
fn valid_headers(message: &OwnedMessage) -> impl Iterator<Item = Header<'_, &[u8]>> {
    message.headers().into_iter().flat_map(|headers| {
        (0..headers.count())
            .filter_map(|index| catch_unwind(AssertUnwindSafe(|| headers.get(index))).ok())
    })
}

impl Message for Record {
    const ORDERED_BY_KEY: bool = true;

    fn body(&self) -> &[u8] {
        self.message.payload().unwrap_or_default()
    }

    fn key(&self) -> &[u8] {
        self.message.key().unwrap_or_default()
    }

    fn is_tombstone(&self) -> bool {
        self.message.payload().is_none() && self.message.key().is_some()
    }

    fn is_revoked(&self) -> bool {
        self.assignment.strong_count() == 0
    }

    fn headers(&self, mut visit: impl FnMut(&str, Option<&str>)) {
        for header in valid_headers(&self.message) {
            visit(header.key, str::from_utf8(header.value.unwrap_or_default()).ok());
        }
    }
}
