//! The rules of `docs/design/decisions.md`. Rule numbers and quoted titles refer to that page.
//!
//! The model stores statements and pairwise links, and evaluates each check from scratch. It has
//! one answer for every check of every history.

mod checks;
mod defaults;
mod links;
mod lists;
mod migration;
mod opt_outs;
mod removals;
mod statements;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use super::steps::{Action, BEGIN, HOUR, Id, List, Outcome, Purpose, Region, Space, Step, Type};
use crate::Mark;

/// The subject token that a namespace issues for an identifier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Token {
    space: Space,
    id: Id,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    OptOut,
    Signal,
    Entry(List),
    /// An opt-out that its holder would otherwise have lost (rule 8).
    Kept,
    /// A kept part of a broader opt-out, which an opt-in to any ancestor revokes.
    KeptPart,
    Erasure,
    /// The erasure of an identifier that several people used.
    SharedErasure,
    OptIn,
    /// An account's opt-in that counts for its address or number (rule 5).
    AccountOptIn,
    Unconfirmed,
    /// An unconfirmed opt-in of a denied purpose, for which an earlier preference still applies.
    Pending,
}

impl Kind {
    /// Returns whether a statement of this kind is an opt-out that follows links.
    fn opts_out(self) -> bool {
        self.is_kept()
            || matches!(self, Self::OptOut | Self::Signal | Self::Entry(_)) && !self.is_bounce()
    }

    fn is_kept(self) -> bool {
        matches!(self, Self::Kept | Self::KeptPart)
    }

    fn erases(self) -> bool {
        matches!(self, Self::Erasure | Self::SharedErasure)
    }

    fn is_bounce(self) -> bool {
        self == Self::Entry(List::Bounces)
    }

    fn opts_in(self) -> bool {
        matches!(self, Self::OptIn | Self::AccountOptIn)
    }

    fn awaits_confirmation(self) -> bool {
        matches!(self, Self::Unconfirmed | Self::Pending)
    }
}

#[derive(Clone)]
struct Statement {
    space: Space,
    /// A child uses the parent's token for an identifier that it has not shared.
    holder: Token,
    kind: Kind,
    purpose: Purpose,
    at: u64,
    /// The expiry of an opt-in.
    until: Option<u64>,
    /// The accounts and addresses that the request named besides the holder, without placeholders.
    named: Vec<Token>,
    /// The identifier whose opt-in this is, as long as it is linked to the holder.
    author: Option<Token>,
    /// Whether this is the last opt-in of one author, stored in addition to the holder's last.
    is_authored: bool,
    is_anonymous: bool,
}

impl Statement {
    /// Returns a statement that the cluster makes itself.
    fn new(space: Space, holder: Token, kind: Kind, purpose: Purpose, at: u64) -> Self {
        let (until, named, author) = (None, Vec::new(), None);
        let (is_authored, is_anonymous) = (false, false);
        Self { space, holder, kind, purpose, at, until, named, author, is_authored, is_anonymous }
    }

    /// Returns whether this opt-in is newer than another statement, and at least as specific.
    fn revokes(&self, other: &Self) -> bool {
        // The exception in a request wins only against a broader purpose.
        let is_tied =
            (other.kind, other.purpose, other.at + 1) == (Kind::Kept, self.purpose, self.at);
        self.at > other.at
            && !is_tied
            && (other.purpose.covers(self.purpose) || other.kind == Kind::KeptPart)
    }

    /// Rule 6: an opt-in that named an account does not count for an account in a check. The named
    /// account has the opt-in itself.
    fn may_count_for(&self, token: Token) -> bool {
        let is_account = |token: &Token| token.id.kind() == Type::Account;
        !is_account(&token) || !self.named.iter().chain([&self.holder]).any(is_account)
    }
}

#[derive(Clone, Copy)]
struct Request<'a> {
    space: Space,
    ids: &'a [Id],
    by_value: bool,
}

impl Request<'_> {
    fn tokens(&self) -> Vec<Token> {
        self.ids.iter().map(|&id| Token { space: self.space, id }).collect()
    }
}

#[derive(Clone, Default)]
pub struct Model {
    now: u64,
    /// The statements that are not in a list.
    statements: Vec<Statement>,
    entries: Vec<lists::Entry>,
    imports: Vec<lists::Import>,
    /// The links, with the most recently named one last.
    links: Vec<links::Link>,
    marks: BTreeMap<Token, Mark>,
    /// The numbers that an erased person shared with another, until they are marked.
    reused: BTreeSet<Token>,
    regions: BTreeMap<Token, Region>,
    /// The own defaults that steps have set.
    defaults: BTreeMap<Purpose, defaults::Definition>,
    /// The children of `Company`.
    children: BTreeSet<Space>,
    /// The tokens that a write in a child has supplied together with the parent's.
    shared: BTreeSet<Token>,
    /// The namespaces that know that `Phone` ends in `Digits`.
    with_digits: BTreeSet<Space>,
    /// The time at which a namespace last deleted a token's data.
    deleted_at: BTreeMap<(Space, Token), u64>,
    /// The namespace and the end of each override.
    overrides: Vec<(Space, u64)>,
}

