//! Checks that a restored cluster makes the same decisions as the original, and that a
//! point-in-time restore never loses a restriction such as an opt-out.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::sample::Index;

use super::company::{Check, Company, Step, Target, histories, newly_shared, verdicts};
use super::player::Player;
use super::script::{NAMESPACES, PURPOSES, SUBJECTS, scripts};
use crate::{fixtures::*, *};

/// Restores `original` up to revision `until`, using only its events. Then checks that replaying
/// the restored cluster's journal produces the same state.
fn rewind(original: &StateHarness, until: usize) -> Result<State, Rejection> {
    let (mut state, mut journal) = rewound(original, until)?;
    let now = Millis(original.now);
    journal.extend(state.restore_as(restored_payload(), EventId::new(now, [5; 10]), now)?);
    let mut folded = State::default();
    let mut ids = BTreeSet::new();
    for event in original.events[..until].iter().chain(&journal) {
        folded.fold(&Event::decode(&event.encode()).unwrap())?;
        assert!(ids.insert(event.id), "{event:?}");
    }
    assert_eq!(folded.hash(), state.hash());
    assert_eq!(restored(&state).hash(), state.hash());
    Ok(state)
}

/// Returns the revision-independent parts of every verdict.
fn decisions(company: &Company) -> BTreeMap<Check, (Reason, Option<EventId>, Option<PurposeName>)> {
    let verdicts = verdicts(&company.driven.state, company.driven.now).into_iter();
    verdicts
        .map(|(check, verdict)| (check, (verdict.reason, verdict.event_id, verdict.refused_part)))
        .collect()
}

/// Restores a backup and checks that its decisions match the original cluster's. The backup
/// contains all events, plus the state as it was after `state_after` steps.
fn restore_matches(history: &[Step], state_after: usize, level: u32) -> Result<(), TestCaseError> {
    let mut original = Company::at_level(level);
    let mut state = State::default();
    for (number, step) in (1..).zip(history) {
        original.play(step);
        if number == state_after {
            state = restored(&original.driven.state);
        }
    }
    for event in &original.driven.events[usize::try_from(state.revision()).unwrap()..] {
        state.fold_from_backup(event).unwrap();
    }
    let now = Millis(original.driven.now);
    state.restore_as(restored_payload(), EventId::new(now, [5; 10]), now).unwrap();
    let mut copy = original.clone();
    copy.driven.state = state;
    // A restore starts a scan, during which checks follow links and may cite a newer opt-out.
    let mut scanning = original.clone();
    scanning.driven.state.restart_notice_scan();
    // A restore can lose the timestamp of a repeat, and then cite another opt-out.
    let has_repeats = original.driven.state.repeat_count() > 0;
    let compared = |company: &Company| {
        let mut all = decisions(company);
        for (reason, event_id, refused_part) in all.values_mut() {
            if has_repeats && *reason == Reason::OptedOut {
                (*event_id, *refused_part) = (None, None);
            }
        }
        all
    };
    prop_assert_eq!(compared(&copy), compared(&scanning));
    // Run further steps whose results depend on opt-out timestamps, to verify that the restore
    // preserved those timestamps.
    let link = |namespace| Step::Link(Target { namespace, people: vec![0, 1, 2], by_value: true });
    for step in [Step::Parent("b2", "co"), link("b1"), link("co"), Step::Wait(2 * DAY)] {
        original.play(&step);
        copy.play(&step);
        let (copy, original) = (decisions(&copy), decisions(&original));
        for (check, (reason, ..)) in &original {
            prop_assert_eq!(copy[check].0, *reason, "{:?} after {:?}", check, step);
        }
    }
    Ok(())
}

/// Returns a subject and all that the history has named together with it.
fn named_with(history: &[Step], person: u8) -> BTreeSet<u8> {
    let mut linked = BTreeSet::from([person]);
    for target in history.iter().chain(history).filter_map(Step::target) {
        if target.people.iter().any(|person| linked.contains(person)) {
            linked.extend(&target.people);
        }
    }
    linked
}

/// Returns whether any step in `later` could make the given check return DENY. A step can do so by
/// changing the check's purpose, or by changing the preferences of the check's subject or of anyone
/// linked to that subject.
fn is_restricted(history: &[Step], later: &[Step], (namespace, person, purpose, _): Check) -> bool {
    let linked = named_with(history, person);
    let has_relations =
        history.iter().any(|step| matches!(step, Step::Put { also_denied_by: Some(_), .. }));
    later.iter().any(|step| match step {
        Step::Put { purpose: put, .. } => {
            has_relations || put.starts_with(purpose) || purpose.starts_with(put)
        }
        Step::Parent(child, parent) => *child == namespace && *parent != "-",
        Step::Unlink(_) => false,
        Step::OptIn { target, region: None, valid_for_days: 0, unconfirmed: false, .. }
            if linked.len() == 1 && target.people == [person] =>
        {
            // If the history modifies a purpose, even an opt-in can lead to a DENY. The opt-in may
            // replace an older consent, or the opt-in may be invalidated by a later change to the
            // consent text.
            history.iter().any(|step| matches!(step, Step::Put { .. }))
        }
        step => step
            .target()
            .is_some_and(|target| target.people.iter().any(|person| linked.contains(person))),
    })
}

