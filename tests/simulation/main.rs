//! Deterministic simulation tests. Complete nodes run the production code with a simulated network,
//! simulated clocks and in-memory disks.

#![allow(clippy::too_many_lines)]
// Tests report failures by panicking.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod clients;
mod clock;
mod disk;
mod faults;
mod gate_host;
mod gates;
mod hosts;
mod log_counter;
mod nemesis;
mod operator;
mod person;
mod random;
mod record;
mod run;
mod scenarios;
mod seeds;
mod settings;
mod subprocess;
mod watchers;
mod world;
