//! Queries over the records of one subject.

use crate::state::preferences::store::record::{Layer, Record, RecordKind, Selector};
use crate::{ids::Revision, registry::PurposeId};

/// The records of one subject, with at most one per [`Selector`].
#[derive(Debug, Clone, Copy, Default)]
pub struct SubjectRecords<'a> {
    pub(super) first: Option<&'a Record>,
    pub(super) more: &'a [Record],
}

impl<'a> SubjectRecords<'a> {
    pub fn of(records: &'a [Record]) -> Self {
        Self { first: None, more: records }
    }

    /// Returns the active records in arbitrary order.
    pub fn iter(self) -> impl Iterator<Item = &'a Record> {
        self.all().filter(|record| record.is_active())
    }

    pub fn is_empty(self) -> bool {
        self.first.is_none() && self.more.is_empty()
    }

    /// Returns all records, including tombstones.
    pub fn all(self) -> impl Iterator<Item = &'a Record> {
        self.first.into_iter().chain(self.more)
    }

    /// Returns the person's latest statement for exactly this purpose.
    pub(crate) fn at(self, purpose: PurposeId) -> Option<&'a Record> {
        let stated = self
            .of_purpose(purpose)
            .filter(|record| !record.is_signal() && record.layer() <= Layer::Separate);
        stated.max_by_key(|record| record.recency())
    }

    /// Returns the person's last opt-out or unconfirmed opt-in, even if an opt-in has revoked it.
    pub(crate) fn repeatable(self, purpose: PurposeId) -> Option<&'a Record> {
        let separate = Selector { layer: Layer::Separate, ..Selector::stated(purpose) };
        self.at(purpose).filter(|record| !record.opts_in()).or_else(|| self.selected(separate))
    }

    /// Returns the active records of exactly this purpose, in all layers.
    pub(crate) fn of_purpose(self, purpose: PurposeId) -> impl Iterator<Item = &'a Record> {
        self.all().filter(move |record| record.purpose() == purpose && record.is_active())
    }

    /// Returns the opt-outs or signals of exactly this purpose, in all layers.
    pub(crate) fn opt_outs(
        self,
        purpose: PurposeId,
        is_signal: bool,
    ) -> impl Iterator<Item = &'a Record> {
        self.of_purpose(purpose)
            .filter(move |record| record.opts_out() && record.is_signal() == is_signal)
    }

    /// Returns whether a record takes precedence over those in the other layers.
    pub fn is_visible(self, record: &Record) -> bool {
        let rank =
            |one: &Record| (one.kind() != RecordKind::Unconfirmed, one.recency(), one.layer());
        let hides = |other: &Record| {
            other.is_signal() == record.is_signal()
                && other.is_bounce() == record.is_bounce()
                && rank(other) > rank(record)
        };
        record.is_active() && !self.of_purpose(record.purpose()).any(hides)
    }

    /// Returns the preference, the signal and the bounce that take precedence for each purpose.
    pub fn visible(self) -> impl Iterator<Item = &'a Record> {
        self.all().filter(move |record| self.is_visible(record))
    }

    /// Returns the double opt-ins that are hidden by a denial, and that nothing has followed.
    pub fn pending(self) -> impl Iterator<Item = &'a Record> {
        self.all().filter(move |record| {
            let is_later = |other: &Record| {
                other.purpose() == record.purpose() && other.revision() > record.revision()
            };
            record.awaits_confirmation() && !self.is_visible(record) && !self.all().any(is_later)
        })
    }

    /// Returns the signal record for exactly this purpose.
    pub(crate) fn signal_at(self, purpose: PurposeId) -> Option<&'a Record> {
        self.selected(Selector { is_signal: true, ..Selector::stated(purpose) })
    }

    /// Returns the selected record, unless it is a tombstone.
    pub(crate) fn selected(self, selector: Selector) -> Option<&'a Record> {
        self.all().find(|record| {
            record.purpose() == selector.purpose
                && record.selector() == selector
                && record.is_active()
        })
    }

    /// Returns the revision of the subject's latest event, or 0 if there is none. This is the
    /// highest revision among the subject's records, because every event writes a record, and a
    /// record is only ever replaced by a later event.
    pub fn last_revision(self) -> Revision {
        self.all().map(Record::revision).max().unwrap_or(0)
    }
}
