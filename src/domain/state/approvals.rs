//! Two-person approval of changes, and the automatic expiry of overrides.

use std::sync::Arc;

use refrain_proto::persisted::{self, PendingChange, RuleSection};

use super::State;
use super::apply::Apply;
use super::fold::inconsistent;
use super::hash::{RowTag, Sum};
use super::registry::SettingsEffect;
use super::snapshot::{append, rule_sections};
use crate::{
    change::{
        Approve, Basis, ChangeKind, Credential, NamespaceSettings, Override, OverrideTerms, Parent,
        Pending, Propose, ProposedChange, SchemaFloor, Withdraw,
    },
    encoding::{DecodeError, Stored},
    event::{Detail, Event, EventKind},
    feature::Feature,
    ids::{EventId, Millis},
    limits,
    names::{Namespace, Principal, PurposeName, ServiceName},
    outcome::Reply,
    purpose::Purpose,
    rejection::Rejection,
};

impl Apply<'_> {
    pub fn propose(&mut self, propose: &Propose) -> Reply {
        let state = &*self.state;
        state.check_proposed(&propose.change)?;
        match &propose.change {
            ProposedChange::Override(terms) => {
                self.check_expiry(terms, propose.max_minutes)?;
                state.check_override(terms, propose.request_id.timestamp())?;
            }
            ProposedChange::Purpose(_)
            | ProposedChange::SchemaFloor(_)
            | ProposedChange::Settings(_)
            | ProposedChange::Unlink(_)
            | ProposedChange::UndoImport(_) => {}
        }
        if state.pending_changes(state.log_time).count() >= limits::MAX_PENDING_CHANGES {
            return Err(Rejection::TooManyChanges {
                what: "proposed changes",
                limit: limits::MAX_PENDING_CHANGES,
            });
        }
        let (namespace, purposes) = scope_of(&propose.change);
        let basis = propose.credential.map(|credential| Basis {
            credential,
            max_minutes: propose.max_minutes,
            previous: state.current_value(&propose.change).map(Box::new),
            reason: propose.reason.clone(),
            people: state.people_in(&propose.change),
        });
        let detail = Detail::Proposed(Box::new(propose.change.clone()));
        self.record_and_reply(Some(Event {
            namespace,
            purposes,
            change_id: Some(self.command.event_id),
            basis,
            ..self.event(EventKind::ChangeProposed, detail)
        }))
    }

    pub fn approve(&mut self, approve: &Approve) -> Reply {
        let state = &*self.state;
        let pending = state.pending_change(approve.change_id, approve.kind)?;
        let approver = &self.command.principal;
        let needs_no_approver = state.supports(Feature::SoleOperator)
            && pending.change.is_open_to_sole_operator()
            && pending.proposed_by.is_sole_operator()
            && approver.is_sole_operator();
        if !needs_no_approver && !are_distinct_principals(pending, approver, approve.credential) {
            return Err(Rejection::SecondPrincipalRequired);
        }
        // Reject the approval if the configuration has changed since the proposal. The approver
        // reviewed the change against the old configuration.
        let current = state.current_value(&pending.change);
        let is_outdated = |basis: &Basis| basis.previous.as_deref() != current.as_ref();
        if pending.basis.as_ref().is_some_and(is_outdated) {
            return Err(Rejection::ChangeOutdated);
        }
        state.check_proposed(&pending.change)?;
        // There is no separate approval event. Emit the normal event for the change, and record the
        // proposer in it.
        let event = Event {
            change_id: Some(pending.id),
            proposed_by: Some(pending.proposed_by.clone()),
            ..self.approved_event(approve, pending)?
        };
        match pending.change.clone() {
            ProposedChange::Unlink(unlink) => self.unlink(&unlink, event),
            ProposedChange::Settings(settings) => self.apply_approved_settings(&settings, event),
            ProposedChange::Purpose(put) => {
                let followers = state.plan_purpose(&put)?.map_or_default(|plan| plan.followers);
                self.record_purpose(event, followers)
            }
            ProposedChange::Override(_)
            | ProposedChange::SchemaFloor(_)
            | ProposedChange::UndoImport(_) => self.record_and_reply(Some(event)),
        }
    }

    fn approved_event(&self, approve: &Approve, pending: &Pending) -> Result<Event, Rejection> {
        let state = &*self.state;
        Ok(match &pending.change {
            ProposedChange::Purpose(put) => {
                let plan = state.plan_purpose(put)?;
                self.purpose_event(plan.ok_or(Rejection::ChangeWidensNothing)?.purpose)
            }
            ProposedChange::SchemaFloor(floor) => self.floor_event(floor.clone()),
            ProposedChange::Settings(settings) => self.settings_event(settings.clone()),
            ProposedChange::Unlink(unlink) => self.unlinked_event(unlink),
            ProposedChange::UndoImport(undo) => Event {
                namespace: Some(undo.namespace.clone()),
                list: Some(state.import_to_undo(undo)?),
                ..self.event(EventKind::ImportUndone, Detail::None)
            },
            ProposedChange::Override(terms) => {
                let proposed = pending.basis.as_ref().map(|basis| basis.max_minutes);
                let both = approve.max_minutes.into_iter().chain(proposed);
                let minutes = both.min().unwrap_or(limits::MAX_OVERRIDE_MINUTES);
                self.check_expiry(terms, minutes)?;
                state.check_override(terms, pending.proposed_at)?;
                if state.overrides.len() >= limits::MAX_OVERRIDES {
                    return Err(Rejection::TooManyChanges {
                        what: "overrides",
                        limit: limits::MAX_OVERRIDES,
                    });
                }
                Event {
                    namespace: Some(terms.namespace.clone()),
                    purposes: terms.purposes.clone(),
                    ..self.event(EventKind::OverrideBegan, self.approved_detail(terms))
                }
            }
        })
    }

    /// Returns the event detail for an approved override. From feature level 7 onward, the detail
    /// includes the override's terms.
    fn approved_detail(&self, terms: &OverrideTerms) -> Detail {
        if !self.state.supports(Feature::DetailedEvents) {
            return Detail::None;
        }
        let mut terms = terms.clone();
        // Only the proposal has the reason, because this event outlasts an erasure.
        if terms.subject.is_some() && self.state.supports(Feature::ErasedReasons) {
            terms.reason.clear();
        }
        Detail::Proposed(Box::new(ProposedChange::Override(terms)))
    }

    /// Withdraws a pending change or revokes an override. Neither permits more processing, so no
    /// second approver is needed.
    pub fn withdraw(&mut self, withdraw: &Withdraw) -> Reply {
        let id = withdraw.change_id;
        let approved = self.state.overrides.get(&id);
        let (kind, (namespace, purposes)) = match approved {
            Some(approved) if withdraw.kind == ChangeKind::Override => {
                if !approved.is_active(self.state.log_time) {
                    // The override has already ended, and its final event will be recorded
                    // automatically.
                    return self.record_and_reply(None);
                }
                let terms = &approved.terms;
                let scope_of = (Some(terms.namespace.clone()), terms.purposes.clone());
                (EventKind::OverrideRevoked, scope_of)
            }
            _ => {
                let pending = self.state.pending_change(id, withdraw.kind)?;
                (EventKind::ChangeWithdrawn, scope_of(&pending.change))
            }
        };
        self.record_and_reply(Some(Event {
            namespace,
            purposes,
            change_id: Some(id),
            ..self.event(kind, Detail::None)
        }))
    }

    /// Records an `OverrideEnded` event for each expired or revoked override. The event is delayed
    /// by a grace period, so that all nodes can first report how often the override was used.
    pub fn end_overrides(&mut self) {
        let reported_by =
            |expired: Millis| expired.0.saturating_add(limits::OVERRIDE_REPORT_GRACE_MS);
        let now = self.state.log_time.0;
        let expired: Vec<Override> = self
            .state
            .overrides
            .values()
            .filter(|entry| reported_by(entry.ends_at()) <= now)
            .cloned()
            .collect();
        // Derive the event IDs from ordinals that count down from `u64::MAX`. Import rows use low
        // ordinals, so the IDs cannot collide.
        for (ordinal, ended) in (0..=u64::MAX).rev().zip(expired) {
            let totals = self.state.usage.take_totals(ended.id);
            let event = Event {
                id: self.command.event_id.derive(ordinal),
                namespace: Some(ended.terms.namespace),
                purposes: ended.terms.purposes,
                principal: Principal::cluster(),
                change_id: Some(ended.id),
                ..self.event(EventKind::OverrideEnded, Detail::Lifted(totals))
            };
            // Cannot fail: the override exists and the event has the next revision.
            let _ = self.record(event);
        }
    }

    /// Checks that an override expires in the future and within the maximum duration.
    ///
    /// The duration is measured from the log time (the latest timestamp of any command) or the
    /// leader's clock, whichever is earlier. Log time alone is not enough. If a clock jumps ahead
    /// and is then corrected, log time stalls until real time catches up. A short override would
    /// then stay in effect for that entire period.
    fn check_expiry(&self, terms: &OverrideTerms, max_minutes: u32) -> Result<(), Rejection> {
        let minutes = max_minutes.min(limits::MAX_OVERRIDE_MINUTES);
        let now = self.state.log_time.min(self.command.received_at);
        let latest = now.0.saturating_add(u64::from(minutes) * 60_000);
        if terms.expires_at > self.state.log_time && terms.expires_at.0 <= latest {
            Ok(())
        } else {
            Err(Rejection::OverrideExpiryInvalid { minutes })
        }
    }
}

