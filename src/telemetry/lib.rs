//! Metrics and trace spans of a node.

mod limits;
pub mod metrics;
pub mod traces;
