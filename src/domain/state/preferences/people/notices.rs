//! Reports the decisions that have changed for tokens without an event of their own.
//!
//! A *notice* is the stored result of such an event. Together with its own statements, a token's
//! notices give the answer of a check without any link. Watchers, gates and nodes rely on that, so
//! whatever changes a decision must call [`Apply::announce`] or [`State::restart_notice_scan`].

use std::collections::BTreeSet;
use std::slice::from_ref;

use super::derived::{Derived, Source};
use super::search::Depth;
use super::web::{Edge, Notice, Starts, Web};
use crate::decision::{Check, Choice, ChoiceKind, Denial, Id, Identifier, Origin, People, Role};
use crate::registry::PurposeId;
use crate::state::preferences::store::record::{Record, StatementKind};
use crate::state::preferences::{Key, Statement};
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{
    Derivation, EventId, IdentifierType, Millis, Rejection, ServiceName, SubjectToken, Token,
    TokenRole,
};

/// The origin of the changes that notices report.
#[derive(Clone, Copy)]
pub struct Cause<'a> {
    pub event: EventId,
    /// The caller's name, with the namespace that may see it.
    pub service: Option<(NamespaceId, &'a ServiceName)>,
}

/// The notices that one identifier needs.
#[derive(Default)]
struct Due {
    denied: Derived,
    released: Derived,
    lifted: Derived,
}

impl State {
    /// Calls `visit` for each identifier in a namespace that a change around `starts` can affect,
    /// with a web that has everything for a check of it.
    pub fn for_each_affected(
        &self,
        id: NamespaceId,
        starts: &Starts,
        mut visit: impl FnMut(&Web, Id),
    ) {
        // Only stored links tell which tokens belong together.
        let single =
            starts.iter().flat_map(|(id, all)| all.iter().map(|one| (*id, vec![alone(one)])));
        let starts: &Starts = &single.collect();
        let mut web = self.web_around(id, starts, Depth::Write);
        let numbers = web.spellings.iter().flat_map(|digits| {
            self.records.numbers(digits.subject.token).map(move |number| {
                let token = Token { bytes: number.token, ..digits.subject.token };
                (digits.namespace, vec![SubjectToken::new(IdentifierType::PHONE, token)])
            })
        });
        let numbers: Starts = numbers.filter(|(_, one)| web.find(one[0].token).is_none()).collect();
        if !numbers.is_empty() {
            web = self.web_around(id, &[&starts[..], &numbers].concat(), Depth::Write);
        }
        let is_followed = |edge: &Edge| {
            web.find(edge.to.token)
                .is_some_and(|to| web.people.linked(edge.from).any(|id| id == to))
        };
        let open = web.edges.iter().filter(|edge| !is_followed(edge));
        let open: BTreeSet<Id> = open.map(|edge| edge.from).collect();
        for one in 0..web.people.identifiers.len() {
            let leads_on = |other: Id| web.people[other].reaches_users() && open.contains(&other);
            let mut around = web.people.attached(one).into_iter().chain(web.people.linked(one));
            let is_complete = !open.contains(&one) && !around.any(leads_on);
            // Another search would stop at the limit too.
            if is_complete || web.is_truncated {
                visit(&web, one);
            } else {
                let own = self.web_around(id, &web.start(one), Depth::Stored);
                own.named.first().into_iter().for_each(|named| visit(&own, *named));
            }
        }
    }

    /// Returns whether a change concerns one token that has nothing but its own choices. A check of
    /// it reads only those, so it needs no notice.
    fn stands_alone(&self, starts: &Starts) -> bool {
        let [(id, tokens)] = &starts[..] else { return false };
        let [SubjectToken { token, .. }] = tokens[..] else { return false };
        let is_choice = |record| matches!(record, Record::Statement(one) if !one.is_notice() && !one.is_signal());
        self.is_isolated(*id, tokens)
            && self.records.of_token(token).all(|(_, stored)| stored.all().all(is_choice))
    }

    /// Returns whether no other token or namespace can affect `tokens`, or be affected by them.
    pub(super) fn is_isolated(&self, id: NamespaceId, tokens: &[SubjectToken]) -> bool {
        !self.may_have_links(id, tokens)
            && tokens.iter().all(|SubjectToken { token, .. }| {
                self.records.attachments(*token).next().is_none()
                    && self.records.numbers(*token).next().is_none()
            })
    }

