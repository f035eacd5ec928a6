//! Permits: revocable ALLOW decisions for long-running work.

#[cfg(feature = "gate")]
mod from_gate;
mod renewal;

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use refrain_base::ignore_poison;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

pub(super) use self::renewal::Permits;
use refrain_proto::v1::{CheckRequest, Identifier};

use super::{Allowed, Client, Denied, Error};
use crate::limits::PERMIT_TTL;

/// A revocable permission to process a person's data.
///
/// A permit ends when the person opts out, when it cannot be renewed in time, or when it is
/// dropped. An ended permit never becomes valid again.
#[must_use = "dropping a permit ends it immediately"]
pub struct Permit(Arc<PermitInner>);

struct PermitInner {
    request: CheckRequest,
    /// For a permit backed by a gate, a function that repeats the check and returns the remaining
    /// lease time.
    gate: Option<Box<dyn Fn() -> Result<Duration, Denied> + Send + Sync>>,
    /// The latest ALLOW and its expiry, or the denial that ended the permit.
    state: Mutex<Result<(Allowed, Instant), Denied>>,
    ended: CancellationToken,
}

impl Client {
    /// Runs a check like [`Self::check`], and returns a permit that is revalidated in the
    /// background until it is dropped.
    ///
    /// If this client has an open gate that can evaluate the check, the permit is validated against
    /// that gate. If the person then opts out, the permit ends before the cluster acknowledges the
    /// opt-out.
    pub async fn permit(
        &self,
        person: impl IntoIterator<Item = Identifier>,
        purpose: &str,
    ) -> Result<Permit, Denied> {
        let identifiers = person.into_iter().collect();
        self.permit_for(CheckRequest {
            identifiers,
            purpose: purpose.to_owned(),
            ..Default::default()
        })
        .await
    }

    /// Like `permit`, but takes a full request, for example to specify a region.
    pub async fn permit_for(&self, request: CheckRequest) -> Result<Permit, Denied> {
        #[cfg(feature = "gate")]
        if let Some(decided) =
            self.current_gate().and_then(|gate| from_gate::permit(&gate, &request))
        {
            return decided;
        }
        let sent_at = Instant::now();
        let allowed = self.check(request.clone()).await?;
        let inner = Arc::new(PermitInner {
            request,
            gate: None,
            state: Mutex::new(Ok((allowed, sent_at + PERMIT_TTL))),
            ended: CancellationToken::new(),
        });
        let permit = Permit(Arc::clone(&inner));
        permit.check()?;
        renewal::add(self, &inner);
        // Watch for expiry in a separate task, so that the permit's cancellation tokens are
        // canceled on time even if a renewal hangs.
        tokio::spawn(async move { inner.wait_for_end().await });
        Ok(permit)
    }
}

impl Permit {
    /// Returns the latest ALLOW, or the denial that ended the permit.
    ///
    /// This method makes no network call, so you can call it before each step of your work.
    pub fn check(&self) -> Result<Allowed, Denied> {
        self.0.state().clone().map(|(allowed, _)| allowed)
    }

    /// Waits until the permit ends, and returns the denial that ended it.
    pub async fn ended(&self) -> Denied {
        loop {
            self.0.wait_for_end().await;
            if let Err(denied) = self.check() {
                return denied;
            }
        }
    }

    /// Runs `work` until it completes or the permit ends.
    ///
    /// If the permit ends first, `work` is dropped at its next `.await` point and the denial is
    /// returned.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Denied> {
        tokio::select! {
            biased;
            denied = self.ended() => Err(denied),
            output = work => Ok(output),
        }
    }

    /// Returns a token that is canceled when the permit ends or is dropped.
    pub fn token(&self) -> CancellationToken {
        self.0.ended.child_token()
    }

    /// Spawns a task on the current runtime that invokes `callback` when the permit ends.
    ///
    /// The callback is not invoked if the permit is dropped first.
    pub fn on_end(&self, callback: impl FnOnce(Denied) + Send + 'static) {
        let inner = Arc::clone(&self.0);
        tokio::spawn(async move {
            inner.wait_for_end().await;
            let denied = inner.state().clone().err();
            if let Some(denied) = denied {
                callback(denied);
            }
        });
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.ended.cancel();
    }
}

impl fmt::Debug for Permit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Permit").field(&self.check()).finish()
    }
}

impl PermitInner {
    /// Locks the state, and ends the permit if it has expired.
    ///
    /// Expiry is checked on every access. This keeps a late renewal response or a delayed
    /// background task from extending an expired permit.
    fn state(&self) -> MutexGuard<'_, Result<(Allowed, Instant), Denied>> {
        let mut state = ignore_poison(self.state.lock());
        if !self.ended.is_cancelled()
            && let Ok((_, until)) = &mut *state
        {
            let validity = match &self.gate {
                Some(gate) => gate().map(|remaining| *until = Instant::now() + remaining),
                None if Instant::now() >= *until => Err(Error::timed_out(PERMIT_TTL).into()),
                None => Ok(()),
            };
            if let Err(denied) = validity {
                *state = Err(denied);
                self.ended.cancel();
            }
        }
        state
    }

    /// Waits until the permit ends or is dropped.
    async fn wait_for_end(&self) {
        let until = || self.state().as_ref().ok().map(|(_, until)| *until);
        while let Some(until) = until()
            && timeout_at(until, self.ended.cancelled()).await.is_err()
        {}
    }

    /// Applies the result of a renewal check that was sent at `sent_at`. Transient errors are
    /// ignored.
    fn renew(&self, result: Result<Allowed, Denied>, sent_at: Instant) {
        let mut state = self.state();
        match result {
            _ if self.ended.is_cancelled() => {}
            Ok(allowed) => *state = Ok((allowed, sent_at + PERMIT_TTL)),
            Err(denied) if denied.error().is_some_and(Error::is_temporary) => {}
            Err(denied) => {
                *state = Err(denied);
                self.ended.cancel();
            }
        }
    }
}
