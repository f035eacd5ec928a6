//! Warnings about names in the pages file's `shown` setting that are not registered.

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
    let mut problems = BTreeSet::new();
    for namespace in pages.shown_namespaces() {
        let (exists, registry) = consensus.with_state(|state| {
            let exists = state.namespaces().any(|name| name.as_str() == namespace);
            (exists, state.shared_registry())
        });
        if !exists {
            problems.insert(format!("shown.{namespace}: unknown namespace"));
        }
        for purpose in pages.unknown_shown(namespace, &registry) {
            problems.insert(format!("shown.{namespace}: unknown purpose `{purpose}`"));
        }
    }
    problems
}
