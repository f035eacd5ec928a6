//! The snapshot of current preferences with which a watch can start.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::successors,
    mem,
};

use futures::Stream;
use refrain_domain::{Millis, PurposeName, Registry, State};

use super::{FeedError, Filter, Item};
use crate::limits;

/// Streams the preferences in `state` that match the filter with their effects at the time `at`,
/// followed by `Item::Synced`.
///
/// Each batch takes a bounded amount of work, so a batch can be empty. The stream never waits, so
/// poll it off the runtime thread.
pub fn current(
    state: State,
    filter: Filter,
    at: Millis,
) -> impl Stream<Item = Result<Vec<Item>, FeedError>> + Send {
    async_stream::try_stream! {
        let mut affected = BTreeMap::new();
        let (mut batch, mut work) = (Vec::new(), 0);
        for stored in state.exported_records() {
            work += 1;
            if filter.matches_subject(&stored) {
                let purposes = affected
                    .entry(stored.purpose.clone())
                    .or_insert_with_key(|name| affected_purposes(state.registry(), &filter, name));
                if !purposes.is_empty() || filter.purpose([&stored.purpose].into_iter()) {
                    work += purposes.len();
                    let effect = state.effect_of(&stored, purposes, at);
                    let effect = effect.ok_or(FeedError::Unreadable)?;
                    batch.push(Item::Preference(Box::new((stored, effect))));
                }
            }
            if work >= limits::SNAPSHOT_BATCH_SCAN || batch.len() == limits::SNAPSHOT_BATCH_ITEMS {
                work = 0;
                yield mem::take(&mut batch);
            }
        }
        if work > 0 {
            yield batch;
        }
        yield vec![Item::Synced(state.revision())];
    }
}

/// Returns the watched purposes whose decision can depend on a preference for `stated`. Ancestors
/// of the watched purposes are omitted, because their decisions reveal other preferences.
fn affected_purposes(
    registry: &Registry,
    filter: &Filter,
    stated: &PurposeName,
) -> Vec<PurposeName> {
    let names = || registry.purposes().map(|purpose| &purpose.name);
    // An opt-out of a purpose also denies its ancestors.
    let affected: BTreeSet<&str> = names()
        .filter(|name| registry.decides(stated, name))
        .flat_map(|name| successors(Some(name.as_str()), |&name| Some(name.rsplit_once('.')?.0)))
        .collect();
    let watched = &filter.purposes;
    names()
        .filter(|name| affected.contains(name.as_str()))
        .filter(|name| watched.is_empty() || watched.iter().any(|one| name.is_within(one)))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use refrain_domain::fixtures::{StateHarness, name, names, purpose};

    use super::*;

    #[tokio::test]
    async fn snapshot_is_batched_even_if_nothing_matches() {
        let mut harness = StateHarness::new();
        let purposes: Vec<_> = (0..80).map(|number| format!("p{number}")).collect();
        let purposes: Vec<_> = purposes.iter().map(String::as_str).collect();
        for name in &purposes {
            harness.put(purpose(name)).unwrap();
        }
        for person in 0..=u8::MAX {
            for named in purposes.chunks(40) {
                harness.opt_out(&[person], named).unwrap();
            }
        }
        let batch_sizes = async |wanted: &[&str]| {
            let filter = Filter { purposes: names(wanted), ..Filter::default() };
            let batches = current(harness.state.clone(), filter, Millis(0));
            batches.map(|batch| batch.unwrap().len()).collect::<Vec<_>>().await
        };
        assert_eq!(batch_sizes(&["sale"]).await, [0, 0, 1]);
        let mut full = vec![limits::SNAPSHOT_BATCH_ITEMS; 80];
        full.push(1);
        assert_eq!(batch_sizes(&[]).await, full);
    }

    async fn effects(
        harness: &StateHarness,
        watched: &[&str],
    ) -> BTreeMap<PurposeName, refrain_domain::PreferenceEffect> {
        let filter = Filter { purposes: names(watched), ..Filter::default() };
        let batches = current(harness.state.clone(), filter, Millis(0));
        let items = batches.map(Result::unwrap).concat().await.into_iter();
        let effects = items.filter_map(|item| match item {
            Item::Preference(row) => Some((row.0.purpose, row.1)),
            _ => None,
        });
        effects.collect()
    }

    #[tokio::test]
    async fn later_opt_out_of_ancestor_ends_consent() {
        let mut harness = StateHarness::new();
        harness.opt_in(&[1], &["sale"]).unwrap();
        let valid = &effects(&harness, &[]).await[&name("sale")];
        assert_eq!((valid.ended, &valid.allows), (false, &names(&["sale"])));
        harness.opt_out(&[1], &["*"]).unwrap();
        let ended = &effects(&harness, &[]).await[&name("sale")];
        assert_eq!((ended.ended, &ended.denies), (true, &names(&["sale"])));
    }

    #[tokio::test]
    async fn filtered_snapshot_includes_related_opt_out_but_no_other_decision() {
        let mut harness = StateHarness::new();
        let mut calls = purpose("marketing.calls");
        calls.also_denied_by = names(&["sale"]);
        harness.put(calls).unwrap();
        harness.opt_out(&[1], &["sale", "analytics"]).unwrap();
        let found = effects(&harness, &["marketing.calls"]).await;
        assert_eq!(found.len(), 1);
        assert_eq!(found[&name("sale")].denies, names(&["marketing.calls"]));
    }
}
