//! Proofs that an event was recorded in the journal: Merkle trees, signed checkpoints and tile
//! paths.
//!
//! The journal is a C2SP [tlog-tiles] log. Its checkpoints use the [tlog-checkpoint] format and are
//! signed as specified by [signed-note]. Verification trusts only the keys that the caller
//! provides.
//!
//! [tlog-tiles]: https://c2sp.org/tlog-tiles
//! [tlog-checkpoint]: https://c2sp.org/tlog-checkpoint
//! [signed-note]: https://c2sp.org/signed-note

mod checkpoint;
pub mod document;
pub mod growing;
mod keys;
pub mod merkle;
mod note;
pub mod path;
pub mod tiles;
pub mod tree;

pub use self::{
    checkpoint::{Checkpoint, CheckpointInvalid},
    keys::{KnownKey, VerifierKeys},
    note::{JournalSigner, NoteInvalid, VerifierKey},
};

/// Returns the name of a cluster's journal, which is used as the checkpoint origin and as the key
/// name.
///
/// The name identifies the cluster and is independent of the URL that serves the journal.
pub fn origin(cluster_id: [u8; 16]) -> String {
    format!("refrain/{}", hex::encode(cluster_id))
}
