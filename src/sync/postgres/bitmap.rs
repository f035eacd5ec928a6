//! One bit per row of a table with an integer primary key, which is set if the row is allowed.
//!
//! Looking up each identifier of a row costs about 50 times as much as reading the row. The view
//! and the policy therefore use the bit instead, but only for a row version that is older than the
//! *horizon*: the oldest transaction that was running when the last finished run began. That run
//! has read such a version, so its identifiers are known. Newer versions use the lookups.
//!
//! The bits change in the same transaction as the decisions, and are valid only for the writer that
//! stored them. A row that the run did not read has no bit set.

use std::{
    collections::HashSet,
    hash::{BuildHasher as _, BuildHasherDefault, Hasher, RandomState},
};

use anyhow::Result;
use tokio_postgres::{Error, Row, Transaction};

use super::{
    PostgresConfig,
    connect::{Connection, describe, redact},
};
use crate::{
    limits::MAX_BITMAP_KEYS,
    status::Status,
    target::{Change, Key},
};

/// Size of a stored part of the bitmap. It stays below the size at which values are compressed.
const CHUNK_BYTES: usize = 1_024;
const CHUNK_KEYS: i64 = 8 * 1_024;

/// Stands for the identifiers of a row that cannot be checked.
const NEVER_ALLOWED: u64 = 0;

/// The rows that one run has read.
pub struct RowSet {
    pub key_column: String,
    /// Identifies the last application of the setup script.
    script_id: String,
    table_oid: u32,
    horizon: String,
    /// The primary key of each row, and the hashes of its identifiers. Null repeats another one.
    keys: Vec<i64>,
    hashes: Vec<u64>,
    width: usize,
}

impl RowSet {
    /// Reads the horizon. Returns `None` unless the setup script has chosen a key column.
    pub async fn begin(
        connection: &Connection,
        config: &PostgresConfig,
        status_table: &str,
    ) -> Result<Option<Self>> {
        // The status table of an earlier script lacks these columns. A column that replaced one of
        // the same name is not the one that the policy and the view read.
        let query = format!(
            "SELECT chosen, attrelid, pg_snapshot_xmin(pg_current_snapshot())::text,
              coalesce(to_jsonb(status) ->> 'script_id', '')
            FROM {status_table} AS status, pg_attribute,
              LATERAL (SELECT to_jsonb(status) ->> 'key_column') AS script (chosen)
            WHERE to_jsonb(status) ->> 'layout' = $2 AND attrelid = to_regclass($1)
              AND attname = chosen AND has_column_privilege(attrelid, attnum, 'SELECT')
              AND EXISTS (
                SELECT FROM pg_index WHERE indrelid = attrelid AND indisprimary
                  AND indnkeyatts = 1 AND indkey[0] = attnum)
              AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhparent = attrelid)
              AND NOT EXISTS (
                SELECT FROM pg_attribute AS used
                WHERE used.attrelid = to_regclass($1) AND used.attname = ANY ($3::text[] || chosen)
                  AND NOT EXISTS (
                    SELECT FROM pg_depend
                    WHERE refobjid = used.attrelid AND refobjsubid = used.attnum
                      AND classid IN ('pg_policy'::regclass, 'pg_rewrite'::regclass)))"
        );
        let columns: Vec<_> = config.columns.keys().collect();
        let (table, layout) = (config.audience_source(), config.layout());
        let row = connection.client.query_opt(&query, &[&table, &layout, &columns]).await;
        Ok(row.map_err(describe)?.map(|row| Self {
            key_column: row.get(0),
            table_oid: row.get(1),
            horizon: row.get(2),
            script_id: row.get(3),
            keys: Vec::new(),
            hashes: Vec::new(),
            width: config.columns.len(),
        }))
    }

    /// Adds rows whose primary key follows their identifiers.
    pub fn add(&mut self, rows: &[Row], people: &[Vec<Key>], bitmap: &Bitmap) -> Result<()> {
        for (row, keys) in rows.iter().zip(people) {
            self.keys.push(row.try_get(self.width).map_err(redact)?);
            if !keys.is_empty() && keys.iter().all(Key::is_storable) {
                let hashes = keys.iter().map(|key| bitmap.hasher.hash_one(key));
                self.hashes.extend(hashes.cycle().take(self.width));
            } else {
                self.hashes.extend(std::iter::repeat_n(NEVER_ALLOWED, self.width));
            }
        }
        Ok(())
    }

    /// Returns the first key of the first chunk and the last key, unless they are too far apart.
    fn range(&self) -> Option<(i64, i64)> {
        let (first, last) = (self.keys.iter().min(), self.keys.iter().max());
        let first = first.unwrap_or(&0).div_euclid(CHUNK_KEYS) * CHUNK_KEYS;
        let last = *last.unwrap_or(&0);
        (last.checked_sub(first)? < MAX_BITMAP_KEYS).then_some((first, last))
    }
}

/// Uses a hash as its own hash.
#[derive(Default)]
struct Identity(u64);

impl Hasher for Identity {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = u64::from_ne_bytes(bytes.try_into().unwrap_or_default());
    }
}

