//! Relay counters, metrics and status messages for the operator.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard},
};

use refrain_base::ignore_poison;
use refrain_telemetry::metrics::MetricsPage;

use super::checker::Disposition;

pub struct RelayStats {
    counts: Mutex<Counts>,
    notify: Box<dyn Fn(&str) + Send + Sync>,
}

/// Message counts by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RelayTotals {
    pub passed: u64,
    pub denied: u64,
    pub unreadable: u64,
}

#[derive(Default)]
struct Counts {
    totals: RelayTotals,
    /// Reason codes that have already been reported for unreadable messages. Used to report each
    /// code only once.
    reported_reasons: BTreeSet<&'static str>,
    /// The error that is currently blocking the relay, if any.
    stall_reason: Option<String>,
}

impl RelayStats {
    pub fn new(notify: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self {
            counts: Mutex::default(),
            notify: Box::new(notify),
        }
    }

    pub fn notify(&self, message: &str) {
        (self.notify)(message);
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        ignore_poison(self.counts.lock())
    }

    pub fn count(&self, dispositions: &[Disposition]) {
        let mut counts = self.counts();
        for disposition in dispositions {
            match disposition {
                Disposition::Allowed(_) | Disposition::Tombstone => counts.totals.passed += 1,
                Disposition::Denied(_) => counts.totals.denied += 1,
                Disposition::Unreadable(reason) => {
                    counts.totals.unreadable += 1;
                    if counts.reported_reasons.insert(reason) {
                        self.notify(&format!(
                            "an unreadable message was not forwarded: {reason}; if this happens \
                             often, check that the --person selector matches the message format"
                        ));
                    }
                }
            }
        }
    }

    pub fn mark_stalled(&self, cause: &anyhow::Error) {
        // Use only the first two errors in the chain, because the broker libraries already include
        // the source error in each error message.
        let cause = cause
            .chain()
            .take(2)
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(": ");
        if self.counts().stall_reason.replace(cause.clone()).as_ref() != Some(&cause) {
            self.notify(&format!("relay stalled: {cause}"));
        }
    }

    pub fn clear_stall(&self) {
        if self.counts().stall_reason.take().is_some() {
            self.notify("relay resumed");
        }
    }

    pub fn totals(&self) -> RelayTotals {
        self.counts().totals
    }

    pub fn page(&self) -> MetricsPage {
        let (counts, mut page) = (self.counts(), MetricsPage::with_prefix("refrain_relay"));
        let outcomes = [
            ("passed", counts.totals.passed),
            ("denied", counts.totals.denied),
            ("unreadable", counts.totals.unreadable),
        ];
        page.counters(
            "messages",
            "Messages processed, by outcome",
            "outcome",
            &outcomes,
        );
        page.gauge(
            "held",
            "Whether the relay is stalled while waiting for the cluster or the message broker",
            u8::from(counts.stall_reason.is_some()).into(),
        );
        page
    }
}
