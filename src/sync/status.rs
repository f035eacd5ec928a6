//! A connector's status, which is logged when it changes and reported to the cluster.

use std::{cell::RefCell, convert::Infallible, time::Duration};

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
    verified_at: Option<Instant>,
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
            verified_at: None,
            is_standby: false,
        });
        Self { log, state }
    }

    pub fn log(&self, message: &str) {
        (self.log)(&format!("{}: {message}", self.state.borrow().report.name));
    }

    /// Records an error, and logs it unless it repeats the current one.
    pub fn fail(&self, error: &anyhow::Error) {
        let message = format!("{error:#}");
        if self.state.borrow().report.error != message {
            self.log(&format!("error: {message}"));
        }
        let report = &mut self.state.borrow_mut().report;
        report.errors += 1;
        report.error = message;
    }

    pub fn recover(&self) {
        let error = std::mem::take(&mut self.state.borrow_mut().report.error);
        if !error.is_empty() {
            self.log("recovered");
        }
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
        ConnectorStatus {
            lag_ms: state.verified_at.map(|at| millis(at.elapsed())),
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
