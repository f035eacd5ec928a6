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
    names::{IdentifierType, Principal},
    registry::PurposeId,
    rejection::Rejection,
    token::SubjectToken,
};

/// Repeated opt-outs, keyed by time, subject and purpose.
type RepeatTable = BTreeMap<(Millis, Key, PurposeId), IdentifierType>;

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
            .map(|((at, key, purpose), kind)| DeferredRepeat {
                at_ms: at.0,
                namespace: key.namespace().0.into(),
                subject: SubjectToken::new(kind.clone(), key.token()).store(),
                purpose: purpose.0.into(),
            })
            .collect()
    }

    pub fn make_due(&mut self) {
        self.due.append(Arc::make_mut(&mut self.deferred));
    }

    /// Drops the deferred repeats of an erased subject.
    pub fn forget(&mut self, erased: Key) {
        if self.deferred.keys().any(|(_, key, _)| *key == erased) {
            Arc::make_mut(&mut self.deferred).retain(|(_, key, _), _| *key != erased);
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
            deferred.insert((Millis(row.at_ms), key, purpose), subject.identifier_type);
        }
        Ok(())
    }
}

impl State {
    /// Marks the subject's opt-out for a purpose, if there is one, as repeated at time `at`.
    pub(crate) fn repeat(
        &mut self,
        namespace: NamespaceId,
        subject: &SubjectToken,
        purpose: PurposeId,
        at: Millis,
    ) {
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
        let repeats = &mut self.pending_repeats;
        let deferred = Arc::make_mut(&mut repeats.deferred);
        deferred.remove(&(before.repeated_at(), key, purpose));
        let table = if repeats.last_opt_in >= before.stated_at().max(before.repeated_at()) {
            &mut repeats.due
        } else {
            deferred
        };
        table.insert((at, key, purpose), subject.identifier_type.clone());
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

impl Apply<'_> {
    /// Records repeated opt-outs in the journal once they can no longer be deferred. Emits one
    /// event per combination of subject token and timestamp. Runs at the end of a command.
    pub fn record_repeats(&mut self) -> Result<(), Rejection> {
        let repeats = &mut self.state.pending_repeats;
        let mut due = mem::take(&mut repeats.due);
        if let Some(((newest, ..), _)) = repeats.deferred.last_key_value() {
            let opt_ins = self.events.iter().filter_map(|(event, _)| event.opted_in_at());
            let since = opt_ins.min().filter(|at| at <= newest);
            if since.is_some() || repeats.deferred.len() > limits::DEFERRED_REPEATS {
                let deferred = Arc::make_mut(&mut repeats.deferred);
                let is_outranked = |at: Millis| since.is_some_and(|since| at >= since);
                while deferred.last_key_value().is_some_and(|((at, ..), _)| is_outranked(*at)) {
                    due.extend(deferred.pop_last());
                }
                while deferred.len() > limits::DEFERRED_REPEATS {
                    due.extend(deferred.pop_first());
                }
            }
        }
        // Skip a repeated opt-out if its record has since been replaced. The change that replaced
        // the record is already in the journal.
        let records = &self.state.records;
        let due: Vec<_> = due
            .into_iter()
            .filter(|((at, key, purpose), _)| {
                let record = records.get(key).repeatable(*purpose);
                record.is_some_and(|record| record.repeated_at() == *at)
            })
            .collect();
        for group in due.chunk_by(|(one, _), (other, _)| (one.0, one.1) == (other.0, other.1)) {
            for group in group.chunks(limits::MAX_PURPOSES_PER_REQUEST) {
                let ((at, key, _), kind) = &group[0];
                let purposes: Vec<_> = group.iter().map(|((.., purpose), _)| *purpose).collect();
                let state = &*self.state;
                self.record(Event {
                    id: self.derived_id(),
                    namespace: state.namespaces.name(key.namespace()).cloned(),
                    tokens: vec![EventToken {
                        subject: SubjectToken::new(kind.clone(), key.token()),
                        previous: state.last_revision_at(key.namespace(), &key.token()),
                    }],
                    purposes: state.names(&purposes),
                    signal: Signal::User,
                    principal: Principal::cluster(),
                    expressed_at: Some(*at),
                    ..self.event(EventKind::Repeated, Detail::None)
                })?;
            }
        }
        Ok(())
    }
}
