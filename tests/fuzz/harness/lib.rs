//! Entry points for the fuzz targets, which cover a node's parsers of network and disk input.
//!
//! Each function accepts arbitrary bytes. It panics if an invariant is violated, but must not panic
//! just because the input is invalid. `cargo test` runs the same functions on the corpus. A crate
//! exposes its private parsers to these functions through a fuzzing module.

// Fuzz targets report failures by panicking.
#![allow(clippy::unwrap_used, clippy::expect_used)]

mod api;
mod identifiers;
mod input;
mod proofs;
mod signed;
mod state;
mod stored;
#[cfg(test)]
mod tests;

pub use self::{
    api::{bodies, requests},
    identifiers::identifiers,
    proofs::{notes, receipts},
    signed::{key_sets, stamps},
    state::{commands, encodings, state_chunks},
    stored::{journal, small_files, snapshots},
};
pub use refrain_api::signed::fuzzed::links;
pub use refrain_config::settings;
pub use refrain_lists::tables;
pub use refrain_storage::log::fuzz::log_records;