    fn due_notices(&self, web: &Web, id: Id, cause: EventId) -> Due {
        let mut due = Due::default();
        let matters = |one: &Choice| one.is_refusal() || one.is_from_account();
        if web.notices.is_empty() && !web.people.choices().any(matters) {
            return due;
        }
        let mut purposes = None;
        for token in web.tokens(self, id) {
            let mut view = View::new(self, web, id, token.token);
            if view.has_everything(web) {
                continue;
            }
            for &purpose in &*purposes.get_or_insert_with(|| web.turning_points(self)) {
                let removal = |kind| {
                    let record = Statement::new(purpose, kind, cause, 0, self.log_time);
                    Source::new(self, view_key(web, &token), record)
                };
                let actual = web.check(self, from_ref(&id), self.log_time);
                let stored = view.notice_at(purpose).copied();
                if let Some(Denial { choice, .. }) = newest_opt_out(actual, purpose) {
                    let is_spoken_for = web.people[id].choices.iter().any(Choice::is_from_account);
                    if view.misses(purpose, choice, is_spoken_for) {
                        let source = Source::of_choice(self, web.namespace, choice, purpose);
                        due.denied.set_always(web.namespace, &token, &source);
                        view.replace(purpose, Some(source.record));
                    }
                    continue;
                }
                let support = view.support(web, actual, purpose, cause);
                let is_revoked =
                    stored.is_some_and(|one| !one.is_lifted()) && !view.denies(purpose);
                if web.is_truncated || is_revoked && support.is_none() {
                    continue;
                }
                view.replace(purpose, None);
                if support.is_some() || view.denies(purpose) {
                    let source = removal(StatementKind::Lifted);
                    let is_known = stored.map_or(view.is_lifted(purpose), |one| one.is_lifted());
                    if !is_known {
                        let follows = support.unwrap_or(cause);
                        due.lifted.remove(web.namespace, &token, &source, follows);
                    }
                    view.replace(purpose, (!is_known || stored.is_some()).then_some(source.record));
                } else if stored.is_some() {
                    let source = removal(StatementKind::Inherited);
                    due.released.remove(web.namespace, &token, &source, cause);
                }
            }
        }
        due
    }
}

/// Returns a token as the start of a search, in which it stands for its own identifier.
fn alone(token: &SubjectToken) -> SubjectToken {
    let mut one = token.clone();
    if one.identifier_type == IdentifierType::PADDED {
        one.identifier_type = IdentifierType::NONE;
    }
    if one.role.only_denies() {
        one.role = TokenRole::Alternate;
    }
    one
}

fn view_key(web: &Web, token: &SubjectToken) -> Key {
    Key::new(web.namespace, token.token)
}

/// Returns the opt-out or erasure that denies a purpose itself.
fn newest_opt_out(check: Check<'_>, purpose: PurposeId) -> Option<Denial<'_>> {
    let denials = check.direct_denials(purpose).into_iter();
    Check::weightiest(denials.filter(|one| one.choice.is_refusal()))
}

/// A token as its own events describe it.
struct View<'a> {
    state: &'a State,
    key: Key,
    /// One identifier, which has the token's statements, and its notices as opt-outs.
    people: People,
    notices: Vec<Statement>,
}

impl<'a> View<'a> {
    fn new(state: &'a State, web: &Web, id: Id, token: Token) -> Self {
        let mut own = Identifier::new(web.people[id].identifier_type.clone());
        if web.people[id].role == Role::Group {
            own.role = Role::Group;
        }
        let is_stored = |one: &&Choice| {
            one.key.token() == token
                && one.origin == Origin::Here
                && state.records.get(&one.key).iter().any(|record| *record == one.record)
        };
        let stored = web.people[id].choices.iter().filter(is_stored).copied();

        let notices = web.notices.iter().filter(|one| one.key.token() == token);
        let reported =
            notices.clone().filter(|one| !one.record.is_lifted()).map(Notice::as_opt_out);
        stored.chain(reported).for_each(|choice| own.choices.push(choice));
        let mut people = People { identifiers: vec![own], ..People::default() };
        people.find_persons();
        let notices = notices.map(|one| one.record).collect();
        Self { state, key: Key::new(web.namespace, token), people, notices }
    }

    /// Returns whether the token has every statement in the web itself, which is the common case.
    fn has_everything(&self, web: &Web) -> bool {
        let own = &self.people[0].choices;
        let is_same = |one: &Choice, other: &Choice| {
            (one.record, one.at, one.origin) == (other.record, other.at, other.origin)
        };
        self.notices.is_empty()
            && web.people.choices().all(|one| own.iter().any(|other| is_same(one, other)))
    }

