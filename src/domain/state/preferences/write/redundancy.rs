//! Detects redundant changes, which need no new event because existing records already express
//! them.

use super::change::SubjectChange;
use crate::state::State;
use crate::state::preferences::store::record::Layer;
use crate::state::preferences::store::record::{Key, Selector, Statement, StatementKind};
use crate::state::preferences::store::records::SubjectRecords;
use crate::{
    feature::Feature,
    ids::Millis,
    limits,
    registry::{PurposeId, Registry},
    token::SubjectToken,
};

impl State {
    /// Returns whether a change has an expiry, a consent text, a channel or a new region, which
    /// need an event even if the preference stays the same.
    pub(crate) fn has_new_details(&self, change: &SubjectChange<'_>) -> bool {
        let region_unchanged = |subject: &SubjectToken| {
            let key = Key::new(change.namespace_id, subject.token);
            change.region.is_none() || self.records.region(&key) == change.region
        };
        let has_new_details = change.valid_for_days > 0
            || !change.consent_text.is_empty()
            || change.channel.is_some()
            || !change.tokens.iter().all(region_unchanged);
        change.is_direct_statement() && has_new_details
    }

    /// Returns the newest existing record if the change is obsolete. A change is obsolete if it
    /// contains only opt-ins, and each of them has already been superseded by a newer opt-in.
    pub(crate) fn superseding_consent(&self, change: &SubjectChange<'_>) -> Option<Statement> {
        if !change.denied.is_empty() {
            return None;
        }
        let mut newest: Option<Statement> = None;
        for subject in change.tokens {
            let key = Key::new(change.namespace_id, subject.token);
            let records = self.records.get(&key);
            for purpose in &change.opt_in {
                if !records.has_newer_consent(
                    *purpose,
                    change.expressed_at,
                    change.valid_for_days > 0,
                ) {
                    return None;
                }
                let own = records.at(*purpose).copied();
                newest = newest.into_iter().chain(own).max_by_key(Statement::revision);
            }
        }
        newest
    }

    pub(crate) fn is_recent(&self, record: &Statement) -> bool {
        let age = self.log_time.0.saturating_sub(record.received_at().0);
        // After a reset of log time, an event ID can be in the future.
        age < limits::REPEAT_WINDOW_MS
            && (record.received_at() <= self.log_time || self.time_resets.is_empty())
    }

    /// Returns whether a change requests a double opt-in to a purpose that is denied for a token.
    pub(crate) fn asks_to_resubscribe(
        &self,
        change: &SubjectChange<'_>,
        subject: &SubjectToken,
        purpose: PurposeId,
    ) -> bool {
        if !change.awaits_confirmation() || !self.supports(Feature::PendingOptIns) {
            return false;
        }
        let token = std::slice::from_ref(subject);
        if self.supports(Feature::LatestWish) {
            return self.is_denied(&self.web(change.namespace_id, token), purpose);
        }
        let merged = self.merge_records(change.namespace_id, token);
        let view = self.identifier_view(change.namespace_id, token, &merged, self.log_time);
        self.denial_at(view, purpose, &|_| true).is_some()
    }
}

impl<'a> SubjectRecords<'a> {
    /// Returns whether the person has an opt-out for a purpose that is still fully in effect,
    /// meaning that no later opt-in has revoked it even in part.
    pub(crate) fn is_opted_out(self, registry: &Registry, purpose: PurposeId) -> bool {
        let existing = self.at(purpose).filter(|record| record.opts_out());
        existing.is_some_and(|existing| {
            let mut consents = self.consents(registry, purpose);
            !consents.any(|own| own.revokes(existing))
        })
    }

    /// Returns the opt-ins that can fully or partly revoke an opt-out of `purpose`. These are
    /// opt-ins to any of the following:
    ///
    /// - `purpose` itself.
    /// - A descendant of `purpose`.
    /// - A purpose whose `also_denied_by` list contains `purpose` or a descendant of `purpose`.
    pub(crate) fn consents(
        self,
        registry: &Registry,
        purpose: PurposeId,
    ) -> impl Iterator<Item = &'a Statement> {
        self.iter().filter(move |own| own.opts_in() && registry.answers(own.purpose(), purpose))
    }

    /// Returns whether an imported row adds anything to its list. If the person is already on the
    /// list, the row is new only if it has a later date than the existing entry.
    pub(crate) fn is_new_to_list(self, entry: Selector, stated_at: Option<Millis>) -> bool {
        let existing =
            self.selected(entry).filter(|record| record.opts_out() && !record.kind().is_linked());
        existing.is_none_or(|existing| stated_at.is_some_and(|at| existing.stated_at() < at))
    }

    /// Returns whether an existing opt-in for the purpose supersedes an incoming opt-in that was
    /// expressed at `expressed_at`.
    ///
    /// Order matters only if at least one of the two opt-ins has an expiry. If neither does, this
    /// returns `false`, and the incoming opt-in is recorded even if it is older.
    pub(crate) fn has_newer_consent(
        self,
        purpose: PurposeId,
        expressed_at: Option<Millis>,
        expires: bool,
    ) -> bool {
        let own = self.at(purpose).filter(|own| own.opts_in());
        own.zip(expressed_at).is_some_and(|(own, expressed_at)| {
            own.stated_at() > expressed_at && (expires || own.valid_until().is_some())
        })
    }

    /// Returns the subject's latest own statement about a purpose or one of its ancestors.
    pub(crate) fn earlier_choice(
        self,
        registry: &Registry,
        purpose: PurposeId,
    ) -> Option<&'a Statement> {
        let own = self.iter().filter(|one| !matches!(one.layer(), Layer::Inherited | Layer::Kept));
        own.filter(|one| registry.covers(one.purpose(), purpose))
            .max_by_key(|one| (one.recency(), one.selector()))
    }

    /// Returns whether a record of the given kind should be written for a purpose. Returns `false`
    /// in these cases:
    ///
    /// - The record is a repeated browser signal, and the person opted in after the first signal.
    /// - The record is an unconfirmed opt-in, and another record already applies to the purpose.
    /// - The record is an imported row with a date, and the person has stated a preference for the
    ///   purpose since that date.
    pub(crate) fn accepts(
        self,
        registry: &Registry,
        purpose: PurposeId,
        kind: StatementKind,
        import_time: Option<Millis>,
    ) -> bool {
        match (kind, import_time) {
            (StatementKind::SignalOptOut, _) => !self.opted_in_after_signal(registry, purpose),
            (StatementKind::Unconfirmed, _) => self.earlier_choice(registry, purpose).is_none(),
            // An imported row always replaces a propagated opt-out or an unconfirmed opt-in,
            // regardless of the row's date, because the person did not state either of those
            // preferences for this identifier.
            (StatementKind::OptOut, Some(at)) => self.at(purpose).is_none_or(|own| {
                own.kind().is_linked()
                    || own.kind() == StatementKind::Unconfirmed
                    || own.stated_at() < at
            }),
            _ => true,
        }
    }

    /// Returns whether the person opted in to the purpose, or to one of its descendants, after
    /// being opted out by a browser signal. If so, later browser signals are ignored, which keeps
    /// them from canceling the opt-in.
    pub(crate) fn opted_in_after_signal(self, registry: &Registry, purpose: PurposeId) -> bool {
        self.signal_at(purpose).is_some_and(|signal| {
            let mut consents = self.consents(registry, purpose);
            consents.any(|own| own.revokes(signal))
        })
    }
}
