//! Rule 8: erasures, departures and the opt-outs that they keep. See also `docs/design/erasure.md`.

use std::cmp::Reverse;

use super::super::steps::{IDS, Id, Purpose, SPACES, Space, Type};
use super::opt_outs::Evaluation;
use super::view::View;
use super::{Kind, Model, Request, Statement, Token};

/// The purposes that an opt-out can deny, with parents before their children.
const NONESSENTIAL: [Purpose; 8] = [
    Purpose::All,
    Purpose::Marketing,
    Purpose::Mail,
    Purpose::News,
    Purpose::Sms,
    Purpose::Calls,
    Purpose::Profiling,
    Purpose::Analytics,
];

impl Model {
    /// Returns the tokens under which a namespace can store statements.
    fn holders(&self, space: Space) -> Vec<Token> {
        let unshared = IDS.into_iter().filter(|id| self.is_unshared(space, *id));
        let borrowed = unshared.map(|id| Token { space: Space::Company, id });
        IDS.into_iter().map(|id| Token { space, id }).chain(borrowed).collect()
    }

    /// Gives each identifier the opt-outs that denied it alone `before`, and no longer do.
    pub(super) fn keep(&mut self, before: &Self) {
        // The parent comes first, because its kept opt-outs count in the children.
        for space in SPACES {
            let earlier = before.view(space, &[]);
            let current = self.view(space, &[]);
            let mut kept = Vec::new();
            for holder in self.holders(space) {
                let lost = lost_opt_outs(&earlier, &current, holder).into_iter();
                kept.extend(lost.filter(|one| !self.has_forgotten(space, holder, one.at)));
            }
            self.statements.extend(kept);
        }
    }

    /// A child that leaves can use only its own tokens.
    pub(super) fn detach(&mut self, space: Space) {
        let before = self.clone();
        self.children.remove(&space);

        self.keep(&before);
    }

    /// Every covered identifier gets an erasure, also in children that keep their data.
    pub(super) fn erase(&mut self, request: Request, linked: bool, related: bool) {
        let before = self.clone();
        let top = if related { self.root(request.space) } else { request.space };
        let supplied = self.supplied_tokens(Request { space: top, ..request });
        let mut spaces = SPACES;
        spaces.sort_by_key(|space| *space != request.space);
        for space in spaces.into_iter().filter(|space| before.is_within(*space, top)) {
            let view = before.view(space, &[]);
            let deletes = related || space == request.space;
            let named = supplied.iter().filter(|one| related || !deletes || one.space == space);
            let mut covered: Vec<_> = named
                .flat_map(|&one| [view.resolve(one), Token { space: before.root(space), ..one }])
                .collect();
            if linked {
                let is_viewer = |one: &Space| {
                    if related { before.is_within(*one, top) } else { [space, top].contains(one) }
                };
                let named = covered.clone();
                for viewer in SPACES.into_iter().filter(is_viewer) {
                    let view = before.view(viewer, &[]);
                    covered.extend(named.iter().flat_map(|one| view.erased_with(*one)));
                }
            }
            for holder in before.holders(space) {
                if covered.contains(&view.resolve(holder)) {
                    if deletes {
                        self.forget(space, holder);
                    }
                    let kind = view.kind_of_erasure(view.resolve(holder));
                    // It replaces an earlier one.
                    self.delete(space, holder, |one| one.kind.erases());
                    self.statements.push(Statement::new(
                        space,
                        holder,
                        kind,
                        Purpose::All,
                        self.now,
                    ));
                }
            }
        }
        self.keep(&before);
    }

    /// Deletes a holder's data, except for its mark and its own unrevoked opt-out of everything.
    fn forget(&mut self, space: Space, holder: Token) {
        let choices = self.held_by(space, holder).filter(|one| {
            one.purpose == Purpose::All
                && matches!(one.kind, Kind::OptOut | Kind::Kept | Kind::OptIn)
        });
        let kept = choices
            .max_by_key(|one| one.at)
            .filter(|last| last.kind.opts_out())
            .map(|last| Statement { kind: Kind::Kept, ..last.clone() });
        self.delete(space, holder, |_| true);
        self.statements.extend(kept);
        self.entries
            .retain(|entry| (entry.statement.space, entry.statement.holder) != (space, holder));
        let resolved = self.resolve(holder);
        let view = self.view(space, &[]);
        let number = view.token(Id::Phone);
        if view.is_personal(resolved)
            && view.neighbors(resolved).any(|other| other == number)
            && view.users(number).len() > 1
            && !self.is_unshared(space, Id::Phone)
        {
            self.reused.insert(Token { space, id: Id::Phone });
        }
        self.reused.remove(&holder);
        self.cut_authors(space, |ends| ends.contains(&resolved));
        self.delete_links(|owner, ends| owner == space && ends.contains(&resolved));
        if holder.space == space {
            self.regions.remove(&holder);
        }
        self.deleted_at.insert((space, holder), self.now);
    }

    /// Returns whether a holder was erased and has no opt-in of its own. Rows do not link it.
    pub(super) fn is_forgotten(&self, space: Space, holder: Token) -> bool {
        self.held_by(space, holder).any(|one| one.kind.erases())
            && !self.held_by(space, holder).any(|one| one.kind == Kind::OptIn)
    }

