//! Injectable sources of wall-clock time and randomness, which a simulation can replace.

mod imported;
mod parse;

use std::time::{SystemTime, UNIX_EPOCH};

use prost_types::Timestamp;
use rand::Rng as _;

pub use self::parse::{duration_ms, moment};

/// The number of milliseconds in a day.
pub const DAY_MS: u64 = 86_400_000;

/// Milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Millis(pub u64);

impl Millis {
    /// The maximum time that can be stored. Times are limited to 48 bits, like the timestamp of a
    /// `UUIDv7`, which is enough to reach beyond the year 10000.
    pub const MAX: Self = Self((1 << 48) - 1);

    /// Converts this time to a protobuf `Timestamp`.
    pub fn timestamp(self) -> Timestamp {
        let seconds = i64::try_from(self.0 / 1000).unwrap_or(i64::MAX);
        // The result is always less than 10^9, so it fits in an `i32`.
        let nanos = i32::try_from(self.0 % 1000).unwrap_or_default() * 1_000_000;
        Timestamp { seconds, nanos }
    }

    /// Converts a protobuf `Timestamp`. Returns `None` for times before 1970.
    #[doc(hidden)]
    pub fn from_timestamp(time: &Timestamp) -> Option<Self> {
        let seconds = u64::try_from(time.seconds).ok()?;
        let millis = u64::try_from(time.nanos).ok()? / 1_000_000;
        Some(Self(seconds.checked_mul(1_000)?.checked_add(millis)?))
    }
}

/// A wall clock. [`SystemClock`] is the only implementation that reads the real time.
pub trait Clock: Send + Sync + 'static {
    /// Returns the current time in milliseconds since the Unix epoch.
    fn now(&self) -> Millis;

    /// Returns the monotonic time used to measure leases. This clock cannot be set, and it keeps
    /// running while the machine is suspended.
    #[cfg(feature = "gate")]
    fn since_boot(&self) -> std::time::Duration {
        #[cfg(target_os = "linux")]
        let clock = rustix::time::ClockId::Boottime;
        #[cfg(not(target_os = "linux"))]
        let clock = rustix::time::ClockId::Monotonic;
        let now = rustix::time::clock_gettime(clock);
        std::time::Duration::new(
            now.tv_sec.unsigned_abs(),
            u32::try_from(now.tv_nsec).unwrap_or_default(),
        )
    }
}

/// The operating system's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Millis {
        // A system time before the epoch is clamped to zero.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Millis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }
}

/// A source of random bytes that is suitable for IDs and keys.
pub trait Entropy: Send + Sync + 'static {
    /// Fills `bytes` with random data.
    fn fill(&self, bytes: &mut [u8]);
}

/// The thread-local random number generator, which is seeded by the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemEntropy;

impl Entropy for SystemEntropy {
    fn fill(&self, bytes: &mut [u8]) {
        rand::rng().fill_bytes(bytes);
    }
}
