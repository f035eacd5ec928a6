//! Detection of names in the pages file that are not registered.

use std::collections::BTreeSet;

use refrain_config::pages::KnownNames;
use refrain_consensus::Consensus;

use crate::{limits::CONFIG_INTERVAL, reload::ActiveConfig};

/// Logs each unknown name once, and supplies the names for reloads. Polls, because both the file
/// and the registry can change.
pub async fn watch(config: ActiveConfig, consensus: Consensus) {
    let mut logged = BTreeSet::new();
    loop {
        tokio::time::sleep(CONFIG_INTERVAL).await;
        // The registry is incomplete until the node has caught up.
        if consensus.health().borrow().ready {
            let known = consensus.with_state(|state| KnownNames {
                namespaces: state.namespaces().map(ToString::to_string).collect(),
                registry: state.shared_registry(),
            });
            let problems = config.pages().current().unknown_names(&known);
            config.set_known_names(known);
            for problem in problems.difference(&logged) {
                tracing::warn!("pages file: {problem}; correct the name or register it");
            }
            logged = problems;
        }
    }
}
