//! Metrics of the passes.

use std::sync::{Arc, Mutex, PoisonError};

use refrain_telemetry::metrics::Page;
use tokio::time::Instant;

use super::record::{Pass, Trial};

const PREFIX: &str = "refrain_probe";

#[derive(Default)]
struct Passes {
    held: u64,
    failed: u64,
    last: Option<(Pass, Instant)>,
}

#[derive(Clone, Default)]
pub struct Export {
    passes: Arc<Mutex<Passes>>,
}

impl Export {
    pub fn page(&self) -> Page {
        written(&self.passes.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn note(&self, pass: Pass) {
        let mut passes = self.passes.lock().unwrap_or_else(PoisonError::into_inner);
        if pass.holds() {
            passes.held += 1;
        } else {
            passes.failed += 1;
        }
        passes.last = Some((pass, Instant::now()));
    }
}

#[allow(
    clippy::cast_precision_loss,
    reason = "a scraper knows no other numbers"
)]
fn written(passes: &Passes) -> Page {
    let mut page = Page::named(PREFIX);
    let outcomes = [("held", passes.held), ("failed", passes.failed)];
    let outcomes = outcomes.map(|(name, count)| (name.to_owned(), count as f64));
    let help = "Passes since the start, by whether every promise held";
    page.gauges("passes", help, "outcome", outcomes);
    let Some((last, at)) = &passes.last else {
        return page;
    };
    let truth = |holds: bool| f64::from(u8::from(holds));
    let help = "Whether every promise held in the last pass";
    page.gauge("ok", help, truth(last.holds()));
    let (help, age) = ("How long ago the last pass ended", at.elapsed());
    page.gauge("last_pass_age_seconds", help, age.as_secs_f64());
    let (help, took) = ("How long the last pass took", last.took);
    page.gauge("last_pass_seconds", help, took.as_secs_f64());

    let name = |trial: &Trial| trial.name.replace(' ', "_");
    let steps = last.trials.iter().map(|it| (name(it), truth(it.holds())));
    let help = "Whether a step of the last pass held";
    page.gauges("step_ok", help, "step", steps);
    let longest = last.trials.iter().filter_map(|it| {
        let [_, _, longest] = it.spread()?;
        Some((name(it), longest.as_secs_f64()))
    });
    let help = "The longest that a part of a step of the last pass took";
    page.gauges("step_seconds", help, "step", longest);
    page
}
