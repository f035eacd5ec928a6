//! Takes, verifies and restores encrypted backups of a Refrain cluster.

mod error;
mod kept;
mod manifest;
mod place;
mod restore;
mod sealed;
mod store;
mod take;
mod verify;

pub use self::{
    kept::Source,
    restore::{RestoreOptions, Restored, Until, restore},
    sealed::generate_key,
    take::{Destination, Progress, back_up},
    verify::{Verified, verify},
};
