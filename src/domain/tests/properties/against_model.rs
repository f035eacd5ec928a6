//! Checks that the state matches the reference model and can be rebuilt from its events.

use proptest::prelude::*;

use super::model::Model;
use super::player::Player;
use super::script::{NAMESPACES, PURPOSES, SUBJECTS, scripts};
use crate::{fixtures::*, *};

/// A reply in a form that can be compared with the model's: either the outcome and its rejected
/// import rows, or the reason code of a rejection.
type ComparableReply = Result<(CommandOutcome, Vec<(u64, &'static str)>), &'static str>;

/// Replaces each rejection with its reason code, so that replies can be compared with those of the
/// model.
fn comparable(reply: Result<CommandOutcome, &'static str>) -> ComparableReply {
    let mut outcome = reply?;
    let mut reasons = Vec::new();
    if let CommandOutcome::Import { refusals, .. } = &mut outcome {
        reasons = refusals.drain(..).map(|(row, rejection)| (row, rejection.reason())).collect();
    }
    Ok((outcome, reasons))
}

/// Returns combinations of service, schema version and query time. The times include clock skew in
/// both directions, since either the leader's or the reader's clock may be wrong.
fn callers(log_time: u64) -> [(ServiceName, u32, Millis); 7] {
    [
        ("shop", 0, log_time),
        ("shop", 2, log_time),
        ("other", 0, log_time),
        ("", 0, log_time),
        ("shop", 0, 0),
        ("shop", 0, log_time - 10_000),
        ("shop", 0, log_time + 120_000),
    ]
    .map(|(text, schema_version, at)| (service(text), schema_version, Millis(at)))
}

fn same_decisions(state: &State, model: &Model) -> Result<(), TestCaseError> {
    let subjects = (0..SUBJECTS).flat_map(|a| (a..SUBJECTS).map(move |b| (a, b)));
    for (a, b) in subjects {
        let tokens: Vec<_> = if a == b { vec![subject(a)] } else { vec![subject(b), subject(a)] };
        for namespace in NAMESPACES.map(|text| Namespace::parse(text).unwrap()) {
            for (service, schema_version, at) in callers(state.log_time().0) {
                let root = PurposeName::root();
                let question = DecisionQuery {
                    namespace: &namespace,
                    tokens: &tokens,
                    purpose: &root,
                    service: &service,
                    schema_version,
                    min_revision: 0,
                    at,
                    region: None,
                };
                same_preferences(state, model, &question)?;
                for purpose in PURPOSES.into_iter().filter(|purpose| *purpose != "*") {
                    let question = DecisionQuery { purpose: &name(purpose), ..question };
                    let actual = state
                        .decide(&question)
                        .map(|verdict| {
                            (
                                verdict.decision,
                                verdict.reason,
                                verdict.event_id,
                                verdict.override_id,
                            )
                        })
                        .map_err(|rejection| rejection.reason());
                    prop_assert_eq!(actual, model.decide(&question), "{:?}", question);
                }
            }
        }
    }
    Ok(())
}

fn same_preferences(
    state: &State,
    model: &Model,
    question: &DecisionQuery<'_>,
) -> Result<(), TestCaseError> {
    let actual = state.preferences(question).map_err(|error| error.reason());
    let actual = actual.map(|found| {
        let decided = found.decisions.into_iter();
        let decided = decided
            .map(|(purpose, verdict)| {
                (purpose.to_string(), verdict.decision, verdict.reason, verdict.event_id)
            })
            .collect();
        let records = found.records.into_iter().map(|(_, record)| {
            let purpose = record.purpose.to_string();
            (record.token, purpose, record.from_signal, record.change, record.event_id)
        });
        (decided, records.collect())
    });
    prop_assert_eq!(actual, model.preferences(question), "{:?}", question);
    Ok(())
}

proptest! {
    #![proptest_config(super::cases(256))]

    #[test]
    fn replies_and_decisions_match_model(script in scripts(), level in 1..=2_u32) {
        let mut player = Player::at_level(level);
        let mut model = Model::new(level);
        for step in &script {
            let Some(command) = player.command(step) else { continue };
            let before = player.driven.state.hash();
            let events = player.driven.events.len();
            let reply = player.driven.apply(&command);
            let rejected = reply.is_err();
            let actual = comparable(reply.map_err(|rejection| rejection.reason()));
            prop_assert_eq!(actual, comparable(model.apply(&command)), "{:?}", command);
            let state = &player.driven.state;
            prop_assert_eq!(state.revision(), model.revision());
            prop_assert_eq!(state.revision(), player.driven.events.len() as u64);
            // Even a rejected command advances time, which can end overrides and imports. Those are
            // the only events that a rejected command may produce.
            let is_import_size = |anomaly: &Anomaly| anomaly.kind == AnomalyKind::ImportSize;
            let ended = |event: &Event| match &event.detail {
                Detail::Anomaly(found) => is_import_size(found),
                _ => event.kind == EventKind::OverrideEnded,
            };
            if rejected {
                prop_assert!(
                    player.driven.events[events..].iter().all(ended),
                    "a rejected command produced an event"
                );
            }
            let mut revisions = 1..=state.revision();
            let with_evidence: Vec<_> =
                revisions.by_ref().filter(|at| state.evidence_key(*at).is_some()).collect();
            prop_assert_eq!(with_evidence, model.evidence_revisions());
            if player.driven.events.len() == events {
                prop_assert_eq!(state.hash(), before, "the state hash changed without an event");
            }
        }
        same_decisions(&player.driven.state, &model)?;
    }

    #[test]
    fn replaying_events_reproduces_state(script in scripts()) {
        let mut player = Player::new();
        let mut hashes = Vec::new();
        for step in &script {
            if let Some(command) = player.command(step) {
                let _ = player.driven.apply(&command);
                hashes.push((player.driven.state.revision(), player.driven.state.hash()));
            }
        }
        let state = &player.driven.state;
        let mut folded = State::default();
        let mut ids = Vec::new();
        for (at, event) in player.driven.events.iter().enumerate() {
            let event = Event::decode(&event.encode()).unwrap();
            prop_assert_eq!(event.revision, at as u64 + 1, "revisions must be consecutive");
            for token in &event.tokens {
                let namespace = event.namespace.clone().unwrap();
                let last = folded.last_revision(&namespace, &token.subject.token);
                prop_assert_eq!(
                    token.previous,
                    last,
                    "an event's `previous` field must be the revision of the preceding event for \
                     the same subject token"
                );
            }
            folded.fold(&event).unwrap();
            ids.push(event.id);
            for (revision, hash) in &hashes {
                if *revision == folded.revision() {
                    prop_assert_eq!(*hash, folded.hash());
                }
            }
        }
        prop_assert_eq!(folded.hash(), state.hash());
        prop_assert!(folded.active_records().eq(state.active_records()));
        prop_assert!(folded.registry().purposes().eq(state.registry().purposes()));
        prop_assert!(folded.namespaces().eq(state.namespaces()));
        ids.sort_unstable();
        prop_assert!(ids.windows(2).all(|pair| pair[0] != pair[1]), "event IDs must be unique");
    }
}
