//! Results of one pass of `refrain probe`: the steps that ran, their latencies and any problems
//! found.

use std::time::Duration;

use refrain_cli_client::{Bad, Bold, Good, Paint, Plain, format_duration, pluralize};
use serde_json::{Value, json};

pub struct WriteResult {
    pub event_id: String,
    pub revision: u64,
    pub changed: bool,
}

/// Result of one step of `refrain probe`. Each step tests one of the cluster's guarantees.
#[derive(Debug, Default)]
pub struct StepResult {
    pub name: &'static str,
    /// Latency of each operation in the step, such as one request to one node.
    pub latencies: Vec<Duration>,
    /// Descriptions of the problems found. Empty if the step succeeded.
    pub faults: Vec<String>,
}

impl StepResult {
    pub fn new(name: &'static str) -> Self {
        Self { name, ..Default::default() }
    }

    pub fn is_ok(&self) -> bool {
        self.faults.is_empty()
    }

    pub fn add_fault(&mut self, message: impl Into<String>) {
        self.faults.push(message.into());
    }

    /// Returns the minimum, median and maximum latency, or `None` if there are no samples.
    pub fn spread(&self) -> Option<[Duration; 3]> {
        let mut latencies = self.latencies.clone();
        latencies.sort_unstable();
        let median = latencies.get(latencies.len() / 2)?;
        Some([*latencies.first()?, *median, *latencies.last()?])
    }
}

#[derive(Debug, Default)]
pub struct PassResult {
    pub nodes: usize,
    pub steps: Vec<StepResult>,
    pub events: u64,
    pub duration: Duration,
    /// Whether all nodes were unavailable. A node that rejected the request still counts as
    /// available, because it responded.
    pub all_unavailable: bool,
}

impl PassResult {
    pub fn is_ok(&self) -> bool {
        self.steps.iter().all(StepResult::is_ok)
    }

    pub fn json(&self) -> Value {
        let ms = |time: Duration| time.as_secs_f64() * 1_000.0;
        json!({
            "ok": self.is_ok(),
            "nodes": self.nodes,
            "events": self.events,
            "took_ms": ms(self.duration),
            "steps": self.steps.iter().map(|step| {
                let spread = step.spread().map(|spread| spread.map(ms));
                json!({
                    "step": step.name,
                    "ok": step.is_ok(),
                    "times": step.latencies.len(),
                    "min_ms": spread.map(|millis| millis[0]),
                    "median_ms": spread.map(|millis| millis[1]),
                    "max_ms": spread.map(|millis| millis[2]),
                    "faults": step.faults,
                })
            }).collect::<Vec<Value>>(),
        })
    }

    pub fn text(&self, paint: Paint) -> String {
        let time = |step: &StepResult, index: usize| {
            let ms =
                |spread: [Duration; 3]| format!("{:.1} ms", spread[index].as_secs_f64() * 1_000.0);
            Plain.cell(step.spread().map_or_else(String::new, ms))
        };
        let table = paint.table(
            &self.steps,
            [
                ("STEP", &|step| Bold.cell(step.name)),
                ("RESULT", &|step| match step.faults.len() {
                    0 => Good.cell("ok"),
                    _ => Bad.cell("FAILED"),
                }),
                ("MIN", &|step| time(step, 0)),
                ("MEDIAN", &|step| time(step, 1)),
                ("MAX", &|step| time(step, 2)),
                ("SAMPLES", &|step| Plain.cell(step.latencies.len())),
            ],
        );
        let mut sections = vec![table];
        for step in &self.steps {
            let label = paint.text(Bad, step.name);
            sections.extend(step.faults.iter().map(|fault| format!("{label}: {fault}")));
        }
        let verdict = if self.is_ok() {
            paint.text(Good, "probe succeeded")
        } else {
            paint.text(Bad, "probe FAILED")
        };
        let nodes = pluralize(self.nodes as u64, "node");
        let (events, duration) = (pluralize(self.events, "event"), format_duration(self.duration));
        sections.push(format!("{verdict}: {nodes} tested, {events} written, took {duration}"));
        sections.join("\n\n")
    }
}
