//! Traces records to the statements that they come from, as far as the caller may see them.

use refrain_proto::v1::{self, StatementKind as Kind};

use super::super::decide::Finding;
use super::super::sources::Inheritance;
use crate::state::preferences::people::derived::Source;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::read::decide::Evaluation;
use crate::state::preferences::read::explain::{Audience, Visibility};
use crate::state::preferences::store::record::{Key, Layer, Statement, StatementKind};
use crate::state::{State, registry::NamespaceId};
use crate::{IdentifierType, Millis, SubjectToken, Token, TokenRole, registry::PurposeId};

/// A record, its location, and the member of the graph that has it.
#[derive(Clone, Copy)]
struct Held {
    key: Key,
    record: Statement,
    member: usize,
}

/// A token in the request.
struct Named {
    member: usize,
    position: Option<u32>,
    is_partial: bool,
}

/// The records of a subject and of its linked identifiers, in the whole family of namespaces.
pub(crate) struct Statements<'a> {
    state: &'a State,
    namespace: NamespaceId,
    audience: Audience<'a>,
    graph: Graph,
    inheritances: Vec<Inheritance>,
    /// The inheritances after the person's next write.
    due: Vec<Inheritance>,
    named: Vec<Named>,
    held: Vec<Held>,
    /// The number of accounts among the linked identifiers.
    pub accounts: usize,
}

impl<'a> Statements<'a> {
    pub fn new(
        state: &'a State,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
        audience: Audience<'a>,
    ) -> Self {
        let graph = Graph::new(state, namespace, tokens, &[]).with_devices(state);
        let positions = SubjectToken::identifiers(tokens)
            .enumerate()
            .flat_map(|(index, all)| all.iter().map(move |_| audience.positions.get(index)));
        let mut named = Vec::new();
        let mut held = Vec::new();
        for ((subject, position), &member) in tokens.iter().zip(positions).zip(&graph.named) {
            let is_partial = subject.role == TokenRole::Ambiguous;
            named.push(Named { member, position: position.copied(), is_partial });
            let key = Key::new(namespace, subject.token);
            let pending = state.records.get(&key).pending();
            held.extend(pending.map(|record| Held { key, record: *record, member }));
        }
        let mut accounts = 0;
        for member in graph.linked_to(state, Some(namespace), &graph.named) {
            let SubjectToken { identifier_type, role, .. } = &graph.members[member].subject;
            accounts += usize::from(
                *identifier_type == IdentifierType::ACCOUNT && *role == TokenRole::Primary,
            );
            let records = graph.members[member].records(state).into_iter();
            held.extend(records.map(|(key, record)| Held { key, record, member }));
        }
        let inheritances = graph.inheritances(state);
        let due = state.due_inheritances(&graph);
        Self { state, namespace, audience, graph, inheritances, due, named, held, accounts }
    }

    /// Describes a record that applies to the identifier at `position`. Returns `None` if the
    /// caller may not see it.
    pub fn describe(
        &self,
        evaluation: &Evaluation<'_>,
        position: Option<u32>,
        record: &Statement,
    ) -> Option<v1::Statement> {
        let identity = |one: &Statement| (one.event_id(), one.purpose(), one.opts_in());
        let found = self.held.iter().filter(|one| identity(&one.record) == identity(record));
        let held = found.min_by_key(|one| self.distance(one, position))?;
        self.statement(evaluation, held, position)
    }

    /// Returns the person's opt-ins that could be expected to prevent a denial, starting with those
    /// of the identifier at `position`.
    pub fn opt_ins(
        &self,
        evaluation: &Evaluation<'_>,
        denial: Finding<'_>,
        position: Option<u32>,
    ) -> Vec<v1::Statement> {
        let purpose =
            if let Finding::Denied(found) = denial { found.purpose } else { evaluation.id };
        let is_relevant = |Held { record, .. }: &&Held| {
            (record.opts_in() || record.awaits_confirmation())
                && self.state.registry.path(purpose).any(|step| step == record.purpose())
                && denial.record().is_none_or(|one| one.event_id() != record.event_id())
        };
        let mut found: Vec<_> = self.held.iter().filter(is_relevant).collect();
        found.sort_by_key(|one| self.distance(one, position));
        found.into_iter().filter_map(|one| self.statement(evaluation, one, position)).collect()
    }

    /// Returns the opt-outs that an identifier inherits with the person's next write, as it may
    /// after an erasure or a change of parent. Includes those that it has inherited already.
    pub fn due_inheritance(&self, tokens: &[SubjectToken]) -> Vec<Statement> {
        let copy = |Source { topic, record, .. }: &Source| {
            let kind =
                if topic.is_part { StatementKind::InheritedPart } else { StatementKind::Inherited };
            Statement::new(
                topic.purpose,
                kind,
                record.event_id(),
                record.revision(),
                record.last_stated(),
            )
        };
        sources(&self.due, self.namespace, tokens[0].token).iter().map(copy).collect()
    }

    /// Returns the best token through which the request names a member.
    fn named(&self, member: usize) -> Option<&Named> {
        let all = self.named.iter().filter(|one| one.member == member);
        all.min_by_key(|one| one.is_partial)
    }

    /// Ranks a record by how directly it belongs to the identifier at `position`.
    fn distance(&self, held: &Held, position: Option<u32>) -> impl Ord + use<> {
        let named = self.named(held.member);
        (
            named.is_none_or(|one| one.position != position),
            named.is_none_or(|one| one.is_partial),
            self.owner(held) != self.namespace,
        )
    }

