//! Hash tiles, entry bundles and inclusion proofs for external verifiers.

use std::ops::Range;

use bytes::Bytes;
use refrain_base::Revision;
use refrain_proof::{
    merkle::Hash,
    path::Resource,
    tiles,
    tree::{Part, inclusion, parts, range_root},
};

use super::{
    Journal, JournalError,
    tree::{WIDTH, as_index},
};

impl Journal {
    /// Returns a hash tile or an entry bundle in the C2SP tlog-tiles format. `resource.width` is
    /// the number of hashes or entries to return, and may be less than the number available.
    /// Returns `None` if the journal does not contain that many yet.
    pub fn resource(&self, resource: &Resource) -> Result<Option<Bytes>, JournalError> {
        let (number, width) = (resource.number, u64::from(resource.width));
        let Some(level) = resource.level else {
            let leaves = self.leaves(number, 0)?;
            let leaves = leaves.get(..as_index(width));
            return Ok(
                leaves.map(|leaves| tiles::bundle(leaves.iter().map(|leaf| &leaf[..])).into())
            );
        };
        let Some(first) = number.checked_mul(WIDTH) else {
            return Ok(None);
        };
        let tile = self.hashes(&Part { level, first, count: width })?;
        Ok(tile.map(|hashes| Bytes::copy_from_slice(hashes.as_flattened())))
    }

    /// Returns the inclusion proof (RFC 9162, section 2.1.3) for the event at `revision` in the
    /// tree of the first `size` events. The hashes are ordered from leaf to root. Returns `None` if
    /// the journal has fewer than `size` events or `revision` is outside that tree.
    pub fn prove(
        &self,
        revision: Revision,
        size: Revision,
    ) -> Result<Option<Vec<Hash>>, JournalError> {
        if revision == 0 || revision > size || size > self.size() {
            return Ok(None);
        }
        let ranges = inclusion(revision - 1, size);
        ranges.iter().map(|range| self.range(range)).collect()
    }

    fn range(&self, range: &Range<u64>) -> Result<Option<Hash>, JournalError> {
        let parts = parts(range).into_iter().map(|part| self.hashes(&part));
        let hashes: Option<Vec<_>> = parts.collect::<Result<_, _>>()?;
        Ok(hashes.map(|hashes| range_root(hashes.iter().map(Vec::as_slice))))
    }

    /// Returns the hashes in the given part of a tile, or `None` if the journal has not reached
    /// that part yet.
    pub(super) fn hashes(&self, part: &Part) -> Result<Option<Vec<Hash>>, JournalError> {
        let bundle = part.first / WIDTH;
        let expected = {
            let view = self.view();
            if part.level > 0 {
                let hashes = view.tree.hashes(part.level, part.first, part.count);
                return Ok(hashes.map(<[Hash]>::to_vec));
            }
            if bundle == view.tree.bundles() {
                return Ok(view.tail().get(part.within()).map(<[Hash]>::to_vec));
            }
            view.on_disk(bundle)?
        };
        let Some(expected) = expected else {
            return Ok(None);
        };
        let hashes = self.note_damage(expected.read_hashes(&*self.files, bundle))?;
        Ok(hashes.get(part.within()).map(<[Hash]>::to_vec))
    }
}