impl State {
    /// Returns the unexpired changes that await a second approver, in proposal order.
    pub fn pending_changes(&self, at: Millis) -> impl Iterator<Item = &Pending> {
        let at = self.evaluation_time(at);
        self.pending.values().filter(move |pending| !pending.has_expired(at))
    }

    /// Returns the approved overrides that have no `OverrideEnded` event yet, in proposal order.
    pub fn overrides(&self) -> impl Iterator<Item = &Override> {
        self.overrides.values()
    }

    fn pending_change(&self, id: EventId, kind: ChangeKind) -> Result<&Pending, Rejection> {
        self.pending
            .get(&id)
            .filter(|pending| !pending.has_expired(self.log_time) && pending.change.kind() == kind)
            .ok_or(Rejection::ChangeUnknown)
    }

    /// Returns whether `principal` needs a second one for a change that it can request directly.
    pub fn needs_approval(
        &self,
        change: &ProposedChange,
        principal: &Principal,
    ) -> Result<bool, Rejection> {
        if let ProposedChange::Purpose(put) = change {
            return Ok(self.plan_purpose(put)?.is_some_and(|plan| plan.needs_approval(principal)));
        }
        self.widens(change)
    }

    /// Validates a change against the state. Runs when the change is proposed and again when it is
    /// approved.
    fn check_proposed(&self, change: &ProposedChange) -> Result<(), Rejection> {
        if self.widens(change)? { Ok(()) } else { Err(Rejection::ChangeWidensNothing) }
    }

