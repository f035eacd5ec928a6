//! The row encoding of a record, which is used for hashing and snapshots.

use uuid::Uuid;

use super::{Key, Record, RecordKind, Selector};
use crate::{EventId, Millis, registry::PurposeId};

/// The size of an encoded record in bytes. A record fits exactly in one SHA-256 block, together
/// with the hash's padding.
pub const ROW_BYTES: usize = 55;

/// The size in bytes of an encoded record's prefix, which is everything before the event ID. The
/// prefix identifies the subject, the purpose and whether the record came from a signal.
const PREFIX_BYTES: usize = 23;

/// The size in bytes of a snapshot row that stores the time at which a person last repeated an
/// opt-out. The row consists of the same prefix as the opt-out's own row, followed by a timestamp.
pub const REPEAT_BYTES: usize = PREFIX_BYTES + 8;

/// Encodes a record and its key in big-endian order. The fields and their sizes in bytes are: kind
/// (1), namespace (2), purpose (2), generation (2), token (16), event ID (16), revision (8), time
/// (8).
pub fn row(key: &Key, record: &Record) -> [u8; ROW_BYTES] {
    let mut row = [0; ROW_BYTES];
    row[0] = record.kind as u8;
    row[1..3].copy_from_slice(&key.namespace.to_be_bytes());
    row[3..5].copy_from_slice(&record.purpose);
    row[5..7].copy_from_slice(&key.generation.to_be_bytes());
    row[7..23].copy_from_slice(&key.token);
    row[23..39].copy_from_slice(&record.event_id);
    row[39..47].copy_from_slice(&record.revision.get().to_be_bytes());
    row[47..55].copy_from_slice(&record.stated_at().0.to_be_bytes());
    row
}

/// Decodes a row, or returns `None` if [`row`] could not have produced it.
pub fn from_row(row: &[u8; ROW_BYTES]) -> Option<(Key, Record)> {
    let two = |at: usize| u16::from_be_bytes([row[at], row[at + 1]]);
    let mut token = [0; 16];
    token.copy_from_slice(&row[7..23]);
    let mut event_id = [0; 16];
    event_id.copy_from_slice(&row[23..39]);
    let (_, revision) = row[..47].split_last_chunk::<8>()?;
    let (_, stated_at) = row.split_last_chunk::<8>()?;
    let kind = RecordKind::try_from(i32::from(row[0])).ok()?;
    let revision = u64::from_be_bytes(*revision);
    let stated_at = Millis(u64::from_be_bytes(*stated_at));
    if revision >> 48 != 0 || stated_at > Millis::MAX {
        return None;
    }
    let key = Key { token, generation: two(5), namespace: two(1) };
    let record = Record::new(
        PurposeId(two(3)),
        kind,
        EventId(Uuid::from_bytes(event_id)),
        revision,
        stated_at,
    );
    Some((key, record))
}

/// Encodes a record's `extra` field for a snapshot.
pub fn repeat_row(key: &Key, record: &Record) -> [u8; REPEAT_BYTES] {
    let mut repeat = [0; REPEAT_BYTES];
    repeat[..PREFIX_BYTES].copy_from_slice(&row(key, record)[..PREFIX_BYTES]);
    repeat[PREFIX_BYTES..].copy_from_slice(&record.extra_time().0.to_be_bytes());
    repeat
}

/// Decodes the output of [`repeat_row`] into the subject key, the selector and the timestamp.
pub fn from_repeat_row(repeat: &[u8; REPEAT_BYTES]) -> Option<(Key, Selector, Millis)> {
    let mut row = [0; ROW_BYTES];
    row[..PREFIX_BYTES].copy_from_slice(&repeat[..PREFIX_BYTES]);
    row[ROW_BYTES - 8..].copy_from_slice(&repeat[PREFIX_BYTES..]);
    let (key, record) = from_row(&row)?;
    Some((key, record.selector(), record.stated_at()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, Token, state::registry::NamespaceId};

    #[test]
    fn row_round_trips_and_invalid_rows_are_rejected() {
        let key = Key::new(NamespaceId(0x0102), Token { generation: 0x0304, bytes: [5; 16] });
        let id = EventId::new(Millis(6), [7; 10]);
        let record = Record::new(PurposeId(0x0809), RecordKind::OptIn, id, 10, Millis(11));
        let mut bytes = row(&key, &record);
        assert_eq!(from_row(&bytes), Some((key, record)));
        assert_eq!(record.event_id(), id);
        assert_eq!(record.revision(), 10);
        assert_eq!((record.stated_at(), record.received_at()), (Millis(11), Millis(11)));
        assert_eq!(record.purpose(), PurposeId(0x0809));
        bytes[0] = 3;
        let (_, signal_record) = from_row(&bytes).unwrap();
        assert_eq!(signal_record.change(), Change::OptOut);
        assert!(signal_record.is_signal() && !record.is_signal());
        bytes[0] = 4;
        assert_eq!(from_row(&bytes), None);
        bytes[0] = 1;
        bytes[39] = 1;
        assert_eq!(from_row(&bytes), None);
    }
}
