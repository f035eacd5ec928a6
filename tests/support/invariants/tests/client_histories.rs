//! Scripted client histories that satisfy or violate I1, I2, I3, I4 and I7.

use super::history_builder::{HistoryBuilder, done, key, unchanged};
use crate::invariants::check_invariants;
use crate::invariants::history::{Call, Change, Outcome};
use crate::invariants::linearizable::{by_revision, wing_gong_lowe};

#[test]
fn sequential_history_is_valid() {
    let mut builder = HistoryBuilder::new();
    builder.check(1, "ada/p", true, 0);
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    builder.check(2, "ada/p.q", false, 1);
    let again = builder.opt_in("ada/p.q");
    builder.set(&again);
    builder.check(0, "ada/p.q", true, 2);
    builder.check(0, "ada/p", false, 2);
    builder.check(0, "ada/d", false, 2);
    builder.check(0, "ada/e", true, 2);
    let call = Call::Preferences { namespace: "n".to_owned(), tokens: vec!["ada".to_owned()] };
    let records = [(key("ada/p"), (Change::OptOut, 1)), (key("ada/p.q"), (Change::OptIn, 2))];
    let (records, revision) = (records.into(), 2);
    builder.call(1, &call, Outcome::Preferences { records, revision });
    builder.assert_valid();
}

#[test]
fn least_permissive_token_wins() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    let call = Call::Check {
        namespace: "n".to_owned(),
        tokens: vec!["bob".to_owned(), "ada".to_owned()],
        purpose: "p".to_owned(),
    };
    let decision = |allow| Outcome::Decided { allow, revision: 1 };
    builder.call(0, &call, decision(false));
    builder.assert_valid();
    builder.call(0, &call, decision(true));
    builder.assert_violates(&["I1", "I2", "I4"]);
}

#[test]
fn concurrent_calls_may_linearize_in_either_order() {
    for seen in [false, true] {
        let mut builder = HistoryBuilder::new();
        let out = builder.opt_out("ada/p");
        let begun = builder.begin(0, &out);
        let revision = builder.commit(&out);
        builder.check(1, "ada/p", !seen, u64::from(seen));
        builder.end(begun, done(revision));
        builder.assert_valid();
    }
}

#[test]
fn stale_read_after_observed_write_is_caught() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    let begun = builder.begin(0, &out);
    let revision = builder.commit(&out);
    builder.check(1, "ada/p", false, 1);
    builder.check(2, "ada/p", true, 0);
    builder.end(begun, done(revision));
    builder.assert_violates(&["I1", "I4"]);
    // Both linearizability checkers detect the violation.
    assert_eq!(by_revision::check(&builder.0).violations.len(), 1);
    let searched = wing_gong_lowe::check(&builder.0, wing_gong_lowe::STEPS);
    assert_eq!(searched.violations.len(), 1);
}

#[test]
fn indeterminate_write_may_apply_late_or_never() {
    for late in [false, true] {
        let mut builder = HistoryBuilder::new();
        let out = builder.opt_out("ada/p");
        builder.call(0, &out, Outcome::Unknown);
        builder.check(1, "ada/p", true, 0);
        if late {
            builder.commit(&out);
            builder.check(2, "ada/p", false, 1);
            builder.assert_valid();
            builder.check(2, "ada/p", true, 1);
            builder.assert_violates(&["I1", "I4"]);
        } else {
            builder.assert_valid();
        }
    }
}

#[test]
fn exhausted_search_is_reported_as_unchecked() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    builder.check(0, "ada/p", true, 1);
    let cut_short = wing_gong_lowe::check(&builder.0, 0);
    assert_eq!(cut_short.violations, []);
    assert_eq!(cut_short.gave_up.len(), 1);
}

#[test]
fn long_history_is_checked_up_to_call_limit() {
    let mut builder = HistoryBuilder::new();
    for turn in 0..1_024 {
        let call = if turn % 2 == 0 { builder.opt_out("ada/p") } else { builder.opt_in("ada/p") };
        builder.set(&call);
    }
    builder.assert_valid();
    builder.check(0, "ada/p", true, 1_024);
    let report = check_invariants(&builder.0);
    report.assert_holds();
    assert_eq!(report.gave_up(), 1);
}

#[test]
fn allow_after_opt_out_is_caught_at_any_revision() {
    for revision in [0, 1] {
        for checked in ["ada/p", "ada/p.q"] {
            let mut builder = HistoryBuilder::new();
            let out = builder.opt_out("ada/p");
            builder.set(&out);
            builder.check(1, checked, true, revision);
            builder.assert_violates(&["I1", "I2", "I4"]);
        }
    }
}

