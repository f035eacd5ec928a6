//! Switches the log to its write-ahead ring once no member can be downgraded to a version that
//! cannot read the ring.

use std::sync::Arc;

use refrain_domain::Feature;

use crate::core::Core;

pub async fn enable(core: Arc<Core>) {
    let mut progress = core.replica.progress();
    while !core.supports(Feature::LogRing) {
        if progress.changed().await.is_err() {
            return;
        }
    }
    core.parts.log.enable_ring();
}
