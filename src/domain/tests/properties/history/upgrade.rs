//! Raises the feature level after a history at an earlier one.

use std::collections::BTreeSet;

use super::cluster::{Cluster, namespace, purpose_name, token};
use super::examples::PLAIN;
use super::model::Model;
use super::steps::{Action, IDS, Id, List, Purpose, SPACES, Space, Step};
use super::{assert_all, checks, decision, seeds};
use crate::{Decision, Event, EventKind, FEATURE_LEVEL, Token};

/// The last feature level that copied opt-outs along links.
const COPYING_LEVEL: u32 = 19;

fn only_restricts(step: &Step) -> bool {
    let Some((.., action)) = step.request() else {
        return matches!(step, Step::Wait(_));
    };
    action.only_restricts()
        || matches!(action, Action::AskToConfirm(_) | Action::Unlink { keep_opt_outs: true, .. })
}

/// Plays `earlier`, raises the level, and then plays the restrictions among the `later` steps.
fn keeps_denials(mut cluster: Cluster, earlier: &[Step], later: &[Step]) -> Result<(), String> {
    for step in earlier {
        let _ = cluster.apply(step);
    }
    let checks = checks(earlier).into_iter().map(|check| (cluster.query(&check), check, false));
    let mut checks: Vec<_> = checks.collect();
    let mut verify = |cluster: &Cluster, cause: &str| {
        for (query, check, was_denied) in &mut checks {
            let is_denied = cluster.decide(query).decision == Decision::Deny;
            if std::mem::replace(was_denied, is_denied) && !is_denied {
                return Err(format!(
                    "{cause} allows {check:?}, with {} steps before the raise",
                    earlier.len()
                ));
            }
        }
        Ok(())
    };
    verify(&cluster, "nothing")?;
    cluster.raise_level(COPYING_LEVEL);
    verify(&cluster, "the raise")?;
    later.iter().filter(|step| only_restricts(step)).try_for_each(|step| {
        let _ = cluster.apply(step);
        verify(&cluster, &format!("{step:?}"))
    })
}

#[test]
fn raise_to_level_19_and_later_restrictions_keep_denials() {
    let start = Cluster::at_level(15);
    assert_all(seeds(1280), |history| {
        let (earlier, later) = history.split_at(history.len() * 2 / 3);
        keeps_denials(start.clone(), earlier, later)
    });
}

#[test]
fn raise_from_level_18_to_19_changes_no_decision() {
    let start = Cluster::at_level(18);
    assert_all(seeds(640), |history| {
        let mut cluster = start.clone();
        for step in history {
            let _ = cluster.apply(step);
        }
        let reasons = |cluster: &Cluster| -> Vec<_> {
            checks(history).iter().map(|check| cluster.reason(check)).collect()
        };
        let before = reasons(&cluster);
        cluster.raise_level(COPYING_LEVEL);
        (reasons(&cluster) == before)
            .then_some(())
            .ok_or_else(|| "the raise changes a decision".to_owned())
    });
}

/// Returns the namespace that has issued a token, and its identifier.
fn identify(wanted: Token) -> (Space, Id) {
    let mut all = SPACES.into_iter().flat_map(|space| IDS.map(|id| (space, id)));
    all.find(|(space, id)| token(*space, *id).token == wanted).unwrap()
}

/// Returns the stored links of level 19, whose rings and unlinks follow other rules.
fn stored_links(cluster: &Cluster) -> impl Iterator<Item = [(Space, Id); 2]> {
    SPACES.into_iter().flat_map(|space| IDS.map(|id| (space, id))).flat_map(|(space, id)| {
        let others = cluster.harness.state.earlier_links(&namespace(space), token(space, id).token);
        others.into_iter().map(move |other| [(space, id), identify(other)])
    })
}

