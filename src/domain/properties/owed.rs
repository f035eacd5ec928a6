//! What the person is owed: once her opt-out is acknowledged, no question about her is allowed for what she refused, by whatever name she
//! goes, unless she herself said otherwise later.
//!
//! Judged without a look at the rules of apply: all that was acknowledged is put in the order in which it was wished for. An opt-out
//! counts from when it was received, also one that changed nothing; an opt-in from when it was made, or, where its author had seen the
//! subject's last revision, from when it came. So an opt-in that comes late allows nothing that it would not have allowed in time.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};

use super::player::Player;
use super::script::{PURPOSES, SUBJECTS, Step, scripts};
use crate::{fixtures::*, *};

/// When something counts from: a time, and among what has the same, its place in the log; 0 where only the time is known.
type Moment = (u64, usize);

/// Something that was said, and acknowledged.
struct Said {
    at: Moment,
    /// The names for which it holds.
    names: Vec<Token>,
    place: PurposeName,
    change: Change,
    signalled: bool,
}

struct Heard {
    /// Whether an opt-out covers all that the person means by it: her other names too, and each whole of which she refused a part.
    whole: bool,
    said: Vec<Said>,
    /// Names that were given together: they are one person's.
    persons: Vec<Vec<Token>>,
}

impl Heard {
    fn new(whole: bool) -> Self {
        Self {
            whole,
            said: Vec::new(),
            persons: Vec::new(),
        }
    }

    /// Takes names for one person's. What she refuses under one of them she refuses under those that are new to her, unless she has
    /// consented to it there since.
    fn meet(&mut self, tokens: &[SubjectToken]) {
        if !self.whole {
            return;
        }
        let mut names: Vec<Token> = tokens.iter().map(|it| it.token).collect();
        let known = |person: &Vec<Token>| person.iter().any(|it| names.contains(it));
        let persons = std::mem::take(&mut self.persons);
        let (same, others): (Vec<_>, Vec<_>) = persons.into_iter().partition(known);
        self.persons = others;
        names.extend(same.concat());
        self.persons.push(names.clone());
        for at in 0..self.said.len() {
            let out = &self.said[at];
            let mut theirs = out.names.iter().filter(|it| names.contains(it));
            if out.change == Change::OptIn || theirs.all(|it| self.is_lifted(out, *it, &out.place))
            {
                continue;
            }
            let since = &self.said[at..];
            let consented = |name: &Token| {
                let here = since.iter().filter(|back| back.place == out.place);
                let mut back = here.filter(|back| back.change == Change::OptIn);
                back.any(|back| back.names.contains(name))
            };
            let signalled = |name: &Token| out.signalled && self.has_signal(*name, &out.place);
            let new = |it: &&Token| !out.names.contains(it) && !consented(it) && !signalled(it);
            let new: Vec<Token> = names.iter().filter(new).copied().collect();
            self.said[at].names.extend(new);
        }
    }

    fn note(
        &mut self,
        at: Moment,
        tokens: &[SubjectToken],
        places: &[PurposeName],
        change: Change,
    ) {
        self.said.extend(places.iter().map(|place| Said {
            at,
            names: tokens.iter().map(|it| it.token).collect(),
            place: place.clone(),
            change,
            signalled: false,
        }));
    }

    /// A signal that comes again is no new word, nor is one from another browser of the same person.
    fn note_signal(&mut self, at: Moment, tokens: &[SubjectToken], places: &[PurposeName]) {
        for place in places {
            for token in tokens.iter().map(|it| it.token) {
                let person = self.persons.iter().find(|names| names.contains(&token));
                let names = person.map_or(std::slice::from_ref(&token), Vec::as_slice);
                if !names.iter().any(|name| self.has_signal(*name, place)) {
                    self.said.push(Said {
                        at,
                        names: vec![token],
                        place: place.clone(),
                        change: Change::OptOut,
                        signalled: true,
                    });
                }
            }
        }
    }

    fn has_signal(&self, name: Token, place: &PurposeName) -> bool {
        let mut said = self.said.iter();
        said.any(|it| it.signalled && it.place == *place && it.names.contains(&name))
    }

    /// Whether a later opt-in under a name lifts an opt-out from between it and a purpose.
    fn is_lifted(&self, out: &Said, name: Token, purpose: &PurposeName) -> bool {
        self.said.iter().any(|back| {
            back.change == Change::OptIn
                && back.names.contains(&name)
                && back.at > out.at
                && back.place.is_within(&out.place)
                && purpose.is_within(&back.place)
        })
    }

