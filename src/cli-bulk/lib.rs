//! The commands that do work for each row, message or request. Release builds optimize this crate
//! for speed, and `refrain_cli` for size.
//!
//! Each command returns a boxed future, so that its body is compiled in this crate.

pub mod audit_log;
mod batch_writer;
pub mod bench;
pub mod gate;
pub mod import;
mod level;
mod mapping;
pub mod migrate;
mod rate_limit;
pub mod relay;
pub mod scrub;
