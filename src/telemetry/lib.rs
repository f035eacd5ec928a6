//! Metrics and trace spans of a node.

pub mod metrics;
pub mod traces;
