//! The links of one shard. Their ties share pages, which saves an allocation for each token.

use std::{mem, sync::Arc};

use super::{Consent, Tie, Tied};
use crate::state::preferences::store::record::Key;
use crate::state::preferences::store::table::{CompactMap, PAGE_BYTES};
use crate::{IdentifierType, Token};

/// The number of ties in a page, unless one token has more.
const PAGE_TIES: usize = PAGE_BYTES / size_of::<Tie>();

/// The identifier types that are stored as an index.
static COMMON_TYPES: [IdentifierType; 4] =
    [IdentifierType::EMAIL, IdentifierType::PHONE, IdentifierType::ACCOUNT, IdentifierType::DEVICE];

#[derive(Debug, Clone, Default)]
pub struct TieTable {
    pub heads: CompactMap<Head>,
    /// The type and the consents of each token, unless its type is common and it has none.
    rare: CompactMap<(IdentifierType, Box<[Consent]>)>,
    /// Pages never change, so clones share them.
    pages: Vec<Arc<[Tie]>>,
    /// The page that is being filled.
    tail: Vec<Tie>,
    /// The number of ties in the pages that no token uses any longer.
    unused: usize,
}

#[derive(Debug, Clone, Copy)]
#[repr(Rust, packed)]
pub struct Head {
    /// The page of the first tie, followed by its position in the lowest byte.
    start: u32,
    len: u16,
    is_primary: bool,
    /// The index in [`COMMON_TYPES`], or an invalid one if the token is in [`TieTable::rare`].
    common_type: u8,
}

impl TieTable {
    pub fn get(&self, key: &Key) -> Option<Tied<'_>> {
        Some(self.view(key, *self.heads.get(key)?))
    }

    /// Returns a token's links in all partitions, in arbitrary order.
    pub fn of_token(&self, token: Token) -> impl Iterator<Item = (Key, Tied<'_>)> {
        self.heads.of_token(token).map(|(key, head)| (*key, self.view(key, *head)))
    }

    /// Returns all links in key order.
    pub fn iter(&self) -> impl Iterator<Item = (Key, Tied<'_>)> {
        self.heads.iter().map(|(key, head)| (*key, self.view(key, *head)))
    }

    fn view(&self, key: &Key, head: Head) -> Tied<'_> {
        let (identifier_type, consents) = match COMMON_TYPES.get(usize::from(head.common_type)) {
            Some(common) => (common, &[][..]),
            None => match self.rare.get(key) {
                Some((name, consents)) => (name, &consents[..]),
                None => unreachable!("`insert` stores both entries"),
            },
        };
        Tied { identifier_type, is_primary: head.is_primary, ties: self.ties(head), consents }
    }

    fn ties(&self, Head { start, len, .. }: Head) -> &[Tie] {
        let page = self.pages.get(start as usize >> 8).map_or(&self.tail[..], |page| page);
        &page[start as usize & 0xff..][..len.into()]
    }

    /// Stores the links of a token that has none. Returns `false` if it had some.
    pub fn insert(&mut self, key: Key, tied: Tied<'_>) -> bool {
        let Tied { identifier_type, is_primary, ties, consents } = tied;
        let common = (0..).zip(&COMMON_TYPES).find(|(_, common)| *common == identifier_type);
        let common_type = if let (Some((index, _)), []) = (common, consents) {
            index
        } else {
            self.rare.insert(key, (identifier_type.clone(), consents.into()));
            u8::MAX
        };
        let (start, len) = (self.push(ties), ties.len().try_into().unwrap_or(u16::MAX));
        self.heads.insert(key, Head { start, len, is_primary, common_type }).is_none()
    }

    /// Removes a token's links, and rewrites the pages once an eighth of them is unused.
    pub fn remove(&mut self, key: &Key) {
        self.rare.remove(key);
        self.unused += self.heads.remove(key).map_or(0, |head| head.len.into());
        if self.unused > (self.pages.len() / 8 + 1) * PAGE_TIES {
            let old = mem::take(self);
            self.heads.reserve(old.heads.len());
            for (key, head) in old.heads.unordered() {
                let start = self.push(old.ties(*head));
                self.heads.insert(*key, Head { start, ..*head });
            }
            self.rare = old.rare;
        }
    }

    /// Appends ties, and returns their [`Head::start`].
    fn push(&mut self, ties: &[Tie]) -> u32 {
        if !self.tail.is_empty() && self.tail.len() + ties.len() > PAGE_TIES {
            self.pages.push(self.tail.drain(..).collect());
        }
        let start = self.pages.len() << 8 | self.tail.len();
        self.tail.extend_from_slice(ties);
        start.try_into().unwrap_or(u32::MAX)
    }

    /// Returns the memory in use, in bytes.
    #[cfg(test)]
    pub fn bytes(&self) -> usize {
        let consents = self.rare.unordered().map(|(_, (_, consents))| size_of_val(&**consents));
        self.heads.bytes()
            + self.rare.bytes()
            + consents.sum::<usize>()
            + self.pages.len() * (PAGE_BYTES + 32)
            + self.tail.capacity() * size_of::<Tie>()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::SubjectToken;
    use crate::state::{preferences::store::records::OwnedTied, registry::NamespaceId};

    fn token(n: u16) -> Token {
        Token { generation: 1, bytes: u128::from(n).to_le_bytes() }
    }

    fn tied(name: &str, len: u16, revision: u64) -> OwnedTied {
        let mut tied = OwnedTied::new(&SubjectToken::new(name.parse().unwrap(), token(0)));
        tied.ties.extend((0..len).map(|n| Tie::requested(token(n), None, revision)));
        tied
    }

    fn lengths() -> impl Strategy<Value = u16> {
        prop_oneof![9 => 0..5u16, 1 => 0..300u16]
    }

    proptest! {
        #[test]
        fn behaves_like_btree_map(
            changes in prop::collection::vec((0..60u16, lengths(), 0..9u8), 0..400),
        ) {
            let (mut table, mut map) = (TieTable::default(), BTreeMap::new());
            let mut clones = (table.clone(), map.clone());
            for (revision, (n, len, action)) in (0..).zip(changes) {
                let key = Key::new(NamespaceId(0), token(n));
                match action {
                    0 => clones = (table.clone(), map.clone()),
                    1 | 2 => {
                        table.remove(&key);
                        map.remove(&key);
                    }
                    _ => {
                        let name = if action == 3 { "loyalty" } else { "email" };
                        let tied = tied(name, len, revision);
                        table.remove(&key);
                        prop_assert!(table.insert(key, tied.view()));
                        map.insert(key, tied);
                    }
                }
                prop_assert_eq!(table.get(&key), map.get(&key).map(OwnedTied::view));
            }
            for (table, map) in [(table, map), clones] {
                prop_assert!(table.iter().eq(map.iter().map(|(key, tied)| (*key, tied.view()))));
            }
        }
    }

    #[test]
    fn replaced_ties_are_freed() {
        let mut table = TieTable::default();
        for n in 0..50_000 {
            let key = Key::new(NamespaceId(0), token(n % 2_000));
            table.remove(&key);
            table.insert(key, tied("email", 2, n.into()).view());
            assert!(table.bytes() < 2_000 * 100, "{n}");
        }
    }
}
