//! Evaluates the earlier statements of a subject at each of their dates, with today's links.

use std::collections::BTreeSet;

use super::periods::{Period, PeriodKind, PeriodQuery};
use super::statements::{DatedStatement, DatedStatements, Holder, with_current_text};
use crate::decision::{Author, Check, Choice, ChoiceKind, Id, Origin};
use crate::state::preferences::people::web::{Trust, Web};
use crate::state::{Key, State};
use crate::{Derivation, Event, EventId, Millis};

impl Holder {
    /// Returns the tokens in a web that have events.
    pub fn in_web(state: &State, web: &Web) -> Vec<Self> {
        let mut holders = Vec::new();
        for id in state.family(web.namespace) {
            for spelling in &web.spellings {
                let token = spelling.subject.token;
                let revision = state.last_revision_at(id, &token);
                if revision > 0 {
                    let member = spelling.identifier;
                    holders.push(Self { key: Key::new(id, token), member, revision });
                }
            }
        }
        holders
    }
}

fn is_wish_or_erasure(choice: &Choice) -> bool {
    !matches!(choice.kind, ChoiceKind::Bounce | ChoiceKind::Unconfirmed)
}

/// Every statement that has ever counted in a web.
pub struct Timeline<'a> {
    query: PeriodQuery<'a>,
    web: &'a Web,
    history: &'a [Event],
    statements: Vec<(Id, Choice, DatedStatement)>,
}

impl<'a> Timeline<'a> {
    pub fn new(
        query: PeriodQuery<'a>,
        web: &'a Web,
        holders: &[Holder],
        history: &'a [Event],
    ) -> Self {
        let state = query.state;
        let mut timeline = Self { query, web, history, statements: Vec::new() };
        for (id, _, dated) in DatedStatements::new(state, holders, history).all {
            timeline.add_earlier(id, dated);
        }
        // Erasures, later GPC purposes and the opt-ins of accounts have no event of their own.
        for (id, identifier) in web.people.identifiers.iter().enumerate() {
            for choice in identifier.choices.iter() {
                let is_entry = state.namespaces.list_info(choice.key.namespace()).is_some();
                if is_entry || !is_wish_or_erasure(choice) {
                    continue;
                }
                let event = timeline.event(choice.record.event_id());
                for dated in DatedStatement::current(state, choice.key, &choice.record) {
                    timeline.add(
                        id,
                        *choice,
                        event.map_or(dated, |event| dated.confirmed_by(event)),
                    );
                }
            }
        }
        timeline
    }

