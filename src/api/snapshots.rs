//! Streams a scan of a clone of the state to a watcher, a backup or a gate.

use std::pin::pin;

use futures::{Stream, StreamExt as _};
use refrain_auth::{Pool, PoolSlot};
use tokio::{sync::mpsc, time::timeout};

use crate::{
    Call, limits,
    offload::Offload,
    status::{Failure, Transport},
};

/// The limit on concurrent snapshot reads of one kind.
pub struct SnapshotReads(Pool);

impl Default for SnapshotReads {
    fn default() -> Self {
        Self(Pool::new(limits::MAX_CONCURRENT_SNAPSHOT_READS))
    }
}

impl SnapshotReads {
    /// Starts `scan`, which owns the clone, and returns its chunks.
    ///
    /// The scan runs and is dropped off the runtime thread, because freeing an outdated state also
    /// takes time. It has a task of its own: a response is not polled while its reader stalls, so
    /// the response could not enforce the idle timeout.
    pub fn start<T: Send + 'static, S: Stream<Item = T> + Send + 'static>(
        &self,
        call: &Call,
        scan: S,
    ) -> Result<impl Stream<Item = Result<T, Failure>> + Send + use<T, S>, Failure> {
        let slot = self.0.try_acquire(Some(&call.caller));
        Ok(spawn(slot.ok_or(Failure::TooManySnapshots)?, scan))
    }
}

fn spawn<T: Send + 'static>(
    slot: PoolSlot,
    scan: impl Stream<Item = T> + Send + 'static,
) -> impl Stream<Item = Result<T, Failure>> + Send {
    let (sender, mut chunks) = mpsc::channel(1);
    let producer = tokio::spawn(Offload::new(1).run(async move {
        let _slot = slot;
        let mut scan = pin!(scan);
        while let Ok(capacity) = timeout(limits::SNAPSHOT_IDLE_TIMEOUT, sender.reserve()).await?
            && let Some(chunk) = scan.next().await
        {
            capacity.send(chunk);
        }
        Ok::<_, tokio::time::error::Elapsed>(())
    }));
    async_stream::stream! {
        while let Some(chunk) = chunks.recv().await {
            yield Ok(chunk);
        }
        match producer.await {
            Ok(Ok(Ok(()))) => {}
            Ok(Ok(Err(_))) => yield Err(Transport::ReaderIdle.into()),
            Ok(Err(_)) | Err(_) => yield Err(Failure::Panicked),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::stream;
    use tokio::time::sleep;

    use super::*;
    use crate::limits::SNAPSHOT_IDLE_TIMEOUT;

    #[tokio::test(start_paused = true)]
    async fn idle_reader_loses_its_slot_and_state() {
        let (slots, state) = (Pool::new(1), Arc::new(()));
        let scan = stream::repeat(Arc::clone(&state)).map(drop);
        let mut chunks = pin!(spawn(slots.try_acquire(None).unwrap(), scan));
        for _ in 0..4 {
            sleep(SNAPSHOT_IDLE_TIMEOUT / 2).await;
            assert_eq!(chunks.next().await, Some(Ok(())));
            assert!(slots.try_acquire(None).is_none());
        }
        sleep(SNAPSHOT_IDLE_TIMEOUT * 2).await;
        assert!(slots.try_acquire(None).is_some());
        assert_eq!(Arc::strong_count(&state), 1);
        let rest: Vec<_> = chunks.collect().await;
        assert_eq!(rest, [Ok(()), Err(Transport::ReaderIdle.into())]);
    }

    #[tokio::test(start_paused = true)]
    async fn canceled_read_stops_its_scan() {
        let slots = Pool::new(1);
        drop(spawn(slots.try_acquire(None).unwrap(), stream::repeat(())));
        sleep(SNAPSHOT_IDLE_TIMEOUT / 2).await;
        assert!(slots.try_acquire(None).is_some());
    }
}
