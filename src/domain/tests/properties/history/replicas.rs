//! Compares a node with gates, a backup, a snapshot and a watcher.

use std::collections::BTreeMap;

use super::super::gates;
use super::cluster::{Cluster, namespace, purpose_name, token};
use super::examples::PLAIN;
use super::model::Model;
use super::steps::{self, Action, Check, Id, SPACES, Space, Step};
use super::{assert_all, assert_for, checks, extras, seeds};
use crate::{fixtures::*, *};

fn replicas_agree(cluster: Cluster, history: &[Step]) -> Result<(), String> {
    replicas_agree_after(cluster, history, |cluster| cluster.raise_level(FEATURE_LEVEL))
}

/// Plays a history. In its middle, makes a change and restarts a second node from a snapshot.
fn replicas_agree_after(
    mut cluster: Cluster,
    history: &[Step],
    change: fn(&mut Cluster),
) -> Result<(), String> {
    let (mut change_log, mut index) = (ChangeLog::default(), 1);
    let mut follower = gates::register(&mut cluster.harness, &mut change_log);
    let subscriptions = SPACES
        .map(|space| Subscription { namespaces: vec![namespace(space)], purposes: names(&["*"]) });
    let join = |state: &State, change_log: &ChangeLog| {
        subscriptions.each_ref().map(|one| gates::snapshot(state, change_log, one, 10_000))
    };
    let mut early_gates = join(&follower, &change_log);
    for (number, step) in history.iter().enumerate() {
        cluster.harness.log = Some(Vec::new());
        if number == history.len() / 2 {
            follower = restored(&follower);
            change(&mut cluster);
        }
        let _ = cluster.apply(step);
        for command in cluster.harness.log.take().unwrap() {
            index += 1;
            change_log.record(follower.apply_at(index, std::slice::from_ref(&command)).1);
        }
        for (gate, subscription) in early_gates.iter_mut().zip(&subscriptions) {
            let changes =
                change_log.changes_since(&follower, subscription, gate.position().unwrap());
            if changes.and_then(|changes| gate.apply(changes)).is_none() {
                *gate = gates::snapshot(&follower, &change_log, subscription, 10_000);
            }
        }
    }
    let late_gates = join(&follower, &change_log);
    let StateHarness { state, events, now, .. } = &cluster.harness;
    let mut backup = State::default();
    for event in events {
        let event =
            Event::decode(&event.encode()).map_err(|error| format!("{error}: {event:?}"))?;
        backup.fold_from_backup(&event).map_err(|error| format!("{error}: {event:?}"))?;
    }
    let copies = [("backup", backup), ("snapshot", restored(state)), ("restarted node", follower)];
    if let Some((name, _)) = copies.iter().find(|(_, copy)| copy.hash() != state.hash()) {
        return Err(format!("the {name} has another hash"));
    }
    for check in checks(history) {
        let query = cluster.query(&check);
        let (expected, query) = (cluster.decide(&query).reason, query.at(*now));
        let copies = copies.iter().map(|(name, copy)| (*name, copy.decide(&query).unwrap()));
        // A gate leaves a check to a node if it depends on the time.
        let gates = [("early gate", &early_gates), ("late gate", &late_gates)].into_iter();
        let gates =
            gates.filter_map(|(name, all)| Some((name, all[check.space as usize].decide(&query)?)));
        if let Some((name, Verdict { reason, .. })) =
            copies.chain(gates).find(|(_, verdict)| verdict.reason != expected)
        {
            return Err(format!(
                "the {name} returns {reason:?} instead of {expected:?} for {check:?}"
            ));
        }
    }
    Ok(())
}

#[test]
fn gates_backups_and_snapshots_match_node() {
    let start = Cluster::at_level(FEATURE_LEVEL);
    assert_for(extras::history, seeds(256), |history| replicas_agree(start.clone(), history));
}

#[test]
fn gates_backups_and_snapshots_match_node_after_linked_type_becomes_group() {
    let start = Cluster::at_level(FEATURE_LEVEL);
    let declare = |cluster: &mut Cluster| cluster.declare_groups(&["workspace", "loyalty"]);
    assert_all(seeds(256), |history| replicas_agree_after(start.clone(), history, declare));
}

#[test]
fn gates_backups_and_snapshots_match_upgraded_node() {
    let start = Cluster::at_level(15);
    assert_all(seeds(128), |history| replicas_agree(start.clone(), history));
}

#[test]
fn backup_matches_node_after_erasure_of_repeated_opt_out() {
    let opt_out = Action::OptOut(steps::Purpose::All, None);
    let erase = Action::Erase { linked: false, related: false };
    let history =
        [opt_out, opt_out, erase].map(|action| Step::ByValue(Space::Shop, vec![Id::Email], action));
    assert_eq!(replicas_agree(Cluster::at_level(FEATURE_LEVEL), &history), Ok(()));
}

#[test]
fn gate_does_not_extend_a_consent_to_an_erased_identifier() {
    let opt_in = Action::OptIn(steps::Purpose::Sms, PLAIN);
    let unlink = Action::Unlink { keep_opt_outs: false, together: false };
    let history = [
        (Space::Brand, vec![Id::Email], Action::Erase { linked: false, related: true }),
        (Space::Brand, vec![Id::WorkEmail, Id::Phone], opt_in),
        (Space::Company, vec![Id::Phone, Id::Account], unlink),
        (Space::Company, vec![Id::Phone, Id::WorkEmail], opt_in),
    ];
    let history = history.map(|(space, ids, action)| Step::ByValue(space, ids, action));
    assert_eq!(replicas_agree(Cluster::at_level(FEATURE_LEVEL), &history), Ok(()));
}

