//! Turns a state from a backup into the state of a new cluster.
//!
//! Anything from the original cluster that could permit processing, such as stamp keys, overrides
//! and pending changes, is invalidated.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use super::State;
use crate::{
    change::Override,
    command::{Body, Proposal, RaiseFeatureLevel},
    event::{Detail, Event, EventKind},
    evidence::WrappedKey,
    feature::FEATURE_LEVEL,
    ids::{EventId, Millis, RequestId},
    member::Restored,
    names::Principal,
    rejection::Rejection,
};

impl State {
    /// Converts this state into that of a new cluster and returns the events that record the
    /// conversion. A new cluster has no older members, so it is raised to the highest feature level
    /// that this binary supports.
    pub fn restore_as(
        &mut self,
        restored: Restored,
        id: EventId,
        now: Millis,
    ) -> Result<Vec<Event>, Rejection> {
        let level = FEATURE_LEVEL;
        let mut events = Vec::new();
        for batch in 0.. {
            let raise = Proposal::internal(Body::RaiseFeatureLevel(RaiseFeatureLevel { level }));
            let raised = self
                .apply(&raise.into_command(now, if batch == 0 { id } else { id.derive(batch) }));
            raised.reply?;
            events.extend(raised.events.into_iter().map(|(event, _)| event));
            if self.feature_level() == level {
                break;
            }
        }
        let event = Event::cluster_wide(
            id.derive(0),
            self.revision + 1,
            Principal::cluster(),
            self.log_time,
            EventKind::Restored,
            Detail::Restored(Box::new(restored)),
        );
        self.fold(&event)?;
        events.push(event);
        Ok(events)
    }

    /// Applies an event from a backup. Also updates the tables that the original command changed as
    /// a side effect, such as import numbers and evidence keys.
    ///
    /// Each evidence key is set to [`WrappedKey::MISSING`] until the restore supplies the real key.
    pub fn fold_from_backup(&mut self, event: &Event) -> Result<(), Rejection> {
        let level_before = self.feature_level();
        self.fold(event)?;
        if let Some(list) = event.list.as_ref().filter(|list| list.number > 0) {
            let partition = self.namespaces.partition_of(event)?;
            self.assign_import_number(partition, Some(list.number));
        }
        self.start_link_backfill(level_before);
        if let (Some(namespace), Some(_)) = (&event.namespace, event.evidence_sha256) {
            self.insert_evidence_key(event, self.namespaces.id(namespace)?, WrappedKey::MISSING);
        }
        if let Detail::ErasedEvidence(erased) = &event.detail {
            for revision in &erased.revisions {
                self.evidence.remove(*revision);
            }
        }
        Ok(())
    }

    /// Fills in the data that is missing from a state rebuilt from events, because events do not
    /// record everything. The data is copied from `later`, a more recent state of the same cluster.
    ///
    /// Set `discard_later` if the restore drops all changes made after this state. In that case,
    /// import progress is not copied, and unfinished imports must start over.
    pub fn complete_from(&mut self, later: &Self, discard_later: bool) {
        for (revision, key) in later.evidence_keys(0) {
            self.replace_evidence_key(revision, key);
        }
        // For each opt-out that the person has repeated, copy the time of the latest repeat. Below
        // feature level 9, that time is stored only in snapshots, not in events.
        let latest = if discard_later { self.log_time } else { Millis::MAX };
        for (key, record) in later.records.repeated() {
            let own = self.records.get(&key).selected(record.selector());
            if own.is_some_and(|own| own.revision() == record.revision())
                && record.repeated_at() <= latest
                && self.namespaces.list_info(key.namespace()).is_none()
            {
                self.records.repeat_selected(&key, record.selector(), record.repeated_at());
            }
        }
        self.gates = later.gates.clone();
        if !discard_later {
            self.imports = later.imports.clone();
        }
        if later.link_backfill.scan_until <= self.revision {
            self.link_backfill = later.link_backfill;
        }
    }

    /// Drops all proposals and ends all overrides.
    pub(super) fn cancel_changes(&mut self, at: Millis) {
        self.pending.clear();
        for ended in mem::take(&mut self.overrides).into_values() {
            self.usage.take_totals(ended.id);
            let revoked_at = ended.revoked_at.or(Some(at));
            Arc::make_mut(&mut self.monitor)
                .override_ended(Override { revoked_at, ..ended }, Vec::new());
        }
    }

    pub fn fold_restored(&mut self, restored: &Restored, at: Millis) -> Result<(), Rejection> {
        let cluster = self.cluster.as_mut();
        cluster.ok_or(Rejection::ClusterNotInitialised)?.id = restored.cluster_id;
        let founder = &restored.founder;
        self.members = BTreeMap::from([(founder.node_id, founder.clone())]);
        // Drop the original cluster's signing keys. Existing signatures can still be verified with
        // the key list that the original cluster published.
        self.stamp_keys.clear();
        self.journal_keys.clear();
        self.cancel_changes(at);
        self.make_imports_permanent();
        self.records.clear_contributions();
        // A restore to a point in time drops some notices, and ends consents.
        self.restart_notice_scan();

        // The original cluster may have accepted opt-outs that are missing from the backup. Treat
        // every existing opt-out as if the person had repeated it at the time of the restore. An
        // opt-in request created before the restore then cannot revoke any of these opt-outs.
        self.repeats_tracked_since = at;
        self.requests.evict_through(RequestId::new(at, [0; 10]));
        self.opaque_keys.evict_through(self.requests.floor());
        Ok(())
    }
}
