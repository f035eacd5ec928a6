//! Records as a node sends them to gates.

use super::Records;
use crate::registry::PurposeId;
use crate::state::preferences::store::record::{Key, Packed, ROW_BYTES};

/// A record of any type, which can be copied to another table but not read.
pub struct GateRow {
    pub key: Key,
    pub(super) record: Packed,
}

impl GateRow {
    /// The encoded size: the record's row, followed by its `extra` field in eight bytes.
    pub const BYTES: usize = ROW_BYTES + 8;

    pub(crate) fn purpose(&self) -> PurposeId {
        self.record.purpose()
    }

    pub fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend(self.record.row(&self.key));
        bytes.extend(self.record.extra().to_be_bytes());
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (row, extra) = bytes.split_first_chunk()?;
        let (key, record) = Packed::from_row(row)?;
        Some(Self { key, record: record.with_extra(u64::from_be_bytes(extra.try_into().ok()?)) })
    }
}

impl Records {
    /// Returns all records in snapshot order.
    pub fn gate_rows(&self) -> impl Iterator<Item = GateRow> {
        self.select(|_| true).map(|(key, record)| GateRow { key, record })
    }

    pub fn gate_rows_of(&self, key: Key) -> impl Iterator<Item = GateRow> {
        self.get(&key).packed().map(move |&record| GateRow { key, record })
    }

    pub fn put_gate_row(&mut self, row: &GateRow) {
        self.put_packed(row.key, row.record);
    }
}
