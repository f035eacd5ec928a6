//! Events as they happen, and services that process data although they may not.

pub mod anomalies;
pub mod processing;
pub mod report;
pub mod violations;
pub mod watch;
