//! Keeps the keyring current: sends this node's wrapping key to all members, fetches missing keys
//! and destroys retired ones.

use std::io;
use std::sync::Arc;

use refrain_domain::WrappingId;
use tokio::time::{Instant, sleep};

use crate::{
    core::Core,
    limits::{KEY_FETCH_INTERVAL, TASK_INTERVAL},
    tasks::timer::ticks,
};

pub async fn maintain(core: Arc<Core>) {
    let mut ticks = ticks(TASK_INTERVAL);
    let mut last_fetch = None;
    loop {
        ticks.tick().await;
        if core.ensure_state_valid().is_ok()
            && let Err(error) = update(&core, &mut last_fetch).await
        {
            tracing::error!(%error, "cannot update the evidence keyring; retrying");
            sleep(KEY_FETCH_INTERVAL).await;
        }
    }
}

async fn update(
    core: &Arc<Core>,
    last_fetch: &mut Option<(Vec<WrappingId>, Instant)>,
) -> io::Result<()> {
    let mut retired = core.keyring.ids();
    core.with_state(|state| retired.retain(|id| state.is_retired(*id)));
    if !retired.is_empty() {
        core.keyring.remove(&*core.parts.files, &retired)?;
    }
    // A key may be permanently lost, so back off before requesting the same keys again.
    let missing = core.missing_keys();
    let recent = |(keys, at): &(_, Instant)| *keys == missing && at.elapsed() < KEY_FETCH_INTERVAL;
    if !missing.is_empty() && !last_fetch.as_ref().is_some_and(recent) {
        *last_fetch = Some((missing, Instant::now()));
        core.fetch_keys().await?;
        core.abandon_lost_keys().await;
    }
    if let Some(key) = core.own_key() {
        core.send_key(&key, || false).await;
    }
    Ok(())
}
