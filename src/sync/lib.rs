//! Connectors that enforce decisions in systems that never call Refrain.
//!
//! A mirror (`mirror`) reads an audience, checks it in batches and writes the difference to a
//! target, such as a table in `postgres`. The `postfix` policy service checks each recipient
//! instead. A `two_way` connector exchanges opt-outs with an email or SMS `provider`, whose
//! requests arrive through `webhooks`. Every connector reports its `status` to the cluster.

mod audience;
mod config;
mod connectors;
mod limits;
mod mirror;
mod postfix;
mod postgres;
mod provider;
mod reason;
mod setting;
mod status;
mod target;
mod two_way;
mod webhooks;

pub use self::{
    config::{ClusterConfig, Config},
    connectors::{Counts, Difference, Summary, dry_run, round_trip, run, run_once},
    provider::twilio::twilio_signature,
    status::Log,
    target::{Change, Key, Outcome, Stored},
    two_way::{Action, operator::StateDir},
};
