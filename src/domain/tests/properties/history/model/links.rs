//! Creates and removes links, and marks identifiers.

use super::super::steps::{Id, Outcome, SPACES, Space, Type};
use super::lists::Imports;
use super::{Kind, Model, Request, Token};
use crate::Mark;

#[derive(Clone)]
pub struct Link {
    /// Two tokens of one namespace, sorted.
    pub ends: [Token; 2],
    /// The imports whose rows made the link, unless requests made it.
    pub imports: Option<Imports>,
}

impl Link {
    pub fn space(&self) -> Space {
        self.ends[0].space
    }

    fn is_same(&self, other: &Self) -> bool {
        let list = |link: &Self| link.imports.map(|imports| imports.list);
        self.ends == other.ends && list(self) == list(other)
    }
}

impl Model {
    /// Returns whether there is a link or a shared token that an earlier state lacked.
    pub fn has_new_link(&self, before: &Self) -> bool {
        self.shared != before.shared
            || self.links.iter().any(|new| before.links.iter().all(|old| old.ends != new.ends))
    }

    /// Returns whether a token that is newly shared since `before` brings a choice to a namespace:
    /// the namespace's own mark or opt-in, or its parent's mark.
    pub fn has_shared_choice(&self, before: &Self, space: Space) -> bool {
        let has_opt_in =
            |token| before.statements.iter().any(|one| one.kind.opts_in() && one.holder == token);
        let has_mark = |token| self.marks.contains_key(&token);
        self.shared.difference(&before.shared).any(|&token| {
            token.space == space && (has_mark(token) || has_opt_in(token))
                || self.root(token.space) == self.root(space) && has_mark(self.resolve(token))
        })
    }

    /// Returns the request's tokens in its namespace and, if it has values, in the children.
    pub(super) fn supplied_tokens(&self, request: Request) -> Vec<Token> {
        let spaces = SPACES.into_iter().filter(|space| {
            *space == request.space || request.by_value && self.is_within(*space, request.space)
        });
        spaces.flat_map(|space| Request { space, ..request }.tokens()).collect()
    }

    /// "Subject tokens cannot be converted": a child shares the tokens that a write supplies.
    pub(super) fn share(&mut self, request: Request) {
        for token in self.supplied_tokens(request) {
            if self.children.contains(&token.space) {
                self.shared.insert(token);
            }
            if token.id == Id::Phone && request.ids.len() > 1 {
                self.with_digits.extend([token.space, self.root(token.space)]);
            }
        }
    }

    pub(super) fn without_placeholders(&self, request: Request) -> Vec<Token> {
        let view = self.view(request.space, request.ids);
        let mut tokens = request.tokens();
        tokens.retain(|token| !view.is_placeholder(view.resolve(*token)));
        tokens
    }

    pub(super) fn share_and_link(&mut self, request: Request) {
        self.share(request);
        self.link(&self.without_placeholders(request), None);
    }

    /// Rule 2: links each pair of the tokens. The first pair counts as the most recent one.
    pub(super) fn link(&mut self, tokens: &[Token], imports: Option<Imports>) {
        let is_personal = |token: &Token| token.id.kind().is_personal();
        let names_person = tokens.iter().any(is_personal);
        for (index, &one) in tokens.iter().enumerate().rev() {
            for &other in tokens[index + 1..].iter().rev() {
                let link = Link { ends: [one.min(other), one.max(other)], imports };
                // A row also supports the link that an earlier one has made between any two.
                let is_listed =
                    imports.is_some() && self.links.iter().any(|old| old.is_same(&link));
                let is_linked =
                    !names_person || is_personal(&one) || is_personal(&other) || is_listed;
                if is_linked && !self.is_still_latest(&link, tokens) {
                    self.add_link(link);
                }
            }
        }
    }

    /// Rule 5: returns whether a request repeats an account's link, and the namespace has no newer
    /// one of its type, except to identifiers that the request names earlier.
    fn is_still_latest(&self, link: &Link, request: &[Token]) -> bool {
        let mut ends = link.ends;
        ends.sort_by_key(|end| end.id.kind() != Type::Account);
        let [account, other] = ends;
        let earlier: Vec<_> = request.iter().take_while(|one| **one != other).collect();
        let is_rival = |end: &Token| end.id.kind() == other.id.kind() && !earlier.contains(&end);
        let mut requested = self.links.iter().filter(|old| old.imports.is_none());
        link.imports.is_none()
            && requested.any(|old| old.ends == link.ends)
            && !requested.any(|new| new.ends.contains(&account) && new.ends.iter().any(is_rival))
    }

