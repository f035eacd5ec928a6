//! Commands for monitoring events, anomalies and violations.

pub mod anomalies;
pub mod processing;
pub mod report;
pub mod statistics;
pub mod violations;
pub mod watch;
