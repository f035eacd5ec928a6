//! Tracks the log entries that followers still need, so that the leader can postpone purging them.
//!
//! Without this, the entries after a snapshot could be purged while the snapshot is in transit. The
//! follower would need another snapshot, and would never catch up while writes continue.
//!
//! The leader purges anyway once the log exceeds 512 MiB or twice the snapshot's size, whichever is
//! larger, or exceeds the free disk space. The purge after an erasure is never postponed.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use refrain_base::ignore_poison;
use tokio::time::Instant;

use crate::limits::LOG_HOLD_TIMEOUT;

/// For each follower that is catching up, the last index that it has or is about to have, and
/// the time of that update.
#[derive(Default)]
pub struct LogHolds(Mutex<BTreeMap<u64, (u64, Instant)>>);

impl LogHolds {
    /// Records that `member` needs the entries after `index`.
    pub fn renew(&self, member: u64, index: u64) {
        self.lock().insert(member, (index, Instant::now()));
    }

    /// Releases the entries once `member` has caught up, or after a failed transfer.
    pub fn release(&self, member: u64) {
        self.lock().remove(&member);
    }

    /// Returns the last index that none of `members` needs, or `None` if they hold no entries.
    pub fn purgeable(&self, members: &[u64]) -> Option<u64> {
        let mut holds = self.lock();
        holds.retain(|id, (_, at)| members.contains(id) && at.elapsed() < LOG_HOLD_TIMEOUT);
        holds.values().map(|(index, _)| *index).min()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, (u64, Instant)>> {
        ignore_poison(self.0.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn hold_ends_with_failure_removal_or_silence() {
        let holds = LogHolds::default();
        for member in 1..=3 {
            holds.renew(member, member * 10);
        }
        assert_eq!(holds.purgeable(&[1, 2, 3]), Some(10));
        holds.release(1);
        assert_eq!(holds.purgeable(&[1, 2, 3]), Some(20));
        assert_eq!(holds.purgeable(&[1, 3]), Some(30));
        tokio::time::advance(LOG_HOLD_TIMEOUT).await;
        assert_eq!(holds.purgeable(&[1, 3]), None);
    }
}
