//! Tests with real processes that are too slow for `cargo test` or need external tools.
//!
//! `.ci/run` runs them. Tests marked `#[ignore]` are benchmarks or belong to the full CI tier.

#![allow(clippy::too_many_lines)]
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod anomalies;
mod authorization;
mod backup;
mod bench;
mod connections;
mod console;
mod damage;
mod docker;
mod doctor;
mod encryption;
mod erasure;
mod examples;
mod gates;
mod guides;
mod instructions;
mod interfaces;
mod load;
mod manual;
mod many_reports;
mod migrate;
mod moved;
mod no_quorum;
mod permits;
mod power_cuts;
mod probe;
mod proof;
mod python;
mod reload;
mod restarts;
mod shop;
mod site_audit;
mod spool;
mod sso;
mod sync;
mod testing_guide;
mod traces;
mod upgrade;
