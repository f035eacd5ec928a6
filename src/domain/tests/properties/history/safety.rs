//! The safety properties of `docs/design/decisions.md`. The answers come from the real state. The
//! model only recognizes the exceptions.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

use super::cluster::Cluster;
use super::model::Model;
use super::steps::{Action, Ago, Check, Id, List, Purpose, SPACES, Space, Step, Terms, Type};
use super::{assert_all, checks, decision, named_ids, seeds};
use crate::{Decision, FEATURE_LEVEL, Reason};

const UNLINK: Action = Action::Unlink { keep_opt_outs: false, together: false };

/// A step that only lets the time of one step pass.
const IDLE: Step = Step::Wait(0);

fn allows(reason: Reason) -> bool {
    decision(reason) == Decision::Allow
}

/// Returns a generator for the choices that a test makes about a step or a history. It depends only
/// on the last step, so that a failure survives the removal of others.
fn rng_for(history: &[Step]) -> SmallRng {
    let text = format!("{:?}", history.last());
    SmallRng::seed_from_u64(BuildHasherDefault::<DefaultHasher>::new().hash_one(text))
}

/// Returns a copy of a cluster after some steps, including those that it rejects.
fn play(cluster: &Cluster, steps: &[Step]) -> Cluster {
    let mut cluster = cluster.clone();
    for step in steps {
        let _ = cluster.apply(step);
    }
    cluster
}

fn same_answers(actual: &Cluster, expected: &Cluster, checks: &[Check]) -> Result<(), String> {
    for check in checks {
        let (actual, expected) = (actual.reason(check), expected.reason(check));
        if actual != expected {
            return Err(format!("{check:?} returns {actual:?} instead of {expected:?}"));
        }
    }
    Ok(())
}

/// Returns whether a step that only restricts may end the denial of a check.
fn may_end_denial(before: &Model, after: &Model, step: &Step, check: &Check) -> bool {
    let links = after.has_new_link(before);
    let erases = matches!(step.request(), Some((.., Action::Erase { .. })));
    // An erasure keeps only the opt-outs that deny an identifier alone.
    let changes_people = links || erases && check.ids.len() > 1;
    // That can end an inference, or show that a number's opt-in was this person's.
    let lenient = before.lenient_reason(check);
    let corrects = changes_people && allows(lenient);
    let changes_crowds = links && after.has_new_crowd(before, check.space)
        || erases && check.ids.len() > 1 && before.has_new_crowd(after, check.space);
    // An account's opt-in ends with its link, even if it has expired.
    let ends_expiry = erases
        && before.reason(check) == Reason::ConsentEnded
        && after.opt_ins_from_accounts(check) < before.opt_ins_from_accounts(check);
    // A brand's departure only suspends it.
    let resumes =
        after.linked_opt_ins_from_accounts(check) > before.linked_opt_ins_from_accounts(check);
    // An account's consent counts for its linked addresses and numbers.
    let has_account = check.ids.iter().any(|id| id.kind() == Type::Account);
    let extends_consent = links && has_account && lenient == Reason::DefaultDeny;
    // A kept opt-out must not deny an allowed child, so nothing is kept if all are allowed.
    let children = check.purpose.descendants();
    let was_allowed =
        |&purpose| before.reason(&Check { purpose, ..check.clone() }) != Reason::OptedOut;
    let keeps_nothing = erases && !children.is_empty() && children.iter().all(was_allowed);
    // The erasure of a shared identifier replaces its opt-outs, and counts only for its recipients.
    let erases_shared = erases && check.ids.len() > 1 && after.has_shared_erasure(check);
    corrects
        || erases_shared
        || changes_crowds
        || ends_expiry
        || resumes
        || extends_consent
        || keeps_nothing
        || after.has_shared_choice(before, check.space)
}

