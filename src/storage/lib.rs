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
pub mod open_error;
pub mod replaced;
pub mod secrets;
pub mod snapshot;
pub mod space;

pub use open_error::OpenError;

#[cfg(test)]
mod tests;
