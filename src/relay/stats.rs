//! Relay counters and metrics, and the warnings that follow from them.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, atomic::Ordering::Relaxed},
};

use refrain_base::ignore_poison;
use refrain_telemetry::metrics::MetricsPage;

use super::{
    broker::Route,
    checker::Disposition,
    extract::{Bypass, Extracted, IdentifierExtractor, Match, UNREADABLE},
    status::Status,
};

/// Number of consecutive messages without a match after which a selector is reported.
const MIN_MISSES: u64 = 100;
const MAX_REJECTIONS_LOGGED: usize = 100;

pub struct RelayStats {
    pub status: Status,
    consumer: String,
    counts: Mutex<Counts>,
}

/// Message counts by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RelayTotals {
    pub passed: u64,
    pub denied: u64,
    pub unreadable: u64,
    pub undeliverable: u64,
    pub pass_through: u64,
}

#[derive(Default)]
struct Counts {
    totals: RelayTotals,
    selectors: Vec<SelectorCounts>,
    conditions: Vec<(String, u64)>,
    /// For each condition, the number of messages so far, until one has the condition's field.
    condition_misses: Vec<Option<u64>>,
    logged_reasons: BTreeSet<&'static str>,
    logged_rejections: BTreeSet<String>,
}

#[derive(Default)]
struct SelectorCounts {
    name: String,
    matches: u64,
    misses: u64,
    /// Misses since the last match, and the most that were ever followed by a match.
    gap: u64,
    longest_gap: u64,
    logged_malformed: bool,
}

impl SelectorCounts {
    /// Counts a message, and returns a warning if one is due.
    fn count(&mut self, result: Match) -> Option<String> {
        if result == Match::Found {
            self.matches += 1;
            self.longest_gap = self.longest_gap.max(std::mem::take(&mut self.gap));
            return None;
        }
        self.misses += 1;
        self.gap += 1;
        if result == Match::Malformed && !std::mem::replace(&mut self.logged_malformed, true) {
            return Some(format!(
                "warning: the selector `{}` cannot read a message ({UNREADABLE}). It needs plain \
                 text, or a string or integer in JSON. For Avro and Protobuf, put the identifier \
                 in the key or a header as plain text, and select it with `key` or `header:NAME`",
                self.name
            ));
        }
        // A rarely used field raises its own threshold.
        (self.gap == MIN_MISSES.max(4 * self.longest_gap)).then(|| self.unmatched())
    }

    fn unmatched(&self) -> String {
        format!(
            "warning: the selector `{}` matched none of the last {} messages. Check whether the \
             field is misspelled or was renamed: the relay cannot check or order by values that \
             it does not find",
            self.name, self.gap
        )
    }
}

impl RelayStats {
    pub fn new(
        route: &Route,
        extractor: &IdentifierExtractor,
        notify: impl Fn(&str) + Send + Sync + 'static,
    ) -> Self {
        let selectors = extractor.selector_names();
        let conditions = extractor.pass_through.iter();
        Self {
            status: Status::new(notify),
            consumer: route.name(),
            counts: Mutex::new(Counts {
                selectors: selectors
                    .map(|name| SelectorCounts { name, ..Default::default() })
                    .collect(),
                condition_misses: vec![Some(0); conditions.len()],
                conditions: conditions.map(|condition| (condition.to_string(), 0)).collect(),
                ..Counts::default()
            }),
        }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        ignore_poison(self.counts.lock())
    }

    /// Counts a message that has been published or discarded.
    pub fn count(&self, extracted: &Extracted, disposition: &Disposition) {
        let mut counts = self.counts();
        for (selector, result) in counts.selectors.iter_mut().zip(&extracted.matches) {
            // Deletes and heartbeats are expected to lack fields.
            if (extracted.bypass.is_none() || *result == Match::Found)
                && let Some(warning) = selector.count(*result)
            {
                self.status.notify(&warning);
            }
        }
        for (index, result) in extracted.conditions.iter().enumerate() {
            let misses = &mut counts.condition_misses[index];
            *misses = misses.filter(|_| result.is_none()).map(|count| count + 1);
            if *misses == Some(MIN_MISSES) {
                self.status.notify(&format!(
                    "warning: the condition `{}` selects a field that none of the first \
                     {MIN_MISSES} messages has; check its path unless the field is rare",
                    counts.conditions[index].0
                ));
            }
        }
        match *disposition {
            Disposition::Allowed(_) | Disposition::Bypassed(Bypass::Tombstone) => {
                counts.totals.passed += 1;
            }
            Disposition::Bypassed(Bypass::Condition(index)) => {
                counts.totals.pass_through += 1;
                counts.conditions[index].1 += 1;
            }
            Disposition::Denied(_) => counts.totals.denied += 1,
            Disposition::Undeliverable(_) => counts.totals.undeliverable += 1,
            Disposition::Unreadable(reason) => {
                counts.totals.unreadable += 1;
                if counts.logged_reasons.insert(reason) {
                    self.status.notify(&format!(
                        "an unreadable message was not forwarded: {reason}; if this happens \
                         often, check that the --person selector matches the message format"
                    ));
                }
            }
        }
    }

    /// Logs each distinct rejection by the broker once.
    pub fn log_rejection(&self, text: String) {
        let logged = &mut self.counts().logged_rejections;
        if logged.len() < MAX_REJECTIONS_LOGGED && !logged.contains(&text) {
            self.status.notify(&text);
            logged.insert(text);
        }
    }

    /// Reports the selectors that never matched, also if there were too few messages for a warning.
    pub fn log_unmatched(&self) {
        for selector in &self.counts().selectors {
            if selector.matches == 0 && selector.misses > 0 {
                self.status.notify(&selector.unmatched());
            }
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
            ("undeliverable", counts.totals.undeliverable),
            ("pass_through", counts.totals.pass_through),
        ];
        page.counters("messages", "Messages processed, by outcome", "outcome", &outcomes);
        let (matches, misses): (Vec<_>, Vec<_>) = counts
            .selectors
            .iter()
            .map(|selector| ((&selector.name, selector.matches), (&selector.name, selector.misses)))
            .unzip();
        page.counters(
            "selector_matches",
            "Messages in which the selector found a value",
            "selector",
            &matches,
        );
        page.counters(
            "selector_misses",
            "Checked messages in which the selector found no readable value",
            "selector",
            &misses,
        );
        page.counters(
            "pass_through",
            "Messages forwarded without a check because they match the condition",
            "condition",
            &counts.conditions,
        );
        let errors = &self.status.client_errors;
        page.counters(
            "offset_errors",
            "Times that Kafka no longer had the offset (`gap`) or rejected a commit (`commit`)",
            "kind",
            &[("gap", errors.gaps.load(Relaxed)), ("commit", errors.failed_commits.load(Relaxed))],
        );
        page.gauge(
            "held",
            "Whether the relay is stalled while waiting for the cluster or the message broker",
            self.status.is_stalled().into(),
        );
        page.gauges(
            "standby",
            "Whether the relay is healthy and waiting to take over from another relay",
            "consumer",
            [(self.consumer.clone(), self.status.is_standby().into())],
        );
        if let Some(lag) = self.status.lag() {
            page.gauge(
                "lag_messages",
                "Messages waiting for this relay; absent on standby or if the broker is unreachable",
                u32::try_from(lag).unwrap_or(u32::MAX).into(),
            );
        }
        page
    }
}