/// Returns the namespace and the identifier of each token in the events that match a predicate.
fn written(events: &[Event], matches: impl Fn(&Event) -> bool) -> BTreeSet<(Space, Id)> {
    let in_space = |space| {
        let own = events.iter().filter(move |one| one.namespace == Some(namespace(space)));
        let tokens = own.filter(|one| matches(one)).flat_map(Event::subjects);
        tokens.map(move |one| (space, identify(one.token).1))
    };
    SPACES.into_iter().flat_map(in_space).collect()
}

/// Plays the steps that make the same statements at level 19 and in the model, and then raises the
/// level.
fn allows_only_with_model(mut cluster: Cluster, history: &[Step]) -> Result<(), String> {
    let mut model = Model::new();
    let mut detached = Vec::new();
    for step in history {
        // At level 19, a child's kept opt-outs become copies when it rejoins the family.
        match step {
            Step::Detach(space) => detached.push(*space),
            Step::Attach(space) if detached.contains(space) => continue,
            // At level 19, an undated bounce can get the date of an opt-out.
            Step::ByValue(.., Action::Import(List::Bounces, _, None))
            | Step::ByToken(.., Action::Import(List::Bounces, _, None)) => continue,
            // Level 19 also takes a custom ID for the author of a number's opt-in.
            Step::ByValue(_, ids, Action::OptIn(..) | Action::OptOutExcept(..))
            | Step::ByToken(_, ids, Action::OptIn(..) | Action::OptOutExcept(..))
                if ids.contains(&Id::Phone) && ids.contains(&Id::Loyalty) =>
            {
                continue;
            }
            _ => {}
        }
        let (mut next_cluster, mut next_model) = (cluster.clone(), model.clone());
        let has_same_outcome = next_cluster.apply(step) == next_model.apply(step);
        next_model.adopt_links(stored_links(&next_cluster));
        // Level 19 keeps less, such as nothing that a shared number still passes on.
        let events = &next_cluster.harness.events[cluster.harness.events.len()..];
        let was_kept = |(space, id, derivation, purpose)| {
            let is_same = |one: &Event| {
                (one.kind, one.derivation) == (EventKind::OptOut, Some(derivation))
                    && one.purposes.contains(&purpose_name(purpose))
            };
            written(events, is_same).contains(&(space, id))
        };
        if has_same_outcome
            && next_model.shared_marks() == 0
            && next_model.newly_kept(&model).into_iter().all(was_kept)
            && next_model.newly_erased() == written(events, Event::is_erasure)
            // Links from before the raise make no crowd.
            && SPACES.iter().all(|space| next_model.crowds(*space) == 0)
        {
            (cluster, model) = (next_cluster, next_model);
        }
    }
    let mut denied = checks(history);
    denied.retain(|check| decision(cluster.reason(check)) == Decision::Deny);
    cluster.raise_level(FEATURE_LEVEL);
    model.guess_authors();
    for check in denied {
        let expected = model.reason(&check);
        if decision(cluster.reason(&check)) == Decision::Allow
            && decision(expected) == Decision::Deny
        {
            return Err(format!("the raise allows {check:?}, but the model returns {expected:?}"));
        }
    }
    Ok(())
}

#[test]
fn raise_from_level_19_ends_only_denials_that_model_ends() {
    let start = Cluster::at_level(COPYING_LEVEL);
    assert_all(seeds(1280), |history| allows_only_with_model(start.clone(), history));
}

#[test]
fn raise_attributes_a_signal_that_a_person_has_repeated() {
    let history = [
        (vec![Id::Phone], Action::Signal),
        (vec![Id::WorkEmail], Action::OptIn(Purpose::Profiling, PLAIN)),
        (vec![Id::Phone, Id::Email], Action::Signal),
        (vec![Id::Email], Action::OptIn(Purpose::Mail, PLAIN)),
    ];
    let history = history.map(|(ids, action)| Step::ByValue(Space::Shop, ids, action));
    assert_eq!(allows_only_with_model(Cluster::at_level(COPYING_LEVEL), &history), Ok(()));
}
