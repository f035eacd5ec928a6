//! Checks that a rejection changes nothing, except for the opt-outs that the reply lists.

use proptest::collection::vec;
use proptest::prelude::*;

use super::company::{Company, histories};
use super::encodings::bodies;
use super::player::Player;
use super::script::scripts;
use crate::{fixtures::*, *};

/// Returns the command that must have the same effect as `command`, which got `reply`. Returns
/// `None` if nothing was rejected.
fn accepted_part(command: &Command, reply: &Reply) -> Option<Command> {
    let without = |rows: &[ImportRow], first: u64, refusals: &[(u64, Rejection)]| {
        let mut rows = rows.to_vec();
        for (number, _) in refusals {
            rows[usize::try_from(number - first).unwrap()] = ImportRow::Refused;
        }
        rows
    };
    let body = match (reply, &command.body) {
        // This command is invalid in every state, so it only advances the clock.
        (Err(_), _) => Body::RaiseFeatureLevel(RaiseFeatureLevel { level: 0 }),
        (Ok(CommandOutcome::Import { refusals, .. }), _) if refusals.is_empty() => return None,
        (Ok(CommandOutcome::Import { refusals, .. }), Body::ImportChunk(chunk)) => {
            Body::ImportChunk(ImportChunk {
                rows: without(&chunk.rows, chunk.first_row, refusals),
                ..chunk.clone()
            })
        }
        (Ok(CommandOutcome::Import { refusals, .. }), Body::AppendRows(append)) => {
            Body::AppendRows(AppendRows {
                rows: without(&append.rows, 0, refusals),
                ..append.clone()
            })
        }
        (Ok(CommandOutcome::OptOuts { purposes, .. }), Body::SetPreference(set)) => {
            Body::SetPreference(SetPreference {
                denied: purposes.clone(),
                opt_in: Vec::new(),
                evidence: None,
                schema_version: 0,
                min_revision: 0,
                if_last_revision: None,
                valid_for_days: 0,
                consent_text: String::new(),
                opaque_key: None,
                // No idempotency table accepts this ID, so it cannot make the command a retry.
                request_id: request_id(Millis::MAX.0, 0),
                ..set.clone()
            })
        }
        _ => return None,
    };
    Some(Command { body, ..command.clone() })
}

/// Applies the commands, and compares each one that is rejected with its accepted part.
fn check(mut state: State, commands: &[Command]) -> Result<(), TestCaseError> {
    for command in commands {
        let mut expected = state.clone();
        let applied = state.apply(command);
        let Some(accepted) = accepted_part(command, &applied.reply) else {
            continue;
        };
        let events = expected.apply(&accepted).events;
        // A partly accepted request counts as a different request in anomaly detection.
        let is_partial = matches!(applied.reply, Ok(CommandOutcome::OptOuts { .. }));
        let is_same_revision = state.revision() == expected.revision();
        let compared = |events: Vec<(Event, _)>| -> Vec<Event> {
            let events = events.into_iter().map(|(event, _)| event);
            let events = events.filter(|event| !is_partial || event.kind != EventKind::Anomaly);
            // An anomaly shifts the revisions and the IDs of the events after it.
            let shift = |event| Event { revision: 0, id: command.event_id, ..event };
            if is_partial && !is_same_revision {
                events.map(shift).collect()
            } else {
                events.collect()
            }
        };
        prop_assert_eq!(compared(applied.events), compared(events), "{:?}", command);
        if is_same_revision {
            prop_assert_eq!(state.hash(), expected.hash(), "{:?}", command);
        }
        // Rejected evidence is counted, so that its key is purged from the log.
        let has_evidence =
            matches!(&command.body, Body::SetPreference(set) if set.evidence.is_some());
        if !is_partial && !has_evidence {
            prop_assert!(state.chunks().eq(expected.chunks()), "{:?}", command);
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(super::cases(128))]

    #[test]
    fn rejected_command_has_no_effect(script in scripts(), arbitrary in vec(bodies(), 0..16)) {
        let mut player = Player::new();
        let (start, mut commands) = (player.driven.state.clone(), Vec::new());
        for step in &script {
            if let Some(command) = player.command(step) {
                let _ = player.driven.apply(&command);
                commands.push(command);
            }
        }
        commands.extend(arbitrary.into_iter().map(|body| player.driven.command(body)));
        check(start, &commands)?;
    }

    #[test]
    fn rejected_command_has_no_effect_when_slots_run_out(
        history in histories(),
        unused_slots in 0..4_usize,
    ) {
        let mut company = Company::at_level(FEATURE_LEVEL);
        company.driven.state.withhold_slots(unused_slots);
        let start = company.driven.state.clone();
        company.driven.log = Some(Vec::new());
        for step in &history {
            company.play(step);
        }
        check(start.clone(), &company.driven.log.unwrap())?;
        // The events must lead to the same choice of slots.
        let (mut folded, after) = (start.clone(), start.revision());
        for event in company.driven.events.iter().filter(|event| event.revision > after) {
            folded.fold(event).unwrap();
        }
        prop_assert_eq!(folded.hash(), company.driven.state.hash());
    }
}
