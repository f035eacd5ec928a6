//! The packed in-memory preference record.

mod companions;
mod import_range;
mod key;
mod kind;
mod rows;

use uuid::Uuid;

use crate::state::registry::NamespaceId;
use crate::{
    command::Change,
    event::Event,
    ids::{EventId, Millis, Revision},
    registry::PurposeId,
    token::Token,
};

pub use companions::Companions;
pub use import_range::ImportRange;
pub use key::Key;
pub use kind::{Layer, RecordKind};
pub use rows::{REPEAT_BYTES, ROW_BYTES, from_repeat_row, from_row, repeat_row, row};

/// Selects one of a subject's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selector {
    pub(crate) purpose: PurposeId,
    pub is_signal: bool,
    pub layer: Layer,
    pub is_part: bool,
}

impl Selector {
    pub(crate) fn stated(purpose: PurposeId) -> Self {
        Self { purpose, is_signal: false, layer: Layer::Stated, is_part: false }
    }

    /// Selects a list's opt-out or bounce.
    pub(crate) fn entry(purpose: PurposeId, is_bounce: bool) -> Self {
        let layer = if is_bounce { Layer::Bounce } else { Layer::Stated };
        Self { layer, ..Self::stated(purpose) }
    }

    pub fn is_bounce(self) -> bool {
        self.layer == Layer::Bounce
    }
}

/// A subject's preference for one purpose. Packed into 37 unaligned bytes, because there can be
/// many millions of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record {
    event_id: [u8; 16],
    /// The revision, below the four bits of an opt-in's [`Companions`].
    revision: U48,
    stated_at: U48,
    /// The meaning depends on the kind of record:
    ///
    /// - For an opt-out, the time at which the opt-out was last repeated.
    /// - For an opt-in, the expiry time.
    /// - For a record from an imported list, the range of imports that contributed the record.
    ///
    /// This field is excluded when the record is hashed, because repeating an opt-out can change
    /// the field without creating an event.
    extra: U48,
    purpose: [u8; 2],
    kind: RecordKind,
}

/// The bits of a revision, which are enough for 550 years at 1,000 events per second.
const REVISION_BITS: u32 = 44;

/// A 48-bit integer, which is enough for a `UUIDv7` timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct U48([u8; 6]);

impl U48 {
    fn new(value: u64) -> Self {
        let [_, _, bytes @ ..] = value.to_be_bytes();
        Self(bytes)
    }

    fn get(self) -> u64 {
        let mut bytes = [0; 8];
        bytes[2..].copy_from_slice(&self.0);
        u64::from_be_bytes(bytes)
    }
}

impl Record {
    /// Packs a record. The timestamp and the revision fit in their fields: `apply` caps timestamps,
    /// and revisions cannot grow that large in practice.
    pub(crate) fn new(
        purpose: PurposeId,
        kind: RecordKind,
        event_id: EventId,
        revision: Revision,
        stated_at: Millis,
    ) -> Self {
        Self {
            event_id: event_id.0.into_bytes(),
            revision: U48::new(revision),
            stated_at: U48::new(stated_at.0),
            extra: U48::new(0),
            purpose: purpose.0.to_be_bytes(),
            kind,
        }
    }

    pub(crate) fn purpose(&self) -> PurposeId {
        PurposeId(u16::from_be_bytes(self.purpose))
    }

    /// Turns a copy from a linked identifier into an opt-out of this identifier.
    #[must_use]
    pub fn into_direct(self) -> Self {
        let kind = if self.is_signal() { RecordKind::SignalOptOut } else { RecordKind::OptOut };
        Self { kind, ..self }
    }

    #[must_use]
    pub fn with_kind(self, kind: RecordKind) -> Self {
        Self { kind, ..self }
    }

    #[must_use]
    pub fn with_event(self, event: &Event) -> Self {
        Self { event_id: event.id.0.into_bytes(), revision: U48::new(event.revision), ..self }
    }

