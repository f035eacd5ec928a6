//! Applies a preference change from a request, a browser signal or an imported row.
//!
//! A change produces a new event, unless it is redundant. In that case the reply refers to the
//! existing event.

use super::super::State;
use super::super::apply::Apply;
use super::super::registry::NamespaceId;
use super::record::{Key, Record, RecordKind};
use super::records::Records;
use crate::{
    command::{Body, Change, Channel, ReportSignal, SetPreference, Signal, TokensByNamespace},
    event::{Detail, Event, EventKind, EventToken},
    evidence::SealedEvidence,
    feature::Feature,
    ids::{EventId, Millis},
    names::{Namespace, ServiceName},
    outcome::{CommandOutcome, Recorded, Reply},
    region::Region,
    registry::{PurposeId, Registry},
    rejection::Rejection,
    token::SubjectToken,
};

/// A preference change for one subject, with namespace and purpose names resolved to IDs.
pub struct SubjectChange<'a> {
    pub event_id: EventId,
    pub namespace: &'a Namespace,
    pub namespace_id: NamespaceId,
    pub tokens: &'a [SubjectToken],
    pub(crate) opt_out: Vec<PurposeId>,
    pub(crate) opt_in: Vec<PurposeId>,
    pub signal: Signal,
    pub channel: Option<Channel>,
    /// The time at which the person expressed the preference, if the request specifies it.
    pub expressed_at: Option<Millis>,
    pub evidence: Option<&'a SealedEvidence>,
    pub service: &'a ServiceName,
    pub region: Option<Region>,
    /// See [`SetPreference`].
    pub valid_for_days: u32,
    pub consent_text: &'a str,
    pub children: &'a TokensByNamespace,
}

impl SubjectChange<'_> {
    /// Returns each affected purpose with the kind of record to write for it.
    pub(crate) fn record_kinds(&self) -> impl Iterator<Item = (PurposeId, RecordKind)> + '_ {
        let opt_out_kind = RecordKind::for_change(Change::OptOut, self.signal);
        let opt_out = self.opt_out.iter().map(move |id| (*id, opt_out_kind));
        opt_out.chain(self.opt_in.iter().map(|id| (*id, RecordKind::OptIn)))
    }

    /// Returns whether this change is a direct statement, that is, a preference that the person is
    /// expressing right now. Browser signals, unconfirmed opt-ins and imported rows that have their
    /// own date are not direct statements. If a direct statement matches the existing preference,
    /// the state still records that the person repeated the preference.
    pub fn is_direct_statement(&self) -> bool {
        let is_indirect = matches!(self.signal, Signal::Gpc | Signal::Unconfirmed);
        !is_indirect && self.import_time().is_none()
    }

    /// Returns the opt-out time given by an imported row, or `None` if the change is not a dated
    /// import.
    pub fn import_time(&self) -> Option<Millis> {
        let imported = self.signal == Signal::Import;
        self.expressed_at.filter(|_| imported)
    }
}

