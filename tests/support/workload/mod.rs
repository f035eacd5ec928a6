//! The client workload of the `simulation` and `faults` suites, and its translation to a history.

pub mod calls;
pub mod feed;
pub mod requests;
