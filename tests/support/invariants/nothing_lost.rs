//! I3: every acknowledged write appears exactly once in every node's journal, even after the whole
//! cluster loses power.
//!
//! This corresponds to the lost and duplicated elements reported by Jepsen's `set` and
//! `total-queue` checkers (<https://jepsen-io.github.io/jepsen/jepsen.checker.html>).

use std::collections::BTreeMap;

use super::history::{Change, Entry, History, Journal, Key, Revision};
use super::requests::{Request, requests};
use super::verdict::Findings;

/// Checks I3.
pub fn check(history: &History) -> Findings {
    let mut findings = Findings::default();
    let requests = requests(history);
    let acknowledged = || requests.iter().filter(|request| request.done.is_some());
    if history.journals.is_empty() && acknowledged().next().is_some() {
        findings.violation("writes were acknowledged, but no journal was read", [""; 0]);
    }
    for journal in &history.journals {
        check_consecutive(journal, &mut findings);
        let mut by_id: BTreeMap<&str, Vec<&Entry>> = BTreeMap::new();
        let mut by_key: BTreeMap<&Key, Vec<(Revision, Change)>> = BTreeMap::new();
        for entry in &journal.entries {
            by_id.entry(&entry.event_id).or_default().push(entry);
            for (key, change) in &entry.changes {
                let of_key = by_key.entry(key).or_default();
                of_key.push((entry.revision, *change));
            }
        }
        for (id, entries) in &by_id {
            if entries.len() > 1 {
                let message =
                    format!("node {}: event {id} appears {} times", journal.node, entries.len());
                findings.violation(message, entries);
            }
        }
        for request in acknowledged() {
            if let Some(reason) = missing(request, &by_id, &by_key) {
                let message = format!("node {}: {reason}", journal.node);
                findings.violation(message, &request.attempts);
            }
        }
    }
    findings
}

/// Checks that a journal's revisions are consecutive, starting at 1.
fn check_consecutive(journal: &Journal, findings: &mut Findings) {
    for (expected, entry) in (1..).zip(&journal.entries) {
        if entry.revision != expected {
            let message = format!(
                "node {}: the event at position {expected} has a different revision",
                journal.node
            );
            findings.violation(message, [entry]);
            return;
        }
    }
}

/// Returns an error message if the journal has no event for an acknowledged write, or if the event
/// does not match the write.
fn missing(
    request: &Request<'_>,
    by_id: &BTreeMap<&str, Vec<&Entry>>,
    by_key: &BTreeMap<&Key, Vec<(Revision, Change)>>,
) -> Option<String> {
    let (revision, event_id, changed) = request.done?;
    let Some(entry) = by_id.get(event_id).and_then(|entries| entries.first()) else {
        return Some(format!("acknowledged event {event_id} is missing"));
    };
    if entry.revision != revision {
        let actual = entry.revision;
        return Some(format!("acknowledged event {event_id} moved to revision {actual}"));
    }
    if changed {
        let own = entry.changes == *request.changes;
        return (!own).then(|| {
            format!("acknowledged event {event_id} has different changes than its request")
        });
    }
    // The write was a no-op, so every key must already have had the requested value at the reported
    // revision.
    request.changes.iter().find_map(|(key, change)| {
        let of_key = by_key.get(key).map_or(&[][..], Vec::as_slice);
        let count = of_key.partition_point(|(at, _)| *at <= revision);
        let recorded = of_key[..count].last().map(|(_, change)| *change);
        (recorded != Some(*change)).then(|| {
            format!(
                "a no-op write refers to event {event_id}, but {} did not have the requested value \
                 at that revision",
                key.purpose
            )
        })
    })
}
