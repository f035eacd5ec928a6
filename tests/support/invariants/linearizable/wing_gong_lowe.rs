//! The second of two linearizability checkers (invariant I1). It ignores revisions and searches for
//! any order of a subject's calls that is consistent with the responses.
//!
//! At each step, the search tries every call that has no pending predecessor (Wing and Gong,
//! "Testing and Verifying Concurrent Objects", JPDC 1993). It memoizes the set of linearized calls
//! together with the resulting state (Lowe, "Testing for Linearizability", CCPE 2017).
//!
//! Three more pruning rules limit the cost of indeterminate writes, whose outcome is unknown.
//! First, identical writes are tried only in the order in which they began. Second, after reaching
//! a dead end, the search skips any configuration that differs from it only by having linearized
//! additional indeterminate writes. Third, no write removes a record, so none is tried while a
//! remaining read shows that its record is absent.

use std::collections::{BTreeMap, HashMap};

use super::super::history::{Call, Change, History, Key, Operation, Outcome, Rule, Tick};
use super::super::requests::{effect, origins};
use super::super::verdict::Findings;
use super::model::{CanonicalState, Model};

/// Maximum number of steps before a search gives up.
pub const STEPS: usize = 20_000;
/// Maximum number of calls in one search.
const MAX_CALLS: usize = 1_024;

/// A successful read, or a write that definitely or possibly took effect.
#[derive(Clone, Copy)]
struct Action<'a> {
    begun: Tick,
    /// `None` for an indeterminate write, which may take effect at any later time or never.
    ended: Option<Tick>,
    operation: &'a Operation,
}

/// A bitset of linearized calls.
type CallSet = Vec<u64>;

/// Checks linearizability, limiting each search to `steps` steps.
pub fn check(history: &History, steps: usize) -> Findings {
    let mut findings = Findings::default();
    for actions in partition(actions(history)) {
        let summary = format!("{} calls, such as {}", actions.len(), actions[0].operation);
        if actions.len() > MAX_CALLS {
            findings.gave_up.push(summary);
            continue;
        }
        let mut search = Search {
            history,
            actions: &actions,
            tried: HashMap::new(),
            left: steps,
            best: empty_set(&actions),
        };
        match search.explains(empty_set(&actions), &Model::default()) {
            Some(true) => {}
            Some(false) => {
                let stuck = search.stuck();
                findings
                    .violation("by search: no order of these calls explains the responses", stuck);
            }
            None => findings.gave_up.push(summary),
        }
    }
    findings
}

/// Converts the history to actions. If several attempts of a write had the same effect, they are
/// merged into one action.
fn actions(history: &History) -> Vec<Action<'_>> {
    let mut actions: Vec<Action<'_>> = Vec::new();
    let mut first: HashMap<(&str, &str), usize> = HashMap::new();
    for operation in &history.operations {
        let action = Action {
            begun: operation.begun,
            ended: operation.ended.filter(|_| operation.outcome.revision().is_some()),
            operation,
        };
        match &operation.call {
            _ if operation.outcome == Outcome::Failed => {}
            Call::Set { request_id, .. } => match first.get(&(&**request_id, effect(operation))) {
                Some(at) if actions[*at].operation.call == operation.call => {
                    let request = &mut actions[*at];
                    request.begun = request.begun.min(action.begun);
                    let ends = [request.ended, action.ended].into_iter().flatten();
                    request.ended = ends.min();
                }
                _ => {
                    // An earlier attempt of the same opt-out may have ended with an unknown
                    // outcome. That attempt could have caused the effect reported here, and could
                    // also take effect a second time. Add a duplicate of the attempt to model both
                    // effects.
                    if let Some(at) = first.get(&(&**request_id, ""))
                        && actions[*at].ended.is_none()
                        && actions[*at].operation.call == operation.call
                    {
                        actions.push(actions[*at]);
                    }
                    first.insert((request_id, effect(operation)), actions.len());
                    actions.push(action);
                }
            },
            Call::Check { .. } | Call::Preferences { .. } => {
                if action.ended.is_some() {
                    actions.push(action);
                }
            }
        }
    }
    actions.extend(origins(history).reapplied.into_iter().map(|operation| Action {
        begun: operation.begun,
        ended: None,
        operation,
    }));
    actions.sort_by_key(|action| action.begun);
    actions
}

