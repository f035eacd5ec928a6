//! Evaluates the earlier statements of a subject for an audit.

use super::merge::{MergedRecords, MergedSubject};
use crate::state::preferences::read::statements::{DatedStatement, DatedStatements, NO_EVENT};
use crate::state::preferences::store::record::{Key, Statement, StatementKind};
use crate::state::preferences::store::records::{StatementSet, SubjectRecords};
use crate::{Event, EventId, Millis, SubjectToken, Token};
use std::collections::BTreeSet;

use crate::state::preferences::people::derived::Source;
use crate::state::preferences::read::periods::{AuditedSubject, Period, PeriodKind, PeriodQuery};
use crate::state::preferences::store::record::Layer;
/// Every statement that has ever applied to the identifiers of a subject.
pub(crate) struct Timeline<'a> {
    subject: &'a AuditedSubject<'a>,
    /// The opt-ins and the relevant opt-outs of each token in the query's namespace.
    tokens: Vec<(Token, Vec<DatedStatement>)>,
}

impl<'a> Timeline<'a> {
    pub(crate) fn new(subject: &'a AuditedSubject<'a>, history: &[Event]) -> Self {
        let AuditedSubject { query, graph, holders, .. } = subject;
        let PeriodQuery { state, namespace, .. } = *query;
        let all = DatedStatements::new(state, holders, history);
        let mut tokens = Vec::new();
        let inheritances = graph.inheritances_from(state, &|member| all.opt_outs_of(member));
        for person in inheritances.iter().filter(|person| person.namespace == namespace) {
            for heir in &person.heirs {
                let key = Key::new(namespace, heir.token);
                let mut statements: Vec<_> =
                    person.sources.iter().filter_map(|source| all.passed_to(key, source)).collect();
                statements.retain(|one| query.is_denied_by(&one.record));
                statements.extend(all.opt_ins_of(key));
                tokens.push((heir.token, statements));
            }
        }
        // A check also reads opt-outs that have no source, such as an erasure's.
        for identifier in SubjectToken::identifiers(subject.tokens) {
            let merged = state.merge_records(namespace, identifier);
            let view = state.identifier_view(namespace, identifier, &merged, Millis(0));
            let records = view.own.iter().chain(view.listed.iter());
            let current = records.filter(|record| {
                record.opts_in()
                    || record.opts_out() && !record.is_bounce() && query.is_denied_by(record)
            });
            let key = Key::new(namespace, identifier[0].token);
            let current = current.flat_map(|record| DatedStatement::current(state, key, record));
            let current = current.map(|one| {
                let event = history.iter().find(|event| event.id == one.record.event_id());
                event.map_or(one, |event| one.confirmed_by(event)).layered()
            });
            tokens.push((key.token(), current.collect()));
        }
        Self { subject, tokens }
    }

    pub(crate) fn of(&self, identifier: &[SubjectToken]) -> impl Iterator<Item = &DatedStatement> {
        let PeriodQuery { state, namespace, .. } = self.subject.query;
        let parent = state.namespaces.parent(namespace);
        identifier.iter().flat_map(move |one| {
            let shared = parent.and_then(|id| one.in_parent(id.0)).map(|shared| shared.token);
            let own = self.tokens.iter();
            own.filter(move |(token, _)| *token == one.token || Some(*token) == shared)
                .flat_map(|(_, statements)| statements)
                .filter(|statement| statement.record.opts_out() || !one.role.only_denies())
        })
    }

    fn records_at(&self, identifier: &[SubjectToken], at: Millis) -> MergedRecords {
        let applying = self.of(identifier).filter(|statement| statement.applies_at(at));
        let empty = MergedRecords::of(SubjectRecords::default().to_view());
        empty.extended(applying.map(|statement| &statement.record))
    }

