//! Parsers for durations, dates and times.

use prost_types::Timestamp;

use super::Millis;

const UNITS: [(&str, u64); 6] = [
    ("ms", 1),
    ("s", 1_000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 24 * 3_600_000),
    ("w", 7 * 24 * 3_600_000),
];

/// Parses a duration such as `90m` and returns it in milliseconds. The unit must be one of `units`.
pub fn duration_ms(text: &str, units: &[&str]) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = text.get(digits.len()..)?;
    let known = UNITS.iter().filter(|(name, _)| units.contains(name));
    let (_, length) = known.into_iter().find(|(name, _)| *name == unit)?;
    digits.parse::<u64>().ok()?.checked_mul(*length)
}

/// Parses an RFC 3339 timestamp. Unlike the `Timestamp` parser, this rejects a bare date or a time
/// without a UTC offset, because both are ambiguous.
pub fn moment(text: &str) -> Option<Timestamp> {
    let time = text.get(10..)?.strip_prefix(['T', 't'])?;
    let has_offset = time.ends_with(['Z', 'z']) || {
        let at = time.len().checked_sub(6)?;
        let offset = time.get(at..)?.as_bytes();
        matches!(offset, [b'+' | b'-', _, _, b':', _, _])
    };
    if has_offset { text.parse().ok() } else { None }
}

/// 2000-01-01 as Unix time. Earlier dates are rejected, because other systems use dates such as
/// 1970-01-01 as placeholders for an unknown time.
const MIN_STATED_SECONDS: i64 = 946_684_800;

/// Parses the time at which a person stated a preference. Accepts the formats used in exports from
/// other systems.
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
pub fn said(text: &str, now: Millis) -> Result<Option<Timestamp>, &'static str> {
    let mut ranges = interpretations(text);
    ranges.retain(|(first, _)| first.seconds >= MIN_STATED_SECONDS);
    if ranges.is_empty() {
        return Err("invalid date or time");
    }
    let now = i64::try_from(now.0 / 1_000).unwrap_or(i64::MAX);
    ranges.retain(|(first, _)| first.seconds <= now);
    let last = ranges.into_iter().map(|(_, last)| last);
    let last = last.max_by_key(|time| (time.seconds, time.nanos));
    let last = last.ok_or("the time is in the future")?;
    Ok((last.seconds <= now).then_some(last))
}

/// Returns the earliest and the latest instant that `text` can denote, also in the future.
///
/// # Errors
///
/// Returns a message if the value cannot be parsed or is before the year 2000.
pub fn said_range(text: &str) -> Result<(Timestamp, Timestamp), &'static str> {
    match interpretations(text)[..] {
        [(first, last)] if first.seconds >= MIN_STATED_SECONDS => Ok((first, last)),
        _ => Err("invalid date or time"),
    }
}

/// Returns the earliest and latest instant for each possible interpretation of `text`.
fn interpretations(text: &str) -> Vec<(Timestamp, Timestamp)> {
    let text = text.trim();
    if let Some(at) = parse_unix_time(text) {
        return vec![(at, at)];
    }
    let (date, time) = text.split_once([' ', 'T', 't']).unwrap_or((text, ""));
    let within = |date: &String| {
        let (first, last) = times(time)?;
        Some((moment(&format!("{date}T{first}"))?, moment(&format!("{date}T{last}"))?))
    };
    dates(date.trim_end_matches(',')).iter().filter_map(within).collect()
}

/// Parses Unix time, either in seconds with an optional fraction or in milliseconds.
fn parse_unix_time(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if !(whole.to_owned() + fraction).bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: i64 = whole.parse().ok()?;
    let (seconds, nanos) = match whole.len() {
        9 | 10 => (number, format!("{fraction:0<9.9}").parse().ok()?),
        13 => (number / 1_000, i32::try_from(number % 1_000).ok()? * 1_000_000),
        _ => return None,
    };
    Some(Timestamp { seconds, nanos })
}

