//! A preference for one purpose, and the rules for comparing two of them.

use uuid::Uuid;

use super::{Companions, ImportRange, Layer, StatementKind, U48};
use crate::state::registry::ListInfo;
use crate::{Change, Event, EventId, ListRef, Millis, Revision, registry::PurposeId};

/// Selects one of a subject's statements.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selector {
    pub(crate) purpose: PurposeId,
    pub is_signal: bool,
    pub layer: Layer,
    pub is_part: bool,
    /// Whether it has [`Companions::KEPT`], so that it does not replace an anonymous opt-out.
    pub is_named: bool,
}

impl Selector {
    pub(crate) fn stated(purpose: PurposeId) -> Self {
        Self { purpose, is_signal: false, layer: Layer::Stated, is_part: false, is_named: false }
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

/// An opt-out or opt-in for one purpose. Its fields are unaligned, because there can be many
/// millions of statements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Statement {
    pub(super) event_id: [u8; 16],
    /// The revision, below the four bits of an opt-in's [`Companions`].
    pub(super) revision: U48,
    pub(super) stated_at: U48,
    /// The expiry of an opt-in, the imports of a list's entry, or the last repeat of any other
    /// opt-out. Only an expiry is hashed, because the others can change without an event.
    pub(super) extra: U48,
    pub(super) purpose: [u8; 2],
    pub(super) kind: StatementKind,
}

/// The bits of a revision, which are enough for 550 years at 1,000 events per second.
pub(super) const REVISION_BITS: u32 = 44;

impl Statement {
    /// Creates a statement. The time and the revision fit in their fields: `apply` caps timestamps,
    /// and revisions cannot grow that large in practice.
    pub(crate) fn new(
        purpose: PurposeId,
        kind: StatementKind,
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
        let kind =
            if self.is_signal() { StatementKind::SignalOptOut } else { StatementKind::OptOut };
        Self { kind, ..self }
    }

    #[must_use]
    pub fn with_kind(self, kind: StatementKind) -> Self {
        Self { kind, ..self }
    }

    /// Returns the statement as `event` records it again. It keeps its repeat, expiry or imports.
    #[must_use]
    pub fn rewritten(self, event: &Event, stated_at: Millis) -> Self {
        let new = Self::new(self.purpose(), self.kind, event.id, event.revision, stated_at);
        let new = Self { extra: self.extra, ..new };
        if self.companions().is_some() {
            Self { revision: self.revision, ..new }.with_revision(event.revision)
        } else {
            new
        }
    }

    /// Replaces a date that may be wrong with the earliest possible one for an opt-in, and with
    /// the latest for an opt-out. A consent keeps its duration.
    pub(in crate::state::preferences::store) fn redated(
        mut self,
        now: Millis,
        last_correct: Millis,
    ) -> Self {
        let stated_at = self.stated_at();
        if self.opts_in() && stated_at > last_correct {
            self.stated_at = U48::new(last_correct.0);
            if let Some(until) = self.valid_until() {
                self.extra = U48::new(last_correct.0 + until.0.saturating_sub(stated_at.0));
            }
        } else if !self.opts_in() {
            self.stated_at = U48::new(stated_at.min(now).0);
            self = self.with_repeat(self.repeated_at().min(now));
        }
        self
    }

