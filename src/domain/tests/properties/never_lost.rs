//! Checks that an opt-out applies until a newer opt-in covers the purpose, and that retries are
//! idempotent.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::player::Player;
use super::script::{PURPOSES, SUBJECTS, Step, scripts};
use crate::{fixtures::*, *};

/// The (namespace, token, purpose) combinations that must be denied.
type Denied = BTreeSet<(Namespace, Token, &'static str)>;

fn on_path(purpose: &str, scope: &PurposeName) -> bool {
    name(purpose).is_within(scope)
}

/// Updates `denied` for `scope` and its descendant purposes. An opt-out adds these purposes to the
/// set, and an opt-in removes them.
fn mark(
    denied: &mut Denied,
    namespace: &Namespace,
    tokens: &[Token],
    scope: &PurposeName,
    change: Change,
) {
    for token in tokens {
        for purpose in PURPOSES.into_iter().filter(|purpose| *purpose != "*") {
            if on_path(purpose, scope) {
                let item = (namespace.clone(), *token, purpose);
                match change {
                    Change::OptOut => denied.insert(item),
                    Change::OptIn => denied.remove(&item),
                };
            }
        }
    }
}

/// Runs a check as the service `shop`. Returns the verdict if it is ALLOW, and `None` otherwise.
fn allows(state: &State, namespace: &Namespace, token: Token, purpose: &str) -> Option<Verdict> {
    let tokens = [SubjectToken { token, ..subject(0) }];
    let verdict = state.decide(&DecisionQuery {
        namespace,
        tokens: &tokens,
        purpose: &name(purpose),
        service: &service("shop"),
        schema_version: state.registry().schema_version(),
        min_revision: 0,
        at: state.log_time(),
        region: None,
    });
    verdict.ok().filter(|verdict| verdict.decision == Decision::Allow)
}

proptest! {
    #![proptest_config(super::cases(256))]

    #[test]
    fn opt_out_is_never_lost(script in scripts()) {
        let mut player = Player::new();
        let mut denied = Denied::new();
        let mut signalled = BTreeSet::new();
        let mut answered = BTreeSet::new();
        for step in &script {
            let Some(command) = player.command(step) else { continue };
            let from = player.driven.events.len();
            let reply = player.driven.apply(&command);
            for event in &player.driven.events[from..] {
                let Some(namespace) = &event.namespace else { continue };
                let tokens: Vec<_> = event.tokens.iter().map(|t| t.subject.token).collect();
                for (scope, change) in event.changes() {
                    let mut new = tokens.clone();
                    if event.signal == Signal::Gpc {
                        // A repeated signal does not revoke consent given after the first signal.
                        new.retain(|t| signalled.insert((namespace.clone(), *t, scope.clone())));
                        new.retain(|t| !answered.contains(&(namespace.clone(), *t)));
                    } else if change == Change::OptIn {
                        let earlier = signalled.iter().map(|(name, t, _)| (name.clone(), *t));
                        answered.extend(
                            earlier.filter(|(name, t)| name == namespace && tokens.contains(t)),
                        );
                    }
                    // Skip events that only propagate an earlier preference. Such an event does not
                    // revoke consent that the person gave after stating that preference. The
                    // `acknowledged_opt_outs` module tests this case.
                    if event.follows.is_none() {
                        mark(&mut denied, namespace, &new, scope, change);
                    }
                }
            }
            // A redundant opt-out succeeds without producing an event, but its purposes must still
            // be denied afterward. Retries are excluded from this rule.
            if let (
                Body::SetPreference(set),
                Ok(CommandOutcome::Preference(Recorded { revision, changed: false, .. }))
            ) = (&command.body, &reply)
                && !matches!(step, Step::Retry { .. })
            {
                prop_assert!(*revision <= player.driven.state.revision());
                let tokens: Vec<_> = set.tokens.iter().map(|t| t.token).collect();
                for scope in &set.denied {
                    mark(&mut denied, &set.namespace, &tokens, scope, Change::OptOut);
                }
            }
            let state = &player.driven.state;
            for (namespace, token, purpose) in &denied {
                let essential = state.registry().get(&name(purpose)).is_some_and(|p| p.essential);
                let allowed = allows(state, namespace, *token, purpose);
                let by_override = |verdict: &Verdict| verdict.override_id.is_some();
                prop_assert!(
                    allowed.as_ref().is_none_or(by_override) || essential,
                    "{} is allowed in {}",
                    purpose,
                    namespace
                );
            }
        }
    }

    /// Checks two rules. First, an override can cause an ALLOW only if a second principal approved
    /// it and it has not expired or been revoked. Second, a single principal cannot make a purpose
    /// essential or change its default to ALLOW.
    #[test]
    fn widening_allow_requires_two_principals(script in scripts()) {
        let mut player = Player::new();
        for step in &script {
            let Some(command) = player.command(step) else { continue };
            let before = player.driven.state.clone();
            let from = player.driven.events.len();
            let _ = player.driven.apply(&command);
            let state = &player.driven.state;
            for event in &player.driven.events[from..] {
                let widened = before.registry().purposes().any(|old| {
                    state.registry().get(&old.name).is_some_and(|new| {
                        let is_dropped = |other| !new.also_denied_by.contains(other);
                        !old.essential && (
                            new.essential
                                || (old.default_deny && !new.default_deny)
                                || old.also_denied_by.iter().any(is_dropped)
                        )
                    })
                });
                let essential = |state: &State|
                    state.registry().purposes().filter(|purpose| purpose.essential).count();
                let lowered = PURPOSES.iter().any(|at| {
                    let at = name(at);
                    // A removed purpose has no schema floor, and checks for it are rejected.
                    state.schema_needed(&at)
                        .is_some_and(|now| Some(now) < before.schema_needed(&at))
                });
                if widened || lowered || essential(state) > essential(&before) {
                    prop_assert!(event.proposed_by.is_some());
                }
                if let Some(proposer) = &event.proposed_by {
                    prop_assert!(
                        *proposer != event.principal,
                        "the proposer approved their own change"
                    );
                }
            }
            for token in (0..SUBJECTS).map(|n| subject(n).token) {
                for purpose in PURPOSES.into_iter().filter(|purpose| *purpose != "*") {
                    let verdict = allows(state, &Namespace::default_namespace(), token, purpose);
                    let Some(id) = verdict.and_then(|verdict| verdict.override_id) else {
                        continue
                    };
                    let of = |kind| {
                        let mut events = player.driven.events.iter();
                        events.find(|event| event.kind == kind && event.change_id == Some(id))
                    };
                    let (proposed, began) = (
                        of(EventKind::ChangeProposed).unwrap(),
                        of(EventKind::OverrideBegan).unwrap()
                    );
                    prop_assert!(proposed.principal != began.principal);
                    prop_assert!(
                        of(EventKind::OverrideRevoked).is_none()
                            && of(EventKind::OverrideEnded).is_none()
                    );
                    let Detail::Proposed(change) = &proposed.detail else {
                        panic!("expected a proposed change")
                    };
                    let ProposedChange::Override(terms) = &**change else {
                        panic!("expected an override")
                    };
                    prop_assert!(state.log_time() < terms.expires_at);
                    // A check must also treat the override as expired once the check's own
                    // timestamp reaches the expiry time. This applies even if no command has
                    // advanced the state's clock that far.
                    let late = state.decide(&DecisionQuery {
                        namespace: &Namespace::default_namespace(),
                        tokens: &[SubjectToken { token, ..subject(0) }],
                        purpose: &name(purpose),
                        service: &service("shop"),
                        schema_version: state.registry().schema_version(),
                        min_revision: 0,
                        at: terms.expires_at,
region: None,
});
                    prop_assert!(late.is_ok_and(|verdict| verdict.override_id != Some(id)));
                }
            }
        }
    }

    #[test]
    fn accepted_request_is_idempotent(script in scripts(), level in 2..=FEATURE_LEVEL) {
        let mut player = Player::at_level(level);
        for step in &script {
            let Some(command) = player.command(step) else { continue };
            let reply = player.driven.apply(&command);
            if matches!(reply, Err(_) | Ok(CommandOutcome::OptOuts { .. })) {
                continue;
            }
            // Above feature level 2, opt-outs are not idempotent, so skip them. At those levels, an
            // opt-out is accepted regardless of its request ID. If the opt-out is no longer in
            // effect, a retry applies the opt-out again.
            let opts_out = match &command.body {
                Body::SetPreference(set) =>
                    set.opt_in.is_empty() || matches!(step, Step::Retry { .. }),
                Body::ReportSignal(_) => true,
                _ => false,
            };
            if opts_out && level > 2 {
                continue;
            }
            // Simulate a retry through another leader with a different clock, on both the live
            // state and a state restored from a snapshot.
            let mut again = command.clone();
            again.event_id = again.event_id.derive(1);
            again.received_at.0 += 2 * DAY;
            let mut restored =
                State::from_chunks(player.driven.state.chunks().map(Ok::<_, ()>)).unwrap();
            for state in [&mut player.driven.state.clone(), &mut restored] {
                // Advance the state's clock with a no-op first, so that any expiry events are not
                // mistaken for effects of the retry.
                let idle = Command {
                    body: Body::ReportUsage(ReportUsage {
                        mistakes: Vec::new(),
                        node_id: 9,
                        start: 9,
                        number: 1,
                        services: Vec::new(),
                        lifted: Vec::new(),
                    }),
                    ..again.clone()
                };
                state.apply(&idle);
                let (revision, hash) = (state.revision(), state.hash());
                let retried = state.apply(&again);
                // The opt-outs of a mixed request count as repeated, which may be journaled.
                let is_mixed = matches!(&again.body, Body::SetPreference(set) if set.has_opt_out());
                for (event, _) in &retried.events {
                    prop_assert!(is_mixed && event.kind == EventKind::Repeated);
                }
                if retried.events.is_empty() {
                    prop_assert_eq!((state.revision(), state.hash()), (revision, hash));
                }
                match (&reply, &retried.reply) {
                    (
                        Ok(CommandOutcome::Import { next_row, .. }),
                        Ok(CommandOutcome::Import { changed: 0, next_row: again, .. })
                    ) => {
                        prop_assert_eq!(next_row, again);
                    }
                    // Usage reports have no request ID. The usage table's own tests cover their
                    // deduplication.
                    (Ok(CommandOutcome::Done { .. }), Ok(CommandOutcome::Done { .. })) => {}
                    (first, again) => prop_assert_eq!(first, again),
                }
            }
        }
    }
}