#[test]
fn only_later_or_indeterminate_opt_in_justifies_allow() {
    // An opt-in that predates the opt-out does not justify an ALLOW, even if the opt-in is resent
    // after the opt-out.
    let mut builder = HistoryBuilder::new();
    let again = builder.opt_in("ada/p");
    builder.set(&again);
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    builder.call(1, &again, done(1));
    builder.assert_valid();
    builder.check(1, "ada/p", true, 2);
    builder.assert_violates(&["I1", "I2", "I4"]);

    // Two other kinds of opt-in do not justify an ALLOW either: one for a child purpose, and one
    // that began after the check.
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    let beneath = builder.opt_in("ada/p.q");
    builder.set(&beneath);
    builder.check(1, "ada/p.q", true, 2);
    builder.assert_valid();
    builder.check(1, "ada/p", true, 2);
    let after = builder.opt_in("ada/p");
    builder.set(&after);
    builder.assert_violates(&["I1", "I2", "I4"]);

    // The opt-in's outcome is unknown, so the I2 checker accepts the ALLOW. However, the opt-in
    // never reached the journal, so the I1 and I4 checkers still report a violation.
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    let unknown = builder.opt_in("ada/p");
    builder.call(2, &unknown, Outcome::Unknown);
    builder.check(1, "ada/p", true, 1);
    builder.assert_violates(&["I1", "I4"]);
}

#[test]
fn opt_in_cannot_revoke_later_opt_out() {
    for (repeated, clock) in [(false, false), (true, false), (false, true)] {
        let mut builder = HistoryBuilder::new();
        if repeated {
            let out = builder.opt_out("ada/p");
            builder.set(&out);
        }
        let back = builder.opt_in("ada/p.q");
        builder.call(0, &back, Outcome::Failed);
        let fault = clock.then(|| builder.0.fault("clock"));
        let out = builder.opt_out("ada/p");
        if repeated {
            builder.call(1, &out, unchanged(1));
            builder.check(2, "ada/p", false, 1);
        } else {
            builder.set(&out);
        }
        if let Some(fault) = fault {
            builder.0.healed(fault);
        }
        builder.assert_valid();
        builder.set(&back);
        if clock {
            builder.assert_valid();
        } else {
            builder.assert_violates(&["I2"]);
        }
    }
}

#[test]
fn lost_or_duplicated_event_is_caught() {
    let build = || {
        let mut builder = HistoryBuilder::new();
        for at in ["ada/p", "bob/p", "cy/p"] {
            let out = builder.opt_out(at);
            builder.set(&out);
        }
        builder.assert_valid();
        builder
    };
    let mut lost = build();
    lost.0.journals[1].entries.pop();
    lost.assert_violates(&["I3"]);

    let mut twice = build();
    let mut copy = twice.0.journals[2].entries[0].clone();
    copy.revision = 4;
    twice.0.journals[2].entries.push(copy);
    twice.assert_violates(&["I3", "I7"]);

    let mut unread = build();
    unread.0.journals.clear();
    unread.assert_violates(&["I3"]);

    let mut other = build();
    for journal in &mut other.0.journals {
        let entry = &mut journal.entries[0];
        entry.changes = [(key("ada/p"), Change::OptIn)].into();
    }
    other.assert_violates(&["I3"]);
}

#[test]
fn no_op_write_requires_changes_in_effect() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    let other = builder.opt_out("bob/p");
    builder.set(&other);
    let again = builder.opt_out("ada/p");
    builder.call(1, &again, unchanged(1));
    builder.assert_valid();
    // After an opt-in for a child purpose, repeating the opt-out is no longer a no-op.
    let beneath = builder.opt_in("ada/p.q");
    builder.set(&beneath);
    let again = builder.opt_out("ada/p");
    builder.call(1, &again, unchanged(1));
    builder.assert_violates(&["I1"]);

    let mut builder = HistoryBuilder::new();
    let opted_in = builder.opt_in("ada/p");
    builder.set(&opted_in);
    let out = builder.opt_out("ada/p");
    builder.call(1, &out, unchanged(1));
    builder.assert_violates(&["I1", "I3"]);
}

#[test]
fn rewritten_opt_out_keeps_original_precedence() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    let beneath = builder.opt_in("ada/p.q");
    builder.set(&beneath);
    let revision = builder.commit(&out);
    for journal in &mut builder.0.journals {
        journal.entries[2].rewritten = true;
    }
    builder.check(1, "ada/p.q", true, revision);
    builder.check(1, "ada/p", false, revision);
    builder.assert_valid();
    // An event marked as `rewritten` must repeat an existing opt-out. Change the event to an
    // opt-out that the person never requested, which violates the invariant.
    for journal in &mut builder.0.journals {
        let entry = &mut journal.entries[2];
        entry.changes = [(key("ada/d"), Change::OptOut)].into();
    }
    builder.assert_violates(&["I7"]);
}

