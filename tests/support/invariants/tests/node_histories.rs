//! Scripted histories that satisfy or violate I5, I6, I8 and the coverage requirements.

use std::time::Duration;

use super::history_builder::{HistoryBuilder, done, event, key};
use crate::invariants::check_invariants;
use crate::invariants::coverage::{RequiredCoverage, shortfalls};
use crate::invariants::history::{
    Call, CallTiming, Entry, FailClosedReason, Filter, Outcome, Revision, State, Watch, WatchItem,
};

/// Builds a history with three opt-outs: `ada/p`, `bob/d` and `ada/p.q`.
fn three_opt_outs() -> HistoryBuilder {
    let mut builder = HistoryBuilder::new();
    for at in ["ada/p", "bob/d", "ada/p.q"] {
        let out = builder.opt_out(at);
        builder.set(&out);
    }
    builder
}

/// A function that builds a watcher's items from the journal.
type Scenario<'a> = &'a dyn Fn(&[Entry]) -> Vec<WatchItem>;

fn subscribed(from: Revision) -> WatchItem {
    WatchItem::Subscribed { node: 0, from }
}

fn watched(filter: Filter, seen: Scenario<'_>) -> HistoryBuilder {
    let mut builder = three_opt_outs();
    let seen = seen(builder.0.journal());
    builder.0.watches.push(Watch { filter, seen, reaches: 3 });
    builder
}

fn unfiltered(seen: Scenario<'_>) -> HistoryBuilder {
    watched(Filter::default(), seen)
}

fn got(entry: &Entry) -> WatchItem {
    WatchItem::Event(entry.clone())
}

#[test]
fn watch_matching_journal_is_valid() {
    unfiltered(&|events| {
        vec![
            subscribed(1),
            got(&events[0]),
            got(&events[1]),
            got(&events[2]),
            WatchItem::Heartbeat(3),
        ]
    })
    .assert_valid();
    unfiltered(&|events| vec![subscribed(3), got(&events[2])]).assert_valid();
    // The watcher resumes after a broken stream.
    unfiltered(&|events| {
        vec![
            subscribed(1),
            got(&events[0]),
            WatchItem::Heartbeat(1),
            subscribed(2),
            got(&events[1]),
            got(&events[2]),
        ]
    })
    .assert_valid();
    // The watcher resumes from the earliest available revision.
    unfiltered(&|events| {
        vec![subscribed(1), WatchItem::EarliestAvailable(3), subscribed(3), got(&events[2])]
    })
    .assert_valid();
    // A purpose filter also matches the purpose's ancestors and descendants. For events that do not
    // match, the watcher receives only a bookmark (heartbeat).
    let filter = |purpose: &str| Filter { purposes: vec![purpose.to_owned()], ..Filter::default() };
    watched(filter("p.q"), &|events| {
        vec![subscribed(1), got(&events[0]), WatchItem::Heartbeat(2), got(&events[2])]
    })
    .assert_valid();
    watched(filter("d"), &|events| vec![subscribed(1), got(&events[1]), WatchItem::Heartbeat(3)])
        .assert_valid();
    let bob = Filter { tokens: vec!["bob".to_owned()], ..Filter::default() };
    watched(bob.clone(), &|events| vec![subscribed(1), got(&events[1])]).assert_valid();
    watched(bob, &|_| vec![subscribed(1), WatchItem::Heartbeat(3)]).assert_violates(&["I5"]);
}

#[test]
fn watch_deviating_from_journal_is_caught() {
    let scenarios: [Scenario<'_>; 11] = [
        // Gaps: at the start, in the middle, at the end, before a bookmark, and across a resume.
        &|events| vec![subscribed(1), got(&events[1]), got(&events[2])],
        &|events| vec![subscribed(1), got(&events[0]), got(&events[2])],
        &|events| vec![subscribed(1), got(&events[0]), got(&events[1])],
        &|events| vec![subscribed(1), got(&events[0]), WatchItem::Heartbeat(3)],
        &|events| vec![subscribed(1), got(&events[0]), subscribed(3), got(&events[2])],
        // A duplicate event, a bookmark that moves backward, and a bookmark ahead of the journal.
        &|events| {
            vec![subscribed(1), got(&events[0]), got(&events[0]), got(&events[1]), got(&events[2])]
        },
        &|events| {
            vec![
                subscribed(1),
                got(&events[0]),
                got(&events[1]),
                WatchItem::Heartbeat(1),
                got(&events[2]),
            ]
        },
        &|events| vec![subscribed(3), got(&events[2]), WatchItem::Heartbeat(4)],
        // An uncommitted event, and an event that differs from the committed one.
        &|events| {
            vec![subscribed(3), got(&events[2]), got(&Entry { revision: 4, ..events[2].clone() })]
        },
        &|events| {
            vec![subscribed(3), got(&Entry { event_id: "x".to_owned(), ..events[2].clone() })]
        },
        // A rejected subscription for a revision that is still available.
        &|_| vec![subscribed(2), WatchItem::EarliestAvailable(2)],
    ];
    for (at, scenario) in scenarios.iter().enumerate() {
        let violated = check_invariants(&unfiltered(*scenario).0).violated();
        assert_eq!(violated, ["I5"], "scenario {at}");
    }
}

#[test]
fn starved_watcher_is_caught() {
    unfiltered(&|_| vec![subscribed(1)]).assert_violates(&["I5"]);
    unfiltered(&|_| Vec::new()).assert_violates(&["I5"]);
    unfiltered(&|_| vec![subscribed(1), WatchItem::EarliestAvailable(2)]).assert_violates(&["I5"]);
}

