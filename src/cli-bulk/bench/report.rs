//! Benchmark report, as text and as JSON.

use std::{collections::BTreeMap, time::Duration};

use hdrhistogram::Histogram;
use refrain_cli_client::{Bad, Bold, Dim, Paint, Plain, format_duration, group_digits, pluralize};
use serde::Serialize;

use super::{
    mix::{CallKind, CallMix},
    tally::{CallStats, Tally},
};

/// Width of the longest histogram bar, in characters.
const MAX_BAR_WIDTH: u64 = 40;

/// Benchmark results. The field names define the JSON output documented in
/// `docs/reference/performance.md`.
#[derive(Debug, Serialize)]
pub struct BenchReport {
    duration_ms: u64,
    interrupted: bool,
    not_started: u64,
    calls: Vec<CallReport>,
}

/// Results for one call type.
#[derive(Debug, Serialize)]
struct CallReport {
    call: &'static str,
    answered: u64,
    answered_per_second: u64,
    failed: u64,
    unfinished: u64,
    // Latency percentiles of the successful calls, or `None` if no call succeeded.
    p50_us: Option<u64>,
    p90_us: Option<u64>,
    p99_us: Option<u64>,
    p99_9_us: Option<u64>,
    max_us: Option<u64>,
    latencies: Vec<LatencyBucket>,
    errors: Vec<ErrorCount>,
}

/// A histogram bucket. Counts the successful calls whose latency is greater than the previous
/// bucket's upper bound and no greater than `up_to_us`.
#[derive(Debug, PartialEq, Serialize)]
struct LatencyBucket {
    up_to_us: u64,
    calls: u64,
}

#[derive(Debug, Serialize)]
struct ErrorCount {
    reason: String,
    message: String,
    calls: u64,
}

impl BenchReport {
    pub fn new(tally: &Tally, mix: &CallMix, elapsed: Duration, interrupted: bool) -> Self {
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        let measured = |kind| CallReport::new(kind, tally.stats(kind), elapsed_ms);
        Self {
            duration_ms: elapsed_ms,
            interrupted,
            not_started: tally.not_started,
            calls: mix.kinds().map(measured).collect(),
        }
    }

    pub fn text(&self, paint: Paint) -> String {
        let time = |time: Option<u64>| Plain.cell(time.map_or_else(String::new, ms));
        let table = paint.table(
            &self.calls,
            [
                ("CALL", &|row| Bold.cell(row.call)),
                ("ANSWERED", &|row| Plain.cell(group_digits(row.answered))),
                ("PER SECOND", &|row| Plain.cell(group_digits(row.answered_per_second))),
                ("FAILED", &|row| match row.failed {
                    0 => Plain.cell(0),
                    count => Bad.cell(group_digits(count)),
                }),
                ("P50", &|row| time(row.p50_us)),
                ("P90", &|row| time(row.p90_us)),
                ("P99", &|row| time(row.p99_us)),
                ("P99.9", &|row| time(row.p99_9_us)),
                ("MAX", &|row| time(row.max_us)),
            ],
        );
        let mut sections = vec![table];
        let answered = self.calls.iter().filter(|row| row.answered > 0);
        sections.extend(answered.map(|row| row.render_histogram(paint)));
        for row in &self.calls {
            let errors = row.errors.iter().map(|error| {
                let calls = pluralize(error.calls, "call");
                let reason = paint.text(Bad, &error.reason);
                format!("{}: {calls} failed: {reason}: {}", row.call, error.message)
            });
            sections.extend(errors);
        }
        if self.not_started > 0 {
            sections.push(format!(
                "{} could not be started because the --callers limit was reached. The latencies \
                 above do not include these calls.",
                pluralize(self.not_started, "call")
            ));
        }
        let elapsed = format_duration(Duration::from_millis(self.duration_ms));
        sections.push(if self.interrupted {
            let unfinished = self.calls.iter().map(|row| row.unfinished).sum();
            let unfinished = pluralize(unfinished, "call");
            format!("interrupted after {elapsed}, with {unfinished} in flight")
        } else {
            format!("measured for {elapsed}")
        });
        sections.join("\n\n")
    }
}

impl CallReport {
    fn new(kind: CallKind, calls: &CallStats, elapsed_ms: u64) -> Self {
        let latencies = &calls.answered;
        let answered = latencies.len();
        let failed = calls.failed.values().map(|failure| failure.calls).sum();
        let percentile = |quantile| (answered > 0).then(|| latencies.value_at_quantile(quantile));
        let errors = calls.failed.iter().map(|(reason, failed)| ErrorCount {
            reason: reason.clone(),
            message: failed.message.clone(),
            calls: failed.calls,
        });
        Self {
            call: kind.name(),
            answered,
            answered_per_second: answered * 1_000 / elapsed_ms.max(1),
            failed,
            unfinished: calls.started - answered - failed,
            p50_us: percentile(0.5),
            p90_us: percentile(0.9),
            p99_us: percentile(0.99),
            p99_9_us: percentile(0.999),
            max_us: percentile(1.0),
            latencies: buckets(latencies),
            errors: errors.collect(),
        }
    }