    fn event(&self, id: EventId) -> Option<&'a Event> {
        self.history.iter().find(|event| event.id == id)
    }

    fn add(&mut self, id: Id, choice: Choice, dated: DatedStatement) {
        let (record, at) = (dated.record, dated.record.stated_at());
        self.statements.push((id, Choice { at, record, ..choice }, dated));
    }

    fn add_earlier(&mut self, id: Id, dated: DatedStatement) {
        let (state, web, record) = (self.query.state, self.web, dated.record);
        let origin = match dated.key.namespace() {
            own if own == web.namespace => Origin::Here,
            other if Some(other) == state.namespaces.parent(web.namespace) => Origin::Parent,
            _ => Origin::Relative,
        };
        let mut spellings = web.spellings_of(id).filter(|one| one.trust == Trust::Full);
        let gives_consent = origin != Origin::Relative
            && spellings.any(|one| one.subject.token == dated.key.token());
        if record.opts_in() && !gives_consent || record.is_notice() {
            return;
        }
        let event = self.event(record.event_id());
        let named = event.into_iter().flat_map(Event::subjects);
        let mut named = named.filter_map(|one| web.find(one.token));
        let names_person = event.is_some_and(|event| {
            let tokens: Vec<_> = event.subjects().cloned().collect();
            state.named_with_person(web.namespace, &tokens).contains(&dated.key.token())
                || event.derivation.is_some() && !event.from_parent
        });
        let author = match named.find(|other| *other != id && web.people[*other].is_personal()) {
            Some(other) => Author::Named(other),
            None if names_person => Author::Unknown,
            None => Author::Anonymous,
        };
        let kind = if record.opts_in() { ChoiceKind::OptIn } else { ChoiceKind::OptOut };
        let choice =
            Choice { kind, at: record.stated_at(), origin, author, record, key: dated.key };
        self.add(id, choice, dated);
        // A notice shows for which address or number an account has spoken.
        let lifted = self.history.iter().filter(|event| {
            event.derivation == Some(Derivation::Lifted)
                && event.follows == Some(record.event_id())
                && record.opts_in()
        });
        for spoken in lifted.flat_map(Event::subjects).filter_map(|one| web.find(one.token)) {
            let mut own = web.people[spoken].choices.iter();
            if own.any(|one| one.author == Author::Account(id)) {
                self.add(spoken, Choice { author: Author::Account(id), ..choice }, dated);
            }
        }
    }

    /// Returns the periods of opt-outs, and the statements that have begun or could end them.
    pub fn evaluate(&self) -> (Vec<Period>, Vec<DatedStatement>) {
        let PeriodQuery { state, purpose, .. } = self.query;
        let mut people = self.web.people.clone();
        people.family_purposes = state.family_purposes(self.web.namespace);
        let stored = self.web.people.choices().filter(|one| is_wish_or_erasure(one));
        let changes =
            self.statements.iter().flat_map(|(.., one)| [Some(one.effective_at), one.until]);
        let last_change = changes.flatten().chain(stored.map(|one| one.at)).max();
        let dates = self.statements.iter().flat_map(|(.., one)| one.dates());
        let dates: BTreeSet<Millis> = dates.chain(last_change).collect();
        let mut periods = Vec::new();
        let mut denying = Vec::new();
        // The last round has no opt-ins, and finds every opt-out that could have been in effect.
        for at in dates.into_iter().map(Some).chain([None]) {
            people.identifiers.iter_mut().for_each(|one| one.choices.retain(|_| false));
            let choices =
                if at.is_some() && at >= last_change { self.stored() } else { self.at(at) };
            for (id, choice) in choices {
                people.identifiers[id].choices.push(choice);
            }
            let now = at.unwrap_or(Millis(0));
            let check = Check { people: &people, ..self.web.check(state, &self.web.named, now) };
            let mut denials = check.denials(purpose);
            denials.retain(|denial| denial.choice.kind != ChoiceKind::OptIn);
            let Some(at) = at else {
                denials.retain(|denial| !denial.is_inferred);
                denying.extend(denials.iter().map(|denial| denial.choice.record));
                break;
            };
            let event = Check::weightiest(denials).map(|denial| {
                let is_own = denial.holder == denial.denied && denial.choice.origin == Origin::Here;
                let source = denial.choice.record.event_id();
                if is_own { Some(source) } else { self.notice(denial.denied, source) }
            });
            Period::advance(&mut periods, at, event.map(PeriodKind::OptedOut));
        }
        let all = self.statements.iter().map(|(.., dated)| *dated);
        let relevant = all.filter(|one| one.record.opts_in() || denying.contains(&one.record));
        (periods, relevant.collect())
    }

    /// Returns the statements that applied at a time, or else all opt-outs that ever did.
    fn at(&self, at: Option<Millis>) -> Vec<(Id, Choice)> {
        let applying = self.statements.iter().filter(|(_, choice, dated)| {
            let was_real = choice.kind != ChoiceKind::OptIn && dated.until != Some(Millis(0));
            at.map_or(was_real, |at| dated.applies_at(at))
        });
        applying.map(|(id, choice, _)| (*id, *choice)).collect()
    }

    /// Returns the statements that a check reads today. They apply from the last change on.
    fn stored(&self) -> Vec<(Id, Choice)> {
        let mut all = Vec::new();
        for (id, identifier) in self.web.people.identifiers.iter().enumerate() {
            for mut choice in identifier.choices.iter().copied().filter(is_wish_or_erasure) {
                if choice.kind == ChoiceKind::OptIn {
                    choice.record = with_current_text(self.query.state, choice.record);
                }
                all.push((id, choice));
            }
        }
        all
    }

    /// Returns the event that has told an identifier of an opt-out, whose own would reveal a link.
    fn notice(&self, id: Id, source: EventId) -> Option<EventId> {
        let here = self.query.state.namespaces.name(self.web.namespace);
        let mut notices = self.history.iter().filter(|event| {
            event.follows == Some(source)
                && event.namespace.as_ref() == here
                && event.subjects().any(|one| self.web.find(one.token) == Some(id))
        });
        notices.next().map(|event| event.id)
    }
}
