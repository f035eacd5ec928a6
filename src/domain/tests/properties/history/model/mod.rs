//! The rules of `docs/design/decisions.md` and the pages that it links. Quoted titles refer to
//! their sections.
//!
//! The model stores only statements and the sources of links. It never stores an inherited opt-out:
//! [`Model::sources`] finds them for each check.

mod checks;
mod erasure;
mod last_word;
mod links;
mod lists;
mod reach;
mod statements;

use std::collections::{BTreeMap, BTreeSet};

pub use self::{checks::strictest, last_word::reasons};
use super::steps::{
    Action, BEGIN, HOUR, IDS, Id, List, Outcome, Purpose, Region, SPACES, Space, Step,
};

/// An identifier in a namespace.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Holder {
    space: Space,
    id: Id,
    /// Whether this is the parent's token, which a child uses until it has shared the identifier.
    is_borrowed: bool,
}

fn own(space: Space, id: Id) -> Holder {
    Holder { space, id, is_borrowed: false }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    OptOut,
    Signal,
    /// An entry in a namespace's list.
    Entry(Space, List),
    /// The part of a broader opt-out that a relative or a device inherits.
    Part,
    /// The opt-out that an erasure leaves.
    Erasure,
    OptIn {
        until: Option<u64>,
    },
    Unconfirmed,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Statement {
    at: u64,
    holder: Holder,
    purpose: Purpose,
    kind: Kind,
    /// The time at which the holder kept it, unless a request or a row stated it.
    kept_at: Option<u64>,
}

impl Statement {
    fn is_inheritable(&self) -> bool {
        matches!(self.kind, Kind::OptOut | Kind::Signal | Kind::Entry(..) | Kind::Part)
            && !self.is_bounce()
    }

    fn is_bounce(&self) -> bool {
        matches!(self.kind, Kind::Entry(_, List::Bounces))
    }

    fn opts_in(&self) -> bool {
        matches!(self.kind, Kind::OptIn { .. })
    }

    fn is_stated(&self, holder: Holder, purpose: Purpose) -> bool {
        self.purpose == purpose && self.holder == holder && self.kept_at.is_none()
    }
}

struct Request<'a> {
    space: Space,
    ids: &'a [Id],
    by_value: bool,
}

impl Request<'_> {
    fn holders(&self) -> impl Iterator<Item = Holder> {
        self.ids.iter().map(|id| own(self.space, *id))
    }
}

#[derive(Clone, Default)]
pub struct Model {
    now: u64,
    statements: Vec<Statement>,
    links: Vec<links::Link>,
    /// The members of each person, which follow from `links`.
    persons: Vec<links::Members>,
    attachments: Vec<reach::Attachment>,
    rows: Vec<lists::Row>,
    imports: Vec<lists::Import>,
    /// Whether each namespace is a child of `Company`.
    is_child: [bool; SPACES.len()],
    has_left: [bool; SPACES.len()],
    /// Whether each namespace has shared each identifier as a child.
    is_shared: [[bool; IDS.len()]; SPACES.len()],
    /// The namespaces that know that `Phone` ends in `Digits`.
    with_digits: Vec<Space>,
    with_lists: BTreeSet<Space>,
    last_opt_out: u64,
    regions: [[Option<Region>; IDS.len()]; SPACES.len()],
    /// The other identifiers that each holder's last opt-in to a purpose named.
    companions: BTreeMap<(Holder, Purpose), Vec<Id>>,
    placeholders: BTreeSet<Holder>,
    /// Whether `Phone` was unlinked, or may have connected two people.
    may_be_contested: bool,
    has_linked_phone: bool,
    erased_at: BTreeMap<Holder, u64>,
    /// The namespace and the end of each override.
    overrides: Vec<(Space, u64)>,
}

impl Model {
    pub fn new() -> Self {
        Self { now: BEGIN, is_child: SPACES.map(|space| space == Space::Brand), ..Self::default() }
    }

