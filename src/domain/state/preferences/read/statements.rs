//! Collects every opt-out and opt-in that some identifiers have stated, for [`super::periods`].

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::state::State;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::store::record::{
    Companions, Key, Layer, Record, Statement, StatementKind,
};
use crate::state::preferences::store::records::ContributionKind;
use crate::state::preferences::write::fold::is_statement;
use crate::{
    Change, Derivation, Event, EventId, EventKind, ListName, Millis, Revision, Signal,
    SubjectToken, registry::PurposeId,
};

/// The event of an inherited opt-out that a newer one had replaced before the link was made.
pub const NO_EVENT: EventId = EventId(Uuid::nil());

/// A token that has events in a namespace.
pub struct Holder {
    pub key: Key,
    /// The index of its member in the graph.
    pub member: usize,
    /// The revision of its latest event.
    pub revision: Revision,
}

impl Holder {
    pub fn all(state: &State, graph: &Graph) -> Vec<Self> {
        let mut holders = Vec::new();
        for (member, identifier) in graph.members.iter().enumerate() {
            for &id in &graph.namespaces {
                for SubjectToken { token, .. } in identifier.subjects(state, id) {
                    let revision = state.last_revision_at(id, &token);
                    if revision > 0 {
                        holders.push(Self { key: Key::new(id, token), member, revision });
                    }
                }
            }
        }
        holders
    }

    /// Returns `false` if the token's history certainly has no opt-out.
    pub fn may_have_opted_out(&self, state: &State) -> bool {
        let has_old_history = state.type_backfill.scan_until > 0;
        let mut partitions = state.records.of_token(self.key.token());
        partitions.any(|(_, records)| {
            records.all().any(|record| match record {
                Record::Pending(_) | Record::Pointer(_) | Record::Mark(_) => false,
                // Below feature level 17, an opt-in left no trace of the opt-out that it revoked.
                Record::Statement(one) if one.opts_in() => {
                    has_old_history || one.companions().is_none()
                }
                Record::Statement(_) | Record::Tombstone(_) => true,
            })
        })
    }
}

/// An opt-out or opt-in, dated by the person's choice.
#[derive(Clone, Copy)]
pub struct DatedStatement {
    pub key: Key,
    pub record: Statement,
    /// The earliest time at which an opt-out can have been made, if its record has only the latest.
    pub earliest_opt_out: Option<Millis>,
    /// The latest time at which an opt-in can have been made, if its record has only the earliest.
    pub latest_opt_in: Option<Millis>,
    /// The time from which it applies, which is its date unless it needed a confirmation.
    pub effective_at: Millis,
    /// The time at which an opt-out was removed from its list.
    pub until: Option<Millis>,
}

impl DatedStatement {
    fn new(key: Key, record: Statement) -> Self {
        Self {
            key,
            record,
            earliest_opt_out: None,
            latest_opt_in: None,
            effective_at: record.stated_at(),
            until: None,
        }
    }

    /// Delays an opt-in that a link has confirmed. It has the date of its request, but allowed
    /// nothing before the confirmation.
    pub fn confirmed_by(self, event: &Event) -> Self {
        let is_confirmation = self.record.opts_in() && event.principal.as_str() == "link";
        if is_confirmation { Self { effective_at: event.received_at, ..self } } else { self }
    }

    /// Marks an imported row whose time is missing or inexact.
    fn imported(self, is_undated: bool) -> Self {
        let earliest = self.record.stated_at().earliest_imported();
        Self { earliest_opt_out: if is_undated { Some(Millis(0)) } else { earliest }, ..self }
    }

    /// Converts a record of today's state, and its last repeat.
    pub fn current(
        state: &State,
        key: Key,
        record: &Statement,
    ) -> impl Iterator<Item = Self> + use<> {
        let mut first = Self::new(key, *record);
        let mut repeat = None;
        if record.opts_in() {
            first.record = with_current_text(state, *record);
        } else {
            first.record = record.with_repeat(Millis(0));
            if record.repeated_at() > record.stated_at() && !record.is_signal() {
                let (purpose, id) = (record.purpose(), record.event_id());
                let repeated = Statement::new(purpose, record.kind(), id, 0, record.repeated_at());
                repeat = Some(Self::new(key, repeated));
            }
        }
        [first].into_iter().chain(repeat)
    }

    pub fn applies_at(&self, at: Millis) -> bool {
        self.effective_at <= at && self.until.is_none_or(|until| at < until)
    }

    /// Returns the times at which the statement can change a decision.
    pub fn dates(&self) -> impl Iterator<Item = Millis> {
        [self.effective_at].into_iter().chain(self.until).chain(self.record.valid_until())
    }
}

/// Exempts an opt-in from later changes of the consent text, whose dates are unknown.
pub(super) fn with_current_text(state: &State, opt_in: Statement) -> Statement {
    let registry = &state.registry;
    let affected = registry
        .ids()
        .filter(|id| *id == opt_in.purpose() || registry.is_descendant(*id, opt_in.purpose()));
    let changed = affected.map(|id| registry.consent_since(id)).max().unwrap_or(0);
    opt_in.with_revision(opt_in.revision().max(changed + 1))
}

/// The statements of all holders.
#[derive(Default)]
pub struct DatedStatements {
    /// Each statement, with its member and its list.
    pub(crate) all: Vec<(usize, Option<ListName>, DatedStatement)>,
    /// The opt-outs that were inherited, with their own events.
    pub(crate) copies: Vec<(Key, Statement)>,
    /// The opt-outs in `all` that were ever in effect, by member.
    pub(crate) opt_outs: BTreeMap<usize, Vec<DatedStatement>>,
}

