//! Compares the state with a model of the manual at the current feature level, after every step of
//! random histories.
//!
//! To change a rule, change the manual and [`model`] first. [`deviations`] lists the cases in which
//! the state does not follow the manual.
//!
//! The histories have no browser signals, changes to purposes, consent texts, `also_denied_by`,
//! alternate tokens, unnamed lists, equal timestamps of opt-ins and opt-outs, or requests with
//! several purposes. They stay below the limit on a person's identifiers.

mod cluster;
mod coverage;
mod deviations;
mod model;
mod steps;

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{TestRunner, contextualize_config};

use self::cluster::Cluster;
use self::coverage::{Coverage, Effect};
use self::model::Model;
use self::steps::{Check, IDS, Purpose, Region, SPACES, Step, histories};
use crate::{Decision, Reason};

/// Returns checks for each identifier of a history, and for two identifiers together.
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
            checks.push(Check {
                space,
                ids: ids.to_vec(),
                purpose,
                region,
            });
        };
        for one in named.chunks(1) {
            add(one, Purpose::Marketing, None);
            add(one, Purpose::Mail, None);
            add(one, Purpose::Sms, None);
            add(one, Purpose::Sms, Some(Region::Texas));
            add(one, Purpose::Profiling, None);
        }
        if let Some(pair) = named.get(..2) {
            add(pair, Purpose::Mail, None);
            add(pair, Purpose::Sms, Some(Region::Germany));
            add(pair, Purpose::Service, None);
        }
    }
    checks
}

fn decision(reason: Reason) -> Decision {
    match reason {
        Reason::OptedOut | Reason::ConsentEnded | Reason::Unconfirmed | Reason::DefaultDeny => {
            Decision::Deny
        }
        Reason::OptedIn | Reason::DefaultAllow | Reason::Overridden | Reason::Essential => {
            Decision::Allow
        }
    }
}

/// Fails at the first difference. Omits each step whose effect the model cannot predict.
fn compare(history: &[Step], coverage: &mut Coverage) -> Result<(), String> {
    let (mut cluster, mut model, checks) = (Cluster::new(), Model::new(None), checks(history));
    let mut queries: Vec<_> = checks.iter().map(|check| cluster.query(check)).collect();
    let mut answers: Vec<_> = checks.iter().map(|check| model.check(check)[0]).collect();
    for step in history {
        let mut next = model.clone();
        let expected = next.apply(step);
        if next.unpredictable.is_some() {
            coverage.omitted_steps += 1;
            continue;
        }
        model = next;
        coverage.compared_steps += 1;
        let actual = cluster.apply(step);
        if actual != expected {
            return Err(format!(
                "{step:?} returns {actual:?} instead of {expected:?}"
            ));
        }
        if matches!(step, Step::Attach(_) | Step::Detach(_)) {
            queries = checks.iter().map(|check| cluster.query(check)).collect();
        }
        for ((check, query), answer) in checks.iter().zip(&queries).zip(&mut answers) {
            let (verdict, expected) = (cluster.decide(query), model.check(check));
            let (actual, after) = (verdict.decision, verdict.reason);
            if !expected.contains(&after) || actual != decision(after) {
                return Err(format!(
                    "{check:?} returns {actual:?} with {after:?} instead of {expected:?}"
                ));
            }
            let before = std::mem::replace(answer, after);
            coverage.note(&Effect {
                step,
                check,
                before,
                after,
            });
        }
    }
    Ok(())
}

/// Removes steps from a failing history for as long as it still fails, and describes the rest.
fn minimize(history: &[Step], difference: &str) -> String {
    for index in (0..history.len()).rev() {
        let shorter = [&history[..index], &history[index + 1..]].concat();
        if let Err(difference) = compare(&shorter, &mut Coverage::new()) {
            return minimize(&shorter, &difference);
        }
    }
    let steps: Vec<_> = history.iter().map(|step| format!("{step:?}")).collect();
    format!("{difference}, after:\n{}", steps.join("\n"))
}

#[test]
fn decisions_match_model() {
    let mut runner = TestRunner::new(contextualize_config(super::cases(1280)));
    let (cases, histories) = (runner.config().cases, histories());
    let mut coverage = Coverage::new();
    // Some seeds need additional histories for a rare feature.
    for count in 1..=cases.max(1000) {
        let history = histories.new_tree(&mut runner).unwrap().current();
        if let Err(difference) = compare(&history, &mut coverage) {
            let report = minimize(&history, &difference);
            panic!("the state disagrees with the model in history {count}: {report}");
        }
        if count >= cases && coverage.is_sufficient() {
            println!("{count} histories: {coverage:?}");
            return;
        }
    }
    panic!("the histories cover too little: {coverage:?}");
}
