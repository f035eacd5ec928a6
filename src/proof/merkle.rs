//! Merkle tree hashing with SHA-256, as specified in RFC 6962, section 2.1.

use sha2::{Digest as _, Sha256};

pub type Hash = [u8; 32];

const LEAF_PREFIX: u8 = 0;
const NODE_PREFIX: u8 = 1;

/// Returns the root hash of the empty tree.
pub fn empty_root() -> Hash {
    Sha256::digest([]).into()
}

pub fn leaf_hash(leaf: &[u8]) -> Hash {
    Sha256::new_with_prefix([LEAF_PREFIX]).chain_update(leaf).finalize().into()
}

pub fn node_hash(left: &Hash, right: &Hash) -> Hash {
    Sha256::new_with_prefix([NODE_PREFIX]).chain_update(left).chain_update(right).finalize().into()
}

/// Computes the root of a perfect subtree from one complete level of its hashes. The number of
/// hashes must be a power of two.
pub fn perfect_root(hashes: &[Hash]) -> Hash {
    debug_assert!(hashes.len().is_power_of_two());
    match hashes {
        [] => empty_root(),
        [one] => *one,
        more => {
            let (left, right) = more.split_at(more.len() / 2);
            node_hash(&perfect_root(left), &perfect_root(right))
        }
    }
}

/// A Merkle frontier: the roots of the perfect subtrees that make up a tree, largest first.
///
/// These hashes are sufficient for [`Peaks::root`] to compute the root of the whole tree. They can
/// be collected from the tiles, starting at the top level.
#[derive(Debug, Clone, Default)]
pub struct Peaks(Vec<Hash>);

impl Peaks {
    /// Restores a frontier from its saved hashes.
    pub fn new(hashes: Vec<Hash>) -> Self {
        Self(hashes)
    }

    pub fn hashes(&self) -> &[Hash] {
        &self.0
    }

    /// Appends a leaf hash to a tree that currently has `size` leaves.
    pub fn push(&mut self, size: u64, leaf: Hash) {
        // Each trailing 1 bit of `size` corresponds to a perfect subtree that is merged with the
        // new leaf, like a carry in binary addition.
        let completed = self.0.len().saturating_sub(size.trailing_ones() as usize);
        let left = self.0.split_off(completed).into_iter().rev();
        self.0.push(left.fold(leaf, |right, left| node_hash(&left, &right)));
    }

    /// Appends `hashes` to the right edge of the tree. The hashes must all come from the same tree
    /// level, and together they must cover fewer leaves than the smallest subtree added so far.
    pub fn extend(&mut self, mut hashes: &[Hash]) {
        while !hashes.is_empty() {
            let largest = 1 << hashes.len().ilog2();
            let (perfect, rest) = hashes.split_at(largest);
            self.0.push(perfect_root(perfect));
            hashes = rest;
        }
    }

    /// Returns the root hash of the whole tree.
    pub fn root(&self) -> Hash {
        // Fold from the right. RFC 6962 splits a tree at the largest power of two below its size,
        // so the first hash is the left subtree and the remaining hashes form the right subtree.
        self.0
            .iter()
            .rev()
            .copied()
            .reduce(|right, left| node_hash(&left, &right))
            .unwrap_or_else(empty_root)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incremental_push_matches_bulk_extend() {
        let leaves: Vec<Hash> = (0..70_u8).map(|leaf| leaf_hash(&[leaf])).collect();
        let mut incremental = Peaks::default();
        for (size, leaf) in (0..).zip(&leaves) {
            incremental = Peaks::new(incremental.hashes().to_vec());
            incremental.push(size, *leaf);
            let mut bulk = Peaks::default();
            bulk.extend(&leaves[..=usize::try_from(size).unwrap()]);
            assert_eq!(incremental.root(), bulk.root(), "{size}");
            assert_eq!(incremental.hashes(), bulk.hashes());
        }
    }
}
