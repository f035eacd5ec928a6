//! Converts the dates and times in exported lists to the instants that they can denote.

mod stated;
mod text;

use std::fmt;

use jiff::{
    SignedDuration,
    tz::{Offset, TimeZone},
};
use prost_types::Timestamp;
use refrain_base::clock::{Clock as _, DAY_MS, Millis, SystemClock};
use serde::Deserialize;

pub use self::text::{Reading, is_end_of_time, is_missing, read};
use self::{stated::Instants, text::may_name_zone};
use super::columns::simplified;

const INVALID: &str = "invalid date or time";

/// The order of the day and the month in a date such as `03/04/2026`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum DateOrder {
    DayFirst,
    MonthFirst,
}

impl TryFrom<String> for DateOrder {
    type Error = &'static str;

    /// Accepts `day-first`, `month-first`, or a pattern such as `DD/MM/YYYY` or `%m/%d/%Y`.
    fn try_from(text: String) -> Result<Self, Self::Error> {
        let mut letters: Vec<char> = simplified(&text).chars().collect();
        letters.dedup();
        match &*String::from_iter(letters) {
            "dayfirst" => Ok(Self::DayFirst),
            "monthfirst" => Ok(Self::MonthFirst),
            pattern if pattern.starts_with("dmy") => Ok(Self::DayFirst),
            pattern if pattern.starts_with("mdy") => Ok(Self::MonthFirst),
            _ => Err("expected `day-first` or `month-first`; other date formats are detected"),
        }
    }
}

impl fmt::Display for DateOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DayFirst => "day-first",
            Self::MonthFirst => "month-first",
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum TimeError {
    Invalid(&'static str),
    /// The date needs a [`DateOrder`], or contradicts the given one.
    Order,
}

impl TimeError {
    pub fn message(&self) -> &'static str {
        match self {
            Self::Invalid(message) => message,
            Self::Order => "the order of the day and the month is unknown",
        }
    }
}

/// Like [`parse`], but returns the earlier of the readings in either order.
pub fn parse_earliest(text: &str, zone: Option<&Zone>) -> Result<Timestamp, TimeError> {
    let [one, other] =
        [DateOrder::DayFirst, DateOrder::MonthFirst].map(|order| parse(text, Some(order), zone));
    match (one, other) {
        (Ok(one), Ok(other)) => Ok(if one.seconds < other.seconds { one } else { other }),
        (Err(TimeError::Order), other) | (Err(_), other @ Ok(_)) => other,
        (one, _) => one,
    }
}

/// Returns the time of an opt-out: the latest instant that `text` can denote, or the current time
/// if that is earlier.
pub fn parse(
    text: &str,
    order: Option<DateOrder>,
    zone: Option<&Zone>,
) -> Result<Timestamp, TimeError> {
    let [earliest, latest] = parse_past(text, order, zone)?.bounds();
    Ok(Millis::to_import(earliest, latest, SystemClock.now()).timestamp())
}

/// Returns a time that the cluster replaces with its own, for an opt-out with an unreadable one.
pub fn unknown() -> Timestamp {
    Millis(SystemClock.now().0 + DAY_MS).timestamp()
}

/// Returns the earliest instant that `text` can denote, so that a consent cannot overtake an
/// opt-out.
pub fn parse_consent(
    text: &str,
    order: Option<DateOrder>,
    zone: Option<&Zone>,
) -> Result<Timestamp, TimeError> {
    let [earliest, latest] = parse_past(text, order, zone)?.bounds();
    Ok(Millis::to_load(earliest, latest).timestamp())
}

fn parse_past(
    text: &str,
    order: Option<DateOrder>,
    zone: Option<&Zone>,
) -> Result<Span, TimeError> {
    let span = parse_span(text, order, zone)?;
    if span.earliest.unsigned_abs() > SystemClock.now().0 {
        return Err(TimeError::Invalid("the time is in the future"));
    }
    Ok(span)
}

