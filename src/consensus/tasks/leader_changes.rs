//! Notifies other tasks when the leader changes. On a follower, openraft's metrics change with
//! every append, and would wake each forwarded request.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;

use crate::core::Core;

/// Runs until Raft stops.
pub async fn publish(core: Arc<Core>, changed: watch::Sender<()>) {
    let (mut metrics, mut published) = (core.raft.server_metrics(), None);
    loop {
        let current = {
            let metrics = metrics.borrow_watched();
            (metrics.vote, metrics.current_leader)
        };
        if published.replace(current) != Some(current) {
            changed.send_replace(());
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