    fn owner(&self, held: &Held) -> NamespaceId {
        self.state.namespaces.owner(held.key.namespace())
    }

    fn visibility(&self, namespace: NamespaceId, purpose: PurposeId) -> Visibility {
        match (self.state.namespaces.name(namespace), self.state.registry.name(purpose)) {
            (Some(namespace), Some(purpose)) => (self.audience.visibility)(namespace, &purpose),
            _ => Visibility::Nothing,
        }
    }

    /// Returns the statement from which an opt-out was inherited.
    fn source(&self, copy: &Held) -> Option<Held> {
        let sources = sources(&self.inheritances, self.owner(copy), copy.key.token()).iter();
        let copy = Source::new(self.state, copy.key, copy.record);
        let sources = sources.filter(|one| one.topic == copy.topic);
        let Source { key, record, .. } = *sources
            .min_by_key(|one| (one.time().0.abs_diff(copy.time().0), one.record.revision()))?;
        let mut members = self.graph.members.iter();
        let member = members.position(|one| one.keys().any(|own| own.token() == key.token()))?;
        Some(Held { key, record, member })
    }

    fn statement(
        &self,
        evaluation: &Evaluation<'_>,
        held: &Held,
        position: Option<u32>,
    ) -> Option<v1::Statement> {
        let (state, record) = (self.state, &held.record);
        let visibility = self.visibility(self.namespace, record.purpose());
        if visibility == Visibility::Nothing {
            return None;
        }
        let is_opt_in = record.opts_in() || record.awaits_confirmation();
        let holder = self.named(held.member).and_then(|one| one.position);
        let list = |of: &Held| {
            let list = state.namespaces.list_info(of.key.namespace());
            list.map_or_default(|list| list.name.to_string())
        };
        let is_local = self.owner(held) == self.namespace;
        let repeated_at = Some(record.repeated_at()).filter(|at| *at > record.stated_at());
        let mut statement = v1::Statement {
            kind: self.kind(evaluation, held, visibility).into(),
            purpose: state.registry.name(record.purpose())?.to_string(),
            stated_at: Some(record.stated_at().timestamp()),
            repeated_at: repeated_at.map(Millis::timestamp),
            valid_until: record.valid_until().map(Millis::timestamp),
            identifier: if is_opt_in { holder } else { position },
            inherited: !is_opt_in && (record.is_copy() || !is_local),
            list: if is_local { list(held) } else { String::new() },
            ..Default::default()
        };

        let source = if record.layer() == Layer::Inherited { self.source(held) } else { None };
        let origin = source.as_ref().unwrap_or(held);
        let named = self.named(origin.member).filter(|one| one.position == statement.identifier);
        let needed = if named.is_some() { Visibility::Preferences } else { Visibility::History };
        let visibility =
            visibility.min(self.visibility(self.owner(origin), origin.record.purpose()));
        if visibility < needed {
            // An opt-out affects the decision wherever it came from. Another opt-in is private.
            return (!is_opt_in).then_some(statement);
        }
        statement.list = list(origin);
        statement.partial_match = named.is_some_and(|one| one.is_partial);
        let received_at = origin.record.event_id().timestamp();
        statement.dated_by_import =
            !statement.list.is_empty() && origin.record.stated_at() >= received_at;
        let linked_type = &self.graph.members[origin.member].subject.identifier_type;
        // The owner of a device has no stored type unless it has links.
        if named.is_none() && *linked_type != IdentifierType::NONE {
            statement.linked_type = linked_type.to_string();
            statement.several_accounts = self.accounts > 1;
        }
        if self.owner(origin) != self.namespace {
            statement.namespace = state.namespaces.name(self.owner(origin))?.to_string();
        }
        if visibility == Visibility::History && !origin.record.is_copy() {
            statement.revision = origin.record.revision();
        }
        Some(statement)
    }

    fn kind(&self, evaluation: &Evaluation<'_>, held: &Held, visibility: Visibility) -> Kind {
        let (state, record) = (self.state, &held.record);
        let is_erasure =
            record.layer() == Layer::Erasure || state.erasures.wrote(&held.key, record);
        if record.awaits_confirmation() {
            Kind::Unconfirmed
        } else if record.opts_in() {
            let below = state.registry.path(evaluation.id).take_while(|id| *id != record.purpose());
            let mut steps = below.chain([record.purpose()]);
            let has_ended = record.valid_until().is_some_and(|end| end <= evaluation.at)
                || steps.any(|id| state.registry.outdates(id, record.revision()));
            if has_ended { Kind::EndedConsent } else { Kind::Consent }
        } else if record.is_bounce() {
            Kind::Bounce
        } else if record.is_signal() {
            Kind::Signal
        } else if is_erasure && visibility == Visibility::History {
            Kind::Erasure
        } else {
            Kind::OptOut
        }
    }
}

/// Returns the statements from which a token inherits in a namespace.
fn sources(inheritances: &[Inheritance], namespace: NamespaceId, token: Token) -> &[Source] {
    let mut persons = inheritances.iter().filter(|one| one.namespace == namespace);
    let person = persons.find(|one| one.heirs.iter().any(|heir| heir.token == token));
    person.map_or(&[], |person| &person.sources)
}