impl Apply<'_> {
    pub fn set_preference(&mut self, set: &SetPreference) -> Reply {
        match self.apply_full_request(set) {
            Err(rejection)
                if set.has_opt_out() && self.state.supports(Feature::AcceptedOptOuts) =>
            {
                self.apply_opt_outs_only(set, rejection)
            }
            reply => reply,
        }
    }

    fn apply_full_request(&mut self, set: &SetPreference) -> Reply {
        let state = &*self.state;
        let namespace_id = state.namespaces.id(&set.namespace)?;
        state.registry.check_schema(set.schema_version)?;
        let opt_out = state.preferable(&set.opt_out)?;
        let opt_in = state.preferable(&set.opt_in)?;
        // Reject a purpose that is in both `opt_in` and `opt_out`. This must be checked by ID,
        // because a renamed purpose can appear under its old name in one list and its new name in
        // the other.
        if opt_in.iter().any(|purpose| opt_out.contains(purpose)) {
            return Err(Rejection::DuplicatePurpose);
        }
        // Enforce the minimum schema version only for opt-ins: a caller that records consent must
        // be built for the purpose's current definition. Opt-outs are accepted from outdated
        // callers too.
        for purpose in &opt_in {
            (state.floors).check_subtree(&state.registry, *purpose, set.schema_version)?;
        }
        state.check_reached(set.min_revision)?;
        if let Some(expected) = set.if_last_revision {
            let last = state.last_revision_of(&set.namespace, &set.tokens);
            if expected != last {
                return Err(Rejection::SubjectChanged {
                    asked: expected,
                    last,
                });
            }
        }
        if let Some(list) = &set.list {
            return self.remove_from_list(set, list, &opt_in);
        }
        if !opt_in.is_empty() {
            state.check_parent_tokens(namespace_id, &set.tokens)?;
        }
        let consents = if set.signal == Signal::Unconfirmed {
            &opt_out
        } else {
            &opt_in
        };
        // An unconfirmed opt-in does not revoke any opt-out yet, so it is normally not checked for
        // staleness. If the request has an opaque idempotency key, run the check anyway, so that a
        // stale opt-in fails now rather than at confirmation.
        let revoking = set.opaque_key.map_or(&opt_in, |_| consents);
        state.check_opt_in(set, revoking)?;
        state.check_consent_text(&set.consent_text, consents)?;
        state.check_evidence(set.evidence.as_ref().map(|sealed| &sealed.key))?;
        // If an opt-in has no `expressed_at`, use the timestamp in its request ID. This is
        // unnecessary when `if_last_revision` is set, because that precondition proves that the
        // caller has seen the subject's latest event.
        let requested_at = (!opt_in.is_empty() && set.if_last_revision.is_none())
            .then(|| set.request_id.timestamp());
        self.apply_change(SubjectChange {
            event_id: self.command.event_id,
            namespace: &set.namespace,
            namespace_id,
            tokens: set.recorded_tokens(),
            opt_out,
            opt_in,
            signal: set.signal,
            channel: set.channel,
            expressed_at: set.expressed_at.or(requested_at),
            evidence: set.evidence.as_ref(),
            service: &set.service,
            region: set.region,
            valid_for_days: set.valid_for_days,
            consent_text: &set.consent_text,
            children: &set.children,
        })
        .map(CommandOutcome::Preference)
    }

    pub fn report_signal(&mut self, report: &ReportSignal) -> Reply {
        let namespace_id = self.state.namespaces.id(&report.namespace)?;
        self.state.registry.check_schema(report.schema_version)?;
        let purposes = self.state.signal_purposes(namespace_id);
        if purposes.is_empty() {
            return Err(Rejection::SignalUnconfigured);
        }
        let recorded = self.apply_change(SubjectChange {
            event_id: self.command.event_id,
            namespace: &report.namespace,
            namespace_id,
            tokens: &report.tokens,
            opt_out: self.state.preferable(&purposes)?,
            opt_in: Vec::new(),
            signal: report.signal,
            channel: None,
            expressed_at: None,
            evidence: None,
            service: &report.service,
            region: None,
            valid_for_days: 0,
            consent_text: "",
            children: &report.children,
        })?;
        Ok(CommandOutcome::Signal { recorded, purposes })
    }

    /// Does the bookkeeping for a preference request that had no effect: a retry, a redundant
    /// change or a rejected request. Records that any attached evidence was not stored, and counts
    /// repeated requests for anomaly detection.
    pub fn track_no_op(&mut self, reply: &Reply, digest: &[u8; 16]) {
        let (namespace, tokens) = match &self.command.body {
            Body::SetPreference(set) => {
                if set.evidence.is_some() {
                    self.state.note_stray_evidence(reply);
                }
                (&set.namespace, &set.tokens)
            }
            Body::ReportSignal(report) => (&report.namespace, &report.tokens),
            _ => return,
        };
        // Probe traffic is excluded from anomaly detection.
        if reply.is_ok() && !namespace.is_probe() {
            self.count_repeat(namespace, tokens.first(), digest);
        }
    }

    /// Creates the event for a change and applies it to the state. If the change is redundant,
    /// returns the existing event instead.
    pub fn apply_change(&mut self, mut change: SubjectChange<'_>) -> Result<Recorded, Rejection> {
        if !self.state.supports(Feature::StatedTimes) {
            change.expressed_at = None;
        }
        if change.opt_in.is_empty()
            && change
                .region
                .is_some_and(|region| self.state.region_would_allow(&change, region))
        {
            change.region = None;
        }
        if let Some(existing) = self.state.find_redundant(&change) {
            self.state.repeat_count += 1;
            self.state.track_repeat(&change);
            if self.state.supports(Feature::LinkedIdentifiers)
                && change.signal != Signal::Unconfirmed
            {
                self.link_and_propagate(&change)?;
            }
            return Ok(Recorded {
                event_id: existing.event_id(),
                revision: existing.revision(),
                changed: false,
                received_at: existing.received_at(),
            });
        }
        let state = &*self.state;
        let (tokens, import_time) = (change.tokens, change.import_time());
        let partial = !change.is_direct_statement();
        let opt_out_kind = RecordKind::for_change(Change::OptOut, change.signal);
        let records = |subject: &SubjectToken| {
            let key = Key::new(change.namespace_id, subject.token);
            state.records.get(&key)
        };
        // Drop the purposes for which no record would change. For browser signals, unconfirmed
        // opt-ins and imported rows that have their own date, also drop the subject tokens whose
        // records would not change.
        let changes = |subject: &SubjectToken, purpose: PurposeId| {
            records(subject).accepts(&state.registry, purpose, opt_out_kind, import_time)
        };
        let opt_out = &mut change.opt_out;
        opt_out.retain(|purpose| tokens.iter().any(|subject| changes(subject, *purpose)));
        let (expressed_at, expires) = (change.expressed_at, change.valid_for_days > 0);
        change.opt_in.retain(|purpose| {
            !tokens
                .iter()
                .all(|subject| records(subject).has_newer_consent(*purpose, expressed_at, expires))
        });
        let affected = tokens.iter().filter(|subject| {
            !partial
                || change
                    .opt_out
                    .iter()
                    .any(|purpose| changes(subject, *purpose))
        });
        let affected: Vec<&SubjectToken> = affected.collect();
        if state.supports(Feature::StatedTimes) && change.signal == Signal::Gpc {
            // When a browser signal is repeated, keep the timestamp of its first occurrence.
            let mut since = Some(Millis(0));
            for subject in &affected {
                for purpose in &change.opt_out {
                    let existing = records(subject).signal_at(*purpose);
                    let first = existing
                        .filter(|record| record.opts_out())
                        .map(Record::stated_at);
                    since = since.zip(first).map(|(one, other)| one.max(other));
                }
            }
            change.expressed_at = since;
        }
        // Detect whether the change reverses the person's previous preference for any of its
        // purposes. Browser signals and unconfirmed opt-ins are not reversals.
        let reversed = |subject: &SubjectToken| {
            let own = |(purpose, kind)| Some((records(subject).at(purpose)?.opts_in(), kind));
            let mut own = change.record_kinds().filter_map(own);
            own.any(|(was_in, kind)| match kind {
                RecordKind::SignalOptOut | RecordKind::Unconfirmed => false,
                kind => was_in != (kind == RecordKind::OptIn),
            })
        };
        let reversed: Vec<_> = affected
            .iter()
            .map(|subject| (subject.without_parent(), reversed(subject)))
            .collect();

        let (opt_out, opt_in) = (state.names(&change.opt_out), state.names(&change.opt_in));
        let (kind, purposes, detail) = match (opt_out.is_empty(), opt_in.is_empty()) {
            (_, true) => (EventKind::OptOut, opt_out, Detail::None),
            (true, _) => (EventKind::OptIn, opt_in, Detail::None),
            _ => (EventKind::Preferences, opt_out, Detail::OptedIn(opt_in)),
        };
        let previous = |subject: &&SubjectToken| EventToken {
            subject: subject.without_parent(),
            previous: state.last_revision_at(change.namespace_id, &subject.token),
        };
        let valid_until = (change.valid_for_days > 0 && !change.opt_in.is_empty()).then(|| {
            let stated_at = change
                .expressed_at
                .map_or(state.log_time, |at| at.min(state.log_time));
            let valid_ms = u64::from(change.valid_for_days) * 86_400_000;
            Millis(stated_at.0.saturating_add(valid_ms)).min(Millis::MAX)
        });
        let event = Event {
            id: change.event_id,
            namespace: Some(change.namespace.clone()),
            tokens: affected.iter().map(previous).collect(),
            purposes,
            signal: change.signal,
            channel: change.channel,
            evidence_sha256: change.evidence.map(SealedEvidence::sha256),
            service: change.service.clone(),
            expressed_at: change.expressed_at,
            region: change.region,
            valid_until,
            consent_text: change.consent_text.to_owned(),
            ..self.event(kind, detail)
        };
        self.state.fold(&event)?;
        let event = self.state.with_decisions(event, tokens);
        if let Some(sealed) = change.evidence {
            (self.state).insert_evidence_key(&event, change.namespace_id, sealed.key);
        }
        let recorded = Recorded {
            event_id: event.id,
            revision: event.revision,
            changed: true,
            received_at: event.received_at,
        };
        self.events.push((event, change.evidence.cloned()));
        // Skip per-change anomaly detection for probe traffic and for imported rows. Imports are
        // evaluated as a whole instead.
        if change.signal != Signal::Import && !change.namespace.is_probe() {
            self.count_change(change.namespace, change.namespace_id, &reversed);
        }
        if self.state.supports(Feature::LinkedIdentifiers) && change.signal != Signal::Unconfirmed {
            self.link_and_propagate(&change)?;
        }
        Ok(recorded)
    }
}