/// The purposes that the watcher tracks. Both are allowed by default.
const WATCHED: [steps::Purpose; 2] = [steps::Purpose::Marketing, steps::Purpose::Mail];

/// The decisions that follow from events alone. `None` means that the watcher must call `Check`.
#[derive(Default)]
struct Watcher(BTreeMap<(Option<Namespace>, Token, steps::Purpose), Option<Decision>>);

impl Watcher {
    fn replay(&mut self, event: &Event) {
        use EventKind::{OptIn, OptOut, Preferences, Released};
        if !matches!(event.kind, OptOut | OptIn | Preferences | Released) {
            return;
        }
        let is_derived = event.follows.is_some() || event.derivation.is_some();
        let is_new_opt_out = event.kind == OptOut
            && event.signal != Signal::Gpc
 // A row can repeat an old entry for some of its identifiers.
 && (event.list.is_none() || event.tokens.len() == 1)
            && event.expressed_at.is_none_or(|at| at == event.received_at);
        for purpose in WATCHED {
            let name = purpose_name(purpose);
            let is_named =
                event.purposes.iter().any(|own| name.is_within(own) || own.is_within(&name));
            let listed = event.decisions.iter().find(|(own, _)| *own == name);
            let decision = match listed.map(|(_, decision)| *decision) {
                None if !is_named && event.kind != Preferences => continue,
                Some(Decision::Allow) => Some(Decision::Allow),
                // A DENY for several identifiers does not tell which of them it applies to.
                Some(Decision::Deny) if event.tokens.len() == 1 && is_derived => {
                    Some(Decision::Deny)
                }
                // A notice can have exceptions, and omits an ALLOW that is uncertain.
                None if is_derived => None,
                _ => (is_named && is_new_opt_out).then_some(Decision::Deny),
            };
            for subject in event.subjects() {
                self.0.insert((event.namespace.clone(), subject.token, purpose), decision);
            }
        }
    }

    /// Looks up the first part of a subject token, and then the second if it is extended.
    fn decision(&self, check: &Check, is_extended: bool) -> Option<Decision> {
        let get = |part| {
            let token = token(part, check.ids[0]).token;
            self.0.get(&(Some(namespace(check.space)), token, check.purpose))
        };
        let second = if is_extended { get(Space::Company) } else { None };
        *get(check.space).or(second).unwrap_or(&Some(Decision::Allow))
    }
}

/// Returns whether a step can change a decision in a way that preference events do not describe.
fn is_unwatched(step: &Step) -> bool {
    match step {
        Step::ByValue(.., action) | Step::ByToken(.., action) => match action {
            Action::OptIn(_, terms) => terms.valid_for_a_day,
            // A bounce has no notice in a child.
            Action::Import(list, ..) | Action::Append(list, ..) | Action::AppendIfNew(list, ..) => {
                *list == steps::List::Bounces
                    && matches!(step.request(), Some((Space::Company, ..)))
            }
            action => matches!(action, Action::AskToConfirm(_)),
        },
        Step::Override(..) | Step::SetDefaults(..) => true,
        Step::Attach(_) | Step::Detach(_) | Step::Undo(_) | Step::Wait(_) => false,
    }
}

fn watcher_agrees(mut cluster: Cluster, history: &[Step]) -> Result<(), String> {
    let (mut watcher, mut checks) = (Watcher::default(), checks(history));
    // A ten-digit hash has no event for a number that was never linked.
    let has_digits = checks.iter().any(|check| check.ids == [Id::Digits]);
    checks.retain(|check| {
        check.ids.len() == 1
            && WATCHED.contains(&check.purpose)
            && !(has_digits && check.ids == [Id::Phone])
    });
    let mut model = Model::new();
    for step in history.iter().filter(|step| !is_unwatched(step)) {
        let first = cluster.harness.events.len();
        let _ = cluster.apply(step);
        let _ = model.apply(step);
        for event in &cluster.harness.events[first..] {
            watcher.replay(event);
        }
        for check in &checks {
            // No event can combine two tokens that the cluster does not know to belong together.
            let id = check.ids[0];
            let own = (Some(namespace(check.space)), token(check.space, id).token, check.purpose);
            if model.is_unshared(check.space, id)
                && (model.stores(check.space, id) || watcher.0.contains_key(&own))
            {
                continue;
            }
            let is_child = cluster.harness.state.parent(&namespace(check.space)).is_some();
            if let Some(decision) = watcher.decision(check, is_child)
                && decision != cluster.decide(&cluster.query(check)).decision
            {
                return Err(format!("only the watcher returns {decision:?} for {check:?}"));
            }
        }
    }
    Ok(())
}

#[test]
fn watcher_learns_what_the_parent_keeps_beyond_a_shared_address() {
    use Id::{Account, Email, OtherAccount, WorkEmail};
    let keep = Action::Unlink { keep_opt_outs: true, together: false };
    let history = [
        (vec![Email, Account], Action::Link),
        (vec![Email, OtherAccount], Action::Link),
        (vec![Email], Action::Mark(Mark::Shared)),
        (vec![Account, Id::ExtraAccount(0), WorkEmail], Action::Link),
        (vec![WorkEmail], Action::OptOut(steps::Purpose::Sms, None)),
        (vec![WorkEmail], keep),
    ];
    let history = history.map(|(ids, action)| Step::ByValue(Space::Brand, ids, action));
    assert_eq!(watcher_agrees(Cluster::at_level(FEATURE_LEVEL), &history), Ok(()));
}

#[test]
fn replaying_watcher_matches_node() {
    let start = Cluster::at_level(FEATURE_LEVEL);
    assert_all(seeds(1280), |history| watcher_agrees(start.clone(), history));
}
