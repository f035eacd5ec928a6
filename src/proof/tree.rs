//! Merkle inclusion and consistency proofs, as specified in RFC 9162, sections 2.1.3 and 2.1.4.
//!
//! A proof consists of the root hashes of certain leaf ranges. This module computes those ranges
//! and verifies proofs. The caller supplies the hashes: a node reads them from disk, and a verifier
//! fetches tiles.

use std::ops::Range;

use super::merkle::{Hash, Peaks, empty_root, leaf_hash, node_hash};
use super::path::{Resource, WIDTH};

/// A run of adjacent hashes within one tile that forms a perfect subtree.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    pub level: u8,
    /// Index of the first hash within its level.
    pub first: u64,
    /// Number of hashes, a power of two from 1 to 128.
    pub count: u64,
}

impl Part {
    /// Returns the tile that contains this part in a tree of `size` leaves.
    pub fn tile(&self, size: u64) -> Resource {
        let number = self.first / WIDTH;
        let hashes = size >> (8 * u32::from(self.level));
        let width = hashes.saturating_sub(number * WIDTH).min(WIDTH);
        Resource { level: Some(self.level), number, width: u16::try_from(width).unwrap_or(256) }
    }

    /// Returns the index range of this part within its tile.
    pub fn within(&self) -> Range<usize> {
        let start = usize::try_from(self.first % WIDTH).unwrap_or(0);
        let count = usize::try_from(self.count).unwrap_or(0);
        start..start + count
    }
}

/// Splits a range of leaves into perfect subtrees, from left to right.
pub fn parts(range: &Range<u64>) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut next = range.start;
    while next < range.end {
        let fits = (range.end - next).ilog2();
        let aligned = if next == 0 { fits } else { next.trailing_zeros() };
        let height = fits.min(aligned);
        parts.push(Part {
            level: u8::try_from(height / 8).unwrap_or(u8::MAX),
            first: next >> (height / 8 * 8),
            count: 1 << (height % 8),
        });
        next += 1 << height;
    }
    parts
}

/// Computes the root of a subtree's leaf range from the hashes of its [`parts`], given in order.
pub fn range_root<'a>(hashes: impl IntoIterator<Item = &'a [Hash]>) -> Hash {
    let mut peaks = Peaks::default();
    hashes.into_iter().for_each(|part| peaks.extend(part));
    peaks.root()
}

/// Returns the size of the left subtree, which is the largest power of two below `leaves`. Requires
/// at least two leaves.
fn split(leaves: u64) -> u64 {
    1 << (leaves - 1).ilog2()
}

/// Returns the leaf ranges whose roots form the inclusion proof for `leaf` in a tree of `size`
/// leaves. This is `PATH` in RFC 9162, section 2.1.3.1.
pub fn inclusion(leaf: u64, size: u64) -> Vec<Range<u64>> {
    let mut ranges = Vec::new();
    if leaf >= size {
        return ranges;
    }
    let mut within = 0..size;
    while within.end - within.start > 1 {
        let middle = within.start + split(within.end - within.start);
        if leaf < middle {
            ranges.push(middle..within.end);
            within.end = middle;
        } else {
            ranges.push(within.start..middle);
            within.start = middle;
        }
    }
    ranges.reverse();
    ranges
}

/// Returns the leaf ranges whose roots prove that the tree of `older` leaves is a prefix of the
/// tree of `newer` leaves. This is `PROOF` in RFC 9162, section 2.1.4.1.
///
/// The proof is empty if either tree is empty or both have the same size.
pub fn consistency(older: u64, newer: u64) -> Vec<Range<u64>> {
    let mut ranges = Vec::new();
    if older == 0 || older >= newer {
        return ranges;
    }
    let mut within = 0..newer;
    // Tracks whether the range `within` still starts at leaf 0. If that is still true after the
    // loop, the range is exactly the older tree. The verifier already has the root of the older
    // tree, so the proof omits that hash.
    let mut starts_at_zero = true;
    while older != within.end {
        let middle = within.start + split(within.end - within.start);
        if older <= middle {
            ranges.push(middle..within.end);
            within.end = middle;
        } else {
            ranges.push(within.start..middle);
            within.start = middle;
            starts_at_zero = false;
        }
    }
    if !starts_at_zero {
        ranges.push(within);
    }
    ranges.reverse();
    ranges
}

/// Walks from `node` up to the root. For each sibling in the proof, calls `join` with the sibling's
/// hash and a flag that is true for a left sibling. Returns `false` if the proof is too short or
/// too long.
fn climb(node: u64, last: u64, proof: &[Hash], mut join: impl FnMut(&Hash, bool)) -> bool {
    let (mut node, mut last) = (node, last);
    for sibling in proof {
        if last == 0 {
            return false;
        }
        let is_left = node % 2 == 1 || node == last;
        join(sibling, is_left);
        while is_left && node % 2 == 0 && node != 0 {
            node /= 2;
            last /= 2;
        }
        node /= 2;
        last /= 2;
    }
    last == 0
}

/// Verifies an inclusion proof, as specified in RFC 9162, section 2.1.3.2.
pub fn includes(leaf: &[u8], index: u64, size: u64, proof: &[Hash], root: &Hash) -> bool {
    let mut hash = leaf_hash(leaf);
    index < size
        && climb(index, size - 1, proof, |sibling, is_left| {
            hash = if is_left { node_hash(sibling, &hash) } else { node_hash(&hash, sibling) };
        })
        && hash == *root
}

