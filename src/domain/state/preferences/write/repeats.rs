//! Records repeated opt-outs in the journal, so that a state rebuilt from events makes the same
//! decisions as the original state.
//!
//! When a person repeats an opt-out, the timestamp of the existing record moves forward. This can
//! change a decision only if there is an opt-in between the old and new timestamps. Every opt-in in
//! the cluster must be considered, because the opt-in's identifier or namespace may later be
//! associated with the person.
//!
//! If there is an opt-in at or after the old timestamp, the repeat is written to the journal
//! immediately. Otherwise, the write is deferred until a backdated opt-in arrives or the table of
//! deferred repeats overflows. A flood of repeated opt-outs therefore creates few events.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use refrain_proto::persisted::{DeferredRepeat, StateHeader};

use crate::state::State;
use crate::state::apply::Apply;
use crate::state::preferences::store::record::{Key, Statement};
use crate::state::registry::NamespaceId;
use crate::{
    command::Signal,
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind, EventToken},
    feature::Feature,
    ids::Millis,
    limits,
    names::Principal,
    registry::PurposeId,
    rejection::Rejection,
    token::{SubjectToken, Token, TokenRole},
};

/// Repeated opt-outs, keyed by time, subject and purpose.
type RepeatTable = BTreeMap<(Millis, Key, PurposeId), Repeat>;

/// A token's place in the request that repeated its opt-out. Below feature level 20, each token
/// counts as a request of its own.
#[derive(Debug, Clone)]
struct Repeat {
    subject: SubjectToken,
    /// The request's first token.
    first: Token,
    position: u32,
}

/// Repeated opt-outs that have not been written to the journal yet.
#[derive(Debug, Clone, Default)]
pub struct PendingRepeats {
    /// No opt-in in the cluster was expressed later than this time.
    pub last_opt_in: Millis,
    /// No opt-out was received or repeated later than this time. 0 below feature level 17.
    pub last_opt_out: Millis,
    deferred: Arc<RepeatTable>,
    /// Repeated opt-outs to write to the journal at the end of the current command.
    due: RepeatTable,
}

impl PendingRepeats {
    pub fn rows(&self) -> Vec<DeferredRepeat> {
        self.deferred
            .iter()
            .map(|((at, key, purpose), repeat)| DeferredRepeat {
                at_ms: at.0,
                namespace: key.namespace().0.into(),
                subject: repeat.subject.store(),
                first_token: if repeat.position == 0 { Bytes::new() } else { repeat.first.store() },
                position: repeat.position,
                purpose: purpose.0.into(),
            })
            .collect()
    }

    pub fn make_due(&mut self) {
        self.due.append(Arc::make_mut(&mut self.deferred));
    }

    /// Drops the deferred repeats of an erased subject.
    pub fn forget(&mut self, erased: Key) {
        if self
            .deferred
            .iter()
            .any(|((_, key, _), one)| *key == erased || one.first == erased.token())
        {
            let deferred = Arc::make_mut(&mut self.deferred);
            deferred.retain(|(_, key, _), _| *key != erased);
            for one in deferred.values_mut().filter(|one| one.first == erased.token()) {
                (one.first, one.position) = (one.subject.token, 0);
            }
        }
    }

    pub fn restore(&mut self, header: &StateHeader) -> Result<(), DecodeError> {
        self.last_opt_in = Millis(header.last_opt_in_ms);
        self.last_opt_out = Millis(header.last_opt_out_ms);
        for row in &header.deferred_repeats {
            let subject: SubjectToken = Stored::load(&row.subject)?;
            let key = Key::new(NamespaceId::stored(row.namespace)?, subject.token);
            let purpose = u16::try_from(row.purpose).map(PurposeId).map_err(|_| {
                DecodeError::Damaged("a row in `deferred_repeats` has an out-of-range purpose ID")
            })?;
            let deferred = Arc::make_mut(&mut self.deferred);
            let first =
                if row.position == 0 { subject.token } else { Stored::load(&row.first_token)? };
            deferred.insert(
                (Millis(row.at_ms), key, purpose),
                Repeat { subject, first, position: row.position },
            );
        }
        Ok(())
    }
}

impl State {
    /// Marks the opt-out of `subjects[position]` for a purpose, if there is one, as repeated at
    /// time `at`. `subjects` are the tokens of one request.
    pub(crate) fn repeat(
        &mut self,
        namespace: NamespaceId,
        (subjects, position): (&[SubjectToken], usize),
        purpose: PurposeId,
        at: Millis,
    ) {
        let subject = &subjects[position];
        let key = Key::new(namespace, subject.token);
        let before = self.records.get(&key).at(purpose).copied();
        self.records.repeat(&key, purpose, at);
        self.track_opt_out(at);
        let advanced = |record: &Statement| {
            !record.opts_in() && at > record.repeated_at() && at >= record.stated_at()
        };
        let Some(before) =
            before.filter(|record| self.supports(Feature::JournaledRepeats) && advanced(record))
        else {
            return;
        };
        let alone = SubjectToken::new(subject.identifier_type.clone(), subject.token);
        let repeat = if self.supports(Feature::GroupedRepeats) {
            let subject = SubjectToken { role: subject.role, ..alone };
            Repeat {
                subject,
                first: subjects[0].token,
                position: position.try_into().unwrap_or(u32::MAX),
            }
        } else {
            Repeat { subject: alone, first: subject.token, position: 0 }
        };
        let repeats = &mut self.pending_repeats;
        let deferred = Arc::make_mut(&mut repeats.deferred);
        deferred.remove(&(before.repeated_at(), key, purpose));
        let table = if repeats.last_opt_in >= before.stated_at().max(before.repeated_at()) {
            &mut repeats.due
        } else {
            deferred
        };
        table.insert((at, key, purpose), repeat);
    }

