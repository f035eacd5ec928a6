//! The set of leaves whose removal is authorized.

use std::{collections::BTreeMap, sync::Arc};

use bytes::{Buf as _, BufMut as _, Bytes};
use refrain_proof::tiles;

/// The authorized leaves of one bundle, as a bitmap.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Mask([u8; 32]);

impl Mask {
    pub(super) fn contains(&self, index: usize) -> bool {
        self.0.get(index / 8).is_some_and(|byte| byte & (1 << (index % 8)) != 0)
    }

    /// Returns whether every marker among a bundle's leaves is authorized.
    pub(super) fn covers<'a>(&self, leaves: impl IntoIterator<Item = &'a [u8]>) -> bool {
        let mut leaves = leaves.into_iter().enumerate();
        leaves.all(|(index, leaf)| !tiles::is_marker(leaf) || self.contains(index))
    }

    /// Returns the leaf, or its marker if its removal is authorized.
    pub(super) fn hide(&self, index: usize, leaf: Bytes) -> Bytes {
        if self.contains(index) { tiles::marker(&tiles::entry_hash(&leaf)).into() } else { leaf }
    }

    /// Returns the encoded bundle with markers, or `None` if it would not change.
    pub(super) fn redact(&self, entries: &Bytes) -> Option<Bytes> {
        let leaves = tiles::entries(entries, 256)?.into_iter().enumerate();
        let leaves: Vec<Bytes> =
            leaves.map(|(index, leaf)| self.hide(index, entries.slice_ref(leaf))).collect();
        let redacted = tiles::bundle(leaves.iter().map(|leaf| &leaf[..]));
        (redacted != *entries).then(|| redacted.into())
    }
}

/// All leaves whose removal is authorized, by bundle number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Removals(Arc<BTreeMap<u64, Mask>>);

impl Removals {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn mask(&self, bundle: u64) -> Mask {
        self.0.get(&bundle).copied().unwrap_or_default()
    }

    pub(super) fn insert(&mut self, bundle: u64, index: usize) {
        Arc::make_mut(&mut self.0).entry(bundle).or_default().0[index / 8] |= 1 << (index % 8);
    }

    pub(super) fn bundles(&self) -> Vec<u64> {
        self.0.keys().copied().collect()
    }

    /// Appends a bundle number (u64) and a bitmap for each bundle.
    pub(super) fn encode(&self, output: &mut Vec<u8>) {
        for (bundle, mask) in self.0.iter() {
            output.put_u64(*bundle);
            output.put_slice(&mask.0);
        }
    }

    /// Decodes all of `input`.
    pub(super) fn take(input: &mut &[u8]) -> Option<Self> {
        let mut masks = BTreeMap::new();
        while input.has_remaining() {
            let (bundle, mut mask) = (input.try_get_u64().ok()?, Mask::default());
            input.try_copy_to_slice(&mut mask.0).ok()?;
            masks.insert(bundle, mask);
        }
        Some(Self(Arc::new(masks)))
    }
}
