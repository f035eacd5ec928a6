//! Adapter from `storage::Log` to openraft's log storage traits.

use std::{fmt::Debug, io, ops::Bound, ops::RangeBounds, sync::Arc};

use async_stream::try_stream;
use futures::Stream;
use openraft::{
    OptionalSend, RaftLogReader,
    storage::{IOFlushed, LogState, RaftLogStorage},
};
use refrain_storage::log::{Done, Log};
use tokio::sync::oneshot;

use super::replaced::ReplacedStore;
use super::syncs::{PendingSync, Syncs};
use super::types::{Entry, LogId, Types, Vote, from_stored, log_id, term_and_index, to_stored};
use super::wire;
use crate::limits::APPEND_BYTES;

/// openraft log store backed by a `Log`.
#[derive(Clone)]
pub struct LogStore(Arc<dyn Log>, ReplacedStore, Syncs);

impl LogStore {
    /// Wraps `log`. Before any committed entries are truncated from the log, they are saved to
    /// `replaced`.
    pub fn new(log: Arc<dyn Log>, replaced: ReplacedStore) -> Self {
        Self(log, replaced, Syncs::default())
    }

    pub fn syncs(&self) -> Syncs {
        self.2.clone()
    }

    fn read(&self, range: impl RangeBounds<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let (start, end) = bounds(&range);
        self.0.read(start..end, max_bytes)?.into_iter().map(from_stored).collect()
    }
}

/// Converts `range` to a half-open `(start, end)` pair.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

/// Returns a completion callback and a future that resolves when the callback is called.
fn completion(pending: PendingSync) -> (Done, impl Future<Output = io::Result<()>>) {
    let (sender, receiver) = oneshot::channel();
    let done: Done = Box::new(move |result| {
        drop(pending);
        // The receiver is gone if the caller was canceled.
        let _ = sender.send(result);
    });
    let wait = async move {
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the storage thread has stopped")))
    };
    (done, wait)
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        self.read(range, usize::MAX)
    }

    /// Lets other tasks run between batches. After a restart, the range may span the entire log,
    /// and openraft reads all of it before it applies an entry.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend {
        let (mut start, end) = bounds(&range);
        let log = self.clone();
        try_stream! {
            while start < end {
                let entries = log.read(start..end, APPEND_BYTES)?;
                let Some(last) = entries.last() else { break };
                start = last.log_id.index + 1;
                for entry in entries {
                    yield entry;
                }
                if start < end {
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end, APPEND_BYTES)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let Some(bytes) = self.0.vote() else {
            return Ok(None);
        };
        let vote = wire::from_json(&bytes).map_err(|e| {
            io::Error::new(io::ErrorKind::InvalidData, format!("invalid stored vote: {e}"))
        })?;
        Ok(Some(vote))
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let ends = self.0.ends();
        let id = |(term, index)| log_id(term, index);
        Ok(LogState {
            last_purged_log_id: ends.purged.map(id),
            last_log_id: ends.last.or(ends.purged).map(id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let bytes = wire::to_json(vote)?;
        let (done, saved) = completion(self.2.begin());
        self.0.save_vote(bytes.into(), done);
        saved.await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().map(to_stored).collect::<io::Result<Vec<_>>>()?;
        let pending = self.2.begin();
        self.0.append(
            entries,
            Box::new(move |result| {
                drop(pending);
                callback.io_completed(result);
            }),
        )
    }

    /// Saves the commit index, so that [`Self::truncate_after`] can detect the truncation of
    /// committed entries.
    ///
    /// `read_committed` deliberately does not return the saved index. The index may be stale, so a
    /// restarted leader must not use it to serve reads.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let committed = committed.as_ref().map(term_and_index);
        // After a restart the commit index catches up gradually. Never move the saved value
        // backward.
        if committed > self.0.committed() {
            self.0.save_committed(committed);
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let next = last.map_or(0, |id| id.index + 1);
        if self.0.committed().is_some_and(|(_, index)| index >= next) {
            self.1.save(&self.0.read(next..u64::MAX, usize::MAX)?)?;
            self.0.save_committed(last.as_ref().map(term_and_index));
        }
        let (done, truncated) = completion(self.2.begin());
        self.0.truncate_after(last.map(|id| id.index), done);
        truncated.await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let (done, purged) = completion(self.2.begin());
        self.0.purge(term_and_index(&upto), done);
        purged.await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use bytes::Bytes;
    use futures::{FutureExt as _, StreamExt as _};
    use openraft::EntryPayload;
    use refrain_storage::{
        files::Files,
        journal::{Journal, JournalFrontier},
        log::MemoryLog,
        memory::MemoryFiles,
    };

    use super::*;
    use crate::raft::types::EncodedCommand;

    const BYTES: usize = 10 << 10;

    fn entry(index: u64) -> Entry {
        let command = Bytes::from(vec![7; BYTES]);
        Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(EncodedCommand(command)) }
    }

    fn replaced() -> ReplacedStore {
        let files: Arc<dyn Files> = Arc::new(MemoryFiles::new());
        let journal = Journal::open(files.clone(), &JournalFrontier::default()).unwrap();
        ReplacedStore::open(files, Arc::new(journal)).unwrap()
    }

    #[tokio::test]
    async fn truncation_saves_only_committed_entries() {
        let (log, replaced) = (Arc::new(MemoryLog::new()), replaced());
        let mut store = LogStore::new(log.clone(), replaced.clone());
        let (done, appended) = completion(Syncs::default().begin());
        let entries = (1..=9).map(|n| to_stored(entry(n)).unwrap()).collect();
        log.append(entries, done).unwrap();
        appended.await.unwrap();
        store.save_committed(Some(log_id(1, 5))).await.unwrap();
        store.truncate_after(Some(log_id(1, 6))).await.unwrap();
        assert_eq!(replaced.count(), 0);
        store.truncate_after(Some(log_id(1, 3))).await.unwrap();
        assert_eq!(replaced.count(), 3);
    }

    #[tokio::test]
    async fn entries_stream_reads_full_range_in_batches() {
        let log = Arc::new(MemoryLog::new());
        let mut store = LogStore::new(log.clone(), replaced());
        let entries = (1..=200).map(|n| to_stored(entry(n)).unwrap()).collect();
        let (done, appended) = completion(Syncs::default().begin());
        log.append(entries, done).unwrap();
        appended.await.unwrap();

        let indices = |read: Vec<io::Result<Entry>>| -> Vec<u64> {
            let index = |entry: io::Result<Entry>| entry.unwrap().log_id.index;
            read.into_iter().map(index).collect()
        };
        let all = store.entries_stream(3..=190).await.collect().await;
        assert_eq!(indices(all), (3..=190).collect::<Vec<_>>());

        let unfinished = store.entries_stream(3..=190).await.count().now_or_never();
        assert_eq!(unfinished, None, "the stream must yield between batches");

        // Truncating the log ends the stream early, which shows that the stream loads only one
        // batch at a time.
        let mut stream = pin!(store.entries_stream(1..201).await);
        stream.next().await.unwrap().unwrap();
        let (done, truncated) = completion(Syncs::default().begin());
        log.truncate_after(Some(1), done);
        truncated.await.unwrap();
        let rest = indices(stream.collect().await);
        assert!(!rest.is_empty() && rest.len() * BYTES <= APPEND_BYTES, "{rest:?}");
    }
}
