//! Multi-process tests that run as part of `cargo test`: failover, recovery, membership, backup,
//! startup errors, privacy, data compatibility and the demo.
//!
//! They start real `refrain` processes on loopback and have no external dependencies. The other
//! multi-process tests are in `tests/processes`.

#![allow(clippy::too_many_lines)]
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod backup;
mod bucket;
mod defaults;
mod demo;
mod failover;
mod golden;
mod membership;
mod privacy;
mod recovery;
#[cfg(target_os = "linux")]
mod runtimes;
mod secrets;
mod startup_errors;
