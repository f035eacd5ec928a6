//! Reading events from the journal.

use std::io::{BufReader, Read as _};

use bytes::Bytes;
use refrain_base::Revision;
use refrain_proof::tiles;

use super::{
    Journal, JournalError, bundle, checksums, path,
    tree::{WIDTH, as_index},
};

impl Journal {
    /// Reads the events in `from..=to`, up to a total of `max_bytes`. The first event is returned
    /// even if it exceeds the limit. Revisions past the end of the journal are ignored. A removed
    /// event is returned as its [marker](refrain_proof::tiles::marker).
    ///
    /// Each returned buffer keeps its entire bundle in memory. To retain an event, decode it and
    /// drop the buffer.
    pub fn read(
        &self,
        from: Revision,
        to: Revision,
        max_bytes: usize,
    ) -> Result<Vec<(Revision, Bytes)>, JournalError> {
        let mut events = Vec::new();
        let mut remaining = max_bytes;
        let mut next = from.max(1);
        while next <= to {
            let leaves = match self.leaves((next - 1) / WIDTH, as_index((next - 1) % WIDTH)) {
                Ok(leaves) if leaves.is_empty() => break,
                Ok(leaves) => leaves,
                Err(JournalError::Missing { .. }) if !events.is_empty() => break,
                Err(error) => return Err(error),
            };
            for leaf in leaves {
                // Include the 2-byte length prefix so that empty leaves also count toward the
                // limit.
                let bytes = leaf.len() + 2;
                if next > to || (bytes > remaining && !events.is_empty()) {
                    return Ok(events);
                }
                remaining = remaining.saturating_sub(bytes);
                events.push((next, leaf));
                next += 1;
            }
        }
        Ok(events)
    }

    /// Reads a stored bundle only as far as one event, and verifies that event against its hash.
    /// Returns `None` if that fails or the event was removed. Use [`Self::read`] then, which also
    /// reports damage.
    pub fn seek(&self, revision: Revision) -> Option<Bytes> {
        let position = revision.checked_sub(1)?;
        let (number, index) = (position / WIDTH, as_index(position % WIDTH));
        let expected = {
            let view = self.view();
            if view.recent.get(number).is_some() || view.removals.mask(number).contains(index) {
                return None;
            }
            view.on_disk(number).ok()??
        };
        let hashes = expected.read_hashes(&*self.files, number).ok()?;
        let mut file = BufReader::new(self.files.open(&path::entries(number)).ok()??);
        let (mut length, mut leaf) = ([0; 2], Vec::new());
        for _ in 0..=index {
            file.read_exact(&mut length).ok()?;
            leaf.resize(usize::from(u16::from_be_bytes(length)), 0);
            file.read_exact(&mut leaf).ok()?;
        }
        (!tiles::is_marker(&leaf) && tiles::entry_hash(&leaf) == *hashes.get(index)?)
            .then(|| leaf.into())
    }

    /// Returns whether a bundle may pass `test`, which receives its encoded entries. This is much
    /// cheaper than reading the events, because a matching checksum replaces their hashes.
    pub fn may_match(
        &self,
        number: u64,
        test: impl FnOnce(&[u8]) -> bool,
    ) -> Result<bool, JournalError> {
        let Some(expected) = self.view().on_disk(number)? else {
            return Ok(true);
        };
        let entries = self.note_damage(bundle::read(&*self.files, path::entries(number)))?;
        let tile = self.note_damage(bundle::read(&*self.files, path::tile(0, number)))?;
        let checksum = checksums::checksum(&expected.root, &entries, &tile);
        let is_intact = self.view().checksums.matches(number, checksum);
        Ok(!is_intact || test(&entries))
    }

    /// Returns the leaves of a bundle, omitting the first `skip`. The result is empty past the end
    /// of the journal.
    pub(super) fn leaves(&self, bundle: u64, skip: usize) -> Result<Vec<Bytes>, JournalError> {
        let (recent, on_disk, mask) = {
            let view = self.view();
            if bundle == view.tree.bundles() {
                let events = view.partial.get(skip..).unwrap_or_default();
                return Ok(events.iter().map(|event| event.leaf.clone()).collect());
            }
            (view.recent.get(bundle), view.on_disk(bundle)?, view.removals.mask(bundle))
        };
        let entries = match (recent, on_disk) {
            (Some(entries), _) => entries,
            (None, Some(expected)) => {
                self.note_damage(expected.read_entries(&*self.files, bundle))?
            }
            (None, None) => return Ok(Vec::new()),
        };
        let leaves = bundle::leaves(&entries).ok_or_else(|| {
            JournalError::damaged(
                path::entries(bundle),
                "the file does not contain exactly 256 complete events",
            )
        })?;
        let leaves = leaves.into_iter().enumerate().skip(skip);
        Ok(leaves.map(|(index, leaf)| mask.hide(index, entries.slice_ref(leaf))).collect())
    }

    /// Returns the Merkle root of the first `revision` events, or `None` if the journal has fewer
    /// events.
    #[cfg(test)]
    pub fn root_at(
        &self,
        revision: Revision,
    ) -> Result<Option<refrain_proof::merkle::Hash>, JournalError> {
        use refrain_proof::tree::Part;

        let (bundle, count) = (revision / WIDTH, revision % WIDTH);
        let part = Part { level: 0, first: bundle * WIDTH, count };
        let tail =
            if count == 0 { (revision <= self.size()).then(Vec::new) } else { self.hashes(&part)? };
        Ok(tail.map(|tail| self.view().tree.root(bundle, &tail)))
    }
}
