//! Rules 2 and 3: the people, the attached identifiers and the statements that a namespace sees.

use super::super::steps::{Check, Id, SPACES, Space, Type};
use super::links::Link;
use super::{Kind, Model, Statement, Token};
use crate::Mark;

/// The most accounts of an address, or addresses of an account, that is not a crowd.
pub const CROWD_LIMIT: usize = 4;

/// The personal identifiers of one person, sorted.
pub type Person = Vec<Token>;

/// A family as one of its namespaces sees it. All tokens in arguments and results are resolved.
pub struct View<'a> {
    pub model: &'a Model,
    pub space: Space,
    /// The identifiers of a check, which supplies both the child's and the parent's token.
    checked: &'a [Id],
    /// The family's statements, with their holders.
    statements: Vec<(Token, &'a Statement)>,
    /// The family's links in both directions, without those of placeholders.
    links: Vec<(Token, Token, &'a Link)>,
    /// The marks of the namespace, followed by those of its parent.
    marks: Vec<(Token, Mark)>,
    pub crowds: Vec<Token>,
}

impl Model {
    pub(super) fn view<'a>(&'a self, space: Space, checked: &'a [Id]) -> View<'a> {
        let mut view = View {
            model: self,
            space,
            checked,
            statements: Vec::new(),
            links: Vec::new(),
            marks: Vec::new(),
            crowds: Vec::new(),
        };
        let root = self.root(space);
        for owner in [space, root] {
            for (token, mark) in self.marks.iter().filter(|(token, _)| token.space == owner) {
                view.marks.push((view.resolve(*token), *mark));
            }
        }
        for statement in self.all_statements().filter(|one| self.root(one.space) == root) {
            view.statements.push((view.resolve(statement.holder), statement));
        }
        for link in self.links.iter().filter(|link| self.root(link.space()) == root) {
            let [one, other] = link.ends.map(|end| view.resolve(end));
            if !view.is_placeholder(one) && !view.is_placeholder(other) {
                view.links.extend([(one, other, link), (other, one, link)]);
            }
        }
        // An author's opt-in counts only while they are linked to its holder.
        let mut statements = std::mem::take(&mut view.statements);
        statements.retain(|(holder, one)| {
            one.author.is_none_or(|author| {
                view.neighbors(*holder).any(|other| other == view.resolve(author))
            })
        });
        view.statements = statements;
        let mut linked: Vec<_> = view.links.iter().map(|(from, ..)| *from).collect();
        linked.extend(view.erased_crowds());
        linked.sort_unstable();
        linked.dedup();
        view.crowds = linked.into_iter().filter(|token| view.has_too_many_links(*token)).collect();
        view
    }

    /// Counts the family's opt-ins of rule 5 whose links a check can see.
    pub fn linked_opt_ins_from_accounts(&self, check: &Check) -> usize {
        let all = self.view(check.space, &check.ids).statements;
        all.iter().filter(|(_, one)| one.kind == Kind::AccountOptIn).count()
    }

    pub fn is_crowd_anywhere(&self, id: Id) -> bool {
        SPACES.iter().any(|space| self.view(*space, &[]).crowds.iter().any(|one| one.id == id))
    }

    /// Returns whether a namespace sees a crowd that it does not see in another state.
    pub fn has_new_crowd(&self, other: &Self, space: Space) -> bool {
        let known = other.view(space, &[]).crowds;
        self.view(space, &[]).crowds.iter().any(|crowd| !known.contains(crowd))
    }

    /// Returns the number of crowds that a namespace sees.
    pub fn crowds(&self, space: Space) -> usize {
        self.view(space, &[]).crowds.len()
    }
}

impl<'a> View<'a> {
    pub fn resolve(&self, token: Token) -> Token {
        if token.space == self.space && self.is_checked(token.id) {
            Token { space: self.model.root(self.space), ..token }
        } else {
            self.model.resolve(token)
        }
    }

    /// A check of a number also looks up its last ten digits.
    fn is_checked(&self, id: Id) -> bool {
        self.checked.contains(&id) || id == Id::Digits && self.checked.contains(&Id::Phone)
    }

    /// Returns the resolved token for one of the namespace's identifiers.
    pub fn token(&self, id: Id) -> Token {
        self.resolve(Token { space: self.space, id })
    }

    /// Returns the family's statements about an identifier.
    pub fn statements(&self, holder: Token) -> impl Iterator<Item = &'a Statement> {
        self.statements.iter().filter(move |(own, _)| *own == holder).map(|(_, one)| *one)
    }

    /// Returns the ten-digit hashes that are known to belong to a number.
    pub fn hashes(&self, number: Token) -> Vec<Token> {
        if number.id != Id::Phone {
            return Vec::new();
        }
        let checking = self.is_checked(Id::Phone).then_some(self.space);
        let spaces = self.model.with_digits.iter().copied().chain(checking);
        spaces
            .filter(|&space| self.resolve(Token { space, id: Id::Phone }) == number)
            .map(|space| self.resolve(Token { space, id: Id::Digits }))
            .collect()
    }

    /// Returns an identifier's links with their other ends, the most recently named one last.
    pub fn links(&self, token: Token) -> impl Iterator<Item = (Token, &'a Link)> {
        self.links.iter().filter(move |(from, ..)| *from == token).map(|(_, to, link)| (*to, *link))
    }

    pub fn neighbors(&self, token: Token) -> impl Iterator<Item = Token> {
        self.links(token).map(|(other, _)| other)
    }

    pub fn has_mark(&self, token: Token, mark: Mark) -> bool {
        self.marks.contains(&(token, mark))
    }

    /// Returns the namespace's mark, or else its parent's, unless both are [`Mark::Personal`].
    fn restriction(&self, token: Token) -> Option<Mark> {
        let found = self.marks.iter().find(|(own, mark)| *own == token && *mark != Mark::Personal);
        found.map(|(_, mark)| *mark)
    }

    pub fn is_placeholder(&self, token: Token) -> bool {
        self.restriction(token) == Some(Mark::Placeholder)
    }

    pub fn is_marked_shared(&self, token: Token) -> bool {
        self.restriction(token) == Some(Mark::Shared)
    }

    fn has_too_many_links(&self, token: Token) -> bool {
        let counted = match token.id.kind() {
            Type::Email => Type::Account,
            Type::Account => Type::Email,
            Type::Phone | Type::Device | Type::Custom | Type::Group => return false,
        };
        // A relative's link to this namespace's placeholder counts too.
        let links = self.model.links.iter().filter_map(|link| {
            let ends = link.ends.map(|end| self.resolve(end));
            let other = ends.into_iter().find(|end| end.id.kind() == counted)?;
            ends.contains(&token).then_some((other, link))
        });
        (max_in_one_namespace(links) > CROWD_LIMIT || self.erased_crowds().any(|one| one == token))
            && !self.has_mark(token, Mark::Personal)
    }

    /// Returns the erased addresses that several people used, unless a mark restricts them.
    fn erased_crowds(&self) -> impl Iterator<Item = Token> {
        let erased = self.statements.iter().filter(|(holder, one)| {
            (one.kind, holder.id.kind()) == (Kind::SharedErasure, Type::Email)
                && self.model.is_within(self.space, one.space)
                && self.restriction(*holder).is_none()
        });
        erased.map(|(holder, _)| *holder)
    }

    pub fn is_crowd(&self, token: Token) -> bool {
        self.crowds.contains(&token)
    }

    pub fn is_personal(&self, token: Token) -> bool {
        token.id.kind().is_personal() && !self.is_crowd(token) && self.restriction(token).is_none()
    }

    /// Returns the identifiers that links connect with `start`, through those that are `followed`.
    pub fn connected(&self, start: Token, is_followed: impl Fn(Token) -> bool) -> Vec<Token> {
        let mut found = Vec::new();
        let mut open = vec![start];
        while let Some(token) = open.pop() {
            if !found.contains(&token) && is_followed(token) {
                found.push(token);
                open.extend(self.neighbors(token));
            }
        }
        found.sort_unstable();
        found
    }

    /// Returns the person of a personal identifier. The result is empty for any other identifier.
    pub fn person(&self, token: Token) -> Person {
        self.connected(token, |token| self.is_personal(token))
    }

    pub fn is_household(&self, person: &[Token]) -> bool {
        let accounts = person.iter().filter(|token| token.id.kind() == Type::Account);
        let links = accounts.flat_map(|&one| self.links(one).map(move |(_, link)| (one, link)));
        max_in_one_namespace(links) > 1
    }

    /// Returns the identifiers that are attached to a person.
    pub fn attached(&self, person: &[Token]) -> Vec<Token> {
        let mut attached: Vec<_> = person.iter().flat_map(|token| self.neighbors(*token)).collect();
        attached.retain(|token| !person.contains(token));
        attached.sort_unstable();
        attached.dedup();
        attached
    }

    /// Returns the users of an attached identifier.
    pub fn users(&self, attached: Token) -> Vec<Person> {
        let mut users: Vec<Person> = Vec::new();
        for token in self.neighbors(attached).filter(|token| self.is_personal(*token)) {
            if !users.iter().any(|user| user.contains(&token)) {
                users.push(self.person(token));
            }
        }
        users
    }
}

/// Returns the largest number of different tokens that have their link in the same namespace.
fn max_in_one_namespace<'a>(links: impl Iterator<Item = (Token, &'a Link)>) -> usize {
    let mut found: Vec<_> = links.map(|(token, link)| (link.space(), token)).collect();
    found.sort_unstable();
    found.dedup();
    found.chunk_by(|one, next| one.0 == next.0).map(<[_]>::len).max().unwrap_or(0)
}
