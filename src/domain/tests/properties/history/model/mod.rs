//! The rules of `docs/design/decisions.md` and the pages that it links. Quoted titles refer to
//! their sections.
//!
//! The model keeps every preference that was ever recorded, and searches them for each check.
//! It shares no logic with the state. To read the manual's rules alone, assume that
//! [`Model::deviates`] returns `false`.

mod checks;
mod erasure;
mod links;
mod lists;
mod parents;
mod statements;

use std::collections::{BTreeMap, BTreeSet};

use super::deviations::Deviation;
use super::steps::{Action, BEGIN, HOUR, Id, List, Outcome, Purpose, Region, Space, Step};

/// The origin of a preference or a link.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Stated,
    /// A list, with the namespace that it was imported into.
    List(Space, List),
}

/// The origin of a list's row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Row {
    /// An index into [`Model::imports`].
    Imported(usize),
    Permanent,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    OptOut,
    /// An opt-out that came through a link.
    Inherited,
    /// An opt-out that only an erasure recorded.
    Erasure,
    OptIn {
        until: Option<u64>,
    },
    Unconfirmed,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    Current,
    Replaced,
    /// Ended by an unlink, an undo, a removal from a list or an erasure.
    Removed,
}

/// The subject of a preference. Each key has at most one current fact.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Key {
    space: Space,
    id: Id,
    source: Source,
    purpose: Purpose,
}

impl Key {
    fn stated(space: Space, id: Id, purpose: Purpose) -> Self {
        Self {
            space,
            id,
            source: Source::Stated,
            purpose,
        }
    }
}

/// A preference that was recorded.
#[derive(Clone, Copy)]
struct Fact {
    key: Key,
    kind: Kind,
    /// The time from which the preference counts.
    at: u64,
    recorded_at: u64,
    row: Option<Row>,
    status: Status,
}

impl Fact {
    fn opts_out(&self) -> bool {
        matches!(self.kind, Kind::OptOut | Kind::Inherited | Kind::Erasure)
    }

    fn opts_in(&self) -> bool {
        matches!(self.kind, Kind::OptIn { .. })
    }

    /// Returns whether this is an opt-out that other identifiers and namespaces can receive.
    fn spreads(&self) -> bool {
        matches!(self.kind, Kind::OptOut | Kind::Inherited)
    }
}

/// The person that a request names.
struct Request<'a> {
    space: Space,
    ids: &'a [Id],
    /// The children in which the node can also identify the person.
    children: Vec<Space>,
}

#[derive(Clone, Default)]
pub struct Model {
    now: u64,
    facts: Vec<Fact>,
    groups: Vec<links::Group>,
    imports: Vec<lists::Import>,
    /// The children of `Company`.
    children: BTreeSet<Space>,
    regions: BTreeMap<(Space, Id), Region>,
    erased_at: BTreeMap<(Space, Id), u64>,
    /// The namespace and the end of each override.
    overrides: Vec<(Space, u64)>,
    /// The namespaces that have ever stored an entry or a link of a list.
    with_lists: BTreeSet<Space>,
    /// A deviation for which the model follows the manual instead of the state.
    corrected: Option<Deviation>,
    /// A deviation that a step has met, and whose effect the model does not reproduce.
    pub unpredictable: Option<Deviation>,
}

impl Model {
    pub fn new(corrected: Option<Deviation>) -> Self {
        Self {
            now: BEGIN,
            children: [Space::Brand].into(),
            corrected,
            ..Self::default()
        }
    }

    pub fn apply(&mut self, step: &Step) -> Outcome {
        self.now += HOUR;
        match *step {
            Step::ByValue(space, ref ids, action) => {
                let children = self.children(space);
                self.act(
                    &Request {
                        space,
                        ids,
                        children,
                    },
                    action,
                )?;
            }
            Step::ByToken(space, ref ids, action) => {
                let children = Vec::new();
                self.act(
                    &Request {
                        space,
                        ids,
                        children,
                    },
                    action,
                )?;
            }
            Step::Undo(back) => self.undo(back),
            Step::Attach(space) => self.children.extend([space]),
            Step::Detach(space) => self.children.retain(|child| *child != space),
            Step::Override(space, hours) => self.overrides.push((space, self.now + hours * HOUR)),
            Step::Wait(hours) => self.now += hours * HOUR,
        }
        Ok(())
    }

    fn act(&mut self, request: &Request, action: Action) -> Outcome {
        match action {
            Action::OptOut(purpose, region) => self.opt_out(request, purpose, region),
            Action::OptIn(purpose, terms) => self.opt_in(request, purpose, terms)?,
            Action::AskToConfirm(purpose) => self.ask_to_confirm(request, purpose),
            Action::Link => self.link_explicitly(request)?,
            Action::Unlink => self.unlink(request)?,
            Action::Import(list, purpose, ago) => self.import(request, list, purpose, ago),
            Action::Append(list, purpose, ago) => self.append(request, list, purpose, ago, false),
            Action::AppendIfNew(list, purpose, ago) => {
                self.append(request, list, purpose, ago, true);
            }
            Action::LeaveList(list, purpose) => self.leave_list(request, list, purpose)?,
            Action::Erase { linked, related } => self.erase(request, linked, related),
        }
        Ok(())
    }

    fn deviates(&self, deviation: Deviation) -> bool {
        self.corrected != Some(deviation)
    }

    /// Returns an identifier's current facts.
    fn facts(&self, space: Space, id: Id) -> impl Iterator<Item = Fact> {
        let is_wanted = move |fact: &&Fact| {
            fact.status == Status::Current && fact.key.id == id && fact.key.space == space
        };
        self.facts.iter().filter(is_wanted).copied()
    }

    fn current(&self, key: Key) -> Option<Fact> {
        self.facts(key.space, key.id).find(|fact| fact.key == key)
    }

    /// Returns the current and the replaced facts of a key.
    fn history(&self, key: Key) -> impl Iterator<Item = &Fact> {
        self.facts
            .iter()
            .filter(move |fact| fact.key == key && fact.status != Status::Removed)
    }

    fn record(&mut self, key: Key, kind: Kind, at: u64) {
        self.record_row(key, kind, at, None);
    }

    /// "Limitation: one stated preference per purpose": a new fact replaces the current one.
    fn record_row(&mut self, key: Key, kind: Kind, at: u64, row: Option<Row>) {
        for fact in &mut self.facts {
            if fact.status == Status::Current && fact.key == key {
                fact.status = Status::Replaced;
            }
        }
        self.facts.push(Fact {
            key,
            kind,
            at,
            recorded_at: self.now,
            row,
            status: Status::Current,
        });
    }

    fn remove(&mut self, is_removed: impl Fn(&Fact) -> bool) {
        for fact in self.facts.iter_mut().filter(|fact| is_removed(fact)) {
            fact.status = Status::Removed;
        }
    }
}