#[derive(Default)]
pub struct Bitmap {
    hasher: RandomState,
    /// The hashes of the identifiers that are not known to be allowed.
    denied: HashSet<u64, BuildHasherDefault<Identity>>,
    /// The hashes of the removed identifiers. They stay denied while `rows` may contain them.
    removed: HashSet<u64, BuildHasherDefault<Identity>>,
    /// The rows of a run whose identifiers have been read, but may not all have been checked.
    offered: Option<RowSet>,
    /// The rows and the range of keys that the stored bitmap describes.
    rows: Option<(RowSet, (i64, i64))>,
    /// The first key and the bits that are in the database.
    stored: (i64, Vec<u8>),
}

/// The chunks to store, with their numbers.
#[derive(Default)]
pub struct Chunks {
    numbers: Vec<i64>,
    bits: Vec<Vec<u8>>,
}

/// The description of a bitmap in the status table.
pub struct Header {
    pub script_id: String,
    pub table_oid: u32,
    pub horizon: String,
    pub first: i64,
    pub last: i64,
}

impl Bitmap {
    /// Makes the next write replace all chunks, which reverts manual changes.
    pub fn forget_stored(&mut self) {
        self.stored = Default::default();
    }

    pub fn deny(&mut self, key: &Key) {
        self.denied.insert(self.hasher.hash_one(key));
    }

    /// Applies changed decisions, and returns the chunks that change with them.
    pub fn apply(&mut self, changes: &[Change]) -> Chunks {
        let mut is_changed = false;
        for Change { key, after, .. } in changes {
            let hash = self.hasher.hash_one(key);
            is_changed |= match after {
                Some(outcome) if outcome.allowed => self.denied.remove(&hash),
                _ => self.denied.insert(hash),
            };
            match after {
                Some(_) => self.removed.remove(&hash),
                None => self.removed.insert(hash),
            };
        }
        if is_changed { self.compute() } else { Chunks::default() }
    }

    pub fn offer(&mut self, rows: Option<RowSet>, status: &Status) {
        let message = "table has primary keys that are too far apart for the row bitmap, which \
                       slows queries down; apply the output of `refrain sync sql` again";
        let is_sparse = rows.as_ref().is_some_and(|rows| rows.range().is_none());
        status.set_skipped("sparse_keys", usize::from(is_sparse), message);
        self.offered = rows;
    }

    /// Switches to the offered rows, all of whose identifiers must have been decided.
    pub fn publish(&mut self) -> Option<(Header, Chunks)> {
        for hash in self.removed.drain() {
            self.denied.remove(&hash);
        }
        self.rows = self.offered.take().and_then(|rows| rows.range().map(|range| (rows, range)));
        let chunks = self.compute();
        let (rows, (first, last)) = self.rows.as_ref()?;
        let header = Header {
            script_id: rows.script_id.clone(),
            table_oid: rows.table_oid,
            horizon: rows.horizon.clone(),
            first: *first,
            last: *last,
        };
        Some((header, chunks))
    }

    fn compute(&mut self) -> Chunks {
        let Some((rows, (first, last))) = &self.rows else {
            self.stored = Default::default();
            return Chunks::default();
        };
        let offset = |key: i64| usize::try_from(key - first).unwrap_or_default();
        let mut bits = vec![0_u8; (offset(*last) / 8 + 1).next_multiple_of(CHUNK_BYTES)];
        let mut denied = Vec::new();
        for (key, hashes) in rows.keys.iter().zip(rows.hashes.chunks(rows.width)) {
            let offset = offset(*key);
            bits[offset / 8] |= 1 << (offset % 8);
            if hashes.iter().any(|hash| *hash == NEVER_ALLOWED || self.denied.contains(hash)) {
                denied.push(offset);
            }
        }
        // Clearing last also covers a key that is no longer unique.
        for offset in denied {
            bits[offset / 8] &= !(1 << (offset % 8));
        }
        let (mut chunks, (old_first, old_bits)) = (Chunks::default(), &self.stored);
        let mut old = old_bits.chunks(CHUNK_BYTES).filter(|_| old_first == first);
        for (number, chunk) in (first / CHUNK_KEYS..).zip(bits.chunks(CHUNK_BYTES)) {
            if old.next() != Some(chunk) {
                chunks.numbers.push(number);
                chunks.bits.push(chunk.to_vec());
            }
        }
        self.stored = (*first, bits);
        chunks
    }
}

impl Chunks {
    pub async fn store(&self, transaction: &Transaction<'_>, table: &str) -> Result<(), Error> {
        if !self.numbers.is_empty() {
            let upsert = format!(
                "INSERT INTO {table} SELECT * FROM unnest($1::int8[], $2::bytea[]) \
                 ON CONFLICT (chunk) DO UPDATE SET bits = excluded.bits"
            );
            transaction.execute(&upsert, &[&self.numbers, &self.bits]).await?;
        }
        Ok(())
    }
}

impl Header {
    /// Returns the numbers of the first and the last chunk.
    pub fn chunks(&self) -> [i64; 2] {
        [self.first, self.last].map(|key| key.div_euclid(CHUNK_KEYS))
    }
}