fn subjects(call: &Call) -> Vec<(&str, &str)> {
    match call {
        Call::Set { changes, .. } => changes.keys().map(Key::subject).collect(),
        Call::Check { namespace, tokens, .. } | Call::Preferences { namespace, tokens } => {
            tokens.iter().map(|token| (namespace.as_str(), token.as_str())).collect()
        }
    }
}

/// Partitions the actions into groups that share no subject, even transitively.
fn partition(actions: Vec<Action<'_>>) -> Vec<Vec<Action<'_>>> {
    let mut groups: BTreeMap<usize, Vec<Action<'_>>> = BTreeMap::new();
    let mut group_of: HashMap<(&str, &str), usize> = HashMap::new();
    for (new, action) in actions.into_iter().enumerate() {
        let subjects = subjects(&action.operation.call);
        let known = subjects.iter().filter_map(|subject| group_of.get(subject));
        let mut known: Vec<usize> = known.copied().collect();
        known.sort_unstable();
        known.dedup();
        // Merge the smaller groups into the largest.
        known.sort_by_key(|group| groups.get(group).map_or(0, Vec::len));
        let own = known.pop().unwrap_or(new);
        let moved = known.iter().filter_map(|group| groups.remove(group));
        let moved: Vec<Action<'_>> = moved.flatten().chain([action]).collect();
        for action in &moved {
            for subject in self::subjects(&action.operation.call) {
                group_of.insert(subject, own);
            }
        }
        groups.entry(own).or_default().extend(moved);
    }
    let mut groups: Vec<Vec<Action<'_>>> = groups.into_values().collect();
    for actions in &mut groups {
        actions.sort_by_key(|action| action.begun);
    }
    groups
}

struct Search<'a> {
    history: &'a History,
    actions: &'a [Action<'a>],
    /// The dead ends that the search has already reached. Each key consists of the successful calls
    /// linearized so far and the resulting state. The value has one item for each time that the
    /// search failed at that key: the set of indeterminate writes that had also been linearized.
    tried: HashMap<(CallSet, CanonicalState<'a>), Vec<CallSet>>,
    left: usize,
    best: CallSet,
}

