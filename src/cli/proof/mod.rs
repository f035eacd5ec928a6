//! Commands for proving that events were recorded: receipts, checkpoints and verification.

pub mod journal;
pub mod verify;
