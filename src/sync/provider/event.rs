//! The events that providers report, in one form for all of them.

use refrain_base::clock::{Clock as _, Millis, SystemClock};
use refrain_lists::latest_instant;
use serde_json::Value;

/// An event about one address. It has no `Debug` implementation, so that it cannot reach a log by
/// accident.
#[derive(Clone)]
pub struct Event {
    pub kind: Kind,
    pub address: String,
    pub scope: Scope,
    pub time: Time,
    /// The provider's message ID. Events with the same ID get the time of the first one.
    pub id: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An unsubscribe or a complaint by the person.
    OptOut,
    /// A suppression that may be the result of this connector's own write.
    Suppressed,
    /// The end of a suppression.
    Resubscribe,
    /// A suppression because mail is undeliverable. It is not an opt-out, but may hide one.
    Bounced,
    /// A text message that is likely to be an opt-out.
    Doubtful,
    /// A text message that is not clearly harmless.
    Unrecognized,
}

/// The part of a provider's mail or messages that a suppression stops.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    Account,
    /// The provider's list of complaints.
    Complaint,
    /// A scope that the provider does not reveal.
    Unknown,
    /// A group, tag, stream, topic, list or sender number.
    Named(String),
}

/// The time of an event, in milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Time {
    Exact(u64),
    /// An upper bound, such as the time of a contact's last edit.
    AtMost(u64),
    /// An upper bound for a suppression that began since the previous poll.
    Recent(u64),
    Unknown,
}

impl Event {
    /// Creates an event for a webhook, or for a row that has its own time.
    pub fn new(kind: Kind, address: &Value, scope: Scope, time: &Value) -> Self {
        Self {
            kind,
            address: text(address),
            scope,
            time: parse_time(&text(time)).map_or(Time::Unknown, Time::Exact),
            id: None,
        }
    }

    /// Marks the time as an upper bound.
    pub fn at_most(mut self) -> Self {
        self.time = Time::AtMost(self.time.or(now()));
        self
    }
}

impl Scope {
    pub fn named(name: &Value) -> Self {
        Self::Named(text(name))
    }

    /// Returns the named scope, or the whole account if there is no name.
    pub fn or_account(name: Option<impl ToString>) -> Self {
        name.map_or(Self::Account, |name| Self::Named(name.to_string()))
    }
}

impl Time {
    pub fn or(self, default: u64) -> u64 {
        match self {
            Self::Exact(time) | Self::AtMost(time) | Self::Recent(time) => time,
            Self::Unknown => default,
        }
    }
}

pub fn now() -> u64 {
    SystemClock.now().0
}

/// Formats a time as RFC 3339, in whole seconds.
pub fn rfc3339(time: u64) -> String {
    Millis(time - time % 1_000).timestamp().to_string()
}

/// Returns the text of a string or a number, and an empty string for any other value.
pub fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

/// Returns the items of an array, and no items for any other value.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Parses RFC 3339, RFC 2822 or Unix time. Whole seconds are rounded up, because an opt-out
/// that is dated too early would not revoke a consent from the same second.
fn parse_time(text: &str) -> Option<u64> {
    let time = latest_instant(text, Millis::MAX).ok()??;
    let millis = Millis::from_timestamp(&time)?.0;
    Some(millis + if time.nanos == 0 { 999 } else { 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn provider_times_are_parsed_and_whole_seconds_rounded_up() {
        for (text, offset) in [
            ("1796119200", Some(999)),
            ("1796119200.5", Some(500)),
            ("1796119200250", Some(250)),
            ("2026-12-01T10:00:00.1234567Z", Some(123)),
            ("2026-12-01T05:00:00-05:00", Some(999)),
            ("2026-12-01 10:00:00 UTC", Some(999)),
            ("Tue, 01 Dec 2026 10:00:00 UTC", Some(999)),
            ("Tue, 01 Dec 2026 10:00:00 +0000", Some(999)),
            ("Tue, 01 Dec 2026 05:00:00 -0500", Some(999)),
            ("Mon, 01 Jan 0001 00:00:00 UTC", None),
            ("0", None),
            ("", None),
        ] {
            let expected = offset.map(|offset| 1_796_119_200_000 + offset);
            assert_eq!(parse_time(text), expected, "{text}");
        }
    }
}
