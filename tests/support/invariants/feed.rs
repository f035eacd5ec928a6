//! Invariant I5: a watch delivers exactly the journal events in its range, without gaps, duplicates
//! or uncommitted events. A resumed watch either continues without a gap or reports the earliest
//! available revision.
//!
//! These are etcd's watch guarantees (ordered, unique, reliable, atomic, resumable, bookmarkable:
//! <https://etcd.io/docs/v3.6/learning/api_guarantees/>). As in etcd's robustness tests, the
//! guarantees are checked against the persisted events.

use super::fold::path;
use super::history::{Entry, Filter, History, Revision, Watch, WatchItem};
use super::verdict::Findings;

/// Checks I5.
pub fn check(history: &History) -> Findings {
    let mut findings = Findings::default();
    for (at, watch) in history.watches.iter().enumerate() {
        if let Err((message, excerpt)) = check_watch(watch, history.journal()) {
            findings.violation(format!("watcher {at} {message}"), excerpt);
        }
    }
    findings
}

/// A violation message and the history lines that demonstrate it.
type Mismatch = (String, Vec<String>);

/// Compares the items that one watcher observed with the journal, and stops at the first mismatch.
fn check_watch(watch: &Watch, journal: &[Entry]) -> Result<(), Mismatch> {
    let last = journal.last().map_or(0, |entry| entry.revision);
    let wanted = |from: Revision, until: Revision| {
        let start = journal.partition_point(|entry| entry.revision < from);
        let range = journal[start..].iter();
        let range = range.take_while(move |entry| entry.revision <= until);
        range.filter(|entry| matches_filter(&watch.filter, entry))
    };
    // Checks a range of revisions that the watcher skipped. If any event in the range matches the
    // filter, the watcher missed it, and the first such event is reported.
    let gap = |from: Revision, until: Revision| match wanted(from, until).next() {
        Some(left_out) => Err((
            "missed an event".to_owned(),
            vec![left_out.to_string(), format!("but advanced to revision {until}")],
        )),
        None => Ok(()),
    };
    let wrong = |message: String| Err((message, Vec::new()));

    // `next` is the revision that the watcher should receive next, or `None` until the watcher
    // subscribes. If a node reports that the requested revision is no longer available, `earliest`
    // is set to the earliest available revision.
    let mut next = None;
    let mut earliest = None;
    for seen in &watch.seen {
        match (seen, next) {
            (WatchItem::Subscribed { node, from }, _) => {
                let expected = earliest.take().or(next).unwrap_or(*from);
                if *from != expected {
                    return wrong(format!(
                        "resumed on node {node} from revision {from}, expected {expected}"
                    ));
                }
                next = Some(*from);
            }
            (_, None) => return wrong("received an item before subscribing".to_owned()),
            (WatchItem::Event(event), Some(expected)) => {
                if event.revision < expected {
                    let excerpt = vec![event.to_string()];
                    return Err((
                        format!("received a duplicate event from before revision {expected}"),
                        excerpt,
                    ));
                }
                gap(expected, event.revision - 1)?;
                let committed = wanted(event.revision, event.revision).next();
                if !committed.is_some_and(|entry| entry.agrees(event)) {
                    let in_journal = committed.map_or_else(
                        || {
                            "the journal has no event at that revision that matches the filter"
                                .to_owned()
                        },
                        |entry| format!("in the journal: {entry}"),
                    );
                    let excerpt = vec![event.to_string(), in_journal];
                    return Err((
                        "received an event that does not match the journal".to_owned(),
                        excerpt,
                    ));
                }
                next = Some(event.revision + 1);
            }
            (WatchItem::Heartbeat(revision), Some(expected)) => {
                if *revision > last {
                    return wrong(format!(
                        "received a bookmark at revision {revision}, but the journal ends at {last}"
                    ));
                }
                if revision + 1 < expected {
                    return wrong(format!(
                        "received a stale bookmark at revision {revision}, but the next expected \
                         revision is {expected}"
                    ));
                }
                gap(expected, *revision)?;
                next = Some(revision + 1);
            }
            (WatchItem::EarliestAvailable(revision), Some(expected)) => {
                if *revision <= expected {
                    return wrong(format!(
                        "could not resume from revision {expected}, although the earliest \
                         available revision is {revision}"
                    ));
                }
                earliest = Some(*revision);
            }
        }
    }
    match next {
        Some(next) if earliest.is_none() => gap(next, watch.reaches),
        _ if watch.reaches > 0 => wrong(format!("never reached revision {}", watch.reaches)),
        _ => Ok(()),
    }
}

/// Returns whether `entry` matches `filter`. An event without a namespace or subject matches every
/// namespace or subject.
fn matches_filter(filter: &Filter, entry: &Entry) -> bool {
    let in_namespace =
        |wanted: &String| entry.namespace.as_ref().is_none_or(|namespace| namespace == wanted);
    let touches = |wanted: &String| {
        entry.purposes.iter().any(|touched| {
            path(touched).contains(&wanted.as_str()) || path(wanted).contains(&touched.as_str())
        })
    };
    let concerns = |wanted: &String| {
        entry.changes.is_empty() || entry.changes.keys().any(|key| key.token == *wanted)
    };
    let any = |wanted: &[String], matches_filter: &dyn Fn(&String) -> bool| {
        wanted.is_empty() || wanted.iter().any(matches_filter)
    };
    any(&filter.namespaces, &in_namespace)
        && any(&filter.purposes, &touches)
        && any(&filter.tokens, &concerns)
}
