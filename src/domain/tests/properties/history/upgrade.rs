//! Raises the feature level after a history at an earlier one.

use super::cluster::{Cluster, namespace, token};
use super::examples::PLAIN;
use super::model::Model;
use super::steps::{Action, Id, Purpose, SPACES, Space, Step};
use super::{assert_all, checks, decision, seeds};
use crate::{Decision, Derivation, FEATURE_LEVEL};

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

/// Returns whether level 19 loses links that the model has after a step.
fn loses_links(step: &Step) -> bool {
    step.request().is_some_and(|(_, ids, _)| ids.len() > 1 && ids.contains(&Id::Loyalty))
}

/// Plays the steps that mean the same at level 19 and in the model, and then raises the level.
fn allows_only_with_model(mut cluster: Cluster, history: &[Step]) -> Result<(), String> {
    let mut model = Model::new();
    let mut detached = Vec::new();
    for step in history.iter().filter(|step| !loses_links(step)) {
        // At level 19, a child's kept opt-outs become copies when it rejoins the family.
        match step {
            Step::Detach(space) => detached.push(*space),
            Step::Attach(space) if detached.contains(space) => continue,
            _ => {}
        }
        let (mut next_cluster, mut next_model) = (cluster.clone(), model.clone());
        let has_same_outcome = next_cluster.apply(step) == next_model.apply(step);
        // Level 19 keeps less, such as nothing that a shared number still passes on.
        let events = &next_cluster.harness.events[cluster.harness.events.len()..];
        let was_written = |(space, id, derivation): &(Space, Id, Derivation)| {
            let tokens = [*space, Space::Company].map(|issuer| token(issuer, *id).token);
            events.iter().any(|event| {
                event.derivation == Some(*derivation)
                    && event.namespace == Some(namespace(*space))
                    && event.subjects().any(|one| tokens.contains(&one.token))
            })
        };
        // At level 19, a parent's unlink leaves the devices that a child has attached.
        let leaves_device =
            matches!(step.request(), Some((Space::Company, _, Action::Unlink { .. })))
                && next_model.devices_in_children() < model.devices_in_children();
        let has_same_outcome = has_same_outcome
            && !leaves_device
            && next_model.shared_marks() == 0
            && next_model.newly_kept(&model).iter().all(was_written);
        next_model.join_rings(false);
        // Links from before the raise make no crowd.
        let mut raised = next_model.clone();
        raised.join_rings(true);
        if has_same_outcome && SPACES.iter().all(|space| raised.crowds(*space) == 0) {
            (cluster, model) = (next_cluster, next_model);
        }
    }
    let mut denied = checks(history);
    denied.retain(|check| decision(cluster.reason(check)) == Decision::Deny);
    cluster.raise_level(FEATURE_LEVEL);
    model.join_rings(true);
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
