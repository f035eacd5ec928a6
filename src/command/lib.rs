//! Error type, exit codes and atomic output files, shared by the CLI and the crates that implement
//! its commands.

pub mod exit;
mod failure;
pub mod target;

pub use self::failure::{CommandError, code_name, with_causes};