    /// Advances `last_opt_in` for an opt-in expressed at time `at`.
    pub fn track_opt_in(&mut self, at: Millis) {
        if self.supports(Feature::JournaledRepeats) {
            self.pending_repeats.last_opt_in = self.pending_repeats.last_opt_in.max(at);
        }
    }

    pub fn track_opt_out(&mut self, at: Millis) {
        if self.supports(Feature::Inheritance) {
            self.pending_repeats.last_opt_out = self.pending_repeats.last_opt_out.max(at);
        }
    }

    pub fn fold_repeated(&mut self, event: &Event) -> Result<(), Rejection> {
        let namespace = self.namespaces.partition_of(event)?;
        let at = event.expressed_at.unwrap_or(event.received_at);
        let purposes = event.purposes.iter().map(|name| self.purpose_id(name));
        for purpose in purposes.collect::<Result<Vec<_>, _>>()? {
            for token in &event.tokens {
                let key = Key::new(namespace, token.subject.token);
                self.records.repeat(&key, purpose, at);
                self.track_opt_out(at);
            }
        }
        Ok(())
    }
}

impl State {
    /// Removes the repeated opt-outs that can no longer be deferred, given the earliest opt-in of
    /// the current command. Returns those that are still stored, ordered by time and request.
    fn take_due_repeats(
        &mut self,
        opted_in_at: Option<Millis>,
    ) -> Vec<(Millis, Key, PurposeId, Repeat)> {
        let is_grouped = self.supports(Feature::GroupedRepeats);
        let repeats = &mut self.pending_repeats;
        let mut due = mem::take(&mut repeats.due);
        let is_outranked = |deferred: &RepeatTable| {
            let newest = deferred.last_key_value().map(|((at, ..), _)| *at);
            opted_in_at.is_some_and(|since| newest >= Some(since))
        };
        while is_outranked(&repeats.deferred) {
            due.extend(Arc::make_mut(&mut repeats.deferred).pop_last());
        }
        while repeats.deferred.len() > limits::DEFERRED_REPEATS
            && let deferred = Arc::make_mut(&mut repeats.deferred)
            && let Some((oldest, repeat)) = deferred.pop_first()
        {
            if is_grouped {
                let simultaneous =
                    ..(Millis(oldest.0.0 + 1), Key::from_bytes([0; 20]), PurposeId(0));
                due.extend(
                    deferred.extract_if(simultaneous, |_, other| other.first == repeat.first),
                );
            }
            due.insert(oldest, repeat);
        }
        // Skip a repeated opt-out if its record has since been replaced. The change that replaced
        // the record is already in the journal.
        let due = due.into_iter().filter(|((at, key, purpose), _)| {
            let record = self.records.get(key).repeatable(*purpose);
            record.is_some_and(|record| record.repeated_at() == *at)
        });
        let mut due: Vec<_> =
            due.map(|((at, key, purpose), one)| (at, key, purpose, one)).collect();
        due.sort_by_key(|(at, key, _, one)| {
            (*at, Key::new(key.namespace(), one.first), one.position)
        });
        due
    }
}

impl Apply<'_> {
    /// Records repeated opt-outs in the journal once they can no longer be deferred. Runs at the
    /// end of a command.
    ///
    /// The tokens of one request share an event if they have the same purposes.
    pub fn record_repeats(&mut self) -> Result<(), Rejection> {
        let opt_ins = self.events.iter().filter_map(|(event, _)| event.opted_in_at());
        let due = self.state.take_due_repeats(opt_ins.min());
        let mut open: Option<(Token, Event)> = None;
        for of_token in due.chunk_by(|one, other| (one.0, one.1) == (other.0, other.1)) {
            for part in of_token.chunks(limits::MAX_PURPOSES_PER_REQUEST) {
                let (at, key, _, Repeat { subject, first, .. }) = &part[0];
                let purposes: Vec<_> = part.iter().map(|(_, _, purpose, _)| *purpose).collect();
                let state = &*self.state;
                let previous = state.last_revision_at(key.namespace(), &key.token());
                let event = Event {
                    namespace: state.namespaces.name(key.namespace()).cloned(),
                    tokens: vec![EventToken { subject: subject.clone(), previous }],
                    purposes: state.names(&purposes),
                    signal: Signal::User,
                    principal: Principal::cluster(),
                    expressed_at: Some(*at),
                    ..self.event(EventKind::Repeated, Detail::None)
                };
                match &mut open {
                    Some((request, shared))
                        if request == first && is_same_repeat(shared, &event) =>
                    {
                        shared.tokens.extend(event.tokens);
                    }
                    _ => self.record_repeat(open.replace((*first, event)))?,
                }
            }
        }
        self.record_repeat(open)
    }

    fn record_repeat(&mut self, complete: Option<(Token, Event)>) -> Result<(), Rejection> {
        if let Some((_, mut event)) = complete {
            (event.id, event.revision) = (self.derived_id(), self.state.revision + 1);
            event.tokens[0].subject.role = TokenRole::Primary;
            self.record(event)?;
        }
        Ok(())
    }
}

fn is_same_repeat(one: &Event, other: &Event) -> bool {
    (&one.namespace, one.expressed_at, &one.purposes)
        == (&other.namespace, other.expressed_at, &other.purposes)
}
