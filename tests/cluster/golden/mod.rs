//! Opens the data that each release wrote with the current code.
//!
//! `tests/golden/data` has one fixture per release. `tests/README.md` describes their contents, and
//! how to add one.

mod backup;
mod connector;
mod data_directory;
mod fixture;
mod in_process;
mod raise;
