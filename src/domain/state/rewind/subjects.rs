//! Point-in-time restore of subject data. Of the changes made after the restore point, only these
//! are replayed: opt-outs, identifier links, regions, and consent that expired or became outdated.

use std::slice;

use super::Rewind;
use crate::state::State;
use crate::state::apply::Apply;
use crate::state::preferences::{DecisionQuery, Key, Statement, Subject};
use crate::{
    change::Mark,
    command::{Body, Decision, Proposal, RaiseFeatureLevel, Signal},
    event::{Derivation, Detail, Event, EventKind, EventToken, ListRef},
    feature::Feature,
    ids::{EventId, Millis},
    names::{Namespace, Principal, PurposeName, ServiceName},
    purpose::Purpose,
    region::Region,
    rejection::Rejection,
    token::SubjectToken,
};

/// The base ID and the timestamp for events that the restore generates.
pub(super) type Origin = (EventId, Millis);

/// The location of an opt-out record, expressed with names instead of IDs.
#[derive(Clone, Copy)]
pub(super) struct RecordLocation<'a> {
    namespace: &'a Namespace,
    list: Option<&'a ListRef>,
    subject: &'a SubjectToken,
    purpose: &'a PurposeName,
    pub from_signal: bool,
}

impl State {
    /// Returns the opt-out stored at `location`, if any. The location refers to namespaces, lists
    /// and purposes by name, because their IDs differ between the original state and the restored
    /// state.
    pub(super) fn opt_out_at(&self, location: RecordLocation<'_>) -> Option<Statement> {
        let namespace = self.namespaces.id(location.namespace).ok()?;
        let partition = location
            .list
            .map_or(Some(namespace), |list| self.namespaces.list(namespace, &list.name))?;
        let records = self.records.get(&Key::new(partition, location.subject.token));
        let opt_outs = records.opt_outs(self.registry.id(location.purpose)?, location.from_signal);
        let is_bounce = location.list.is_some_and(|list| list.is_bounce);
        opt_outs
            .filter(|record| record.is_bounce() == is_bounce)
            .max_by_key(|record| record.recency())
            .copied()
    }

    /// Returns whether a check in `region` would be denied, based on the records in the subject's
    /// own namespace.
    fn denies(
        &self,
        location: RecordLocation<'_>,
        region: Option<Region>,
        now: Millis,
    ) -> Result<bool, Rejection> {
        let namespace = self.namespaces.id(location.namespace)?;
        let (id, purpose) = self.purpose(location.purpose)?;
        let query = DecisionQuery {
            namespace: location.namespace,
            tokens: slice::from_ref(location.subject),
            purpose: location.purpose,
            service: &ServiceName::none(),
            schema_version: 0,
            min_revision: 0,
            at: now,
            region,
        };
        let verdict = self.verdict(&query, namespace, id, purpose, false);
        Ok(verdict.decision == Decision::Deny)
    }

    /// Returns the subject's newest expired or outdated opt-in that applies to the purpose.
    fn ended_consent(
        &self,
        location: RecordLocation<'_>,
        now: Millis,
    ) -> Result<Option<Statement>, Rejection> {
        let records =
            self.token_view(self.namespaces.id(location.namespace)?, location.subject, now);
        let id = self.purpose_id(location.purpose)?;
        Ok(records.denying_record(&self.registry, id, &Statement::opts_in).copied())
    }
}

/// Removes the opt-ins from an event, but keeps the link that they created between its `subjects`.
pub(super) fn without_opt_ins(event: Event, subjects: &[SubjectToken]) -> Event {
    match event.kind {
        EventKind::Preferences => Event { kind: EventKind::OptOut, detail: Detail::None, ..event },
        EventKind::OptIn if subjects.len() > 1 => Event {
            id: event.id.derive(0),
            kind: EventKind::Linked,
            detail: Detail::Linked(vec![subjects.to_vec()]),
            tokens: Vec::new(),
            purposes: Vec::new(),
            ..event
        },
        _ => event,
    }
}

