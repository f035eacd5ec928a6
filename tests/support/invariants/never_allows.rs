//! Invariant I2: no ALLOW after an acknowledged opt-out.
//!
//! Suppose that an opt-out was acknowledged at revision `r`, and a check that began later returns
//! ALLOW on any node or gate. This is valid only if a matching opt-in began before the check ended.
//! The opt-in must have either a revision above `r` or an unknown outcome.
//!
//! An opt-out applies to its purpose and all descendants. A matching opt-in is for the same
//! subject, and for the opted-out purpose, the checked purpose, or any purpose between them in the
//! tree.
//!
//! This checker is modeled on the workload invariants in FoundationDB's simulation (Zhou et al.,
//! "FoundationDB: A Distributed Unbundled Transactional Key Value Store", SIGMOD 2021, section 4).
//! I2 is the most important invariant. Its checker uses neither the journal nor a linearization, so
//! that a bug in either one cannot hide a violation.

use std::collections::{BTreeMap, BTreeSet};

use super::fold::path;
use super::history::{Call, Change, History, Key, Outcome, Revision, Rule, Tick};
use super::requests::requests;
use super::revision_index::RevisionIndex;
use super::stale_opt_in;
use super::verdict::Findings;

/// The tick, revision and request index of each write, by key.
type WritesByKey = BTreeMap<Key, Vec<(Tick, Revision, usize)>>;

/// Checks I2.
pub fn check(history: &History) -> Findings {
    let requests = requests(history);
    let mut opt_outs = WritesByKey::new();
    let mut opt_ins = WritesByKey::new();
    for (at, request) in requests.iter().enumerate() {
        for (key, change) in request.changes {
            match (change, request.done, request.ended) {
                (Change::OptOut, Some((revision, ..)), Some(ended)) => {
                    let of_key = opt_outs.entry(key.clone()).or_default();
                    of_key.push((ended, revision, at));
                }
                (Change::OptOut, ..) => {}
                (Change::OptIn, done, _) => {
                    // An opt-in with an unknown outcome may have any revision.
                    let revision = done.map_or(Revision::MAX, |(revision, ..)| revision);
                    let of_key = opt_ins.entry(key.clone()).or_default();
                    of_key.push((request.begun, revision, at));
                }
            }
        }
    }
    let index = |writes: WritesByKey| -> BTreeMap<Key, RevisionIndex<usize>> {
        let each = writes.into_iter();
        each.map(|(key, writes)| (key, RevisionIndex::new(writes))).collect()
    };
    let (opt_outs, opt_ins) = (index(opt_outs), index(opt_ins));

    let mut findings = Findings::default();
    for check in history.operations.iter().chain(&history.at_gates) {
        let (Call::Check { namespace, tokens, purpose }, Outcome::Decided { allow: true, .. }) =
            (&check.call, &check.outcome)
        else {
            continue;
        };
        if history.rules.get(purpose) == Some(&Rule::Essential) {
            continue;
        }
        for token in tokens {
            // A check of a parent purpose also covers its descendants.
            let descendants = opt_outs.keys().filter(|key| {
                key.subject() == (namespace, token)
                    && key.purpose != *purpose
                    && path(&key.purpose).contains(&purpose.as_str())
            });
            let descendants: BTreeSet<&str> = descendants.map(|key| key.purpose.as_str()).collect();
            for checked in descendants.into_iter().chain([purpose.as_str()]) {
                let mut opted_in = None;
                for step in path(checked).into_iter().rev() {
                    let key = Key::new(namespace, token, step);
                    let later = check.ended.unwrap_or(Tick::MAX);
                    let here = opt_ins.get(&key).and_then(|writes| writes.before(later));
                    opted_in = opted_in.max(here.map(|(revision, _)| revision));
                    let opted_out =
                        opt_outs.get(&key).and_then(|writes| writes.before(check.begun));
                    if let Some((revision, request_index)) = opted_out
                        && opted_in <= Some(revision)
                    {
                        let request = &requests[request_index];
                        let attempts = request.attempts.iter().map(ToString::to_string);
                        findings.violation(
                            format!(
                                "allowed {purpose} after the opt-out of {step} at revision \
                                 {revision}"
                            ),
                            attempts.chain([check.to_string()]),
                        );
                    }
                }
            }
        }
    }
    stale_opt_in::check(history, &mut findings);
    findings
}
