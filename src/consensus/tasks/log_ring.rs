//! Switches the log to its write-ahead ring once no member can be downgraded to a version that
//! cannot read the ring.

use std::sync::Arc;

use crate::core::Core;
use refrain_domain::Feature;

pub async fn enable(core: Arc<Core>) {
    let mut progress = core.replica.progress();
    while !core.supports(Feature::LogRing) {
        if progress.changed().await.is_err() {
            return;
        }
    }
    core.parts.log.enable_ring();
}
