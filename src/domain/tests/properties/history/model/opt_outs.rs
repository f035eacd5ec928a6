//! Rules 4, 6 and 7: the opt-outs that deny one purpose in a check.

use super::super::steps::{FAMILY_PURPOSE, GPC_PURPOSE, Purpose, Type};
use super::view::{CROWD_LIMIT, View};
use super::{Kind, Statement, Token};

/// A check of one purpose, without its descendants.
pub struct Evaluation<'a> {
    pub view: &'a View<'a>,
    pub purpose: Purpose,
    pub tokens: Vec<Token>,
    /// The identifiers of the purpose's deciding type.
    pub addresses: Vec<Token>,
    /// All personal identifiers of the people in the check.
    pub people: Vec<Token>,
    /// Whether to skip inference, and to treat every opt-in of an attached identifier as the
    /// person's. The result is the best that a new link may achieve.
    pub is_lenient: bool,
}

impl<'a> Evaluation<'a> {
    pub fn new(view: &'a View<'a>, tokens: &[Token], purpose: Purpose) -> Self {
        let mut tokens = tokens.to_vec();
        let is_address = |token: &Token| purpose.deciding_type() == Some(token.id.kind());
        if tokens.iter().any(|token| is_address(token) && !view.is_placeholder(*token)) {
            tokens.retain(|token| !view.is_placeholder(*token));
        }
        let addresses = tokens.iter().copied().filter(is_address).collect();
        let mut people = Vec::new();
        for token in &tokens {
            if !people.contains(token) {
                people.extend(view.person(*token));
            }
        }
        Self { view, purpose, tokens, addresses, people, is_lenient: false }
    }