/// Returns each possible interpretation of a date, formatted as `YYYY-MM-DD`.
fn dates(text: &str) -> Vec<String> {
    let parts: Vec<&str> = match text.len() {
        // Date without separators, such as `20260302`.
        8 if text.bytes().all(|byte| byte.is_ascii_digit()) => {
            vec![&text[..4], &text[4..6], &text[6..]]
        }
        _ => text.split(['-', '/', '.']).collect(),
    };
    let date = |year: &str, month: &str, day: &str| format!("{year}-{month:0>2}-{day:0>2}");
    match parts[..] {
        [year, month, day] if year.len() == 4 => vec![date(year, month, day)],
        [day, month, year] if text.contains('.') => vec![date(year, month, day)],
        [one, other, year] => vec![date(year, one, other), date(year, other, one)],
        _ => Vec::new(),
    }
}

/// Parses a time of day and returns the earliest and latest times that it could denote, each with a
/// UTC offset.
fn times(text: &str) -> Option<(String, String)> {
    let text: String = text.split_whitespace().collect();
    let text = text.to_ascii_uppercase().replace("UTC", "Z").replace("GMT", "Z");
    let (clock, offset) = text.split_at(text.find(['Z', '+', '-']).unwrap_or(text.len()));
    let (earliest, latest) = match offset.len() {
        0 => ("+14:00".to_owned(), "-12:00".to_owned()),
        // Offset in hours, such as `+00`.
        3 => (format!("{offset}:00"), format!("{offset}:00")),
        // Offset without a colon, such as `+0000`.
        5 if offset.is_ascii() => {
            let offset = format!("{}:{}", &offset[..3], &offset[3..]);
            (offset.clone(), offset)
        }
        _ => (offset.to_owned(), offset.to_owned()),
    };
    let meridiem = ["AM", "PM"].into_iter().find(|suffix| clock.ends_with(suffix));
    let clock = clock.trim_end_matches(['A', 'P', 'M']);
    let parts: Vec<&str> = match clock.len() {
        0 => Vec::new(),
        // Time without separators, such as `111244`.
        6 if clock.bytes().all(|byte| byte.is_ascii_digit()) => {
            vec![&clock[..2], &clock[2..4], &clock[4..]]
        }
        _ => clock.split(':').collect(),
    };
    let (hour, minute, first, last) = match parts[..] {
        [] if text.is_empty() => {
            return Some((format!("00:00:00{earliest}"), format!("23:59:59{latest}")));
        }
        [hour, minute] => (hour, minute, "00", "59"),
        [hour, minute, second] => (hour, minute, second, second),
        _ => return None,
    };
    let hour: u8 = hour.parse().ok()?;
    let hour = match meridiem {
        Some(_) if !(1..=12).contains(&hour) => return None,
        Some("PM") => hour % 12 + 12,
        Some(_) => hour % 12,
        None => hour,
    };
    let at = |second, offset| format!("{hour:02}:{minute}:{second}{offset}");
    Some((at(first, earliest), at(last, latest)))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let parsed = said(text, NOW).expect(text).expect(text);
            assert_eq!(parsed.to_string(), expected, "{text}");
        }
        let exact = said("2024-01-02 03:04:05.123456+00", NOW).unwrap().unwrap();
        assert_eq!((exact.seconds, exact.nanos), (1_704_164_645, 123_456_000));
        // These values could be before or after `NOW`, depending on the time zone.
        for text in ["2026-03-09", "2026-03-10", "2026-03-10 13:59:59"] {
            assert_eq!(said(text, NOW), Ok(None), "{text}");
        }
    }

    #[test]
    fn invalid_or_future_time_is_rejected() {
        for text in ["2026-03-10T00:00:01Z", "2026-03-11", "2026-03-10 14:00:01"] {
            assert_eq!(said(text, NOW), Err("the time is in the future"), "{text}");
        }
        for text in [
            "",
            "x",
            "yes",
            "13/13/2025",
            "2026-13-02",
            "2026-03-02 13:00 PM",
            "2026-03-02 09",
            "12345",
            "0000-00-00 00:00:00",
            "1970-01-01 00:00:00",
            "\u{e9}\u{e9}\u{e9}\u{e9}\u{e9}",
            "\u{e9}23456789012345",
        ] {
            assert_eq!(said(text, NOW), Err("invalid date or time"), "{text}");
        }
    }
}