impl Model {
    pub fn new() -> Self {
        Self { now: BEGIN, children: [Space::Brand].into(), ..Self::default() }
    }

    pub fn apply(&mut self, step: &Step) -> Outcome {
        self.now += HOUR;
        match *step {
            Step::ByValue(space, ref ids, action) | Step::ByToken(space, ref ids, action) => {
                let by_value = matches!(step, Step::ByValue(..));
                // "Groups": a write that names a person applies only to them.
                let mut ids = ids.clone();
                if ids.len() > 1 {
                    ids.retain(|id| *id != Id::Workspace);
                }
                self.act(Request { space, ids: &ids, by_value }, action)?;
            }
            Step::Undo(back) => self.undo(back),
            Step::Attach(space) => _ = self.children.insert(space),
            Step::Detach(space) => self.detach(space),
            Step::Override(space, hours) => self.overrides.push((space, self.now + hours * HOUR)),
            Step::SetDefaults(purpose, own) => self.set_defaults(purpose, own),
            Step::Wait(hours) => self.now += hours * HOUR,
        }

        Ok(())
    }

    fn act(&mut self, request: Request, action: Action) -> Outcome {
        let now = self.now;
        match action {
            Action::OptOut(purpose, region) => self.opt_out(request, purpose, now, region),
            Action::DatedOptOut(purpose, ago) => {
                self.opt_out(request, purpose, ago.before(now), None);
            }
            Action::OptIn(purpose, terms) => self.opt_in(request, purpose, terms)?,
            Action::OptOutExcept(broad, narrow) => self.opt_out_except(request, broad, narrow),
            Action::AskToConfirm(purpose) => self.ask_to_confirm(request, purpose),
            Action::Signal => self.signal(request),
            Action::Link | Action::Locate(..) if request.ids == [Id::Workspace] => {
                return Err("LINK_INVALID");
            }
            Action::Link => self.share_and_link(request),
            Action::Locate(region, may_allow) => self.locate(request, region, may_allow)?,
            Action::Unlink { keep_opt_outs, together } => {
                self.unlink(request, keep_opt_outs, together)?;
            }
            Action::Mark(mark) => self.set_mark(request, mark)?,
            Action::Import(list, purpose, ago)
            | Action::Append(list, purpose, ago)
            | Action::AppendIfNew(list, purpose, ago) => {
                self.add_row(request, action, list, purpose, ago);
            }
            Action::LeaveList(list, purpose) => self.leave_list(request, list, purpose)?,
            Action::Erase { linked, related } => self.erase(request, linked, related),
        }
        Ok(())
    }

    /// Returns whether a namespace is a child that has not shared its token for an identifier.
    pub fn is_unshared(&self, space: Space, id: Id) -> bool {
        self.children.contains(&space) && !self.shared.contains(&Token { space, id })
    }

    /// Returns whether a namespace has a statement, a link or a mark under its own token.
    pub fn stores(&self, space: Space, id: Id) -> bool {
        let token = Token { space, id };
        self.all_statements().any(|statement| statement.holder == token)
            || self.links.iter().any(|link| link.ends.contains(&token))
            || self.marks.contains_key(&token)
    }

    fn all_statements(&self) -> impl Iterator<Item = &Statement> {
        self.statements.iter().chain(self.entries.iter().map(|entry| &entry.statement))
    }

    /// Returns the parent of a namespace, or the namespace itself if it has none.
    fn root(&self, space: Space) -> Space {
        if self.children.contains(&space) { Space::Company } else { space }
    }

    /// Returns whether `space` is `outer` or one of its children.
    fn is_within(&self, space: Space, outer: Space) -> bool {
        space == outer || self.root(space) == outer
    }

    /// Returns the token by which the family knows an identifier: the parent's, if it is shared.
    fn resolve(&self, token: Token) -> Token {
        if self.shared.contains(&token) {
            Token { space: self.root(token.space), ..token }
        } else {
            token
        }
    }

    /// Returns a namespace's statements about an identifier, without those in lists.
    fn held_by(&self, space: Space, token: Token) -> impl Iterator<Item = &Statement> {
        let token = self.resolve(token);
        let all = self.statements.iter();
        all.filter(move |one| one.space == space && self.resolve(one.holder) == token)
    }

    /// Deletes those of a namespace's statements about an identifier that match a predicate.
    fn delete(&mut self, space: Space, token: Token, is_old: impl Fn(&Statement) -> bool) {
        let mut statements = std::mem::take(&mut self.statements);
        statements.retain(|one| {
            !(one.space == space && is_old(one) && self.resolve(one.holder) == self.resolve(token))
        });
        self.statements = statements;
    }
}
