//! The in-memory part of the Merkle tree: the root of every full bundle and all hashes above them.

use refrain_proof::merkle::{Hash, Peaks, perfect_root};

pub(super) use refrain_proof::path::WIDTH;

/// The hash tiles at level 1 and above. Covers full bundles only.
///
/// Level 1 takes 32 bytes per 256 events, and each higher level is 256 times smaller. For 100
/// million events, the total is about 12.5 MB. With these hashes in memory, any bundle can be
/// verified without reading the others.
#[derive(Debug, Clone, Default)]
pub(super) struct Tree {
    /// `levels[0]` contains the bundle roots (level 1). Each higher level contains one hash per
    /// full tile of the level below.
    levels: Vec<Vec<Hash>>,
}

impl Tree {
    pub(super) fn new(bundle_roots: &[Hash]) -> Self {
        let mut tree = Self::default();
        for root in bundle_roots {
            tree.push(*root);
        }
        tree
    }

    /// Adds the root of the next full bundle.
    pub(super) fn push(&mut self, bundle_root: Hash) {
        let mut carried = bundle_root;
        for level in 0.. {
            if level == self.levels.len() {
                self.levels.push(Vec::new());
            }
            let hashes = &mut self.levels[level];
            hashes.push(carried);
            let width = as_index(WIDTH);
            if !hashes.len().is_multiple_of(width) {
                return;
            }
            carried = perfect_root(&hashes[hashes.len() - width..]);
        }
    }

    /// Returns the number of full bundles.
    pub(super) fn bundles(&self) -> u64 {
        self.bundle_roots().len() as u64
    }

    pub(super) fn bundle_roots(&self) -> &[Hash] {
        self.levels.first().map_or(&[], Vec::as_slice)
    }

    pub(super) fn bundle_root(&self, bundle: u64) -> Option<Hash> {
        self.bundle_roots().get(as_index(bundle)).copied()
    }

    /// Returns the hashes of a full tile at level 1 or above.
    pub(super) fn tile(&self, level: u8, number: u64) -> Option<&[Hash]> {
        self.hashes(level, number.checked_mul(WIDTH)?, WIDTH)
    }

    /// Returns `count` hashes starting at `first` on level 1 or above, or `None` if any of them
    /// does not exist.
    pub(super) fn hashes(&self, level: u8, first: u64, count: u64) -> Option<&[Hash]> {
        let hashes = self.levels.get(usize::from(level).checked_sub(1)?)?;
        hashes.get(as_index(first)..as_index(first.checked_add(count)?))
    }

    /// Returns the level and number of every full tile at level 1 and above.
    pub(super) fn tiles(&self) -> impl Iterator<Item = (u8, u64)> + '_ {
        (1..).zip(&self.levels).flat_map(|(level, hashes)| {
            (0..hashes.len() as u64 / WIDTH).map(move |number| (level, number))
        })
    }

    /// Computes the Merkle root of the first `bundles` full bundles followed by `tail`, the leaf
    /// hashes of a partial bundle.
    pub(super) fn root(&self, bundles: u64, tail: &[Hash]) -> Hash {
        let mut below = vec![bundles];
        while let Some(&last) = below.last()
            && last >= WIDTH
        {
            below.push(last / WIDTH);
        }
        let mut peaks = Peaks::default();
        for (hashes, &count) in self.levels.iter().zip(&below).rev() {
            let partial = as_index(count - count % WIDTH)..as_index(count);
            peaks.extend(hashes.get(partial).unwrap_or_default());
        }
        peaks.extend(tail);
        peaks.root()
    }
}

/// Returns the range of bundles that a tile covers, as an inclusive start and an exclusive end.
pub(super) fn bundles_under(level: u8, number: u64) -> (u64, u64) {
    let per_tile = WIDTH.saturating_pow(u32::from(level));
    (number.saturating_mul(per_tile), number.saturating_add(1).saturating_mul(per_tile))
}

/// Converts a count to an index. Saturates on overflow, which yields an index that is always out of
/// bounds.
pub(super) fn as_index(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}