impl DatedStatements {
    pub fn new(state: &State, holders: &[Holder], history: &[Event]) -> Self {
        let mut statements = Self::default();
        for event in history {
            let id = event.namespace.as_ref().and_then(|name| state.namespaces.id(name).ok());
            for named in &event.tokens {
                let key = id.map(|id| Key::new(id, named.subject.token));
                if let Some(holder) = holders.iter().find(|holder| Some(holder.key) == key)
                    && state.erasures.get(&holder.key).is_none_or(|at| at.revision < event.revision)
                {
                    statements.add_event(state, holder, &named.subject, event);
                }
            }
        }
        for holder in holders {
            statements.add_current(state, holder);
        }
        for (member, _, one) in &statements.all {
            if one.record.opts_out() && one.until != Some(Millis(0)) {
                statements.opt_outs.entry(*member).or_default().push(*one);
            }
        }
        statements
    }

    fn add_event(&mut self, state: &State, holder: &Holder, named: &SubjectToken, event: &Event) {
        let key = holder.key;
        let purposes = || event.purposes.iter().filter_map(|name| state.registry.id(name));
        let list = event.list.as_ref().map(|list| &list.name);
        if event.is_bounce() || event.is_erasure() {
            return;
        }
        if matches!(event.derivation, Some(Derivation::Inherited | Derivation::InheritedPart)) {
            if let Some(at) = event.expressed_at {
                let copy =
                    |id| Statement::new(id, StatementKind::Inherited, event.id, event.revision, at);
                self.copies.extend(purposes().map(|purpose| (key, copy(purpose))));
            }
        } else if event.kind == EventKind::Released && list.is_some() {
            // An undo follows its approval, and means that the entries were wrong from the start.
            let until = if event.follows.is_some() { Millis(0) } else { event.received_at };
            for (_, of_list, entry) in &mut self.all {
                if (entry.key, of_list.as_ref(), entry.until) == (key, list, None)
                    && purposes().any(|purpose| purpose == entry.record.purpose())
                {
                    entry.until = Some(until);
                }
            }
        // The state has the first browser signal, which is the only one that counts.
        } else if is_statement(event)
            && !event.from_parent
            && event.signal != Signal::Gpc
            && !is_undone(state, key, event)
        {
            for (name, change) in event.iter_changes() {
                let Some(purpose) = state.registry.id(name) else {
                    continue;
                };
                let stated = stated(state, (key, named), event, purpose, change);
                self.all.extend(stated.map(|one| (holder.member, list.cloned(), one)));
            }
        }
    }

    /// Adds what has no event of its own: repeats, and rows that are older than their list's entry.
    fn add_current(&mut self, state: &State, holder: &Holder) {
        let Holder { key, member, .. } = *holder;
        for (partition, records) in state.records_by_partition(key.namespace(), key.token()) {
            let stored = Key::new(partition, key.token());
            let list = state.namespaces.list_info(partition);
            let stated = records.iter().filter(|record| {
                record.layer() != Layer::Inherited && state.is_inheritable(&stored, record)
            });
            for record in stated {
                let mut found: Vec<_> = DatedStatement::current(state, key, record).collect();
                if let Some(list) = list {
                    let is_undated = record.stated_at() >= record.event_id().timestamp();
                    found[0] = found[0].imported(is_undated);
                    let rows = state.records.contributions(&stored).iter().filter(|row| {
                        row.kind == ContributionKind::Dated
                            && row.belongs_to(record.selector())
                            && !row.imports.are_all_undone(&list.undone)
                    });
                    found.extend(rows.map(|row| {
                        let (id, revision) = (record.event_id(), record.revision());
                        let row =
                            Statement::new(record.purpose(), record.kind(), id, revision, row.at);
                        DatedStatement::new(key, row).imported(false)
                    }));
                }
                self.all.extend(found.into_iter().map(|one| (member, None, one)));
            }
        }
    }
}

/// Returns whether an event is a row of an import that was undone.
fn is_undone(state: &State, key: Key, event: &Event) -> bool {
    event.list.as_ref().is_some_and(|row| {
        let partition = state.namespaces.list(key.namespace(), &row.name);
        let list = partition.and_then(|partition| state.namespaces.list_info(partition));
        list.is_some_and(|list| list.since <= event.revision && list.undone.contains(&row.number))
    })
}

/// Returns the statements of one change in an event.
fn stated(
    state: &State,
    (key, named): (Key, &SubjectToken),
    event: &Event,
    purpose: PurposeId,
    change: Change,
) -> impl Iterator<Item = DatedStatement> {
    let kind = StatementKind::for_event(event, change);
    let dated =
        |at| DatedStatement::new(key, Statement::new(purpose, kind, event.id, event.revision, at));
    let mut statement = dated(event.stated_at(change));
    let mut requested = None;
    if change == Change::OptIn {
        statement.record = statement.record.with_expiry(event.valid_until);
        // A companion may have become a placeholder since, so the stored opt-in is more exact.
        let is_same = |record: &&Statement| record.opts_in() && record.event_id() == event.id;
        let stored = state.records.get(&key).iter().find(is_same).and_then(Statement::companions);
        let all = state.named_by_opt_in(key.namespace(), event);
        if let Some(companions) = stored.or(all.map(|all| Companions::beside(&all, named))) {
            statement.record.set_companions(companions);
        }
        statement.record = with_current_text(state, statement.record);
        let loaded_at = event.expressed_at.filter(|_| event.signal == Signal::Operator);
        statement.latest_opt_in = loaded_at.and_then(Millis::latest_loaded);
    } else if event.signal == Signal::Import {
        statement = statement.imported(event.stated_at(change) == event.received_at);
    } else {
        // A letter takes effect when staff enter it, but the person has opted out before.
        requested = event.expressed_at.filter(|at| *at < event.received_at).map(dated);
    }
    [statement.confirmed_by(event)].into_iter().chain(requested)
}
