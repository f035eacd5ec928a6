//! Anomaly kinds, findings and detection thresholds.

use super::ids::RequestId;
use super::rejection::Rejection;
use super::token::SubjectToken;
pub use refrain_proto::v1::AnomalySettings;

/// The kind of unusual activity that was detected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum AnomalyKind {
    Flapping = 1,
    ManyChanges = 2,
    Burst = 3,
    Repeated = 4,
    ImportSize = 5,
    SharedIdentifier = 6,
}

impl AnomalyKind {
    /// All kinds, in the order used to index per-kind counters.
    pub const ALL: [Self; 6] = [
        Self::Flapping,
        Self::ManyChanges,
        Self::Burst,
        Self::Repeated,
        Self::ImportSize,
        Self::SharedIdentifier,
    ];

    /// Returns the index of this kind in [`AnomalyKind::ALL`].
    pub(super) fn index(self) -> usize {
        self as usize - 1
    }
}

/// The payload of an anomaly event. See [`v1::Anomaly`](refrain_proto::v1::Anomaly) for the meaning
/// of the numeric fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Anomaly {
    pub kind: AnomalyKind,
    /// One of the subject's tokens, or `None` if the anomaly does not concern a subject.
    pub subject: Option<SubjectToken>,
    pub count: u64,
    pub expected: u64,
    pub window_s: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigureAnomalies {
    pub request_id: RequestId,
    pub settings: AnomalySettings,
}

/// Maximum length of a detection window, in seconds.
const MAX_WINDOW_S: u32 = 3_600;

/// Maximum value of a count threshold.
const MAX_COUNT: u32 = 1_000_000;

/// The anomaly thresholds that a new cluster starts with.
pub const DEFAULT_ANOMALY_SETTINGS: AnomalySettings = AnomalySettings {
    subject_window_s: 600,
    subject_changes: 20,
    subject_turns: 6,
    caller_window_s: 60,
    caller_changes: 6_000,
    repeat_window_s: 600,
    repeats: 20,
    import_factor: 10,
    import_rows: 1_000,
};

impl ConfigureAnomalies {
    pub(super) fn validate(&self) -> Result<(), Rejection> {
        let settings = &self.settings;
        let windows = [
            ("subject_window_s", settings.subject_window_s),
            ("caller_window_s", settings.caller_window_s),
            ("repeat_window_s", settings.repeat_window_s),
        ];
        let counts = [
            ("subject_changes", settings.subject_changes),
            ("subject_turns", settings.subject_turns),
            ("caller_changes", settings.caller_changes),
            ("repeats", settings.repeats),
            ("import_factor", settings.import_factor),
        ];
        let invalid = |field, bounds| Err(Rejection::ThresholdInvalid { what: field, bounds });
        for (field, seconds) in windows {
            if !(1..=MAX_WINDOW_S).contains(&seconds) {
                return invalid(field, "between 1 and 3,600 seconds");
            }
        }
        for (field, count) in counts {
            if count == 1 || count > MAX_COUNT {
                return invalid(
                    field,
                    "between 2 and 1,000,000, or 0 to disable detection of this \
                    anomaly",
                );
            }
        }
        if !(1..=MAX_COUNT).contains(&settings.import_rows) {
            return invalid("import_rows", "between 1 and 1,000,000");
        }
        Ok(())
    }
}