impl Rewind {
    pub(super) fn replay_subject(&mut self, event: Event) -> Result<(), Rejection> {
        let Some(namespace) = event.namespace.clone() else {
            return Ok(());
        };
        // Ending a mark can allow more.
        if event.mark() == Some(Mark::Personal) {
            return Ok(());
        }
        let subjects: Vec<_> = event.tokens.iter().map(|token| token.subject.clone()).collect();
        if event.region.is_some() || event.opted_in_at().is_some() {
            let changed = subjects.iter().map(|subject| (namespace.clone(), subject.clone()));
            self.changed.extend(changed);
        }
        // Remove the region and consent fields from the event. The effect of these fields depends
        // on the final state of the registry, so `finish` applies them at the end of the restore.
        let event = Event { region: None, valid_until: None, consent_text: String::new(), ..event };
        if !self.restored.supports(Feature::Inheritance) {
            return self.legacy_replay_subject(&namespace, subjects, event);
        }
        let event = without_opt_ins(event, &subjects);
        match (event.kind, &event.detail) {
            (EventKind::OptOut | EventKind::Repeated, _) if event.derivation.is_some() => {
                // The restored state derives most of these opt-outs itself.
                self.inherit(&namespace, slice::from_ref(&subjects), &event)?;
                self.replay_opt_out(&namespace, &subjects, &event, Self::renew)?;
            }
            (EventKind::OptOut, _) => {
                self.replay_opt_out(&namespace, &subjects, &event, Self::renew)?;
            }
            (EventKind::Linked, Detail::Linked(persons)) => {
                self.append_keeping(&namespace, persons, &event)?;
                return self.inherit(&namespace, persons, &event);
            }
            (EventKind::Repeated, _) => self.append(event.clone())?,
            (EventKind::OptIn, _) => {}
            _ => return Ok(()),
        }
        self.inherit(&namespace, &[subjects], &event)
    }

    /// Appends an event. Its links or marks can end a denial, which must hold in the restored
    /// state.
    fn append_keeping(
        &mut self,
        namespace: &Namespace,
        persons: &[Vec<SubjectToken>],
        event: &Event,
    ) -> Result<(), Rejection> {
        let links = event.mark().is_some() || persons.iter().any(|tokens| tokens.len() > 1);
        if !links || !self.restored.supports(Feature::LatestWish) {
            return self.append(event.clone());
        }
        let before = self.restored.clone_for_reads();
        let id = before.namespaces.id(namespace)?;
        self.append(event.clone())?;
        let origin = (event.id.derive(self.restored.revision), event.received_at);
        self.for_each_person(persons, origin, |apply, tokens| {
            apply.keep(&before, &[vec![(id, tokens.to_vec())]])
        })
    }

