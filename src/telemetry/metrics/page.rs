//! Builds the response to a metrics scrape.

use std::fmt;

use prometheus_client::{
    encoding::text,
    metrics::{counter::Counter, family::Family, gauge::Gauge, info::Info},
    registry::Registry,
};

use super::Meters;

const PREFIX: &str = "refrain";

type Number = Gauge<f64, std::sync::atomic::AtomicU64>;

/// The response to one scrape. Contains the node's counters and timers, plus values that describe
/// its current state.
pub struct MetricsPage(Registry);

impl MetricsPage {
    pub const MEDIA_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

    /// Creates a page that contains `meters`.
    pub fn with_meters(meters: &Meters) -> Self {
        let mut registry = Registry::with_prefix(PREFIX);
        meters.register(&mut registry);
        Self(registry)
    }

    /// Creates an empty page whose metric names start with `prefix`.
    pub fn with_prefix(prefix: &str) -> Self {
        Self(Registry::with_prefix(prefix))
    }

    pub fn gauge(&mut self, name: &str, help: &str, value: f64) {
        let gauge = Number::default();
        gauge.set(value);
        self.0.register(name, help, gauge);
    }

    /// Adds a counter with one series for each value of `label`.
    pub fn counters(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: &[(impl ToString, u64)],
    ) {
        let counters = Family::<[(&'static str, String); 1], Counter>::default();
        for (value, count) in values {
            counters.get_or_create(&[(label, value.to_string())]).inc_by(*count);
        }
        self.0.register(name, help, counters);
    }

    /// Adds a gauge with one series for each value of `label`.
    pub fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        values: impl IntoIterator<Item = (String, f64)>,
    ) {
        let series = values.into_iter().map(|(value, number)| ([(label, value)], number));
        self.labeled_gauges(name, help, series);
    }

    /// Adds a gauge with one series for each set of labels.
    pub fn labeled_gauges<const N: usize>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = ([(&'static str, String); N], f64)>,
    ) {
        let gauges = Family::<[(&'static str, String); N], Number>::default();
        for (labels, number) in series {
            gauges.get_or_create(&labels).set(number);
        }
        self.0.register(name, help, gauges);
    }

    /// Adds an info metric, which has the constant value 1 and carries its data in labels.
    pub fn info(&mut self, name: &str, help: &str, labels: Vec<(&'static str, String)>) {
        self.0.register(name, help, Info::new(labels));
    }

    pub fn text(&self) -> Result<String, fmt::Error> {
        let mut page = String::new();
        text::encode(&mut page, &self.0)?;
        Ok(page)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::metrics::{Call, SpanCounters, Timer};

    #[test]
    fn page_contains_meters_and_added_metrics() {
        let timer = Timer::default();
        let spans = SpanCounters::default();
        spans.lost(2);
        let meters = Meters::with(timer.clone(), spans, || 3);
        let call =
            Call { transport: "grpc", call: "DecisionService/Check".to_owned(), code: "OK".into() };
        meters.record_call(call, Duration::from_millis(2));
        meters.record_decisions("DENY", "OPTED_OUT", 1);
        timer.observe(Duration::from_millis(3));
        let mut page = MetricsPage::with_meters(&meters);
        page.gauge("ready", "Whether the node serves", 1.0);
        let peers = [("0a".to_owned(), 0.0), ("0b".to_owned(), 1.0)];
        page.gauges("peer_up", "Whether a member answers", "peer", peers);
        page.info("node", "The node", vec![("version", "1.2.3".to_owned())]);
        let text = page.text().unwrap();
        for line in [
            r#"refrain_calls_total{transport="grpc",call="DecisionService/Check",code="OK"} 1"#,
            r#"refrain_call_seconds_bucket{le="0.0025",call="DecisionService/Check"} 1"#,
            r#"refrain_decisions_total{decision="DENY",reason="OPTED_OUT"} 1"#,
            "refrain_log_sync_seconds_count 1",
            "refrain_log_lines_dropped_total 3",
            "refrain_trace_spans_sent_total 0",
            "refrain_trace_spans_lost_total 2",
            "refrain_ready 1.0",
            r#"refrain_peer_up{peer="0a"} 0.0"#,
            r#"refrain_node_info{version="1.2.3"} 1"#,
            "# EOF",
        ] {
            assert!(text.lines().any(|actual| actual == line), "{line} not found in\n{text}");
        }
    }
}
