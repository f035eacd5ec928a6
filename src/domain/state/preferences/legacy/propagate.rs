//! Copies opt-outs to all linked identifiers of a person, and removes ("releases") the copies when
//! the identifiers are unlinked.

use std::collections::BTreeMap;

use super::links::PersonCache;
use crate::state::State;
use crate::state::apply::Apply;
use crate::state::preferences::people::links::{Identifier, Person};
use crate::state::preferences::store::record::{Key, Selector, Statement};
use crate::state::preferences::store::records::SubjectRecords;
use crate::state::preferences::write::change::SubjectChange;
use crate::state::registry::NamespaceId;
use crate::{
    command::Signal,
    event::{Detail, Event, EventKind, EventToken},
    feature::Feature,
    ids::{EventId, Millis, Revision},
    limits,
    names::{Namespace, ServiceName},
    registry::{PurposeId, Registry},
    rejection::Rejection,
    token::SubjectToken,
};

/// A pending update that copies one event's opt-outs to a set of linked identifiers, or removes the
/// opt-outs from those identifiers.
struct Propagation {
    follows: EventId,
    /// The time at which the person last stated these opt-outs, or `None` if the opt-outs are being
    /// removed.
    stated_at: Option<Millis>,
    from_signal: bool,
    purposes: Vec<PurposeId>,
    /// Indices into the list of the person's identifiers.
    identifiers: Vec<usize>,
}

impl State {
    /// Returns whether propagation can be skipped because the person has one identifier and no
    /// opt-ins. This is the common case.
    fn can_skip_propagation(&self, person: &[Identifier]) -> bool {
        let [one] = person else {
            return false;
        };
        let mut partitions = self.records_by_partition(one.key.namespace(), one.key.token());
        !partitions.any(|(_, records)| records.iter().any(Statement::opts_in))
    }

    /// Returns whether all keys have the same opt-outs and no other records, which is usual in a
    /// list. This is much cheaper than finding that nothing is [missing](Self::missing).
    fn have_same_opt_outs(&self, keys: &[Key]) -> bool {
        let summary = |key| {
            self.records
                .get(key)
                .iter()
                .map(|record| (record.opts_out(), record.selector(), record.stated_at()))
        };
        keys.split_first().is_none_or(|(first, others)| {
            let first = || summary(first);
            first().all(|(opts_out, ..)| opts_out)
                && others.iter().all(|other| summary(other).eq(first()))
        })
    }

    /// Returns the opt-outs that are recorded under `sources` but missing from some keys in
    /// `person`.
    fn missing(&self, sources: &[Key], person: &[Key]) -> Vec<Propagation> {
        let mut existing: BTreeMap<Selector, (&Statement, Millis)> = BTreeMap::new();
        for key in sources {
            let records = self.records.get(key).iter();
            for record in
                records.filter(|record| record.opts_out() && !self.erasures.wrote(key, record))
            {
                let (newest, repeated_at) =
                    existing.entry(record.selector()).or_insert((record, Millis(0)));
                if newest.recency() < record.recency() {
                    *newest = record;
                }
                *repeated_at = record.repeated_at().max(*repeated_at);
            }
        }
        // Group the identifiers that are missing the same opt-outs from the same event.
        let mut missing: BTreeMap<(Revision, bool, Vec<PurposeId>), Propagation> = BTreeMap::new();
        for (at, key) in person.iter().enumerate() {
            let records = self.records.get(key);
            let is_listed = self.namespaces.list_info(key.namespace()).is_some();
            let lacks = |(record, repeated_at): &&(&Statement, Millis)| {
                // An opt-out in an imported list is never replaced by an opt-in, but a newer opt-in
                // takes precedence over it. If the list's opt-out is older than the propagated one,
                // update the list's opt-out too. Otherwise, an opt-in dated between the two
                // opt-outs would take precedence.
                let older =
                    |own: &Statement| own.opts_out() && own.stated_at() < record.stated_at();
                let since = records.revocation_threshold(
                    record,
                    *repeated_at,
                    self.supports(Feature::RepeatOrdering),
                );
                // An erasure's opt-out does not propagate, so a parent's later one replaces it.
                let is_erased_before = |own: &Statement| {
                    let is_later =
                        own.revision() < record.revision() && own.stated_at() <= record.stated_at();
                    self.erasures.wrote(key, own)
                        && !sources.contains(key)
                        && (is_later || own.stated_at() <= *repeated_at)
                };
                let own = records.selected(record.selector());
                records.lacks(&self.registry, record, since)
                    || own.is_some_and(|own| is_listed && older(own) || is_erased_before(own))
            };
            let mut by_event: BTreeMap<(Revision, bool), (EventId, Millis, Vec<PurposeId>)> =
                BTreeMap::new();
            for (record, repeated_at) in existing.values().filter(lacks) {
                let event = (record.revision(), record.is_signal());
                let (_, stated_at, purposes) =
                    by_event.entry(event).or_insert((record.event_id(), Millis(0), Vec::new()));
                *stated_at = record.stated_at().max(*repeated_at).max(*stated_at);
                purposes.push(record.purpose());
            }
            for ((revision, from_signal), (follows, stated_at, purposes)) in by_event {
                let of_event = missing.entry((revision, from_signal, purposes.clone()));
                let missing = of_event.or_insert(Propagation {
                    follows,
                    stated_at: Some(stated_at),
                    from_signal,
                    purposes,
                    identifiers: Vec::new(),
                });
                missing.identifiers.push(at);
            }
        }
        missing.into_values().collect()
    }