impl State {
    /// Returns whether recording `region` would turn a default DENY into an ALLOW for any of the
    /// change's identifiers. An opt-out must never have that effect.
    fn region_would_allow(&self, change: &SubjectChange<'_>, region: Region) -> bool {
        let mut purposes = self
            .registry
            .purposes()
            .filter(|purpose| !purpose.regions.is_empty());
        purposes.any(|purpose| {
            let denied = change.tokens.iter().any(|subject| {
                let key = Key::new(change.namespace_id, subject.token);
                purpose.denies(self.records.region(&key))
            });
            denied && !purpose.denies(Some(region))
        })
    }

    /// Rejects an opt-in whose consent text differs from the current text of any of its purposes.
    fn check_consent_text(&self, text: &str, purposes: &[PurposeId]) -> Result<(), Rejection> {
        let purposes = purposes.iter().filter_map(|id| self.registry.purpose(*id));
        let mut mismatched = purposes
            .filter(|purpose| !purpose.consent_text.is_empty() && purpose.consent_text != text);
        mismatched.next().map_or(Ok(()), |purpose| {
            Err(Rejection::ConsentTextDiffers {
                purpose: purpose.name.to_string(),
                text: purpose.consent_text.clone(),
            })
        })
    }

    pub fn fold_preference(&mut self, event: &Event) -> Result<(), Rejection> {
        let tokens = event.tokens.iter().map(|token| &token.subject);
        let partition = self.namespaces.slot_of(event)?;
        let owner = self.namespaces.owner(partition);
        (self.records).fold(&self.registry, (owner, partition), event, tokens)?;
        if let Some(at) = event.opted_in_at() {
            self.track_opt_in(at);
        }
        // Identifiers that appear in the same request belong to the same person, so link them.
        if self.supports(Feature::LinkedIdentifiers)
            && event.follows.is_none()
            && event.signal != Signal::Unconfirmed
        {
            if event.tokens.len() > 1 {
                let tokens = event.tokens.iter().map(|token| token.subject.clone());
                let tokens: Vec<SubjectToken> = tokens.collect();
                self.link(partition, &tokens);
                if let Some(list) = &event.list {
                    self.add_link_import(partition, &tokens, list.number);
                }
            }
            self.fold_region(event)?;
        }
        Ok(())
    }
}

