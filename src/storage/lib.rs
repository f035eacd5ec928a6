//! Everything on disk: the replicated log, the vote, the node's identity, snapshots, the journal, and the refusal to start
//! on what is damaged.

pub mod data_folder;
pub mod envelope;
pub mod files;
pub mod identity;
pub mod journal;
pub mod log;
pub mod memory;
mod off_thread;
pub mod refused;
pub mod replaced;
pub mod secrets;
pub mod snapshot;
pub mod space;
pub mod starts;

pub use off_thread::off_thread;
pub use refused::Refused;

#[cfg(test)]
mod tests;
