//! Renews all of a client's permits in batches. Renewal runs periodically, and whenever an event
//! arrives on a watch that the permits share.
//!
//! The client ignores the contents of each event and simply repeats the checks. It therefore needs
//! no logic for linked identifiers, parent namespaces, overrides or consent expiry. If the watch
//! lags or is rejected, the periodic renewal still detects opt-outs, only later.

use std::sync::{Arc, Mutex, MutexGuard};

use futures::{StreamExt as _, stream};
use refrain_base::ignore_poison;
use refrain_proto::v1::WatchRequest;
use tokio::{
    sync::Notify,
    task::AbortHandle,
    time::{Instant, sleep, timeout_at},
};

use super::PermitInner;
use crate::{
    Client, Seen,
    limits::{MAX_PERMIT_RENEWAL_INTERVAL, MIN_PERMIT_RENEWAL_INTERVAL, PERMIT_TTL},
};

/// Maximum number of permits per batch. Even if every permit has 16 identifiers of 512 bytes, a
/// batch stays below the 4 MiB message limit.
const BATCH_SIZE: usize = 400;
const CONCURRENCY: usize = 4;

#[derive(Default)]
pub struct Permits {
    active: Mutex<ActivePermits>,
    due: Notify,
}

#[derive(Default)]
struct ActivePermits {
    permits: Vec<Arc<PermitInner>>,
    /// The renewal task. It runs while permits exist, unless its runtime shuts down.
    task: Option<AbortHandle>,
}

fn active(client: &Client) -> MutexGuard<'_, ActivePermits> {
    ignore_poison(client.0.permits.active.lock())
}

pub(super) fn add(client: &Client, permit: &Arc<PermitInner>) {
    let mut active = active(client);
    active.permits.push(Arc::clone(permit));
    // Renew immediately, in case an opt-out arrived between the permit's initial check and its
    // registration here.
    client.0.permits.due.notify_one();
    if active.task.as_ref().is_none_or(AbortHandle::is_finished) {
        let client = client.clone();
        let task = tokio::spawn(async move {
            tokio::select! {
                () = renew(&client) => {}
                () = watch_events(&client) => {}
            }
        });
        active.task = Some(task.abort_handle());
    }
}

/// Runs the renewal loop. After the last permit ends, the loop idles for a while before exiting, so
/// that the next permit can reuse the watch.
async fn renew(client: &Client) {
    let (mut sent_at, mut last_used) = (Instant::now(), Instant::now());
    loop {
        // Spend at most a fifth of the time on renewals, even if events arrive continuously.
        let pause = MIN_PERMIT_RENEWAL_INTERVAL.max(sent_at.elapsed() * 4);
        let event = async {
            sleep(pause).await;
            client.0.permits.due.notified().await;
        };
        // Renew when an event arrives or the renewal interval elapses, whichever comes first.
        let _ = timeout_at(sent_at + MAX_PERMIT_RENEWAL_INTERVAL, event).await;
        let all = {
            let mut active = active(client);
            if !active.permits.is_empty() {
                last_used = Instant::now();
            } else if last_used.elapsed() >= PERMIT_TTL {
                active.task = None;
                return;
            }
            active.permits.retain(|permit| !permit.ended.is_cancelled());
            active.permits.clone()
        };
        sent_at = Instant::now();
        let calls = stream::iter(all.chunks(BATCH_SIZE))
            .for_each_concurrent(CONCURRENCY, |batch| renew_batch(client, batch));
        // Stop waiting after `PERMIT_TTL`. A renewal that arrived any later would already have
        // expired, and waiting for it would delay the renewal of newer permits.
        let _ = timeout_at(sent_at + PERMIT_TTL, calls).await;
    }
}

async fn renew_batch(client: &Client, batch: &[Arc<PermitInner>]) {
    let (sent_at, requests) =
        (Instant::now(), batch.iter().map(|permit| permit.request.clone()).collect());
    let results = client.batch_check(requests).await;
    for (permit, result) in batch.iter().zip(results) {
        permit.renew(result, sent_at);
    }
}

async fn watch_events(client: &Client) {
    // Try to watch all namespaces first. The principal may lack permission for that, so alternate
    // with watching only the client's namespace.
    let own_namespace =
        Some(&*client.0.settings.namespace).filter(|namespace| !namespace.is_empty());
    for namespaces in
        [Vec::new(), vec![own_namespace.unwrap_or("default").to_owned()]].into_iter().cycle()
    {
        let mut feed = client.watch(WatchRequest { namespaces, ..Default::default() });
        while let Some(Ok(item)) = feed.next().await {
            if matches!(item, Seen::Event(_)) {
                client.0.permits.due.notify_one();
            }
        }
        sleep(PERMIT_TTL).await;
    }
}