fn keeps_denials(mut cluster: Cluster, history: &[Step]) -> Result<(), String> {
    let mut model = Model::new();
    let checks = checks(history);
    for step in history {
        let mut denied = Vec::new();
        if step.request().is_some_and(|(.., action)| action.only_restricts()) {
            denied.extend(checks.iter().filter(|check| !allows(cluster.reason(check))));
        }
        let before = model.clone();
        let _ = cluster.apply(step);
        let _ = model.apply(step);
        for check in denied {
            if allows(cluster.reason(check)) && !may_end_denial(&before, &model, step, check) {
                return Err(format!("{step:?} allows {check:?}"));
            }
        }
    }
    Ok(())
}

#[test]
fn restriction_ends_no_denial() {
    let start = Cluster::at_level(FEATURE_LEVEL);
    assert_all(seeds(640), |history| keeps_denials(start.clone(), history));
}

#[test]
fn first_sharing_applies_the_parents_mark() {
    let placeholder = Action::Mark(crate::Mark::Placeholder);
    let history = [
        Step::ByValue(Space::Shop, vec![Id::Email, Id::Phone], Action::Link),
        Step::ByValue(Space::Shop, vec![Id::Email], Action::Signal),
        Step::ByToken(Space::Company, vec![Id::Email], placeholder),
        Step::Attach(Space::Shop),
        Step::ByToken(Space::Shop, vec![Id::Email], Action::OptOut(Purpose::Mail, None)),
    ];
    assert_eq!(keeps_denials(Cluster::at_level(FEATURE_LEVEL), &history), Ok(()));
}

#[test]
fn first_sharing_applies_the_parents_mark_in_the_parent() {
    let placeholder = Action::Mark(crate::Mark::Placeholder);
    let history = [
        Step::ByValue(Space::Shop, vec![Id::Email, Id::Account], Action::Link),
        Step::ByValue(Space::Shop, vec![Id::Email], Action::Signal),
        Step::ByToken(Space::Company, vec![Id::Email], placeholder),
        Step::Attach(Space::Shop),
        Step::ByValue(Space::Shop, vec![Id::Account], Action::OptOut(Purpose::Mail, None)),
        Step::ByToken(Space::Shop, vec![Id::Email], Action::OptOut(Purpose::Mail, None)),
    ];
    assert_eq!(keeps_denials(Cluster::at_level(FEATURE_LEVEL), &history), Ok(()));
}

/// Returns steps that share two identifiers' tokens and digits, which no removal takes back.
fn introduce(space: Space, ids: [Id; 2]) -> Vec<Step> {
    let links = ids.map(|id| Step::ByValue(space, vec![id, Id::Stranger], Action::Link));
    let unlink = Step::ByValue(space, vec![Id::Stranger], UNLINK);
    links.into_iter().flat_map(|link| [link, unlink.clone()]).collect()
}

/// Asserts that a mistake and its correction change no answer. `steps` receives a namespace and two
/// identifiers, and returns a preparation, and the mistake with its correction.
fn assert_restored(steps: impl Fn(Space, [Id; 2], &mut SmallRng) -> (Vec<Step>, [Step; 2])) {
    let start = Cluster::at_level(FEATURE_LEVEL);
    assert_all(seeds(640), |history| {
        let mut rng = rng_for(history);
        let mut ids = named_ids(history);
        ids.retain(|id| *id != Id::Digits);
        let cluster = play(&start, history);
        for space in SPACES {
            ids.shuffle(&mut rng);
            let Some(&pair) = ids.first_chunk() else {
                break;
            };
            let (preparation, mistake) = steps(space, pair, &mut rng);
            let prepared = play(&cluster, &[introduce(space, pair), preparation].concat());
            let corrected = play(&prepared, &mistake);
            same_answers(&corrected, &play(&prepared, &[IDLE, IDLE]), &checks(history))
                .map_err(|difference| format!("with {mistake:?}, {difference}"))?;
        }
        Ok(())
    });
}

