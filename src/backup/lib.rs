//! Creates, verifies and restores encrypted backups of a Refrain cluster.

mod archive;
mod encryption;
mod error;
mod journal;
mod keys;
mod location;
mod manifest;
mod reader;
mod restore;
mod settings;
mod state;
mod store;
mod verify;
mod writer;

pub use self::{
    encryption::generate_key,
    keys::MissingKeys,
    reader::BackupSource,
    restore::{RestoreOptions, RestorePoint, RestoreSummary, restore},
    verify::{VerifiedBackup, verify},
    writer::{Destination, Follow, Progress, back_up},
};
