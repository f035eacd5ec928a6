//! Anomaly detection in the reference model, which stores every occurrence and recounts on each
//! check.

use super::{Model, PastChange};
use crate::*;

/// The model's anomaly detection state.
#[derive(Default)]
pub(super) struct AnomalyTracker {
    pub(super) settings: AnomalySettings,
    /// Counted occurrences, as (kind, key, time in seconds).
    seen: Vec<(AnomalyKind, String, u64)>,
    /// Cooldowns during which occurrences are not counted, as (kind, key, end time in seconds).
    cooldowns: Vec<(AnomalyKind, String, u64)>,
    running: Vec<ImportSize>,
    /// Finished imports. A new import is compared with the latest one from the same namespace and
    /// principal.
    last: Vec<ImportSize>,
}

#[derive(Clone)]
struct ImportSize {
    id: RequestId,
    key: String,
    rows: u64,
    before: Option<u64>,
    at: u64,
    reported: bool,
}

impl AnomalyTracker {
    pub(super) fn new() -> Self {
        Self { settings: DEFAULT_ANOMALY_SETTINGS, ..Self::default() }
    }
}

impl Model {
    /// Counts one occurrence and returns whether the count within the window has reached the
    /// threshold.
    fn threshold(&mut self, kind: AnomalyKind, key: &str, window: u32, threshold: u32) -> bool {
        let (now, window) = (self.log_time / 1_000, u64::from(window));
        let same_key = |of: &(AnomalyKind, String, u64)| of.0 == kind && of.1 == key;
        let quiet = |of: &(AnomalyKind, String, u64)| same_key(of) && now < of.2;
        if threshold == 0 || self.anomalies.cooldowns.iter().any(quiet) {
            return false;
        }
        self.anomalies.seen.push((kind, key.to_owned(), now));
        let mut seen = self.anomalies.seen.iter().filter(|entry| same_key(entry));
        let recent = seen.by_ref().filter(|entry| entry.2 + window > now).count();
        let found = recent >= threshold as usize;
        if found {
            self.anomalies.seen.retain(|entry| !same_key(entry));
            self.anomalies.cooldowns.push((kind, key.to_owned(), now + window));
            self.revision += 1;
        }
        found
    }

    pub(super) fn configure_anomalies(
        &mut self,
        command: &Command,
        settings: AnomalySettings,
    ) -> CommandOutcome {
        let changed = self.anomalies.settings != settings;
        if changed {
            self.anomalies.settings = settings;
            self.revision += 1;
        }
        self.registered(changed.then_some(command.event_id), None)
    }

    /// Pairs each token with a flag. The flag is set if the request reverses that token's latest
    /// preference for at least one purpose, such as an opt-in after an opt-out.
    pub(super) fn reversals(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        opt_out: &[PurposeName],
        opt_in: &[PurposeName],
    ) -> Vec<(Token, bool)> {
        let opposite = |token: Token, purpose: &PurposeName, change: Change| {
            let here = |c: &&PastChange| !c.signalled && c.purpose == purpose.as_str();
            let last = self.changes_of(namespace, token).rfind(here);
            last.is_some_and(|last| last.change == change)
        };
        let each = tokens.iter().map(|subject| {
            let token = subject.token;
            let out = opt_out.iter().any(|p| opposite(token, p, Change::OptIn));
            let back = opt_in.iter().any(|p| opposite(token, p, Change::OptOut));
            (token, out || back)
        });
        each.collect()
    }

    pub(super) fn count_change(
        &mut self,
        principal: &Principal,
        namespace: &Namespace,
        tokens: &[(Token, bool)],
    ) {
        let settings = self.anomalies.settings;
        let window = settings.subject_window_s;
        let key = |token: &Token| format!("{namespace} {token}");
        let mut many = 0;
        let mut flapping = 0;
        for (token, reversed) in tokens {
            let (key, revision) = (key(token), self.revision);
            if *reversed
                && self.threshold(AnomalyKind::Flapping, &key, window, settings.subject_turns)
            {
                flapping = 1;
            }
            if self.threshold(AnomalyKind::ManyChanges, &key, window, settings.subject_changes) {
                many = 1;
            }
            // All tokens in a write belong to one subject, so each kind of anomaly produces at most
            // one event. Reset the revision here and add those events after the loop.
            self.revision = revision;
        }
        self.revision += flapping + many;
        let (window, reaches_threshold) = (settings.caller_window_s, settings.caller_changes);
        self.threshold(AnomalyKind::Burst, principal.as_str(), window, reaches_threshold);
    }

    pub(super) fn count_repeat(&mut self, (principal, mut body): (Principal, Body)) {
        let placeholder_id = fixtures::request_id(0, 0);
        match &mut body {
            Body::SetPreference(set) => set.request_id = placeholder_id,
            Body::ReportSignal(report) => report.request_id = placeholder_id,
            _ => {}
        }
        let key = format!("{principal} {body:?}");
        let (window, reaches_threshold) =
            (self.anomalies.settings.repeat_window_s, self.anomalies.settings.repeats);
        self.threshold(AnomalyKind::Repeated, &key, window, reaches_threshold);
    }

    fn exceeds_import_factor(&self, more: u64, fewer: u64) -> bool {
        let AnomalySettings { import_factor, import_rows, .. } = self.anomalies.settings;
        import_factor > 0
            && more >= u64::from(import_rows)
            && more >= fewer * u64::from(import_factor)
    }

    pub(super) fn measure_import(&mut self, command: &Command, chunk: &ImportChunk, rows: u64) {
        let key = format!("{} {}", chunk.namespace, command.principal);
        let mut known = self.anomalies.running.iter();
        let known = known.rfind(|import| import.id == chunk.import_id).cloned();
        if known.is_none() && self.level > 6 {
            // When a caller starts a new import, treat that caller's earlier imports as finished if
            // they have been idle for at least five seconds.
            self.end_imports_if(|import, now| import.key == key && import.at + 5_000 <= now);
        }
        let mut size = known.unwrap_or_else(|| {
            let last = self.anomalies.last.iter().rfind(|import| import.key == key);
            ImportSize {
                id: chunk.import_id,
                key,
                rows,
                before: last.and_then(|import| {
                    if import.id == chunk.import_id { import.before } else { Some(import.rows) }
                }),
                at: 0,
                reported: false,
            }
        });
        size.rows = size.rows.max(rows);
        size.at = self.log_time;
        if !size.reported
            && size.before.is_some_and(|before| self.exceeds_import_factor(size.rows, before))
        {
            size.reported = true;
            self.revision += 1;
        }
        self.anomalies.running.retain(|import| import.id != chunk.import_id);
        self.anomalies.running.push(size);
    }

    /// Ends imports that have received no rows for ten minutes.
    pub(super) fn end_imports(&mut self) {
        self.end_imports_if(|import, now| import.at + 600_000 <= now);
    }

    fn end_imports_if(&mut self, over: impl Fn(&ImportSize, u64) -> bool) {
        let is_over = over;
        let mut over: Vec<ImportSize> = self.anomalies.running.clone();
        over.retain(|import| is_over(import, self.log_time));
        over.sort_by_key(|import| import.id);
        for size in over {
            self.anomalies.running.retain(|import| import.id != size.id);
            if !size.reported
                && size.before.is_some_and(|before| self.exceeds_import_factor(before, size.rows))
            {
                self.revision += 1;
            }
            self.anomalies.last.push(size);
        }
    }
}