#[test]
fn unlink_restores_earlier_answers() {
    assert_restored(|space, ids, _| {
        // An unlink removes all of an identifier's links, and the opt-ins that came through them.
        let link = |other| Step::ByValue(space, vec![ids[0], other], Action::Link);
        let unlink = Step::ByValue(space, vec![ids[0]], UNLINK);
        (vec![link(Id::Stranger), unlink.clone()], [link(ids[1]), unlink])
    });
}

#[test]
fn undo_restores_earlier_answers() {
    assert_restored(|space, ids, rng| {
        let purposes = [Purpose::All, Purpose::Marketing, Purpose::Mail, Purpose::Sms];
        // A dated row can make an existing entry anonymous, which an undo does not reverse.
        let (list, ago) =
            if rng.random_bool(0.3) { (List::Partners, Some(Ago(9))) } else { (List::Crm, None) };
        let import = Action::Import(list, *purposes.choose(rng).unwrap(), ago);
        let ids = ids[..rng.random_range(1..=2)].to_vec();
        (Vec::new(), [Step::ByValue(space, ids, import), Step::Undo(0)])
    });
}

/// The age in hours of the first choice when the first one arrives. It exceeds a history's length.
const FIRST_AGE: u64 = 48;

/// Returns a step as a link or a dated choice, unless its effect may depend on its arrival.
fn dated(step: &Step, ago: Ago) -> Option<Step> {
    let (space, ids, action) = step.request()?;
    let has = |kind| ids.iter().any(|id| id.kind() == kind);
    let action = match action {
        Action::OptOut(purpose, _) | Action::DatedOptOut(purpose, _) => {
            Action::DatedOptOut(purpose, ago)
        }
        // An account speaks for the address that it has when the opt-in arrives.
        Action::OptIn(..) if has(Type::Account) && !has(Type::Email) && !has(Type::Phone) => {
            return None;
        }
        Action::OptIn(purpose, terms) => {
            Action::OptIn(purpose, Terms { expressed: Some(ago), region: None, ..terms })
        }
        Action::Import(list, purpose, _) => Action::Import(list, purpose, Some(ago)),
        Action::Append(list, purpose, _) => Action::Append(list, purpose, Some(ago)),
        Action::Link => Action::Link,
        _ => return None,
    };
    // Whether an entry is anonymous depends on the order of its rows, unless all of them are.
    let is_row = matches!(action, Action::Import(..) | Action::Append(..));
    let ids = if is_row { &ids[..1] } else { ids };
    Some(match step {
        Step::ByToken(..) => Step::ByToken(space, ids.to_vec(), action),
        _ => Step::ByValue(space, ids.to_vec(), action),
    })
}

/// Returns whether a later opt-out deletes the opt-in of a step, which is stored if it arrives
/// after that opt-out, or a later opt-in supersedes it, so that its author would not be stored.
fn is_deleted(history: &[Step], index: usize) -> bool {
    let Some((space, ids, Action::OptIn(purpose, terms))) = history[index].request() else {
        return false;
    };
    history[index + 1..].iter().filter_map(Step::request).any(|(own_space, own_ids, action)| {
        let mut common = own_ids.iter().filter(|id| ids.contains(id));
        own_space == space
            && match action {
                Action::OptOut(own, _) | Action::DatedOptOut(own, _) => {
                    own == purpose && common.next().is_some()
                }
                Action::OptIn(own, later) => {
                    own == purpose
                        && (terms.valid_for_a_day || later.valid_for_a_day)
                        && common.any(|id| !id.kind().is_personal())
                }
                _ => false,
            }
    })
}

/// Delivers the steps with the given indexes. Each has the same date wherever it arrives. Returns
/// the index of the first rejected step.
fn deliver(start: &Cluster, history: &[Step], order: &[usize]) -> Result<Cluster, usize> {
    let mut cluster = start.clone();
    for (elapsed, &index) in (0..).zip(order) {
        let step = dated(&history[index], Ago(FIRST_AGE + elapsed - index as u64)).unwrap();
        cluster.apply(&step).map_err(|_| index)?;
    }
    Ok(cluster)
}

