//! Types for compliance monitoring: the processing reports that services submit, the evaluation of
//! those reports, and the violations that nodes record in the Raft log.

use super::ids::{EventId, Millis, Revision};
use super::names::{Namespace, Principal, PurposeName, ServiceName};
use super::rejection::Rejection;
use super::token::SubjectToken;
use super::validate::fits;
use crate::limits;

/// The rule that a reported processing activity violated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ViolationKind {
    AfterOptOut = 1,
    StaleStamp = 2,
    ExpiredOverride = 3,
    FalseProof = 4,
    NoCheck = 5,
    BelowFloor = 6,
}

impl ViolationKind {
    /// All kinds, in the order used to index per-kind counters.
    pub const ALL: [Self; 6] = [
        Self::AfterOptOut,
        Self::StaleStamp,
        Self::ExpiredOverride,
        Self::FalseProof,
        Self::NoCheck,
        Self::BelowFloor,
    ];

    /// Returns the weight of this kind of violation in a service's compliance score. A violation
    /// with a weight of 100 counts as one noncompliant report, and a violation with a weight of 25
    /// counts as a quarter of a noncompliant report.
    pub fn weight(self) -> u64 {
        match self {
            Self::AfterOptOut | Self::StaleStamp | Self::ExpiredOverride | Self::FalseProof => 100,
            Self::NoCheck => 25,
            Self::BelowFloor => 10,
        }
    }

    /// Returns the index of this kind in [`ViolationKind::ALL`].
    pub(super) fn index(self) -> usize {
        self as usize - 1
    }
}

/// The result of verifying the decision ID or stamp that a service submitted with a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    None,
    /// The decision ID or stamp does not prove an ALLOW decision for the reported processing.
    Invalid,
    /// The stamp's signing key is no longer known, so the stamp cannot be verified.
    UnknownKey,
    /// A valid decision ID issued to this service.
    Decided(DecisionPoint),
    Stamped(DecisionPoint),
}

/// The revision and time at which an ALLOW decision was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecisionPoint {
    /// The last revision that the decision reflects.
    pub revision: Revision,
    /// The time of the decision. Stamps have one-second resolution, so for a stamp this is rounded
    /// up to the end of the second.
    pub at: Millis,
}

/// A service's report that it processed a person's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessingReport {
    pub namespace: Namespace,
    /// The subject: 1 to 16 distinct tokens.
    pub tokens: Vec<SubjectToken>,
    pub purpose: PurposeName,
    pub service: ServiceName,
    /// Whether the reporting principal is authorized to act on behalf of `service`. If it is not,
    /// the report is evaluated as if the service had no overrides.
    pub acts_for_service: bool,
    /// The schema version that the service was built against, or 0 if unknown.
    pub schema_version: u32,
    /// The time of processing, according to the service's clock.
    pub at: Millis,
    pub proof: Proof,
}

/// The result of evaluating a processing report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReportVerdict {
    Compliant,
    Violation {
        kind: ViolationKind,
        /// The opt-out that was violated, if any.
        opt_out: Option<EventId>,
    },
    /// The subject's preferences have changed since the processing, so the report must be evaluated
    /// against the subject's history.
    NeedsHistory,
    /// No violation was found, but the proof could not be verified ([`Proof::UnknownKey`]).
    UnknownKey,
}

/// A command that records the violations that a node has found since it last sent this command.
/// Duplicate commands are ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportViolations {
    pub node_id: u64,
    /// A random ID that changes each time the node restarts.
    pub start: u64,
    /// The sequence number of this command since the node started, beginning at 1.
    pub number: u64,
    /// The number of processing reports evaluated for each service, including compliant reports. At
    /// most 256 entries.
    pub judged: Vec<(ServiceName, u64)>,
    /// Up to 64 groups of violations. Each group becomes one event.
    pub found: Vec<Violations>,
}

/// A group of violations with the same service, purpose and kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violations {
    pub namespace: Namespace,
    pub service: ServiceName,
    pub purpose: PurposeName,
    pub kind: ViolationKind,
    pub count: u64,
    /// The time of the first violation, according to the service's clock.
    pub first_at: Millis,
    /// The time of the last violation, according to the service's clock.
    pub last_at: Millis,
    /// The affected subjects: 1 to 64 distinct identifiers. Before feature level 7, this contains
    /// only a sample of 1 to 4 identifiers.
    pub samples: Vec<Sample>,
    pub reported_by: Principal,
}

/// A single violation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    /// The token of one of the identifiers in the report.
    pub token: SubjectToken,
    /// The time of processing, according to the service's clock.
    pub at: Millis,
    /// The opt-out that was violated, if any.
    pub opt_out: Option<EventId>,
}

