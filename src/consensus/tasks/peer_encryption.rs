//! Rejects unencrypted peer connections once all members support encryption. A marker file persists
//! this requirement across restarts.

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use refrain_domain::Feature;

use super::timer::ticks;
use crate::{
    core::{Core, Parts},
    limits::TASK_INTERVAL,
};

/// The name of the marker file that is created in the data directory once encryption is required.
const MARKER: &str = "encrypted_peers";

/// Loads the marker file. Must be called before peer connections are accepted, because at startup
/// the state may not reflect the cluster's current feature level yet.
pub fn load_marker(parts: &Parts) -> io::Result<()> {
    let marked = parts.files.size(Path::new(MARKER))?.is_some();
    parts.require_encryption.store(marked, Ordering::Relaxed);
    Ok(())
}

pub async fn enforce(core: Arc<Core>) {
    let require_encryption = &core.parts.require_encryption;
    let mut ticks = ticks(TASK_INTERVAL);
    while !require_encryption.load(Ordering::Relaxed) {
        ticks.tick().await;
        if !core.supports(Feature::PeerEncryption) {
            continue;
        }
        match core.parts.files.write_durably(Path::new(MARKER), MARKER.as_bytes()) {
            Ok(()) => require_encryption.store(true, Ordering::Relaxed),
            Err(error) => {
                tracing::warn!(%error, "cannot write the marker file that makes peer encryption \
                    mandatory");
            }
        }
    }
}