/// Restores the state after `cut` steps, which must deny what the original denied then or at the
/// end, and nothing unrelated.
fn replays_only_restrictions(history: &[Step], cut: usize) -> Result<(), TestCaseError> {
    let (earlier, later) = history.split_at(cut);
    let mut company = Company::at_level(FEATURE_LEVEL);
    for step in earlier {
        company.play(step);
    }
    let (then, until) = (company.driven.clone(), company.driven.events.len());
    for step in later {
        company.play(step);
    }
    let now = company.driven.now;
    let state = rewind(&company.driven, until).unwrap();
    let restored = verdicts(&state, now);
    let denied = |verdicts: &BTreeMap<Check, Verdict>, check| {
        verdicts.get(check).is_some_and(|verdict| verdict.decision == Decision::Deny)
    };
    let (then, then_aged) = (verdicts(&then.state, then.now), verdicts(&then.state, now));
    let latest = verdicts(&company.driven.state, now);
    // A restore keeps the shared tokens, through which an earlier opt-in can end a denial.
    let mut shared = newly_shared(&company.driven.events, until);
    shared.retain(|person| {
        earlier.iter().any(
            |step| matches!(step, Step::OptIn { target, .. } if target.people.contains(person)),
        )
    });
    let may_end: Vec<_> = shared.iter().flat_map(|one| named_with(history, *one)).collect();
    for (check, verdict) in &restored {
        if denied(&then, check) && !may_end.contains(&check.1) || denied(&latest, check) {
            prop_assert_eq!(verdict.decision, Decision::Deny, "{:?}", check);
        } else if then.contains_key(check)
            && !denied(&then, check)
            && !denied(&then_aged, check)
            && !is_restricted(history, later, *check)
        {
            prop_assert_eq!(verdict.decision, Decision::Allow, "{:?}", check);
        }
    }
    prop_assert!(then.keys().all(|check| restored.contains_key(check)));
    Ok(())
}

proptest! {
    #![proptest_config(super::cases(256))]

    #[test]
    fn restore_reproduces_original_decisions(history in histories(), state_after: Index) {
        restore_matches(&history, state_after.index(history.len() + 1), FEATURE_LEVEL)?;
    }

    #[test]
    fn point_in_time_restore_replays_only_restrictions(history in histories(), cut: Index) {
        replays_only_restrictions(&history, cut.index(history.len()))?;
    }

    #[test]
    fn point_in_time_restore_never_widens_allow(script in scripts(), back in 0..60_usize) {
        let mut player = Player::new();
        for step in &script {
            if let Some(command) = player.command(step) {
                let _ = player.driven.apply(&command);
            }
        }
        let original = &player.driven;
        let state = rewind(original, original.events.len().saturating_sub(back).max(1)).unwrap();
        for namespace in NAMESPACES {
            for (token, purpose) in
                (0..SUBJECTS).flat_map(|token| PURPOSES.map(|purpose| (token, purpose)))
            {
                let decision = |state: &State|
                    decide(state, namespace, &subjects(&[token]), purpose)
                        .map(|verdict| verdict.decision);
                let widened = decision(&original.state) == Ok(Decision::Deny)
                    && decision(&state) == Ok(Decision::Allow);
                prop_assert!(!widened, "{namespace} {token} {purpose}");
            }
        }
    }
}

#[test]
fn restore_keeps_repeated_opt_out_from_level_9() {
    let target =
        |namespace, people: &[u8]| Target { namespace, people: people.to_vec(), by_value: false };
    let opt_out = Step::OptOut(target("co", &[0]), "marketing", None);
    let opt_in = |target, backdated_ms| Step::OptIn {
        target,
        purpose: "marketing",
        region: None,
        valid_for_days: 0,
        backdated_ms,
        unconfirmed: false,
    };
    let in_child_namespace =
        [opt_out.clone(), opt_in(target("b1", &[0, 1]), None), opt_out.clone()];
    let linked_later = [
        opt_out.clone(),
        opt_in(target("b2", &[0]), None),
        Step::OptOut(Target { by_value: true, ..target("co", &[0]) }, "marketing", None),
    ];
    let backdated = [
        opt_out.clone(),
        Step::OptOut(Target { by_value: true, ..target("co", &[0]) }, "marketing", None),
        opt_in(target("b2", &[0]), Some(15)),
    ];
    for history in [in_child_namespace, linked_later, backdated] {
        assert!(restore_matches(&history, 0, 8).is_err(), "{history:?}");
        restore_matches(&history, 0, FEATURE_LEVEL).unwrap();
    }
}

#[test]
fn point_in_time_restore_replays_the_kept_opt_outs_of_a_departure() {
    let target =
        |namespace, people: &[u8]| Target { namespace, people: people.to_vec(), by_value: false };
    let history = [
        Step::OptOut(target("co", &[1]), "marketing", None),
        Step::OptIn {
            target: target("co", &[2]),
            purpose: "marketing",
            region: None,
            valid_for_days: 0,
            backdated_ms: None,
            unconfirmed: false,
        },
        Step::Link(target("b1", &[1, 2])),
        Step::Parent("b1", "-"),
    ];
    for cut in 0..history.len() {
        replays_only_restrictions(&history, cut).unwrap();
    }
}