/// The time zone of a file's times that have no UTC offset.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Zone {
    pub name: String,
    rules: TimeZone,
}

impl Zone {
    /// Parses a name such as `Europe/Berlin` or `UTC`, or an offset such as `+01:00`.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let offset = || {
            let (hours, minutes) = text.strip_prefix(['+', '-'])?.split_once(':')?;
            let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
            let seconds = i32::from(hours.parse::<u8>().ok()?) * 3_600 + i32::from(minutes) * 60;
            Offset::from_seconds(if text.starts_with('-') { -seconds } else { seconds }).ok()
        };
        let rules = offset().map(TimeZone::fixed).or_else(|| TimeZone::get(text).ok());
        let rules = rules.ok_or("expected a time zone such as Europe/Berlin, UTC or +01:00")?;
        Ok(Self { name: text.to_owned(), rules })
    }
}

impl TryFrom<String> for Zone {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text)
    }
}

/// The earliest and latest instant that a cell can denote, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub earliest: i64,
    pub latest: i64,
    has_offset: bool,
}

impl Span {
    pub const UNKNOWN: Self = Self { earliest: i64::MIN, latest: i64::MAX, has_offset: true };

    /// The difference between the first and the last time zone.
    const ZONES_MS: i64 = 26 * 3_600_000;

    pub fn of(text: &str, order: Option<DateOrder>) -> Self {
        parse_past(text, order, None).unwrap_or(Self::UNKNOWN)
    }

    fn bounds(self) -> [Millis; 2] {
        [self.earliest, self.latest].map(|ms| Millis(ms.unsigned_abs()))
    }

    /// Returns the day of the span's middle in `zone` or UTC, in days since 1970.
    pub fn day(self, zone: Option<&Zone>) -> i64 {
        let at = jiff::Timestamp::from_millisecond(self.middle()).ok();
        let offset = zone.zip(at).map_or(0, |(zone, at)| zone.rules.to_offset(at).seconds());
        (self.middle() + i64::from(offset) * 1_000).div_euclid(DAY_MS.cast_signed())
    }

    fn middle(self) -> i64 {
        self.earliest.midpoint(self.latest)
    }

    /// Narrows a span without a UTC offset to one zone. It stays wider if the clocks were changed.
    fn in_zone(self, zone: &Zone) -> Option<Self> {
        let instants = |local_ms: i64| {
            let local = jiff::Timestamp::from_millisecond(local_ms).ok()?;
            let ambiguous = zone.rules.to_ambiguous_timestamp(Offset::UTC.to_datetime(local));
            Some(
                [ambiguous.earlier().ok()?, ambiguous.later().ok()?]
                    .map(jiff::Timestamp::as_millisecond),
            )
        };
        let [earliest, _] = instants(self.earliest + 14 * 3_600_000)?;
        let [_, latest] = instants(self.latest - 12 * 3_600_000)?;
        Some(Self { earliest, latest, has_offset: true })
    }

    pub fn union(self, other: Self) -> Self {
        Self {
            earliest: self.earliest.min(other.earliest),
            latest: self.latest.max(other.latest),
            has_offset: self.has_offset || other.has_offset,
        }
    }

    /// Returns whether this is certainly earlier than another time of the same file. Times without
    /// a UTC offset are taken to be in one zone.
    pub fn precedes(self, other: Self) -> bool {
        let margin = if self.has_offset || other.has_offset { 0 } else { Self::ZONES_MS };
        self.latest - margin < other.earliest
    }
}

/// Returns the instants that the time of an event can denote. A time without a UTC offset is in
/// `zone`, unless it names another one.
pub fn parse_span(
    text: &str,
    order: Option<DateOrder>,
    zone: Option<&Zone>,
) -> Result<Span, TimeError> {
    let span = span_in(text, order, zone)?;
    // An abbreviation such as `CST` has several meanings, of which the zone's own prevails.
    if let Some(zone) = zone
        && text.ends_with(char::is_alphabetic)
        && let Some((local, name)) = text.rsplit_once(' ')
        && let Ok(at) = jiff::Timestamp::from_millisecond(span.middle())
        && zone.rules.to_offset_info(at).abbreviation() == name
    {
        return span_in(local, order, Some(zone));
    }
    Ok(span)
}