    fn add_link(&mut self, mut link: Link) {
        if let Some(index) = self.links.iter().position(|old| old.is_same(&link)) {
            let old = self.links.remove(index);
            link.imports = link.imports.zip(old.imports).map(|(new, old)| new.union(old));
        }
        self.links.push(link);
    }

    /// Deletes the links that match a predicate, which receives their namespace and resolved ends.
    pub(super) fn delete_links(&mut self, is_deleted: impl Fn(Space, [Token; 2]) -> bool) {
        let mut links = std::mem::take(&mut self.links);
        links.retain(|link| !is_deleted(link.space(), link.ends.map(|end| self.resolve(end))));
        self.links = links;
    }

    /// Deletes the opt-ins of authors that a namespace has separated from their holders. Rule 5
    /// also ends in a relative, unless another namespace has linked the two.
    pub(super) fn cut_authors(&mut self, within: Space, is_cut: impl Fn([Token; 2]) -> bool) {
        let mut statements = std::mem::take(&mut self.statements);
        statements.retain(|one| {
            let Some(author) = one.author else { return true };
            let ends = [one.holder, author].map(|end| self.resolve(end));
            let is_linked = self.links.iter().any(|link| {
                !self.is_within(link.space(), within)
                    && link.ends.iter().all(|end| ends.contains(&self.resolve(*end)))
            });
            let is_related = self.root(one.space) == self.root(within);
            !(is_cut(ends)
                && (self.is_within(one.space, within)
                    || is_related && one.kind == Kind::AccountOptIn && !is_linked))
        });
        self.statements = statements;
    }

    /// Rule 8: removes links in the namespace and in its children.
    pub(super) fn unlink(&mut self, request: Request, keeps: bool, together: bool) -> Outcome {
        let before = self.clone();
        let view = before.view(request.space, &[]);
        let named: Vec<_> = request.ids.iter().map(|id| view.token(*id)).collect();
        let is_device = |token: Token| token.id.kind() == Type::Device;
        let is_affected = |space, ends: [Token; 2]| {
            before.is_within(space, request.space)
                && ends.iter().any(|end| named.contains(end))
                && !(together && ends.into_iter().any(is_device))
        };
        let has_link = before.links.iter().any(|link| {
            before.is_within(link.space(), request.space)
                && link.ends.iter().any(|end| named.contains(&before.resolve(*end)))
        });
        let joins_all = |hub: Token| {
            let members = [view.person(hub), vec![hub]].concat();
            named.iter().all(|one| members.contains(one) || view.attached(&members).contains(one))
        };
        let mut hubs = named.iter().flat_map(|token| view.neighbors(*token).chain([*token]));
        if !has_link || together && !hubs.any(joins_all) {
            return Err("LINK_INVALID");
        }
        let is_cut = |space, ends: [Token; 2]| {
            is_affected(space, ends) && !(together && ends.iter().all(|end| named.contains(end)))
        };
        self.delete_links(is_cut);
        self.cut_authors(request.space, |ends| is_cut(request.space, ends));
        if together {
            let mut tokens = request.tokens();
            tokens.retain(|token| !view.is_placeholder(view.resolve(*token)));
            self.link(&tokens, None);
            let people = named.iter().flat_map(|token| view.person(*token));
            for address in people.filter(|token| token.id.kind() == Type::Email) {
                let own = view
                    .links(address)
                    .filter(|(_, link)| before.is_within(link.space(), request.space));
                let accounts = own.map(|(one, _)| one).filter(|one| one.id.kind() == Type::Account);
                let sides: Vec<_> = accounts.map(|account| named.contains(&account)).collect();
                if sides.contains(&true)
                    && sides.contains(&false)
                    && before.is_within(request.space, address.space)
                {
                    self.marks.insert(Token { space: request.space, ..address }, Mark::Shared);
                }
            }
        }
        if keeps {
            self.keep(&before);
        }
        Ok(())
    }

    /// Rule 3. A mark must change something, and a new placeholder loses its links.
    pub(super) fn set_mark(&mut self, request: Request, mark: Mark) -> Outcome {
        let token = request.tokens()[0];
        let view = self.view(request.space, &[]);
        let own = view.resolve(token);
        let is_doubted =
            view.is_crowd(own) && !view.is_marked_shared(own) || self.reused.contains(&token);
        let ends_doubt = mark == Mark::Personal && is_doubted;
        if mark == self.marks.get(&token).copied().unwrap_or(Mark::Personal) && !ends_doubt {
            return Err("LINK_INVALID");
        }
        if mark == Mark::Placeholder {
            // It may have no links.
            let _ = self.unlink(request, false, false);
        }
        self.marks.insert(token, mark);
        self.reused.remove(&token);
        Ok(())
    }
}
