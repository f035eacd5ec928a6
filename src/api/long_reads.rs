//! Reads that can be too long to run under the state lock. They continue on a clone of the state,
//! so their results still reflect a single revision.

use std::ops::ControlFlow;

use refrain_auth::Requirements;
use refrain_base::Pacer;
use refrain_domain::{Millis, Rejection, State};
use tokio::{sync::Semaphore, time::Instant};

use crate::{Api, Call, limits, status::Failure};

/// Runs a slow query on the blocking pool. Only two run at a time, even if their callers give up.
pub(crate) async fn run_blocking<T: Send + 'static>(
    query: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    static RUNNING: Semaphore = Semaphore::const_new(2);
    let permit = RUNNING.acquire().await;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        query()
    });
    task.await.map_err(|_| Failure::Panicked)
}

impl Api {
    /// Like [`Self::read_with_deadline`], for a query that can be suspended. `step` returns
    /// `None` when the pacer is due, and is called again after other tasks have run.
    pub(crate) async fn read_in_steps<'a, T>(
        &self,
        call: &Call,
        deadline: Instant,
        required: impl Into<Requirements<'a>>,
        mut step: impl FnMut(&State, Millis, &mut Pacer) -> Result<Option<T>, Rejection>,
    ) -> Result<T, Failure> {
        let first = self.read_with_deadline(call, deadline, required, |state, at| {
            Ok(match step(state, at, &mut Pacer::start())? {
                Some(result) => ControlFlow::Break(result),
                None => ControlFlow::Continue((Box::new(state.clone_for_reads()), at)),
            })
        });
        let (state, at) = match first.await? {
            ControlFlow::Break(result) => return Ok(result),
            ControlFlow::Continue(suspended) => suspended,
        };
        loop {
            tokio::task::yield_now().await;
            if let Some(result) = step(&state, at, &mut Pacer::start())? {
                return Ok(result);
            }
        }
    }

    /// Like [`Self::read_with_deadline`], for a query that evaluates every purpose for up to
    /// `tokens` subject tokens. A large query runs after the lock has been released.
    pub async fn read_all_purposes<'a, T>(
        &self,
        call: &Call,
        deadline: Instant,
        required: impl Into<Requirements<'a>>,
        tokens: usize,
        query: impl Fn(&State, Millis) -> Result<T, Rejection> + Sync,
    ) -> Result<T, Failure> {
        let mut is_locked = true;
        let step = |state: &State, at, _: &mut Pacer| {
            if std::mem::take(&mut is_locked)
                && state.registry().purposes().count() * tokens > limits::VERDICTS_PER_LOCK
            {
                return Ok(None);
            }
            query(state, at).map(Some)
        };
        self.read_in_steps(call, deadline, required, step).await
    }
}
