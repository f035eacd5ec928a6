//! The packed in-memory preference record.

mod companions;
mod rows;

use std::{cmp::Ordering, collections::BTreeSet};

use uuid::Uuid;

use crate::state::registry::NamespaceId;
use crate::{
    command::{Change, Signal},
    event::{Event, EventKind},
    ids::{EventId, Millis, Revision},
    limits,
    registry::PurposeId,
    token::Token,
};

pub use companions::Companions;
pub use rows::{REPEAT_BYTES, ROW_BYTES, from_repeat_row, from_row, repeat_row, row};

/// The sequence numbers of the first and last imports that wrote a preference record or an
/// identifier link. An import without a sequence number cannot be undone. If any such import wrote
/// the record or link, both numbers are 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImportRange(pub u64);

impl ImportRange {
    /// Returns the range `before` extended to include import `number`.
    pub fn including(before: Option<Self>, number: u32) -> Self {
        let (first, last) = before.map_or((number, number), Self::numbers);
        if first == 0 || number == 0 {
            return Self(0);
        }
        Self(u64::from(first.min(number)) << 20 | u64::from(last.max(number)))
    }

    /// Returns the smallest range that includes both.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        let (first, last) = other.numbers();
        Self::including(Some(Self::including(Some(self), first)), last)
    }

    pub fn is_permanent(self) -> bool {
        self.0 == 0
    }

    /// Returns whether import `number` is in the range. A permanent range contains every import.
    pub fn contains(self, number: u32) -> bool {
        let (first, last) = self.numbers();
        self.is_permanent() || (first..=last).contains(&number)
    }

    pub fn starts_after(self, number: u32) -> bool {
        self.numbers().0 > number
    }

    fn numbers(self) -> (u32, u32) {
        let number = |bits: u64| u32::try_from(bits & u64::from(limits::MAX_IMPORTS_PER_LIST));
        (number(self.0 >> 20).unwrap_or_default(), number(self.0).unwrap_or_default())
    }

    pub fn are_all_undone(self, undone: &BTreeSet<u32>) -> bool {
        let (first, last) = self.numbers();
        first > 0 && (first..=last).all(|number| undone.contains(&number))
    }
}

/// The meaning and source of a record, encoded as the first byte of its row.
///
/// Browser signals are stored separately from stated preferences, so a subject can have one of each
/// for the same purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub enum RecordKind {
    /// The person opted out.
    OptOut = 1,
    /// The person opted in.
    OptIn = 2,
    /// A browser signal opted the person out.
    SignalOptOut = 3,
    /// A copy of a linked identifier's opt-out, from before feature level 17.
    LinkedOptOut = 20,
    /// A copy of a linked identifier's browser signal, from before feature level 17.
    LinkedSignal = 21,
    /// A tombstone for an opt-out that was removed, for example by unlinking. It preserves the
    /// revision of the subject's latest event, which is needed to read the subject's history.
    Released = 22,
    /// A tombstone for a browser signal opt-out that was removed.
    ReleasedSignal = 23,
    /// The person opted in until an expiry time, which is stored in the record's `extra` field.
    OptInUntil = 24,
    /// The person requested a double opt-in but has not confirmed it yet.
    Unconfirmed = 25,
    // See `Layer` for the remaining kinds.
    Inherited = 26,
    InheritedSignal = 27,
    ReleasedInherited = 28,
    ReleasedInheritedSignal = 29,
    Kept = 30,
    KeptSignal = 31,
    ReleasedKept = 32,
    Separate = 33,
    Erasure = 34,
    ParentToken = 35,
    ChildToken = 36,
    SuffixToken = 37,
    Bounce = 38,
    ReleasedBounce = 39,
    Pending = 40,
    ConnectsFrom = 41,
    ConnectsTo = 42,
    Mark = 43,
    // See `Record::is_part`.
    InheritedPart = 44,
    ReleasedPart = 45,
    KeptPart = 46,
}

/// Records in different layers never replace each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    /// A statement of the person or of a list.
    Stated,
    /// The person's last opt-out, while an opt-in occupies the `Stated` layer.
    Separate,
    /// The newest inherited opt-out.
    Inherited,
    /// An inherited opt-out that has become a statement.
    Kept,
    /// The opt-out of `*` that an erasure leaves. It is never inherited.
    Erasure,
    /// A list's report that the address cannot be reached. It is never inherited.
    Bounce,
    /// A double opt-in that was requested while the purpose was denied. It affects no decision.
    Pending,
    /// One of the two identifiers that a token connected, with its `RecordKind`. See
    /// `people::connectors`.
    Connector(u8),
    /// A mark, or a pointer to another token, with its `RecordKind`. See `people::pointers`.
    Pointer(u8),
}

