//! Counters and timers.

use std::{
    borrow::Cow,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::{Registry, Unit},
};

/// Histogram bucket bounds for request latency, in seconds.
const CALL_SECONDS: [f64; 14] = [
    0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 5.0,
];

/// Histogram bucket bounds for disk syncs and quorum round trips, in seconds.
const STEP_SECONDS: [f64; 13] =
    [0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0];

/// Latency histogram for one internal operation. Clones share the same histogram.
#[derive(Debug, Clone)]
pub struct Timer(Histogram);

impl Default for Timer {
    fn default() -> Self {
        Self(Histogram::new(STEP_SECONDS))
    }
}

impl Timer {
    pub fn observe(&self, took: Duration) {
        self.0.observe(took.as_secs_f64());
    }
}

/// Counters of sent and dropped trace spans. Clones share the same counters.
#[derive(Debug, Clone, Default)]
pub struct SpanCounters {
    sent: Counter,
    lost: Counter,
}

impl SpanCounters {
    /// Counts spans that the collector accepted.
    pub fn sent(&self, count: u64) {
        self.sent.inc_by(count);
    }

    pub fn lost(&self, count: u64) {
        self.lost.inc_by(count);
    }

    pub fn total_sent(&self) -> u64 {
        self.sent.get()
    }

    pub fn total_lost(&self) -> u64 {
        self.lost.get()
    }
}

/// Labels for a completed call.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Call {
    /// `grpc` or `http`.
    pub transport: &'static str,
    /// API method name, such as `DecisionService/Check`, or `other`. REST calls use the gRPC name
    /// too.
    pub call: String,
    /// The gRPC code, such as `NOT_FOUND`, or the HTTP status.
    pub code: Cow<'static, str>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MethodLabels {
    call: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DecisionLabels {
    decision: &'static str,
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KeyLabels {
    kind: &'static str,
    position: u64,
    fingerprint: String,
}

/// All counters and timers of a node. Clones share the same metrics.
#[derive(Debug, Clone)]
pub struct Meters {
    calls: Family<Call, Counter>,
    call_seconds: Family<MethodLabels, Histogram, fn() -> Histogram>,
    decisions: Family<DecisionLabels, Counter>,
    link_key_uses: Family<KeyLabels, Counter>,
    /// Whether the most recently loaded configuration was rejected.
    config_refused: Gauge,
    /// Time taken to make a log batch durable.
    log_sync: Timer,
    spans: SpanCounters,
    /// Returns the number of dropped log lines, which the log queue counts itself.
    dropped_log_lines: fn() -> u64,
    /// The result of `dropped_log_lines` at the latest scrape.
    log_lines_dropped: Counter,
    peer_messages: Counter,
    longest_stall: Gauge<f64, AtomicU64>,
    stalled: Counter<f64, AtomicU64>,
    /// Time from proposing a write to applying it, measured on the leader.
    pub commit: Timer,
    /// Time taken for a quorum to confirm a batch of reads.
    pub read_round: Timer,
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            calls: Family::default(),
            call_seconds: Family::new_with_constructor(|| Histogram::new(CALL_SECONDS)),
            decisions: Family::default(),
            link_key_uses: Family::default(),
            config_refused: Gauge::default(),
            log_sync: Timer::default(),
            spans: SpanCounters::default(),
            dropped_log_lines: || 0,
            log_lines_dropped: Counter::default(),
            peer_messages: Counter::default(),
            longest_stall: Gauge::default(),
            stalled: Counter::default(),
            commit: Timer::default(),
            read_round: Timer::default(),
        }
    }
}

impl Meters {
    /// Creates meters that use an existing log sync timer, span counters and log line counter.
    pub fn with(log_sync: Timer, spans: SpanCounters, dropped_log_lines: fn() -> u64) -> Self {
        Self { log_sync, spans, dropped_log_lines, ..Self::default() }
    }

    /// Records a completed call. `took` is the time from the start of the call until the response
    /// headers were ready.
    pub fn record_call(&self, call: Call, took: Duration) {
        self.calls.get_or_create(&call).inc();
        let labels = MethodLabels { call: call.call };
        self.call_seconds.get_or_create(&labels).observe(took.as_secs_f64());
    }

    pub fn record_decisions(&self, decision: &'static str, reason: &'static str, count: u64) {
        self.decisions.get_or_create(&DecisionLabels { decision, reason }).inc_by(count);
    }

    /// Returns the counter of the links that a key has verified, and exports it even if it is 0.
    pub fn link_key_uses(&self, kind: &'static str, position: u64, fingerprint: String) -> Counter {
        let labels = KeyLabels { kind, position, fingerprint };
        self.link_key_uses.get_or_create(&labels).clone()
    }

    /// Counts a request to another node, and its response.
    pub fn record_peer_exchange(&self) {
        self.peer_messages.inc_by(2);
    }

    pub fn set_longest_stall(&self, stall: Duration) {
        self.longest_stall.set(stall.as_secs_f64());
    }

    pub fn record_long_stall(&self, stall: Duration) {
        self.stalled.inc_by(stall.as_secs_f64());
    }

    pub fn config_refused(&self, rejected: bool) {
        self.config_refused.set(rejected.into());
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register(
            "calls",
            "Number of completed calls, by API method and status code",
            self.calls.clone(),
        );
        registry.register_with_unit(
            "call",
            "Call latency, measured until the response headers are ready",
            Unit::Seconds,
            self.call_seconds.clone(),
        );
        registry.register(
            "decisions",
            "Number of decisions returned, counting each item of a batch separately",
            self.decisions.clone(),
        );
        registry.register(
            "link_key_uses",
            "Number of links that each link key or peer key has verified. Position 1 is the first \
             key in its file",
            self.link_key_uses.clone(),
        );
        registry.register(
            "peer_messages",
            "Number of Raft, read index and forwarded write requests sent to other nodes, plus \
             their responses",
            self.peer_messages.clone(),
        );
        registry.register_with_unit(
            "longest_stall",
            "Longest time in the last one to two minutes during which the node ran no other task, \
             because one task was busy or the process had no CPU",
            Unit::Seconds,
            self.longest_stall.clone(),
        );
        registry.register_with_unit(
            "stalled",
            "Total duration of the stalls that lasted at least 250 ms",
            Unit::Seconds,
            self.stalled.clone(),
        );
        registry.register(
            "config_refused",
            "Whether the node rejected its latest configuration, or serves a form with an \
             unknown name",
            self.config_refused.clone(),
        );
        self.log_lines_dropped.inner().store((self.dropped_log_lines)(), Ordering::Relaxed);
        registry.register(
            "log_lines_dropped",
            "Number of log lines dropped because the output was not read fast enough",
            self.log_lines_dropped.clone(),
        );
        registry.register(
            "trace_spans_sent",
            "Number of spans accepted by the trace collector",
            self.spans.sent.clone(),
        );
        registry.register(
            "trace_spans_lost",
            "Number of spans dropped because the queue was full or the export failed",
            self.spans.lost.clone(),
        );
        for (name, help, timer) in [
            ("log_sync", "Time taken to make a batch of Raft log entries durable", &self.log_sync),
            (
                "commit",
                "Time from proposing a write to applying it, measured on the leader",
                &self.commit,
            ),
            ("read_round", "Time taken for a quorum to confirm a batch of reads", &self.read_round),
        ] {
            registry.register_with_unit(name, help, Unit::Seconds, timer.0.clone());
        }
    }
}
