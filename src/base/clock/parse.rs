//! Parsers for durations and timestamps.

use prost_types::Timestamp;

/// Parses a duration such as `90m` and returns it in milliseconds. The unit must be one of `units`,
/// so that `1M` is not parsed as a month.
pub fn duration_ms(text: &str, units: &[&str]) -> Option<u64> {
    if !units.contains(&text.trim_start_matches(|c: char| c.is_ascii_digit())) {
        return None;
    }
    humantime::parse_duration(text).ok()?.as_millis().try_into().ok()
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
