//! Point-in-time restore. After the restore point, only changes that restrict processing are
//! replayed.
//!
//! To identify those changes, the restore tracks the original cluster's state in a second copy, to
//! which it applies every event.

mod legacy;
mod registry;
mod subjects;

use std::collections::BTreeSet;
use std::mem;

use super::{State, apply::Apply};
use crate::{
    event::{Detail, Event, EventKind},
    feature::Feature,
    ids::{EventId, Millis, Revision},
    names::Namespace,
    rejection::Rejection,
    token::SubjectToken,
};

/// A point-in-time restore in progress.
///
/// A check is denied in the restored state if the original cluster would have denied it, either at
/// the restore point or in the cluster's final state. Any other check is allowed, unless its
/// subject or purpose is affected by a restriction that was added after the restore point.
pub struct Rewind {
    restored: State,
    /// The original cluster's state, which keeps advancing past the restore point as each event is
    /// applied. `None` if the restore discards all later events except erasures.
    original: Option<State>,
    /// Revision of the restore point.
    until: Revision,
    /// Subjects whose consents or region have changed since the restore point.
    changed: BTreeSet<(Namespace, SubjectToken)>,
    /// Events that have been applied to `restored` but not yet returned to the caller.
    events: Vec<Event>,
    /// Whether no event of the current erasure has been replayed yet.
    erasure_is_uncounted: bool,
}

impl Rewind {
    /// Starts a point-in-time restore. `state` is the state at the restore point. If `forget_later`
    /// is set, all events after that point are dropped, except for erasures, which must
    /// never be undone.
    pub fn new(state: State, forget_later: bool) -> Self {
        Self {
            original: (!forget_later).then(|| state.clone()),
            until: state.revision,
            restored: state,
            changed: BTreeSet::new(),
            events: Vec::new(),
            erasure_is_uncounted: false,
        }
    }

    /// Replays the next event of the original cluster, and returns the events to append to the
    /// restored journal.
    ///
    /// # Errors
    /// Fails if the event conflicts with the state at the restore point, for example by moving a
    /// namespace to a different parent. No restored state could then preserve both the denials at
    /// the restore point and the denials after the event.
    pub fn replay(&mut self, event: Event) -> Result<Vec<Event>, Rejection> {
        if let Detail::ErasedEvidence(erased) = &event.detail {
            let mut erased = erased.clone();
            // Evidence recorded after the restore point is never restored, so it needs no erasure.
            erased.revisions.retain(|revision| *revision <= self.until);
            if !erased.revisions.is_empty() {
                let detail = Detail::ErasedEvidence(erased);
                self.append(Event { detail, ..event.clone() })?;
            }
        }
        if event.is_erasure() {
            return self.replay_erasure(event);
        }
        if let Some(original) = &mut self.original {
            original.fold_from_backup(&event)?;
            if !event.tokens.is_empty() || event.kind == EventKind::Linked {
                self.replay_subject(event)?;
            } else if let (Detail::Unlinked(tokens), Some(name)) = (&event.detail, &event.namespace)
            {
                self.changed.extend(self.restored.spoken_for_around(name, tokens));
            } else if event.kind == EventKind::TimeReset {
                self.append(event)?;
            } else if let Some(detail) = self.restored.restrictive_part(&event)? {
                if matches!(detail, Detail::FeatureLevel(new) if self.restored.converts_for(new)) {
                    // The restored state has copies that the original had lost by then.
                    self.derive(&event, |apply| {
                        while !apply.convert_copies()? {}
                        Ok(())
                    })?;
                }

                let level = self.restored.feature_level();
                self.append(Event { detail, ..event.clone() })?;
                if self.restored.has_gained(Feature::ParentDefaults, level) {
                    self.derive(&event, |apply| {
                        apply.record_derived_purposes(apply.state.registry.with_origins())
                    })?;
                }
            }
        }
        Ok(mem::take(&mut self.events))
    }

    /// Repeats an erasure, even if all other later events are dropped.
    fn replay_erasure(&mut self, mut event: Event) -> Result<Vec<Event>, Rejection> {
        self.original.iter_mut().try_for_each(|original| original.fold_from_backup(&event))?;
        // Only an erasure's first event schedules the removal, and its namespace may not be
        // restored.
        if let Detail::Erasure(erasure) = &mut event.detail {
            self.erasure_is_uncounted |= erasure.is_first;
            erasure.is_first = self.erasure_is_uncounted;
        }
        let is_known = |name: &&Namespace| self.restored.namespaces.id(name).is_ok();
        let Some(namespace) = event.namespace.as_ref().filter(is_known) else {
            return Ok(Vec::new());
        };
        self.erasure_is_uncounted = false;
        if !event.from_parent {
            let is_erased =
                |subject: &SubjectToken| event.subjects().any(|own| own.token == subject.token);
            self.changed.retain(|(name, subject)| name != namespace || !is_erased(subject));
        }
        let id = self.restored.namespaces.id(namespace)?;
        let is_current = self.restored.supports(Feature::LatestWish);
        let before = is_current.then(|| self.restored.clone_for_reads());
        self.append(event.clone())?;
        if let Some(before) = before {
            let starts = before.with_neighbors(vec![(id, event.subjects().cloned().collect())]);
            self.derive(&event, |apply| apply.keep(&before, std::slice::from_ref(&starts)))?;
        }
        Ok(mem::take(&mut self.events))
    }

    /// Runs a step that records further events because of `event`.
    fn derive(
        &mut self,
        event: &Event,
        step: impl Fn(&mut Apply<'_>) -> Result<(), Rejection>,
    ) -> Result<(), Rejection> {
        let origin = (event.id.derive(self.restored.revision), event.received_at);
        self.for_each_person(&[Vec::new()], origin, |apply, _| step(apply))
    }

    /// Finishes the restore. Returns the restored state and any events that have not been returned
    /// yet. `id` must be a new ID whose timestamp is the time of the restore.
    pub fn finish(mut self, id: EventId) -> Result<(State, Vec<Event>), Rejection> {
        if let Some(original) = self.original.take() {
            let now: Millis = original.evaluation_time(id.timestamp());
            // An empty child may have been removed since.
            self.changed.retain(|(namespace, _)| original.namespaces.id(namespace).is_ok());
            for (namespace, subject) in mem::take(&mut self.changed) {
                self.merge_region(&original, &namespace, &subject, (id, now))?;
                self.end_consents(&original, &namespace, &subject, (id, now))?;
            }
        }
        Ok((self.restored, self.events))
    }

    /// Assigns the next revision to an event and applies it to the restored state.
    fn append(&mut self, mut event: Event) -> Result<(), Rejection> {
        let state = &mut self.restored;
        event.revision = state.revision + 1;
        event.evidence_sha256 = None;
        event.decisions = Vec::new();
        let tokens: Vec<SubjectToken> =
            event.tokens.iter().map(|token| token.subject.clone()).collect();
        let starts_history = event.is_erasure() && !event.from_parent;
        if let Some(namespace) = &event.namespace
            && !starts_history
        {
            for token in &mut event.tokens {
                token.previous = state.last_revision(namespace, &token.subject.token);
            }
        }
        state.fold_from_backup(&event)?;
        self.events.push(if tokens.is_empty() {
            event
        } else {
            state.with_decisions(event, &tokens)
        });
        Ok(())
    }
}