fn span_in(text: &str, order: Option<DateOrder>, zone: Option<&Zone>) -> Result<Span, TimeError> {
    let Instants { first, last } = read_in_order(text, order)?;
    let (first, last) = (timestamp(first), timestamp(last));
    if is_end_of_time(text) {
        return Err(TimeError::Invalid("the date is a placeholder"));
    }
    // A time in whole seconds may have been truncated.
    let (earliest, latest) = (millis(first), millis(last) + if last.nanos == 0 { 999 } else { 0 });
    let span = Span { earliest, latest, has_offset: latest - earliest < Span::ZONES_MS };
    match zone {
        Some(zone) if !span.has_offset && !may_name_zone(text) => {
            Ok(span.in_zone(zone).unwrap_or(span))
        }
        _ => Ok(span),
    }
}

fn timestamp(unix_time: SignedDuration) -> Timestamp {
    Timestamp { seconds: unix_time.as_secs(), nanos: unix_time.subsec_nanos() }
}

/// Converts a time to the precision in which the cluster stores it.
pub fn millis(time: Timestamp) -> i64 {
    let fraction = i64::from(time.nanos / 1_000_000);
    time.seconds.saturating_mul(1_000).saturating_add(fraction)
}

fn read_in_order(text: &str, order: Option<DateOrder>) -> Result<Instants, TimeError> {
    let instants = match (read(text).ok_or(TimeError::Invalid(INVALID))?, order) {
        (Reading::Implies(implied, _), Some(order)) if implied != order => {
            return Err(TimeError::Order);
        }
        (Reading::Certain(instants) | Reading::Implies(_, instants), _) => instants,
        (Reading::Either { month_first, .. }, Some(DateOrder::MonthFirst)) => month_first,
        (Reading::Either { has_periods: false, .. }, None) => return Err(TimeError::Order),
        (Reading::Either { day_first, .. }, _) => day_first,
    };
    instants.ok_or(TimeError::Invalid(INVALID))
}

