//! Tracks unfinished disk syncs. Latencies cannot reveal a disk that hangs.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

use refrain_base::ignore_poison;
use tokio::time::Instant;

use crate::{Unavailable, limits::DISK_STALL_TIMEOUT};

/// The start times of the unfinished syncs, oldest first.
#[derive(Clone, Default)]
pub struct Syncs(Arc<Mutex<VecDeque<Instant>>>);

/// A sync that is unfinished until this is dropped.
pub struct PendingSync(Syncs, Instant);

impl Syncs {
    pub fn begin(&self) -> PendingSync {
        let now = Instant::now();
        ignore_poison(self.0.lock()).push_back(now);
        PendingSync(self.clone(), now)
    }

    pub fn oldest(&self) -> Duration {
        ignore_poison(self.0.lock()).front().map_or(Duration::ZERO, Instant::elapsed)
    }

    pub fn ensure_progress(&self) -> Result<(), Unavailable> {
        if self.oldest() < DISK_STALL_TIMEOUT { Ok(()) } else { Err(Unavailable::DiskStalled) }
    }
}

impl Drop for PendingSync {
    fn drop(&mut self) {
        let mut pending = ignore_poison(self.0.0.lock());
        if let Some(index) = pending.iter().position(|start| *start == self.1) {
            pending.remove(index);
        }
    }
}
