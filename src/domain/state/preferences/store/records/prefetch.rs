//! Loads records into the CPU's cache before checks and writes read them.

use std::hint::black_box;

use super::Records;
use crate::state::preferences::store::table::CompactMap;
use crate::token::Token;

/// The distance to which a prefetch follows links: to a number, and on to its other spellings.
const PREFETCHED_LINKS: usize = 3;
/// The maximum number of tokens that a prefetch loads at each distance.
const PREFETCHED_TOKENS: usize = 128;

impl Records {
    /// Loads the records of `tokens` into the CPU's cache.
    pub fn prefetch_records(&self, tokens: impl Iterator<Item = Token>) {
        CompactMap::prefetch(tokens.map(|token| (&self.token_shard(token).first, token)));
    }

    /// Loads the memory that writes to `tokens` and to their linked tokens will read into the CPU's
    /// cache. One write waits for each cache miss in turn, but those of different people overlap.
    pub fn prefetch(&self, mut tokens: Vec<Token>) {
        let mut known = Vec::new();
        for _ in 0..PREFETCHED_LINKS {
            tokens.truncate(PREFETCHED_TOKENS);
            let shards = || tokens.iter().map(|token| (self.token_shard(*token), *token));
            CompactMap::prefetch(shards().map(|(shard, token)| (&shard.first, token)));
            CompactMap::prefetch(shards().map(|(shard, token)| (&shard.pairs, token)));
            CompactMap::prefetch(shards().map(|(shard, token)| (&shard.tied.heads, token)));
            CompactMap::prefetch(shards().map(|(shard, token)| (&shard.links, token)));
            CompactMap::prefetch(shards().map(|(shard, token)| (&shard.numbers, token)));
            let tied: Vec<_> =
                shards().filter_map(|(shard, token)| shard.tied.of_token(token).next()).collect();
            for (_, tied) in &tied {
                black_box(tied.ties.first().map(|tie| tie.to));
            }
            let ends = tied
                .iter()
                .flat_map(|(key, tied)| tied.ties.iter().take(4).map(|tie| tie.key(*key)));
            known.append(&mut tokens);
            tokens.extend(ends.map(|key| key.token()).filter(|token| !known.contains(token)));
            tokens.dedup();
            if tokens.is_empty() {
                return;
            }
        }
    }
}
