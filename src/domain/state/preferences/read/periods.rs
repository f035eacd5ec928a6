//! Reconstructs the periods in which a subject was opted out, for audits of past processing.
//!
//! The state keeps only the latest statements, so the earlier ones come from the journal. They pass
//! through today's links and namespaces, and are evaluated by the rules of a check at each date on
//! which one of them begins or ends.

use std::collections::BTreeSet;

use super::merge::{MergedRecords, MergedSubject};
use super::statements::{DatedStatement, DatedStatements, Holder, NO_EVENT};
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::{Key, Statement, StatementKind};
use crate::state::preferences::store::records::{StatementSet, SubjectRecords};
use crate::state::{State, registry::NamespaceId};
use crate::{
    Event, EventId, Millis, Namespace, PurposeName, Rejection, Revision, SubjectToken, Token,
    check_tokens, registry::PurposeId,
};

/// A span of time that includes `start` and excludes `end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    pub kind: PeriodKind,
    pub start: Millis,
    /// `None` if the period has not ended.
    pub end: Option<Millis>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeriodKind {
    /// The person was opted out, at first by this event, if the identifier has one.
    OptedOut(Option<EventId>),
    /// The person opted out or back in at an unknown time within the period.
    Undated,
    /// An erasure has removed the person's choices from the period.
    Erased,
}

/// A validated namespace and purpose, for which periods can be found.
#[derive(Clone, Copy)]
pub struct PeriodQuery<'a> {
    state: &'a State,
    namespace: NamespaceId,
    purpose: PurposeId,
}

/// A subject, and the identifiers from which it can inherit.
pub struct AuditedSubject<'a> {
    query: PeriodQuery<'a>,
    tokens: &'a [SubjectToken],
    graph: Graph,
    holders: Vec<Holder>,
}

impl State {
    /// Validates a query for the periods in which people were opted out of a purpose.
    pub fn period_query(
        &self,
        namespace: &Namespace,
        purpose: &PurposeName,
    ) -> Result<PeriodQuery<'_>, Rejection> {
        let namespace = self.namespaces.id(namespace)?;
        if purpose.is_root() || self.purpose(purpose)?.1.essential {
            let why = "an audit needs one purpose that is not essential, such as marketing.email";
            return Err(Rejection::PurposeInvalid { why });
        }
        Ok(PeriodQuery { state: self, namespace, purpose: self.purpose(purpose)?.0 })
    }
}

impl<'a> PeriodQuery<'a> {
    /// Validates a subject's tokens as a check does, and follows its links.
    pub fn subject(self, tokens: &'a [SubjectToken]) -> Result<AuditedSubject<'a>, Rejection> {
        let state = self.state;
        check_tokens(tokens)?;
        state.check_parent_tokens(self.namespace, tokens)?;
        let graph = Graph::new(state, self.namespace, tokens, &[]).with_devices(state);
        let holders = Holder::all(state, &graph);
        Ok(AuditedSubject { query: self, tokens, graph, holders })
    }

    /// Returns whether an opt-out would deny the purpose if there were no other statement.
    fn is_denied_by(self, opt_out: &Statement) -> bool {
        let alone = StatementSet::from_iter([opt_out.with_kind(StatementKind::Kept)]);
        self.state.newest_denial(alone.records().to_view(), self.purpose).is_some()
    }
}

impl AuditedSubject<'_> {
    /// Returns the latest event of each token whose history [`Self::periods`] needs.
    pub fn heads(&self) -> Vec<(Token, Revision)> {
        let state = self.query.state;
        if !self.holders.iter().any(|holder| holder.may_have_opted_out(state)) {
            return Vec::new();
        }
        self.holders.iter().map(|holder| (holder.key.token(), holder.revision)).collect()
    }

    /// Returns the subject's periods, given the events from [`Self::heads`], oldest first. Periods
    /// of different kinds can overlap.
    pub fn periods(&self, history: &[Event]) -> Vec<Period> {
        let timeline = Timeline::new(self, history);
        let identifiers = || SubjectToken::identifiers(self.tokens);
        let statements = || identifiers().flat_map(|tokens| timeline.of(tokens));
        let mut periods = Vec::new();
        if statements().any(|one| one.record.opts_out()) {
            periods = timeline.opted_out_periods();
        }
        let mut undated: BTreeSet<_> = statements()
            .filter_map(|one| Some((one.earliest_opt_out?, one.record.stated_at())))
            .collect();
        for period in &periods {
            let ending = statements().filter(|one| Some(one.effective_at) == period.end);
            undated.extend(ending.filter_map(|one| Some((period.start, one.latest_opt_in?))));
        }
        let uncertain = |kind, start, end| Period { kind, start, end: Some(end) };
        periods.extend(
            undated.into_iter().map(|(start, end)| uncertain(PeriodKind::Undated, start, end)),
        );
        periods.extend(self.erased_at().map(|end| uncertain(PeriodKind::Erased, Millis(0), end)));
        periods
    }

    fn erased_at(&self) -> Option<Millis> {
        let PeriodQuery { state, namespace, .. } = self.query;
        let is_named = |holder: &&Holder| self.graph.named.contains(&holder.member);
        let keys = self.holders.iter().filter(is_named).map(|holder| holder.key);
        let parent = state.namespaces.parent(namespace);
        keys.filter(|key| key.namespace() == namespace || Some(key.namespace()) == parent)
            .filter_map(|key| Some(state.erasures.get(&key)?.at))
            .max()
    }
}

/// Every statement that has ever applied to the identifiers of a subject.
struct Timeline<'a> {
    subject: &'a AuditedSubject<'a>,
    /// The opt-ins and the relevant opt-outs of each token in the query's namespace.
    tokens: Vec<(Token, Vec<DatedStatement>)>,
}

impl<'a> Timeline<'a> {
    fn new(subject: &'a AuditedSubject<'a>, history: &[Event]) -> Self {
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

    fn of(&self, identifier: &[SubjectToken]) -> impl Iterator<Item = &DatedStatement> {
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

    fn opted_out_periods(&self) -> Vec<Period> {
        let statements = self.tokens.iter().flat_map(|(_, statements)| statements);
        let dates: BTreeSet<Millis> = statements.flat_map(DatedStatement::dates).collect();
        let mut periods: Vec<Period> = Vec::new();
        for at in dates {
            let open = periods.last_mut().filter(|period| period.end.is_none());
            match (open, self.opt_out_at(at)) {
                (Some(period), None) => period.end = Some(at),
                (None, Some(event)) => {
                    let event = (event != NO_EVENT).then_some(event);
                    periods.push(Period {
                        kind: PeriodKind::OptedOut(event),
                        start: at,
                        end: None,
                    });
                }
                (Some(_), Some(_)) | (None, None) => {}
            }
        }
        periods
    }
}
