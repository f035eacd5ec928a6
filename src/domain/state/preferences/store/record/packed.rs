//! The form of a record in memory, and its row in hashes, snapshots and updates of gates.

use sha2::{Digest as _, Sha256};

use super::{
    Key, Layer, Pointer, PointerKind, Record, Selector, Statement, StatementKind, StoredMark,
    Tombstone, U48,
};
use crate::{Millis, registry::PurposeId};

/// The size of an encoded record in bytes. A record fits exactly in one SHA-256 block, together
/// with the hash's padding.
pub const ROW_BYTES: usize = 55;

/// The size in bytes of an encoded record's prefix, which is everything before the event ID. The
/// prefix identifies the subject, the purpose and whether the record came from a signal.
const PREFIX_BYTES: usize = 23;

/// The size in bytes of a snapshot row that stores a statement's `extra` field. The row consists of
/// the same prefix as the statement's own row, followed by that field.
pub const REPEAT_BYTES: usize = PREFIX_BYTES + 8;

/// The first byte of a mark's row.
const MARK_KIND: u8 = 43;

/// A record in 37 bytes. The variant is stored in the unused values of [`StatementKind`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::state::preferences::store) enum Packed {
    /// Includes tombstones and pending opt-ins.
    Statement(Statement),
    Pointer(Pointer),
    Mark(StoredMark),
}

/// The identity of a record among those of its subject. Snapshots list records in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::state::preferences::store) struct Slot {
    purpose: PurposeId,
    is_signal: bool,
    place: Place,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    Statement { layer: Layer, is_part: bool, is_named: bool },
    Connector(PointerKind),
    Pointer(PointerKind),
    Mark,
}

impl From<Selector> for Slot {
    fn from(Selector { purpose, is_signal, layer, is_part, is_named }: Selector) -> Self {
        Self { purpose, is_signal, place: Place::Statement { layer, is_part, is_named } }
    }
}

