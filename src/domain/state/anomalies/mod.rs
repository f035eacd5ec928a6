//! Anomaly detection.
//!
//! Detection runs while commands are applied, so each anomaly produces exactly one event for the
//! whole cluster. The counters are replicated, but are not part of the state hash.
//!
//! Snapshots include the counters, because nodes with different counts would produce different
//! events.

mod imports;
mod snapshot;
mod window_counter;

use std::collections::VecDeque;

use imports::ImportSizes;
use refrain_proto::persisted::RuleSection;
use window_counter::{Rule, Subject, WindowCounter};

use super::apply::Apply;
use super::hash::{RowTag, Sum};
use super::registry::NamespaceId;
use super::{State, push_bounded};
use crate::{
    anomaly::{
        Anomaly, AnomalyKind, AnomalySettings, ConfigureAnomalies, DEFAULT_ANOMALY_SETTINGS,
    },
    encoding::DecodeError,
    event::{Detail, Event, EventKind},
    feature::Feature,
    ids::{Millis, Revision},
    limits,
    names::{Namespace, Principal},
    outcome::Reply,
    token::SubjectToken,
};

/// The first ordinal passed to `EventId::derive` for anomaly events. It is far from the ordinals
/// used for import rows and ended overrides, so the derived IDs cannot collide.
const ORDINAL_BASE: u64 = 1 << 63;

/// Counters for anomaly detection, and an index of recent anomalies.
#[derive(Debug, Clone, Default)]
pub struct Anomalies {
    flips: WindowCounter<Subject>,
    changes: WindowCounter<Subject>,
    callers: WindowCounter<Principal>,
    repeats: WindowCounter<[u8; 16]>,
    /// Identifiers that joined two accounts, or that would have given a person too many
    /// identifiers.
    shared: WindowCounter<Subject>,
    imports: ImportSizes,
    /// Index of the most recent anomaly events, oldest first.
    found: VecDeque<AnomalyEntry>,
    /// All-time anomaly counts, in the order of [`AnomalyKind::ALL`].
    totals: [u64; 6],
}

/// An index entry for an anomaly event in the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnomalyEntry {
    pub revision: Revision,
    /// The affected namespace, or `None` for a cluster-wide anomaly.
    pub namespace: Option<Namespace>,
    pub kind: AnomalyKind,
    /// Time at which the anomaly was detected.
    pub received_at: Millis,
}

impl Anomalies {
    pub fn reset_counters(&mut self) {
        *self =
            Self { found: std::mem::take(&mut self.found), totals: self.totals, ..Self::default() };
    }

    /// Returns the total number of entries, which is used to detect an incomplete snapshot.
    pub fn count(&self) -> u64 {
        let counted =
            self.flips.len() + self.changes.len() + self.callers.len() + self.repeats.len();
        let counted = counted + self.shared.len();
        (counted + self.imports.len() + self.found.len()) as u64
    }
}

impl State {
    /// Returns the thresholds for anomaly detection.
    pub fn anomaly_settings(&self) -> AnomalySettings {
        self.anomaly_settings.unwrap_or(DEFAULT_ANOMALY_SETTINGS)
    }

    /// Returns the index entries of up to `ANOMALIES_LISTED` recent anomaly events, newest first.
    pub fn anomalies(&self) -> impl Iterator<Item = &AnomalyEntry> {
        self.anomalies.found.iter().rev()
    }

    /// Returns the all-time number of anomalies of each kind, in the order of [`AnomalyKind::ALL`].
    pub fn anomaly_counts(&self) -> [u64; 6] {
        self.anomalies.totals
    }

    pub fn fold_anomaly(&mut self, event: &Event, anomaly: &Anomaly) {
        let found = AnomalyEntry {
            revision: event.revision,
            namespace: event.namespace.clone(),
            kind: anomaly.kind,
            received_at: event.received_at,
        };
        push_bounded(&mut self.anomalies.found, found, limits::ANOMALIES_LISTED);
        let total = &mut self.anomalies.totals[anomaly.kind.index()];
        *total = total.saturating_add(1);
    }

    pub fn hash_anomaly_settings(&self, sum: &mut Sum) {
        if let Some(settings) = &self.anomaly_settings {
            sum.add_stored::<AnomalySettings>(RowTag::AnomalySettings, settings);
        }
    }

    pub fn anomaly_settings_section(&self) -> Option<RuleSection> {
        self.anomaly_settings.map(|settings| RuleSection {
            anomaly_settings: Some(settings),
            ..RuleSection::default()
        })
    }

    pub fn restore_anomaly_settings(
        &mut self,
        row: Option<AnomalySettings>,
    ) -> Result<(), DecodeError> {
        if row.is_some() && self.anomaly_settings.is_some() {
            return Err(DecodeError::Damaged("duplicate anomaly settings"));
        }
        self.anomaly_settings = self.anomaly_settings.or(row);
        Ok(())
    }
}

