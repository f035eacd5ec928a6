//! A date and time as an export states it, and the instants that it can denote.

use jiff::{
    SignedDuration,
    civil::{Date, DateTime, Time, date, time},
    fmt::temporal::DateTimeParser,
    tz::Offset,
};

const UNIX_EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// 2000-01-01 as Unix time. Earlier dates are rejected, because other systems use dates such as
/// 1970-01-01 as placeholders for an unknown time.
const MIN_STATED: SignedDuration = SignedDuration::from_secs(946_684_800);

/// The earliest and the latest instant, as Unix time. Unlike `jiff::Timestamp`, a duration can
/// represent the end of the year 9999.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Instants {
    pub first: SignedDuration,
    pub last: SignedDuration,
}

impl Instants {
    pub fn exact(at: SignedDuration) -> Option<Self> {
        (at >= MIN_STATED).then_some(Self { first: at, last: at })
    }
}

/// The first and the last time of day, and the UTC offset if it is known.
#[derive(Clone, Copy)]
pub struct TimeOfDay {
    first: Time,
    last: Time,
    offset: Option<Offset>,
}

impl TimeOfDay {
    pub const WHOLE_DAY: Self =
        Self { first: Time::midnight(), last: time(23, 59, 59, 0), offset: None };

    pub fn local(time: Time) -> Self {
        Self { first: time, last: time, offset: None }
    }

    /// Parses `9:14`, `09:14:02.5` or `091402`. The marker is `AM`, `PM` or empty.
    pub fn parse(clock: &str, marker: &str) -> Option<Self> {
        let padding = match clock.find(':') {
            Some(1) => "0",
            None if clock.len() != 6 => return None,
            _ => "",
        };
        // The precision ends at nanoseconds, which is 19 characters.
        let time: Time = format!("{:.19}", ["T", padding, clock].concat()).parse().ok()?;
        let hour = match (marker, time.hour()) {
            ("", hour) => hour,
            ("AM", hour @ 1..=12) => hour % 12,
            ("PM", hour @ 1..=12) => hour % 12 + 12,
            _ => return None,
        };
        let first = time.with().hour(hour).build().ok()?;
        let has_seconds = clock.matches(':').count() != 1;
        let last = if has_seconds { first } else { first.with().second(59).build().ok()? };
        Some(Self { first, last, offset: None })
    }

    /// Applies an offset such as `Z`, `+01`, `-0600` or `+01:00`, unless it is empty.
    pub fn with_offset(self, offset: &str) -> Option<Self> {
        let offset = match offset {
            "" => None,
            "Z" => Some(Offset::UTC),
            _ => Some(DateTimeParser::new().parse_time_zone(offset).ok()?.to_fixed_offset().ok()?),
        };
        let is_valid = offset.is_none_or(|offset| offset.seconds().abs() < 24 * 3_600);
        is_valid.then_some(Self { offset, ..self })
    }

    /// Returns the instants on `date`. Without an offset, they cover all time zones.
    pub fn on(self, date: Date) -> Option<Instants> {
        let instant = |time, default_hours| {
            let offset = self.offset.unwrap_or(Offset::constant(default_hours));
            date.to_datetime(time).duration_since(UNIX_EPOCH) - offset.duration_since(Offset::UTC)
        };
        let (first, last) = (instant(self.first, 14), instant(self.last, -12));
        (first >= MIN_STATED).then_some(Instants { first, last })
    }
}
