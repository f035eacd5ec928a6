//! The result of a recovery.

use std::{collections::BTreeSet, path::PathBuf};

use serde::Serialize;

/// One identifier's opt-out that loses against an opt-in with a later date.
#[derive(Serialize)]
pub struct Outranked {
    pub namespace: String,
    /// The value for `--token`.
    pub token: String,
    pub purposes: Vec<String>,
}

#[derive(Default)]
pub struct ReplayReport {
    pub replayed: u64,
    /// Number of opt-outs that the cluster rejected for some or all of their purposes.
    pub remaining: u64,
    /// Number of opt-outs that lose against an opt-in with a later date.
    pub outranked: u64,
    pub outranked_opt_outs: Vec<Outranked>,
    pub reasons: BTreeSet<String>,
    pub damaged_files: Vec<PathBuf>,
    /// The errors from reading the snapshot, the log and the journal.
    pub unreadable: Vec<String>,
    /// Whether the cluster has the node's committed writes even if they are unreadable.
    pub is_replicated: bool,
    /// Number of repeated erasures. One that covered several namespaces counts once for each.
    pub erased: u64,
    /// The commands that would erase the identifiers that have opted in since their erasure.
    pub outranked_erasures: Vec<String>,
    /// Number of opt-ins that are not in the shared history.
    pub unrecovered_opt_ins: u64,
    /// Number of changes to purposes and settings that are not in the shared history.
    pub unrecovered_settings: u64,
    pub is_key_verified: bool,
}

impl ReplayReport {
    /// Returns whether damage hides the token key, so that replayed records may be needed again.
    pub(crate) fn keeps_records(&self) -> bool {
        !self.is_key_verified && !self.unreadable.is_empty()
    }
}