    /// Returns the opt-outs that deny one of the check's identifiers.
    pub fn opt_outs(&self, token: Token) -> Vec<&'a Statement> {
        let mut found = if self.view.is_personal(token) {
            [self.of_person(token), self.inferred(token)].concat()
        } else {
            [self.of_attached(token), self.through_attached(token)].concat()
        };
        found.retain(|opt_out| !self.recipients_revoke(opt_out, token));
        found
    }

    /// Rule 4: returns the opt-outs that follow the person to a personal identifier.
    pub fn of_person(&self, token: Token) -> Vec<&'a Statement> {
        let person = self.view.person(token);
        let is_household = self.view.is_household(&person);
        let mut found =
            self.in_effect(&person, |holder| !is_household || self.tokens.contains(holder));
        found.retain(|opt_out| !self.is_revoked(token, opt_out));
        found
    }

    /// Rules 4a and 7a: returns a person's opt-outs, unless their holders have taken them back.
    fn in_effect(
        &self,
        person: &[Token],
        may_take_back: impl Fn(&Token) -> bool,
    ) -> Vec<&'a Statement> {
        let mut found = Vec::new();
        for &holder in person {
            found.extend(
                self.held_by(holder).filter(|opt_out| {
                    !(self.is_revoked(holder, opt_out) && may_take_back(&holder))
                }),
            );
        }
        let speakers: Vec<_> = person.iter().copied().filter(&may_take_back).collect();
        for holder in self.view.attached(person).into_iter().filter(|one| self.passes_back(*one)) {
            found.extend(self.held_by(holder).filter(|opt_out| {
                opt_out.is_anonymous
                    && !self
                        .revoking(holder, opt_out)
                        .any(|opt_in| opt_in.is_anonymous || self.names_one_of(opt_in, &speakers))
            }));
        }
        found
    }

    /// Rule 7e: returns the opt-outs that a silent person takes from the other users of their
    /// attached identifiers.
    fn inferred(&self, token: Token) -> Vec<&'a Statement> {
        let view = self.view;
        let person = view.person(token);
        let mut found = Vec::new();
        for attached in view.attached(&person).into_iter().filter(|one| self.passes_back(*one)) {
            let users = view.users(attached);
            if view.is_crowd(attached) || users.len() <= CROWD_LIMIT {
                let others = users.iter().filter(|user| **user != person);
                found.extend(others.flat_map(|user| self.of_user(user)));
            }
        }
        found.retain(|opt_out| self.may_infer(&person, opt_out));
        found
    }

    /// Rule 7b: returns an attached identifier's own opt-outs.
    pub fn of_attached(&self, token: Token) -> Vec<&'a Statement> {
        let always_counts = self.people.is_empty()
            || matches!(token.id.kind(), Type::Device | Type::Custom)
                && !self.view.is_placeholder(token)
            || self.addresses.contains(&token);
        self.held_by(token)
            .filter(|opt_out| always_counts || opt_out.is_anonymous)
            .filter(|opt_out| !self.is_revoked(token, opt_out))
            .collect()
    }

    /// Rules 7d and 7e: returns the opt-outs that reach an attached identifier through its links.
    fn through_attached(&self, token: Token) -> Vec<&'a Statement> {
        let view = self.view;
        if self.people.is_empty() {
            return [self.of_users(token), self.of_neighbors(token)].concat();
        }
        let users = view.users(token);
        let is_foreign = !users.iter().any(|user| self.people.contains(&user[0]));
        let has_many_users =
            matches!(token.id.kind(), Type::Phone | Type::Custom) && users.len() >= CROWD_LIMIT;
        if !is_foreign || has_many_users || view.is_marked_shared(token) {
            return Vec::new();
        }
        let mut found = self.of_users(token);
        found.retain(|opt_out| self.may_infer(&self.people, opt_out));
        found
    }

    /// Rule 7d: returns the opt-outs that an attached identifier takes from its users.
    pub fn of_users(&self, token: Token) -> Vec<&'a Statement> {
        let users = self.view.users(token);
        let opt_outs = users.iter().flat_map(|user| self.of_user(user));
        opt_outs.filter(|opt_out| self.takes(token, opt_out)).collect()
    }

    /// Rule 7d: returns the anonymous opt-outs of the attached identifiers linked to this one.
    pub fn of_neighbors(&self, token: Token) -> Vec<&'a Statement> {
        let mut found = Vec::new();
        for holder in self.view.neighbors(token) {
            if !self.view.is_personal(holder) && self.passes_back(holder) {
                found.extend(self.held_by(holder).filter(|opt_out| {
                    opt_out.is_anonymous
                        && !self.is_revoked(holder, opt_out)
                        && self.takes(token, opt_out)
                }));
            }
        }
        found
    }

    /// Rule 7d: returns a user's opt-outs, unless each of their identifiers has revoked them.
    fn of_user(&self, user: &[Token]) -> Vec<&'a Statement> {
        let mut found = self.in_effect(user, |_| true);
        found.retain(|opt_out| !user.iter().all(|token| self.is_revoked(*token, opt_out)));
        found
    }

    fn takes(&self, attached: Token, opt_out: &Statement) -> bool {
        (attached.id.kind() != Type::Device || GPC_PURPOSE.covers(self.purpose))
            && !self.is_revoked(attached, opt_out)
    }

    fn passes_back(&self, attached: Token) -> bool {
        attached.id.kind() != Type::Device && !self.view.is_marked_shared(attached)
    }

    fn may_infer(&self, people: &[Token], opt_out: &Statement) -> bool {
        !self.is_lenient
            && people.iter().all(|token| self.opt_ins_against(*token, opt_out).next().is_none())
    }

    /// Rule 6: returns whether every recipient has an opt-in by this person that revokes an opt-out
    /// or an ended consent for one of the check's identifiers.
    pub fn recipients_revoke(&self, denial: &Statement, denied: Token) -> bool {
        let is_recipient = |token: &&Token| {
            if self.addresses.is_empty() {
                self.people.is_empty() || self.people.contains(token)
            } else {
                self.addresses.contains(token)
            }
        };
        self.tokens.iter().filter(is_recipient).all(|&recipient| {
            self.opt_ins_against(recipient, denial).any(|opt_in| {
                let replaces = self.is_consent(opt_in) && opt_in.at > denial.at;
                (if denial.kind.opts_out() { opt_in.revokes(denial) } else { replaces })
                    && opt_in.may_count_for(denied)
                    && self.is_by_person(opt_in, recipient)
            })
        })
    }

    /// Rule 6: returns whether a recipient's opt-in counts as that of a person in the check.
    pub fn is_by_person(&self, opt_in: &Statement, recipient: Token) -> bool {
        let view = self.view;
        if self.people.is_empty() || view.is_personal(recipient) {
            return true;
        }
        let is_in_check =
            |user: &Vec<_>| self.people.contains(&user[0]) && !view.is_household(user);
        let mut speakers = self.people.clone();
        speakers.retain(|one| self.tokens.contains(one) || !view.is_household(&view.person(*one)));
        self.names_one_of(opt_in, &speakers)
            || opt_in.is_anonymous
                && !view.is_crowd(recipient)
                && !view.is_marked_shared(recipient)
                && !view.is_placeholder(recipient)
                && view.users(recipient).iter().all(is_in_check)
    }

    /// Returns whether an opt-in is by one of the `people`. An address or account records only an
    /// account that spoke for it, even if it is a crowd or shared.
    fn names_one_of(&self, opt_in: &Statement, people: &[Token]) -> bool {
        self.is_lenient || opt_in.author.is_some_and(|one| people.contains(&self.view.resolve(one)))
    }

    /// "Parent and child namespaces": returns an identifier's opt-outs that count here.
    fn held_by(&self, holder: Token) -> impl Iterator<Item = &'a Statement> {
        let view = self.view;
        let holders = view.hashes(holder).into_iter().chain([holder]);
        holders.flat_map(|holder| view.statements(holder)).filter(move |one| {
            one.kind.opts_out()
                && one.purpose.covers(self.purpose)
                && (view.model.is_within(view.space, one.space)
                    || FAMILY_PURPOSE.covers(self.purpose))
        })
    }

    /// Returns an identifier's valid opt-ins that cover the purpose, in the whole family.
    fn opt_ins(&self, holder: Token) -> impl Iterator<Item = &'a Statement> {
        self.view.statements(holder).filter(|one| {
            one.kind.opts_in()
                && one.purpose.covers(self.purpose)
                && one.until.is_none_or(|until| self.view.model.now < until)
        })
    }

    /// Returns whether an opt-in can do more than revoke opt-outs. An account's opt-in is a consent
    /// of its address or number only for the purposes that their type decides.
    pub fn is_consent(&self, opt_in: &Statement) -> bool {
        opt_in.space == self.view.space
            && (opt_in.kind == Kind::OptIn
                || opt_in.kind == Kind::AccountOptIn
                    && self.purpose.deciding_type() == Some(opt_in.holder.id.kind()))
    }

    /// Returns an identifier's valid consents that cover the purpose.
    pub fn consents(&self, holder: Token) -> impl Iterator<Item = &'a Statement> {
        self.opt_ins(holder).filter(|opt_in| self.is_consent(opt_in))
    }

    /// Returns the opt-ins of the check's namespace, and the parent's if it made the opt-out.
    fn opt_ins_against(
        &self,
        holder: Token,
        opt_out: &Statement,
    ) -> impl Iterator<Item = &'a Statement> {
        let space = self.view.space;
        let parent = self.view.model.root(space);
        self.opt_ins(holder).filter(move |opt_in| {
            opt_in.space == space || opt_in.space == parent && opt_out.space == parent
        })
    }

    fn revoking(&self, holder: Token, opt_out: &Statement) -> impl Iterator<Item = &'a Statement> {
        self.opt_ins_against(holder, opt_out).filter(|opt_in| opt_in.revokes(opt_out))
    }

    pub fn is_revoked(&self, holder: Token, opt_out: &Statement) -> bool {
        self.revoking(holder, opt_out).next().is_some()
    }
}
