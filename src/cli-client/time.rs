//! Parsers for durations and timestamps on the command line.

use std::time::Duration;

use prost_types::Timestamp;
use refrain_base::clock::{self, Clock as _, Millis, SystemClock};

/// Parses a timeout such as `500ms`, `5s` or `2m`. A bare number means seconds.
pub fn parse_timeout(text: &str) -> Result<Duration, String> {
    let bare = text.ends_with(|c: char| c.is_ascii_digit());
    let text = if bare { &format!("{text}s") } else { text };
    match clock::duration_ms(text, &["ms", "s", "m"]) {
        Some(time @ 1..=3_600_000) => Ok(Duration::from_millis(time)),
        _ => Err("expected a duration from 1ms to 60m, such as 500ms, 5s or 2m".to_owned()),
    }
}

/// Parses a duration of up to 366 days, such as `30m`, `2h` or `1d`.
pub fn parse_long_duration(text: &str) -> Result<Duration, String> {
    match clock::duration_ms(text, &["m", "h", "d"]) {
        Some(time @ 1..=31_622_400_000) => Ok(Duration::from_millis(time)),
        _ => Err("expected a duration from 1m to 366d, such as 30m or 2h".to_owned()),
    }
}

/// Parses an RFC 3339 end time.
pub fn parse_until(text: &str) -> Result<Timestamp, String> {
    clock::moment(text).ok_or_else(|| {
        "expected a timestamp with a UTC offset, such as 2030-01-31T12:00:00Z or \
         2030-01-31T12:00:00+01:00"
            .to_owned()
    })
}

/// Parses a timestamp (`2026-01-31T12:00:00Z`), a date (`2026-01-31`, meaning midnight UTC) or a
/// duration before now (`90m`, `1h`, `7d`).
pub fn parse_since(text: &str) -> Result<Timestamp, String> {
    parse_past_time(text, SystemClock.now()).ok_or_else(|| {
        "expected a timestamp (2026-01-31T12:00:00Z), a UTC date (2026-01-31) or a duration before \
         now (90m, 1h, 7d)"
            .to_owned()
    })
}

/// The time of a person's choice, which may be only a date.
#[derive(Debug, Clone, Copy)]
pub struct ChoiceTime {
    /// The time, or the start of the day.
    pub earliest: Timestamp,
    is_date: bool,
}

impl ChoiceTime {
    /// Accepts the same formats as [`parse_since`].
    pub fn parse(text: &str) -> Result<Self, String> {
        let is_date = clock::moment(&format!("{text}T00:00:00Z")).is_some();
        Ok(Self { earliest: parse_since(text)?, is_date })
    }

    /// Returns the time, or the end of the day. Returns `None` for today, so that the cluster's
    /// clock decides.
    pub fn latest(self) -> Option<Timestamp> {
        self.latest_at(SystemClock.now())
    }

    fn latest_at(self, now: Millis) -> Option<Timestamp> {
        match Millis::from_timestamp(&self.earliest) {
            Some(start) if self.is_date && start <= now => {
                let end = Millis(start.0 + clock::DAY_MS - 1);
                (end < now).then(|| end.timestamp())
            }
            _ => Some(self.earliest),
        }
    }
}

fn parse_past_time(text: &str, now: Millis) -> Option<Timestamp> {
    if let Some(ago) = clock::duration_ms(text, &["s", "m", "h", "d", "w"]) {
        let at = now.0.checked_sub(ago)?;
        return Some(Timestamp {
            seconds: i64::try_from(at / 1_000).ok()?,
            nanos: i32::try_from(at % 1_000).ok()? * 1_000_000,
        });
    }
    clock::moment(text).or_else(|| clock::moment(&format!("{text}T00:00:00Z")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Millis = Millis(1_800_000_000_250);

    fn seconds(text: &str) -> Option<i64> {
        parse_past_time(text, NOW).map(|at| at.seconds)
    }

    #[test]
    fn since_accepts_timestamps_dates_and_durations() {
        assert_eq!(seconds("2027-01-15T08:00:00Z"), Some(1_800_000_000));
        assert_eq!(seconds("2027-01-15T09:00:00+01:00"), Some(1_800_000_000));
        assert_eq!(seconds("2027-01-15"), Some(1_800_000_000 - 8 * 3_600));
        assert_eq!(seconds("1h"), Some(1_800_000_000 - 3_600));
        assert_eq!(seconds("90m"), Some(1_800_000_000 - 5_400));
        assert_eq!(seconds("7d"), Some(1_800_000_000 - 7 * 86_400));
    }

    #[test]
    fn latest_time_of_date_is_end_of_day() {
        let latest =
            |text| ChoiceTime::parse(text).unwrap().latest_at(NOW).map(|at| at.to_string());
        assert_eq!(latest("2027-01-14").unwrap(), "2027-01-14T23:59:59.999Z");
        assert_eq!(latest("2027-01-14T00:00:00Z").unwrap(), "2027-01-14T00:00:00Z");
        assert_eq!(latest("2027-01-15"), None);
        assert_eq!(latest("2027-01-16").unwrap(), "2027-01-16T00:00:00Z");
    }

    #[test]
    fn since_rejects_invalid_input() {
        for text in [
            "",
            "h",
            "-1h",
            "1.5h",
            "1y",
            "yesterday",
            "2027-13-01",
            "2027-1-5",
            "2027-01-15T08:00:00",
            "99999999999999999999d",
            "9999999w",
            "15.01.2027",
        ] {
            assert_eq!(parse_past_time(text, NOW), None, "{text}");
        }
    }

    #[test]
    fn timeout_enforces_units_and_bounds() {
        assert_eq!(parse_timeout("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_timeout("5"), Ok(Duration::from_secs(5)));
        assert_eq!(parse_timeout("2m"), Ok(Duration::from_secs(120)));
        for bad in ["", "s", "0s", "2h", "-1s", "1.5s", "99999m", "18446744073709551615m"] {
            assert!(parse_timeout(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn override_duration_accepts_minutes_to_days() {
        assert_eq!(parse_long_duration("30m"), Ok(Duration::from_mins(30)));
        assert_eq!(parse_long_duration("2h"), Ok(Duration::from_secs(7_200)));
        assert_eq!(parse_long_duration("1d"), Ok(Duration::from_hours(24)));
        for bad in ["", "h", "0h", "2", "2s", "-1h", "1.5h", "367d", "18446744073709551615d"] {
            assert!(parse_long_duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn until_round_trips_rfc3339() {
        let end = parse_until("2030-01-31T12:00:00Z").unwrap();
        assert_eq!(end.to_string(), "2030-01-31T12:00:00Z");
        for bad in
            ["", "tomorrow", "12:00", "2030-01-31", "2030-01-31T12:00:00", "2030-01-31 12:00:00Z"]
        {
            assert!(parse_until(bad).is_err(), "{bad}");
        }
    }
}
