//! Failures, exit codes and atomic output files for the CLI and the engines behind its commands.

pub mod exit;
mod failure;
pub mod target;

pub use self::failure::{Failure, code_name};