    /// Returns whether a change can turn a DENY into an ALLOW.
    pub fn widens(&self, change: &ProposedChange) -> Result<bool, Rejection> {
        Ok(match change {
            ProposedChange::Purpose(put) => self
                .plan_purpose(put)?
                .is_some_and(|plan| plan.widens || plan.revives_consents || plan.sets_usual_type),
            ProposedChange::SchemaFloor(floor) => floor.version < self.plan_floor(floor)?,
            ProposedChange::Settings(settings) => {
                self.plan_settings(settings)? == SettingsEffect::Widening
            }
            ProposedChange::Unlink(unlink) if self.has_effect(unlink)? => true,
            ProposedChange::UndoImport(undo) => {
                self.import_to_undo(undo)?;
                true
            }
            ProposedChange::Unlink(_) => {
                return Err(Rejection::LinkInvalid {
                    why: "none of the given identifiers is currently linked",
                });
            }
            ProposedChange::Override(terms) => {
                self.namespaces.id(&terms.namespace)?;
                self.preferable(&terms.purposes)?;
                true
            }
        })
    }

    /// Returns the current configuration that a change would replace, or `None` if it replaces
    /// nothing. Overrides, unlinks and import undos always return `None`.
    fn current_value(&self, change: &ProposedChange) -> Option<ProposedChange> {
        Some(match change {
            ProposedChange::Override(_)
            | ProposedChange::Unlink(_)
            | ProposedChange::UndoImport(_) => return None,
            ProposedChange::Purpose(put) => {
                let current = self.registry.get(&put.name)?.clone();
                ProposedChange::Purpose(Purpose {
                    // This value is computed again at approval time, to detect changes made since
                    // the proposal. Use fixed values for the name and history fields, so that they
                    // do not affect that comparison.
                    name: put.name.clone(),
                    former_names: Vec::new(),
                    since: 0,
                    since_at: Millis(0),
                    description: current.description,
                    default_deny: current.default_deny,
                    essential: current.essential,
                    schema_version: current.schema_version,
                    also_denied_by: current.also_denied_by,
                    removed: current.removed,
                    regions: current.regions,
                    consent_text: current.consent_text,
                    consent_since: current.consent_since,
                    earlier_texts: Vec::new(),
                    deciding_type: current.deciding_type,
                    origin: current.origin,
                })
            }
            ProposedChange::SchemaFloor(floor) => {
                let purpose = floor.purpose.clone();
                let version = self.floors.at(self.floor_key(purpose.as_ref()).ok()?);
                ProposedChange::SchemaFloor(SchemaFloor { purpose, version })
            }
            ProposedChange::Settings(settings) => {
                let id = self.namespaces.id(&settings.namespace).ok()?;
                let current = self.namespace_settings(&settings.namespace).ok()?;
                // Include only the settings that the proposal changes, so that unrelated updates do
                // not invalidate it.
                ProposedChange::Settings(NamespaceSettings {
                    gpc_purposes: if settings.gpc_purposes.is_empty() {
                        Vec::new()
                    } else {
                        self.names(&self.signal_settings(id))
                    },
                    linked_types: if settings.linked_types.is_empty() {
                        Vec::new()
                    } else {
                        current.linked_types
                    },
                    ask_again_after_days: settings
                        .ask_again_after_days
                        .and(current.ask_again_after_days),
                    parent: settings
                        .parent
                        .as_ref()
                        .map(|_| current.parent.unwrap_or(Parent(None))),
                    phone_country: settings.phone_country.and(current.phone_country),
                    types: crate::TypeSettings {
                        declared: settings.types.declared.as_ref().and(current.types.declared),
                        aliases: settings.types.aliases.as_ref().and(current.types.aliases),
                        groups: settings.types.groups.as_ref().and(current.types.groups),
                    },
                    family_purposes: crate::FamilyPurposes(
                        settings.family_purposes.0.as_ref().and(current.family_purposes.0),
                    ),
                    devices_inherit: settings.devices_inherit.and(current.devices_inherit),
                    namespace: current.namespace,
                })
            }
        })
    }