/// Verifies a consistency proof that `older` is a prefix of `newer`, as specified in RFC 9162,
/// section 2.1.4.2.
///
/// The empty tree is a prefix of every tree, and every tree is a prefix of itself. In both cases
/// the proof must be empty.
pub fn extends(older: (u64, &Hash), newer: (u64, &Hash), proof: &[Hash]) -> bool {
    let ((first, first_root), (second, second_root)) = (older, newer);
    if first > second {
        return false;
    }
    if first == 0 {
        return proof.is_empty() && *first_root == empty_root();
    }
    if first == second {
        return proof.is_empty() && first_root == second_root;
    }
    // If the older tree's size is a power of two, the proof omits that tree's root. Start from the
    // known root in that case, and from the first hash of the proof otherwise.
    let (seed, proof) = match proof {
        proof if first.is_power_of_two() => (first_root, proof),
        [seed, proof @ ..] => (seed, proof),
        [] => return false,
    };
    let skipped_levels = (first - 1).trailing_ones();
    let (node, last) = ((first - 1) >> skipped_levels, (second - 1) >> skipped_levels);
    let (mut before, mut after) = (*seed, *seed);
    let complete = climb(node, last, proof, |sibling, is_left| {
        if is_left {
            before = node_hash(sibling, &before);
            after = node_hash(sibling, &after);
        } else {
            after = node_hash(&after, sibling);
        }
    });
    complete && before == *first_root && after == *second_root
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn leaf(number: u64) -> [u8; 8] {
        number.to_be_bytes()
    }

    /// Reference implementation of the Merkle tree hash from RFC 9162, section 2.1.1.
    fn naive(range: Range<u64>) -> Hash {
        match range.end - range.start {
            0 => empty_root(),
            1 => leaf_hash(&leaf(range.start)),
            leaves => {
                let middle = range.start + split(leaves);
                node_hash(&naive(range.start..middle), &naive(middle..range.end))
            }
        }
    }

    fn prove(ranges: Vec<Range<u64>>) -> Vec<Hash> {
        ranges.into_iter().map(naive).collect()
    }

    #[test]
    fn inclusion_proof_verifies_only_for_its_leaf() {
        for size in 1..70 {
            let root = naive(0..size);
            for index in 0..size {
                let proof = prove(inclusion(index, size));
                assert!(includes(&leaf(index), index, size, &proof, &root));
                assert!(!includes(&leaf(index + 1), index, size, &proof, &root));
                for other in (0..size).filter(|other| *other != index) {
                    assert!(!includes(&leaf(index), other, size, &proof, &root));
                }
                for longer in [size + 1, size * 2, u64::MAX] {
                    let accepted = includes(&leaf(index), index, longer, &proof, &root);
                    // A proof may also verify against a wrong tree size, but only if the leaf's
                    // path would have the same length in a tree of that size.
                    assert!(!accepted || prove(inclusion(index, longer)).len() == proof.len());
                }
                let mut extended = proof.clone();
                extended.push([0; 32]);
                assert!(!includes(&leaf(index), index, size, &extended, &root));
                if let Some((_, truncated)) = proof.split_last() {
                    assert!(!includes(&leaf(index), index, size, truncated, &root));
                }
            }
            assert!(!includes(&leaf(size), size, size, &[], &root));
        }
    }

    #[test]
    fn consistency_proof_verifies_only_for_prefix_trees() {
        for newer in 0..70 {
            let root = naive(0..newer);
            for older in 0..=newer {
                let before = naive(0..older);
                let proof = prove(consistency(older, newer));
                assert!(extends((older, &before), (newer, &root), &proof), "{older} {newer}");
                let forked = leaf_hash(b"forked");
                assert!(!extends((older, &forked), (newer, &root), &proof));
                assert!(older == 0 || !extends((older, &before), (newer, &forked), &proof));
                assert!(older == newer || !extends((newer, &root), (older, &before), &proof));
                for position in 0..proof.len() {
                    let mut damaged = proof.clone();
                    damaged[position][0] ^= 1;
                    assert!(!extends((older, &before), (newer, &root), &damaged));
                }
                if let Some((_, truncated)) = proof.split_last() {
                    assert!(!extends((older, &before), (newer, &root), truncated));
                }
            }
        }
    }

    #[test]
    fn range_parts_never_span_tiles() {
        let large = (1 << 40) + (1 << 20) + 77;
        for range in [0..large, 0..256, 256..512, 0..1, 0..65_536, 512..517] {
            let mut next = range.start;
            for part in parts(&range) {
                let leaves = 1_u64 << (8 * part.level);
                assert_eq!(part.first * leaves, next, "{range:?} {part:?}");
                assert_eq!(part.first / WIDTH, (part.first + part.count - 1) / WIDTH);
                next += part.count * leaves;
            }
            assert_eq!(next, range.end);
        }
        assert_eq!(parts(&(5..5)), []);
        let tile = Part { level: 0, first: 256, count: 128 }.tile(300);
        assert_eq!((tile.number, tile.width), (1, 44));
    }

    proptest! {
        #[test]
        fn range_root_from_parts_matches_reference(
            start in 0..600_u64,
            height in 0..10_u32,
            cut in 0..600_u64
        ) {
            // Build a valid subtree range. It starts at a multiple of `2^height` and contains at
            // most `2^height` leaves.
            let start = start >> height << height;
            let end = start + (1 << height).min(cut + 1);
            let range = start..end;
            let hashes: Vec<Vec<Hash>> = parts(&range)
                .iter()
                .map(|part| {
                    let leaves = 1 << (8 * part.level);
                    let hash = |index| naive(index * leaves..(index + 1) * leaves);
                    (part.first..part.first + part.count).map(hash).collect()
                })
                .collect();
            prop_assert_eq!(range_root(hashes.iter().map(Vec::as_slice)), naive(range));
        }
    }
}
