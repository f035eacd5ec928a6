//! Finds the records that deny a purpose: opt-outs that no newer opt-in has revoked, and ended
//! consents.

use std::cmp::Reverse;

use super::merge::RecordView;
use crate::state::State;
use crate::state::preferences::store::record::{Layer, Selector, Statement, StatementKind};
use crate::state::preferences::store::records::{StatementSet, SubjectRecords};
use crate::{
    feature::Feature,
    ids::Millis,
    registry::{PurposeId, Registry},
};

/// A denied purpose and the record that causes the denial: an opt-out, or an expired or outdated
/// opt-in.
#[derive(Clone, Copy)]
pub struct Denial<'a> {
    pub record: &'a Statement,
    /// The queried purpose or one of its descendants.
    pub(crate) purpose: PurposeId,
}

impl Denial<'_> {
    /// Returns the newer of two denials. The tiebreaker must not depend on the order of the
    /// records, because snapshots do not preserve that order.
    pub(crate) fn or_newer(self, found: Option<Self>) -> Self {
        let rank = |one: &Self| {
            (one.record.recency(), one.record.purpose() == one.purpose, Reverse(one.purpose))
        };
        let found = found.filter(|found| rank(found) >= rank(&self));
        found.unwrap_or(self)
    }
}

impl State {
    /// Returns the newest denial of a purpose.
    pub(crate) fn newest_denial<'a>(
        &self,
        view: RecordView<'a>,
        purpose: PurposeId,
    ) -> Option<Denial<'a>> {
        self.newest_denial_among(view, purpose, &|_, _| true)
    }

    /// Like [`Self::newest_denial`], but ignores the records that do not satisfy `counts`.
    #[inline]
    pub(crate) fn newest_denial_among<'a>(
        &self,
        view: RecordView<'a>,
        purpose: PurposeId,
        counts: &impl Fn(PurposeId, &Statement) -> bool,
    ) -> Option<Denial<'a>> {
        let mut newest = None;
        self.for_each_denial(view, purpose, counts, |found| {
            newest = Some(found.or_newer(newest));
        });
        newest
    }

    /// Calls `visit` with the newest record that causes `purpose` to be denied. If there is no such
    /// record, calls `visit` once for each descendant purpose that has an opt-out, passing the
    /// newest opt-out. Records that do not satisfy the `counts` predicate are filtered out before
    /// the newest record is selected, so an excluded record cannot hide an older one.
    pub(crate) fn for_each_denial<'a>(
        &self,
        view: RecordView<'a>,
        purpose: PurposeId,
        counts: &impl Fn(PurposeId, &Statement) -> bool,
        mut visit: impl FnMut(Denial<'a>),
    ) {
        if view.is_empty() {
            return;
        }
        let registry = &*self.registry;
        if let Some(direct) = self.denial_at(view, purpose, &|record| counts(purpose, record)) {
            return visit(direct);
        }
        if !self.supports(Feature::DescendantOptOuts) {
            return;
        }
        let recorded = view.own.iter().chain(view.inherited.iter()).chain(view.listed.iter());
        let related = registry.relations().map(|(id, _)| id);
        let descendants = recorded.map(Statement::purpose).chain(related).filter(|descendant| {
            registry.is_descendant(*descendant, purpose)
                && registry.purpose(*descendant).is_some_and(|descendant| !descendant.essential)
        });
        // An opt-out from a descendant purpose also denies the ancestor, but an expired or outdated
        // opt-in to the descendant does not. At feature level 9 and above, such opt-ins are
        // filtered out before the newest record is chosen. At lower levels, such an opt-in can hide
        // an older opt-out from the descendant.
        let opt_outs_only = self.supports(Feature::OptOutsOutliveConsent);
        let denial = descendants.filter_map(|descendant| {
            self.denial_at(view, descendant, &|record| {
                counts(descendant, record) && (record.opts_out() || !opt_outs_only)
            })
        });
        denial.filter(|found| found.record.opts_out()).for_each(visit);
    }

    /// Returns the newest record that denies the purpose, either directly or through
    /// `also_denied_by`. Considers only records that satisfy the `counts` predicate, and ignores
    /// descendant purposes.
    pub(crate) fn denial_at<'a>(
        &self,
        view: RecordView<'a>,
        at: PurposeId,
        counts: &impl Fn(&Statement) -> bool,
    ) -> Option<Denial<'a>> {
        let registry = &*self.registry;
        if let Some(record) = view.denying_record(registry, at, counts) {
            return Some(Denial { record, purpose: at });
        }
        // If purpose A lists purpose B in `also_denied_by`, an opt-out of B is treated as an
        // opt-out of A. A newer opt-in to A therefore takes precedence over that opt-out. When a
        // descendant of A is being checked, so does a newer opt-in to the descendant.
        let denial_through = |other: &PurposeId| {
            let revoked = |opt_out: &Statement| {
                registry.path(at).any(|step| {
                    registry.also_denied_by(step).contains(other)
                        && view.own.at(step).is_some_and(|own| {
                            own.revokes(opt_out)
                                && own.valid_until().is_none_or(|end| end > view.at)
                        })
                })
            };
            let record = view
                .denying_record(registry, *other, &|record| counts(record) && !revoked(record))?;
            Some(Denial { record, purpose: at })
        };
        registry
            .also_denied_by(at)
            .iter()
            .filter_map(denial_through)
            .max_by_key(|found| found.record.recency())
    }
}