    /// Renders the latency histogram, one line per bucket.
    fn render_histogram(&self, paint: Paint) -> String {
        let longest = self.latencies.iter().map(|bucket| bucket.calls).max().unwrap_or(1);
        let title = format!("{} latency distribution", self.call);
        let mut lines = vec![paint.text(Dim, title)];
        lines.extend(self.latencies.iter().map(|bucket| {
            let length =
                usize::try_from(bucket.calls * MAX_BAR_WIDTH / longest).unwrap_or_default();
            let drawn = if length == 0 { "▏" } else { &"█".repeat(length) };
            let limit = ms(bucket.up_to_us);
            format!("up to {limit:>10}  {drawn} {}", group_digits(bucket.calls))
        }));
        lines.join("\n")
    }
}

/// Groups latencies into buckets with upper bounds of 1, 2, 5, 10 and so on. Empty buckets are
/// omitted.
fn buckets(latencies: &Histogram<u64>) -> Vec<LatencyBucket> {
    let mut buckets = BTreeMap::new();
    for recorded in latencies.iter_recorded() {
        let mut steps = (0..19).flat_map(|zeros| [1, 2, 5].map(|digit| digit * 10_u64.pow(zeros)));
        let step = steps.find(|step| recorded.value_iterated_to() <= *step);
        *buckets.entry(step.unwrap_or(u64::MAX)).or_default() += recorded.count_at_value();
    }
    let buckets = buckets.into_iter();
    buckets.map(|(up_to_us, calls)| LatencyBucket { up_to_us, calls }).collect()
}

/// Formats microseconds as milliseconds, such as `0.52 ms`.
fn ms(micros: u64) -> String {
    format!("{}.{:02} ms", micros / 1_000, micros % 1_000 / 10)
}

#[cfg(test)]
mod tests {
    use refrain_client::{Client, Error};
    use serde_json::{Value, json};
    use tokio::time::Instant;

    use super::*;

    /// Returns a sample error. Uses a client configuration error, because creating one needs no
    /// network access.
    fn error() -> Error {
        Client::builder().build().err().unwrap()
    }

    /// Returns a tally with 99 successful checks: 98 that took 1 ms and one that took 70 ms. The
    /// tally also contains a failed call, an unfinished call, a skipped call and some warm-up
    /// calls.
    fn tally() -> Tally {
        let due = Instant::now();
        let mut tally = Tally::new(due).unwrap();
        let early = due.checked_sub(Duration::from_millis(1)).unwrap();
        tally.record_start(CallKind::Check, early);
        tally.record_result(CallKind::Check, early, Duration::from_secs(9), Ok(()));
        tally.record_skipped(early);
        for ms in [1; 98].into_iter().chain([70]) {
            tally.record_start(CallKind::Check, due);
            tally.record_result(CallKind::Check, due, Duration::from_millis(ms), Ok(()));
        }
        tally.record_start(CallKind::Check, due);
        tally.record_result(CallKind::Check, due, Duration::ZERO, Err(error()));
        tally.record_start(CallKind::Check, due);
        tally.record_skipped(due);
        tally
    }

    #[test]
    fn failed_call_is_grouped_by_reason_without_latency() {
        let mix = CallMix::parse("check=1").unwrap();
        let report = BenchReport::new(&tally(), &mix, Duration::from_secs(2), false);
        assert_eq!(
            json!(report),
            json!({
                "duration_ms": 2_000,
                "interrupted": false,
                "not_started": 1,
                "calls": [{
                    "call": "check",
                    "answered": 99,
                    "answered_per_second": 49,
                    "failed": 1,
                    "unfinished": 1,
                    "p50_us": 1_000,
                    "p90_us": 1_000,
                    "p99_us": 70_015,
                    "p99_9_us": 70_015,
                    "max_us": 70_015,
                    "latencies": [
                        { "up_to_us": 1_000, "calls": 98 },
                        { "up_to_us": 100_000, "calls": 1 }
                    ],
                    "errors": [
                        { "reason": "SETTING_INVALID", "message": error().message(), "calls": 1 }
                    ],
                }],
            })
        );
    }

    #[test]
    fn text_report_has_table_histogram_and_errors() {
        let mix = CallMix::parse("check=1,opt-out=1").unwrap();
        let report = BenchReport::new(&tally(), &mix, Duration::from_secs(2), true);
        let text = report.text(Paint::for_stream(&std::fs::File::open("/dev/null").unwrap()));
        for line in [
            "CALL     ANSWERED  PER SECOND  FAILED  P50      P90      P99       P99.9     MAX",
            "check    99        49          1       1.00 ms  1.00 ms  70.01 ms  70.01 ms  70.01 ms",
            "opt-out  0         0           0",
            &format!("up to    1.00 ms  {} 98", "█".repeat(40)),
            "up to  100.00 ms  ▏ 1",
        ] {
            assert!(text.lines().any(|actual| actual.trim_end() == line), "{line}\n{text}");
        }
        assert!(text.contains("1 call failed: SETTING_INVALID"), "{text}");
        assert!(text.contains("1 call could not be started"), "{text}");
        assert!(text.ends_with("interrupted after 2.00 s, with 1 call in flight"), "{text}");
    }

    #[test]
    fn report_without_successful_calls_has_no_latencies() {
        let tally = Tally::new(Instant::now()).unwrap();
        let mix = CallMix::parse("opt-out=1").unwrap();
        let report = json!(BenchReport::new(&tally, &mix, Duration::ZERO, true));
        assert_eq!(report["calls"][0]["p50_us"], Value::Null);
        assert_eq!(report["calls"][0]["latencies"], json!([]));
    }
}
