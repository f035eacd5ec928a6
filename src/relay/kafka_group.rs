//! Tracks the partitions that the consumer group has assigned to this relay, and their backlog.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, OnceLock, Weak,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context as _, Result};
use rdkafka::{
    ClientContext, Offset, TopicPartitionList,
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance, StreamConsumer},
    error::{KafkaError, KafkaResult, RDKafkaErrorCode},
    topic_partition_list::TopicPartitionListElem,
};
use refrain_base::ignore_poison;

use super::broker::ClientErrors;

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Requests to the group coordinator wait during a rebalance, so this many may time out.
const REBALANCE_TIMEOUTS: u32 = 4;

/// A warning is logged after this many consecutive failed commits. Fewer are normal in a rebalance.
const LOGGED_COMMITS: u32 = 3;

/// Receives librdkafka's callbacks.
pub struct Callbacks {
    errors: ClientErrors,
    assignments: Mutex<HashMap<i32, Assignment>>,
    /// Consecutive offset requests that timed out.
    timeouts: AtomicU32,
    /// Consecutive commits that failed.
    failed_commits: AtomicU32,
    /// Whether a partition without a committed offset starts at its end.
    pub starts_at_end: bool,
    /// The reason why such an end could not be committed. The consumer must not read on.
    pub start_error: OnceLock<KafkaError>,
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
            timeouts: AtomicU32::new(0),
            failed_commits: AtomicU32::new(0),
            starts_at_end: false,
            start_error: OnceLock::new(),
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
        change(ignore_poison(self.assignments.lock()).entry(partition).or_default())
    }

    fn record(&self, text: &str) {
        self.errors.record(stable_part(text));
    }
}

/// Removes the thread name and the timing, so that a repeated error is logged only once.
fn stable_part(text: &str) -> &str {
    let text = text
        .strip_prefix("[thrd:")
        .and_then(|rest| rest.split_once("]: "))
        .map_or(text, |(_, rest)| rest);
    text.split(" (after ").next().unwrap_or(text)
}

impl ClientContext for Callbacks {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, text: &str) {
        if facility == "FAIL" {
            self.record(text);
        } else if facility == "OFFSET" && text.contains("Offset out of range") {
            self.errors.gaps.fetch_add(1, Relaxed);
            (self.errors.notify)(&format!(
                "warning: Kafka no longer has the relay's offset, so unread messages may be lost; \
                 check the topic's retention: {}",
                stable_part(text)
            ));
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
    fn pre_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        match rebalance {
            Rebalance::Revoke(partitions) => {
                for revoked in partitions.elements() {
                    ignore_poison(self.assignments.lock()).remove(&revoked.partition());
                }
            }
            Rebalance::Assign(partitions) if self.starts_at_end && partitions.count() > 0 => {
                if let Err(error) = commit_starts(consumer, partitions, Offset::End) {
                    self.start_error.get_or_init(|| error);
                }
            }
            _ => {}
        }
    }

    fn commit_callback(&self, result: KafkaResult<()>, offsets: &TopicPartitionList) {
        let partitions = offsets.elements();
        match result.and_then(|()| partitions.iter().try_for_each(TopicPartitionListElem::error)) {
            Err(error)
                if matches!(
                    error.rdkafka_error_code(),
                    Some(RDKafkaErrorCode::NoOffset | RDKafkaErrorCode::RebalanceInProgress)
                ) => {}
            Err(error) => {
                self.errors.failed_commits.fetch_add(1, Relaxed);
                if self.failed_commits.fetch_add(1, Relaxed) + 1 == LOGGED_COMMITS {
                    (self.errors.notify)(&format!(
                        "warning: Kafka rejects the relay's offset commits, so a restart will \
                         repeat messages: {error}"
                    ));
                }
            }
            Ok(()) if self.failed_commits.swap(0, Relaxed) >= LOGGED_COMMITS => {
                (self.errors.notify)("offset commits succeed again");
            }
            Ok(()) => {}
        }
    }
}

/// Commits the beginning or the end of each partition that has no committed offset. A restart then
/// continues from there, and notices if messages were deleted meanwhile. Blocks.
pub fn commit_starts(
    consumer: &impl Consumer<Callbacks>,
    partitions: &TopicPartitionList,
    start: Offset,
) -> KafkaResult<()> {
    let mut new = TopicPartitionList::new();
    for one in consumer.committed_offsets(partitions.clone(), REQUEST_TIMEOUT)?.elements() {
        one.error()?;
        if one.offset() == Offset::Invalid {
            new.add_partition_offset(one.topic(), one.partition(), start)?;
        }
    }
    if new.count() == 0 {
        return Ok(());
    }
    let starts = consumer.offsets_for_times(new, REQUEST_TIMEOUT)?;
    starts.elements().iter().try_for_each(TopicPartitionListElem::error)?;
    consumer.commit(&starts, CommitMode::Sync)
}

/// Returns the number of unread offsets in the assigned partitions, or `None` if there is no such
/// partition. Blocks.
pub fn backlog(consumer: &StreamConsumer<Callbacks>, topic: &str) -> Result<Option<u64>> {
    let timeouts = &consumer.context().timeouts;
    // This also distinguishes a standby from a relay that cannot reach the group coordinator.
    let mut queried = consumer.assignment()?;
    let assigned = queried.count();
    if assigned == 0 {
        queried.add_partition(topic, 0);
    }
    let committed = match consumer.committed_offsets(queried, REQUEST_TIMEOUT) {
        Ok(committed) => {
            timeouts.store(0, Relaxed);
            committed
        }
        Err(error)
            if error.rdkafka_error_code() == Some(RDKafkaErrorCode::OperationTimedOut)
                && timeouts.fetch_add(1, Relaxed) < REBALANCE_TIMEOUTS =>
        {
            TopicPartitionList::new()
        }
        Err(error) => return Err(error).context("cannot read the offsets of the consumer group"),
    };
    let mut partitions = consumer.assignment()?;
    if assigned == 0 || partitions.count() == 0 {
        return Ok(None);
    }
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
        partition.error().with_context(|| format!("partition {number} is unavailable"))?;
        let next = offset(&position).or(offset(&committed));
        if let (Some(first), Some(end)) = (offset(&first), offset(&end)) {
            let reached = consumer.context().update(number, |assignment| {
                if std::mem::take(&mut assignment.at_end) {
                    assignment.reached = end;
                }
                assignment.reached
            });
            let next = next.unwrap_or(reached).max(first);
            backlog += if end == reached { 0 } else { end.saturating_sub(next) };
        }
    }
    Ok(Some(backlog))
}
