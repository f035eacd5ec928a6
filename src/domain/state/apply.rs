//! Command application: validates a command, creates its events and folds them into the state.
//!
//! The result is the same on every node. It must not depend on the local clock or on hash seeds.

use super::requests::CachedReply;
use super::{State, digest};
use crate::{
    command::{Body, Command, PreferenceWrite},
    event::{Detail, Event, EventKind},
    evidence::SealedEvidence,
    feature::Feature,
    ids::EventId,
    outcome::{Applied, CommandOutcome, Reply},
    rejection::Rejection,
};

/// The context for applying one command. The handler for each command is defined in the same module
/// as the data that it modifies.
pub struct Apply<'a> {
    pub state: &'a mut State,
    pub command: &'a Command,
    /// The events created so far, each with its encrypted evidence, if any.
    pub events: Vec<(Event, Option<SealedEvidence>)>,
}

impl State {
    /// Applies the next committed command.
    ///
    /// A rejected command has only two effects: it advances the state's clock, and it ends any
    /// overrides, imports and cached replies that have expired by that time.
    pub fn apply(&mut self, command: &Command) -> Applied {
        self.observe_clock(command.received_at);
        let personal = self.without_groups(command);
        let command = personal.as_ref().unwrap_or(command);
        let mut apply = Apply { state: self, command, events: Vec::with_capacity(1) };
        apply.end_overrides();
        apply.end_idle_imports();
        let reply = apply.apply_once();
        let reply = apply.record_repeats().and(reply);
        apply.state.shrink_requests();
        Applied { reply, events: apply.events }
    }
}