    /// Replaces a date that may be wrong with the earliest possible one for an opt-in, and with
    /// the latest for an opt-out. A consent keeps its duration.
    #[must_use]
    pub fn redated(mut self, now: Millis, last_correct: Millis) -> Self {
        let stated_at = self.stated_at();
        if self.opts_in() && stated_at > last_correct {
            self.stated_at = U48::new(last_correct.0);
            if let Some(until) = self.valid_until() {
                self.extra = U48::new(last_correct.0 + until.0.saturating_sub(stated_at.0));
            }
        } else if !self.opts_in() {
            // Import ranges and the namespaces of pointers are smaller than any real time.
            self.stated_at = U48::new(stated_at.min(now).0);
            self.set_extra_time(self.extra_time().min(now));
        }
        self
    }

    /// Returns the newest opt-out, with the last repeat of any of them. A repeat may have no event,
    /// so its time must not affect the hashed fields.
    pub fn newest<'a>(opt_outs: impl Iterator<Item = &'a Self>) -> Option<Self> {
        opt_outs.copied().reduce(|one, other| {
            let mut newer = std::cmp::max_by_key(one, other, Self::recency);
            newer.set_extra_time(one.repeated_at().max(other.repeated_at()));
            newer
        })
    }

    /// Creates a pointer to a token. It has no event, so it stores the token in place of the event
    /// ID, and the namespace for which it is valid in place of the time.
    pub fn pointer(kind: RecordKind, to: Token, within: NamespaceId) -> Self {
        let id = EventId(Uuid::from_bytes(to.bytes));
        Self::new(PurposeId::ROOT, kind, id, 0, Millis(within.0.into()))
    }

    /// Returns the target of a pointer that is stored under `from`, if it is valid `within`.
    pub fn target(&self, from: Token, within: NamespaceId) -> Option<Token> {
        (self.stated_at.get() == u64::from(within.0))
            .then_some(Token { bytes: self.event_id, ..from })
    }

    pub fn layer(&self) -> Layer {
        self.kind.layer()
    }

    /// Returns the time at which an opt-out was last stated or repeated.
    pub fn last_stated(&self) -> Millis {
        self.stated_at().max(self.repeated_at())
    }

    /// Returns whether this opt-in revokes `opt_out` and is not older than its last repeat. With
    /// equal times the opt-in came last, because an opt-out that follows an opt-in is not a repeat.
    pub fn outranks(&self, opt_out: &Self) -> bool {
        self.revokes(opt_out) && self.stated_at() >= opt_out.repeated_at()
    }

    pub fn kind(&self) -> RecordKind {
        self.kind
    }

    pub fn change(&self) -> Change {
        // Tombstones are filtered out before a decision is made. If one does reach this point,
        // treat it as an opt-out, so that the check fails closed.
        if self.kind.opts_in() { Change::OptIn } else { Change::OptOut }
    }

    pub fn opts_in(&self) -> bool {
        self.kind.opts_in()
    }

    /// Returns whether the record is an opt-out, either stated by the person or from a browser
    /// signal.
    pub fn opts_out(&self) -> bool {
        !self.opts_in() && self.kind != RecordKind::Unconfirmed
    }

    /// Returns whether this record is an opt-in that is newer than `opt_out`.
    pub fn revokes(&self, opt_out: &Self) -> bool {
        self.opts_in() && self.recency() > opt_out.recency()
    }

    /// Returns whether this record is an opt-in that is newer than both `opt_out` and the person's
    /// most recent repetition of that opt-out.
    pub fn revokes_including_repeats(&self, opt_out: &Self) -> bool {
        self.revokes(opt_out) && self.stated_at() > opt_out.repeated_at()
    }

    /// Returns a sort key that orders records by the time at which the person expressed the
    /// preference. Ties are broken by revision.
    ///
    /// Revision order alone is not enough. For imported rows, propagated opt-outs and delayed
    /// requests, a preference can be recorded long after it was expressed.
    pub fn recency(&self) -> (Millis, Revision) {
        (self.stated_at(), self.revision())
    }

    /// Returns `false` for a record that is no preference, such as a tombstone or a pointer.
    pub fn is_active(&self) -> bool {
        use RecordKind as Kind;
        !matches!(
            self.kind,
            Kind::Released
                | Kind::ReleasedSignal
                | Kind::ReleasedInherited
                | Kind::ReleasedInheritedSignal
                | Kind::ReleasedKept
                | Kind::ReleasedPart
                | Kind::ParentToken
                | Kind::ChildToken
                | Kind::SuffixToken
                | Kind::ReleasedBounce
                | Kind::Pending
                | Kind::ConnectsFrom
                | Kind::ConnectsTo
                | Kind::Mark
        )
    }

    /// Returns whether the record comes from a browser signal rather than from the person's stated
    /// preference.
    pub fn is_signal(&self) -> bool {
        use RecordKind as Kind;
        matches!(
            self.kind,
            Kind::SignalOptOut
                | Kind::LinkedSignal
                | Kind::ReleasedSignal
                | Kind::InheritedSignal
                | Kind::ReleasedInheritedSignal
                | Kind::KeptSignal
        )
    }

    /// Returns whether the record is a part of a broader opt-out, which a relative or a device has
    /// inherited. Like that opt-out, it is revoked by an opt-in to an ancestor of its purpose.
    pub fn is_part(&self) -> bool {
        use RecordKind as Kind;
        matches!(self.kind, Kind::InheritedPart | Kind::ReleasedPart | Kind::KeptPart)
    }

    /// Returns whether the record came from another identifier or namespace.
    pub fn is_copy(&self) -> bool {
        self.kind.is_linked() || matches!(self.layer(), Layer::Inherited | Layer::Kept)
    }

    pub fn awaits_confirmation(&self) -> bool {
        matches!(self.kind, RecordKind::Unconfirmed | RecordKind::Pending)
    }

    pub fn is_bounce(&self) -> bool {
        self.kind == RecordKind::Bounce
    }

    pub(crate) fn selector(&self) -> Selector {
        Selector {
            purpose: self.purpose(),
            is_signal: self.is_signal(),
            layer: self.layer(),
            is_part: self.is_part(),
        }
    }

    pub fn event_id(&self) -> EventId {
        EventId(Uuid::from_bytes(self.event_id))
    }

    pub fn revision(&self) -> Revision {
        self.revision.get() & ((1 << REVISION_BITS) - 1)
    }

    /// Returns the time at which the person stated the preference. This is usually the time at
    /// which the leader received the change, but it can be earlier, for example for an imported row
    /// or a backdated opt-in.
    pub fn stated_at(&self) -> Millis {
        Millis(self.stated_at.get())
    }

    /// Returns the time at which the leader received the change, derived from the event ID.
    pub fn received_at(&self) -> Millis {
        self.stated_at().max(self.event_id().timestamp())
    }

    /// Returns the time at which the opt-out was last repeated, or 0 if it was never repeated.
    pub fn repeated_at(&self) -> Millis {
        if self.opts_in() { Millis(0) } else { self.extra_time() }
    }

    /// Returns the expiry time of an opt-in, if it has one.
    pub fn valid_until(&self) -> Option<Millis> {
        (self.kind == RecordKind::OptInUntil).then(|| self.extra_time())
    }

    /// Returns the `extra` field as a timestamp, or 0 if it is unset.
    pub fn extra_time(&self) -> Millis {
        Millis(self.extra.get())
    }

    pub fn set_extra_time(&mut self, at: Millis) {
        self.extra = U48::new(at.0);
    }

    /// Returns the range of imports that contributed to this record. Only meaningful for a record
    /// in an imported list.
    ///
    /// The range is stored in `extra`, the field that other records use for the time at which the
    /// opt-out was last repeated. Misreading a range as a timestamp is harmless, because an encoded
    /// range is smaller than any real timestamp.
    pub fn import_range(&self) -> ImportRange {
        ImportRange(self.extra.get())
    }

    pub fn set_import_range(&mut self, range: ImportRange) {
        self.extra = U48::new(range.0);
    }

    /// Extends the range of imports that contributed to this record to include import `number`.
    /// `before` is the opt-out that this record replaces, or `None` if no opt-out was in effect.
    pub fn add_import(&mut self, before: Option<&Self>, number: u32) {
        self.extra = U48::new(ImportRange::including(before.map(Self::import_range), number).0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_and_key_are_packed() {
        assert_eq!(size_of::<Record>(), 37);
        assert_eq!(size_of::<Key>(), 20);
    }
}
