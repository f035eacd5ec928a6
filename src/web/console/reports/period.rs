//! The period of a report, and the presets that the page offers.

use prost_types::Timestamp;
use refrain_api::status::Input;
use refrain_formats::labels::day;

use crate::{
    console::components::{DAY, parse_day, unix_timestamp},
    fields::Fields,
};

/// A range of whole UTC days. Both ends are inclusive.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Period {
    pub first: Timestamp,
    pub last: Timestamp,
}

impl Period {
    /// Reads the `preset` field, or else `since` and `until`. Defaults to the 30 days that end
    /// today.
    pub fn from_fields(fields: &Fields, now: i64) -> Result<Self, Input> {
        let mut presets = Self::presets(now).into_iter();
        if let Some((_, preset)) = presets.find(|(name, _)| *name == fields.get("preset")) {
            return Ok(preset);
        }
        let last = parse_day(fields.get("until"))?.unwrap_or(unix_timestamp(now - now % DAY));
        let first = parse_day(fields.get("since"))?;
        let first = first.unwrap_or(unix_timestamp(last.seconds - 29 * DAY));
        Ok(Self { first, last })
    }

    /// Returns the exclusive end of the period.
    pub fn end(&self) -> Timestamp {
        unix_timestamp(self.last.seconds + DAY)
    }

    /// Returns the named periods, given the current time in seconds.
    pub fn presets(now: i64) -> [(&'static str, Self); 5] {
        let today = unix_timestamp(now - now % DAY);
        let date = day(&today);
        let mut parts = date.split('-').map(|part| part.parse().unwrap_or(1));
        let (year, month): (i64, i64) = (parts.next().unwrap_or(1), parts.next().unwrap_or(1));
        // Months are counted from January of the year 0.
        let start = |months: i64| {
            let month = u8::try_from(months % 12 + 1).unwrap_or(1);
            Timestamp::date(months / 12, month, 1).unwrap_or_default()
        };
        let until_today = |first| Self { first, last: today };
        let before = |end: i64, months: i64| Self {
            first: start(end - months),
            last: unix_timestamp(start(end).seconds - DAY),
        };
        let (january, quarter) = (year * 12, year * 12 + (month - 1) / 3 * 3);
        [
            ("Last 30 days", until_today(unix_timestamp(today.seconds - 29 * DAY))),
            ("This quarter", until_today(start(quarter))),
            ("Last quarter", before(quarter, 3)),
            ("This year", until_today(start(january))),
            ("Last year", before(january, 12)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn presets_follow_calendar_quarters_and_years() {
        let days = |now: &str| {
            let presets = Period::presets(now.parse::<Timestamp>().unwrap().seconds);
            presets.map(|(_, period)| format!("{} {}", day(&period.first), day(&period.last)))
        };
        let expected = [
            "2028-01-31 2028-02-29",
            "2028-01-01 2028-02-29",
            "2027-10-01 2027-12-31",
            "2028-01-01 2028-02-29",
            "2027-01-01 2027-12-31",
        ];
        assert_eq!(days("2028-02-29T23:59:59Z"), expected);
        assert_eq!(days("2026-12-31T00:00:00Z")[2], "2026-07-01 2026-09-30");
    }
}
