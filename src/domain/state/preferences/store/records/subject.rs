//! Queries over the records of one subject.

use crate::state::preferences::store::record::{
    Layer, Packed, Pointer, Record, Selector, Statement, StatementKind, StoredMark,
};
use crate::{ids::Revision, registry::PurposeId};

/// The records of one subject, with at most one statement per [`Selector`].
#[derive(Debug, Clone, Copy, Default)]
pub struct SubjectRecords<'a> {
    pub(super) first: Option<&'a Packed>,
    pub(super) more: &'a [Packed],
}

impl<'a> SubjectRecords<'a> {
    pub(super) fn new(records: &'a [Packed]) -> Self {
        Self { first: None, more: records }
    }

    pub(super) fn packed(self) -> impl Iterator<Item = &'a Packed> {
        self.first.into_iter().chain(self.more)
    }

    /// Returns the active statements in arbitrary order.
    pub fn iter(self) -> impl Iterator<Item = &'a Statement> {
        self.packed().filter_map(Packed::active)
    }

    pub fn is_empty(self) -> bool {
        self.first.is_none() && self.more.is_empty()
    }

    /// Returns the records of all types.
    pub fn all(self) -> impl Iterator<Item = Record<'a>> {
        self.packed().map(Packed::unpack)
    }

    pub fn pointers(self) -> impl Iterator<Item = &'a Pointer> {
        self.packed().filter_map(|one| if let Packed::Pointer(to) = one { Some(to) } else { None })
    }

    pub fn mark(self) -> Option<StoredMark> {
        self.packed().find_map(|one| if let Packed::Mark(mark) = one { Some(*mark) } else { None })
    }

    /// Returns the person's latest statement for exactly this purpose.
    pub(crate) fn at(self, purpose: PurposeId) -> Option<&'a Statement> {
        let stated = self
            .of_purpose(purpose)
            .filter(|record| !record.is_signal() && record.layer() <= Layer::Separate);
        stated.max_by_key(|record| record.recency())
    }

    /// Returns the person's last opt-out or unconfirmed opt-in, even if an opt-in has revoked it.
    pub(crate) fn repeatable(self, purpose: PurposeId) -> Option<&'a Statement> {
        let separate = Selector { layer: Layer::Separate, ..Selector::stated(purpose) };
        self.at(purpose).filter(|record| !record.opts_in()).or_else(|| self.selected(separate))
    }

    /// Returns whether a revoked opt-out has been followed by another at feature level 20.
    pub fn is_superseded(self, record: &Statement) -> bool {
        record.layer() == Layer::Separate
            && self.at(record.purpose()).is_some_and(|latest| {
                latest != record && latest.opts_out() && latest.companions().is_some()
            })
    }

    /// Returns the active records of exactly this purpose, in all layers.
    pub(crate) fn of_purpose(self, purpose: PurposeId) -> impl Iterator<Item = &'a Statement> {
        // Every check calls this several times, and the purpose rules out the most records.
        self.with_inactive().filter(move |one| one.purpose() == purpose && one.kind().is_active())
    }

    /// Returns the opt-outs or signals of exactly this purpose, in all layers.
    pub(crate) fn opt_outs(
        self,
        purpose: PurposeId,
        is_signal: bool,
    ) -> impl Iterator<Item = &'a Statement> {
        self.of_purpose(purpose)
            .filter(move |record| record.opts_out() && record.is_signal() == is_signal)
    }

    /// Returns whether an active statement takes precedence over those in the other layers.
    pub fn is_visible(self, record: &Statement) -> bool {
        let rank = |one: &Statement| {
            (one.kind() != StatementKind::Unconfirmed, one.recency(), one.layer())
        };
        let hides = |other: &Statement| {
            other.is_signal() == record.is_signal()
                && other.is_bounce() == record.is_bounce()
                && rank(other) > rank(record)
        };
        !self.of_purpose(record.purpose()).any(hides)
    }

    /// Returns the preference, the signal and the bounce that take precedence for each purpose.
    pub fn visible(self) -> impl Iterator<Item = &'a Statement> {
        self.iter().filter(move |record| self.is_visible(record))
    }

    /// Returns the double opt-ins that await confirmation, including the pending ones.
    pub fn unconfirmed(self) -> impl Iterator<Item = &'a Statement> {
        self.with_inactive().filter(|record| record.awaits_confirmation())
    }

    /// Returns the double opt-ins that are hidden by a denial, and that nothing has followed.
    pub fn pending(self) -> impl Iterator<Item = &'a Statement> {
        self.unconfirmed().filter(move |record| {
            let is_later = |other: &Statement| {
                other.purpose() == record.purpose() && other.revision() > record.revision()
            };
            let is_hidden = record.layer() == Layer::Pending || !self.is_visible(record);
            is_hidden && !self.with_inactive().any(is_later)
        })
    }

    /// Returns the double opt-ins that deny, or that no choice of their purpose has followed.
    pub fn awaited(self) -> impl Iterator<Item = &'a Statement> {
        self.unconfirmed().filter(move |asked| {
            let follows = |one: &Statement| {
                !one.awaits_confirmation() && one.stated_at() >= asked.stated_at()
            };
            asked.layer() != Layer::Pending || !self.at(asked.purpose()).is_some_and(follows)
        })
    }

    fn with_inactive(self) -> impl Iterator<Item = &'a Statement> {
        self.packed()
            .filter_map(|record| if let Packed::Statement(one) = record { Some(one) } else { None })
    }

    /// Returns the earliest browser signal that named the subject.
    pub fn first_signal(self) -> Option<&'a Statement> {
        let signals = self.iter().filter(|record| record.kind() == StatementKind::SignalOptOut);
        signals.min_by_key(|record| (record.recency(), record.purpose()))
    }

    /// Returns the signal record for exactly this purpose.
    pub(crate) fn signal_at(self, purpose: PurposeId) -> Option<&'a Statement> {
        self.selected(Selector { is_signal: true, ..Selector::stated(purpose) })
    }

    /// Returns the selected record, unless it is a tombstone.
    pub(crate) fn selected(self, selector: Selector) -> Option<&'a Statement> {
        self.of_purpose(selector.purpose).find(|record| record.selector() == selector)
    }

    /// Returns the revision of the subject's latest event, or 0 if there is none. This is the
    /// highest revision among the subject's records, because every event writes a record, and a
    /// record is only ever replaced by a later event.
    pub fn last_revision(self) -> Revision {
        self.all().map(Record::revision).max().unwrap_or(0)
    }
}