impl Apply<'_> {
    /// Applies the command idempotently. A retry receives the original reply, even if the state has
    /// changed since, unless its token settings are outdated. Rejections are not cached.
    fn apply_once(&mut self) -> Reply {
        let command = self.command;
        command.body.validate()?;
        if self.state.cluster.is_none() && !matches!(command.body, Body::Create(_)) {
            return Err(Rejection::ClusterNotInitialised);
        }
        if let Some(digest) = command.settings_digest
            && let Some(namespace) = command.body.subject_namespace()
            && self.state.token_settings(namespace).digest() != digest
        {
            return Err(Rejection::SettingsChanged);
        }
        let Some((id, digest)) = digest::of(command) else {
            return self.execute();
        };
        let key = command.body.opaque_key();
        let original_id = key.and_then(|key| self.state.opaque_keys.request(key));
        let id = original_id.unwrap_or(id);
        let may_grow = self.state.supports(Feature::GrowingIdempotency);
        let cached = self.state.requests.lookup(id, &digest, self.state.log_time, may_grow);
        let opts_out = self.state.has_opt_outs(&command.body);
        let retried = cached.is_some();
        let reply = match cached {
            None => self.execute(),
            Some(Ok(cached)) if opts_out => self.handle_retry(cached),
            // Apply the opt-outs even if the request ID was rejected. An invalid or reused ID must
            // never block an opt-out.
            Some(Err(rejection)) if opts_out => match command.body.preference_write() {
                Some(PreferenceWrite::Set(set)) => self.apply_opt_outs_only(set, rejection),
                Some(
                    PreferenceWrite::Signal(_)
                    | PreferenceWrite::Import(_)
                    | PreferenceWrite::Append(_),
                )
                | None => self.execute(),
            },
            Some(cached) => cached,
        };
        if !retried
            && let Ok(outcome) = &reply
            && !matches!(outcome, CommandOutcome::OptOuts { .. })
        {
            let entry = CachedReply::new(digest, outcome);
            self.state.cache_reply(id, key, entry);
        }
        if retried || !reply.as_ref().is_ok_and(changed_subject) {
            self.track_no_op(&reply, &digest);
        } else if let (Ok(CommandOutcome::OptOuts { .. }), Body::SetPreference(set)) =
            (&reply, &command.body)
            && set.evidence.is_some()
        {
            self.state.note_stray_evidence(&reply);
        }
        reply
    }

    /// Applies the command under the rules of the cluster's feature level.
    fn execute(&mut self) -> Reply {
        if self.state.supports(Feature::Inheritance) {
            self.dispatch()
        } else {
            self.legacy_dispatch()
        }
    }

    pub(super) fn dispatch(&mut self) -> Reply {
        match &self.command.body {
            Body::Create(create) => self.create(create),
            Body::SetPreference(set) => self.set_preference(set),
            Body::ReportSignal(report) => self.report_signal(report),
            Body::ImportChunk(chunk) => self.import(chunk),
            Body::AppendRows(append) => self.append_rows(append),
            Body::PutPurpose(put) => self.put_purpose(put),
            Body::AddNamespace(add) => self.add_namespace(add),
            Body::ConfigureNamespace(configure) => self.configure_namespace(configure),
            Body::SetSchemaFloor(set) => self.set_schema_floor(set),
            Body::ConfigureAnomalies(configure) => self.configure_anomalies(configure),
            Body::Propose(propose) => self.propose(propose),
            Body::Approve(approve) => self.approve(approve),
            Body::Withdraw(withdraw) => self.withdraw(withdraw),
            Body::StampKey(new) => self.replace_stamp_key(*new),
            Body::JournalKey(new) => self.replace_journal_key(*new),
            Body::EraseEvidence(erase) => self.erase_evidence(erase),
            Body::ErasePerson(erase) => self.erase_person(erase),
            Body::RestateOptOuts(restate) => self.restate_opt_outs(restate),
            Body::ResetTime(reset) => self.reset_time(*reset),
            Body::RemoveEvents(removal) => self.remove_events(removal),
            Body::ReadEvidence(read) => self.read_evidence(read),
            Body::ExportEvidenceKeys(_) => self.record_key_export(),
            Body::RewrapEvidence(rewrap) => Ok(self.rewrap_evidence(rewrap)),
            Body::RotateWrappingKey(rotate) => Ok(self.rotate_wrapping_key(rotate)),
            Body::RecordMembership(record) => self.record_membership(record),
            Body::ReportUsage(report) => Ok(self.report_usage(report)),
            Body::ReportViolations(report) => self.report_violations(report),
            Body::RaiseFeatureLevel(raise) => self.raise_feature_level(*raise),
            Body::LinkIdentifiers(link) => self.link_identifiers(link),
            Body::BackfillLinks(batch) if batch.spread_until > 0 => {
                self.spread_earlier_opt_outs(batch)
            }
            Body::BackfillLinks(backfill) => self.backfill_links(backfill),
            Body::BackfillTypes(backfill) => Ok(self.backfill_types(backfill)),
            Body::DatePurposes(date) => self.date_purposes(date),
            Body::RemovePurpose(remove) => self.remove_purpose(remove),
            Body::RemoveNamespace(remove) => self.remove_namespace(remove),
            Body::RenamePurpose(rename) => self.rename_purpose(rename),
            Body::ChangeGates(change) => self.change_gates(change),
            Body::CleanUpUndone(cleanup) => self.clean_up_undone(cleanup),
        }
    }

    /// Builds the next event as a cluster-wide event, with no namespace or subject.
    pub fn event(&self, kind: EventKind, detail: Detail) -> Event {
        Event::cluster_wide(
            self.command.event_id,
            self.state.revision + 1,
            self.command.principal.clone(),
            self.state.log_time,
            kind,
            detail,
        )
    }

    /// Folds an event into the state and queues it for the journal.
    pub fn record(&mut self, event: Event) -> Result<EventId, Rejection> {
        self.state.fold(&event)?;
        let id = event.id;
        let tokens: Vec<_> = event.tokens.iter().map(|token| token.subject.clone()).collect();
        let event =
            if tokens.is_empty() { event } else { self.state.with_decisions(event, &tokens) };
        self.events.push((event, None));
        Ok(id)
    }

    /// Records a registry or configuration event, if one is given, and returns the corresponding
    /// reply.
    pub fn record_and_reply(&mut self, event: Option<Event>) -> Reply {
        let event_id = event.map(|event| self.record(event)).transpose()?;
        Ok(CommandOutcome::Registry {
            event_id,
            revision: self.state.revision,
            changed: event_id.is_some(),
            purpose: None,
        })
    }

    pub fn done(&self) -> CommandOutcome {
        CommandOutcome::Done { revision: self.state.revision }
    }
}

fn changed_subject(outcome: &CommandOutcome) -> bool {
    match outcome {
        CommandOutcome::Preference(recorded)
        | CommandOutcome::OptOuts { recorded, .. }
        | CommandOutcome::Signal { recorded, .. } => recorded.changed,
        _ => false,
    }
}
