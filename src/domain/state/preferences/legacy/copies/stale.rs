//! Finds the opt-outs that make an opt-in or an override stale.

use crate::state::NamespaceId;
use crate::state::State;
use crate::state::preferences::legacy::copies::merge::RecordView;
use crate::state::preferences::store::{record::Statement, records::SubjectRecords};
use crate::state::preferences::write::stale_opt_ins::SeenHistory;
use crate::{
    change::OverrideTerms, command::SetPreference, feature::Feature, registry::PurposeId,
    rejection::Rejection, token::SubjectToken,
};
use std::iter;

impl State {
    pub(crate) fn legacy_check_opt_in(
        &self,
        namespace: NamespaceId,
        set: &SetPreference,
        opt_in: &[PurposeId],
        seen: SeenHistory,
        needs_expressed_at: bool,
    ) -> Result<(), Rejection> {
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

    pub(crate) fn legacy_check_override(
        &self,
        namespace: NamespaceId,
        token: &[SubjectToken],
        terms: &OverrideTerms,
        seen: SeenHistory,
    ) -> Result<(), Rejection> {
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
}