impl Packed {
    pub fn unpack(&self) -> Record<'_> {
        match self {
            Self::Statement(one) if one.kind.is_active() => Record::Statement(one),
            Self::Statement(one) if one.kind == StatementKind::Pending => Record::Pending(one),
            Self::Statement(one) => Record::Tombstone(Tombstone(one)),
            Self::Pointer(pointer) => Record::Pointer(pointer),
            Self::Mark(mark) => Record::Mark(mark),
        }
    }

    /// Returns the record if it is a statement that can affect a decision.
    pub fn active(&self) -> Option<&Statement> {
        match self {
            Self::Statement(one) if one.kind.is_active() => Some(one),
            Self::Statement(_) | Self::Pointer(_) | Self::Mark(_) => None,
        }
    }

    pub fn purpose(&self) -> PurposeId {
        match self {
            Self::Statement(one) => one.purpose(),
            Self::Pointer(_) | Self::Mark(_) => PurposeId::ROOT,
        }
    }

    pub fn slot(&self) -> Slot {
        let place = match self {
            Self::Statement(one) => return one.selector().into(),
            Self::Pointer(pointer) if pointer.is_connector() => Place::Connector(pointer.kind),
            Self::Pointer(pointer) => Place::Pointer(pointer.kind),
            Self::Mark(_) => Place::Mark,
        };
        Slot { purpose: PurposeId::ROOT, is_signal: false, place }
    }

    /// Returns a statement's `extra` field, which is not part of its row. 0 means unset.
    pub fn extra(&self) -> u64 {
        match self {
            Self::Statement(one) => one.extra.get(),
            Self::Pointer(_) | Self::Mark(_) => 0,
        }
    }

    pub fn with_extra(self, extra: u64) -> Self {
        match self {
            Self::Statement(one) => Self::Statement(Statement { extra: U48::new(extra), ..one }),
            Self::Pointer(_) | Self::Mark(_) => self,
        }
    }

    /// Corrects the time in the record's row. See [`Statement::redated`].
    pub fn redated(mut self, now: Millis, last_correct: Millis) -> Self {
        match &mut self {
            Self::Statement(one) => *one = one.redated(now, last_correct),
            // Only a reset to early 1970 lowers these numbers, but replicas must agree on that too.
            Self::Pointer(Pointer { within: number, .. }) | Self::Mark(StoredMark(number)) => {
                *number = U48::new(number.get().min(now.0));
            }
        }
        self
    }

    pub fn hash(&self, key: &Key) -> [u8; 32] {
        let mut hash = Sha256::new_with_prefix(self.row(key));
        if let Some(at) = self.active().and_then(Statement::valid_until) {
            hash.update(at.0.to_be_bytes());
        }
        hash.finalize().into()
    }

    /// Encodes a record and its key in big-endian order. The fields and their sizes in bytes are:
    /// kind (1), namespace (2), purpose (2), generation (2), token (16), event ID (16), revision
    /// (8), time (8).
    ///
    /// A pointer has its target in place of the event ID, and its namespace in place of the time. A
    /// mark has its number in place of the time.
    pub fn row(&self, key: &Key) -> [u8; ROW_BYTES] {
        let (kind, id, revision, time) = match *self {
            Self::Statement(one) => {
                (one.kind as u8, one.event_id, one.revision.get(), one.stated_at)
            }
            Self::Pointer(Pointer { kind, to, within }) => (kind as u8, to, 0, within),
            Self::Mark(StoredMark(number)) => (MARK_KIND, [0; 16], 0, number),
        };
        let mut row = [0; ROW_BYTES];
        row[0] = kind;
        row[1..3].copy_from_slice(&key.namespace.to_be_bytes());
        row[3..5].copy_from_slice(&self.purpose().0.to_be_bytes());
        row[5..7].copy_from_slice(&key.generation.to_be_bytes());
        row[7..23].copy_from_slice(&key.token);
        row[23..39].copy_from_slice(&id);
        row[39..47].copy_from_slice(&revision.to_be_bytes());
        row[47..55].copy_from_slice(&time.get().to_be_bytes());
        row
    }

    /// Decodes a row, or returns `None` if [`Self::row`] could not have produced it.
    pub fn from_row(row: &[u8; ROW_BYTES]) -> Option<(Key, Self)> {
        let two = |at: usize| u16::from_be_bytes([row[at], row[at + 1]]);
        let key = Key { token: *row[7..].first_chunk()?, generation: two(5), namespace: two(1) };
        let id = *row[23..].first_chunk()?;
        let revision = u64::from_be_bytes(*row[39..].first_chunk()?);
        let time = u64::from_be_bytes(*row.last_chunk()?);
        if revision >> 48 != 0 || time > Millis::MAX.0 {
            return None;
        }
        if let Ok(kind) = StatementKind::try_from(i32::from(row[0])) {
            let statement = Statement {
                event_id: id,
                revision: U48::new(revision),
                stated_at: U48::new(time),
                extra: U48::new(0),
                purpose: [row[3], row[4]],
                kind,
            };
            return Some((key, Self::Statement(statement)));
        }
        let record = match PointerKind::try_from(i32::from(row[0])) {
            Ok(kind) => Self::Pointer(Pointer { kind, to: id, within: U48::new(time) }),
            Err(_) => Self::Mark(StoredMark(U48::new(time))),
        };
        // Rejects an unknown kind, and a value in a field that the kind does not use.
        (record.row(&key) == *row).then_some((key, record))
    }

    /// Encodes a statement's `extra` field for a snapshot.
    pub fn repeat_row(&self, key: &Key) -> [u8; REPEAT_BYTES] {
        let mut repeat = [0; REPEAT_BYTES];
        repeat[..PREFIX_BYTES].copy_from_slice(&self.row(key)[..PREFIX_BYTES]);
        repeat[PREFIX_BYTES..].copy_from_slice(&self.extra().to_be_bytes());
        // The prefix lacks this part of the selector, and the field leaves its first byte free.
        repeat[PREFIX_BYTES] =
            u8::from(matches!(self, Self::Statement(one) if one.selector().is_named));
        repeat
    }

    /// Decodes the output of [`Self::repeat_row`] into the key, the selector and the field.
    pub fn from_repeat_row(repeat: &[u8; REPEAT_BYTES]) -> Option<(Key, Selector, Millis)> {
        let mut row = [0; ROW_BYTES];
        row[..PREFIX_BYTES].copy_from_slice(&repeat[..PREFIX_BYTES]);
        row[ROW_BYTES - 7..].copy_from_slice(&repeat[PREFIX_BYTES + 1..]);
        let is_named = bool::try_from(repeat[PREFIX_BYTES]).ok()?;
        let (key, Self::Statement(one)) = Self::from_row(&row)? else {
            return None;
        };
        Some((key, Selector { is_named, ..one.selector() }, one.stated_at()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{EventId, Mark, Token, state::registry::NamespaceId};

    const TOKEN: Token = Token { generation: 0x0304, bytes: [5; 16] };

    fn statement(kind: StatementKind) -> Packed {
        let id = EventId::new(Millis(6), [7; 10]);
        Packed::Statement(Statement::new(PurposeId::ROOT, kind, id, 10, Millis(11)))
    }

    /// Returns records in the order in which every release writes them to snapshots.
    fn records() -> [Packed; 9] {
        let pointer = |kind| Packed::Pointer(Pointer::new(kind, TOKEN, NamespaceId(9)));
        [
            statement(StatementKind::OptIn),
            statement(StatementKind::Pending),
            pointer(PointerKind::ConnectsFrom),
            pointer(PointerKind::ConnectsTo),
            pointer(PointerKind::ParentToken),
            pointer(PointerKind::ChildToken),
            pointer(PointerKind::SuffixToken),
            Packed::Mark(StoredMark::new(Mark::Shared, 12)),
            statement(StatementKind::SignalOptOut),
        ]
    }

    #[test]
    fn record_and_key_are_packed() {
        assert_eq!(size_of::<Packed>(), 37);
        assert_eq!(size_of::<Key>(), 20);
    }

    #[test]
    fn slots_sort_in_snapshot_order() {
        assert!(records().is_sorted_by(|one, next| one.slot() < next.slot()));
    }

    #[test]
    fn row_round_trips_and_invalid_rows_are_rejected() {
        let key = Key::new(NamespaceId(0x0102), TOKEN);
        assert_eq!(records().map(|one| one.row(&key)[0]), [2, 40, 41, 42, 35, 36, 37, 43, 3]);
        for record in records() {
            assert_eq!(Packed::from_row(&record.row(&key)), Some((key, record)));
            let with_byte = |at: usize, value| {
                let mut row = record.row(&key);
                row[at] = value;
                Packed::from_row(&row)
            };
            assert_eq!(with_byte(0, 4), None, "unknown kind");
            assert_eq!(with_byte(39, 1), None, "revision too large");
            let has_revision = matches!(record, Packed::Statement(_));
            assert_eq!(with_byte(46, 1).is_some(), has_revision);
        }
    }
}
