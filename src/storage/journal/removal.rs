//! Replaces the leaves of erased people with markers, which keep only their hashes.
//!
//! An authorized leaf is hidden from readers at once. Its file is rewritten only after a snapshot
//! has made the authorization durable, because startup treats any other marker as damage.

use refrain_base::Revision;
use refrain_proof::tiles;

use super::{
    Journal, JournalError, JournalFrontier, bundle, checksums, lock, path,
    tree::{WIDTH, as_index},
};

impl Journal {
    /// Hides leaves from all readers. Call this directly after appending the event that authorizes
    /// their removal. Revisions outside the journal are ignored.
    pub fn authorize_removal(&self, revisions: &[Revision]) {
        let _writing = lock(&self.writing);
        let view = &mut *self.view_mut();
        let size = view.size();
        for revision in revisions.iter().filter(|revision| (1..=size).contains(revision)) {
            let (bundle, index) = ((revision - 1) / WIDTH, as_index((revision - 1) % WIDTH));
            view.removals.insert(bundle, index);
            // Snapshots contain the partial bundle.
            if bundle == view.tree.bundles() {
                let leaf = &mut view.partial[index].leaf;
                *leaf = tiles::marker(&tiles::entry_hash(leaf)).into();
            }
        }
    }

    /// Records that a snapshot with `frontier` is durable.
    pub fn confirm_snapshot(&self, frontier: &JournalFrontier) {
        let mut view = self.view_mut();
        if frontier.size() >= view.durable.0 {
            view.durable = (frontier.size(), frontier.removals.clone());
        }
    }

    /// Returns the number of events in the latest durable snapshot.
    pub fn durable_size(&self) -> Revision {
        self.view().durable.0
    }

    /// Returns whether a snapshot contains every authorization.
    pub fn removals_are_durable(&self) -> bool {
        let view = self.view();
        view.removals == view.durable.1
    }

    /// Returns the bundles that have leaves with a durable authorization.
    pub fn bundles_with_removals(&self) -> Vec<u64> {
        self.view().durable.1.bundles()
    }

    /// Durably replaces a bundle's file, unless it already has a marker for each leaf with a
    /// durable authorization. A missing bundle is skipped, because the backfill stores it with
    /// markers.
    pub fn redact_bundle(&self, number: u64) -> Result<(), JournalError> {
        let _replacing = lock(&self.replacing);
        let (expected, mask) = {
            let view = self.view();
            view.check_running()?;
            let expected = view.expected(number).filter(|_| view.complete.contains(number));
            (expected, view.durable.1.mask(number))
        };
        let Some(expected) = expected else {
            return Ok(());
        };
        let path = path::entries(number);
        let entries = self.note_damage(bundle::read(&*self.files, path.clone()))?;
        if bundle::leaves(&entries).is_some() && mask.redact(&entries).is_none() {
            return Ok(());
        }
        let hashes = self.note_damage(expected.hashes_of(number, &entries))?;
        let entries = mask.redact(&entries).unwrap_or(entries);
        self.files.write_durably(&path, &entries)?;
        let checksum = checksums::checksum(&expected.root, &entries, hashes.as_flattened());
        self.view_mut().checksums.set(number, checksum);
        Ok(())
    }

    /// Saves the checksums of redacted bundles, so that the next startup need not hash them.
    pub fn save_checksums(&self) {
        let _syncing = lock(&self.syncing);
        let checksums = self.view().checksums.clone();
        checksums.save(&*self.files);
    }
}
