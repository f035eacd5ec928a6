//! I8: all nodes have the same state hash and journal root at the same revision, including after
//! installing a snapshot.
//!
//! This is Raft's state machine safety property (Ongaro and Ousterhout, "In Search of an
//! Understandable Consensus Algorithm", USENIX ATC 2014, figure 3). Like TigerBeetle's simulator
//! (`src/testing/cluster/state_checker.zig`), the checker compares a checksum of the whole state at
//! each revision that two replicas report.

use std::collections::BTreeMap;

use super::history::{Entry, History, Node, Revision};
use super::verdict::Findings;

/// Checks I8.
pub fn check(history: &History) -> Findings {
    let mut findings = Findings::default();
    let mut known: BTreeMap<(Revision, &str), (&str, Node)> = BTreeMap::new();
    for state in &history.states {
        let reported = [("state hash", &state.hash), ("journal root", &state.root)];
        for (label, value) in reported {
            let Some(value) = value else { continue };
            let at = (state.revision, label);
            let (first, node) = *known.entry(at).or_insert((value, state.node));
            if first != value {
                findings.violation(
                    format!("two different {label}es at revision {}", state.revision)
                        .replace("rootes", "roots"),
                    [format!("node {node}: {first}"), format!("node {}: {value}", state.node)],
                );
            }
        }
    }
    let mut entries: BTreeMap<Revision, (&Entry, Node)> = BTreeMap::new();
    for journal in &history.journals {
        let differs = journal.entries.iter().find_map(|entry| {
            let first = (entry, journal.node);
            let (other, node) = *entries.entry(entry.revision).or_insert(first);
            (!entry.agrees(other)).then(|| {
                let here = format!("node {}: {entry}", journal.node);
                (entry.revision, [format!("node {node}: {other}"), here])
            })
        });
        // Report only the first difference, because the later events will differ too.
        if let Some((revision, excerpt)) = differs {
            findings.violation(format!("two different events at revision {revision}"), excerpt);
        }
    }
    findings
}
