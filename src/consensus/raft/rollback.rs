//! Detects that the vote or the entire log is older than the other files in the data directory.
//! The storage crate compares the log's own files with each other.
//!
//! A later term in the log or the snapshot reveals an older vote. If the node is the only voter, a
//! later snapshot or journal bundle reveals an older log, and the node exits before it serves a
//! request.

use std::io;

use refrain_storage::{OpenError, identity::VOTE_FILE, journal::Journal, log::Log};

use super::types::{SnapshotMeta, StoredMembership, Vote, term_and_index};
use super::wire;

/// Compares the vote and the log with each other and with the snapshot.
pub fn check(log: &dyn Log, snapshot: &SnapshotMeta, node_id: u64) -> Result<(), OpenError> {
    let last = log.ends().last;
    let covered = snapshot.last_log_id.as_ref().map(term_and_index);
    // A node saves its vote before it accepts an entry or a snapshot of that term.
    let vote = log.vote().map(|vote| wire::from_json::<Vote>(&vote)).transpose();
    let vote = vote.map_err(|error| OpenError::damaged(VOTE_FILE, error.to_string()))?;
    let voted_in = vote.map_or(0, |vote| vote.leader_id.term);
    if let Some((term, _)) = last.max(covered)
        && term > voted_in
    {
        let reason = format!(
            "the vote is for term {voted_in}, but the node has data from term {term}; the file \
             was replaced with an older copy"
        );
        return Err(OpenError::damaged(VOTE_FILE, reason));
    }
    if let Some((_, index)) = covered
        && last.is_none_or(|(_, end)| end < index)
        && is_sole_voter(&snapshot.last_membership, node_id)
    {
        let reason = format!(
            "the snapshot includes entry {index}, but the log ends before that entry; the log was \
             replaced with an older copy"
        );
        return Err(OpenError::damaged("log", reason));
    }
    Ok(())
}

/// Returns whether no entry can be committed before it is durable on this node. In a larger
/// cluster, a power failure can leave the snapshot or the journal ahead of the log.
pub fn is_sole_voter(membership: &StoredMembership, node_id: u64) -> bool {
    membership.membership().voter_ids().eq([node_id])
}

/// Fails if the journal has more events on disk than the replay of the entire log has produced.
/// Applies only to a sole voter.
pub fn check_replayed(journal: &Journal) -> io::Result<()> {
    if !journal.has_leftovers()? {
        return Ok(());
    }
    let reason = "the journal contains events that are missing from the log; the log was replaced \
        with an older copy";
    Err(io::Error::other(OpenError::damaged("log", reason)))
}