    /// Synchronizes opt-out timestamps across a person's identifiers. For each purpose, finds the
    /// time of the person's most recent opt-out, and records that time as the last repetition of
    /// each older opt-out.
    fn sync_repeat_times(&mut self, namespace: NamespaceId, person: &[SubjectToken]) {
        let last_stated = |record: &Statement| record.stated_at().max(record.repeated_at());
        let mut opt_outs = Vec::new();
        for subject in person {
            let key = Key::new(namespace, subject.token);
            let own = self
                .records
                .get(&key)
                .iter()
                .filter(|record| !self.erasures.wrote(&key, record))
                .filter(|record| record.opts_out() && !record.is_signal());
            opt_outs.extend(own.map(|record| (record.purpose(), last_stated(record), subject)));
        }
        opt_outs.sort_unstable();
        for same in opt_outs.chunk_by(|(one, ..), (other, ..)| one == other) {
            let newest = same.iter().map(|(_, last_stated, _)| *last_stated).max();
            for (purpose, last_stated, subject) in same {
                if let Some(newest) = newest.filter(|newest| newest > last_stated) {
                    self.repeat(namespace, (std::slice::from_ref(subject), 0), *purpose, newest);
                }
            }
        }
    }
}

impl Apply<'_> {
    /// Copies the opt-outs of each of a person's identifiers to all of that person's other
    /// identifiers.
    pub fn propagate(
        &mut self,
        id: NamespaceId,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        service: &ServiceName,
    ) -> Result<(), Rejection> {
        for person in self.state.persons(id, tokens) {
            if self.state.can_skip_propagation(&person) {
                continue;
            }
            let partitions = self.state.record_partitions(id, &person);
            let subjects = |at: usize| self.state.namespaces.subject(person[at]);
            let subjects: Vec<_> = (0..person.len()).map_while(subjects).collect();
            let keys = |partition: &NamespaceId| -> Vec<Key> {
                person.iter().map(|identifier| identifier.in_partition(*partition).key).collect()
            };
            for partition in &partitions {
                let keys = keys(partition);
                if self.state.have_same_opt_outs(&keys) {
                    continue;
                }
                for missing in self.state.missing(&keys, &keys) {
                    let event = self.follow_up_event(
                        EventKind::OptOut,
                        (namespace, *partition),
                        &missing,
                        &subjects,
                    );
                    self.record(Event { service: service.clone(), ..event })?;
                }
            }
            if !namespace.is_probe() {
                let owner = self.state.namespaces.owner(id);
                self.state.sync_repeat_times(owner, &subjects);
            }
        }
        Ok(())
    }

    /// Propagates a person's opt-outs from a parent namespace to one of its children.
    pub fn propagate_to_child(
        &mut self,
        change: &SubjectChange<'_>,
        child: &Namespace,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let state = &*self.state;
        let parent = change.namespace_id;
        let Some(id) = state.child(parent, child) else {
            return Ok(());
        };
        let named = change.tokens.iter().map(|subject| Key::new(parent, subject.token));
        let linked = state.persons(parent, change.tokens).into_iter().flatten().map(|one| one.key);
        let sources: Vec<Key> = named.chain(linked).collect();
        let subjects: Vec<SubjectToken> = tokens.iter().map(SubjectToken::without_parent).collect();
        let keys: Vec<Key> = subjects.iter().map(|subject| Key::new(id, subject.token)).collect();
        let missing = state.missing(&sources, &keys);
        // If the child namespace already has the opt-out, mark it as repeated now.
        if change.is_direct_statement() {
            for subject in &subjects {
                for purpose in &change.denied {
                    self.state.repeat(
                        id,
                        (std::slice::from_ref(subject), 0),
                        *purpose,
                        self.state.log_time,
                    );
                }
            }
        }
        for missing in missing {
            let event = self.follow_up_event(EventKind::OptOut, (child, id), &missing, &subjects);
            self.record(Event { service: change.service.clone(), from_parent: true, ..event })?;
        }
        self.propagate(id, child, tokens, change.service)
    }

    /// Removes opt-outs that were copied from an identifier that is no longer linked. Affects only
    /// the records in `partitions`.
    pub fn release(
        &mut self,
        namespace: &Namespace,
        partitions: &[NamespaceId],
        persons: &[Person],
        follows: EventId,
    ) -> Result<(), Rejection> {
        let mut cache = PersonCache::default();
        let members = |partition: &NamespaceId| {
            let partition = *partition;
            let members = persons.iter().flatten();
            members.map(move |member| (partition, member.in_partition(partition)))
        };
        for (partition, identifier) in partitions.iter().flat_map(members) {
            let own = self.state.records.get(&identifier.key);
            if !own.iter().any(|record| record.kind().is_linked()) {
                continue;
            }
            let mut others = cache.get(self.state, identifier);
            others.retain(|other| *other != identifier);
            // Keep a propagated opt-out if it may have been copied from an identifier that is still
            // linked. This is the case if that identifier has a record of its own for the same
            // purpose.
            let has_source = |record: &Statement| {
                others.iter().any(|other| {
                    let records = self.state.records.get(&other.key);
                    let other_record = records.selected(record.selector());
                    other_record.is_some_and(|source| !source.kind().is_linked())
                })
            };
            let mut ended: Vec<(bool, PurposeId)> = own
                .iter()
                .filter(|record| record.kind().is_linked() && !has_source(record))
                .map(|record| (record.is_signal(), record.purpose()))
                .collect();
            ended.sort_unstable();
            for ended in ended.chunk_by(|(one, _), (other, _)| one == other) {
                for batch in ended.chunks(limits::MAX_PURPOSES_PER_REQUEST) {
                    let released = Propagation {
                        follows,
                        stated_at: None,
                        from_signal: batch.iter().any(|(from_signal, _)| *from_signal),
                        purposes: batch.iter().map(|(_, purpose)| *purpose).collect(),
                        identifiers: vec![0],
                    };
                    let subject = self.state.namespaces.subject(identifier);
                    let partition = (namespace, partition);
                    let event = self.follow_up_event(
                        EventKind::Released,
                        partition,
                        &released,
                        subject.as_slice(),
                    );
                    self.record(event)?;
                }
            }
        }
        Ok(())
    }

    /// Builds a separate event for linked identifiers that were not in the request. Adding them to
    /// the request's own event would reveal them in its receipt.
    fn follow_up_event(
        &self,
        kind: EventKind,
        (namespace, id): (&Namespace, NamespaceId),
        propagation: &Propagation,
        subjects: &[SubjectToken],
    ) -> Event {
        let subjects = propagation.identifiers.iter().filter_map(|at| subjects.get(*at));
        let tokens = subjects.map(|subject| EventToken {
            subject: subject.clone(),
            previous: self.state.last_revision_at(id, &subject.token),
        });
        Event {
            id: self.derived_id(),
            namespace: Some(namespace.clone()),
            tokens: tokens.collect(),
            purposes: self.state.names(&propagation.purposes),
            signal: if propagation.from_signal { Signal::Gpc } else { Signal::Link },
            list: self.state.namespaces.origin(id),
            follows: Some(propagation.follows),
            expressed_at: propagation.stated_at,
            ..self.event(kind, Detail::None)
        }
    }
}

