//! Commits what this node counts and what it finds in services' reports.

use std::sync::Arc;
use std::time::Duration;

use refrain_domain::{Body, ServiceName, State, Violations};
use tokio::time::{Instant, timeout_at};

use super::ticks;
use crate::{
    core::Core,
    errors::Unavailable,
    limits::{FOUND_INTERVAL, USAGE_REPORT_TIMEOUT},
};

impl Core {
    /// Adds what was found among some reports of a service; it is committed when this returns. `OVERLOADED` means that nothing
    /// was done; after `DEADLINE` it may be committed later, and is unless the node ends before.
    pub async fn report_found(
        &self,
        service: &ServiceName,
        judged: u64,
        found: Vec<Violations>,
        deadline: Instant,
    ) -> Result<(), Unavailable> {
        let names_all = self.with_state(State::names_all);
        let Some(committed) = (self.violations).add(service, judged, found, names_all)? else {
            return Ok(());
        };
        match timeout_at(deadline, committed).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(Unavailable::Draining),
            Err(_) => Err(Unavailable::Deadline),
        }
    }

    /// Commits what was counted and found, before the node stops.
    pub async fn send_reports(&self) {
        self.send_usage(false).await;
        self.send_violations(true).await;
    }

    /// What cannot be sent is kept for the next time.
    async fn send_usage(&self, anyway: bool) {
        let in_force = |state: &State| state.overrides().map(|it| it.id).collect();
        let lost = self.usage.keep(&self.with_state(in_force));
        if lost > 0 {
            tracing::warn!(
                lost,
                "there was no room to count decisions under overrides: the events that end these report too few"
            );
        }
        while let Some(report) = self.usage.report(self.node_id(), anyway) {
            let sent = self.write_own(Body::ReportUsage(report), USAGE_REPORT_TIMEOUT);
            if let Err(error) = sent.await {
                tracing::debug!(%error, "what was counted could not be reported yet");
                return;
            }
            if !self.usage.taken() {
                return;
            }
        }
    }

    /// With `all`, mere counts of reports are committed too. What cannot be sent is kept for the next time.
    async fn send_violations(&self, all: bool) {
        while let Some(report) = self.violations.next(self.node_id(), all) {
            let body = Body::ReportViolations(report.clone());
            if let Err(error) = self.write_own(body, USAGE_REPORT_TIMEOUT).await {
                tracing::debug!(%error, "what was found in reports could not be committed yet");
                return;
            }
            self.violations.taken();
            for found in &report.found {
                tracing::warn!(
                    service = %found.service,
                    reported_by = %found.reported_by,
                    namespace = %found.namespace,
                    purpose = %found.purpose,
                    kind = ?found.kind,
                    count = found.count,
                    "a service processed against the rules"
                );
            }
        }
    }
}

/// The leader reports usage even if there is none while an override exists: its last event takes a command, and nobody may be
/// sending any. Each command also moves the log's time on, which outlives a restart, so that a clock that was set back
/// meanwhile is noticed.
pub async fn report_usage(core: Arc<Core>) {
    let mut ticks = ticks(Duration::from_millis(core.parts.timing.usage_report_ms));
    loop {
        ticks.tick().await;
        let any_override = |state: &State| state.overrides().next().is_some();
        let anyway = core.leads() && core.with_state(any_override);
        core.send_usage(anyway).await;
    }
}

/// Violations soon, and mere counts as often as usage.
pub async fn commit_violations(core: Arc<Core>) {
    let mut ticks = ticks(FOUND_INTERVAL);
    let every = Duration::from_millis(core.parts.timing.usage_report_ms);
    let mut counts_sent = Instant::now();
    loop {
        ticks.tick().await;
        let all = counts_sent.elapsed() >= every;
        if all {
            counts_sent = Instant::now();
        }
        core.send_violations(all).await;
    }
}