    /// A forgotten holder keeps no opt-out from before the deletion of its data.
    fn has_forgotten(&self, space: Space, holder: Token, at: u64) -> bool {
        self.deleted_at.get(&(space, holder)).is_some_and(|deleted_at| at <= *deleted_at)
            && self.is_forgotten(space, holder)
    }
}

/// Returns the statements that replace an identifier's lost opt-outs. They have the broadest
/// purposes that deny nothing that was allowed.
fn lost_opt_outs<'a>(earlier: &'a View, current: &'a View, holder: Token) -> Vec<Statement> {
    let (old, new) = (earlier.resolve(holder), current.resolve(holder));
    let mut own =
        earlier.hashes(old).into_iter().chain([old]).flat_map(|one| earlier.statements(one));
    if own.next().is_none() && earlier.neighbors(old).next().is_none() {
        return Vec::new();
    }
    let before = |purpose| Evaluation::new(earlier, &[old], purpose);
    let after = |purpose| Evaluation::new(current, &[new], purpose);
    // A child that leaves can lose an erasure, which is stored under the parent's token.
    let has_left = earlier.model.root(earlier.space) != current.model.root(current.space);
    let refusals = |evaluation: Evaluation<'a>, token| {
        let erasures =
            evaluation.blocks(token).into_iter().filter(|one| has_left && one.kind.erases());
        erasures.chain(evaluation.opt_outs(token)).collect::<Vec<_>>()
    };
    let stays_allowed = |part, opt_out: &Statement| {
        before(part).consents(old).any(|own| own.kind == Kind::OptIn && own.revokes(opt_out))
    };
    let stays_anonymous = |opt_out: &Statement| {
        let had_it = |one: &Token| *one == earlier.resolve(opt_out.holder);
        opt_out.is_anonymous && (had_it(&old) || earlier.hashes(old).iter().any(had_it))
    };
    let mut kept: Vec<Statement> = Vec::new();
    for purpose in NONESSENTIAL {
        let mut opt_outs = refusals(before(purpose), old);
        let is_exact = |one: &Statement| one.purpose == purpose && one.kind != Kind::KeptPart;
        opt_outs.sort_by_key(|one| Reverse((one.at, stays_anonymous(one), is_exact(one))));
        for opt_out in opt_outs {
            let denied = |part| refusals(before(part), old).iter().any(|one| one.at == opt_out.at);
            let mut parts = NONESSENTIAL.into_iter().filter(|part| purpose.covers(*part));
            if !parts.all(|part| denied(part) || stays_allowed(part, opt_out)) {
                continue;
            }
            let part = Statement {
                is_anonymous: stays_anonymous(opt_out),
                ..Statement::new(earlier.space, holder, Kind::KeptPart, purpose, opt_out.at)
            };
            // An opt-in to an ancestor that left the opt-out in effect must not revoke its part.
            let is_part = (purpose != opt_out.purpose || opt_out.kind == Kind::KeptPart)
                && !before(purpose).is_revoked(old, &part);
            let copy = if is_part { part } else { Statement { kind: Kind::Kept, ..part } };
            let is_parents = |view: &View, one: &Statement| {
                one.space != view.space && one.space == view.model.root(view.space)
            };
            let replaces = |one: &Statement| {
                let is_own =
                    current.resolve(one.holder) == new && !matches!(one.kind, Kind::Entry(_));
                if one.kind.erases() {
                    one.at == copy.at
                } else if is_parents(current, one) {
                    is_parents(earlier, opt_out)
                        && (one.at == copy.at || is_own && one.at > copy.at)
                } else {
                    one.at == copy.at
                        || is_own && one.space == copy.space && one.outlasts(&copy, opt_out)
                }
            };
            let covering = kept.iter().filter(|one| one.purpose.covers(purpose));
            if !covering.chain(refusals(after(purpose), new)).any(replaces) {
                kept.push(copy);
            }
        }
    }
    kept
}

impl Statement {
    /// Returns whether this opt-out, which covers the purpose of `kept`, makes it needless as a
    /// replacement for `lost`.
    fn outlasts(&self, kept: &Self, lost: &Self) -> bool {
        self.at > kept.at
            && (self.is_anonymous || !kept.is_anonymous)
            && (kept.kind == Kind::KeptPart
                || self.kind != Kind::KeptPart
                    && [kept.purpose, lost.purpose].contains(&self.purpose))
    }
}

impl View<'_> {
    fn kind_of_erasure(&self, token: Token) -> Kind {
        let was_shared = |one: &Statement| {
            one.kind == Kind::SharedErasure && self.model.is_within(self.space, one.space)
        };
        let is_shared = self.is_placeholder(token)
            || !self.is_personal(token)
                && token.id.kind() != Type::Account
                && self.users(token).len() > 1
            || self.statements(token).any(was_shared);
        if is_shared { Kind::SharedErasure } else { Kind::Erasure }
    }

    /// Returns an identifier's person, and the numbers and custom IDs that have no other user.
    fn erased_with(&self, named: Token) -> Vec<Token> {
        let is_exclusive = |token: &Token| {
            !self.is_personal(*token)
                && token.id.kind() != Type::Device
                && !self.is_marked_shared(*token)
                && self.users(*token).len() < 2
        };
        let (mut person, mut found) = (self.person(named), Vec::new());
        if is_exclusive(&named) {
            person = self.users(named).concat();
            found.extend(self.neighbors(named).filter(|one| self.users(*one).is_empty()));
        }
        found.extend(self.attached(&person));
        found.retain(is_exclusive);
        [found, person].concat()
    }
}
