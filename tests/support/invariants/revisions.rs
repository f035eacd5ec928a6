//! Invariant I4: revisions respect real time. The revision in a response must be at least as high
//! as every revision that was acknowledged before the request began. The response must also match
//! the result of replaying the journal up to the response's revision.
//!
//! Real-time order is defined as in Herlihy and Wing, "Linearizability" (TOPLAS 1990), but applies
//! across all keys, as in strict serializability. The replay is modeled on etcd's robustness tests
//! (`tests/robustness/validate` in etcd), which check responses against the persisted events.

use super::fold::Fold;
use super::history::{Call, History, Operation, Outcome, Revision};
use super::requests::{Request, requests};
use super::revision_index::RevisionIndex;
use super::verdict::Findings;

/// The request or read that observed a revision.
#[derive(Clone, Copy)]
enum Source {
    Request(usize),
    Read(usize),
}

/// Checks I4.
pub fn check(history: &History) -> Findings {
    let mut findings = Findings::default();
    let requests = requests(history);
    real_time(history, &requests, &mut findings);
    replay(history, &mut findings);
    findings
}

fn real_time(history: &History, requests: &[Request<'_>], findings: &mut Findings) {
    let written = requests.iter().enumerate().filter_map(|(at, request)| {
        let (revision, ..) = request.done?;
        Some((request.ended?, revision, Source::Request(at)))
    });
    let reads = || {
        let reads = history.operations.iter().enumerate();
        reads.filter(|(_, operation)| !matches!(operation.call, Call::Set { .. }))
    };
    let read = reads().filter_map(|(at, operation)| {
        let revision = operation.outcome.revision()?;
        Some((operation.ended?, revision, Source::Read(at)))
    });
    let known = RevisionIndex::new(written.chain(read));
    let describe = |source| match source {
        Source::Request(at) => lines(&requests[at].attempts),
        Source::Read(at) => lines(&[&history.operations[at]]),
    };

    for request in requests {
        // Skip no-op writes, which report the revision of an older event.
        let Some(revision) = request.own() else {
            continue;
        };
        if let Some((before, source)) = known.before(request.begun)
            && before >= revision
        {
            let message = format!(
                "a write was assigned revision {revision} after revision {before} was observed"
            );
            let own = lines(&request.attempts);
            findings.violation(message, describe(source).into_iter().chain(own));
        }
    }
    for (_, operation) in reads() {
        if let Some(revision) = operation.outcome.revision()
            && let Some((before, source)) = known.before(operation.begun)
            && before > revision
        {
            let message = format!(
                "a read was served at revision {revision} after revision {before} was observed"
            );
            let own = lines(&[operation]);
            findings.violation(message, describe(source).into_iter().chain(own));
        }
    }
}

fn lines(operations: &[&Operation]) -> Vec<String> {
    operations.iter().map(ToString::to_string).collect()
}

fn replay(history: &History, findings: &mut Findings) {
    let answered = history.operations.iter().filter_map(|operation| {
        let read = !matches!(operation.call, Call::Set { .. });
        let revision = operation.outcome.revision().filter(|_| read)?;
        Some((revision, operation))
    });
    let mut answered: Vec<(Revision, &Operation)> = answered.collect();
    answered.sort_by_key(|(revision, _)| *revision);

    let mut ahead = history.journal().iter().peekable();
    let mut fold = Fold::default();
    let mut reached = 0;
    for (revision, operation) in answered {
        while let Some(entry) = ahead.next_if(|entry| entry.revision <= revision) {
            fold.apply(entry);
            reached = entry.revision;
        }
        if reached < revision {
            findings.violation(
                format!(
                    "a read was served at revision {revision}, but the longest journal ends at \
                     {reached}"
                ),
                [operation],
            );
        } else if let Some(other) = differs(history, &fold, operation) {
            findings.violation(
                format!("a replay to revision {revision} gives a different result: {other}"),
                [operation],
            );
        }
    }
}

/// Returns the expected response if it differs from the actual one.
fn differs(history: &History, fold: &Fold, operation: &Operation) -> Option<String> {
    match (&operation.call, &operation.outcome) {
        (Call::Check { namespace, tokens, purpose }, Outcome::Decided { allow, .. }) => {
            let Some(rule) = history.rules.get(purpose) else {
                return Some(format!("{purpose} is not registered"));
            };
            let expected = fold.allows(namespace, tokens, purpose, *rule);
            (expected != *allow).then(|| if expected { "ALLOW" } else { "DENY" }.to_owned())
        }
        (Call::Preferences { namespace, tokens }, Outcome::Preferences { records, revision }) => {
            let expected = fold.records_for(namespace, tokens);
            (expected != *records).then(|| {
                let records = expected;
                let revision = *revision;
                Outcome::Preferences { records, revision }.to_string()
            })
        }
        _ => Some("the response type does not match the request".to_owned()),
    }
}
