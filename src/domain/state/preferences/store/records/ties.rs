//! The links from feature level 20, which connect the pairs of tokens that were named together.
//! Each end stores a *tie* to the other.

use refrain_proto::persisted::UsageSection;
use smallvec::SmallVec;

use super::{Records, Tie, Tied};
use crate::Token;
use crate::encoding::DecodeError;
use crate::state::{preferences::store::record::Key, snapshot::batches};

impl Records {
    pub fn tied(&self, key: &Key) -> Option<&Tied> {
        self.token_shard(key.token()).tied.get(key)
    }

    /// Returns a token's links in each partition that has any, ordered by partition.
    pub fn ties_of(&self, token: Token) -> SmallVec<(Key, &Tied), 2> {
        let all = self.token_shard(token).tied.of_token(token);
        let mut sorted = SmallVec::new();
        for (key, tied) in all {
            sorted.push((*key, tied));
        }
        sorted.sort_unstable_by_key(|(key, _)| key.namespace());
        sorted
    }

    pub fn all_tied(&self) -> impl Iterator<Item = (&Key, &Tied)> {
        self.shards.iter().flat_map(|shard| shard.tied.iter())
    }

    /// Changes a token's links, if it has any. The caller must also change their other ends.
    pub fn update_tied(&mut self, key: Key, change: impl FnOnce(&mut Tied)) {
        if let Some(mut tied) = self.tied(&key).cloned() {
            change(&mut tied);
            self.set_tied(key, tied);
        }
    }

    pub fn set_tied(&mut self, key: Key, tied: Tied) {
        let is_used = !(tied.ties.is_empty() && tied.consents().is_empty());
        if self.tied(&key) == is_used.then_some(&tied) {
            return;
        }
        let (size, hash) = (tied.size() as u64, tied.hash(key));
        let shard = self.shard_mut(&key);
        let before = if is_used { shard.tied.insert(key, tied) } else { shard.tied.remove(&key) };
        shard.tied_bytes += size * u64::from(is_used);
        shard.tied_bytes -= before.as_ref().map_or(0, Tied::size) as u64;
        self.update_occupancy(key.namespace(), before.is_some(), is_used);
        if let Some(sum) = &mut self.sum {
            if is_used {
                sum.add(hash);
            }
            if let Some(before) = before {
                sum.sub(before.hash(key));
            }
        }
    }

    /// Removes both ends of a token's selected ties.
    pub fn untie(&mut self, key: Key, is_removed: impl Fn(&Tie) -> bool) {
        let mut removed = Vec::new();
        self.update_tied(key, |tied| {
            tied.edit_ties(|ties| removed.extend(ties.extract_if(.., |tie| is_removed(tie))));
        });
        for tie in removed {
            self.update_tied(tie.key(key), |other| {
                other.edit_ties(|ties| ties.retain(|back| back.to != key.token().bytes));
            });
        }
    }

    pub fn tie_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let shards = self
            .shards
            .iter()
            .flat_map(|shard| batches(shard.tied.iter(), |(_, tied)| tied.size()));
        shards.map(|batch| {
            let mut rows = Vec::with_capacity(batch.iter().map(|(_, tied)| tied.size()).sum());
            for (key, tied) in batch {
                tied.write(*key, &mut rows);
            }
            UsageSection { ties: rows.into(), ..UsageSection::default() }
        })
    }

    /// Restores rows from a snapshot. Missing rows are detected later by the state hash.
    pub fn restore_ties(&mut self, mut rows: &[u8]) -> Result<(), DecodeError> {
        let mut read = Vec::new();
        while !rows.is_empty() {
            let (key, tied) =
                Tied::read(&mut rows).ok_or(DecodeError::Damaged("a row of links is malformed"))?;
            self.shard_mut(&key).tied_bytes += tied.size() as u64;
            self.update_occupancy(key.namespace(), false, true);
            self.sum.iter_mut().for_each(|sum| sum.add(tied.hash(key)));
            read.push((key, tied));
        }
        self.insert_all(read, |shard| &mut shard.tied)
            .ok_or(DecodeError::Damaged("a token has two rows of links"))
    }
}
