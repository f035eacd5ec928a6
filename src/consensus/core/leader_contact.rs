//! Tracks the time since the last message from the leader.

use std::sync::Mutex;
use std::time::Duration;

use refrain_base::ignore_poison;
use tokio::time::Instant;

/// The time at which this node last received a message from its leader.
pub struct LeaderContact(Mutex<Instant>);

impl Default for LeaderContact {
    fn default() -> Self {
        Self(Mutex::new(Instant::now()))
    }
}

impl LeaderContact {
    pub fn touch(&self) {
        *ignore_poison(self.0.lock()) = Instant::now();
    }

    pub fn elapsed(&self) -> Duration {
        let last = *ignore_poison(self.0.lock());
        last.elapsed()
    }
}
