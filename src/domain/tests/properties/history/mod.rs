//! Compares the state with a model of the manual over random histories, which [`safety`],
//! [`upgrade`] and [`replicas`] also use. To change a rule, change the manual and [`model`] first.
//!
//! The histories have no changes to linked types, consent texts, `also_denied_by`, alternate
//! tokens, unnamed lists, or dated opt-ins and opt-outs with equal timestamps. They stay below the
//! limits on a person's identifiers and on an identifier's links.

mod cluster;
mod coverage;
mod examples;
mod explanations;
mod extras;
mod model;
mod periods;
mod regressions;
mod replicas;
mod safety;
mod steps;
mod upgrade;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use proptest::test_runner::contextualize_config;

use self::cluster::{Cluster, Query};
use self::coverage::{Coverage, StepEffect};
use self::model::Model;
use self::steps::{Action, Check, IDS, Id, Purpose, Region, SPACES, Step};
use crate::{Decision, FEATURE_LEVEL, Reason, fixtures::restored};

/// After each step but the last, one in this many checks is compared with the model.
const SAMPLING: usize = 6;

/// Returns the identifiers that a history names.
fn named_ids(history: &[Step]) -> Vec<Id> {
    let mut named = IDS.to_vec();
    named.retain(|id| history.iter().filter_map(Step::request).any(|(_, ids, _)| ids.contains(id)));
    named
}

/// Returns checks for each identifier of a history, and for several together.
fn checks(history: &[Step]) -> Vec<Check> {
    let mut named = named_ids(history);
    // The other members of a crowd are only linked.
    named.retain(|id| !matches!(id, Id::ExtraEmail(1..) | Id::ExtraAccount(1..)));
    let real = named.strip_suffix(&[Id::Digits]).unwrap_or(&named);
    let mut groups: Vec<_> = real.windows(2).map(<[_]>::to_vec).collect();
    if let [first, _, .., last] = *real {
        groups.extend([vec![first, last], real.to_vec()]);
    }
    let has_defaults = history.iter().any(|step| matches!(step, Step::SetDefaults(..)));
    let mut checks = Vec::new();
    for space in SPACES {
        let mut add = |ids: &[_], purpose, region| {
            checks.push(Check { space, ids: ids.to_vec(), purpose, region });
        };
        for ids in named.chunks(1).chain(groups.iter().map(Vec::as_slice)) {
            add(ids, Purpose::Marketing, None);
            add(ids, Purpose::Mail, None);
            add(ids, Purpose::Sms, (ids.len() > 1).then_some(Region::Germany));
            add(ids, Purpose::Sms, Some(Region::Texas));
            add(ids, Purpose::Profiling, None);
            if has_defaults {
                add(ids, Purpose::News, None);
            }
        }
        if !real.is_empty() {
            add(real, Purpose::Service, None);
        }
    }
    checks
}

/// Applies random histories, and calls `verify` for each of their checks.
fn after_each_history(mut verify: impl FnMut(&Cluster, &Query) -> Result<(), String>) {
    let start = Cluster::at_level(FEATURE_LEVEL);
    assert_for(extras::history, seeds(640), |history: &[Step]| {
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

/// Fails at the first difference from the model, or if the final snapshot does not open.
fn compare(mut cluster: Cluster, history: &[Step], coverage: &mut Coverage) -> Result<(), String> {
    let mut model = Model::new();
    let checks = checks(history);
    for (number, step) in (1..).zip(history) {
        let earlier = (!coverage.is_sufficient()).then(|| model.clone());
        let (actual, expected) = (cluster.apply(step), model.apply(step));
        if actual != expected {
            return Err(format!("{step:?} returns {actual:?} instead of {expected:?}"));
        }
        let stride = if number == history.len() { 1 } else { SAMPLING };
        for check in checks.iter().skip(number % stride).step_by(stride) {
            let verdict = cluster.decide(&cluster.query(check));
            let actual = (verdict.decision, verdict.reason);
            let after = model.reason(check);
            if actual != (decision(after), after) {
                return Err(format!(
                    "{check:?} returns {actual:?} instead of {after:?} at step {number}"
                ));
            }
            if let Some(earlier) = &earlier {
                coverage.note(&StepEffect { step, check, before: earlier.reason(check), after });
            }
        }
    }
    let state = &cluster.harness.state;
    (restored(state).hash() == state.hash()).then_some(()).ok_or("the snapshot differs".into())
}

/// Returns the seeds of the histories to run. See [`super::cases`].
fn seeds(full: u32) -> Range<u64> {
    let first =
        std::env::var("PROPTEST_RNG_SEED").map_or(0, |seed| seed.parse::<u64>().unwrap() << 32);
    first..first + u64::from(contextualize_config(super::cases(full)).cases)
}

/// Returns a history without one step, with a pause in its place, and without each of its
/// identifiers.
fn simpler(history: &[Step], index: usize) -> Vec<Vec<Step>> {
    let Some((step, later)) = history.get(index..).and_then(<[_]>::split_first) else {
        return Vec::new();
    };
    let mut steps = vec![Vec::new()];
    if !matches!(step, Step::Wait(_)) {
        steps.push(vec![Step::Wait(0)]);
    }
    if let Some((space, ids @ [_, _, ..], action)) = step.request() {
        for dropped in 0..ids.len() {
            let ids = [&ids[..dropped], &ids[dropped + 1..]].concat();
            let request =
                if matches!(step, Step::ByToken(..)) { Step::ByToken } else { Step::ByValue };
            if ids.len() > 1 || !matches!(action, Action::Link) {
                steps.push(vec![request(space, ids, action)]);
            }
        }
    }
    steps.iter().map(|step| [&history[..index], step, later].concat()).collect()
}

/// Asserts a property of the random histories that every feature level accepts.
fn assert_all(seeds: Range<u64>, property: impl FnMut(&[Step]) -> Result<(), String>) {
    assert_for(steps::history, seeds, property);
}

/// Asserts a property of random histories. Reports the first failures without their needless steps.
fn assert_for(
    history: fn(u64) -> Vec<Step>,
    seeds: Range<u64>,
    mut property: impl FnMut(&[Step]) -> Result<(), String>,
) {
    let mut property = |history: &[Step]| {
        catch_unwind(AssertUnwindSafe(|| property(history))).unwrap_or_else(|_| Err("panic".into()))
    };
    let mut failures = 0;
    for seed in seeds {
        let mut history = history(seed);
        let Err(mut difference) = property(&history) else {
            continue;
        };
        for index in (0..history.len()).rev().cycle().take(2 * history.len()) {
            let mut failing = simpler(&history, index).into_iter().filter_map(|simpler| {
                let found = property(&simpler).err()?;
                Some((simpler, found))
            });
            (history, difference) = failing.next().unwrap_or((history, difference));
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
        assert_for(extras::history, next.clone(), |history| {
            compare(start.clone(), history, &mut coverage)
        });
        next = next.end..next.end + 20;
    }
    println!("{} histories", next.start - seeds.start);
}