impl RecordKind {
    /// Returns the kind of record written by a change from the given source.
    pub fn for_change(change: Change, signal: Signal) -> Self {
        match (change, signal) {
            (Change::OptIn, _) => Self::OptIn,
            (Change::OptOut, Signal::Gpc) => Self::SignalOptOut,
            (Change::OptOut, Signal::Unconfirmed) => Self::Unconfirmed,
            (Change::OptOut, _) => Self::OptOut,
        }
    }

    /// Returns the kind of record that `event` writes for one of its changes.
    pub fn for_event(event: &Event, change: Change) -> Self {
        let direct = Self::for_change(change, event.signal);
        match (event.kind, direct) {
            (EventKind::Released, _) if event.is_bounce() => Self::ReleasedBounce,
            _ if event.is_bounce() => Self::Bounce,
            (EventKind::Released, Self::SignalOptOut) => Self::ReleasedSignal,
            (EventKind::Released, _) => Self::Released,
            // An opt-out that comes from the parent namespace is stored as a direct opt-out, not as
            // an opt-out propagated from a linked identifier.
            (_, direct) if event.from_parent => direct,
            (_, Self::OptOut) if event.follows.is_some() => Self::LinkedOptOut,
            (_, Self::SignalOptOut) if event.follows.is_some() => Self::LinkedSignal,
            (_, Self::OptIn) if event.valid_until.is_some() => Self::OptInUntil,
            _ => direct,
        }
    }

    pub fn layer(self) -> Layer {
        match self {
            Self::Separate => Layer::Separate,
            Self::Inherited
            | Self::InheritedSignal
            | Self::ReleasedInherited
            | Self::ReleasedInheritedSignal
            | Self::InheritedPart
            | Self::ReleasedPart => Layer::Inherited,
            Self::Kept | Self::KeptSignal | Self::ReleasedKept | Self::KeptPart => Layer::Kept,
            Self::Erasure => Layer::Erasure,
            Self::Bounce | Self::ReleasedBounce => Layer::Bounce,
            Self::Pending => Layer::Pending,
            Self::ConnectsFrom | Self::ConnectsTo => Layer::Connector(self as u8),
            Self::ParentToken | Self::ChildToken | Self::SuffixToken | Self::Mark => {
                Layer::Pointer(self as u8)
            }
            _ => Layer::Stated,
        }
    }

    pub fn opts_in(self) -> bool {
        matches!(self, Self::OptIn | Self::OptInUntil)
    }

    /// Returns whether the record is what an imported row writes, if it is in a list.
    pub fn is_entry(self) -> bool {
        matches!(self, Self::OptOut | Self::Bounce)
    }

    /// Returns whether the record is a copy from before feature level 17.
    pub fn is_linked(self) -> bool {
        matches!(self, Self::LinkedOptOut | Self::LinkedSignal)
    }
}

/// The lookup key of a subject: a token within a namespace or list partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(Rust, packed)]
pub struct Key {
    token: [u8; 16],
    generation: u16,
    namespace: u16,
}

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

impl Key {
    pub fn new(namespace: NamespaceId, token: Token) -> Self {
        Self { token: token.bytes, generation: token.generation, namespace: namespace.0 }
    }

    pub fn namespace(&self) -> NamespaceId {
        NamespaceId(self.namespace)
    }

    pub fn token(&self) -> Token {
        Token { generation: self.generation, bytes: self.token }
    }

    /// Encodes the big-endian namespace ID, followed by the token.
    pub fn to_bytes(self) -> [u8; 20] {
        let mut bytes = [0; 20];
        bytes[..2].copy_from_slice(&self.namespace.to_be_bytes());
        bytes[2..].copy_from_slice(&self.token().to_bytes());
        bytes
    }

    pub fn from_bytes([high, low, token @ ..]: [u8; 20]) -> Self {
        Self::new(NamespaceId(u16::from_be_bytes([high, low])), Token::from_bytes(token))
    }

    /// Returns the first 16 bits of the token. Prefixes sort in the same order as keys. They are
    /// uniformly distributed, because tokens are the output of a keyed hash.
    pub fn prefix(&self) -> usize {
        usize::from(u16::from_be_bytes([self.token[0], self.token[1]]))
    }

    /// Returns the first 64 bits of the token, which sort in the same order as keys.
    pub fn leading_bits(&self) -> u64 {
        u64::from_be_bytes(self.token.first_chunk().copied().unwrap_or_default())
    }
}

impl Ord for Key {
    /// Compares the fields in order. The token is compared as an integer, which avoids `memcmp`.
    fn cmp(&self, other: &Self) -> Ordering {
        let fields = |key: &Self| (u128::from_be_bytes(key.token), key.generation, key.namespace);
        fields(self).cmp(&fields(other))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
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