#[test]
fn arrival_order_and_redelivery_change_no_answer() {
    let start = Cluster::at_level(FEATURE_LEVEL);
    assert_all(seeds(640), |history| {
        let sibling = history.first().filter(|step| matches!(step, Step::Attach(_)));
        let start = play(&start, sibling.cloned().as_slice());
        let mut rng = rng_for(history);
        let mut ordered: Vec<_> = (0..history.len()).collect();
        ordered.retain(|&index| {
            dated(&history[index], Ago(0)).is_some() && !is_deleted(history, index)
        });
        // The author of a choice depends on whether its other identifiers are crowds yet.
        let mut model = Model::new();
        for step in sibling.into_iter().chain(ordered.iter().map(|index| &history[*index])) {
            let _ = model.apply(step);
        }
        ordered.retain(|&index| {
            history[index].request().is_some_and(|(_, ids, action)| {
                let names_crowd = ids.iter().any(|id| model.is_crowd_anywhere(*id));
                matches!(action, Action::Link) || ids.len() == 1 || !names_crowd
            })
        });
        let mut shuffled = ordered.clone();
        shuffled.extend(ordered.iter().filter(|_| rng.random_bool(0.3)));
        shuffled.shuffle(&mut rng);
        loop {
            let both = deliver(&start, history, &shuffled)
                .and_then(|actual| Ok((actual, deliver(&start, history, &ordered)?)));
            match both {
                Ok((actual, expected)) => {
                    let delay = (shuffled.len() - ordered.len()) as u64;
                    let actual = play(&actual, &[IDLE]);
                    let expected = play(&expected, &[Step::Wait(delay)]);
                    return same_answers(&actual, &expected, &checks(history))
                        .map_err(|difference| format!("in the order {shuffled:?}, {difference}"));
                }
                // A rejected opt-in stores nothing, so the comparison omits it.
                Err(rejected) => {
                    ordered.retain(|index| *index != rejected);
                    shuffled.retain(|index| *index != rejected);
                }
            }
        }
    });
}

/// Returns a write about another person or another purpose. It shares no token of the `ids`.
fn unrelated_write(model: &Model, ids: &[Id], rng: &mut SmallRng) -> Step {
    let space = *SPACES.choose(rng).unwrap();
    if let Some(&id) = ids.choose(rng)
        && !model.is_unshared(space, id)
        && rng.random_bool(0.7)
    {
        return Step::ByToken(space, vec![id], Action::OptOut(Purpose::Analytics, None));
    }
    let actions = [
        Action::OptOut(Purpose::All, None),
        Action::OptOutExcept(Purpose::All, Purpose::Mail),
        Action::Signal,
        Action::Append(List::Crm, Purpose::Marketing, None),
        Action::Erase { linked: true, related: true },
    ];
    Step::ByValue(space, vec![Id::Stranger], *actions.choose(rng).unwrap())
}

#[test]
fn unrelated_write_changes_no_answer() {
    let start = Cluster::at_level(FEATURE_LEVEL);
    assert_all(seeds(640), |history| {
        let ids = named_ids(history);
        let mut model = Model::new();
        let mut busy = Vec::new();
        let mut quiet = Vec::new();
        for step in history {
            let _ = model.apply(step);
            let _ = model.apply(&IDLE);
            let mut rng = rng_for(std::slice::from_ref(step));
            busy.extend([step.clone(), unrelated_write(&model, &ids, &mut rng)]);
            quiet.extend([step.clone(), IDLE]);
        }
        same_answers(&play(&start, &busy), &play(&start, &quiet), &checks(history))
            .map_err(|difference| format!("in {busy:?}, {difference}"))
    });
}
