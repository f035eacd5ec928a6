//! Invariant I1: each key's history is linearizable, as verified by two independent checkers.
//!
//! Linearizability is a local property (Herlihy and Wing, "Linearizability: A Correctness Condition
//! for Concurrent Objects", TOPLAS 1990, theorem 1), so each subject's history can be checked
//! separately. However, subjects that appear in the same call are checked together. All purposes of
//! a subject are also checked together, because a preference for one purpose affects that purpose's
//! descendants.

pub mod by_revision;
mod model;
pub mod wing_gong_lowe;

use super::history::History;
use super::verdict::Findings;

/// Runs both checkers.
pub fn check(history: &History) -> Findings {
    let mut findings = by_revision::check(history);
    let searched = wing_gong_lowe::check(history, wing_gong_lowe::STEPS);
    // The report shows only the first few violations. Insert the second checker's violations right
    // after the first violation, so that both checkers appear in the report.
    let second = findings.violations.len().min(1);
    let violations = searched.violations;
    findings.violations.splice(second..second, violations);
    findings.gave_up.extend(searched.gave_up);
    findings
}
