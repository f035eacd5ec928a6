//! Invariant I7: each `request_id` takes effect at most once, regardless of which node receives it,
//! and even across failovers, snapshots and restarts. In addition, every effect must be caused by a
//! request.
//!
//! These are the exactly-once semantics of Lee et al., "Implementing Linearizability at Large Scale
//! and Low Latency" (RIFL, SOSP 2015): all retries of a request form one operation and return the
//! same result. The checker attributes events to requests much as Elle attributes a version to the
//! only write that could have produced it (Kingsbury and Alvaro, "Elle: Inferring Isolation
//! Anomalies from Experimental Observations", VLDB 2020).

use std::collections::BTreeMap;

use super::history::{Call, Changes, Entry, History, Outcome};
use super::requests::{Request, origins};
use super::verdict::Findings;

/// Checks I7.
pub fn check(history: &History) -> Findings {
    let mut findings = Findings::default();
    let origins = origins(history);
    let mut owners: BTreeMap<&str, &Request<'_>> = BTreeMap::new();
    let mut contents: BTreeMap<&str, &Changes> = BTreeMap::new();
    for request in &origins.requests {
        let results = request.attempts.iter().filter(|attempt| done(&attempt.outcome));
        let results: Vec<_> = results.collect();
        if let Some(other) = results.iter().find(|result| result.outcome != results[0].outcome) {
            let id = request.id;
            let message = format!("request {id} was acknowledged with two results");
            findings.violation(message, [results[0], other]);
        }
        if let Some((_, event_id, true)) = request.done
            && let Some(other) = owners.insert(event_id, request)
        {
            let both = other.attempts.iter().chain(&request.attempts);
            findings.violation(format!("two requests claim event {event_id}"), both);
        }
        if request.done.is_some()
            && let Some(other) = contents.insert(request.id, request.changes)
            && other != request.changes
        {
            let message = format!(
                "request {} was acknowledged for two different sets of changes",
                request.id
            );
            findings.violation(message, &request.attempts);
        }
    }
    for orphan in &origins.orphans {
        findings.violation(
            format!(
                "event {} cannot be attributed to a request: {}",
                orphan.event_id,
                orphan_reason(history, orphan)
            ),
            [orphan.to_string()].into_iter().chain(suspects(history, orphan)),
        );
    }
    findings
}

fn done(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Done { .. })
}

/// Returns the calls that requested the same changes as `orphan`.
fn suspects(history: &History, orphan: &Entry) -> Vec<String> {
    let matching = history.operations.iter().filter(|operation| {
        matches!(&operation.call, Call::Set { request_id, changes } if *changes == orphan.changes
            && orphan.request_id.as_ref().is_none_or(|id| id == request_id))
    });
    matching.map(ToString::to_string).collect()
}

fn orphan_reason(history: &History, orphan: &Entry) -> &'static str {
    if suspects(history, orphan).is_empty() {
        "no client requested these changes"
    } else {
        "every matching request produced another event, definitely failed, or began after the \
         event was observed"
    }
}
