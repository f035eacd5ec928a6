//! Once all members encrypt what they say to each other, this node takes no others, after a restart too.

use std::{
    io,
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use super::ticks;
use crate::{
    core::{Core, Parts},
    limits::DUTY_INTERVAL,
};

/// The feature level from which on all do.
const LEVEL: u32 = 5;
/// Lies in the data folder from then on.
const MARKER: &str = "encrypted_peers";

/// Before anybody is let in: the state may not tell yet.
pub fn remember(parts: &Parts) -> io::Result<()> {
    let marked = parts.files.size(Path::new(MARKER))?.is_some();
    parts.only_encrypted.store(marked, Ordering::Relaxed);
    Ok(())
}

pub async fn insist(core: Arc<Core>) {
    let only_encrypted = &core.parts.only_encrypted;
    let mut ticks = ticks(DUTY_INTERVAL);
    while !only_encrypted.load(Ordering::Relaxed) {
        ticks.tick().await;
        if core.with_state(|state| state.feature_level() < LEVEL) {
            continue;
        }
        match core
            .parts
            .files
            .write_durably(Path::new(MARKER), MARKER.as_bytes())
        {
            Ok(()) => only_encrypted.store(true, Ordering::Relaxed),
            Err(error) => tracing::warn!(%error, "cannot note that all nodes encrypt"),
        }
    }
}