/// Parses the time at which a person stated a preference, without knowing the source's
/// conventions.
///
/// A value is ambiguous if it has no UTC offset, has no time of day, or could be either day-first
/// or month-first. Such a value resolves to the latest possible instant in any time zone. Choosing
/// an earlier instant could make an opt-out appear older than the consent that it revoked.
///
/// Returns `None` if the resolved instant is after `now`. The caller should then use the current
/// time.
///
/// # Errors
///
/// Returns a message if the value cannot be parsed, is before the year 2000, or is in the future
/// under every interpretation.
pub fn latest_instant(text: &str, now: Millis) -> Result<Option<Timestamp>, &'static str> {
    if is_missing(text) {
        return Err(INVALID);
    }
    let readings = match read(text.trim()).ok_or(INVALID)? {
        Reading::Certain(instants)
        | Reading::Implies(_, instants)
        | Reading::Either { day_first: instants, has_periods: true, .. } => [instants, None],
        Reading::Either { day_first, month_first, has_periods: false } => [day_first, month_first],
    };
    let mut readings = readings.into_iter().flatten().peekable();
    readings.peek().ok_or(INVALID)?;
    let now = now.timestamp().seconds;
    let past = readings.filter(|instants| instants.first.as_secs() <= now);
    let last = past.map(|instants| instants.last).max().ok_or("the time is in the future")?;
    Ok((last.as_secs() <= now).then(|| timestamp(last)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exported_formats_resolve_to_latest_instant() {
        let exact = "2025-03-02T09:14:02Z";
        let (local, whole_day) = ("2025-03-02T21:14:02.999Z", "2025-03-03T11:59:59Z");
        for (text, expected) in [
            ("Sun, 02 Mar 2025 09:14:02 UTC", exact),
            ("Sun, 2 Mar 2025 10:14:02 +0100 (CET)", exact),
            ("Sun, 02 Mar 2025 04:14:02 EST", exact),
            ("Sun Mar 02 2025 10:14:02 GMT+0100 (Central European Time)", exact),
            ("Sun Mar  2 09:14:02 UTC 2025", exact),
            ("2025-03-02 09:14:02 +0000 UTC", exact),
            ("2025-03-02T10:14:02+01:00[Europe/Paris]", exact),
            ("1740906842", exact),
            ("1740906842000000", exact),
            ("March 2nd, 2025 at 9:14:02 AM", local),
            ("2025-03-02 09:14:02 IST", local),
            ("2025/03/02 09:14:02", local),
            ("20250302091402", local),
            ("45718.38474537", local),
            ("45718", whole_day),
            ("2-Mar-25", whole_day),
            ("02MAR2025", whole_day),
            ("2. März 2025", whole_day),
            ("02.03.2025", whole_day),
        ] {
            let time = parse(text, None, None).map(|time| time.to_string());
            assert_eq!(time.as_deref(), Ok(expected), "{text}");
        }
        for text in ["soon", "March 2025", "25-03-02", "31/31/2025", "7", "1e9", "12:30"] {
            assert!(matches!(parse(text, None, None), Err(TimeError::Invalid(_))), "{text}");
        }
    }

    #[test]
    fn zone_makes_a_local_time_exact() {
        let berlin = Zone::parse("Europe/Berlin").ok();
        for (text, zone, consent, opt_out) in [
            ("2025-03-02 09:14:02", &None, "03-01T19:14:02.001Z", "03-02T21:14:02.999Z"),
            ("2025-03-02", &None, "03-01T10:00:00.002Z", "03-03T11:59:59Z"),
            ("2025-03-02 09:14:02", &berlin, "03-02T08:14:02Z", "03-02T08:14:02Z"),
            ("2025-03-02 09:14:02.5", &berlin, "03-02T08:14:02.500Z", "03-02T08:14:02.500Z"),
            ("2025-07-02 09:14", &berlin, "07-02T07:14:00Z", "07-02T07:14:59Z"),
            ("2025-03-02T09:14:02Z", &berlin, "03-02T09:14:02Z", "03-02T09:14:02Z"),
            ("2025-03-02", &berlin, "03-01T23:00:00.001Z", "03-02T22:59:59.999Z"),
            ("2025-03-02 09:14:02 GMT-6", &berlin, "03-01T19:14:02.001Z", "03-02T21:14:02.999Z"),
            ("2025-03-02 19:14:02 WITA", &berlin, "03-02T05:14:02.001Z", "03-03T07:14:02.999Z"),
            // The clocks showed this time twice.
            ("2025-10-26 02:30:00", &berlin, "10-26T00:30:00.001Z", "10-26T01:30:00.999Z"),
        ] {
            let times = [parse_consent, parse]
                .map(|parse| parse(text, None, zone.as_ref()).unwrap().to_string());
            assert_eq!(times, [consent, opt_out].map(|time| format!("2025-{time}")), "{text}");
        }
    }

    #[test]
    fn ambiguous_date_needs_an_order() {
        let day =
            |text, order| parse(text, order, None).map(|time| time.to_string()[..10].to_owned());
        let (day_first, month_first) = (Some(DateOrder::DayFirst), Some(DateOrder::MonthFirst));
        assert_eq!(day("02/03/2025 9:14", None), Err(TimeError::Order));
        assert_eq!(day("02/03/2025 9:14", day_first).unwrap(), "2025-03-02");
        assert_eq!(day("2/3/25 9:14", month_first).unwrap(), "2025-02-03");
        assert_eq!(day("13/03/2025 9:14", None).unwrap(), "2025-03-13");
        assert_eq!(day("13/03/2025 9:14", month_first), Err(TimeError::Order));
    }

    /// 2026-03-10T00:00:00Z
    const NOW: Millis = Millis(1_773_100_800_000);

    #[test]
    fn ambiguous_time_resolves_to_latest_instant() {
        for (text, expected) in [
            ("2026-03-02T09:14:02Z", "2026-03-02T09:14:02Z"),
            ("2026-03-02T08:58:33-05:00", "2026-03-02T13:58:33Z"),
            ("2026-03-02 09:14:02 UTC", "2026-03-02T09:14:02Z"),
            ("2026-03-02 09:14:02", "2026-03-02T21:14:02Z"),
            ("20260302T111244", "2026-03-02T23:12:44Z"),
            ("2026-03-02T09:14:02+0200", "2026-03-02T07:14:02Z"),
            ("2026-03-02 09:14:02 -0500", "2026-03-02T14:14:02Z"),
            ("2026-03-02", "2026-03-03T11:59:59Z"),
            (" 2026-03-02 ", "2026-03-03T11:59:59Z"),
            ("2026-03-02 09:14:02 GMT", "2026-03-02T09:14:02Z"),
            ("20260302", "2026-03-03T11:59:59Z"),
            ("1443651141", "2015-09-30T22:12:21Z"),
            ("1586972262.0", "2020-04-15T17:37:42Z"),
            ("1586972262000", "2020-04-15T17:37:42Z"),
            ("02.03.2024 10:11", "2024-03-02T22:11:59Z"),
            ("2024-01-02 03:04", "2024-01-02T15:04:59Z"),
            ("2024/01/02 03:04:05", "2024-01-02T15:04:05Z"),
            ("2024-01-02 03:04:05+00", "2024-01-02T03:04:05Z"),
            ("2024-01-02 03:04Z", "2024-01-02T03:04:59Z"),
            // Ambiguous dates resolve to the later interpretation: February 1 instead of January 2.
            ("1/2/2024 3:04:05 PM", "2024-02-02T03:04:05Z"),
            ("1/2/2024, 12:04:05 am", "2024-02-01T12:04:05Z"),
            ("1/31/2024 3:04", "2024-01-31T15:04:59Z"),
            ("02/03/2026", "2026-03-03T11:59:59Z"),
            // December 1 is in the future, so this must be January 12.
            ("01/12/2026", "2026-01-13T11:59:59Z"),
        ] {
            let parsed = latest_instant(text, NOW).expect(text).expect(text);
            assert_eq!(parsed.to_string(), expected, "{text}");
        }
        let exact = latest_instant("2024-01-02 03:04:05.123456+00", NOW).unwrap().unwrap();
        assert_eq!((exact.seconds, exact.nanos), (1_704_164_645, 123_456_000));
        // These values could be before or after `NOW`, depending on the time zone.
        for text in ["2026-03-09", "2026-03-10", "2026-03-10 13:59:59"] {
            assert_eq!(latest_instant(text, NOW), Ok(None), "{text}");
        }
    }

    #[test]
    fn invalid_or_future_time_is_rejected() {
        for text in ["2026-03-10T00:00:01Z", "2026-03-11", "2026-03-10 14:00:01"] {
            assert_eq!(latest_instant(text, NOW), Err("the time is in the future"), "{text}");
        }
        for text in [
            "",
            "x",
            "yes",
            "13/13/2025",
            "2026-13-02",
            "2026-03-02 13:00 PM",
            "2026-03-02 09",
            "2026-03-02 09:1",
            "2026-03-02 09:14+24:00",
            "12345",
            "0000-00-00 00:00:00",
            "1970-01-01 00:00:00",
            "\u{e9}\u{e9}\u{e9}\u{e9}\u{e9}",
            "\u{e9}23456789012345",
        ] {
            assert_eq!(latest_instant(text, NOW), Err("invalid date or time"), "{text}");
        }
    }
}