    /// "Exceptions": returns the reason if the model cannot predict a step's effect.
    pub fn exception(&self, step: &Step) -> Option<&'static str> {
        match *step {
            Step::Attach(_)
                if IDS.iter().any(|id| {
                    let holder = own(Space::Company, *id);
                    let member = self.member(holder);
                    let is_from_child = |one: Statement| one.holder.space != Space::Company;
                    self.is_forgotten(holder)
                        && (self.reach(member) != member
                            || self.sources(Space::Company, member).any(is_from_child))
                }) =>
            {
                Some("new child and erased identifier")
            }
            Step::Attach(space) => (!self.is_child[space as usize]
                && self.has_left[space as usize])
                .then_some("returning child"),
            Step::Detach(space) => self.is_inexact_detach(space).then_some("inexact detach"),
            Step::Undo(back) => self.is_inexact_undo(back).then_some("inexact undo"),
            Step::ByValue(space, ref ids, Action::OptIn(purpose, terms))
            | Step::ByToken(space, ref ids, Action::OptIn(purpose, terms)) => {
                let repeats = |id: &Id| self.may_keep_date(own(space, *id), purpose, terms);
                ids.iter().all(repeats).then_some("repeated opt-in")
            }
            Step::ByValue(space, ref ids, Action::Mark { is_placeholder: false })
            | Step::ByToken(space, ref ids, Action::Mark { is_placeholder: false }) => {
                let holder = own(space, ids[0]);
                let is_unmarked = holder.id == Id::Phone && !self.placeholders.contains(&holder);
                (is_unmarked && self.may_be_contested).then_some("number that may be reused")
            }
            Step::ByValue(space, ref ids, action) | Step::ByToken(space, ref ids, action) => {
                let is_row = matches!(
                    action,
                    Action::Import(..) | Action::Append(..) | Action::AppendIfNew(..)
                );
                (is_row && self.repeats_erased_link(space, ids)).then_some("repeated erased link")
            }
            _ => None,
        }
    }

    pub fn apply(&mut self, step: &Step) -> Outcome {
        self.now += HOUR;
        match *step {
            Step::ByValue(space, ref ids, action) | Step::ByToken(space, ref ids, action) => {
                let by_value = matches!(step, Step::ByValue(..));
                self.act(&Request { space, ids, by_value }, action)?;
            }
            Step::Undo(back) => self.undo(back),
            Step::Attach(space) => self.is_child[space as usize] = true,
            Step::Detach(space) => {
                self.has_left[space as usize] |= self.is_child[space as usize];
                self.detach(space);
            }
            Step::Override(space, hours) => self.overrides.push((space, self.now + hours * HOUR)),
            Step::Wait(hours) => self.now += hours * HOUR,
        }
        self.find_persons();
        Ok(())
    }

    fn act(&mut self, request: &Request, action: Action) -> Outcome {
        match action {
            Action::OptOut(purpose, region) => self.opt_out(request, purpose, region),
            Action::OptIn(purpose, terms) => self.opt_in(request, purpose, terms)?,
            Action::AskToConfirm(purpose) => self.ask_to_confirm(request, purpose),
            Action::Signal => self.signal(request),
            Action::Link => self.share_and_link(request),
            Action::Unlink { keep_opt_outs, together } => {
                self.unlink(request, keep_opt_outs, together)?;
            }
            Action::Import(list, purpose, ago)
            | Action::Append(list, purpose, ago)
            | Action::AppendIfNew(list, purpose, ago) => {
                self.add_row(request, action, list, purpose, ago);
            }
            Action::Mark { is_placeholder } => self.mark(request, is_placeholder)?,
            Action::LeaveList(list, purpose) => self.leave_list(request, list, purpose)?,
            Action::Erase { linked, related } => self.erase(request, linked, related),
        }
        Ok(())
    }

    /// Returns whether `space` is `outer` or one of its children.
    fn is_within(&self, space: Space, outer: Space) -> bool {
        space == outer || self.is_child[space as usize] && outer == Space::Company
    }

    fn holders(&self) -> Vec<Holder> {
        let mut holders = Vec::new();
        for space in SPACES {
            for id in IDS {
                let borrowed = Holder { space, id, is_borrowed: true };
                let is_used = self.is_child[space as usize]
                    && (!self.is_shared[space as usize][id as usize]
                        || self.of(borrowed).next().is_some());
                holders.push(own(space, id));
                holders.extend(is_used.then_some(borrowed));
            }
        }
        holders
    }

    fn of(&self, holder: Holder) -> impl Iterator<Item = &Statement> {
        self.statements.iter().filter(move |one| one.holder == holder)
    }

    /// Adds a statement, which replaces the holder's earlier one of the same kind.
    fn state(&mut self, holder: Holder, purpose: Purpose, kind: Kind, at: u64) {
        self.statements.retain(|old| !(old.is_stated(holder, purpose) && old.kind == kind));
        self.statements.push(Statement { at, holder, purpose, kind, kept_at: None });
    }
}
