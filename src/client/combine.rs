//! Sends concurrent checks as one batch.
//!
//! A batch collects checks only until the runtime has run the other tasks that are ready. It never
//! waits for a timer or an earlier request. It is sent once, and each check that it leaves without
//! a decision continues as an ordinary call, with its own retries and error.

use std::{
    mem,
    pin::pin,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::future::{Either, select};
use prost::bytes::Bytes;
use refrain_base::ignore_poison;
use refrain_proto::v1::{BatchCheckResponse, CheckResponse, batch_check_item};
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::{Instant, timeout_at},
};
use tonic::Code;

use super::{
    Client, batch,
    call::{FailedAttempt, Progress, attempt},
    encoded::EncodedCall,
    error::Error,
    headers,
    limits::{MAX_COMBINED_CHECK_BYTES, MAX_COMBINED_CHECKS, MAX_UNSENT_BATCHES},
};

type Reply = Result<CheckResponse, FailedAttempt>;

/// A check in a batch. Dropping it makes its caller send it alone.
struct Waiter {
    request: Bytes,
    reply: oneshot::Sender<Reply>,
}

/// A batch that has not been sent. Its task owns it, so a runtime that stops releases the callers.
struct Unsent {
    /// Empty once the batch is closed.
    waiters: Mutex<Vec<Waiter>>,
    _slot: OwnedSemaphorePermit,
}

/// Time without batches after one has exceeded a quota. Permit renewals share that quota.
const QUOTA_PAUSE: Duration = Duration::from_secs(60);

/// The checks in progress of a client and its clones.
pub(super) struct Combiner {
    /// The runtime that drives the connections. A caller's runtime could stop while others wait.
    runtime: Handle,
    active: AtomicUsize,
    open: Mutex<Weak<Unsent>>,
    slots: Arc<Semaphore>,
    paused_until: Mutex<Instant>,
    decided: AtomicU64,
}

/// A check that counts as in progress until it is dropped.
pub(super) struct ActiveCheck<'a> {
    combiner: &'a Combiner,
    is_alone: bool,
}

impl Drop for ActiveCheck<'_> {
    fn drop(&mut self) {
        self.combiner.active.fetch_sub(1, Relaxed);
    }
}

impl Combiner {
    pub(super) fn new() -> Self {
        Self {
            runtime: Handle::current(),
            active: AtomicUsize::new(0),
            open: Mutex::default(),
            slots: Arc::new(Semaphore::new(MAX_UNSENT_BATCHES)),
            paused_until: Mutex::new(Instant::now()),
            decided: AtomicU64::new(0),
        }
    }

    pub(super) fn enter(&self) -> ActiveCheck<'_> {
        ActiveCheck { combiner: self, is_alone: self.active.fetch_add(1, Relaxed) == 0 }
    }

    /// Adds `waiter` to the open batch or a new one, or drops it if no batch can start.
    fn enqueue(&self, client: &Client, waiter: Waiter) {
        let mut open = ignore_poison(self.open.lock());
        if let Some(batch) = open.upgrade() {
            let mut waiters = ignore_poison(batch.waiters.lock());
            if (1..MAX_COMBINED_CHECKS).contains(&waiters.len()) {
                waiters.push(waiter);
                return;
            }
        }
        if Instant::now() < *ignore_poison(self.paused_until.lock()) {
            return;
        }
        let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() else {
            return;
        };
        let batch = Arc::new(Unsent { waiters: Mutex::new(vec![waiter]), _slot: slot });
        *open = Arc::downgrade(&batch);
        drop(open);
        self.runtime.spawn(Box::pin(send(client.clone(), batch)));
    }
}

impl ActiveCheck<'_> {
    /// Returns the decision from a batch, or the point from which the call must continue alone.
    pub(super) async fn combine(
        &self,
        client: &Client,
        call: &EncodedCall,
    ) -> Result<CheckResponse, Progress> {
        if self.is_alone || call.message.len() > MAX_COMBINED_CHECK_BYTES || headers::is_traced() {
            return Err(Progress::default());
        }
        let (started, limit) = (Instant::now(), client.0.settings.timeouts.attempt);
        let (index, _) = client.0.endpoints.preferred();
        let (request, (reply, replied)) = (call.message.clone(), oneshot::channel());
        self.combiner.enqueue(client, Waiter { request, reply });
        let failed = match timeout_at(started + limit, replied).await {
            Ok(Ok(Ok(response))) => {
                self.combiner.decided.fetch_add(1, Relaxed);
                return Ok(response);
            }
            Ok(Ok(Err(failed))) => Some(failed),
            Ok(Err(_released)) => None,
            Err(_elapsed) => Some((index, Error::timed_out(limit))),
        };
        let started = Some(started);
        Err(Progress { started, failed })
    }
}

impl Client {
    /// Returns the number of checks that were decided in a combined batch.
    #[doc(hidden)]
    pub fn combined_checks(&self) -> u64 {
        (self.0.combiner.as_ref()).map_or(0, |combiner| combiner.decided.load(Relaxed))
    }
}

async fn send(client: Client, unsent: Arc<Unsent>) {
    tokio::task::yield_now().await;
    // Closing the batch before sending it keeps every answer linearizable.
    let mut waiters = mem::take(&mut *ignore_poison(unsent.waiters.lock()));
    drop(unsent);
    waiters.retain(|waiter| !waiter.reply.is_closed());
    if waiters.len() < 2 {
        return;
    }
    let call = batch::join(waiters.iter().map(|waiter| &waiter.request));
    let (index, endpoint) = client.0.endpoints.preferred();
    let mut response = BatchCheckResponse::default();
    response.results.reserve(waiters.len());
    let guard = client.0.endpoints.start_attempt(index);
    let result = {
        let limit = client.0.settings.timeouts.attempt;
        let sent = pin!(attempt(endpoint, limit, &call, &mut response));
        let abandoned = pin!(async {
            for waiter in &mut waiters {
                waiter.reply.closed().await;
            }
        });
        match select(sent, abandoned).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => return,
        }
    };
    guard.finish();
    match result {
        Ok(()) if response.results.len() == waiters.len() => {
            client.0.endpoints.reached(true);
            for (waiter, item) in waiters.into_iter().zip(response.results) {
                // An item's error lacks the metadata and retry delay that a call's error has.
                if let Some(batch_check_item::Result::Ok(decided)) = item.result {
                    let _ = waiter.reply.send(Ok(decided));
                }
            }
        }
        // The endpoint failed, which counts as an attempt of each check.
        Err(error) if error.is_temporary() && error.code() != Code::ResourceExhausted => {
            for waiter in waiters {
                let _ = waiter.reply.send(Err((index, error.clone())));
            }
        }
        Err(error) if error.reason() == "PRINCIPAL_LIMIT" => {
            if let Some(combiner) = &client.0.combiner {
                *ignore_poison(combiner.paused_until.lock()) = Instant::now() + QUOTA_PAUSE;
            }
        }
        // The cause may be one item, or the size of the batch.
        _ => {}
    }
}
