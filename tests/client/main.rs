//! Tests of the Rust client and the CLI against fake servers with fault injection.

#![allow(clippy::too_many_lines)]
#![allow(clippy::unwrap_used)]

mod administration;
mod calls;
mod cli;
mod combined;
mod exports;
mod fake;
mod guard;
mod imports;
mod retries;
mod stamps;
mod watching;
