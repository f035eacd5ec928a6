//! Permits: an ALLOW for work that takes a while, which ends when the person opts out or the cluster falls silent.

#[cfg(feature = "gate")]
mod of_gate;
mod renewal;

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

pub(super) use self::renewal::Permits;
use refrain_proto::v1::{CheckRequest, Identifier};

use super::{Allowed, Client, Denied, Error};
use crate::limits::PERMIT_LIFE;

/// Allows processing until it ends, which is for good. Dropping it ends it too.
#[must_use = "it ends when it is dropped"]
pub struct Permit(Arc<Held>);

struct Held {
    question: CheckRequest,
    /// Of a permit from a gate: for how long that allows it now.
    gate: Option<Box<dyn Fn() -> Result<Duration, Denied> + Send + Sync>>,
    /// The last ALLOW and until when it counts, or why the permit has ended.
    state: Mutex<Result<(Allowed, Instant), Denied>>,
    ended: CancellationToken,
}

impl Client {
    /// Asks as [`Self::check`] does, and goes on asking while the permit is held. If this client has a gate that can tell, the permit
    /// comes from that, and has ended before an opt-out is acknowledged.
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

    /// The same with a whole question, such as one with a region.
    pub async fn permit_for(&self, question: CheckRequest) -> Result<Permit, Denied> {
        #[cfg(feature = "gate")]
        if let Some(decided) = self
            .open_gate()
            .and_then(|gate| of_gate::permit(&gate, &question))
        {
            return decided;
        }
        let asked = Instant::now();
        let allowed = self.check(question.clone()).await?;
        let held = Arc::new(Held {
            question,
            gate: None,
            state: Mutex::new(Ok((allowed, asked + PERMIT_LIFE))),
            ended: CancellationToken::new(),
        });
        let permit = Permit(Arc::clone(&held));
        permit.check()?;
        renewal::add(self, &held);
        // Cancels its tokens in time, also while a renewal hangs.
        tokio::spawn(async move { held.end().await });
        Ok(permit)
    }
}

impl Permit {
    /// The last ALLOW, or why the permit has ended. It asks nobody: call it before each step.
    pub fn check(&self) -> Result<Allowed, Denied> {
        self.0.state().clone().map(|(allowed, _)| allowed)
    }

    /// Waits until it ends, and returns why.
    pub async fn ended(&self) -> Denied {
        loop {
            self.0.end().await;
            if let Err(why) = self.check() {
                return why;
            }
        }
    }

    /// Does the work, and drops it at its next `await` if the permit ends before.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> Result<T, Denied> {
        tokio::select! {
            biased;
            why = self.ended() => Err(why),
            done = work => Ok(done),
        }
    }

    /// A token that is cancelled when the permit ends or is dropped.
    pub fn token(&self) -> CancellationToken {
        self.0.ended.child_token()
    }

    /// Has a task of the current runtime call this when the permit ends, unless it was dropped before.
    pub fn on_end(&self, call: impl FnOnce(Denied) + Send + 'static) {
        let held = Arc::clone(&self.0);
        tokio::spawn(async move {
            held.end().await;
            let why = held.state().clone().err();
            if let Some(why) = why {
                call(why);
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

impl Held {
    /// As it is now: whoever looks after its time ends it, so that no late task or answer makes it last.
    fn state(&self) -> MutexGuard<'_, Result<(Allowed, Instant), Denied>> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.ended.is_cancelled()
            && let Ok((_, until)) = &mut *state
        {
            let holds = match &self.gate {
                Some(gate) => gate().map(|left| *until = Instant::now() + left),
                None if Instant::now() >= *until => Err(Error::timed_out(PERMIT_LIFE).into()),
                None => Ok(()),
            };
            if let Err(why) = holds {
                *state = Err(why);
                self.ended.cancel();
            }
        }
        state
    }

    /// Returns when it has ended, or was dropped.
    async fn end(&self) {
        let until = || self.state().as_ref().ok().map(|(_, until)| *until);
        while let Some(until) = until()
            && timeout_at(until, self.ended.cancelled()).await.is_err()
        {}
    }

    /// Takes the answer to a check that was sent at a time.
    fn renew(&self, answer: Result<Allowed, Denied>, asked: Instant) {
        let mut state = self.state();
        match answer {
            _ if self.ended.is_cancelled() => {}
            Ok(allowed) => *state = Ok((allowed, asked + PERMIT_LIFE)),
            Err(why) if why.error().is_some_and(Error::is_temporary) => {}
            Err(why) => {
                *state = Err(why);
                self.ended.cancel();
            }
        }
    }
}
