//! Appending events as the state machine applies them.

use bytes::Bytes;
use refrain_base::Revision;
use refrain_proof::{merkle::perfect_root, tiles::entry_hash};

use super::{
    Journal, JournalError, MAX_LEAF,
    bundle::{Bundle, evidence_is_intact, leaf_hashes},
    frontier::Entry,
    lock, path,
    tree::{WIDTH, as_index},
};
use crate::files::Files;

/// The number of leaves that are hashed in parallel.
const HASHED_TOGETHER: usize = 8;

impl Journal {
    /// Appends an event and returns its revision. `leaf` is the encoded event. `evidence` is the
    /// event's encrypted evidence, if any; the leaf contains only its hash.
    ///
    /// The event is readable immediately, but is not synced to disk. After a power failure, it is
    /// recovered from the Raft log.
    ///
    /// Returns [`JournalError::Rejected`] if the leaf is longer than [`MAX_LEAF`]. Any other error
    /// means that the journal has stopped and the node must shut down.
    pub fn append(&self, leaf: &[u8], evidence: Option<&[u8]>) -> Result<Revision, JournalError> {
        if leaf.len() > MAX_LEAF {
            return Err(JournalError::Rejected(format!(
                "event is {} bytes, which exceeds the limit of {MAX_LEAF}",
                leaf.len()
            )));
        }
        let event = Entry {
            leaf: Bytes::copy_from_slice(leaf),
            evidence: evidence.map(Bytes::copy_from_slice),
        };

        let _writing = lock(&self.writing);
        {
            let mut view = self.view_mut();
            view.check_running()?;
            if view.partial.len() + 1 < as_index(WIDTH) {
                view.partial.push(event);
                if view.unhashed().len() >= HASHED_TOGETHER {
                    let hashes = Entry::hashes(view.unhashed());
                    view.hashed.extend(hashes);
                }
                return Ok(view.size());
            }
        }
        let bundle = {
            let view = self.view();
            let hashes = [&view.tail()[..], &[entry_hash(leaf)]].concat();
            let events = view.partial.iter().chain([&event]);
            Bundle::from_events(view.tree.bundles(), events, hashes)
        };
        self.finish_bundle(bundle)
    }

    /// Returns whether a previous run wrote a bundle beyond the current end of the journal.
    pub fn has_leftovers(&self) -> Result<bool, JournalError> {
        let next = self.view().tree.bundles();
        Ok(self.files.size(&path::entries(next))?.is_some())
    }

    /// Removes bundle files that a previous run wrote beyond the current end of the journal. Call
    /// this after Raft log entries have been replaced, because the new entries will produce
    /// different events at the same revisions.
    pub fn remove_leftovers(&self) -> Result<(), JournalError> {
        let _writing = lock(&self.writing);
        let mut number = self.view().tree.bundles();
        while self.files.size(&path::entries(number))?.is_some() {
            for path in path::of_bundle(number) {
                self.files.remove(&path)?;
            }
            number += 1;
        }
        Ok(())
    }

    /// Writes a bundle that has just received its 256th event. Readers see only the first 255
    /// events until the write completes.
    fn finish_bundle(&self, bundle: Bundle) -> Result<Revision, JournalError> {
        write_over_leftovers(&*self.files, &bundle).map_err(|error| self.stop(error))?;
        let number = bundle.number;
        let root = perfect_root(&bundle.hashes);
        let checksum = bundle.checksum(&root);
        let size = {
            let mut view = self.view_mut();
            view.partial.clear();
            view.hashed.clear();
            view.tree.push(root);
            let digest = bundle.evidence_digest();
            view.evidence.extend(digest.map(|digest| (number, digest)));
            view.mark_complete(number, checksum);
            view.recent.push(number, bundle.entries);
            view.size()
        };
        self.write_tiles_above(number)?;
        Ok(size)
    }
}

/// Writes a bundle whose files may already exist from a previous run. Files torn by a crash are
/// overwritten.
///
/// Replay is deterministic, so an intact file must match the new contents. If it does not, this
/// function returns a divergence error.
fn write_over_leftovers(files: &dyn Files, bundle: &Bundle) -> Result<(), JournalError> {
    const REASON: &str = "the file on disk is intact, but does not match the contents produced by replaying the \
         Raft log";
    let [entries, tile, evidence] = path::of_bundle(bundle.number);
    if let Some(found) = files.read(&entries)?
        && found != bundle.entries
        && let Some(hashes) = leaf_hashes(&found)
        && files.read(&tile)?.as_deref() == Some(hashes.as_flattened())
    {
        return Err(JournalError::diverged(entries, REASON));
    }
    if let Some(found) = files.read(&evidence)?
        && found != bundle.evidence
        && evidence_is_intact(&found)
    {
        return Err(JournalError::diverged(evidence, REASON));
    }
    for (path, bytes) in bundle.files() {
        if files.read(&path)?.as_deref() != Some(bytes) {
            files.write(&path, bytes)?;
        }
    }
    Ok(())
}
