//! Links the identifiers of each row in the cluster, so that an opt-out outlasts a change to the
//! identifier that it named.

use std::{
    cell::RefCell,
    collections::HashSet,
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use anyhow::Result;
use futures::{StreamExt as _, stream};
use refrain_base::limits::MAX_BATCH_ITEMS;
use refrain_client::identifier;
use refrain_domain::IdentifierRef;
use refrain_proto::v1::{AudienceDecision, CheckAudienceRequest, LinkIdentifiersRequest};
use tokio::time::Instant;

use super::Source;
use crate::{limits, reason::is_opt_out, status::Status, target::Key};

#[derive(Default)]
pub struct Linker {
    /// The hashes of the rows that are known to be linked.
    linked: RefCell<HashSet<u64>>,
    hasher: RandomState,
}

/// The progress of the links in one run.
pub struct Links<'a> {
    linker: &'a Linker,
    spent: Duration,
    rows: usize,
    /// The number of rows that are left for a later run, so that this one stays short.
    postponed: usize,
    rejected: usize,
    error: Option<anyhow::Error>,
}

impl Linker {
    pub fn start_run(&self) -> Links<'_> {
        Links {
            linker: self,
            spent: Duration::ZERO,
            rows: 0,
            postponed: 0,
            rejected: 0,
            error: None,
        }
    }
}

impl Links<'_> {
    /// Links the new rows among `people`. An error must not stop the run and the mirror.
    pub async fn link(&mut self, source: &Source, people: &[Vec<Key>]) {
        self.rows += people.len();
        let is_new = |keys: &&Vec<Key>| {
            let hash = self.linker.hasher.hash_one(keys);
            keys.len() > 1 && !self.linker.linked.borrow().contains(&hash)
        };
        let new: Vec<_> = people.iter().filter(is_new).collect();
        for batch in new.chunks((MAX_BATCH_ITEMS / source.config.columns.len()).max(1)) {
            if self.error.is_none() {
                self.error = self.link_batch(source, batch).await.err();
            }
        }
    }

    async fn link_batch(&mut self, source: &Source, people: &[&Vec<Key>]) -> Result<()> {
        let convert = |key: &Key| identifier::value(&key.kind, &key.value);
        let linkable = |keys: &'_ [Key]| -> Vec<Key> {
            keys.iter()
                .filter(|key| key.is_storable() && !source.is_group(key))
                .filter(|key| IdentifierRef::from(&convert(key)).placeholder().is_none())
                .cloned()
                .collect()
        };
        let rows: Vec<_> = people.iter().map(|keys| linkable(keys)).collect();
        let response = source.client.check_audience(CheckAudienceRequest {
            identifiers: rows.iter().flatten().map(convert).collect(),
            explain: true,
            ..source.config.request()
        });
        let (mut results, mut calls) = (response.await?.results.into_iter(), Vec::new());
        for (keys, original) in rows.iter().zip(people) {
            let mut members: Vec<(_, AudienceDecision)> = keys.iter().zip(&mut results).collect();
            members.retain(|(_, result)| !result.tokens.is_empty());
            let is_urgent = members.iter().any(|(_, one)| is_opt_out(one.reason()));
            // One identifier of each person is enough to join them.
            members.sort_by(|(_, one), (_, other)| one.person.cmp(&other.person));
            members.dedup_by(|(_, one), (_, other)| one.person == other.person);
            let hash = self.linker.hasher.hash_one(original);
            if members.len() < 2 {
                self.linker.linked.borrow_mut().insert(hash);
            } else if is_urgent || self.spent < limits::LINK_TIME {
                let request = LinkIdentifiersRequest {
                    namespace: source.config.namespace.clone(),
                    identifiers: members.into_iter().map(|(key, _)| convert(key)).collect(),
                    ..LinkIdentifiersRequest::default()
                };
                calls.push(async move { (hash, source.client.link_identifiers(request).await) });
            } else {
                self.postponed += 1;
            }
        }
        let started_at = Instant::now();
        let mut calls = stream::iter(calls).buffer_unordered(limits::LINK_CONCURRENCY);
        while let Some((hash, result)) = calls.next().await {
            match result {
                Ok(_) => drop(self.linker.linked.borrow_mut().insert(hash)),
                Err(error) if error.reason() == "LINK_INVALID" => self.rejected += 1,
                Err(error) => return Err(error.into()),
            }
        }
        self.spent += started_at.elapsed();
        Ok(())
    }

    pub fn finish(self, status: &Status) {
        let message = "rows are not linked yet; each run links some of them";
        status.set_skipped("link_postponed", self.postponed, message);
        let message = "rows cannot be linked, because the namespace does not link an identifier's \
                       type or too many people share an identifier";
        status.set_skipped("link_rejected", self.rejected, message);
        status.set("link_identifiers", self.error.map_or(Ok(()), Err));
        let mut linked = self.linker.linked.borrow_mut();
        // Changed rows leave their old hashes behind.
        if linked.len() > 2 * self.rows {
            linked.clear();
        }
    }
}
