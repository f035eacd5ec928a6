//! Saves the results of polls. Polls do not wait for this, so they continue if the disk hangs.

use std::sync::Arc;

use refrain_base::off_thread;

use crate::core::Core;

pub async fn save(core: Arc<Core>) {
    loop {
        core.polled.notified().await;
        let _pending = core.syncs.begin();
        let (loss_detector, others) = (core.loss_detector.clone(), core.other_members());
        // Ignore the error, which occurs only if the node is shutting down.
        let _ = off_thread(move || loss_detector.save_if_due(&others)).await;
        core.save_connectors().await;
        core.save_backups().await;
    }
}
