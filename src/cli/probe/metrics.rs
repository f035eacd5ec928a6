//! Prometheus metrics for `refrain probe --every`.

use std::sync::{Arc, Mutex};

use refrain_base::ignore_poison;
use refrain_telemetry::metrics::MetricsPage;
use tokio::time::Instant;

use super::results::{PassResult, StepResult};

const PREFIX: &str = "refrain_probe";

#[derive(Default)]
struct PassStats {
    succeeded: u64,
    failed: u64,
    last: Option<(PassResult, Instant)>,
}

#[derive(Clone, Default)]
pub struct ProbeMetrics {
    passes: Arc<Mutex<PassStats>>,
}

impl ProbeMetrics {
    pub fn page(&self) -> MetricsPage {
        let passes = ignore_poison(self.passes.lock());
        render(&passes)
    }

    pub fn record(&self, pass: PassResult) {
        let mut passes = ignore_poison(self.passes.lock());
        if pass.is_ok() {
            passes.succeeded += 1;
        } else {
            passes.failed += 1;
        }
        passes.last = Some((pass, Instant::now()));
    }
}

#[allow(clippy::cast_precision_loss, reason = "Prometheus samples are always f64")]
fn render(passes: &PassStats) -> MetricsPage {
    let mut page = MetricsPage::with_prefix(PREFIX);
    let outcomes = [("held", passes.succeeded), ("failed", passes.failed)];
    let outcomes = outcomes.map(|(name, count)| (name.to_owned(), count as f64));
    let help = "Number of probe runs since startup, by outcome";
    page.gauges("passes", help, "outcome", outcomes);
    let Some((last, at)) = &passes.last else {
        return page;
    };
    let as_sample = |ok: bool| f64::from(u8::from(ok));
    let help = "1 if every step of the last probe run succeeded, 0 otherwise";
    page.gauge("ok", help, as_sample(last.is_ok()));
    let (help, age) = ("Seconds since the last probe run finished", at.elapsed());
    page.gauge("last_pass_age_seconds", help, age.as_secs_f64());
    let (help, duration) = ("Duration of the last probe run in seconds", last.duration);
    page.gauge("last_pass_seconds", help, duration.as_secs_f64());

    let name = |step: &StepResult| step.name.replace(' ', "_");
    let steps = last.steps.iter().map(|step| (name(step), as_sample(step.is_ok())));
    let help = "1 if this step succeeded in the last probe run, 0 otherwise";
    page.gauges("step_ok", help, "step", steps);
    let longest = last.steps.iter().filter_map(|step| {
        let [_, _, longest] = step.spread()?;
        Some((name(step), longest.as_secs_f64()))
    });
    let help = "Duration of the slowest operation in each step of the last probe run, in seconds";
    page.gauges("step_seconds", help, "step", longest);
    page
}
