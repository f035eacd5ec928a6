//! Call deadlines, derived from the caller's `grpc-timeout` and the configured default and maximum.

use std::time::Duration;

use axum::http::{Extensions, HeaderMap, HeaderValue};
use refrain_config::Deadlines;
use tokio::time::Instant;

use crate::limits::DEADLINE_MARGIN as MARGIN;

const TIMEOUT: &str = "grpc-timeout";

/// A request extension with the time at which the request reached the middleware.
#[derive(Clone, Copy)]
pub(super) struct Arrival(pub Instant);

/// The arrival time and the deadline of a call.
#[derive(Debug, Clone, Copy)]
pub struct Deadline {
    pub arrived_at: Instant,
    /// The caller's deadline for the whole call, if it set one.
    pub requested: Option<Instant>,
    /// Upper bound on the deadline of a unary call.
    max: Instant,
    /// Default timeout for one operation.
    step: Duration,
}

impl Deadline {
    /// Computes a call's deadline from its `grpc-timeout` header, assuming that the call starts
    /// now.
    pub fn of(headers: &HeaderMap, bounds: Deadlines) -> Self {
        let requested = headers.get(TIMEOUT).and_then(|value| parse(value.to_str().ok()?));
        let now = Instant::now();
        let deadline_after =
            |requested: Duration| now + requested.saturating_sub(MARGIN.min(requested / 10));
        Self {
            arrived_at: now,
            requested: requested.map(deadline_after),
            max: deadline_after(bounds.max),
            step: bounds.default,
        }
    }

    /// Moves the arrival time back to before the request waited in the middleware.
    #[must_use]
    pub fn with_arrival(self, extensions: &Extensions) -> Self {
        extensions.get().map_or(self, |&Arrival(arrived_at)| Self { arrived_at, ..self })
    }

    /// Returns the deadline for a unary call: the caller's deadline capped at the maximum, or the
    /// default timeout if the caller set none.
    pub fn step(&self) -> Instant {
        let default = || Instant::now() + self.step;
        self.requested.map_or_else(default, |requested| requested.min(self.max))
    }

    /// Returns the deadline for one step of a long-running call: the default timeout, capped at the
    /// caller's deadline.
    pub fn long_call_step(&self) -> Instant {
        let step = Instant::now() + self.step;
        self.requested.map_or(step, |requested| requested.min(step))
    }
}

/// Subtracts the time already spent waiting from the request's `grpc-timeout` header.
pub fn subtract_elapsed(headers: &mut HeaderMap, waited: Duration) {
    let requested = headers.get(TIMEOUT).and_then(|value| parse(value.to_str().ok()?));
    let remaining = requested.map(|requested| requested.saturating_sub(waited).as_millis());
    // The `grpc-timeout` header allows at most 8 digits, which is enough to express more than a day
    // in milliseconds. If the remaining time does not fit, leave the header unchanged.
    if let Some(remaining) = remaining.filter(|remaining| *remaining < 100_000_000)
        && let Ok(remaining) = HeaderValue::from_str(&format!("{remaining}m"))
    {
        headers.insert(TIMEOUT, remaining);
    }
}

/// Parses a `grpc-timeout` value, which is 1 to 8 digits followed by a unit.
fn parse(text: &str) -> Option<Duration> {
    let unit = text.chars().next_back()?;
    let digits = text.strip_suffix(unit)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let amount: u64 = digits.parse().ok()?;
    Some(match unit {
        'H' => Duration::from_secs(amount * 3600),
        'M' => Duration::from_secs(amount * 60),
        'S' => Duration::from_secs(amount),
        'm' => Duration::from_millis(amount),
        'u' => Duration::from_micros(amount),
        'n' => Duration::from_nanos(amount),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: Deadlines =
        Deadlines { default: Duration::from_secs(5), max: Duration::from_secs(60) };

    fn remaining(timeout: Option<&'static str>) -> Duration {
        let mut headers = HeaderMap::new();
        if let Some(timeout) = timeout {
            headers.insert("grpc-timeout", timeout.parse().expect("header"));
        }
        Deadline::of(&headers, BOUNDS).step() - Instant::now()
    }

    #[tokio::test(start_paused = true)]
    async fn caller_timeout_is_applied_within_bounds() {
        assert_eq!(remaining(None), BOUNDS.default);
        assert_eq!(remaining(Some("2S")), Duration::from_millis(1980));
        assert_eq!(remaining(Some("10m")), Duration::from_millis(9));
        assert_eq!(remaining(Some("99999999H")) + MARGIN, BOUNDS.max);
        for invalid in ["", "5", "S", "5x", "-5S", "123456789S", "5\u{e9}"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn elapsed_time_is_subtracted_from_timeout() {
        let remaining = |requested: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(TIMEOUT, HeaderValue::from_static(requested));
            subtract_elapsed(&mut headers, Duration::from_millis(1_500));
            headers[TIMEOUT].clone()
        };
        assert_eq!(remaining("5S"), "3500m");
        assert_eq!(remaining("1S"), "0m");
        assert_eq!(remaining("99999999H"), "99999999H");
        let mut none = HeaderMap::new();
        subtract_elapsed(&mut none, Duration::from_secs(1));
        assert!(none.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn long_call_step_is_capped_by_caller_deadline() {
        let mut headers = HeaderMap::new();
        headers.insert("grpc-timeout", "1M".parse().expect("header"));
        let long = Deadline::of(&headers, BOUNDS);
        assert_eq!(long.long_call_step() - Instant::now(), BOUNDS.default);
        headers.insert("grpc-timeout", "1S".parse().expect("header"));
        let short = Deadline::of(&headers, BOUNDS);
        assert_eq!(short.long_call_step() - Instant::now(), Duration::from_millis(980));
        // A stream may stay open for longer than the maximum timeout of a unary call.
        headers.insert("grpc-timeout", "1H".parse().expect("header"));
        let stream = Deadline::of(&headers, BOUNDS);
        tokio::time::advance(2 * BOUNDS.max).await;
        assert_eq!(stream.long_call_step() - Instant::now(), BOUNDS.default);
    }
}
