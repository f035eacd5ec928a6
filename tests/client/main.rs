//! Tests of the Rust client and the CLI against fake servers with fault injection.

#![allow(clippy::too_many_lines)]
#![allow(clippy::unwrap_used)]

mod administration;
mod calls;
mod cli;
mod cli_administration;
mod cli_contexts;
mod cli_drop;
mod cli_drop_agency;
mod cli_drop_amends;
mod cli_drop_answers;
mod cli_drop_imports;
mod cli_drop_matches;
mod cli_drop_records;
mod cli_drop_retention;
mod cli_drop_uploads;
mod cli_failures;
mod cli_imports;
mod cli_probe;
mod cli_scrub;
mod cli_stamps;
mod combined;
mod exports;
mod fake;
mod guard;
mod imports;
mod retries;
mod stamps;
mod watching;
