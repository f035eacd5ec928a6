//! A connector's status, which is logged when it changes and reported to the cluster.

use std::{cell::RefCell, collections::BTreeMap, convert::Infallible, time::Duration};

use refrain_base::clock::{Clock as _, SystemClock};
use refrain_client::Client;
use refrain_proto::v1::ConnectorStatus;
use tokio::time::{Instant, sleep};

use crate::limits;

/// Receives messages for the operator. They never contain identifiers or credentials.
pub type Log = fn(&str);

pub struct Status {
    log: Log,
    state: RefCell<State>,
}

struct State {
    report: ConnectorStatus,
    /// The current error of each activity.
    errors: BTreeMap<&'static str, String>,
    warned_at: Option<Instant>,
    verified_at: Option<Instant>,
    /// The time since which changes have been waiting to be written.
    backlog_since: Option<Instant>,
    is_standby: bool,
}

impl Status {
    pub fn new(name: &str, kind: &str, max_lag: Duration, log: Log) -> Self {
        let report = ConnectorStatus {
            name: name.to_owned(),
            kind: kind.to_owned(),
            max_lag_ms: millis(max_lag),
            ..ConnectorStatus::default()
        };
        let state = RefCell::new(State {
            report,
            errors: BTreeMap::new(),
            warned_at: None,
            verified_at: None,
            backlog_since: None,
            is_standby: false,
        });
        Self { log, state }
    }

    pub fn log(&self, message: &str) {
        (self.log)(&format!("{}: {message}", self.state.borrow().report.name));
    }

    /// Records an error of the connector's main activity.
    pub fn fail(&self, error: &anyhow::Error) {
        self.set_error("", Some(format!("{error:#}")));
    }

    pub fn recover(&self) {
        self.set_error("", None);
    }

    /// Records the latest result of a named activity.
    pub fn set(&self, activity: &'static str, result: anyhow::Result<()>) {
        let error = result.err().map(|error| format!("{activity}: {error:#}"));
        self.set_error(activity, error);
    }

    /// Sets or clears an error, and logs it unless it repeats the current one.
    fn set_error(&self, activity: &'static str, error: Option<String>) {
        let mut state = self.state.borrow_mut();
        let previous = state.errors.remove(activity);
        state
            .errors
            .extend(error.clone().map(|error| (activity, error)));
        state.report.errors += u64::from(error.is_some());
        let is_healthy = state.errors.is_empty();
        drop(state);
        match error {
            Some(error) if previous.as_ref() != Some(&error) => {
                self.log(&format!("error: {error}"));
            }
            None if previous.is_some() && is_healthy => self.log("recovered"),
            _ => {}
        }
    }

    /// Counts an error that does not affect the connector's health. Anyone can cause one, so the
    /// log has a rate limit.
    pub fn warn(&self, message: &str) {
        let mut state = self.state.borrow_mut();
        state.report.errors += 1;
        if (state.warned_at).is_none_or(|at| at.elapsed() >= limits::PROGRESS_INTERVAL) {
            state.warned_at = Some(Instant::now());
            drop(state);
            self.log(&format!("warning: {message}"));
        }
    }

    /// Sets the numbers of pending writes, drifted addresses and messages to review.
    pub fn set_counts(&self, counts: [usize; 3], backlog_since: Option<Instant>) {
        let state = &mut *self.state.borrow_mut();
        let report = &mut state.report;
        [report.pending, report.drift, report.to_review] = counts.map(|count| count as u64);
        state.backlog_since = backlog_since;
    }

    /// Records that the target reflects the cluster's state at time `at`.
    pub fn verified(&self, at: Instant) {
        self.state.borrow_mut().verified_at = Some(at);
    }

    /// Sets whether another process writes the target. A standby sends no reports, because they
    /// would replace those of the active process.
    pub fn set_standby(&self, is_standby: bool) {
        let was_standby = std::mem::replace(&mut self.state.borrow_mut().is_standby, is_standby);
        if is_standby && !was_standby {
            self.log("another connector is writing this table; waiting as a standby");
        }
    }

    pub fn finish_run(&self, is_full: bool, identifiers: u64, invalid: u64) {
        let report = &mut self.state.borrow_mut().report;
        (report.identifiers, report.invalid_identifiers) = (identifiers, invalid);
        if is_full {
            report.last_full_run_at = Some(SystemClock.now().timestamp());
        }
    }

    pub fn report(&self) -> ConnectorStatus {
        let state = self.state.borrow();
        let oldest = |at: Instant| state.backlog_since.map_or(at, |since| since.min(at));
        let errors: Vec<_> = state.errors.values().map(String::as_str).collect();
        ConnectorStatus {
            lag_ms: state.verified_at.map(|at| millis(oldest(at).elapsed())),
            error: errors.join("; "),
            ..state.report.clone()
        }
    }

    /// Reports to the cluster periodically.
    pub async fn keep_reporting(&self, client: &Client) -> Infallible {
        let mut is_failing = false;
        loop {
            sleep(limits::REPORT_INTERVAL).await;
            if self.state.borrow().is_standby {
                continue;
            }
            let result = client.report_connector(self.report()).await;
            if let (Err(error), false) = (&result, is_failing) {
                self.log(&format!("cannot report to the cluster: {error}"));
            }
            is_failing = result.is_err();
        }
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}