fn empty_set(actions: &[Action<'_>]) -> CallSet {
    vec![0; actions.len().div_ceil(64)]
}

fn has(done: &CallSet, at: usize) -> bool {
    done[at / 64] & (1 << (at % 64)) != 0
}

fn with(mut done: CallSet, at: usize) -> CallSet {
    done[at / 64] |= 1 << (at % 64);
    done
}

fn size(done: &CallSet) -> u32 {
    done.iter().map(|bits| bits.count_ones()).sum()
}

fn is_within(done: &CallSet, other: &CallSet) -> bool {
    done.iter().zip(other).all(|(own, other)| own & !other == 0)
}

impl<'a> Search<'a> {
    /// Returns whether the remaining actions can be linearized, or `None` if the step budget runs
    /// out.
    fn explains(&mut self, mut done: CallSet, model: &Model<'a>) -> Option<bool> {
        // Reads do not change the state, so linearize every valid read immediately.
        while let Some(at) = self.next_valid_read(&done, model) {
            done = with(done, at);
        }
        let (mut answered, mut spent) = (empty_set(self.actions), empty_set(self.actions));
        for (at, action) in self.actions.iter().enumerate().filter(|(at, _)| has(&done, *at)) {
            let part = match action.ended {
                Some(_) => &mut answered,
                None => &mut spent,
            };
            *part = with(std::mem::take(part), at);
        }
        if size(&answered) > size(&self.best) {
            self.best.clone_from(&answered);
        }
        if self.first_end(&done).is_none() {
            return Some(true);
        }
        let before = self.tried.entry((answered, model.canonical())).or_default();
        if before.iter().any(|before| is_within(before, &spent)) {
            return Some(false);
        }
        before.push(spent);
        self.left = self.left.checked_sub(1)?;
        for at in self.changes(&done) {
            if let Call::Set { changes, .. } = &self.actions[at].operation.call
                && self.explains(with(done.clone(), at), &model.with(changes))?
            {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Returns the writes that can be linearized next, acknowledged writes first.
    fn changes(&self, done: &CallSet) -> Vec<usize> {
        let mut found: Vec<usize> = Vec::new();
        for at in self.next(done) {
            let action = &self.actions[at];
            let Call::Set { changes, .. } = &action.operation.call else {
                continue;
            };
            let same = |other: &usize| {
                let other = &self.actions[*other];
                other.ended.is_none()
                    && matches!(
                        &other.operation.call,
                        Call::Set { changes: others, .. } if others == changes
                    )
            };
            // Identical indeterminate writes are interchangeable, so try only the earliest.
            let is_premature = || changes.keys().any(|key| self.is_absent_later(done, key));
            if action.ended.is_some() || !(found.iter().any(same) || is_premature()) {
                found.push(at);
            }
        }
        found.sort_by_key(|at| self.actions[*at].ended.is_none());
        found
    }

    /// Returns whether a read that is not linearized yet found no record for `key`.
    fn is_absent_later(&self, done: &CallSet, key: &Key) -> bool {
        let mut left = self.actions.iter().enumerate().filter(|(at, _)| !has(done, *at));
        left.any(|(_, Action { operation, .. })| {
            matches!(&operation.outcome, Outcome::Preferences { records, .. }
                if !records.contains_key(key) && subjects(&operation.call).contains(&key.subject()))
        })
    }

    /// Returns the earliest end tick among the successful calls that are not yet linearized.
    fn first_end(&self, done: &CallSet) -> Option<Tick> {
        let left = self.actions.iter().enumerate();
        let left = left.filter(|(at, _)| !has(done, *at));
        left.filter_map(|(_, action)| action.ended).min()
    }

    /// Returns the remaining actions that have no pending predecessor.
    fn next(&self, done: &CallSet) -> Vec<usize> {
        let first_end = self.first_end(done).unwrap_or(Tick::MAX);
        let begun = self.actions.partition_point(|action| action.begun <= first_end);
        (0..begun).filter(|at| !has(done, *at)).collect()
    }

    /// Returns a read that can be linearized next and is valid in the current state.
    fn next_valid_read(&self, done: &CallSet, model: &Model<'_>) -> Option<usize> {
        let mut next = self.next(done).into_iter();
        next.find(|at| self.is_valid_read(*at, model))
    }

    fn is_valid_read(&self, at: usize, model: &Model<'_>) -> bool {
        let operation = self.actions[at].operation;
        match (&operation.call, &operation.outcome) {
            (Call::Check { namespace, tokens, purpose }, Outcome::Decided { allow, .. }) => {
                let preferences: Vec<Option<Change>> =
                    tokens.iter().map(|token| model.effective(namespace, token, purpose)).collect();
                let expected = match self.history.rules.get(purpose) {
                    None => return false,
                    Some(Rule::Essential) => true,
                    Some(_) if preferences.contains(&Some(Change::OptOut)) => false,
                    Some(Rule::DefaultDeny) => !preferences.contains(&None),
                    Some(Rule::DefaultAllow) => true,
                };
                expected == *allow
            }
            (Call::Preferences { namespace, tokens }, Outcome::Preferences { records, .. }) => {
                let actual = model.records_for(namespace, tokens);
                actual.len() == records.len()
                    && records.iter().all(|(key, (change, _))| actual.get(key) == Some(change))
            }
            _ => false,
        }
    }

    /// Describes the candidate actions at the furthest point that the search reached.
    fn stuck(&self) -> Vec<String> {
        let next = self.next(&self.best).into_iter();
        next.map(|at| self.actions[at].operation.to_string()).collect()
    }
}