#[test]
fn revisions_violating_real_time_are_caught() {
    // Use two subjects, so that each subject's own history is still linearizable.
    let mut builder = HistoryBuilder::new();
    let (ada, bob) = (builder.opt_out("ada/p"), Call::set("other", Change::OptOut, [key("bob/p")]));
    builder.commit(&ada);
    builder.commit(&bob);
    builder.call(0, &bob, done(2));
    builder.call(0, &ada, done(1));
    builder.assert_violates(&["I4"]);

    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    builder.check(0, "bob/p", true, 0);
    builder.assert_violates(&["I4"]);

    let mut ahead = HistoryBuilder::new();
    ahead.check(0, "bob/p", true, 1);
    ahead.assert_violates(&["I4"]);

    let mut unregistered = HistoryBuilder::new();
    unregistered.check(0, "bob/x", true, 0);
    unregistered.assert_violates(&["I1", "I4"]);
}

#[test]
fn retried_opt_in_applies_once() {
    let mut builder = HistoryBuilder::new();
    let opted_in = builder.opt_in("ada/p");
    builder.call(0, &opted_in, Outcome::Unknown);
    builder.commit(&opted_in);
    let other = builder.opt_in("bob/p");
    builder.set(&other);
    builder.call(1, &opted_in, done(1));
    builder.check(1, "ada/p", true, 2);
    builder.assert_valid();

    // Applying the same request a second time is a violation, even if the second event is never
    // acknowledged.
    let revision = builder.commit(&opted_in);
    builder.assert_violates(&["I7"]);
    builder.call(2, &opted_in, done(revision));
    builder.assert_violates(&["I7"]);
}

#[test]
fn resent_opt_out_may_apply_again() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    let opted_in = builder.opt_in("ada/p");
    builder.set(&opted_in);
    let revision = builder.commit(&out);
    builder.call(2, &out, done(revision));
    builder.check(1, "ada/p", false, revision);
    builder.assert_valid();
}

#[test]
fn delayed_opt_out_attempt_may_apply_again() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.call(0, &out, Outcome::Unknown);
    builder.commit(&out);
    builder.check(1, "ada/p", false, 1);
    builder.call(1, &out, Outcome::Unknown);
    builder.call(2, &out, done(1));
    let opted_in = builder.opt_in("ada/p");
    builder.set(&opted_in);
    // The opt-out's second attempt was delayed, and reaches the leader only now, after the opt-in.
    let revision = builder.commit(&out);
    builder.check(1, "ada/p", false, revision);
    builder.assert_valid();
}

#[test]
fn opt_out_acknowledged_after_opt_in_must_reapply() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.call(0, &out, Outcome::Unknown);
    builder.commit(&out);
    let opted_in = builder.opt_in("ada/p");
    builder.set(&opted_in);
    builder.call(1, &out, done(1));
    builder.check(1, "ada/p", true, 2);
    builder.assert_violates(&["I1"]);
}

#[test]
fn event_without_request_is_caught() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.commit(&out);
    builder.assert_violates(&["I7"]);
    // A request that began after the event was observed cannot have produced it.
    builder.check(0, "ada/p", false, 1);
    builder.call(0, &out, Outcome::Unknown);
    builder.assert_violates(&["I1", "I7"]);

    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.call(0, &out, Outcome::Failed);
    builder.assert_valid();
    builder.commit(&out);
    builder.assert_violates(&["I7"]);
}

#[test]
fn shared_event_or_request_id_is_caught() {
    let mut builder = HistoryBuilder::new();
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    let other = builder.opt_out("ada/p");
    builder.call(0, &other, done(1));
    let report = check_invariants(&builder.0);
    assert!(report.violated().contains(&"I7"), "{report}");

    let mut reused = HistoryBuilder::new();
    let out = Call::set("same", Change::OptOut, [key("ada/p")]);
    let other = Call::set("same", Change::OptOut, [key("bob/p")]);
    reused.set(&out);
    reused.set(&other);
    reused.assert_violates(&["I7"]);
}

#[test]
fn violation_report_shows_only_relevant_operations() {
    let mut builder = HistoryBuilder::new();
    for _ in 0..100 {
        builder.check(1, "ada/p", true, 0);
    }
    let out = builder.opt_out("ada/p");
    builder.set(&out);
    builder.check(1, "ada/p", true, 1);
    let text = check_invariants(&builder.0).to_string();
    let expected = "I2 is violated 1 times: no ALLOW after an acknowledged opt-out
  allowed p after the opt-out of p at revision 1
    [201..202] client 0, node 0: opt-out n/ada/p (request r100) -> done: event e1 at revision 1
    [203..204] client 1, node 1: check n/ada/p -> ALLOW at revision 1
";
    assert!(text.contains(expected), "{text}");
    assert!(text.lines().count() < 40, "{text}");
}