impl Apply<'_> {
    pub fn configure_anomalies(&mut self, configure: &ConfigureAnomalies) -> Reply {
        let changes = self.state.anomaly_settings() != configure.settings;
        let detail = Detail::AnomalySettings(configure.settings);
        self.record_and_reply(changes.then(|| self.event(EventKind::AnomalySettings, detail)))
    }

    /// Counts a preference change for both the subject and the principal, and reports an anomaly if
    /// a threshold is reached.
    ///
    /// Each token is paired with a flag that indicates whether the token's preference flipped
    /// between opt-out and opt-in.
    pub fn count_change(
        &mut self,
        namespace: &Namespace,
        namespace_id: NamespaceId,
        tokens: &[(SubjectToken, bool)],
    ) {
        let settings = self.state.anomaly_settings();
        let window_s = settings.subject_window_s;
        let flips_rule = self.counting_rule(window_s, settings.subject_turns);
        let changes_rule = self.counting_rule(window_s, settings.subject_changes);
        let caller_rule = self.counting_rule(settings.caller_window_s, settings.caller_changes);
        let tables = &mut self.state.anomalies;
        let mut flapping = None;
        let mut many = None;
        for (subject, flipped) in tokens {
            let key = (namespace_id, subject.token);
            if *flipped {
                let flips = tables.flips.count(&key, flips_rule);
                flapping = flapping.or(flips.map(|count| (subject, count)));
            }
            let changes = tables.changes.count(&key, changes_rule);
            many = many.or(changes.map(|count| (subject, count)));
        }
        let caller = &self.command.principal;
        let burst = tables.callers.count(caller, caller_rule);

        let subject_anomalies = [
            (AnomalyKind::Flapping, flapping, settings.subject_turns),
            (AnomalyKind::ManyChanges, many, settings.subject_changes),
        ];
        for (kind, found, expected) in subject_anomalies {
            if let Some((subject, count)) = found {
                let anomaly = Anomaly {
                    kind,
                    subject: Some(subject.clone()),
                    count,
                    expected: u64::from(expected),
                    window_s,
                };
                self.report(Some(namespace), caller, anomaly);
            }
        }
        if let Some(count) = burst {
            let anomaly = Anomaly {
                kind: AnomalyKind::Burst,
                subject: None,
                count,
                expected: u64::from(caller_rule.threshold),
                window_s: caller_rule.window_s,
            };
            // Report the anomaly as cluster-wide, because a principal does not belong to a
            // namespace.
            self.report(None, caller, anomaly);
        }
    }

    /// Reports an identifier that several people seem to share, at most once per detection window.
    /// `max` is the limit that it exceeded: of identifiers per person, or of accounts.
    pub fn count_shared(
        &mut self,
        namespace: &Namespace,
        namespace_id: NamespaceId,
        subject: &SubjectToken,
        max: usize,
    ) {
        let window_s = self.state.anomaly_settings().subject_window_s;
        let rule = self.counting_rule(window_s, 1);
        let key = (namespace_id, subject.token);
        let shared = &mut self.state.anomalies.shared;
        if shared.count(&key, rule).is_some() {
            let max = max as u64;
            let anomaly = Anomaly {
                kind: AnomalyKind::SharedIdentifier,
                subject: Some(subject.clone()),
                count: max + 1,
                expected: max,
                window_s,
            };
            self.report(Some(namespace), &self.command.principal, anomaly);
        }
    }

    /// Counts a request that changed nothing. Requests with the same content digest share one
    /// counter.
    pub fn count_repeat(
        &mut self,
        namespace: &Namespace,
        subject: Option<&SubjectToken>,
        digest: &[u8; 16],
    ) {
        let settings = self.state.anomaly_settings();
        let window_s = settings.repeat_window_s;
        let expected = settings.repeats;
        let rule = self.counting_rule(window_s, expected);
        let repeats = &mut self.state.anomalies.repeats;
        if let Some(count) = repeats.count(digest, rule) {
            let anomaly = Anomaly {
                kind: AnomalyKind::Repeated,
                subject: subject.cloned(),
                count,
                expected: u64::from(expected),
                window_s,
            };
            self.report(Some(namespace), &self.command.principal, anomaly);
        }
    }

    /// Records an anomaly event.
    fn report(&mut self, namespace: Option<&Namespace>, principal: &Principal, anomaly: Anomaly) {
        // Include the number of events so far, so that each anomaly in this command gets a
        // different event ID.
        let ordinal = ORDINAL_BASE | self.events.len() as u64;
        let event = Event {
            id: self.command.event_id.derive(ordinal),
            namespace: namespace.cloned(),
            principal: principal.clone(),
            ..self.event(EventKind::Anomaly, Detail::Anomaly(Box::new(anomaly)))
        };
        // This cannot fail: the event has the next revision, which is the only precondition for
        // applying an anomaly event.
        let _ = self.record(event);
    }

    fn counting_rule(&self, window_s: u32, threshold: u32) -> Rule {
        let uses_array = self.state.supports(Feature::FirstOccurrences);
        Rule { now: self.state.log_time.0 / 1_000, window_s, threshold, uses_array }
    }
}
