//! The in-memory index of a mirror's identifiers, by value and by subject token.

use std::hash::{BuildHasher as _, RandomState};

use anyhow::{Context as _, Result};
use hashbrown::HashTable;

use crate::target::{Key, Stored};

pub type MemberId = u32;

/// The first four bytes of a subject token. A collision only causes an unnecessary check.
pub type TokenPrefix = u32;

/// Separates the type from the value in the arena. Identifier types never contain it.
const SEPARATOR: char = '\0';

#[derive(Clone, Copy)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Member {
    /// The end of the key in the arena. The key starts at the end of the previous member's key.
    end: usize,
    pub stored: Stored,
    /// The time at which the decision must be checked again, in seconds since the mirror started.
    pub expires: u32,
    /// Whether the identifier belongs to the audience.
    pub is_live: bool,
    /// Whether the current phase of the run has read the identifier.
    pub is_seen: bool,
    pub is_queued: bool,
    /// Whether the identifier may have caused a warning, so that the next run must check it again.
    pub has_warning: bool,
}

#[derive(Default)]
pub struct Index {
    arena: String,
    pub members: Vec<Member>,
    by_key: HashTable<MemberId>,
    by_token: HashTable<(TokenPrefix, MemberId)>,
    hasher: RandomState,
}

impl Index {
    /// Finds or adds an identifier. Also returns whether it is new.
    pub fn insert(&mut self, key: &Key) -> Result<(MemberId, bool)> {
        self.insert_text(&format!("{}{SEPARATOR}{}", key.kind, key.value))
    }

    fn insert_text(&mut self, text: &str) -> Result<(MemberId, bool)> {
        let hash = self.hasher.hash_one(text);
        let is_equal = |id: &MemberId| key_text(&self.arena, &self.members, *id) == text;
        if let Some(id) = self.by_key.find(hash, is_equal) {
            return Ok((*id, false));
        }
        let id = MemberId::try_from(self.members.len()).context("the audience is too large")?;
        self.arena.push_str(text);
        self.members.push(Member {
            end: self.arena.len(),
            stored: Stored::Absent,
            expires: u32::MAX,
            is_live: false,
            is_seen: false,
            is_queued: false,
            has_warning: false,
        });
        self.by_key.insert_unique(hash, id, |id| {
            self.hasher.hash_one(key_text(&self.arena, &self.members, *id))
        });
        Ok((id, true))
    }

    pub fn member(&mut self, id: MemberId) -> &mut Member {
        &mut self.members[id as usize]
    }

    pub fn key(&self, id: MemberId) -> Key {
        let (kind, value) = self.parts(id);
        Key { kind: kind.to_owned(), value: value.to_owned() }
    }

    /// Returns a member's type and value.
    pub fn parts(&self, id: MemberId) -> (&str, &str) {
        let text = key_text(&self.arena, &self.members, id);
        text.split_once(SEPARATOR).unwrap_or_default()
    }

    pub fn add_token(&mut self, token: TokenPrefix, id: MemberId) {
        let entry = self.by_token.entry(
            token_hash(token),
            |entry| *entry == (token, id),
            |entry| token_hash(entry.0),
        );
        entry.or_insert((token, id));
    }

    /// Returns the members that may have this token. Different spellings of one identifier are
    /// separate members with the same token.
    pub fn with_token(&self, token: TokenPrefix) -> impl Iterator<Item = MemberId> {
        let candidates = self.by_token.iter_hash(token_hash(token));
        candidates.filter_map(move |entry| (entry.0 == token).then_some(entry.1))
    }

    /// Drops the members that have left the audience and the target. Invalidates all IDs.
    pub fn compact(&mut self) -> Result<()> {
        let old = std::mem::take(self);
        let mut new_ids = Vec::with_capacity(old.members.len());
        for (id, member) in (0..).zip(&old.members) {
            if !member.is_live && member.stored == Stored::Absent {
                new_ids.push(None);
                continue;
            }
            let (new_id, _) = self.insert_text(key_text(&old.arena, &old.members, id))?;
            let end = self.arena.len();
            *self.member(new_id) = Member { end, ..*member };
            new_ids.push(Some(new_id));
        }
        for (token, id) in old.by_token {
            if let Some(id) = new_ids[id as usize] {
                self.add_token(token, id);
            }
        }
        Ok(())
    }
}

fn key_text<'a>(arena: &'a str, members: &[Member], id: MemberId) -> &'a str {
    let id = id as usize;
    let start = id.checked_sub(1).map_or(0, |before| members[before].end);
    &arena[start..members[id].end]
}

/// Tokens are uniformly distributed, but the table uses both the high and the low bits.
fn token_hash(token: TokenPrefix) -> u64 {
    u64::from(token) << 32 | u64::from(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(kind: &str, value: &str) -> Key {
        Key { kind: kind.to_owned(), value: value.to_owned() }
    }

    #[test]
    fn compaction_keeps_live_members_and_their_tokens() {
        let mut index = Index::default();
        for number in 0..1_000 {
            let (id, is_new) = index.insert(&key("email", &number.to_string())).unwrap();
            assert!(is_new);
            index.add_token(number / 10, id);
            index.member(id).is_live = number % 5 == 0;
        }
        index.compact().unwrap();
        assert_eq!(index.members.len(), 200);
        let mut found: Vec<_> = index.with_token(7).map(|id| index.key(id).value).collect();
        found.sort();
        assert_eq!(found, ["70", "75"]);
        assert!(!index.insert(&key("email", "75")).unwrap().1);
        assert!(index.insert(&key("account", "75")).unwrap().1);
    }
}
