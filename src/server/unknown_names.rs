//! Detection of names in the pages file that are not registered.

use std::collections::BTreeSet;

use refrain_config::pages::Pages;
use refrain_consensus::Consensus;

use crate::{limits::CONFIG_INTERVAL, reload::ActiveConfig};

/// Returns a message for each name that is missing from a snapshot of the registry.
pub type NameCheck = Box<dyn Fn(&Pages) -> BTreeSet<String> + Send>;

/// Logs each unknown name once, and supplies the check for reloads. Polls, because both the file
/// and the registry can change.
pub async fn watch(config: ActiveConfig, consensus: Consensus) {
    let mut logged = BTreeSet::new();
    loop {
        tokio::time::sleep(CONFIG_INTERVAL).await;
        // The registry is incomplete until the node has caught up.
        if consensus.health().borrow().ready {
            let check = name_check(&consensus);
            let problems = check(&config.pages().current());
            config.set_name_check(check);
            for problem in problems.difference(&logged) {
                tracing::warn!("pages file: {problem}; correct the name or register it");
            }
            logged = problems;
        }
    }
}

fn name_check(consensus: &Consensus) -> NameCheck {
    let (namespaces, registry) = consensus.with_state(|state| {
        let names: BTreeSet<_> = state.namespaces().map(ToString::to_string).collect();
        (names, state.shared_registry())
    });
    Box::new(move |pages: &Pages| pages.unknown_names(&registry, |name| namespaces.contains(name)))
}