impl Violations {
    /// Merges `more` into this group. Both groups must have the same service, purpose and kind.
    ///
    /// Returns `None` after a successful merge. If keeping every subject would exceed the limit for
    /// one event, nothing is merged and `more` is returned.
    pub fn merge(&mut self, more: Self) -> Option<Self> {
        let known = self.samples.len();
        let new = more.samples.iter();
        let new =
            new.filter(|sample| !self.samples.iter().any(|known| known.token == sample.token));
        let new: Vec<Sample> = new.cloned().collect();
        if known + new.len() > limits::VIOLATION_SAMPLES {
            return Some(more);
        }
        self.samples.extend(new);
        self.count = self.count.saturating_add(more.count);
        self.first_at = self.first_at.min(more.first_at);
        self.last_at = self.last_at.max(more.last_at);
        None
    }
}

impl ReportViolations {
    /// Returns whether this report fits the limits that applied before feature level 7.
    pub(super) fn fits_legacy_limits(&self) -> bool {
        let within_limits = |group: &Violations| {
            group.samples.len() <= limits::LEGACY_VIOLATION_SAMPLES
                && group.count >= group.samples.len() as u64
        };
        self.found.iter().all(within_limits)
    }

    pub(super) fn validate(&self) -> Result<(), Rejection> {
        let valid = |group: &Violations| {
            !group.service.is_none()
                && !group.purpose.is_root()
                && group.count >= group.samples.len().div_ceil(limits::MAX_IDENTIFIERS) as u64
                && (1..=limits::VIOLATION_SAMPLES).contains(&group.samples.len())
                && group.first_at <= group.last_at
                && group.last_at <= Millis::MAX
        };
        let samples: usize = self.found.iter().map(|group| group.samples.len()).sum();
        let within_limits = samples <= limits::MAX_VIOLATION_SAMPLES_PER_REPORT
            && self.judged.len() <= limits::MAX_MONITORED_SERVICES
            && self.found.len() <= limits::MAX_VIOLATIONS_PER_REPORT
            && self.found.iter().all(valid);
        fits(within_limits)
    }
}

/// Report and violation counts for one service over a time window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReportCounts {
    /// The number of reports evaluated, including compliant ones.
    pub evaluated: u64,
    /// Violation counts by kind, in the order of [`ViolationKind::ALL`].
    pub violations: [u64; 6],
}

impl ReportCounts {
    pub fn add(&mut self, other: &Self) {
        self.evaluated = self.evaluated.saturating_add(other.evaluated);
        for (count, more) in self.violations.iter_mut().zip(other.violations) {
            *count = count.saturating_add(more);
        }
    }

    /// Returns the compliance score in basis points, or `None` if there are no reports.
    ///
    /// A service without violations scores 10,000. Each violation subtracts its weight divided by
    /// the total number of reports.
    pub fn score(&self) -> Option<u64> {
        let weighted = ViolationKind::ALL.iter().zip(self.violations);
        let weighted = weighted
            .fold(0_u128, |sum, (kind, count)| sum + u128::from(kind.weight()) * u128::from(count));
        let total = u128::from(self.evaluated.max(self.violations.iter().sum()));
        if total == 0 {
            return None;
        }
        // Round the penalty up, so that one violation among millions of reports still lowers the
        // score.
        let penalty = (weighted * 100).div_ceil(total).min(10_000);
        Some(10_000 - u64::try_from(penalty).unwrap_or(10_000))
    }
}

/// The counts from which a service's score is computed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Score {
    pub service: ServiceName,
    /// Counts for the current window, which ends now.
    pub tally: ReportCounts,
    /// Counts for the preceding window of the same length.
    pub before: ReportCounts,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn score_subtracts_weighted_violations() {
        let score = |judged, found| ReportCounts { evaluated: judged, violations: found }.score();
        assert_eq!(score(0, [0; 6]), None);
        assert_eq!(score(10, [0; 6]), Some(10_000));
        assert_eq!(score(10, [1, 0, 0, 0, 0, 0]), Some(9_000));
        assert_eq!(score(10, [0, 0, 0, 0, 4, 0]), Some(9_000));
        assert_eq!(score(10, [0, 0, 0, 0, 0, 10]), Some(9_000));
        assert_eq!(score(10, [5, 5, 0, 0, 0, 0]), Some(0));
        // Violations can be committed before the number of evaluated reports is updated, so the
        // score must handle a count of 0.
        assert_eq!(score(0, [1, 0, 0, 0, 1, 0]), Some(3_750));
        assert_eq!(score(1_000_000_000, [1, 0, 0, 0, 0, 0]), Some(9_999));
        assert_eq!(score(u64::MAX, [u64::MAX, 0, 0, 0, 0, 0]), Some(0));
    }

    #[test]
    fn kind_index_matches_position_in_all() {
        for (index, kind) in ViolationKind::ALL.into_iter().enumerate() {
            assert_eq!(kind.index(), index);
        }
    }
}
