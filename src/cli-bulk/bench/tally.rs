//! Latency histograms and failure counts for a benchmark run.

use std::{collections::BTreeMap, time::Duration};

use hdrhistogram::{CreationError, Histogram};
use refrain_cli_client::code_name;
use refrain_client::Error;
use tokio::time::Instant;

use super::mix::CallKind;

/// Precision of the latency histogram.
const SIGNIFICANT_DIGITS: u8 = 3;

/// Highest latency that the histogram can track, in microseconds. This is one hour, which matches
/// the maximum `--duration`.
const MAX_LATENCY_US: u64 = 3_600_000_000;

/// Statistics for one call type, excluding the warm-up.
pub struct CallStats {
    pub started: u64,
    /// Latencies of successful calls, in microseconds. Failed calls are excluded because fast
    /// failures would skew the results.
    pub answered: Histogram<u64>,
    /// Failed calls, grouped by error reason.
    pub failed: BTreeMap<String, FailureStats>,
}

pub struct FailureStats {
    pub calls: u64,
    /// Error message of the first call that failed with this reason.
    pub message: String,
}

pub struct Tally {
    /// End of the warm-up. Calls scheduled before this time are ignored.
    measure_from: Instant,
    /// Statistics per call type, in the order of [`CallKind::ALL`].
    calls: [CallStats; 3],
    /// Number of calls skipped because the in-flight limit was reached.
    pub not_started: u64,
    pub first_error: Option<Error>,
}

impl CallStats {
    fn new() -> Result<Self, CreationError> {
        Ok(Self {
            started: 0,
            answered: Histogram::new_with_max(MAX_LATENCY_US, SIGNIFICANT_DIGITS)?,
            failed: BTreeMap::new(),
        })
    }
}

impl Tally {
    pub fn new(measure_from: Instant) -> Result<Self, CreationError> {
        Ok(Self {
            measure_from,
            calls: [CallStats::new()?, CallStats::new()?, CallStats::new()?],
            not_started: 0,
            first_error: None,
        })
    }

    pub fn stats(&self, kind: CallKind) -> &CallStats {
        &self.calls[kind as usize]
    }

    pub fn answered(&self) -> u64 {
        self.calls.iter().map(|stats| stats.answered.len()).sum()
    }

    /// Records that a call started.
    pub fn record_start(&mut self, kind: CallKind, due: Instant) {
        if due >= self.measure_from {
            self.calls[kind as usize].started += 1;
        }
    }

    /// Records the result of a call that completed `latency` after its scheduled time.
    pub fn record_result(
        &mut self,
        kind: CallKind,
        due: Instant,
        latency: Duration,
        result: Result<(), Error>,
    ) {
        if due < self.measure_from {
            return;
        }
        let calls = &mut self.calls[kind as usize];
        let Err(error) = result else {
            let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
            calls.answered.saturating_record(micros);
            return;
        };
        let reason = match error.reason() {
            // Errors from an intermediary, such as a proxy, have no reason field, so group them by
            // gRPC status code.
            "" => code_name(error.code()),
            reason => reason.to_owned(),
        };
        let failed = calls
            .failed
            .entry(reason)
            .or_insert_with(|| FailureStats { calls: 0, message: error.message().to_owned() });
        failed.calls += 1;
        self.first_error.get_or_insert(error);
    }

    /// Records that a scheduled call was skipped.
    pub fn record_skipped(&mut self, due: Instant) {
        if due >= self.measure_from {
            self.not_started += 1;
        }
    }
}