    /// Replays an opt-out event.
    ///
    /// The restored state still contains records that the original cluster later revoked or
    /// replaced. Those records can prevent the event from taking full effect. After applying the
    /// event, this method therefore compares each resulting record with two other versions:
    ///
    /// - the record in the restored state before the event was applied
    /// - the record that this event created in the original cluster's state
    ///
    /// If the resulting record is missing or is older than either version, the opt-out is written
    /// again by `renew`, with the newest timestamp.
    pub(super) fn replay_opt_out(
        &mut self,
        namespace: &Namespace,
        subjects: &[SubjectToken],
        event: &Event,
        renew: fn(&mut Self, RecordLocation<'_>, Millis, Origin) -> Result<(), Rejection>,
    ) -> Result<(), Rejection> {
        let mut expected = Vec::new();
        for (subject, purpose) in subjects
            .iter()
            .flat_map(|subject| event.purposes.iter().map(move |purpose| (subject, purpose)))
        {
            let location = RecordLocation {
                namespace,
                list: event.list.as_ref(),
                subject,
                purpose,
                from_signal: event.signal == Signal::Gpc,
            };
            let revision = if event.derivation.is_some() { 0 } else { self.until + 1 };
            let original = self
                .original
                .as_ref()
                .and_then(|state| state.opt_out_at(location))
                .filter(|record| record.revision() == event.revision)
                .map(|record| (record.stated_at(), revision));
            let before = self.restored.opt_out_at(location).map(|record| record.recency());
            expected.extend(original.max(before).map(|moment| (location, moment)));
        }
        if event.derivation.is_none() {
            self.append_keeping(namespace, &[subjects.to_vec()], event)?;
        }
        for (location, moment) in expected {
            // A notice cannot replace a kept opt-out, which reaches other identifiers.
            let is_kept = matches!(event.derivation, Some(Derivation::Kept | Derivation::KeptPart))
                && self.restored.supports(Feature::LatestWish);
            let restored = self.restored.opt_out_at(location);
            if restored.is_none_or(|one| one.recency() < moment || is_kept && one.is_notice()) {
                renew(self, location, moment.0, (event.id, event.received_at))?;
            }
        }
        Ok(())
    }

    /// Writes an opt-out with the time `expressed_at`, overwriting any existing record at the
    /// location.
    fn renew(
        &mut self,
        location: RecordLocation<'_>,
        expressed_at: Millis,
        origin: Origin,
    ) -> Result<(), Rejection> {
        self.append(Event {
            derivation: Some(Derivation::Kept),
            follows: Some(origin.0),
            ..self.renewal(EventKind::OptOut, location, expressed_at, origin)
        })
    }

    pub(super) fn renewal(
        &self,
        kind: EventKind,
        location: RecordLocation<'_>,
        expressed_at: Millis,
        origin: Origin,
    ) -> Event {
        Event {
            signal: if location.from_signal { Signal::Gpc } else { Signal::Link },
            list: location.list.cloned(),
            expressed_at: Some(expressed_at),
            ..self.new_event(kind, location, origin)
        }
    }

    /// Derives the inherited opt-outs of each person. Replaying the original events is not enough,
    /// because the restored state may still contain links and opt-outs that the original cluster
    /// removed.
    fn inherit(
        &mut self,
        namespace: &Namespace,
        persons: &[Vec<SubjectToken>],
        event: &Event,
    ) -> Result<(), Rejection> {
        let id = self.restored.namespaces.id(namespace)?;
        let origin = (event.id.derive(self.restored.revision), event.received_at);
        self.for_each_person(persons, origin, |apply, tokens| {
            if apply.state.supports(Feature::LatestWish) {
                return apply.write_about(&Subject::new(id, tokens), false, |_| Ok(())).map(drop);
            }
            apply.inherit(&Subject::new(id, tokens), apply.events.len(), None)
        })
    }

    /// Runs a step of a command for each person, and keeps the resulting events.
    pub(super) fn for_each_person(
        &mut self,
        persons: &[Vec<SubjectToken>],
        (id, at): Origin,
        step: impl Fn(&mut Apply<'_>, &[SubjectToken]) -> Result<(), Rejection>,
    ) -> Result<(), Rejection> {
        // This placeholder command is never applied. It only supplies the time, the principal and
        // the base ID for new events.
        let level = self.restored.feature_level();
        let proposal = Proposal::internal(Body::RaiseFeatureLevel(RaiseFeatureLevel { level }));
        let command = proposal.into_command(at, id);
        let mut apply = Apply { state: &mut self.restored, command: &command, events: Vec::new() };
        for tokens in persons {
            step(&mut apply, tokens)?;
        }
        apply.record_repeats()?;
        self.events.extend(apply.events.into_iter().map(|(event, _)| event));
        Ok(())
    }

    /// Reconciles the subject's region at the restore point with their latest region. The resulting
    /// region is at least as restrictive as both, for every purpose.
    pub(super) fn merge_region(
        &mut self,
        original: &State,
        namespace: &Namespace,
        subject: &SubjectToken,
        origin: Origin,
    ) -> Result<(), Rejection> {
        let region_in = |state: &State| -> Result<Option<Region>, Rejection> {
            let key = Key::new(state.namespaces.id(namespace)?, subject.token);
            Ok(state.records.region(&key))
        };
        let then = region_in(&self.restored)?;
        let latest = region_in(original)?;
        // Tests whether `region` is at least as strict as `other`.
        //
        // If a person's region is unknown, the strictest default applies, but a caller can bypass
        // that default by passing a region in the check. An unknown region is therefore less strict
        // than a recorded region in which the purpose is denied by default.
        let covers = |region: Option<Region>, other: Option<Region>| {
            let mut purposes = self.restored.registry.in_order();
            purposes.all(|purpose| {
                purpose.regions.is_empty()
                    || !self.restored.denies_in(purpose, other)
                    || self.restored.denies_in(purpose, region)
                        && (region.is_some() || other.is_none())
            })
        };
        if covers(then, latest) {
            return Ok(());
        }
        let location = RecordLocation {
            namespace,
            list: None,
            subject,
            purpose: &PurposeName::root(),
            from_signal: false,
        };
        self.append(Event {
            purposes: Vec::new(),
            region: if covers(latest, then) { latest } else { Some(Region::STRICTEST) },
            ..self.new_event(EventKind::Region, location, origin)
        })
    }

    /// Copies into the restored state the denials that result from opt-ins made after the restore
    /// point. An opt-in can result in a denial, typically because the opt-in has expired or the
    /// purpose's consent text has changed.
    pub(super) fn end_consents(
        &mut self,
        original: &State,
        namespace: &Namespace,
        subject: &SubjectToken,
        origin @ (_, now): Origin,
    ) -> Result<(), Rejection> {
        let optional = |purpose: &&Purpose| !purpose.essential && !purpose.removed;
        let purposes = || original.registry.in_order().filter(optional);
        let location = |purpose| RecordLocation {
            namespace,
            list: None,
            subject,
            purpose,
            from_signal: false,
        };
        // Visit parent purposes first. An expired opt-in for a parent also applies to its
        // descendants, so the descendants do not need their own records.
        for location in purposes().map(|purpose| location(&purpose.name)) {
            let ended = original.ended_consent(location, now)?;
            let restored = self.restored.ended_consent(location, now)?;
            let newer = |ended: &Statement| {
                ended.revision() > self.until
                    && restored
                        .is_none_or(|own| own.recency() < (ended.stated_at(), self.until + 1))
            };
            if let Some(ended) = ended.filter(newer) {
                self.end_consent(location, ended.stated_at(), origin)?;
            }
        }
        // Deny any remaining purposes that the original state denies but the restored state still
        // allows. For example, a later opt-in to an ancestor purpose can cause a denial by
        // superseding an older opt-in. Visit descendants first, so that as few purposes as possible
        // are denied.
        for location in
            purposes().map(|purpose| location(&purpose.name)).collect::<Vec<_>>().into_iter().rev()
        {
            for region in [None, Some(Region::STRICTEST)] {
                if original.denies(location, region, now)?
                    && !self.restored.denies(location, region, now)?
                {
                    self.end_consent(location, now, origin)?;
                }
            }
        }
        Ok(())
    }

    /// Causes a purpose to be denied by writing an opt-in that has already expired.
    fn end_consent(
        &mut self,
        location: RecordLocation<'_>,
        expressed_at: Millis,
        origin: Origin,
    ) -> Result<(), Rejection> {
        let expired = Event {
            expressed_at: Some(expressed_at),
            valid_until: Some(expressed_at),
            ..self.new_event(EventKind::OptIn, location, origin)
        };
        if !self.restored.supports(Feature::Inheritance) {
            return self.legacy_end_consent(location, expressed_at, origin, expired);
        }
        self.append(expired)
    }

    fn new_event(&self, kind: EventKind, location: RecordLocation<'_>, (id, at): Origin) -> Event {
        let revision = self.restored.revision + 1;
        let id = id.derive(revision);
        Event {
            namespace: Some(location.namespace.clone()),
            tokens: vec![EventToken { subject: location.subject.clone(), previous: 0 }],
            purposes: vec![location.purpose.clone()],
            ..Event::cluster_wide(id, revision, Principal::cluster(), at, kind, Detail::None)
        }
    }
}
