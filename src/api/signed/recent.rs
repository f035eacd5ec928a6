//! Counts of the requests for unsubscribe links in the last 24 hours, for `refrain doctor`.

use std::{collections::VecDeque, sync::Mutex, time::Duration};

use refrain_base::ignore_poison;
use tokio::time::Instant;

const BUCKET: Duration = Duration::from_secs(HOUR_SECONDS);
const WINDOW: Duration = Duration::from_secs(24 * HOUR_SECONDS);
const HOUR_SECONDS: u64 = 3_600;

/// Hourly counts, oldest first.
#[derive(Default)]
pub struct RecentLinks(Mutex<VecDeque<Bucket>>);

struct Bucket {
    start: Instant,
    rejected: u64,
    total: u64,
}

impl RecentLinks {
    pub(super) fn record(&self, is_rejected: bool, now: Instant) {
        let mut buckets = ignore_poison(self.0.lock());
        if buckets.back().is_none_or(|bucket| now.duration_since(bucket.start) >= BUCKET) {
            buckets.retain(|bucket| now.duration_since(bucket.start) < WINDOW);
            buckets.push_back(Bucket { start: now, rejected: 0, total: 0 });
        }
        if let Some(bucket) = buckets.back_mut() {
            bucket.rejected += u64::from(is_rejected);
            bucket.total += 1;
        }
    }

    /// Returns the value of the `REJECTED_LINKS` pseudo-setting, or `None` if there were no
    /// requests.
    pub fn summary(&self, now: Instant) -> Option<String> {
        let (rejected, total) = ignore_poison(self.0.lock())
            .iter()
            .filter(|bucket| now.duration_since(bucket.start) < WINDOW)
            .fold((0, 0), |sum, bucket| (sum.0 + bucket.rejected, sum.1 + bucket.total));
        (total > 0).then(|| format!("{rejected} of {total}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_link_expires_after_a_day() {
        let recent = RecentLinks::default();
        let start = Instant::now();
        recent.record(true, start);
        recent.record(false, start + BUCKET);
        assert_eq!(recent.summary(start + BUCKET).as_deref(), Some("1 of 2"));
        assert_eq!(recent.summary(start + WINDOW).as_deref(), Some("0 of 1"));
        assert_eq!(recent.summary(start + WINDOW + BUCKET), None);
    }
}