impl SubjectRecords<'_> {
    /// Returns the earliest timestamp at which an opt-in for this identifier revokes `opt_out`.
    /// `repeated_at` is the time at which the person last repeated the opt-out.
    ///
    /// Normally, the opt-in must be strictly later than `repeated_at`. At feature level 6 and
    /// above, an equal timestamp is enough if the person repeated the opt-out with this identifier.
    ///
    /// An equal timestamp is safe in that case because the opt-in is known to have come last. If
    /// the opt-in had come first, the opt-out would have been recorded as a new opt-out, not as a
    /// repetition.
    fn revocation_threshold(
        self,
        opt_out: &Statement,
        repeated_at: Millis,
        ordering_enabled: bool,
    ) -> Millis {
        let repeated_here = |own: &Statement| {
            own.revision() == opt_out.revision() && own.repeated_at() == repeated_at
        };
        let repeated_here =
            ordering_enabled && self.selected(opt_out.selector()).is_some_and(repeated_here);
        Millis(repeated_at.0 + u64::from(!repeated_here))
    }

    /// Returns whether a linked identifier's `opt_out` must be copied to this identifier. No copy
    /// is needed if this identifier has an opt-in that revokes the opt-out and is dated `since` or
    /// later.
    fn lacks(self, registry: &Registry, opt_out: &Statement, since: Millis) -> bool {
        let purpose = opt_out.purpose();
        let is_revoking = |own: &Statement| own.revokes(opt_out) && own.stated_at() >= since;
        if self.at(purpose).is_some_and(is_revoking) {
            return false;
        }
        let existing = self.selected(opt_out.selector()).filter(|record| record.opts_out());
        existing.is_none_or(|existing| {
            let mut consents = self.consents(registry, purpose);
            consents.any(|own| own.revokes(existing) && !is_revoking(own))
        })
    }
}
