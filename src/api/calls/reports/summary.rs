//! What a batch of reports came to: the answer to the service, and the violations for the log.

use std::collections::{BTreeMap, btree_map::Entry};

use refrain_domain::{
    Judged, Namespace, Principal, PurposeName, Sample, ServiceName, SubjectToken, ViolationKind,
    Violations,
};
use refrain_proto::v1::{FoundViolation, ItemError, RefusedReport, ReportProcessingResponse};

use super::judging::{JudgedReport, RefusedReports};
use crate::convert::answers;

pub fn answer(judged: &[JudgedReport], mut refused: RefusedReports) -> ReportProcessingResponse {
    let index = |place: usize| u32::try_from(place).unwrap_or(u32::MAX);
    let violations = judged
        .iter()
        .filter_map(|(place, _, verdict)| match verdict {
            Judged::Violation { kind, opt_out } => Some(FoundViolation {
                index: index(*place),
                kind: (*kind).into(),
                opt_out_event_id: answers::event_id(*opt_out),
            }),
            Judged::Right | Judged::NeedsHistory | Judged::KeyForgotten => None,
        });
    refused.sort_by_key(|(place, _)| *place);
    ReportProcessingResponse {
        judged: index(judged.len()),
        violations: violations.collect(),
        refused: refused
            .into_iter()
            .map(|(place, failure)| RefusedReport {
                index: index(place),
                error: Some(ItemError::from(failure)),
            })
            .collect(),
    }
}

/// The violations of a batch, those of one purpose and kind together; see [`Violations::join`].
pub fn violations(
    namespace: &Namespace,
    service: &ServiceName,
    reported_by: &Principal,
    judged: &[JudgedReport],
    names_all: bool,
) -> Vec<Violations> {
    let mut open: BTreeMap<(PurposeName, ViolationKind), Violations> = BTreeMap::new();
    let mut full = Vec::new();
    for (_, report, verdict) in judged {
        let Judged::Violation { kind, opt_out } = *verdict else {
            continue;
        };
        // So that an export finds it by any of them.
        let named =
            SubjectToken::identifiers(&report.tokens).take(if names_all { usize::MAX } else { 1 });
        let samples = named.map(|tokens| Sample {
            token: tokens[0].clone(),
            at: report.at,
            opt_out,
        });
        let one = Violations {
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
            Entry::Vacant(place) => drop(place.insert(one)),
            Entry::Occupied(mut alike) => {
                let next = alike.get_mut().join(one, names_all);
                full.extend(next.map(|next| alike.insert(next)));
            }
        }
    }
    full.extend(open.into_values());
    full
}