impl<'a> RecordView<'a> {
    /// Returns whether there are no records at all, which is the common case.
    fn is_empty(self) -> bool {
        self.own.is_empty() && self.inherited.is_empty() && self.listed.is_empty()
    }

    /// Returns whether an opt-out of `*` applies, as it does after an erasure.
    pub(crate) fn is_opted_out_of_all(self, registry: &Registry) -> bool {
        self.denying_record(registry, PurposeId::ROOT, &Statement::opts_out).is_some()
    }

    /// Returns the future expiry times of all opt-ins, for any purpose and also in the parent
    /// namespace, because the end of any of them could change a decision.
    pub(crate) fn expiries(self) -> impl Iterator<Item = Millis> {
        let records = self.own.iter().chain(self.inherited.iter());
        let expiries = records.filter_map(Statement::valid_until);
        expiries.filter(move |expiry| *expiry > self.at)
    }

    /// Returns the newest record that denies the purpose and satisfies the `counts` predicate. The
    /// record is either an opt-out or an opt-in that is no longer valid.
    pub(crate) fn denying_record(
        self,
        registry: &Registry,
        purpose: PurposeId,
        counts: &impl Fn(&Statement) -> bool,
    ) -> Option<&'a Statement> {
        let mut denying_record = None;
        self.for_each_denying_record(registry, purpose, |record| {
            if counts(record) {
                denying_record = Some(newer(denying_record, record));
            }
        });
        denying_record
    }

    /// Returns the record that determines the decision for a purpose. The newest denying record
    /// takes precedence, followed by the newest opt-in, and then by an unconfirmed opt-in.
    pub(crate) fn deciding_record(
        self,
        registry: &Registry,
        purpose: PurposeId,
    ) -> Option<&'a Statement> {
        if self.is_empty() {
            return None;
        }
        let mut denying_record = None;
        let opted_in = self.for_each_denying_record(registry, purpose, |record| {
            denying_record = Some(newer(denying_record, record));
        });
        denying_record.or(opted_in).or_else(|| self.unconfirmed(registry, purpose))
    }

    /// Returns an unconfirmed opt-in to the purpose or to one of its ancestors.
    pub(crate) fn unconfirmed(
        self,
        registry: &Registry,
        purpose: PurposeId,
    ) -> Option<&'a Statement> {
        let mut own = registry.path(purpose).flat_map(|step| self.own.of_purpose(step));
        own.find(|own| own.kind() == StatementKind::Unconfirmed)
    }

    /// Returns the [parts](Statement::is_part) for a purpose and its ancestors.
    fn parts(self, registry: &Registry, purpose: PurposeId) -> impl Iterator<Item = &'a Statement> {
        let of_step = move |step| self.own.of_purpose(step).chain(self.listed.of_purpose(step));
        registry.path(purpose).flat_map(of_step).filter(|record| record.is_part())
    }

    /// Calls `visit` with each record that denies the purpose, and returns the newest valid opt-in.
    ///
    /// Skips any record that has been revoked by a newer opt-in. To revoke a record, the opt-in
    /// must cover the queried purpose, and the opt-in's purpose must be at least as specific as the
    /// record's purpose. For example, an opt-in to `marketing.email` takes precedence over an older
    /// opt-out from `marketing`. However, an opt-in to `marketing` does not revoke an opt-out from
    /// `marketing.email`.
    pub(crate) fn for_each_denying_record(
        self,
        registry: &Registry,
        purpose: PurposeId,
        mut visit: impl FnMut(&'a Statement),
    ) -> Option<&'a Statement> {
        let mut opted_in: Option<&Statement> = None;
        let mut parent_opt_in: Option<&Statement> = None;
        let mut ended: Option<&Statement> = None;
        let revokes = |opt_in: Option<&Statement>, record| {
            opt_in.is_some_and(|opt_in| opt_in.revokes(record))
        };
        let mut has_parts = false;
        // Walk from the purpose up to the root. In this order, every opt-in seen so far is for the
        // current record's purpose or for a more specific one.
        //
        // For each purpose, read the person's stated preference before the browser signal, so that
        // a newer opt-in can take precedence over a signal for the same purpose.
        for (depth, step) in registry.path(purpose).enumerate() {
            let outdated = |record: &Statement| {
                let mut walked = registry.path(purpose).take(depth + 1);
                walked.any(|id| registry.outdates(id, record.revision()))
            };
            let has_expired =
                |record: &Statement| record.valid_until().is_some_and(|until| until <= self.at);
            let own = self.own.selected(Selector::stated(step)).into_iter();
            for record in own.chain(self.own.signal_at(step)) {
                if record.opts_in() && !outdated(record) {
                    if has_expired(record) {
                        ended = Some(newer(ended, record));
                    } else {
                        opted_in = Some(newer(opted_in, record));
                    }
                } else if record.kind() != StatementKind::Unconfirmed && !revokes(opted_in, record)
                {
                    visit(record);
                }
            }
            for record in self.own.of_purpose(step) {
                if record.is_part() {
                    has_parts = true;
                } else if record.layer() != Layer::Stated
                    && !opted_in.is_some_and(|own| own.outranks(record))
                {
                    visit(record);
                }
            }
            if self.inherited.is_empty() && self.listed.is_empty() {
                continue;
            }
            let inherited = self.inherited.selected(Selector::stated(step)).into_iter();
            for record in inherited.chain(self.inherited.signal_at(step)) {
                if record.opts_in() {
                    if !outdated(record) && !has_expired(record) {
                        parent_opt_in = Some(newer(parent_opt_in, record));
                    }
                } else if record.kind() != StatementKind::Unconfirmed
                    // When a person repeats an opt-out in the parent namespace, no event is created
                    // in this namespace. To revoke the opt-out, an opt-in must therefore be newer
                    // than the latest repeat, not just newer than the original opt-out.
                    && !opted_in.is_some_and(|opt_in| opt_in.revokes_including_repeats(record))
                    && !revokes(parent_opt_in, record)
                {
                    visit(record);
                }
            }
            for record in self.listed.of_purpose(step) {
                if record.is_part() {
                    has_parts = true;
                } else if !opted_in.is_some_and(|opt_in| opt_in.revokes_including_repeats(record)) {
                    visit(record);
                }
            }
        }
        if has_parts {
            let parts = self.parts(registry, purpose);
            parts
                .filter(|part| !opted_in.is_some_and(|own| own.outranks(part)))
                .for_each(&mut visit);
        }
        // An expired opt-in causes the purpose to be denied, unless there is a newer opt-in that is
        // still valid, such as one for an ancestor purpose.
        let ended =
            ended.filter(|expired| opted_in.is_none_or(|own| own.recency() < expired.recency()));
        ended.into_iter().for_each(visit);
        opted_in
    }
}

impl<'a> SubjectRecords<'a> {
    /// Like [`RecordView::deciding_record`], but ignores inherited opt-outs, lists and consent
    /// expiry.
    pub(crate) fn deciding_record(
        self,
        registry: &Registry,
        purpose: PurposeId,
    ) -> Option<&'a Statement> {
        let is_own =
            |record: &&Statement| !matches!(record.layer(), Layer::Inherited | Layer::Kept);
        let own: StatementSet = self.iter().filter(is_own).copied().collect();
        let found = own.records().to_view().deciding_record(registry, purpose)?;
        self.selected(found.selector())
    }

    pub fn to_view(self) -> RecordView<'a> {
        RecordView {
            own: self,
            inherited: SubjectRecords::default(),
            listed: SubjectRecords::default(),
            at: Millis(0),
        }
    }
}

/// Returns the newer of `found` and `record`, preferring `found` on a tie.
pub(crate) fn newer<'a>(found: Option<&'a Statement>, record: &'a Statement) -> &'a Statement {
    found.filter(|found| found.recency() >= record.recency()).unwrap_or(record)
}
