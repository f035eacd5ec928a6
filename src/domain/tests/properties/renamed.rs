//! Checks that renaming purposes does not affect any reply or decision. Two clusters run the same
//! script, and one of them also renames purposes.

use proptest::collection::vec;
use proptest::prelude::*;

use super::player::Player;
use super::script::{PURPOSES, SUBJECTS, scripts};
use crate::{fixtures::*, *};

/// The renames to apply, as pairs of a purpose's name in the test scripts and its new name. The
/// last rename undoes the first.
const RENAMED: [(&str, &str); 7] = [
    ("marketing", "adverts"),
    ("marketing.email", "marketing.mail"),
    ("sale", "selling"),
    ("games", "plays"),
    ("games.chess", "games.go"),
    ("ai_training", "learning"),
    ("marketing", "marketing"),
];

/// Renames a purpose if it exists. Applies only the resulting event, not the command, so that the
/// rename does not use up an entry in the small idempotency table.
fn rename(driven: &mut StateHarness, (from, to): (&str, &str), number: u64) {
    let body = Body::RenamePurpose(RenamePurpose {
        request_id: request_id(driven.state.log_time().0, u64::MAX - number),
        purpose: name(from),
        name: name(to),
    });
    let at = driven.state.log_time();
    let command = Command {
        received_at: at,
        event_id: EventId::new(at, [0xFF, number.to_le_bytes()[0], 0, 0, 0, 0, 0, 0, 0, 0]),
        ..driven.command(body)
    };
    let mut scratch = driven.state.clone();
    scratch.set_table_capacities(
        crate::limits::MAX_IDEMPOTENCY_ENTRIES,
        crate::limits::MAX_RETAINED_IMPORTS,
    );
    for (event, _) in scratch.apply(&command).events {
        driven.state.fold(&event).unwrap();
    }
}

/// Adjusts the revisions in a command for a cluster with a different number of events.
fn adapted(command: &Command, ours: &State, theirs: &State) -> Command {
    let mut command = command.clone();
    if let Body::SetPreference(set) = &mut command.body {
        let last = |state: &State| state.last_revision_of(&set.namespace, &set.tokens);
        let missed = set.if_last_revision.map(|expected| expected.wrapping_sub(last(ours)));
        set.if_last_revision = missed.map(|missed| last(theirs).wrapping_add(missed));
        let ahead = set.min_revision.saturating_sub(ours.revision());
        set.min_revision = if ahead > 0 { theirs.revision() + ahead } else { 0 };
    }
    command
}

proptest! {
    #![proptest_config(super::cases(256))]

    #[test]
    fn renaming_purposes_preserves_replies_and_decisions(
        script in scripts(),
        renames in vec((0..60_usize, 0..RENAMED.len()), 0..8),
    ) {
        let mut player = Player::new();
        let mut other = Player::new().driven;
        for (at, step) in script.iter().enumerate() {
            for (number, (_, which)) in (0..).zip(&renames).filter(|(_, (when, _))| *when == at) {
                rename(&mut other, RENAMED[*which], number);
            }
            let Some(command) = player.command(step) else { continue };
            // `ReadEvidence` refers to an event by revision, which differs between the clusters.
            if matches!(command.body, Body::ReadEvidence(_)) {
                continue;
            }
            let theirs = adapted(&command, &player.driven.state, &other.state);
            let summarize = |reply: Reply| {
                let outcome = reply.map_err(|rejection| rejection.reason());
                outcome.map(|outcome| outcome.event_id())
            };
            let ours = summarize(player.driven.apply(&command));
            let theirs = summarize(other.apply(&theirs));
            if theirs == Err("CHANGE_OUTDATED") && ours != theirs {
                // The second cluster rejected the approval because the purpose was renamed after
                // the change was proposed. This difference is expected, so end the test case.
                return Ok(());
            }
            prop_assert_eq!(ours, theirs, "{:?}", command);
        }
        let restored = State::from_chunks(other.state.chunks().map(Ok::<_, ()>)).unwrap();
        for purpose in PURPOSES.into_iter().filter(|purpose| *purpose != "*") {
            for subject in 0..SUBJECTS {
                let decision = |state: &State| {
                    let verdict = decide(state, "default", &subjects(&[subject]), purpose);
                    let verdict = verdict.map_err(|rejection| rejection.reason());
                    verdict.map(|verdict| (verdict.reason, verdict.event_id, verdict.override_id))
                };
                let ours = decision(&player.driven.state);
                prop_assert_eq!(&ours, &decision(&other.state), "{}", purpose);
                prop_assert_eq!(&ours, &decision(&restored), "{}", purpose);
            }
        }
    }
}
