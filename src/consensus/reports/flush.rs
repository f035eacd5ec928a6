//! Commits this node's usage counts and the violations that it finds in processing reports, and
//! writes the reports themselves to disk.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use refrain_base::off_thread;
use refrain_domain::{Body, Millis, ServiceName, State, Violations};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{
    core::{Core, clocks::add_elapsed},
    errors::Unavailable,
    limits::{REPORT_FLUSH_INTERVAL, USAGE_REPORT_TIMEOUT, VIOLATION_FLUSH_INTERVAL},
    tasks::timer::ticks,
};

impl Core {
    /// Buffers the violations in `found` and waits until they are committed. `evaluated` is the
    /// number of processing reports from `service` that were checked to find them.
    ///
    /// An `OVERLOADED` error means that nothing was buffered. After a `DEADLINE` error, the
    /// violations stay buffered and are committed later, as long as the node keeps running.
    pub async fn record_violations(
        &self,
        service: &ServiceName,
        evaluated: u64,
        found: Vec<Violations>,
        deadline: Instant,
    ) -> Result<(), Unavailable> {
        let Some(committed) = self.violations.add(service, evaluated, found)? else {
            return Ok(());
        };
        match timeout_at(deadline, committed).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(Unavailable::Draining),
            Err(_) => Err(Unavailable::Deadline),
        }
    }

    /// Commits all pending usage counts and violations. Called before shutdown.
    pub async fn flush_reports(&self) {
        self.send_usage(false).await;
        self.send_violations(true).await;
    }

    /// Writes the queued processing reports to disk.
    pub(crate) async fn write_reports(&self) -> io::Result<()> {
        let (store, members) = (Arc::clone(&self.report_store), self.member_ids());
        let (now, read_at) = (self.report_time(), Instant::now());
        let confirmed = match self.clocks.bounds() {
            Some((lower, upper)) => {
                store.correct_since(upper);
                lower
            }
            None if members == [self.node_id()] => now,
            None => Millis(0),
        };
        store.observe_members(members, now);
        off_thread(move || store.flush(|| add_elapsed(now, read_at.elapsed()), confirmed)).await?
    }

    /// Returns the time for storing and looking up processing reports.
    pub(super) fn report_time(&self) -> Millis {
        self.clocks.corrected(self.now())
    }

    /// Commits the pending usage reports. Reports that fail are retried on the next call.
    async fn send_usage(&self, force: bool) {
        let active = |state: &State| state.overrides().map(|entry| entry.id).collect();
        let lost = self.usage.retain_overrides(&self.with_state(active));
        if lost > 0 {
            tracing::warn!(
                lost,
                "some decisions were not counted because the override usage table was full; the \
                 final usage totals for the affected overrides will be too low"
            );
        }
        while let Some(report) = self.usage.next_report(self.node_id(), force) {
            let sent = self.write_internal(Body::ReportUsage(report), USAGE_REPORT_TIMEOUT);
            if let Err(error) = sent.await {
                tracing::debug!(%error, "cannot commit a usage report yet");
                return;
            }
            if !self.usage.acknowledge() {
                return;
            }
        }
    }

    /// Commits the buffered violations. If `flush_counts` is set, also commits the number of
    /// processing reports checked, even when no violations were found. A failed commit is retried
    /// on the next call.
    async fn send_violations(&self, flush_counts: bool) {
        while let Some(report) = self.violations.next_report(self.node_id(), flush_counts) {
            let body = Body::ReportViolations(report.clone());
            if let Err(error) = self.write_internal(body, USAGE_REPORT_TIMEOUT).await {
                tracing::debug!(%error, "failed to commit a violation report; will retry");
                return;
            }
            self.violations.acknowledge();
            for found in &report.found {
                tracing::warn!(
                    service = %found.service,
                    reported_by = %found.reported_by,
                    namespace = %found.namespace,
                    purpose = %found.purpose,
                    kind = ?found.kind,
                    count = found.count,
                    "detected a processing violation"
                );
            }
        }
    }
}

/// Commits usage counts periodically.
///
/// While an override exists, the leader commits a usage report even if the report is empty. This
/// serves two purposes. First, an override's expiry is recorded only when a command is applied,
/// which might never happen in an idle cluster. Second, each command advances the latest timestamp
/// in the log, which lets a restarted node detect that its clock was set back.
pub async fn report_usage(core: Arc<Core>) {
    let mut ticks = ticks(Duration::from_millis(core.parts.timing.usage_report_ms));
    loop {
        ticks.tick().await;
        let any_override = |state: &State| state.overrides().next().is_some();
        let force = core.is_leader() && core.with_state(any_override);
        core.send_usage(force).await;
    }
}

/// Commits newly found violations promptly. Also commits the count of evaluated processing reports,
/// but less often, at the same interval as usage counts.
pub async fn commit_violations(core: Arc<Core>) {
    let mut ticks = ticks(VIOLATION_FLUSH_INTERVAL);
    let counts_interval = Duration::from_millis(core.parts.timing.usage_report_ms);
    let mut counts_sent = Instant::now();
    loop {
        ticks.tick().await;
        let flush_counts = counts_sent.elapsed() >= counts_interval;
        if flush_counts {
            counts_sent = Instant::now();
        }
        core.send_violations(flush_counts).await;
    }
}

/// Writes processing reports to disk, and builds the filters of closed segments.
pub async fn store_reports(core: Arc<Core>) {
    let mut ticks = ticks(REPORT_FLUSH_INTERVAL);
    let mut last_warning = None::<Instant>;
    loop {
        let started_at = ticks.tick().await;
        if let Err(error) = core.write_reports().await
            && last_warning.is_none_or(|at| at.elapsed() >= Duration::from_secs(60))
        {
            tracing::warn!(%error, "cannot store processing reports; they are still evaluated");
            last_warning = Some(Instant::now());
        }
        // After a restart, every segment needs a filter. Use at most a tenth of one CPU.
        while started_at.elapsed() < REPORT_FLUSH_INTERVAL {
            let (store, now, read_at) =
                (Arc::clone(&core.report_store), core.report_time(), Instant::now());
            if !matches!(off_thread(move || store.index_segment(now)).await, Ok(true)) {
                break;
            }
            sleep(read_at.elapsed() * 9).await;
        }
    }
}
