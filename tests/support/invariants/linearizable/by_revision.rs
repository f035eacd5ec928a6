//! The first of two linearizability checkers (invariant I1). It orders each subject's calls by
//! their reported revisions and checks that each call has a linearization point between its start
//! and end. Runs in O(n log n).
//!
//! Linearizability (Herlihy and Wing) requires an order that respects real time and is consistent
//! with every response. The revisions supply that order, as in etcd's robustness tests
//! (`tests/robustness/validate`). Each call is assigned the earliest point that its predecessors
//! allow. If even that point is later than the end of the call, the call has no valid linearization
//! point.

use std::collections::{BTreeMap, BTreeSet};

use super::super::fold::Fold;
use super::super::history::{Call, Entry, History, Key, Operation, Outcome, Revision, Tick};
use super::super::requests::{Request, origins};
use super::super::revision_index::RevisionIndex;
use super::super::verdict::Findings;

/// A read, or a write together with its retries.
struct Step<'a> {
    begun: Tick,
    ended: Tick,
    kind: Kind<'a>,
}

enum Kind<'a> {
    /// A write that produced its own event.
    Write(&'a Request<'a>),
    /// An event in which the cluster itself wrote an existing record again.
    Rewrite(&'a Entry),
    /// A no-op write, whose changes had already been in effect since the given revision.
    NoOp(&'a Request<'a>, Revision),
    /// A read that was served at its reported revision.
    Read(&'a Operation),
}

/// The steps for one group of subjects. Writes and reads are paired with the revision at which they
/// took place. No-op writes have no revision of their own.
#[derive(Default)]
struct Group<'a> {
    writes: Vec<(Revision, Step<'a>)>,
    reads: Vec<(Revision, Step<'a>)>,
    no_ops: Vec<Step<'a>>,
}

/// The steps that can be linearized at a given revision, but no earlier.
#[derive(Default)]
struct RevisionSteps<'a> {
    writes: Vec<Step<'a>>,
    reads: Vec<Step<'a>>,
    no_ops: Vec<Step<'a>>,
}

/// Checks linearizability using the reported revisions.
pub fn check(history: &History) -> Findings {
    let origins = origins(history);
    let mut groups = Groups::default();
    let mut found: Vec<(usize, Option<Revision>, Step<'_>)> = Vec::new();
    let made = origins.producers.iter().map(|(revision, at)| (*at, *revision));
    let made: BTreeMap<usize, Revision> = made.collect();
    for (at, request) in origins.requests.iter().enumerate() {
        let subjects = request.changes.keys().map(Key::subject);
        let group = groups.join(subjects);
        let revision = request.own().or_else(|| made.get(&at).copied());
        let kind = match (revision, request.done) {
            (Some(_), _) => Kind::Write(request),
            (None, Some((since, ..))) => Kind::NoOp(request, since),
            // The request had no effect.
            (None, None) => continue,
        };
        let ended = request.ended.unwrap_or(Tick::MAX);
        let begun = request.begun;
        found.push((group, revision, Step { begun, ended, kind }));
    }
    for entry in history.journal().iter().filter(|entry| entry.rewritten) {
        let group = groups.join(entry.changes.keys().map(Key::subject));
        let (begun, ended, kind) = (0, Tick::MAX, Kind::Rewrite(entry));
        found.push((group, Some(entry.revision), Step { begun, ended, kind }));
    }
    for operation in &history.operations {
        let (Call::Check { namespace, tokens, .. } | Call::Preferences { namespace, tokens }) =
            &operation.call
        else {
            continue;
        };
        let group = groups.join(tokens.iter().map(|token| (namespace.as_str(), token.as_str())));
        let (Some(revision), Some(ended)) = (operation.outcome.revision(), operation.ended) else {
            continue;
        };
        let (begun, kind) = (operation.begun, Kind::Read(operation));
        found.push((group, Some(revision), Step { begun, ended, kind }));
    }

    let mut by_group: BTreeMap<usize, Group<'_>> = BTreeMap::new();
    for (group, revision, step) in found {
        let group = by_group.entry(groups.root(group)).or_default();
        match (revision, &step.kind) {
            (Some(revision), Kind::Write(_) | Kind::Rewrite(_)) => {
                group.writes.push((revision, step));
            }
            (Some(revision), _) => group.reads.push((revision, step)),
            (None, _) => group.no_ops.push(step),
        }
    }
    let mut findings = Findings::default();
    for group in by_group.into_values() {
        if let Err((message, excerpt)) = order(history, group) {
            findings.violation(format!("by revision: {message}"), excerpt);
        }
    }
    findings
}

/// A violation message and the history lines that demonstrate it.
type Mismatch = (String, Vec<String>);

/// The state while replaying a group in revision order.
#[derive(Default)]
struct Walk {
    fold: Fold,
    /// The latest linearization point so far. The step that last advanced this point is described
    /// in the `late` field.
    now: Tick,
    late: Vec<String>,
}

/// Replays a group in revision order and stops at the first violation.
fn order(history: &History, group: Group<'_>) -> Result<(), Mismatch> {
    let placed = group.writes.iter().chain(&group.reads);
    let known = RevisionIndex::new(placed.map(|(revision, step)| (step.ended, *revision, ())));
    let mut stops: BTreeMap<Revision, RevisionSteps<'_>> = BTreeMap::new();
    for (revision, step) in group.writes {
        stops.entry(revision).or_default().writes.push(step);
    }
    for (revision, step) in group.reads {
        stops.entry(revision).or_default().reads.push(step);
    }
    // A no-op write has no revision of its own. It must be ordered after every revision that
    // clients had observed before the write began. Place it at the earliest valid point that meets
    // this constraint.
    let mut no_ops = group.no_ops;
    no_ops.sort_by_key(|step| step.begun);
    let mut over = 0;
    let mut ahead: BTreeSet<(Tick, Revision)> = BTreeSet::new();
    for step in no_ops {
        let Kind::NoOp(_, since) = step.kind else {
            continue;
        };
        while let Some((ended, at)) = ahead.first().copied()
            && ended < step.begun
        {
            ahead.pop_first();
            over = over.max(at);
        }
        let known = known.before(step.begun).map_or(0, |(at, ())| at);
        let earliest = since.max(known).max(over);
        ahead.insert((step.ended, earliest));
        stops.entry(earliest).or_default().no_ops.push(step);
    }

    let mut walk = Walk::default();
    let mut waiting: Vec<Step<'_>> = Vec::new();
    for (revision, stop) in stops {
        for step in &stop.writes {
            walk.linearize(history, revision, step)?;
        }
        waiting.extend(stop.no_ops);
        let mut here = stop.reads;
        waiting.sort_by_key(|step| step.begun);
        let mut earliest_end = Tick::MAX;
        for step in std::mem::take(&mut waiting) {
            // Preserve real-time order. If another step ended before this step began and is still
            // in `waiting`, this step must stay in `waiting` too.
            if step.begun <= earliest_end && walk.is_no_op(&step) {
                here.push(step);
            } else {
                earliest_end = earliest_end.min(step.ended);
                waiting.push(step);
            }
        }
        here.sort_by_key(|step| step.begun);
        for step in &here {
            walk.linearize(history, revision, step)?;
        }
    }
    match waiting.first() {
        Some(step) => Err((
            "a write was acknowledged as a no-op, but its changes were not in effect".to_owned(),
            step.lines(),
        )),
        None => Ok(()),
    }
}

impl Walk {
    /// Linearizes `step` as early as possible and checks that its result is valid there.
    fn linearize(
        &mut self,
        history: &History,
        revision: Revision,
        step: &Step<'_>,
    ) -> Result<(), Mismatch> {
        if step.begun > self.now {
            self.now = step.begun;
            self.late = step.lines();
        }
        if self.now > step.ended {
            let message = format!(
                "the call at revision {revision} is ordered after a call that began after it ended"
            );
            return Err((message, [self.late.clone(), step.lines()].concat()));
        }
        let valid = match step.kind {
            Kind::Write(request) => {
                self.fold.set(request.changes, revision);
                true
            }
            Kind::Rewrite(entry) => {
                self.fold.apply(entry);
                true
            }
            Kind::NoOp(..) => true,
            Kind::Read(operation) => self.response_matches(history, operation),
        };
        if valid {
            return Ok(());
        }
        let message = format!("the response does not match the writes up to revision {revision}");
        Err((message, step.lines()))
    }

    fn response_matches(&self, history: &History, operation: &Operation) -> bool {
        match (&operation.call, &operation.outcome) {
            (Call::Check { namespace, tokens, purpose }, Outcome::Decided { allow, .. }) => {
                let rule = history.rules.get(purpose);
                rule.is_some_and(|rule| {
                    self.fold.allows(namespace, tokens, purpose, *rule) == *allow
                })
            }
            (Call::Preferences { namespace, tokens }, Outcome::Preferences { records, .. }) => {
                self.fold.records_for(namespace, tokens) == *records
            }
            _ => false,
        }
    }

    fn is_no_op(&self, step: &Step<'_>) -> bool {
        let Kind::NoOp(request, since) = step.kind else {
            return false;
        };
        let all_in_effect =
            request.changes.iter().all(|(key, change)| self.fold.in_effect(key, *change));
        let set = request.changes.keys().filter_map(|key| self.fold.at(key));
        all_in_effect && set.map(|(_, revision)| revision).max() == Some(since)
    }
}

impl Step<'_> {
    fn lines(&self) -> Vec<String> {
        match self.kind {
            Kind::Write(request) | Kind::NoOp(request, _) => {
                request.attempts.iter().map(ToString::to_string).collect()
            }
            Kind::Rewrite(entry) => vec![entry.to_string()],
            Kind::Read(operation) => vec![operation.to_string()],
        }
    }
}

/// A union-find structure for grouping subjects that appear in the same call.
#[derive(Default)]
struct Groups<'a> {
    of: BTreeMap<(&'a str, &'a str), usize>,
    parents: Vec<usize>,
}

impl<'a> Groups<'a> {
    /// Merges `subjects` into one group and returns the group's ID.
    fn join(&mut self, subjects: impl Iterator<Item = (&'a str, &'a str)>) -> usize {
        let mut group = self.parents.len();
        self.parents.push(group);
        for subject in subjects {
            let own = *self.of.entry(subject).or_insert(group);
            let root = self.root(own);
            self.parents[group] = root;
            group = root;
        }
        group
    }

    fn root(&mut self, mut group: usize) -> usize {
        while self.parents[group] != group {
            self.parents[group] = self.parents[self.parents[group]];
            group = self.parents[group];
        }
        group
    }
}
