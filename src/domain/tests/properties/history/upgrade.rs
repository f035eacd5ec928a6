//! Raises the feature level after a history at an earlier one.

use super::cluster::Cluster;
use super::steps::{Action, Step};
use super::{assert_all, checks, seeds};
use crate::Decision;

fn only_restricts(step: &Step) -> bool {
    let (Step::ByValue(.., action) | Step::ByToken(.., action)) = step else {
        return matches!(step, Step::Wait(_));
    };
    !matches!(
        action,
        Action::OptIn(..)
            | Action::Mark { .. }
            | Action::LeaveList(..)
            | Action::Unlink { keep_opt_outs: false, .. }
    )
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
    cluster.raise_level();
    verify(&cluster, "the raise")?;
    later.iter().filter(|step| only_restricts(step)).try_for_each(|step| {
        let _ = cluster.apply(step);
        verify(&cluster, &format!("{step:?}"))
    })
}

#[test]
fn raise_and_later_restrictions_keep_denials() {
    let start = Cluster::at_level(15);
    assert_all(seeds(1280), |history| {
        let (earlier, later) = history.split_at(history.len() * 2 / 3);
        keeps_denials(start.clone(), earlier, later)
    });
}

#[test]
fn raise_from_level_18_changes_no_decision() {
    let start = Cluster::at_level(18);
    assert_all(seeds(640), |history| {
        let mut cluster = start.clone();
        for step in history {
            let _ = cluster.apply(step);
        }
        let reasons = |cluster: &Cluster| -> Vec<_> {
            checks(history)
                .iter()
                .map(|check| cluster.decide(&cluster.query(check)).reason)
                .collect()
        };
        let before = reasons(&cluster);
        cluster.raise_level();
        (reasons(&cluster) == before)
            .then_some(())
            .ok_or_else(|| "the raise changes a decision".to_owned())
    });
}
