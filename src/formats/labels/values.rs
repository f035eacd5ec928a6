//! Formatting of numbers, sizes and times.

use prost_types::Timestamp;
use refrain_base::clock::{DAY_MS, Millis};

/// Formats a number with thousands separators: `12,345`.
pub fn group_digits(number: u64) -> String {
    indicatif::HumanCount(number).to_string()
}

/// Formats a count with a singular or plural noun: `1 row`, `2,000 rows`.
pub fn pluralize(number: u64, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", group_digits(number))
}

/// Formats a size in bytes: `12.3 MiB`.
pub fn size(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string()
}

/// Formats a timestamp as RFC 3339, or returns an empty string for `None`.
pub fn rfc3339(time: Option<&Timestamp>) -> String {
    time.map_or_default(ToString::to_string)
}

/// Formats a timestamp with minute precision: `2026-03-12 09:41 UTC`.
pub fn utc_minute(time: &Timestamp) -> String {
    let time = time.to_string();
    time.get(..16).unwrap_or(&time).replace('T', " ") + " UTC"
}

/// Formats the UTC date of a timestamp as `YYYY-MM-DD`.
pub fn day(time: &Timestamp) -> String {
    let time = time.to_string();
    time.split('T').next().unwrap_or_default().to_owned()
}

/// Returns the date that a list gave without a time.
pub fn date_only(time: &Timestamp) -> Option<String> {
    let at = Millis::from_timestamp(time).filter(|at| at.is_imported_date())?;
    Some(day(&Millis(at.0.saturating_sub(DAY_MS)).timestamp()))
}

/// Formats a delay in the largest unit that fits: `Immediate`, `45 minutes`, `2.5 days`.
pub fn delay(ms: u64) -> String {
    match ms {
        0..1_000 => "Immediate".to_owned(),
        1_000..120_000 => pluralize(ms / 1_000, "second"),
        120_000..7_200_000 => pluralize(ms / 60_000, "minute"),
        7_200_000..172_800_000 => pluralize(ms / 3_600_000, "hour"),
        _ => format!("{}.{} days", ms / DAY_MS, ms % DAY_MS * 10 / DAY_MS),
    }
}

/// Formats a delay in days, rounded to two decimal places: `0.25`.
pub fn days(ms: u64) -> String {
    let hundredths = ms.saturating_add(DAY_MS / 200) / (DAY_MS / 100);
    format!("{}.{:02}", hundredths / 100, hundredths % 100)
}
