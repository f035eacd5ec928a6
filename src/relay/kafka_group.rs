//! Tracks the partitions that the consumer group has assigned to this relay, and their backlog.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use anyhow::{Context as _, Result};
use rdkafka::{
    ClientContext, Offset, TopicPartitionList,
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, Consumer as _, ConsumerContext, Rebalance, StreamConsumer},
    error::{KafkaError, RDKafkaErrorCode},
};
use refrain_base::ignore_poison;

use super::broker::ClientErrors;

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Receives librdkafka's callbacks.
pub struct Callbacks {
    errors: ClientErrors,
    assignments: Mutex<HashMap<i32, Assignment>>,
}

#[derive(Default)]
struct Assignment {
    token: Arc<()>,
    /// Whether the consumer reached the end after the last record and the last backlog query.
    at_end: bool,
    /// An end offset that the consumer has reached. Its position stays lower if compaction has
    /// removed the last records.
    reached: u64,
}

impl Callbacks {
    pub fn new(errors: &ClientErrors) -> Self {
        Self {
            errors: errors.clone(),
            assignments: Mutex::default(),
        }
    }

    /// Notes a record from `partition`. The result is valid until the partition is revoked.
    pub fn received(&self, partition: i32) -> Weak<()> {
        self.update(partition, |assignment| {
            assignment.at_end = false;
            Arc::downgrade(&assignment.token)
        })
    }

    pub fn reached_end(&self, partition: i32) {
        self.update(partition, |assignment| assignment.at_end = true);
    }

    fn update<T>(&self, partition: i32, change: impl FnOnce(&mut Assignment) -> T) -> T {
        change(
            ignore_poison(self.assignments.lock())
                .entry(partition)
                .or_default(),
        )
    }

    fn record(&self, text: &str) {
        // Remove the thread name and the timing, so that a repeated error is logged only once.
        let text = text
            .strip_prefix("[thrd:")
            .and_then(|rest| rest.split_once("]: "))
            .map_or(text, |(_, rest)| rest);
        self.errors
            .record(text.split(" (after ").next().unwrap_or(text));
    }
}

impl ClientContext for Callbacks {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, text: &str) {
        if facility == "FAIL" {
            self.record(text);
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        // `AllBrokersDown` follows the error that explains it.
        if !matches!(
            error.rdkafka_error_code(),
            Some(RDKafkaErrorCode::AllBrokersDown | RDKafkaErrorCode::PartitionEOF)
        ) {
            self.record(reason);
        }
    }
}

impl ConsumerContext for Callbacks {
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if let Rebalance::Revoke(partitions) = rebalance {
            for revoked in partitions.elements() {
                ignore_poison(self.assignments.lock()).remove(&revoked.partition());
            }
        }
    }
}

/// Returns the number of unread offsets in the assigned partitions, or `None` if there is no such
/// partition. Blocks.
pub fn backlog(consumer: &StreamConsumer<Callbacks>, topic: &str) -> Result<Option<u64>> {
    let committed = |partitions| {
        consumer
            .committed_offsets(partitions, REQUEST_TIMEOUT)
            .context("cannot read the offsets of the consumer group")
    };
    let mut partitions = consumer.assignment()?;
    if partitions.count() == 0 {
        // Distinguish a standby from a relay that cannot reach the group coordinator.
        partitions.add_partition(topic, 0);
        return committed(partitions).map(|_| None);
    }
    let committed = committed(partitions.clone())?;
    let mut watermarks = |which| {
        partitions.set_all_offsets(which)?;
        consumer.offsets_for_times(partitions.clone(), REQUEST_TIMEOUT)
    };
    let (first, end) = (watermarks(Offset::Beginning)?, watermarks(Offset::End)?);
    let (position, mut backlog) = (consumer.position()?, 0);
    for partition in end.elements() {
        let number = partition.partition();
        let offset = |list: &TopicPartitionList| match list.find_partition(topic, number)?.offset()
        {
            Offset::Offset(offset) => u64::try_from(offset).ok(),
            _ => None,
        };
        partition
            .error()
            .with_context(|| format!("partition {number} is unavailable"))?;
        let next = offset(&position).or(offset(&committed));
        if let (Some(first), Some(end)) = (offset(&first), offset(&end)) {
            let reached = consumer.context().update(number, |assignment| {
                if std::mem::take(&mut assignment.at_end) {
                    assignment.reached = end;
                }
                assignment.reached
            });
            let next = next.unwrap_or(reached).max(first);
            backlog += if end == reached {
                0
            } else {
                end.saturating_sub(next)
            };
        }
    }
    Ok(Some(backlog))
}
