//! Folds events into the state. Used both when applying commands and when rebuilding a state from
//! the journal.

use super::{State, push_bounded};
use crate::{
    event::{Detail, Event, EventKind},
    feature::Feature,
    limits,
    rejection::Rejection,
};

impl State {
    /// Applies the next event to the state. The request was validated when the event was created,
    /// so this method checks only that the event is consistent with the state.
    ///
    /// # Errors
    ///
    /// Fails if the event is inconsistent with the state, and leaves the state unchanged. The error
    /// is `STATE_INCONSISTENT`, unless the event refers to an unregistered name, in which case it
    /// is the usual rejection for that name.
    pub fn fold(&mut self, event: &Event) -> Result<(), Rejection> {
        if event.revision != self.revision + 1 {
            return inconsistent("the event's revision is not the current revision plus one");
        }
        if matches!(event.kind, EventKind::OptOut | EventKind::Repeated) && event.list.is_some() {
            self.ensure_partition_of(event)?;
        }
        if self.supports(Feature::Inheritance) {
            self.fold_detail(event)?;
            self.fold_pointers(event);
        } else {
            self.legacy_fold_detail(event)?;
        }
        self.advance(event);
        Ok(())
    }

    /// Applies the effects that depend on the kind of event.
    pub(super) fn fold_detail(&mut self, event: &Event) -> Result<(), Rejection> {
        let at = event.received_at;
        let namespace = event.namespace.as_ref();
        match (event.kind, &event.detail) {
            (EventKind::OptOut | EventKind::OptIn | EventKind::Released, Detail::None)
            | (EventKind::Preferences, Detail::OptedIn(_)) => self.fold_preference(event)?,
            (EventKind::OptOut, Detail::Erasure(erasure)) => self.fold_erasure(event, erasure)?,
            (EventKind::EventsRemoved, Detail::Removal(removal)) => {
                self.fold_removal(event, removal)?;
            }
            (EventKind::Repeated, Detail::None) if event.derivation.is_some() => {
                self.fold_preference(event)?;
            }
            (EventKind::Repeated, Detail::None) => self.fold_repeated(event)?,
            (EventKind::TimeReset, Detail::None) => self.fold_time_reset(event),
            (EventKind::Region, Detail::None) => self.fold_region_alone(event)?,
            (EventKind::Linked, Detail::Linked(persons)) => self.fold_linked(event, persons)?,
            (EventKind::Unlinked, Detail::Unlinked(tokens)) => self.fold_unlinked(event, tokens)?,
            (EventKind::ImportUndone, Detail::None) => self.fold_undone(event)?,
            (EventKind::Created, Detail::Created(create)) => self.fold_created(create)?,
            (EventKind::Purpose, Detail::Purpose(purpose)) => self.fold_purpose(purpose)?,
            (EventKind::Namespace, Detail::None) => self.fold_namespace(namespace)?,
            (EventKind::NamespaceRemoved, Detail::None) => self.fold_removed(namespace)?,
            (EventKind::Restored, Detail::Restored(restored)) => {
                self.fold_restored(restored, at)?;
            }
            (EventKind::FeatureLevel, Detail::FeatureLevel(level)) => {
                self.fold_feature_level(*level)?;
                self.track_opt_in(at);
                self.track_opt_out(at);
            }
            (EventKind::NamespaceSettings, Detail::Settings(gpc)) => {
                self.fold_settings(namespace, gpc)?;
            }
            (EventKind::NamespaceSettings, Detail::Configured(settings)) => {
                self.fold_configured(settings)?;
            }
            (EventKind::SchemaFloor, Detail::SchemaFloor(floor)) => self.fold_floor(floor, at)?,
            (EventKind::ChangeProposed, Detail::Proposed(change)) => {
                self.fold_proposed(event, change);
            }
            (EventKind::OverrideBegan, Detail::None | Detail::Proposed(_)) => {
                self.fold_override_began(event)?;
            }
            (EventKind::OverrideRevoked, Detail::None) => self.fold_override_revoked(event)?,
            (EventKind::OverrideEnded, Detail::Lifted(lifted)) => {
                self.fold_override_ended(event, lifted)?;
            }
            (EventKind::StampKey, Detail::StampKey(new)) => self.fold_stamp_key(*new, at),
            (EventKind::JournalKey, Detail::JournalKey(new)) => {
                self.fold_journal_key(*new, event.revision);
            }
            (EventKind::Membership, Detail::Membership(record)) => self.fold_membership(record)?,
            (EventKind::Violation, Detail::Violations(violations)) => {
                self.fold_violation(event, violations)?;
            }
            (EventKind::Anomaly, Detail::Anomaly(anomaly)) => self.fold_anomaly(event, anomaly),
            (EventKind::AnomalySettings, Detail::AnomalySettings(settings)) => {
                self.anomaly_settings = Some(*settings);
            }
            // These events need no handling here. A withdrawn change is removed from `pending`
            // below. Erased evidence keys are removed by the erase command itself, because the key
            // table is not derived from events.
            (EventKind::ChangeWithdrawn | EventKind::EvidenceKeysExported, Detail::None)
            | (EventKind::EvidenceErased, Detail::ErasedEvidence(_))
            | (EventKind::EvidenceRead, Detail::EvidenceRead(_)) => {}
            _ => return inconsistent("the event's `detail` field does not match its `kind`"),
        }
        Ok(())
    }

    /// Applies the effects that all kinds of events have.
    fn advance(&mut self, event: &Event) {
        if event.kind != EventKind::ChangeProposed
            && let Some(change) = event.change_id
        {
            // The change was approved or withdrawn, so it is no longer pending.
            self.pending.remove(&change);
        }
        if self.supports(Feature::IdentifierTypes) {
            self.fold_types(event);
        }
        self.revision = event.revision;
        self.log_time = self.log_time.max(event.received_at);
        if self.revision.is_multiple_of(limits::HASH_POINT_INTERVAL) {
            let point = (self.revision, self.hash());
            push_bounded(&mut self.hash_points, point, limits::HASH_POINTS);
        }
    }
}

pub fn inconsistent<T>(detail: &'static str) -> Result<T, Rejection> {
    Err(Rejection::StateInconsistent { what: detail })
}