    /// Whether an opt-out stands against a purpose, or against a part of it.
    fn denies(&self, state: &State, name: Token, purpose: &PurposeName) -> bool {
        // Nobody is out of what has become essential.
        let essential = |at| state.registry().get(at).is_some_and(|at| at.essential);
        let mut outs = self.said.iter().filter(|it| it.change == Change::OptOut);
        outs.any(|out| {
            let asked = if purpose.is_within(&out.place) {
                purpose
            } else if self.whole && out.place.is_within(purpose) && !essential(&out.place) {
                &out.place
            } else {
                return false;
            };
            out.names.contains(&name) && !self.is_lifted(out, name, asked)
        })
    }
}

/// Plays a script by the rules of a level, and asks after each step. `whole` is what the person means by it.
fn play(script: &[Step], level: u32, whole: bool) -> Result<(), TestCaseError> {
    let mut player = Player::at_level(level);
    let mut heard = Heard::new(whole);
    let mut answered = BTreeSet::new();
    let default = Namespace::default_namespace();
    for (number, step) in (1..).zip(script) {
        let Some(command) = player.command(step) else {
            continue;
        };
        let next_row = match &command.body {
            Body::ImportChunk(chunk) => player
                .driven
                .state
                .import_next_row(&default, &chunk.import_id),
            _ => 0,
        };
        let reply = player.driven.apply(&command);
        let state = &player.driven.state;
        let now = (state.log_time().0, number);
        // A retry says nothing new, but that the person still refuses what she refused.
        let mut is_new = |id: RequestId| answered.insert(id);
        match (&command.body, &reply) {
            (Body::SetPreference(set), Ok(CommandOutcome::OptOuts { purposes, .. }))
                if set.namespace == default =>
            {
                heard.note(now, &set.tokens, purposes, Change::OptOut);
                heard.meet(&set.tokens);
            }
            (Body::SetPreference(set), Ok(_)) if set.namespace == default => {
                let made_at = match set.if_last_revision {
                    Some(_) => now,
                    None => (set.request_id.timestamp().0.min(now.0), number),
                };
                let new = is_new(set.request_id);
                if new || whole {
                    heard.note(now, &set.tokens, &set.opt_out, Change::OptOut);
                }
                if new {
                    heard.note(made_at, &set.tokens, &set.opt_in, Change::OptIn);
                }
                heard.meet(&set.tokens);
            }
            (Body::ReportSignal(report), Ok(CommandOutcome::Signal { purposes, .. }))
                if is_new(report.request_id) =>
            {
                heard.note_signal(now, &report.tokens, purposes);
                heard.meet(&report.tokens);
            }
            (Body::ImportChunk(chunk), Ok(CommandOutcome::Import { refusals, .. })) => {
                for (number, row) in (chunk.first_row..).zip(&chunk.rows) {
                    let refused = refusals.iter().any(|(at, _)| *at == number);
                    if let ImportRow::OptOut {
                        tokens, purposes, ..
                    } = row
                        && !refused
                        && number >= next_row
                    {
                        heard.note(now, tokens, purposes, Change::OptOut);
                        heard.meet(tokens);
                    }
                }
            }
            _ => {}
        }
        for subject in (0..SUBJECTS).map(subject) {
            for purpose in PURPOSES.into_iter().filter(|it| *it != "*").map(name) {
                let tokens = std::slice::from_ref(&subject);
                let Ok(verdict) = decide(state, "default", tokens, purpose.as_str()) else {
                    continue;
                };
                let lifted = matches!(verdict.reason, Reason::Essential | Reason::Overridden);
                prop_assert!(
                    verdict.decision == Decision::Deny
                        || lifted
                        || !heard.denies(state, subject.token, &purpose),
                    "{} is allowed to {:?} after {:?}",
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
    fn nothing_that_a_person_refused_is_allowed(script in scripts(), level in 2..=FEATURE_LEVEL) {
        play(&script, level, level > 2)?;
    }
}

#[test]
fn the_rules_before_level_3_allowed_what_a_person_refused() {
    for level in [1, 2] {
        let config = ProptestConfig {
            failure_persistence: None,
            ..ProptestConfig::default()
        };
        let mut runner =
            TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
        let found = runner.run(&scripts(), |script| play(&script, level, true));
        assert!(found.is_err(), "{level}");
    }
}