    /// Returns the event of an opt-out that denies a check at a time, ignoring overrides.
    fn opt_out_at(&self, at: Millis) -> Option<EventId> {
        let PeriodQuery { state, namespace, purpose } = self.subject.query;
        let identifiers = SubjectToken::identifiers(self.subject.tokens);
        let mut merged = identifiers.map(|tokens| (tokens, self.records_at(tokens, at)));
        let subject = MergedSubject {
            namespace,
            first: merged.next(),
            others: merged.collect(),
            is_one_check: true,
        };
        let opt_out = |subject: &MergedSubject<'_>| {
            subject.identifiers().find_map(|(_, merged)| {
                let counts = |_, record: &Statement| record.opts_out();
                let denial = state.newest_denial_among(merged.view(at), purpose, &counts)?;
                Some(denial.record.event_id())
            })
        };
        let found = opt_out(&subject)?;
        let records = |tokens: &[SubjectToken]| self.records_at(tokens, at);
        match state.extend_consent_from(&subject, purpose, at, &records) {
            Some(extended) => opt_out(&extended),
            None => Some(found),
        }
    }

    pub(crate) fn opted_out_periods(&self) -> Vec<Period> {
        let statements = self.tokens.iter().flat_map(|(_, statements)| statements);
        let dates: BTreeSet<Millis> = statements.flat_map(DatedStatement::dates).collect();
        let mut periods: Vec<Period> = Vec::new();
        for at in dates {
            let event = self.opt_out_at(at).map(|event| (event != NO_EVENT).then_some(event));
            Period::advance(&mut periods, at, event.map(PeriodKind::OptedOut));
        }
        periods
    }
}

impl PeriodQuery<'_> {
    /// Returns whether an opt-out would deny the purpose if there were no other statement.
    fn is_denied_by(self, opt_out: &Statement) -> bool {
        let alone = StatementSet::from_iter([opt_out.with_kind(StatementKind::Kept)]);
        self.state.newest_denial(alone.records().to_view(), self.purpose).is_some()
    }
}

impl DatedStatement {
    /// Moves an opt-out to a layer in which it can be compared with an opt-in to its purpose.
    pub fn layered(self) -> Self {
        if self.record.opts_in() {
            return self;
        }
        let kind = layered_kind(self.record.layer() != Layer::Inherited, self.record.is_part());
        Self { record: self.record.with_kind(kind), ..self }
    }
}

fn layered_kind(is_own: bool, is_part: bool) -> StatementKind {
    match (is_own, is_part) {
        (true, true) => StatementKind::KeptPart,
        (true, false) => StatementKind::Kept,
        (false, true) => StatementKind::InheritedPart,
        (false, false) => StatementKind::Inherited,
    }
}

impl DatedStatements {
    /// Returns a member's opt-outs, as the input of [`Graph::inheritances_from`].
    pub fn opt_outs_of(&self, member: usize) -> Vec<(Key, Statement)> {
        let opt_outs = self.opt_outs.get(&member).into_iter().flatten();
        opt_outs.map(|one| (one.key, one.record)).collect()
    }

    pub fn opt_ins_of(&self, key: Key) -> impl Iterator<Item = DatedStatement> {
        let all = self.all.iter().map(|(.., one)| *one);
        all.filter(move |one| one.key == key && one.record.opts_in())
    }

    /// Returns an opt-out of [`Self::opt_outs_of`] as the token `heir` has or inherits it.
    pub fn passed_to(&self, heir: Key, source: &Source) -> Option<DatedStatement> {
        let (member, index) = source.origin?;
        let stated = self.opt_outs.get(&member)?.get(index)?;
        let (purpose, at) = (source.topic.purpose, stated.record.stated_at());
        let is_own = stated.key == heir;
        let kind = layered_kind(is_own, source.topic.is_part);
        // A new address keeps a resubscription only if it inherited the opt-out after that, so the
        // revision is the copy's. So is the event, because that of the source would reveal a link.
        let copies = self.copies.iter().filter(|(key, _)| *key == heir).map(|(_, copy)| copy);
        let copy = copies.filter(|copy| copy.purpose() == purpose && copy.stated_at() >= at);
        let (id, revision) = match copy.min_by_key(|copy| copy.revision()) {
            _ if is_own => (stated.record.event_id(), stated.record.revision()),
            Some(copy) if copy.stated_at() == at => (copy.event_id(), copy.revision()),
            copy => (NO_EVENT, copy.unwrap_or(&stated.record).revision()),
        };
        let record = Statement::new(purpose, kind, id, revision, at);
        Some(DatedStatement { record, ..*stated })
    }
}

impl AuditedSubject<'_> {
    pub(crate) fn legacy_periods(&self, history: &[Event]) -> (Vec<Period>, Vec<DatedStatement>) {
        let timeline = Timeline::new(self, history);
        let identifiers = || SubjectToken::identifiers(self.tokens);
        let statements = || identifiers().flat_map(|tokens| timeline.of(tokens));
        let mut periods = Vec::new();
        if statements().any(|one| one.record.opts_out()) {
            periods = timeline.opted_out_periods();
        }
        (periods, statements().copied().collect())
    }
}
