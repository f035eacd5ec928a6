//! Compares the state with a model of the manual over random histories, which [`upgrade`] and
//! [`replicas`] also use. To change a rule, change the manual and [`model`] first.
//!
//! The histories have no changes to purposes or linked types, consent texts, `also_denied_by`,
//! alternate tokens, unnamed lists, equal timestamps of opt-ins and opt-outs, or requests with
//! several purposes. They stay below the limit on a person's identifiers, and mark none as shared.

mod cluster;
mod coverage;
mod examples;
mod explanations;
mod model;
mod periods;
mod replicas;
mod steps;
mod upgrade;

use std::ops::Range;

use proptest::test_runner::contextualize_config;

use self::cluster::{Cluster, Query};
use self::coverage::{Coverage, StepEffect};
use self::model::Model;
use self::steps::{Check, IDS, Id, Purpose, Region, SPACES, Step, history};
use crate::{Decision, FEATURE_LEVEL, Reason};

/// Returns checks for each identifier of a history, and for several together.
fn checks(history: &[Step]) -> Vec<Check> {
    let mut named = IDS.to_vec();
    named.retain(|id| {
        history.iter().any(|step| match step {
            Step::ByValue(_, ids, _) | Step::ByToken(_, ids, _) => ids.contains(id),
            _ => false,
        })
    });
    let mut checks = Vec::new();
    for space in SPACES {
        let mut add = |ids: &[_], purpose, region| {
            checks.push(Check { space, ids: ids.to_vec(), purpose, region });
        };
        for one in named.chunks(1) {
            add(one, Purpose::Marketing, None);
            add(one, Purpose::Mail, None);
            add(one, Purpose::Sms, None);
            add(one, Purpose::Sms, Some(Region::Texas));
            add(one, Purpose::Profiling, None);
        }
        let real = named.strip_suffix(&[Id::Digits]).unwrap_or(&named);
        let mut groups: Vec<_> =
            [real.get(..2), real.get(1..3), Some(real)].into_iter().flatten().collect();
        groups.sort_unstable();
        groups.dedup();
        for group in groups.into_iter().filter(|group| group.len() > 1) {
            add(group, Purpose::Mail, None);
            add(group, Purpose::Sms, Some(Region::Germany));
            add(group, Purpose::Service, None);
        }
    }
    checks
}

/// Applies random histories, and calls `verify` for each of their checks.
fn after_each_history(mut verify: impl FnMut(&Cluster, &Query) -> Result<(), String>) {
    let start = Cluster::at_level(FEATURE_LEVEL);
    assert_all(seeds(640), |history: &[Step]| {
        let mut cluster = start.clone();
        for step in history {
            // A rejected step is part of the history too.
            let _ = cluster.apply(step);
        }
        cluster.harness.now += 1;
        checks(history).iter().try_for_each(|check| {
            verify(&cluster, &cluster.query(check))
                .map_err(|problem| format!("{check:?}: {problem}"))
        })
    });
}

fn decision(reason: Reason) -> Decision {
    match reason {
        Reason::OptedOut
        | Reason::Bounced
        | Reason::ConsentEnded
        | Reason::Unconfirmed
        | Reason::DefaultDeny => Decision::Deny,
        Reason::OptedIn | Reason::DefaultAllow | Reason::Overridden | Reason::Essential => {
            Decision::Allow
        }
    }
}

/// Fails at the first difference. After each step, compares the identifiers whose view has changed
/// in the model, and one other in turn. After the last step, compares all of them.
fn compare(mut cluster: Cluster, history: &[Step], coverage: &mut Coverage) -> Result<(), String> {
    let (mut model, checks) = (Model::new(), checks(history));
    let subjects = checks.chunk_by(|one, next| one.space == next.space && one.ids == next.ids);
    let subjects = subjects.map(|checks| {
        let views = model.views(&checks[0]);
        let answers = checks.iter().map(|check| (check, None, model::reasons(&views, check)[0]));
        (answers.collect::<Vec<_>>(), views)
    });
    let mut subjects: Vec<_> = subjects.collect();
    let count = subjects.len();
    for (number, step) in (1..).zip(history) {
        if let Some(exception) = model.exception(step) {
            *coverage.omitted_steps.entry(exception).or_default() += 1;
        } else {
            coverage.compared_steps += 1;
            let (actual, expected) = (cluster.apply(step), model.apply(step));
            if actual != expected {
                return Err(format!("{step:?} returns {actual:?} instead of {expected:?}"));
            }
        }
        for (index, (answers, views)) in subjects.iter_mut().enumerate() {
            if matches!(step, Step::Attach(_) | Step::Detach(_)) {
                for (_, query, _) in &mut *answers {
                    *query = None;
                }
            }
            let earlier = std::mem::replace(views, model.views(answers[0].0));
            if number < history.len() && number % count != index && earlier == *views {
                continue;
            }
            for (check, query, answer) in answers {
                let verdict = cluster.decide(query.get_or_insert_with(|| cluster.query(check)));
                let (actual, after) = (verdict.decision, verdict.reason);
                let expected = model::reasons(views, check);
                if !expected.contains(&after) || actual != decision(after) {
                    return Err(format!(
                        "{check:?} returns {actual:?} with {after:?} instead of {expected:?}"
                    ));
                }
                let before = std::mem::replace(answer, after);
                coverage.note_last_word(|| !model::strictest(views, check).contains(&after));
                coverage.note(&StepEffect { step, check, before, after });
            }
        }
    }
    Ok(())
}

/// Returns the seeds of the histories to run. See [`super::cases`].
fn seeds(full: u32) -> Range<u64> {
    let first =
        std::env::var("PROPTEST_RNG_SEED").map_or(0, |seed| seed.parse::<u64>().unwrap() << 32);
    first..first + u64::from(contextualize_config(super::cases(full)).cases)
}

/// Asserts a property of random histories. Reports the first failures without their needless steps.
fn assert_all(seeds: Range<u64>, mut property: impl FnMut(&[Step]) -> Result<(), String>) {
    let mut failures = 0;
    for seed in seeds {
        let mut history = history(seed);
        let Err(mut difference) = property(&history) else {
            continue;
        };
        for index in (0..history.len()).rev() {
            let shorter = [&history[..index], &history[index + 1..]].concat();
            if let Err(found) = property(&shorter) {
                (history, difference) = (shorter, found);
            }
        }
        let steps: Vec<_> = history.iter().map(|step| format!("{step:?}")).collect();
        println!("history {seed}: {difference}, after:\n{}\n", steps.join("\n"));
        failures += 1;
        if failures == 20 {
            break;
        }
    }
    assert_eq!(failures, 0, "the histories above fail");
}

#[test]
fn decisions_match_model() {
    let (start, seeds) = (Cluster::at_level(FEATURE_LEVEL), seeds(3200));
    let (mut coverage, mut next) = (Coverage::new(), seeds.clone());
    // Some seeds need additional histories for a rare feature.
    while !coverage.is_sufficient() {
        assert!(next.start < seeds.end + 2000, "the histories cover too little: {coverage:?}");
        assert_all(next.clone(), |history| compare(start.clone(), history, &mut coverage));
        next = next.end..next.end + 20;
    }
    println!("{} histories: {coverage:?}", next.start - seeds.start);
}
