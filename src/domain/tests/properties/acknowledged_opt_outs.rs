//! Checks that an acknowledged opt-out denies its purposes for all of the person's identifiers
//! until the person opts in again.
//!
//! The checker is independent of `State::apply`. It orders acknowledged preferences by time, as
//! follows:
//!
//! - An opt-out is ordered by the time it was received, even if it changed nothing.
//! - An opt-in is normally ordered by the time its request was created. A delayed opt-in therefore
//!   cannot revoke an opt-out that arrived during the delay.
//! - An opt-in that includes the subject's last revision is ordered by the time it was received,
//!   because the caller has seen every earlier change.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};

use super::player::Player;
use super::script::{PURPOSES, SUBJECTS, Step, scripts};
use crate::{fixtures::*, *};

/// The time at which a preference takes effect, with the log position as a tiebreaker.
type Moment = (u64, usize);

/// An acknowledged preference.
struct AcknowledgedPreference {
    at: Moment,
    /// The subject tokens that the preference applies to.
    names: Vec<Token>,
    /// The tokens in its request.
    holders: Vec<Token>,
    scope: PurposeName,
    change: Change,
    signalled: bool,
}

struct OptOutChecker {
    /// Whether an opt-out also covers the person's linked identifiers and the ancestors of its
    /// purpose.
    person_wide: bool,
    /// Whether an opt-out ends for everyone once its holders have opted in, and the narrower choice
    /// of one request wins.
    has_latest_wish: bool,
    preferences: Vec<AcknowledgedPreference>,
    /// Groups of tokens that appeared in the same request and therefore belong to one person.
    persons: Vec<Vec<Token>>,
    first_signals: BTreeMap<Token, Moment>,
}

impl OptOutChecker {
    fn new(person_wide: bool, has_latest_wish: bool) -> Self {
        let (preferences, persons, first_signals) = Default::default();
        Self { person_wide, has_latest_wish, preferences, persons, first_signals }
    }

    /// Links `tokens` as one person. Existing opt-outs are extended to each newly linked token,
    /// except where that token has a later opt-in for the same purpose.
    fn link(&mut self, tokens: &[SubjectToken]) {
        if !self.person_wide {
            return;
        }
        let mut names: Vec<Token> = tokens.iter().map(|subject| subject.token).collect();
        let known = |person: &Vec<Token>| person.iter().any(|token| names.contains(token));
        let persons = std::mem::take(&mut self.persons);
        let (same, others): (Vec<_>, Vec<_>) = persons.into_iter().partition(known);
        self.persons = others;
        names.extend(same.concat());
        self.persons.push(names.clone());
        for at in 0..self.preferences.len() {
            let out = &self.preferences[at];
            let mut theirs = out.names.iter().filter(|token| names.contains(token));
            if out.change == Change::OptIn
                || theirs.all(|token| self.is_lifted(out, *token, &out.scope))
            {
                continue;
            }
            let since = &self.preferences[at..];
            let consented = |name: &Token| {
                let here = since.iter().filter(|opt_in| opt_in.scope == out.scope);
                let mut opt_in = here.filter(|opt_in| opt_in.change == Change::OptIn);
                opt_in.any(|opt_in| opt_in.names.contains(name))
            };
            let signalled = |name: &Token| out.signalled && self.has_signal(*name, &out.scope);
            let new = |token: &&Token| {
                !out.names.contains(token) && !consented(token) && !signalled(token)
            };
            let new: Vec<Token> = names.iter().filter(new).copied().collect();
            self.preferences[at].names.extend(new);
        }
    }

    fn record(
        &mut self,
        at: Moment,
        tokens: &[SubjectToken],
        scopes: &[PurposeName],
        change: Change,
    ) {
        self.preferences.extend(scopes.iter().map(|scope| AcknowledgedPreference {
            at,
            names: tokens.iter().map(|subject| subject.token).collect(),
            holders: tokens.iter().map(|subject| subject.token).collect(),
            scope: scope.clone(),
            change,
            signalled: false,
        }));
    }

    /// Records a GPC signal. The signal is ignored if the same person has already sent one from any
    /// browser.
    fn record_signal(&mut self, at: Moment, tokens: &[SubjectToken], scopes: &[PurposeName]) {
        for scope in scopes {
            for token in tokens.iter().map(|subject| subject.token) {
                // A token's first signal also dates the purposes that were added since.
                let first = *self.first_signals.entry(token).or_insert(at);
                let at = if self.has_latest_wish { first } else { at };
                let person = self.persons.iter().find(|names| names.contains(&token));
                let names = person.map_or(std::slice::from_ref(&token), Vec::as_slice);
                if !names.iter().any(|name| self.has_signal(*name, scope)) {
                    self.preferences.push(AcknowledgedPreference {
                        at,
                        names: vec![token],
                        holders: vec![token],
                        scope: scope.clone(),
                        change: Change::OptOut,
                        signalled: true,
                    });
                }
            }
        }
    }

    fn has_signal(&self, name: Token, scope: &PurposeName) -> bool {
        let mut preferences = self.preferences.iter();
        preferences.any(|preference| {
            preference.signalled && preference.scope == *scope && preference.names.contains(&name)
        })
    }