    fn check(&self) -> Check<'_> {
        let Self { state, people, .. } = self;
        Check { people, named: &[0], registry: &state.registry, now: state.log_time }
    }

    fn denies(&self, purpose: PurposeId) -> bool {
        newest_opt_out(self.check(), purpose).is_some()
    }

    fn notice_at(&self, purpose: PurposeId) -> Option<&Statement> {
        let all = self.notices.iter().filter(|one| one.purpose() == purpose);
        all.max_by_key(|one| (one.stated_at(), one.revision()))
    }

    /// Returns whether the most specific notice about a purpose has lifted it.
    fn is_lifted(&self, purpose: PurposeId) -> bool {
        let mut path = self.state.registry.path(purpose);
        path.find_map(|step| self.notice_at(step)).is_some_and(Statement::is_lifted)
    }

    /// Returns whether the newest opt-out needs a notice: the token seems allowed, or denied only
    /// by newer ones. If an account has spoken for the token, the notice hides a lifted one.
    fn misses(&self, purpose: PurposeId, opt_out: &Choice, is_spoken_for: bool) -> bool {
        let denials = self.check().direct_denials(purpose).into_iter().map(|one| one.choice);
        let denials: Vec<_> = denials.filter(|one| one.is_refusal()).collect();
        self.is_lifted(purpose)
            || self.notice_at(purpose).is_some_and(|stored| stored.stated_at() > opt_out.at)
            || denials.iter().all(|one| one.at > opt_out.at)
            || is_spoken_for && denials.iter().all(|one| one.at != opt_out.at)
    }

    /// Returns an event if the answer depends on an opt-in that the token does not have: that of an
    /// account's opt-in, or `cause` for one that will expire.
    fn support(
        &self,
        web: &Web,
        actual: Check<'_>,
        purpose: PurposeId,
        cause: EventId,
    ) -> Option<EventId> {
        let id = actual.named[0];
        // The parent has no notice of what an account has lifted there, if something else denies.
        let may_be_hidden = web.people.choices().any(Choice::is_refusal);
        let covering = web.people[id].choices.iter().filter(|one| {
            (one.origin == Origin::Here || may_be_hidden)
                && actual.registry.covers(one.purpose(), purpose)
        });
        let is_replaced = |spoken: &Choice| {
            let mut own = self.people[0].choices_of(ChoiceKind::OptIn);
            own.any(|one| one.purpose() == spoken.purpose() && one.at >= spoken.at)
        };
        let spoken = covering.filter(|one| one.is_from_account() && !is_replaced(one));
        let has_effect = || {
            let mut others = web.people[id].choices.iter().filter(|one| !one.is_from_account());
            actual.is_address(id, purpose)
                || others.any(|one| actual.registry.covers(one.purpose(), purpose))
        };
        if let Some(spoken) = spoken.max_by_key(|one| one.at)
            && has_effect()
        {
            return Some(spoken.record.event_id());
        }
        let expires = |one: &Choice| one.record.valid_until().is_some();
        // A gate forwards the check if the token has such an opt-in itself, for this purpose.
        let warns = |one: &Choice| expires(one) && actual.registry.covers(one.purpose(), purpose);
        let will_return = web.people.choices().any(expires)
            && !self.people.choices().any(warns)
            && newest_opt_out(Check { now: Millis::MAX, ..actual }, purpose).is_some();
        will_return.then_some(cause)
    }

    fn replace(&mut self, purpose: PurposeId, new: Option<Statement>) {
        let choices = &mut self.people.identifiers[0].choices;
        choices.retain(|one| !(one.record.is_notice() && one.purpose() == purpose));
        self.notices.retain(|one| one.purpose() != purpose);
        if let Some(record) = new {
            self.notices.push(record);
            if !record.is_lifted() {
                let record = record.with_revision(self.state.revision + 1);
                choices.push(Notice { identifier: 0, key: self.key, record }.as_opt_out());
            }
        }
    }
}

impl Source {
    /// Returns a notice of an opt-out, for a purpose that it denies.
    pub(super) fn of_choice(
        state: &State,
        id: NamespaceId,
        of: &Choice,
        purpose: PurposeId,
    ) -> Self {
        let is_signal = of.record.is_signal();
        let kind =
            if is_signal { StatementKind::InheritedSignal } else { StatementKind::Inherited };
        let record = Statement::new(purpose, kind, of.record.event_id(), 0, of.at);
        let source = Self::new(state, Key::new(id, of.key.token()), record);
        Self { from_parent: of.origin == Origin::Parent, ..source }
    }
}

impl Apply<'_> {
    /// Writes the notices that a change around `starts` requires, in their whole family.
    pub fn announce(&mut self, starts: &Starts, cause: Cause<'_>) -> Result<(), Rejection> {
        let Some((home, _)) = starts.first().filter(|_| !self.state.stands_alone(starts)) else {
            return Ok(());
        };
        for id in self.state.family(*home) {
            let (state, mut all) = (&*self.state, Vec::new());
            state.for_each_affected(id, starts, |web, one| {
                all.push(state.due_notices(web, one, cause.event));
            });
            for Due { denied, released, lifted } in all {
                self.record_derived(denied, Some(Derivation::Inherited), cause.service)?;
                self.record_derived(released, Some(Derivation::Inherited), cause.service)?;
                self.record_derived(lifted, Some(Derivation::Lifted), cause.service)?;
            }
        }
        Ok(())
    }
}
