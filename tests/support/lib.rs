//! Code that the test suites and the benchmarks share.
//!
//! The crate does not depend on the server, so a change to the server does not rebuild it.

// Tests report failures by panicking.
#![allow(clippy::unwrap_used, clippy::expect_used)]

pub mod agency;
pub mod builders;
mod child;
pub mod collector;
pub mod connector;
pub mod database;
pub mod echo_server;
mod fetch;
pub mod gated;
mod grpc;
pub mod http;
pub mod invariants;
pub mod issuer;
mod paths;
mod process;
pub mod proxy;
pub mod python;
mod runtime;
pub mod script;
pub mod shown;
mod skip;
mod wait;
pub mod workload;

pub use self::{
    child::*, fetch::*, grpc::*, paths::*, process::*, runtime::Runtime, skip::skip, wait::*,
};
