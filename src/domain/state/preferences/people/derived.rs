//! Turns the opt-outs that the cluster derives, such as notices and kept ones, into events.

use std::collections::BTreeMap;

use crate::state::preferences::store::records::SubjectRecords;
use crate::state::preferences::{Key, Statement};
use crate::state::{State, apply::Apply, registry::NamespaceId};
use crate::{
    Derivation, Detail, Event, EventId, EventKind, EventToken, Feature, ListName, ListRef, Millis,
    Principal, Rejection, ServiceName, Signal, SubjectToken, TokenRole, limits,
    registry::PurposeId,
};

/// The opt-outs of which an identifier needs only the newest.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Topic {
    pub list: Option<ListName>,
    pub is_signal: bool,
    pub(crate) purpose: PurposeId,
    /// Set only when an undo changes the date of a bounce, because nobody inherits one.
    pub is_bounce: bool,
    /// See [`Statement::is_part`].
    pub is_part: bool,
}

/// An opt-out that can be inherited.
#[derive(Clone)]
pub struct Source {
    pub topic: Topic,
    pub key: Key,
    pub record: Statement,
    pub from_parent: bool,
    /// Whether this is the result of [`Self::narrowed`].
    pub is_narrowed: bool,
    /// The member, and the index among its records, in the input of [`Graph::inheritances_from`].
    pub origin: Option<(usize, usize)>,
}

impl Source {
    pub fn new(state: &State, key: Key, mut record: Statement) -> Self {
        let list = state.namespaces.list_info(key.namespace()).map(|list| list.name.clone());
        if list.is_some() {
            // A list's opt-out is inherited with its own date. See `Statement::repeated_at`.
            record = record.with_repeat(Millis(0));
        }
        let topic = Topic {
            list,
            is_signal: record.is_signal(),
            purpose: record.purpose(),
            is_bounce: record.is_bounce(),
            is_part: record.is_part(),
        };
        Self { topic, key, record, from_parent: false, is_narrowed: false, origin: None }
    }

    pub fn time(&self) -> Millis {
        self.record.last_stated()
    }
}

/// The properties that the changes in one event have in common. Removals sort first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
#[allow(clippy::struct_excessive_bools, reason = "independent properties")]
struct Header {
    /// The date of the opt-outs, or `None` if they are removed.
    time: Option<Millis>,
    namespace: NamespaceId,
    list: Option<ListName>,
    is_signal: bool,
    is_revoked: bool,
    from_parent: bool,
    follows: EventId,
    is_bounce: bool,
    is_part: bool,
}

/// An identifier and the purposes that change for it.
type Heir = (SubjectToken, Vec<PurposeId>);

/// Changes that have yet to be recorded.
#[derive(Default)]
pub struct Derived(BTreeMap<Header, Vec<Heir>>);

impl State {
    /// Returns whether an identifier has opted in to the purpose of an opt-out since its date.
    pub(crate) fn has_revoked(
        &self,
        id: NamespaceId,
        heir: &SubjectToken,
        source: &Source,
    ) -> bool {
        let own = self.records.get(&Key::new(id, heir.token));
        let mut records =
            own.at(source.topic.purpose).into_iter().chain(self.opt_ins_above(own, &source.topic));
        records.any(|own| own.opts_in() && own.stated_at() > source.time())
    }

    /// Returns the opt-ins to a topic's ancestors, if it is a part that they can revoke.
    pub(crate) fn opt_ins_above<'a>(
        &self,
        own: SubjectRecords<'a>,
        topic: &Topic,
    ) -> impl Iterator<Item = &'a Statement> {
        own.iter().filter(move |record| {
            topic.is_part
                && record.opts_in()
                && self.registry.is_descendant(topic.purpose, record.purpose())
        })
    }
}

impl Derived {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Gives an identifier an opt-out, unless that would bring back data from before its erasure.
    pub fn set(&mut self, state: &State, id: NamespaceId, heir: &SubjectToken, source: &Source) {
        if !state.is_forgotten_since(id, heir.token, source.time()) {
            let header = Header {
                is_revoked: state.has_revoked(id, heir, source),
                ..Header::of(id, source)
            };
            self.push(header, heir, source);
        }
    }

    /// Like [`Self::set`], but always records an `OPT_OUT` event.
    pub fn set_always(&mut self, id: NamespaceId, heir: &SubjectToken, source: &Source) {
        self.push(Header::of(id, source), heir, source);
    }

    pub fn remove(
        &mut self,
        id: NamespaceId,
        heir: &SubjectToken,
        copy: &Source,
        follows: EventId,
    ) {
        self.push(Header { time: None, follows, ..Header::of(id, copy) }, heir, copy);
    }