    pub fn fold_proposed(&mut self, event: &Event, change: &ProposedChange) {
        let pending = Pending {
            id: event.id,
            change: change.clone(),
            proposed_by: event.principal.clone(),
            proposed_at: event.received_at,
            basis: event.basis.clone(),
        };
        self.pending.retain(|_, pending| !pending.has_expired(event.received_at));
        self.pending.insert(event.id, pending);
    }

    pub fn fold_override_began(&mut self, event: &Event) -> Result<(), Rejection> {
        let pending = event.change_id.and_then(|id| self.pending.get(&id));
        let Some(Pending {
            id,
            change: ProposedChange::Override(terms),
            proposed_by,
            proposed_at,
            basis: _,
        }) = pending
        else {
            return inconsistent("the approved override has no matching proposal");
        };
        let current = |name| self.registry.get(name).map_or(name, |purpose| &purpose.name).clone();
        let approved = Override {
            id: *id,
            terms: OverrideTerms {
                purposes: terms.purposes.iter().map(current).collect(),
                ..terms.clone()
            },
            proposed_by: proposed_by.clone(),
            proposed_at: *proposed_at,
            approved_by: event.principal.clone(),
            since: event.revision,
            revoked_at: None,
        };
        Arc::make_mut(&mut self.monitor).override_began(approved.id, event.received_at);
        self.overrides.insert(approved.id, approved);
        Ok(())
    }

