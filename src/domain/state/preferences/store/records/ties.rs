//! The links from feature level 20, which connect the pairs of tokens that were named together.
//! Each end stores a *tie* to the other.

use refrain_proto::persisted::UsageSection;
use smallvec::SmallVec;

use super::{OwnedTied, Records, Tie, Tied};
use crate::encoding::DecodeError;
use crate::state::{preferences::store::record::Key, snapshot::batches};
use crate::{SubjectToken, Token};

impl Records {
    pub fn tied(&self, key: &Key) -> Option<Tied<'_>> {
        self.token_shard(key.token()).tied.get(key)
    }

    /// Returns whether [`Self::ties_of`] would find anything.
    pub fn is_tied(&self, token: Token) -> bool {
        self.token_shard(token).tied.heads.of_token(token).next().is_some()
    }

    /// Returns a token's links in each partition that has any, ordered by partition.
    pub fn ties_of(&self, token: Token) -> SmallVec<(Key, Tied<'_>), 1> {
        let mut sorted = SmallVec::new();
        for tied in self.token_shard(token).tied.of_token(token) {
            sorted.push(tied);
        }
        sorted.sort_unstable_by_key(|(key, _)| key.namespace());
        sorted
    }

    pub fn all_tied(&self) -> impl Iterator<Item = (Key, Tied<'_>)> {
        self.shards.iter().flat_map(|shard| shard.tied.iter())
    }

    /// Returns a copy of a token's links, which may be empty.
    pub fn owned_tied(&self, key: &Key, subject: &SubjectToken) -> OwnedTied {
        self.tied(key).map_or_else(|| OwnedTied::new(subject), OwnedTied::from)
    }

    /// Changes a token's links, if it has any. The caller must also change their other ends.
    pub fn update_tied(&mut self, key: Key, change: impl FnOnce(&mut OwnedTied)) {
        if let Some(mut tied) = self.tied(&key).map(OwnedTied::from) {
            change(&mut tied);
            self.set_tied(key, tied.view());
        }
    }

    pub fn set_tied(&mut self, key: Key, tied: Tied<'_>) {
        let is_used = !(tied.ties.is_empty() && tied.consents.is_empty());
        let before = self.tied(&key);
        if before == is_used.then_some(tied) {
            return;
        }
        if let Some((size, hash)) = before.map(|before| (before.size(), before.hash(key))) {
            let shard = self.shard_mut(&key);
            shard.tied.remove(&key);
            shard.tied_bytes -= size as u64;
            self.update_occupancy(key.namespace(), true, false);
            self.sum.iter_mut().for_each(|sum| sum.sub(hash));
        }
        if is_used {
            self.add_tied(key, tied);
        }
    }

    /// Stores the links of a token that has none. Returns `false` if it had some.
    fn add_tied(&mut self, key: Key, tied: Tied<'_>) -> bool {
        self.update_occupancy(key.namespace(), false, true);
        self.sum.iter_mut().for_each(|sum| sum.add(tied.hash(key)));
        let shard = self.shard_mut(&key);
        shard.tied_bytes += tied.size() as u64;
        shard.tied.insert(key, tied)
    }

    /// Removes both ends of a token's selected ties.
    pub fn untie(&mut self, key: Key, is_removed: impl Fn(&Tie) -> bool) {
        let ties = self.tied(&key).into_iter().flat_map(|tied| tied.ties);
        let ends: Vec<_> = ties.filter(|tie| is_removed(tie)).map(|tie| tie.key(key)).collect();
        self.update_tied(key, |tied| tied.ties.retain(|tie| !is_removed(tie)));
        for end in ends {
            self.update_tied(end, |other| other.ties.retain(|back| back.to != key.token().bytes));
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
                tied.write(key, &mut rows);
            }
            UsageSection { ties: rows.into(), ..UsageSection::default() }
        })
    }

    /// Restores rows from a snapshot. Missing rows are detected later by the state hash.
    pub fn restore_ties(&mut self, mut rows: &[u8]) -> Result<(), DecodeError> {
        while !rows.is_empty() {
            let (key, tied) = OwnedTied::read(&mut rows)
                .ok_or(DecodeError::Damaged("a row of links is malformed"))?;
            self.add_tied(key, tied.view())
                .ok_or(DecodeError::Damaged("a token has two rows of links"))?;
        }
        Ok(())
    }
}
