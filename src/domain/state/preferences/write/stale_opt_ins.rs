//! Rejects stale opt-ins and overrides.
//!
//! A request can be delayed for any length of time. It must not revoke an opt-out that was made in
//! the meantime, because the sender could not have known about that opt-out.

use std::iter;

use super::change::SubjectChange;
use crate::state::State;
use crate::state::preferences::legacy::copies::merge::RecordView;
use crate::state::preferences::store::{record::Statement, records::SubjectRecords};
use crate::{
    change::OverrideTerms,
    command::{SetPreference, Signal},
    feature::Feature,
    ids::Millis,
    limits,
    registry::PurposeId,
    rejection::Rejection,
    token::SubjectToken,
};

/// The part of a subject's history that the sender of a request could have seen.
#[derive(Clone, Copy)]
struct SeenHistory {
    /// The sender is assumed to have seen every preference that was stated before this time.
    before: Millis,
    /// Whether the sender has also seen all of the subject's events, regardless of their
    /// timestamps.
    all_events: bool,
}

impl State {
    /// Rejects an opt-in if it would revoke an opt-out that the sender could not have seen. All of
    /// the request's tokens are checked.
    ///
    /// If the request sets `if_last_revision` but not `expressed_at`, the sender has seen all of
    /// the subject's events, so event timestamps are ignored. However, repeating an opt-out does
    /// not always create an event, so the opt-in is always checked against the time of the last
    /// repeat. `latest` limits the date of the opt-in.
    pub(crate) fn check_opt_in(
        &self,
        set: &SetPreference,
        opt_in: &[PurposeId],
        latest: Option<Millis>,
    ) -> Result<(), Rejection> {
        // Use `expressed_at`, if set, instead of the time of the request. An opt-in may be
        // submitted long after the person gave consent. It must not revoke opt-outs made in the
        // meantime, even if the caller has seen those opt-outs.
        let expressed_at =
            if self.supports(Feature::StatedTimes) { set.expressed_at } else { None };
        if expressed_at.is_some_and(|at| {
            at.0 > self.log_time.0.saturating_add(limits::MAX_REQUEST_ID_AHEAD_MS)
        }) {
            return Err(Rejection::ExpressedAtInvalid);
        }
        let seen = SeenHistory {
            before: expressed_at
                .unwrap_or(set.request_id.timestamp())
                .min(latest.unwrap_or(Millis(u64::MAX))),
            all_events: expressed_at.or(latest).is_none() && set.if_last_revision.is_some(),
        };
        let undated = set.signal == Signal::Operator || set.opaque_key.is_some();
        let needs_expressed_at =
            self.supports(Feature::StatedTimes) && expressed_at.is_none() && undated;
        let namespace = self.namespaces.id(&set.namespace)?;
        for subject in &set.tokens {
            let token = std::slice::from_ref(subject);
            let merged = self.merge_records(namespace, token);
            let view = self.identifier_view(namespace, token, &merged, self.log_time);
            // An opt-in also revokes opt-outs that deny the purpose through `also_denied_by`.
            let others = |id: &PurposeId| self.registry.also_denied_by(*id).to_vec();
            let revoked = opt_in.iter().flat_map(|id| iter::once(*id).chain(others(id)));
            for purpose in revoked {
                self.check_seen(view, purpose, seen)?;
                let mut has_opt_out = false;
                view.for_each_denying_record(&self.registry, purpose, |record| {
                    has_opt_out |= record.opts_out();
                });
                if has_opt_out && needs_expressed_at {
                    return Err(Rejection::ExpressedAtRequired);
                }
            }
        }
        Ok(())
    }

    /// Rejects a single-subject override that would suspend an opt-out made at or after
    /// `requested_at`.
    pub fn check_override(
        &self,
        terms: &OverrideTerms,
        requested_at: Millis,
    ) -> Result<(), Rejection> {
        let Some(subject) = &terms.subject else {
            return Ok(());
        };
        let seen = SeenHistory { before: requested_at, all_events: false };
        let namespace = self.namespaces.id(&terms.namespace)?;
        let token = std::slice::from_ref(subject);
        let merged = self.merge_records(namespace, token);
        let view = self.identifier_view(namespace, token, &merged, self.log_time);
        let listed = if self.supports(Feature::Inheritance) {
            view.listed
        } else {
            SubjectRecords::default()
        };
        for name in &terms.purposes {
            let covered = self.purpose_id(name)?;
            let recorded = view.own.iter().chain(view.inherited.iter()).chain(listed.iter());
            let descendants = recorded
                .map(Statement::purpose)
                .filter(|purpose| self.registry.is_descendant(*purpose, covered));
            for purpose in iter::once(covered).chain(descendants) {
                self.check_seen(view, purpose, seen)?;
            }
        }
        Ok(())
    }

    /// Fails if `purpose` is denied by an opt-out that the request's sender could not have known
    /// about. `seen` describes the part of the subject's history that the sender could have seen.
    fn check_seen(
        &self,
        view: RecordView<'_>,
        purpose: PurposeId,
        seen: SeenHistory,
    ) -> Result<(), Rejection> {
        if !self.supports(Feature::StaleOptInCheck) {
            return Ok(());
        }
        let mut unseen = false;
        view.for_each_denying_record(&self.registry, purpose, |record| {
            // Only opt-outs can make a request stale. Skip expired and outdated opt-ins.
            if !record.opts_out() {
                return;
            }
            let repeated_at = record.repeated_at().max(self.repeats_tracked_since);
            unseen |= repeated_at >= seen.before;
            unseen |= !seen.all_events && record.stated_at() >= seen.before;
        });
        if unseen { Err(Rejection::OptedOutSince) } else { Ok(()) }
    }

    /// If a change repeats existing opt-outs of `subjects`, updates the time of their last repeat.
    ///
    /// Repeated browser signals are ignored. They are sent automatically and are not new statements
    /// by the person, so they must neither cancel nor block an opt-in.
    ///
    /// Changes in the probe namespace, which is used for synthetic test writes, are also ignored.
    /// The only client of that namespace alternates between opt-outs and opt-ins. If the client's
    /// clock were behind, its opt-ins could look stale.
    pub fn track_repeat(&mut self, change: &SubjectChange<'_>, subjects: &[SubjectToken]) {
        let stated_at = change.import_time().unwrap_or(self.log_time).min(self.log_time);
        let is_stated = change.is_direct_statement() || change.import_time().is_some();
        if !self.supports(Feature::StaleOptInCheck) || !is_stated || change.namespace.is_probe() {
            return;
        }
        for subject in subjects {
            for purpose in &change.denied {
                self.repeat(change.namespace_id, subject, *purpose, stated_at);
            }
        }
    }

    /// Starts tracking repeated opt-outs if a feature level upgrade has just enabled tracking.
    /// Earlier repeats were not recorded, so every existing opt-out is conservatively treated as if
    /// it had just been repeated.
    pub fn start_tracking_repeats(&mut self, level_before: u32) {
        if self.has_gained(Feature::StaleOptInCheck, level_before) {
            self.repeats_tracked_since = self.log_time;
        }
    }
}
