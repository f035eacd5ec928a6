//! openraft integration: type configuration, log store, state machine and snapshots.

pub mod log_store;
pub mod replaced;
pub mod replica;
pub mod rollback;
pub mod runtime;
pub mod settings;
pub mod snapshot_space;
pub mod snapshots;
pub mod state_machine;
pub mod syncs;
pub mod types;
pub mod wire;
