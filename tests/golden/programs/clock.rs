//! Typed uses of the public items of `refrain::clock`.

use std::{fmt::Debug, sync::Arc, time::Duration};

use prost_types::Timestamp;
use refrain::clock::{self, Clock, Entropy, Millis, SystemClock, SystemEntropy};

fn millis_traits(
    value: Millis,
) -> impl Debug
+ Clone
+ Copy
+ PartialEq
+ Eq
+ PartialOrd
+ Ord
+ std::hash::Hash
+ Default
+ Send
+ Sync {
    value
}

fn millis_fields(Millis(value): Millis) -> u64 {
    value
}

fn millis_timestamp(millis: Millis) -> Timestamp {
    millis.timestamp()
}

fn clock_moment(text: &str) -> Option<Timestamp> {
    clock::moment(text)
}

fn clock_said(text: &str, now: Millis) -> Result<Option<Timestamp>, &'static str> {
    clock::said(text, now)
}

fn system_clock_traits(value: SystemClock) -> impl Debug + Clone + Copy + Default + Send + Sync {
    value
}

fn system_entropy_traits(
    value: SystemEntropy,
) -> impl Debug + Clone + Copy + Default + Send + Sync {
    value
}

const MAX: Millis = Millis::MAX;

fn system() -> (Arc<dyn Clock>, Arc<dyn Entropy>) {
    (Arc::new(SystemClock), Arc::new(SystemEntropy))
}

fn clock_since_boot(clock: &dyn Clock) -> Duration {
    clock.since_boot()
}

struct Fixed;

impl Clock for Fixed {
    fn now(&self) -> Millis {
        Millis(0)
    }
}

impl Entropy for Fixed {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}
