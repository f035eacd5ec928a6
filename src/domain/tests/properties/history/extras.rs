//! Adds the features that need level 20 to a history: topics, defaults, regions and groups.

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

use super::steps::{self, Action, Defaults, Id, List, Purpose, Region, Step};

/// Returns [`steps::history`] with some of its steps changed, and others inserted.
pub fn history(seed: u64) -> Vec<Step> {
    let mut rng = SmallRng::seed_from_u64(!seed);
    let mut history = Vec::new();
    for mut step in steps::history(seed) {
        if rng.random_bool(0.1) {
            history.push(new_defaults(&mut rng));
        }
        if let Step::ByValue(space, ids, action) | Step::ByToken(space, ids, action) = &mut step {
            if rng.random_bool(0.1) && *ids != [Id::Digits] {
                history.push(Step::ByValue(*space, ids.clone(), locate(&mut rng)));
            }
            name_topic(action, &mut rng);
            if rng.random_bool(0.3) {
                name_group(ids, *action, &mut rng);
            }
        }
        history.push(step);
    }
    history
}

fn new_defaults(rng: &mut SmallRng) -> Step {
    let purpose = *[Purpose::Marketing, Purpose::Mail, Purpose::News].choose(rng).unwrap();
    let follows = purpose != Purpose::Marketing && rng.random_bool(0.5);
    let denies = (!follows).then(|| rng.random_bool(0.3));
    // A request without regions would keep the current ones.
    let denies_in_eu = !follows || rng.random_bool(0.4);
    Step::SetDefaults(purpose, Defaults { denies, denies_in_eu })
}

fn locate(rng: &mut SmallRng) -> Action {
    let regions = [Region::Germany, Region::Reunion, Region::Texas, Region::Texas];
    Action::Locate(*regions.choose(rng).unwrap(), rng.random_bool(0.8))
}

fn name_topic(action: &mut Action, rng: &mut SmallRng) {
    if let Action::OptOut(purpose, _)
    | Action::DatedOptOut(purpose, _)
    | Action::OptIn(purpose, _)
    | Action::OptOutExcept(_, purpose)
    | Action::AskToConfirm(purpose)
    | Action::Import(_, purpose, _) = action
        && *purpose == Purpose::Mail
        && rng.random_bool(0.4)
    {
        *purpose = Purpose::News;
    }
}

/// Names the group alone, or beside the person.
fn name_group(ids: &mut Vec<Id>, action: Action, rng: &mut SmallRng) {
    match action {
        Action::Unlink { .. } | Action::Mark(_) | Action::Import(List::Bounces, ..) => {}
        _ if rng.random_bool(0.4) => *ids = vec![Id::Workspace],
        _ => ids.insert(rng.random_range(0..=ids.len()), Id::Workspace),
    }
}