    /// Returns whether the opt-out `out` no longer applies to `purpose` because of a later opt-in
    /// for the token `name`. The opt-in's purpose must be on the path from the opt-out's purpose
    /// down to `purpose`, inclusive.
    fn is_lifted(&self, out: &AcknowledgedPreference, name: Token, purpose: &PurposeName) -> bool {
        self.preferences.iter().any(|opt_in| {
            opt_in.change == Change::OptIn
                && opt_in.names.contains(&name)
                && (opt_in.at > out.at || self.has_latest_wish && opt_in.at.1 == out.at.1)
                && opt_in.scope.is_within(&out.scope)
                && purpose.is_within(&opt_in.scope)
        })
    }

    /// Returns whether an opt-out applies to `purpose` or to one of its descendants.
    fn denies(&self, state: &State, name: Token, purpose: &PurposeName) -> bool {
        // An opt-out of a purpose that has become essential does not deny its ancestors.
        let essential = |at| state.registry().get(at).is_some_and(|at| at.essential);
        let mut outs =
            self.preferences.iter().filter(|preference| preference.change == Change::OptOut);
        outs.any(|out| {
            let target = if purpose.is_within(&out.scope) {
                purpose
            } else if self.person_wide && out.scope.is_within(purpose) && !essential(&out.scope) {
                &out.scope
            } else {
                return false;
            };
            let is_lifted = |token: &Token| self.is_lifted(out, *token, target);
            out.names.contains(&name)
                && !is_lifted(&name)
                && !(self.has_latest_wish && out.holders.iter().all(is_lifted))
        })
    }
}

/// Runs a script at a feature level and checks all decisions after each step. With `person_wide`,
/// opt-outs must also cover linked identifiers and ancestor purposes.
fn play(script: &[Step], level: u32, person_wide: bool) -> Result<(), TestCaseError> {
    let mut player = Player::at_level(level);
    let mut checker = OptOutChecker::new(person_wide, level >= Feature::LatestWish.level());
    let mut seen_ids = BTreeSet::new();
    let default = Namespace::default_namespace();
    for (number, step) in (1..).zip(script) {
        let Some(command) = player.command(step) else {
            continue;
        };
        let next_row = match &command.body {
            Body::ImportChunk(chunk) => {
                player.driven.state.import_next_row(&default, &chunk.import_id)
            }
            _ => 0,
        };
        let reply = player.driven.apply(&command);
        let state = &player.driven.state;
        let now = (state.log_time().0, number);
        // A retry applies the request's opt-outs again, but not its opt-ins, so track which request
        // IDs are new.
        let mut is_new = |id: RequestId| seen_ids.insert(id);
        match (&command.body, &reply) {
            (Body::SetPreference(set), Ok(CommandOutcome::OptOuts { purposes, .. }))
                if set.namespace == default =>
            {
                checker.record(now, &set.tokens, purposes, Change::OptOut);
                checker.link(&set.tokens);
            }
            (Body::SetPreference(set), Ok(_)) if set.namespace == default => {
                let made_at = match set.if_last_revision {
                    Some(_) => now,
                    None => (set.request_id.timestamp().0.min(now.0), number),
                };
                let new = is_new(set.request_id);
                if new || person_wide {
                    checker.record(now, &set.tokens, &set.denied, Change::OptOut);
                }
                if new {
                    checker.record(made_at, &set.tokens, &set.opt_in, Change::OptIn);
                }
                checker.link(&set.tokens);
            }
            (Body::ReportSignal(report), Ok(CommandOutcome::Signal { purposes, .. }))
                if is_new(report.request_id) =>
            {
                checker.record_signal(now, &report.tokens, purposes);
                checker.link(&report.tokens);
            }
            (Body::ImportChunk(chunk), Ok(CommandOutcome::Import { refusals, .. })) => {
                for (number, row) in (chunk.first_row..).zip(&chunk.rows) {
                    let rejected = refusals.iter().any(|(at, _)| *at == number);
                    if let ImportRow::OptOut { tokens, purposes, .. } = row
                        && !rejected
                        && number >= next_row
                    {
                        checker.record(now, tokens, purposes, Change::OptOut);
                        checker.link(tokens);
                    }
                }
            }
            _ => {}
        }
        for subject in (0..SUBJECTS).map(subject) {
            for purpose in PURPOSES.into_iter().filter(|text| *text != "*").map(name) {
                let tokens = std::slice::from_ref(&subject);
                let Ok(verdict) = decide(state, "default", tokens, purpose.as_str()) else {
                    continue;
                };
                let lifted = matches!(verdict.reason, Reason::Essential | Reason::Overridden);
                prop_assert!(
                    verdict.decision == Decision::Deny
                        || lifted
                        || !checker.denies(state, subject.token, &purpose),
                    "{} is allowed for {:?} after {:?}",
                    purpose,
                    subject.token,
                    command
                );
            }
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(super::cases(256))]

    #[test]
    fn acknowledged_opt_outs_are_always_enforced(script in scripts(), level in 2..=FEATURE_LEVEL) {
        play(&script, level, level > 2)?;
    }
}

#[test]
fn levels_below_3_violate_person_wide_opt_outs() {
    for level in [1, 2] {
        let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
        let mut runner =
            TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
        let found = runner.run(&scripts(), |script| play(&script, level, true));
        assert!(found.is_err(), "{level}");
    }
}