    fn push(&mut self, header: Header, heir: &SubjectToken, source: &Source) {
        let heirs = self.0.entry(header).or_default();
        match heirs.last_mut().filter(|(last, purposes)| {
            last == heir && purposes.len() < limits::MAX_PURPOSES_PER_REQUEST
        }) {
            Some((_, purposes)) => purposes.push(source.topic.purpose),
            None => heirs.push((heir.clone(), vec![source.topic.purpose])),
        }
    }
}

impl Header {
    fn of(namespace: NamespaceId, source: &Source) -> Self {
        Self {
            time: Some(source.time()),
            namespace,
            list: source.topic.list.clone(),
            is_signal: source.topic.is_signal,
            is_revoked: false,
            from_parent: source.from_parent,
            follows: source.record.event_id(),
            is_bounce: source.topic.is_bounce,
            is_part: source.topic.is_part,
        }
    }
}

impl Apply<'_> {
    /// Records the changes. `service` is the caller's name, with the namespace that may see it.
    pub fn record_derived(
        &mut self,
        changes: Derived,
        derivation: Option<Derivation>,
        service: Option<(NamespaceId, &ServiceName)>,
    ) -> Result<(), Rejection> {
        for (header, heirs) in changes.0 {
            let id = header.namespace;
            // If a child has no slot for its parent's list, its checks still read that list.
            let lacks_slot = |name| {
                self.state.namespaces.list(id, name).is_none()
                    && self.state.slot_for_list(id, name).is_err()
            };
            if header.list.as_ref().is_some_and(lacks_slot) {
                continue;
            }
            let service = service.filter(|(origin, _)| self.state.is_within(id, *origin));
            // The removals of one undo concern different people.
            let (kind, size) = match header.time {
                None => (EventKind::Released, 1),
                Some(_) if header.is_revoked => (EventKind::Repeated, 1),
                Some(_) => (EventKind::OptOut, limits::MAX_LINKED_TOKENS),
            };
            let derivation = match derivation {
                Some(Derivation::Inherited) if header.is_part => Some(Derivation::InheritedPart),
                Some(Derivation::Kept) if header.is_part => Some(Derivation::KeptPart),
                other => other,
            };
            // A device outlasts an erased person, so its events must not name anyone else.
            let separates_devices = self.state.supports(Feature::Devices);
            let belong_together = |(one, _): &Heir, (next, _): &Heir| {
                !separates_devices
                    || next.role != TokenRole::Primary
                    || !(one.identifier_type.is_device() || next.identifier_type.is_device())
            };
            let groups = heirs.chunk_by(|one, next| one.1 == next.1 && belong_together(one, next));
            for batch in groups.flat_map(|same| same.chunks(size)) {
                let tokens = batch.iter().map(|(heir, _)| EventToken {
                    subject: heir.clone(),
                    previous: self.state.last_revision_at(id, &heir.token),
                });
                self.record(Event {
                    id: self.derived_id(),
                    namespace: Some(self.state.namespace_name(id)?),
                    tokens: tokens.collect(),
                    purposes: self.state.names(&batch[0].1),
                    signal: match (header.is_signal, header.from_parent && header.list.is_some()) {
                        (true, _) => Signal::Gpc,
                        (_, true) => Signal::Import,
                        _ => Signal::Link,
                    },
                    service: service.map_or_else(ServiceName::none, |(_, name)| name.clone()),
                    list: header
                        .list
                        .clone()
                        .map(|name| ListRef { is_bounce: header.is_bounce, ..ListRef::new(name) }),
                    follows: Some(header.follows),
                    expressed_at: header.time,
                    from_parent: header.from_parent,
                    derivation,
                    principal: self.principal_in(id),
                    ..self.event(kind, Detail::None)
                })?;
            }
        }
        Ok(())
    }

    /// Returns the principal of a derived event. Where opt-outs spread in a family, a namespace
    /// must not learn which of its relatives received one.
    fn principal_in(&self, id: NamespaceId) -> Principal {
        let state = &*self.state;
        let origin = self.command.body.subject_namespace().map(|name| state.namespaces.id(name));
        if state.family_purposes(id).is_empty()
            || origin.is_some_and(|origin| origin.is_ok_and(|origin| state.is_within(id, origin)))
        {
            self.command.principal.clone()
        } else {
            Principal::cluster()
        }
    }

    /// Evaluates the decisions of the events from index `first` again, so that no watcher sees an
    /// answer that held only in the middle of a change.
    pub fn update_decisions(&mut self, first: usize) {
        let earlier = self.events[first..].iter_mut().rev().skip(1);
        for (event, _) in earlier.filter(|(event, _)| !event.tokens.is_empty()) {
            if event.kind == EventKind::Released
                || event.derivation == Some(Derivation::Redated)
                || event.decisions.iter().any(|(_, decision)| *decision == crate::Decision::Allow)
            {
                let tokens: Vec<_> = event.subjects().cloned().collect();
                *event = self.state.with_decisions(event.clone(), &tokens);
            }
        }
    }
}