    /// Returns the newest opt-out, with the last repeat of any of them. A repeat may have no event,
    /// so its time must not affect the hashed fields.
    pub fn newest<'a>(opt_outs: impl Iterator<Item = &'a Self>) -> Option<Self> {
        opt_outs.copied().reduce(|one, other| {
            let newer = std::cmp::max_by_key(one, other, Self::recency);
            newer.with_repeat(one.repeated_at().max(other.repeated_at()))
        })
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

    pub fn kind(&self) -> StatementKind {
        self.kind
    }

    pub fn change(&self) -> Change {
        if self.kind.opts_in() { Change::OptIn } else { Change::OptOut }
    }

    pub fn opts_in(&self) -> bool {
        self.kind.opts_in()
    }

    /// Returns whether the record is an opt-out, either stated by the person or from a browser
    /// signal.
    pub fn opts_out(&self) -> bool {
        !self.opts_in() && self.kind != StatementKind::Unconfirmed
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

    /// Returns whether the record comes from a browser signal rather than from the person's stated
    /// preference.
    pub fn is_signal(&self) -> bool {
        use StatementKind as Kind;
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
        use StatementKind as Kind;
        matches!(self.kind, Kind::InheritedPart | Kind::ReleasedPart | Kind::KeptPart)
    }

    /// Returns whether the record came from another identifier or namespace.
    pub fn is_copy(&self) -> bool {
        self.kind.is_linked() || matches!(self.layer(), Layer::Inherited | Layer::Kept)
    }

    /// Returns whether the record only reports an opt-out of another identifier or namespace.
    pub fn is_notice(&self) -> bool {
        self.kind.is_linked() || self.layer() == Layer::Inherited
    }

    pub fn is_lifted(&self) -> bool {
        self.kind == StatementKind::Lifted
    }

    #[must_use]
    pub(crate) fn for_purpose(self, purpose: PurposeId) -> Self {
        Self { purpose: purpose.0.to_be_bytes(), ..self }
    }

    pub fn awaits_confirmation(&self) -> bool {
        matches!(self.kind, StatementKind::Unconfirmed | StatementKind::Pending)
    }

    pub fn is_bounce(&self) -> bool {
        self.kind == StatementKind::Bounce
    }

    pub fn is_kept(&self) -> bool {
        self.layer() == Layer::Kept
    }

    pub(crate) fn selector(&self) -> Selector {
        Selector {
            purpose: self.purpose(),
            is_signal: self.is_signal(),
            layer: self.layer(),
            is_part: self.is_part(),
            is_named: self.is_kept() && self.companions() == Some(Companions::KEPT),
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
    ///
    /// A list's entry has no repeats, but returns a time early in 1970 that depends on its imports.
    /// That affects only statements with such a date, and changing it needs a new feature level.
    pub fn repeated_at(&self) -> Millis {
        Millis(if self.opts_in() { 0 } else { self.extra.get() })
    }

    /// Sets the last repeat of an opt-out, or clears it if `at` is 0. An opt-in is unchanged.
    #[must_use]
    pub fn with_repeat(self, at: Millis) -> Self {
        if self.opts_in() { self } else { Self { extra: U48::new(at.0), ..self } }
    }

    /// Returns the expiry time of an opt-in, if it has one.
    pub fn valid_until(&self) -> Option<Millis> {
        (self.kind == StatementKind::OptInUntil).then(|| Millis(self.extra.get()))
    }

    /// Sets the expiry of an [`OptInUntil`](StatementKind::OptInUntil). Other kinds are unchanged.
    #[must_use]
    pub fn with_expiry(self, until: Option<Millis>) -> Self {
        match (self.kind, until) {
            (StatementKind::OptInUntil, Some(until)) => Self { extra: U48::new(until.0), ..self },
            _ => self,
        }
    }

    /// Returns whether all imports that contributed to this entry of `list` have been undone.
    pub fn is_undone(&self, list: &ListInfo) -> bool {
        self.imports().are_all_undone(&list.undone)
    }

    /// Attributes a list's entry to the import of `row`, and to those of the entry that it
    /// replaces.
    #[must_use]
    pub fn imported_by(self, row: &ListRef, replaced: Option<&Self>) -> Self {
        self.with_imports(ImportRange::including(replaced.map(Self::imports), row.number))
    }

    /// Attributes a list's entry to the same imports as the entry that it replaces.
    #[must_use]
    pub fn with_imports_of(self, replaced: &Self) -> Self {
        self.with_imports(replaced.imports())
    }

    pub(in crate::state::preferences::store) fn imports(&self) -> ImportRange {
        ImportRange(self.extra.get())
    }

    pub(in crate::state::preferences::store) fn with_imports(self, range: ImportRange) -> Self {
        Self { extra: U48::new(range.0), ..self }
    }
}
