//! The second part of invariant I2: a delayed opt-in must not revoke a newer, acknowledged opt-out.
//!
//! An opt-in dates from the start of its first attempt, even if that attempt failed or never
//! arrived. Any acknowledged opt-out that began later is the person's newer preference. This
//! includes opt-outs that were no-ops. An opt-in without a request ID dates from its arrival,
//! however long it then waits for a quorum.
//!
//! The checker considers only cases in which the opt-in was acknowledged and the opt-out was
//! definitely applied before it. Normally, the revisions show which write was applied first. A
//! no-op opt-out has no revision of its own, so its order is inferred from a read between the two
//! writes.
//!
//! Nodes use timestamps to decide which preference is newer, so the checker ignores opt-outs that
//! overlap a clock fault.

use std::collections::BTreeMap;

use super::fold::Fold;
use super::history::{Call, Change, Fault, History, Key, Outcome, Revision, Tick};
use super::requests::{Request, requests};
use super::verdict::Findings;

/// Adds a violation to `findings` for each opt-in that revokes a newer opt-out.
pub fn check(history: &History, findings: &mut Findings) {
    let requests = requests(history);
    let mut created: BTreeMap<&str, Tick> = BTreeMap::new();
    // Maps each revision to the start tick of the most recent read that was served at that
    // revision.
    let mut newest: BTreeMap<Revision, Tick> = BTreeMap::new();
    for operation in &history.operations {
        let begun = operation.begun;
        if let Call::Set { request_id, .. } = &operation.call {
            let first = created.entry(request_id).or_insert(begun);
            *first = begun.min(*first);
        } else if let Outcome::Decided { revision, .. } | Outcome::Preferences { revision, .. } =
            operation.outcome
        {
            let last = newest.entry(revision).or_insert(begun);
            *last = begun.max(*last);
        }
    }
    let mut opt_outs: BTreeMap<&Key, Vec<&Request<'_>>> = BTreeMap::new();
    let mut opt_ins: BTreeMap<Revision, &Request<'_>> = BTreeMap::new();
    for request in &requests {
        if let Some(own) = request.own() {
            opt_ins.insert(own, request);
        }
        if request.done.is_none() || !clocks_were_correct(history, request) {
            continue;
        }
        let out = request.changes.iter();
        for (key, _) in out.filter(|(_, change)| **change == Change::OptOut) {
            opt_outs.entry(key).or_default().push(request);
        }
    }
    let mut fold = Fold::default();
    let mut newest = newest.into_iter().peekable();
    let mut not_yet = 0;
    for entry in history.journal() {
        while let Some((_, begun)) = newest.next_if(|(revision, _)| *revision < entry.revision) {
            not_yet = begun.max(not_yet);
        }
        let was_before = |out: &Request<'_>| match out.own() {
            Some(own) => own < entry.revision,
            None => out.ended < Some(not_yet),
        };
        let opt_in_changes = entry.changes.iter();
        let opt_in_changes = opt_in_changes.filter(|(_, change)| **change == Change::OptIn);
        if let Some(request) = opt_ins.get(&entry.revision) {
            let created = history.arrivals.get(request.id).copied().unwrap_or(created[request.id]);
            let revoked = opt_in_changes.flat_map(|(key, _)| {
                let (namespace, token) = key.subject();
                fold.denying(namespace, token, &key.purpose)
            });
            for key in revoked {
                let of_key = opt_outs.get(&key).map_or(&[][..], Vec::as_slice);
                let mut of_key = of_key.iter();
                if let Some(out) = of_key.find(|out| out.begun > created && was_before(out)) {
                    let message = format!(
                        "an opt-in revoked the opt-out of {}, which began after the opt-in was \
                         created",
                        key.purpose
                    );
                    let both = out.attempts.iter().chain(&request.attempts);
                    findings.violation(message, both);
                }
            }
        }
        fold.apply(entry);
    }
}

/// Returns whether `request` ran entirely outside of clock faults.
fn clocks_were_correct(history: &History, request: &Request<'_>) -> bool {
    let overlaps = |fault: &Fault| {
        let begun = Some(fault.from) < request.ended;
        begun && fault.until.is_none_or(|until| until > request.begun)
    };
    let mut clocks = history.faults.iter().filter(|fault| fault.kind == "clock");
    !clocks.any(overlaps)
}
