//! A node's persistent storage: the Raft log, vote, identity, snapshots and journal. Stored data is
//! verified at startup, and a node with damaged data does not start.

pub mod data_dir;
pub mod envelope;
pub mod files;
pub mod identity;
pub mod incarnations;
pub mod journal;
pub mod log;
pub mod memory;
mod off_thread;
pub mod open_error;
mod pacer;
pub mod replaced;
pub mod secrets;
pub mod snapshot;
pub mod space;

pub use off_thread::{always_use_blocking_pool, off_thread};
pub use open_error::OpenError;
pub use pacer::{Pacer, TIME_SLICE};

#[cfg(test)]
mod tests;