#[test]
fn fail_closed_node_may_deny_but_not_allow() {
    for (reason, acknowledged) in [
        (FailClosedReason::NoQuorum, &["I6"][..]),
        (FailClosedReason::Starting, &[]),
        (FailClosedReason::BrokenDisk, &[]),
    ] {
        let mut builder = HistoryBuilder::new();
        let window = builder.0.begin_fail_closed(2, reason);
        builder.check(2, "ada/d", false, 0);
        builder.check(1, "ada/p", true, 0);
        builder.call(2, &Call::check(&key("ada/p")), Outcome::Failed);
        builder.assert_valid();
        let out = builder.opt_out("ada/p");
        builder.commit(&out);
        builder.call(2, &out, done(1));
        builder.assert_violates(acknowledged);
        // A call that ends after the fail-closed window has closed may return ALLOW.
        let call = Call::check(&key("bob/p"));
        let begun = builder.begin(2, &call);
        builder.0.end_fail_closed(window);
        let allowed = || Outcome::Decided { allow: true, revision: 1 };
        builder.end(begun, allowed());
        builder.assert_violates(acknowledged);
        builder.0.begin_fail_closed(2, reason);
        builder.call(2, &call, allowed());
        builder.assert_violates(&["I6"]);
    }
}

#[test]
fn late_response_is_caught() {
    for (millis, expected) in [(1_100, &[][..]), (1_101, &["I6"])] {
        for outcome in [Outcome::Unknown, Outcome::Decided { allow: true, revision: 0 }] {
            let mut builder = HistoryBuilder::new();
            builder.0.grace = Duration::from_millis(100);
            let begun = builder.begin(0, &Call::check(&key("ada/p")));
            let timing = CallTiming {
                elapsed: Duration::from_millis(millis),
                deadline: Duration::from_secs(1),
                by_node: true,
            };
            builder.0.end(begun, outcome, Some(timing));
            builder.assert_violates(expected);
        }
    }
}

#[test]
fn unresponsive_fail_closed_node_is_caught() {
    for (reason, by_node, expected) in [
        (FailClosedReason::NoQuorum, 2, &[][..]),
        (FailClosedReason::NoQuorum, 1, &["I6"]),
        (FailClosedReason::Starting, 1, &["I6"]),
        // A node that has exited cannot respond.
        (FailClosedReason::BrokenDisk, 0, &[]),
    ] {
        let mut builder = HistoryBuilder::new();
        builder.0.begin_fail_closed(0, reason);
        for index in 0..4 {
            let begun = builder.begin(0, &Call::check(&key("ada/p")));
            let timing = CallTiming {
                elapsed: Duration::from_secs(1),
                deadline: Duration::from_secs(1),
                by_node: index < by_node,
            };
            builder.0.end(begun, Outcome::Unknown, Some(timing));
        }
        builder.assert_violates(expected);
    }
}

fn state(node: usize, revision: Revision, hash: &str, root: &str) -> State {
    State { node, revision, hash: Some(hash.to_owned()), root: Some(root.to_owned()) }
}

#[test]
fn divergent_states_at_same_revision_are_caught() {
    let mut builder = three_opt_outs();
    builder.0.states = vec![state(0, 1, "a", "b"), state(1, 1, "a", "b"), state(1, 2, "c", "d")];
    builder.assert_valid();
    let mut hashes = three_opt_outs();
    hashes.0.states = vec![state(0, 1, "a", "b"), state(1, 1, "x", "b")];
    hashes.assert_violates(&["I8"]);
    let mut roots = three_opt_outs();
    roots.0.states = vec![state(0, 1, "a", "b"), state(1, 1, "a", "x")];
    roots.assert_violates(&["I8"]);
    // The same node reports different hashes, as it might after installing a snapshot.
    let mut itself = three_opt_outs();
    itself.0.states = vec![state(0, 1, "a", "b"), state(0, 1, "x", "b")];
    itself.assert_violates(&["I8"]);
    let mut journals = three_opt_outs();
    let other = event(2, &journals.opt_out("cy/p"));
    journals.0.journals[2].entries[1] = other;
    journals.assert_violates(&["I3", "I8"]);
}

#[test]
fn vacuous_run_fails_coverage() {
    let required =
        RequiredCoverage { faults: vec![("kill", 1, 2)], acknowledged: 3, compared: 1, gave_up: 0 };
    let short = |builder: &HistoryBuilder| {
        shortfalls(&builder.0, &check_invariants(&builder.0), &required).len()
    };
    assert_eq!(short(&HistoryBuilder::new()), 4);

    let mut builder = three_opt_outs();
    let fault = builder.0.fault("kill");
    builder.check(1, "cy/p", true, 3);
    builder.call(2, &Call::check(&key("cy/p")), Outcome::Unknown);
    builder.0.healed(fault);
    builder.check(1, "cy/p", true, 3);
    builder.0.states = vec![state(0, 3, "a", "b"), state(1, 3, "a", "b")];
    // Two coverage requirements are still unmet: too few responses arrived during the fault (only
    // one), and node 2 did not report its state.
    assert_eq!(short(&builder), 2);
    builder.0.fault("kill");
    builder.check(1, "cy/p", true, 3);
    builder.0.states.push(state(2, 3, "a", "b"));
    assert_eq!(short(&builder), 0);

    // The coverage check also fails if a node receives no calls during a fail-closed window.
    builder.0.begin_fail_closed(0, FailClosedReason::Starting);
    assert_eq!(short(&builder), 1);
    builder.check(0, "cy/d", false, 3);
    assert_eq!(short(&builder), 0);

    let mut report = check_invariants(&builder.0);
    report.findings[0].2.gave_up.push("too long".to_owned());
    assert_eq!(shortfalls(&builder.0, &report, &required).len(), 1);
}