    pub fn fold_override_revoked(&mut self, event: &Event) -> Result<(), Rejection> {
        let approved = event.change_id.and_then(|id| self.overrides.get_mut(&id));
        let Some(approved) = approved else {
            return inconsistent("the override to revoke does not exist");
        };
        approved.revoked_at = Some(event.received_at);
        Ok(())
    }

    pub fn fold_override_ended(
        &mut self,
        event: &Event,
        totals: &[(ServiceName, u64)],
    ) -> Result<(), Rejection> {
        let ended = event.change_id.and_then(|id| self.overrides.remove(&id));
        let Some(ended) = ended else {
            return inconsistent(
                "the event marks the end of an override, but that override does \
                not exist",
            );
        };
        let totals = if self.supports(Feature::DetailedEvents) { totals } else { &[] };
        Arc::make_mut(&mut self.monitor).override_ended(ended, totals.to_vec());
        Ok(())
    }

    pub fn hash_changes(&self, sum: &mut Sum) {
        for pending in self.pending.values() {
            sum.add_stored::<PendingChange>(RowTag::Pending, pending);
        }
        for approved in self.overrides.values() {
            sum.add_stored::<persisted::Override>(RowTag::Override, approved);
        }
    }

    pub fn change_sections(&self) -> impl Iterator<Item = RuleSection> + '_ {
        let pending = self.pending.values().map(Stored::store);
        let pending = rule_sections(pending, |section| &mut section.pending);
        let overrides = self.overrides.values().map(Stored::store);
        pending.chain(rule_sections(overrides, |section| &mut section.overrides))
    }

    pub fn restore_changes(
        &mut self,
        pending_rows: Vec<PendingChange>,
        override_rows: Vec<persisted::Override>,
    ) -> Result<(), DecodeError> {
        for row in pending_rows {
            let row = Pending::load(&row)?;
            append(&mut self.pending, row.id, row)?;
        }
        for row in override_rows {
            let row = Override::load(&row)?;
            append(&mut self.overrides, row.id, row)?;
        }
        Ok(())
    }
}

/// Returns the namespace and purposes that a proposed change affects, for use in its events.
pub fn scope_of(change: &ProposedChange) -> (Option<Namespace>, Vec<PurposeName>) {
    match change {
        ProposedChange::Override(terms) => (Some(terms.namespace.clone()), terms.purposes.clone()),
        ProposedChange::Purpose(purpose) => (None, vec![purpose.name.clone()]),
        ProposedChange::SchemaFloor(floor) => (None, floor.purpose.iter().cloned().collect()),
        ProposedChange::Settings(settings) => {
            let purposes = [&settings.gpc_purposes, settings.family_purposes.names()].concat();
            (Some(settings.namespace.clone()), purposes)
        }
        ProposedChange::Unlink(unlink) => (Some(unlink.namespace.clone()), Vec::new()),
        ProposedChange::UndoImport(undo) => (Some(undo.namespace.clone()), Vec::new()),
    }
}

/// Returns whether the approver and the proposer are different principals. They must have different
/// names and different credentials. Reserved names such as `anonymous` are never accepted, because
/// they do not identify a specific caller.
fn are_distinct_principals(
    pending: &Pending,
    principal: &Principal,
    credential: Option<Credential>,
) -> bool {
    let proposer = pending.basis.as_ref().map(|basis| basis.credential);
    let same = pending.proposed_by == *principal
        || proposer.is_some_and(|proposer| credential == Some(proposer));
    !same && !pending.proposed_by.is_reserved() && !principal.is_reserved()
}
