//! Bulk transfer of journal data: exchanging bundles with peers to backfill after a snapshot
//! install, and reading events for backups.

use bytes::Bytes;
use refrain_base::Revision;

use super::{
    Entry, Journal, JournalError,
    bundle::{Bundle, BundleDigests},
    lock,
    mask::Mask,
    path,
    tree::{WIDTH, as_index},
};

/// Number of unsynced files at which a backfill syncs the journal. The backfill also syncs after
/// storing the last missing bundle.
const MAX_UNSYNCED_FILES: usize = 1024;

impl Journal {
    /// Returns the indexes of up to `limit` full bundles that are not stored locally, newest first.
    /// Bundles can become missing only when a snapshot is [installed](Journal::install).
    pub fn missing_bundles(&self, limit: usize) -> Vec<u64> {
        let view = self.view();
        let missing = view.complete.gaps_below(view.tree.bundles());
        missing.take(limit).collect()
    }

    /// Reads and verifies a full bundle for sending to a peer. Returns the entries and the encoded
    /// evidence (empty if there is none) in their on-disk form. A bundle is typically about 50 kB
    /// and at most 16 MB, excluding evidence.
    pub fn bundle(&self, number: u64) -> Result<(Bytes, Bytes), JournalError> {
        let expected = self.view().on_disk(number)?.ok_or_else(|| no_bundle(number))?;
        let bundle = self.note_damage(expected.read(&*self.files, number))?;
        Ok((bundle.entries, bundle.evidence))
    }

    /// Returns the events and their evidence from revision `from` to the end of its bundle. The
    /// result is empty past the end of the journal.
    pub fn entries(&self, from: Revision) -> Result<Vec<Entry>, JournalError> {
        let index = from.saturating_sub(1);
        let (number, skip) = (index / WIDTH, as_index(index % WIDTH));
        let expected = {
            let view = self.view();
            if number == view.tree.bundles() {
                let events = view.partial.iter().cloned();
                return Ok(hide(events, view.removals.mask(number), skip));
            }
            view.on_disk(number)?
        };
        let Some(expected) = expected else {
            return Ok(Vec::new());
        };
        let events = self.note_damage(expected.read(&*self.files, number))?.events();
        let events = events.ok_or_else(|| {
            JournalError::damaged(
                path::evidence(number),
                "the evidence file does not match the corresponding journal events",
            )
        })?;
        Ok(hide(events.into_iter(), expected.removed, skip))
    }

    /// Stores a missing bundle that was received from a peer, after verifying it against the
    /// journal's frontier. Does nothing if the bundle is already stored. Storing the last missing
    /// bundle makes all backfilled bundles durable.
    ///
    /// If verification fails, returns [`JournalError::Rejected`] without writing anything. The
    /// caller should then try another peer.
    pub fn backfill(
        &self,
        number: u64,
        entries: Bytes,
        evidence: Bytes,
    ) -> Result<(), JournalError> {
        let _replacing = lock(&self.replacing);
        let expected = {
            let view = self.view();
            view.check_running()?;
            if view.complete.contains(number) {
                return Ok(());
            }
            // A marker must still be authorized after a restart.
            BundleDigests {
                removed: view.durable.1.mask(number),
                ..view.expected(number).ok_or_else(|| no_bundle(number))?
            }
        };
        let mut bundle = match Bundle::verify(number, entries, evidence, &expected) {
            Err(JournalError::Damaged(damaged)) => {
                let (file, reason) = (damaged.file.display(), damaged.reason);
                let reason = format!("a peer sent invalid data for {file}: {reason}");
                return Err(JournalError::Rejected(reason));
            }
            verified => verified?,
        };
        if let Some(redacted) = expected.removed.redact(&bundle.entries) {
            bundle.entries = redacted;
        }
        // Nothing references these files yet, so a failed write leaves the journal unchanged.
        for (path, bytes) in bundle.files() {
            self.files.write(&path, bytes)?;
        }
        let needs_sync = {
            let _writing = lock(&self.writing);
            self.mark_complete(number, bundle.checksum(&expected.root))?;
            let view = self.view();
            let none_missing = view.complete.contains_range(0, view.tree.bundles());
            none_missing || view.unsynced.len() >= MAX_UNSYNCED_FILES
        };
        if needs_sync {
            self.sync()?;
        }
        Ok(())
    }

    /// Marks a bundle as complete after its files have been written and verified. The caller must
    /// hold the `writing` lock.
    pub(super) fn mark_complete(&self, number: u64, checksum: u32) -> Result<(), JournalError> {
        self.view_mut().mark_complete(number, checksum);
        self.write_tiles_above(number)
    }
}

/// Returns a bundle's events from index `skip`. A removed event is a marker without evidence.
fn hide(events: impl Iterator<Item = Entry>, mask: Mask, skip: usize) -> Vec<Entry> {
    let events = events.enumerate().skip(skip);
    events
        .map(|(index, event)| Entry {
            leaf: mask.hide(index, event.leaf),
            evidence: event.evidence.filter(|_| !mask.contains(index)),
        })
        .collect()
}

fn no_bundle(number: u64) -> JournalError {
    JournalError::Rejected(format!(
        "journal entry bundle {number} does not exist or is not full yet"
    ))
}
