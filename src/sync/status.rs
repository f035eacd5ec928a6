//! A connector's status, which is logged when it changes and reported to the cluster.

use std::{cell::RefCell, collections::BTreeMap, convert::Infallible, time::Duration};

use refrain_base::clock::{Clock as _, SystemClock};
use refrain_client::Client;
use refrain_proto::v1::{ConnectorState, ConnectorStatus, IdentifierWarning, SkippedItems};
use tokio::time::{Instant, sleep, timeout};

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
    skipped: BTreeMap<&'static str, SkippedItems>,
    note: Option<SkippedItems>,
    warned_at: Option<Instant>,
    verified_at: Option<Instant>,
    /// The time since which changes have been waiting to be written.
    backlog_since: Option<Instant>,
    is_standby: bool,
    /// Whether the connector's listener has yet to accept requests.
    is_starting: bool,
}

impl Status {
    pub fn new(name: &str, kind: &str, max_lag: Duration, log: Log) -> Self {
        let report = ConnectorStatus {
            name: name.to_owned(),
            kind: kind.to_owned(),
            max_lag_ms: millis(max_lag),
            state: ConnectorState::Running.into(),
            ..ConnectorStatus::default()
        };
        let state = RefCell::new(State {
            report,
            errors: BTreeMap::new(),
            skipped: BTreeMap::new(),
            is_starting: false,
            note: None,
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
        state.errors.extend(error.clone().map(|error| (activity, error)));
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

    /// Counts events that were skipped, without affecting the connector's health. `message` follows
    /// the count in a sentence. Anyone can cause some of them, so the log has a rate limit.
    pub fn skip(&self, reason: &'static str, count: usize, message: &str) {
        if count == 0 {
            return;
        }
        let mut state = self.state.borrow_mut();
        let total = state.skipped.get(reason).map_or(0, |items| items.count) + count as u64;
        state.skipped.insert(reason, skipped(reason, total, message));
        state.report.errors += 1;
        if state.warned_at.is_none_or(|at| at.elapsed() >= limits::PROGRESS_INTERVAL) {
            state.warned_at = Some(Instant::now());
            drop(state);
            self.log(&format!("warning: {total} {message}"));
        }
    }

    /// Like [`Self::skip`], but sets the current number of items. Logs only the first ones.
    pub fn set_skipped(&self, reason: &'static str, count: usize, message: &str) {
        let mut state = self.state.borrow_mut();
        let is_new = state.skipped.remove(reason).is_none();
        if count > 0 {
            state.skipped.insert(reason, skipped(reason, count as u64, message));
            drop(state);
            if is_new {
                self.log(&format!("warning: {count} {message}"));
            }
        }
    }

    /// Sets a message that needs no action. It is reported after the skipped items, with a count of
    /// zero, which raises no alert.
    pub fn set_note(&self, reason: &str, message: &str) {
        self.state.borrow_mut().note = Some(skipped(reason, 0, message));
    }

    /// Sets the numbers of pending writes and drifted addresses.
    pub fn set_counts(&self, pending: usize, drift: usize, backlog_since: Option<Instant>) {
        let state = &mut *self.state.borrow_mut();
        (state.report.pending, state.report.drift) = (pending as u64, drift as u64);
        state.backlog_since = backlog_since;
    }

    /// Sets the number of messages to review, and the time for which the oldest has waited.
    pub fn set_review(&self, count: usize, wait: Duration) {
        let report = &mut self.state.borrow_mut().report;
        (report.to_review, report.review_wait_ms) = (count as u64, millis(wait));
    }

    /// Makes the process unready until [`Self::set_listening`] is called.
    pub fn set_starting(&self) {
        self.state.borrow_mut().is_starting = true;
    }

    pub fn set_listening(&self) {
        self.state.borrow_mut().is_starting = false;
    }

    pub fn is_ready(&self) -> bool {
        !self.state.borrow().is_starting
    }

    pub fn is_healthy(&self) -> bool {
        let report = self.report();
        let is_current = report.lag_ms.is_some_and(|lag| lag <= report.max_lag_ms);
        self.state.borrow().is_standby || is_current && report.error.is_empty()
    }

    /// Records that the target reflects the cluster's state at time `at`.
    pub fn verified(&self, at: Instant) {
        self.state.borrow_mut().verified_at = Some(at);
    }

    /// Sets whether another process writes the target. A standby sends no reports, because they
    /// would replace those of the active process.
    pub fn set_standby(&self, is_standby: bool) {
        self.state.borrow_mut().is_standby = is_standby;
    }

    pub fn is_standby(&self) -> bool {
        self.state.borrow().is_standby
    }

    /// Sets the number of invalid identifiers in the audience. `advice` ends the warning.
    pub fn set_invalid(&self, invalid: u64, advice: &str) {
        let subject = match invalid {
            1 => "identifier in the audience is",
            _ => "identifiers in the audience are",
        };
        let message = format!("{subject} invalid and cannot be checked; {advice}");
        let count = usize::try_from(invalid).unwrap_or(usize::MAX);
        self.set_skipped("invalid_identifier", count, &message);
        self.state.borrow_mut().report.invalid_identifiers = invalid;
    }

    pub fn finish_run(&self, is_full: bool, identifiers: u64) {
        let report = &mut self.state.borrow_mut().report;
        report.identifiers = identifiers;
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
            skipped: state.skipped.values().rev().chain(&state.note).cloned().collect(),
            ..state.report.clone()
        }
    }

    /// Reports a shutdown. If the report is lost, the cluster notices the missing reports instead.
    pub async fn report_stopped(&self, client: &Client) {
        if !self.is_standby() {
            let report = ConnectorStatus { state: ConnectorState::Stopped.into(), ..self.report() };
            let _ = timeout(limits::FINAL_REPORT_TIMEOUT, client.report_connector(report)).await;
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

fn skipped(reason: &str, count: u64, message: &str) -> SkippedItems {
    SkippedItems { reason: reason.to_owned(), count, message: message.to_owned() }
}

/// Joins the first few names, for a message of limited length.
pub fn abridge(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut names = names.into_iter();
    let first = names.by_ref().take(4).map(|name| name.as_ref().to_owned());
    let first = first.collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Returns the warnings that raise an alert. A possible synonym is only a guess, and an unchanged
/// group is no mistake.
pub fn mistakes(warnings: &[IdentifierWarning]) -> impl Iterator<Item = &IdentifierWarning> {
    warnings
        .iter()
        .filter(|warning| !matches!(&*warning.reason, "POSSIBLE_SYNONYM" | "GROUP_UNCHANGED"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_identifier_message_fits_count_and_ends_with_advice() {
        for (invalid, start) in [(1, "identifier in"), (2, "identifiers in")] {
            let status = Status::new("crm", "ses", Duration::from_secs(5), |_| {});
            status.set_invalid(invalid, "correct it");
            let text = &status.report().skipped[0].message;
            assert!(text.starts_with(start) && text.ends_with("checked; correct it"), "{text}");
        }
    }
}