impl Records {
    /// Updates the records of `tokens` from a preference event. `partition` is the namespace
    /// `owner` or one of its lists.
    pub fn fold<'a>(
        &mut self,
        registry: &Registry,
        (owner, partition): (NamespaceId, NamespaceId),
        event: &Event,
        tokens: impl Iterator<Item = &'a SubjectToken>,
    ) -> Result<(), Rejection> {
        // If the event records an imported row, this is the list that the row belongs to. It is
        // `None` if the event removes an opt-out or copies one from a linked identifier.
        let source_list = event
            .list
            .as_ref()
            .filter(|_| event.kind == EventKind::OptOut && event.follows.is_none());
        let released = event
            .purposes
            .iter()
            .filter(|_| event.kind == EventKind::Released);
        let changes =
            (released.map(|purpose| (purpose, Change::OptOut))).chain(event.iter_changes());
        let mut record_kinds = Vec::new();
        for (purpose, change) in changes {
            let id = registry
                .id(purpose)
                .ok_or_else(|| Rejection::PurposeUnknown {
                    purpose: purpose.to_string(),
                })?;
            record_kinds.push((
                id,
                RecordKind::for_event(event, change),
                event.stated_at(change),
            ));
        }
        let import_time = event
            .expressed_at
            .filter(|_| event.signal == Signal::Import);
        for subject in tokens {
            let key = Key::new(partition, subject.token);
            for (purpose, kind, stated_at) in &record_kinds {
                let own = self.get(&key);
                let expires = event.valid_until.is_some();
                let superseded =
                    kind.opts_in() && own.has_newer_consent(*purpose, event.expressed_at, expires);
                let applies = match source_list {
                    Some(_) => own.is_new_to_list(*purpose, import_time),
                    None => own.accepts(registry, *purpose, *kind, import_time),
                };
                if !superseded && applies {
                    let (id, revision) = (event.id, event.revision);
                    let (mut kind, mut stated_at) = (*kind, *stated_at);
                    let slot = (
                        *purpose,
                        matches!(kind, RecordKind::SignalOptOut | RecordKind::LinkedSignal),
                    );
                    if let Some(before) = own.in_slot(slot).filter(|record| record.opts_out()) {
                        // If this record replaces an opt-out that was made directly for this
                        // identifier, do not mark it as propagated from a linked identifier.
                        // Unlinking removes propagated records, so the direct opt-out would be
                        // lost.
                        kind = match kind {
                            RecordKind::LinkedOptOut if !before.kind().is_linked() => {
                                RecordKind::OptOut
                            }
                            RecordKind::LinkedSignal if !before.kind().is_linked() => {
                                RecordKind::SignalOptOut
                            }
                            kind => kind,
                        };
                        if import_time.is_some() {
                            stated_at = stated_at.max(before.stated_at());
                        }
                    }
                    if let Some(before) = own
                        .at(*purpose)
                        .filter(|record| record.opts_in() && kind.opts_in())
                    {
                        stated_at = stated_at.max(before.stated_at());
                    }
                    let mut record = Record::new(*purpose, kind, id, revision, stated_at);
                    let repeated = own.in_slot(slot).map(Record::repeated_at);
                    if let (RecordKind::OptInUntil, Some(at)) = (kind, event.valid_until) {
                        record.set_extra_time(at);
                    } else if let Some(at) =
                        repeated.filter(|at| record.opts_out() && *at > stated_at)
                    {
                        record.set_extra_time(at);
                    }
                    if let Some(list) = source_list {
                        let owner = Key::new(owner, subject.token);
                        // Track which imports contributed this record, so that those imports can be
                        // undone. If an opt-in has revoked the previous record, do not carry over
                        // the earlier imports. Otherwise, the record would still be attributed to
                        // the earlier imports, and undoing this import would not remove it.
                        let before = own.at(*purpose).filter(|before| {
                            let consent = self.get(&owner).at(*purpose);
                            !before.kind().is_linked()
                                && !consent.is_some_and(|own| own.revokes(before))
                        });
                        record.add_import(before, list.number);
                    } else if let Some(before) = own.at(*purpose).filter(|_| {
                        // This opt-out was copied from a linked identifier, and only updates the
                        // timestamp of an imported record. Keep the range of imports that
                        // contributed to the record, so that undoing those imports still removes
                        // the record.
                        event.list.is_some() && record.kind() == RecordKind::OptOut
                    }) {
                        record.set_extra_time(before.extra_time());
                    }
                    self.put(key, record);
                }
            }
        }
        Ok(())
    }
}
