//! Warnings about names in the pages file that are not registered.

use std::collections::BTreeSet;

use refrain_config::pages::{ActivePages, Pages};
use refrain_consensus::Consensus;

use crate::limits::CONFIG_INTERVAL;

/// Logs each unknown name once. Polls, because both the file and the registry can change.
pub async fn watch(pages: ActivePages, consensus: Consensus) {
    let mut logged = BTreeSet::new();
    loop {
        tokio::time::sleep(CONFIG_INTERVAL).await;
        // The registry is incomplete until the node has caught up.
        if consensus.health().borrow().ready {
            let problems = find(&pages.current(), &consensus);
            for problem in problems.difference(&logged) {
                tracing::warn!("pages file: {problem}; correct the name or register it");
            }
            logged = problems;
        }
    }
}

fn find(pages: &Pages, consensus: &Consensus) -> BTreeSet<String> {
    let (namespaces, registry) = consensus.with_state(|state| {
        let names: BTreeSet<_> = state.namespaces().map(ToString::to_string).collect();
        (names, state.shared_registry())
    });
    pages.unknown_names(&registry, |name| namespaces.contains(name))
}
