//! Whether the relay is active, on standby or stalled. The pipeline reports its errors and
//! progress. A periodic query of the backlog finds the stalls that cause no error.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use anyhow::{Error, Result, anyhow};
use refrain_base::ignore_poison;
use tokio::time::Instant;

use super::broker::ClientErrors;

/// Time without progress after which a busy relay counts as stalled.
const STALL_TIME: Duration = Duration::from_secs(5);
/// Number of backlog queries without a message, after which an earlier error is considered over.
const IDLE_PROBES: u32 = 3;
/// Number of backlog queries that may report waiting messages while none arrives.
const STARVED_PROBES: u32 = 6;

pub struct Status {
    state: Mutex<State>,
    pub client_errors: ClientErrors,
}

#[derive(Default)]
struct State {
    started: bool,
    standby: bool,
    error: Option<String>,
    /// Separate from `error`, because one partition can be unavailable while others make progress.
    probe_error: Option<String>,
    busy_since: Option<Instant>,
    /// Messages that the broker has not delivered yet, if known.
    backlog: Option<u64>,
    unacknowledged: usize,
    idle_probes: u32,
    starved_probes: u32,
}

impl Status {
    pub fn new(notify: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self {
            state: Mutex::new(State { busy_since: Some(Instant::now()), ..State::default() }),
            client_errors: ClientErrors::new(notify),
        }
    }

    pub fn notify(&self, message: &str) {
        (self.client_errors.notify)(message);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        ignore_poison(self.state.lock())
    }

    pub fn connecting(&self) {
        let mut state = self.state();
        state.busy_since.get_or_insert_with(Instant::now);
        (state.backlog, state.unacknowledged) = (None, 0);
    }

    pub fn forget_backlog(&self) {
        self.state().backlog = None;
    }

    pub fn connected(&self) {
        let mut state = self.state();
        *state = State {
            started: true,
            error: state.error.take().or(state.probe_error.take()),
            ..State::default()
        };
    }

    pub fn standby(&self, cause: &Error) {
        let standby = State { started: true, standby: true, ..State::default() };
        if !std::mem::replace(&mut *self.state(), standby).standby {
            self.notify(&cause.to_string());
        }
    }

    /// Records the number of messages that the relay holds.
    pub fn holding(&self, count: usize) {
        let mut state = self.state();
        state.unacknowledged = count;
        if count == 0 {
            state.busy_since = None;
        } else {
            state.busy_since.get_or_insert_with(Instant::now);
            (state.standby, state.idle_probes, state.starved_probes) = (false, 0, 0);
        }
    }

    pub fn progressed(&self) {
        let mut state = self.state();
        state.busy_since = None;
        if state.error.take().is_some() && state.probe_error.is_none() {
            self.notify("relay resumed");
        }
    }

    pub fn failed(&self, cause: &Error) {
        let mut state = self.state();
        state.standby = false;
        self.report(&mut state.error, cause);
    }

    /// Records the result of a [`BacklogProbe`](super::broker::BacklogProbe).
    pub fn probed(&self, result: Result<Option<u64>>) {
        let mut state = self.state();
        state.backlog = result.as_ref().ok().copied().flatten();
        state.standby = matches!(result, Ok(None));
        let (idle, waiting) = (state.unacknowledged == 0, state.backlog.unwrap_or(0) > 0);
        let streak = |count: u32, holds: bool| if holds { count.saturating_add(1) } else { 0 };
        state.idle_probes = streak(state.idle_probes, idle && !waiting && result.is_ok());
        state.starved_probes = streak(state.starved_probes, idle && waiting);
        let starved = (state.starved_probes >= STARVED_PROBES).then(|| {
            anyhow!("messages are waiting, but the broker delivers none; is the consumer paused?")
        });
        if let Some(cause) = result.err().or(starved) {
            return self.report(&mut state.probe_error, &cause);
        }
        let mut recovered = state.probe_error.take().is_some();
        recovered |= state.idle_probes >= IDLE_PROBES && state.error.take().is_some();
        if recovered && state.error.is_none() {
            self.notify("relay resumed");
        }
    }

    /// Logs `cause` unless it repeats the `previous` one.
    fn report(&self, previous: &mut Option<String>, cause: &Error) {
        let mut text = cause.to_string();
        let sources = cause.chain().map(ToString::to_string);
        // Some libraries include the source of an error in its message.
        for source in sources.chain(self.client_errors.recent()) {
            if !text.contains(&source) {
                text = format!("{text}: {source}");
            }
        }
        if previous.as_ref() != Some(&text) {
            self.notify(&format!("relay stalled: {text}"));
            *previous = Some(text);
        }
    }

    pub fn is_stalled(&self) -> bool {
        let state = self.state();
        state.error.is_some()
            || state.probe_error.is_some()
            || state.busy_since.is_some_and(|since| since.elapsed() > STALL_TIME)
    }

    pub fn is_healthy(&self) -> bool {
        !self.is_stalled() && self.state().started
    }

    pub fn is_standby(&self) -> bool {
        !self.is_stalled() && self.state().standby
    }

    pub fn lag(&self) -> Option<u64> {
        let state = self.state();
        Some(state.backlog? + state.unacknowledged as u64)
    }
}
