//! Converts evaluated reports into the API response and the violation records to commit.

use std::collections::{BTreeMap, btree_map::Entry};

use refrain_domain::{
    Namespace, Principal, PurposeName, ReportVerdict, Sample, ServiceName, SubjectToken,
    ViolationKind, Violations,
};
use refrain_proto::v1::{FoundViolation, ItemError, RefusedReport, ReportProcessingResponse};

use super::evaluation::{EvaluatedReport, RejectedReports};
use crate::convert::responses;

pub fn build_response(
    evaluated: &[EvaluatedReport],
    mut rejected: RejectedReports,
) -> ReportProcessingResponse {
    let index = |position: usize| u32::try_from(position).unwrap_or(u32::MAX);
    let violations = evaluated.iter().filter_map(|(position, _, verdict)| match verdict {
        ReportVerdict::Violation { kind, opt_out } => Some(FoundViolation {
            index: index(*position),
            kind: (*kind).into(),
            opt_out_event_id: responses::event_id(*opt_out),
        }),
        ReportVerdict::Compliant | ReportVerdict::NeedsHistory | ReportVerdict::UnknownKey => None,
    });
    rejected.sort_by_key(|(position, _)| *position);
    ReportProcessingResponse {
        judged: index(evaluated.len()),
        violations: violations.collect(),
        refused: rejected
            .into_iter()
            .map(|(position, failure)| RefusedReport {
                index: index(position),
                error: Some(ItemError::from(failure)),
            })
            .collect(),
    }
}

/// Aggregates the violations in a batch by purpose and kind; see [`Violations::merge`].
pub fn aggregate_violations(
    namespace: &Namespace,
    service: &ServiceName,
    reported_by: &Principal,
    evaluated: &[EvaluatedReport],
) -> Vec<Violations> {
    let mut open: BTreeMap<(PurposeName, ViolationKind), Violations> = BTreeMap::new();
    let mut full = Vec::new();
    for (_, report, verdict) in evaluated {
        let ReportVerdict::Violation { kind, opt_out } = *verdict else {
            continue;
        };
        // With a sample for each identifier, an export finds the violation by any of them.
        let named = SubjectToken::identifiers(&report.tokens);
        let samples =
            named.map(|tokens| Sample { token: tokens[0].clone(), at: report.at, opt_out });
        let violation = Violations {
            namespace: namespace.clone(),
            service: service.clone(),
            purpose: report.purpose.clone(),
            kind,
            count: 1,
            first_at: report.at,
            last_at: report.at,
            samples: samples.collect(),
            reported_by: reported_by.clone(),
        };
        match open.entry((report.purpose.clone(), kind)) {
            Entry::Vacant(entry) => drop(entry.insert(violation)),
            Entry::Occupied(mut existing) => {
                let next = existing.get_mut().merge(violation);
                full.extend(next.map(|next| existing.insert(next)));
            }
        }
    }
    full.extend(open.into_values());
    full
}
