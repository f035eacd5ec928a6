//! Connectors that enforce decisions in systems that never call Refrain.
//!
//! A mirror (`mirror`) reads an audience, checks it in batches and writes the difference to a
//! target, such as a table in `postgres`. The `postfix` policy service checks each recipient
//! instead. Every connector reports its `status` to the cluster.

mod audience;
mod config;
mod connectors;
mod limits;
mod mirror;
mod postfix;
mod postgres;
mod status;
mod target;

pub use self::{
    config::{ClusterConfig, Config},
    connectors::{Summary, dry_run, run, run_once},
    status::Log,
    target::{Change, Key, Outcome, Stored},
};
