//! The state hash. It covers all data derived from events and is equal on all nodes at the same
//! revision.
//!
//! The hash is built from the sum of all row hashes. There can be many millions of preference
//! records, so their sum is maintained incrementally. The other tables are small enough to sum on
//! demand.

use prost::Message;
use sha2::{Digest as _, Sha256};

use super::State;
use crate::encoding::{Stored, encode};

/// The first byte of a hashed row, used for domain separation.
///
/// Preference records use tags 1 to 3 and 20 to 48, so tag 3 is shared with namespaces. The two
/// cannot collide, because a record's row always contains zero bytes and a namespace name never
/// does.
#[derive(Debug, Clone, Copy)]
pub enum RowTag {
    Namespace = 3,
    Purpose = 4,
    Floor = 6,
    Settings = 7,
    Pending = 8,
    Override = 9,
    StampKey = 10,
    JournalKey = 11,
    AnomalySettings = 12,
    Member = 13,
    Link = 14,
    /// Purpose fields that were added after the original row format.
    PurposeExtension = 15,
    /// Namespace settings that were added after the original row format.
    SettingsExtension = 16,
    Region = 17,
    Erasure = 18,
    Number = 19,
    Family = 128,
    Devices = 129,
    Ties = 130,
}

impl RowTag {
    /// Returns the hash of the row formed by concatenating `parts`.
    pub fn hash(self, parts: &[&[u8]]) -> [u8; 32] {
        let mut hash = Sha256::new_with_prefix([self as u8]);
        for part in parts {
            hash.update(part);
        }
        hash.finalize().into()
    }
}

/// The domain separation tag of the final state hash. Distinct from every [`RowTag`].
const STATE_TAG: u8 = 5;

/// An order-independent sum of SHA-256 hashes, modulo 2^256.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sum([u64; 4]);

impl Sum {
    /// Adds the hash of the row formed by concatenating `parts`.
    pub fn add_row(&mut self, tag: RowTag, parts: &[&[u8]]) {
        self.add(tag.hash(parts));
    }

    /// Adds the hash of a row's protobuf encoding.
    pub(crate) fn add_stored<M: Message>(&mut self, tag: RowTag, row: &impl Stored<M>) {
        self.add_row(tag, &[&encode(row)]);
    }

    pub fn add(&mut self, element: [u8; 32]) {
        let mut carry = false;
        for (limb, other) in self.0.iter_mut().zip(limbs(element)) {
            let (sum, over) = limb.overflowing_add(other);
            let (sum, over_again) = sum.overflowing_add(u64::from(carry));
            *limb = sum;
            carry = over | over_again;
        }
    }

    pub fn merge(&mut self, other: Self) {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(other.0.map(u64::to_le_bytes).as_flattened());
        self.add(bytes);
    }

    pub fn sub(&mut self, element: [u8; 32]) {
        let mut borrow = false;
        for (limb, other) in self.0.iter_mut().zip(limbs(element)) {
            let (difference, under) = limb.overflowing_sub(other);
            let (difference, under_again) = difference.overflowing_sub(u64::from(borrow));
            *limb = difference;
            borrow = under | under_again;
        }
    }
}

/// Splits 32 little-endian bytes into limbs, least significant first.
fn limbs(bytes: [u8; 32]) -> [u64; 4] {
    let mut limbs = [0; 4];
    for (limb, chunk) in limbs.iter_mut().zip(bytes.as_chunks::<8>().0) {
        *limb = u64::from_le_bytes(*chunk);
    }
    limbs
}

impl State {
    /// Computes the state hash.
    pub fn hash(&self) -> [u8; 32] {
        let mut sum = self.records.sum();
        sum.merge(self.erasures.sum);
        self.hash_purposes(&mut sum);
        self.namespaces.hash(&mut sum);
        self.floors.hash(&mut sum);
        self.hash_changes(&mut sum);
        self.hash_node_keys(&mut sum);
        self.hash_anomaly_settings(&mut sum);
        self.hash_members(&mut sum);

        let mut hash = Sha256::new_with_prefix([STATE_TAG]);
        for limb in sum.0 {
            hash.update(limb.to_le_bytes());
        }
        hash.update(self.revision.to_be_bytes());
        hash.update(self.registry.schema_version().to_be_bytes());
        if let Some(cluster) = &self.cluster {
            hash.update(cluster.id);
            hash.update(cluster.key_fingerprint.0);
            hash.update(cluster.feature_level.to_be_bytes());
        }
        hash.finalize().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn sum_is_order_independent(mut elements: Vec<[u8; 32]>, removed: [u8; 32]) {
            let mut forward = Sum::default();
            for element in &elements {
                forward.add(*element);
            }
            let mut reversed = Sum::default();
            reversed.add(removed);
            elements.reverse();
            for element in &elements {
                reversed.add(*element);
            }
            reversed.sub(removed);
            prop_assert_eq!(forward, reversed);
        }
    }

    #[test]
    fn carry_and_borrow_propagate_across_limbs() {
        let mut sum = Sum::default();
        sum.sub([1; 32]);
        sum.add([1; 32]);
        assert_eq!(sum, Sum::default());
        let mut one = [0; 32];
        one[0] = 1;
        sum.sub(one);
        assert_eq!(sum, Sum([u64::MAX; 4]));
        sum.add(one);
        assert_eq!(sum, Sum::default());
    }
}
