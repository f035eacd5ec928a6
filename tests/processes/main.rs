//! Tests with real processes that are too slow for `cargo test` or need external tools.
//!
//! `.ci/run` runs them. Tests marked `#[ignore]` are benchmarks or belong to the full CI tier.

#![allow(clippy::unwrap_used, clippy::expect_used)]

#[allow(dead_code, reason = "the client tests use the rest")]
#[path = "../client/agency.rs"]
mod agency;
mod anomalies;
mod authorization;
mod backup;
mod bench;
mod collector;
mod console;
mod damage;
mod docker;
mod doctor;
mod encryption;
mod erasure;
mod examples;
mod gated;
mod gates;
mod guides;
mod instructions;
mod interfaces;
#[allow(dead_code, reason = "the API tests use the rest")]
#[path = "../api/issuer.rs"]
mod issuer;
mod load;
mod manual;
mod many_reports;
mod no_quorum;
mod permits;
mod power_cuts;
mod probe;
mod proof;
mod proxy;
mod python;
mod reload;
mod restarts;
mod script;
mod shop;
mod skip;
mod spool;
mod sso;
#[allow(dead_code, reason = "other test binaries use the rest")]
mod support;
mod sync;
mod traces;
mod upgrade;
