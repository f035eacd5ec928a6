//! The times that are stored for the opt-outs and consents of a list.
//!
//! A list's time can be inexact, because it lacks a time of day or a zone. The cluster stores only
//! the latest possible instant of an opt-out, and the earliest of a consent. The milliseconds tell
//! an audit how far off that instant can be.

use super::{DAY_MS, Millis};

const MINUTE_MS: u64 = 60_000;

/// The longest span that each mark covers: the 26 hours of the time zones, without or with a whole
/// day. A consent is one or two milliseconds after a full second, and an opt-out as much before.
const SPANS_MS: [u64; 2] = [(26 * 60 + 1) * MINUTE_MS, 50 * 60 * MINUTE_MS];

/// Returns the mark for a span, or `None` if its time counts as exact.
fn mark(span_ms: u64) -> Option<u64> {
    (span_ms >= MINUTE_MS).then_some(if span_ms > SPANS_MS[0] { 2 } else { 1 })
}

fn span_ms(mark: u64) -> Option<u64> {
    SPANS_MS.get(usize::try_from(mark.checked_sub(1)?).ok()?).copied()
}

#[doc(hidden)]
impl Millis {
    /// Returns the time to import for an opt-out that was made between `earliest` and `latest`.
    #[must_use]
    pub fn to_import(Self(earliest): Self, Self(latest): Self, Self(now): Self) -> Self {
        // `latest` is the end of a second, unless the list has milliseconds.
        let last = Self(earliest.max(latest.saturating_sub(999)));
        Self(match mark(latest - earliest) {
            // An exact time must not look like a marked one.
            None if last.earliest_imported().is_some() => last.0 + 2,
            None => last.0,
            Some(mark) if latest > now => (now - now % 1_000).saturating_sub(mark),
            Some(2) if last.is_imported_date() => last.0,
            Some(mark) => latest - latest % 1_000 + 1_000 - mark,
        })
    }

    /// Returns the time to load for a consent that was given between `earliest` and `latest`.
    #[must_use]
    pub fn to_load(earliest: Self, Self(latest): Self) -> Self {
        let second = earliest.0 - earliest.0 % 1_000;
        match mark(latest - earliest.0) {
            Some(mark) => Self(second + mark),
            None if earliest.latest_loaded().is_some() => Self(second),
            None => earliest,
        }
    }

    /// Returns whether an import stored this time for a bare date. That is the last second at which
    /// the day lasts anywhere: 11:59:59 UTC on the next day.
    pub fn is_imported_date(self) -> bool {
        self.0 % DAY_MS == DAY_MS / 2 - 1_000
    }

    /// Returns the earliest possible time of an opt-out that an import stored with this time, or
    /// `None` if it is exact.
    pub fn earliest_imported(self) -> Option<Self> {
        let mark = if self.is_imported_date() { 2 } else { 1_000 - self.0 % 1_000 };
        Some(Self(self.0.saturating_sub(span_ms(mark)?)))
    }

    /// Returns the latest possible time of a consent that was loaded with this time, or `None` if
    /// it is exact.
    pub fn latest_loaded(self) -> Option<Self> {
        Some(Self(self.0 + span_ms(self.0 % 1_000)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_time_covers_its_span() {
        const HOUR: u64 = 60 * MINUTE_MS;
        let noon = 20_000 * DAY_MS + 12 * HOUR;
        for width in [0, 999, 59_999, HOUR + 999, 24 * HOUR - 1, 26 * HOUR + 999, 50 * HOUR - 1] {
            for latest in [noon - 1, noon + 999, noon + HOUR - 1] {
                let earliest = latest - width;
                let at = Millis::to_load(Millis(earliest), Millis(latest));
                assert!(at.0 <= earliest + 2);
                match at.latest_loaded() {
                    Some(until) => assert!(width > MINUTE_MS && until.0 >= latest),
                    None => assert!(width < MINUTE_MS),
                }
                for now in [earliest.midpoint(latest), latest + DAY_MS] {
                    let at = Millis::to_import(Millis(earliest), Millis(latest), Millis(now));
                    assert!(at.0 + 1_002 >= latest.min(now), "{width} {latest} {now}");
                    match at.earliest_imported() {
                        Some(since) => assert!(width > MINUTE_MS && since.0 <= earliest),
                        None => assert!(width < MINUTE_MS),
                    }
                }
            }
        }
    }
}
