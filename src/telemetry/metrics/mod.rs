//! Node metrics and their exposition in the `OpenMetrics` text format.
//!
//! This module does not depend on the rest of the node. Instrumented code receives the [`Meters`],
//! and the metrics endpoint adds the node's current state at scrape time.
//!
//! Label values must come from bounded sets, such as method names, status codes, reasons and member
//! IDs. They must never contain identifiers, tokens or other caller-controlled data.

mod meters;
mod page;

pub use prometheus_client::metrics::counter::Counter;

pub use self::{
    meters::{Call, Meters, SpanCounters, Timer},
    page::MetricsPage,
};
