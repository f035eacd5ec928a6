//! One shard of the record table.

use std::iter;

use super::{Attached, Contribution, Number, SubjectRecords, tie_table::TieTable};
use crate::region::Region;
use crate::state::preferences::store::link_row::Link;
use crate::state::preferences::store::record::{ImportRange, Key, Packed, Slot};
use crate::state::preferences::store::table::CompactMap;

/// Most subjects have a single record, which is stored inline in `first`.
#[derive(Debug, Clone, Default)]
pub struct Shard {
    pub first: CompactMap<FirstRecord>,
    /// The subjects with exactly two records, such as an opt-in and an inherited opt-out. They are
    /// not in `first`.
    pub pairs: CompactMap<[Packed; 2]>,
    /// The second and later records of the subjects that have more.
    pub more: CompactMap<Vec<Packed>, false>,
    /// Maps each linked identifier to the next identifier in the person's ring.
    pub links: CompactMap<Link>,
    /// The imports that created each link in an imported list. Excluded from the state hash.
    pub link_imports: CompactMap<ImportRange>,
    /// The region of each subject, if one was recorded.
    pub regions: CompactMap<Region>,
    pub numbers: CompactMap<Number>,
    pub devices: CompactMap<Box<[Attached]>>,
    pub attachment_count: u64,
    pub tied: TieTable,
    /// The approximate size of `tied` in a snapshot.
    pub tied_bytes: u64,
    pub contributions: CompactMap<Vec<Contribution>>,
    pub contribution_count: u64,
    pub records: u64,
    /// The number of records whose `extra` field is set.
    pub extra_count: u64,
}

#[derive(Debug, Clone, Copy)]
pub struct FirstRecord {
    pub record: Packed,
    /// Whether the subject has further records in `Shard::more`.
    pub more: bool,
}

impl Shard {
    pub fn get(&self, key: &Key) -> SubjectRecords<'_> {
        match self.first.get(key) {
            Some(first) => self.records(key, first),
            None => SubjectRecords::new(self.pairs.get(key).map_or(&[], |pair| pair)),
        }
    }

    /// Returns the subjects in an order that differs between nodes.
    pub fn subjects(&self) -> impl Iterator<Item = (&Key, SubjectRecords<'_>)> {
        let pairs = self.pairs.unordered().map(|(key, pair)| (key, SubjectRecords::new(pair)));
        self.first.unordered().map(|(key, first)| (key, self.records(key, first))).chain(pairs)
    }

    pub fn records<'a>(&'a self, key: &Key, first: &'a FirstRecord) -> SubjectRecords<'a> {
        let more = first.more.then(|| self.more.get(key)).flatten();
        SubjectRecords { first: Some(&first.record), more: more.map_or(&[], Vec::as_slice) }
    }

    pub fn find_mut(&mut self, key: &Key, slot: Slot) -> Option<&mut Packed> {
        let Some(first) = self.first.get_mut(key) else {
            return self.pairs.get_mut(key)?.iter_mut().find(|record| record.slot() == slot);
        };
        let more = first.more.then(|| self.more.get_mut(key)).flatten();
        iter::once(&mut first.record)
            .chain(more.into_iter().flatten())
            .find(|record| record.slot() == slot)
    }

    /// Inserts a record and returns the previous record with the same slot.
    pub fn put(&mut self, key: Key, record: Packed) -> Option<Packed> {
        if let Some(existing) = self.find_mut(&key, record.slot()) {
            return Some(std::mem::replace(existing, record));
        }
        self.records += 1;
        if let Some(more) = self.more.get_mut(&key) {
            more.reserve_exact(1);
            more.push(record);
        } else if let Some(first) = self.first.remove(&key) {
            self.pairs.insert(key, [first.record, record]);
        } else if let Some([first, second]) = self.pairs.remove(&key) {
            self.first.insert(key, FirstRecord { record: first, more: true });
            self.more.insert(key, vec![second, record]);
        } else {
            let more = false;
            self.first.insert(key, FirstRecord { record, more });
        }
        None
    }

    /// Appends sorted records that replace no existing record.
    pub fn extend(&mut self, records: &[(Key, Packed)]) {
        let mut firsts = Vec::new();
        let mut pairs = Vec::new();
        let mut rests = Vec::new();
        for subject in records.chunk_by(|(one, _), (other, _)| one == other) {
            let (key, record) = subject[0];
            // The input is sorted, and no input record sorts before an existing record. Only the
            // first subject in the input can therefore already be in the table.
            if key == records[0].0 && !self.get(&key).is_empty() {
                for (key, record) in subject {
                    self.put(*key, *record);
                }
                continue;
            }
            self.records += subject.len() as u64;
            if let [_, (_, second)] = subject {
                pairs.push((key, [record, *second]));
                continue;
            }
            let rest: Vec<Packed> = subject[1..].iter().map(|(_, record)| *record).collect();
            let more = !rest.is_empty();
            firsts.push((key, FirstRecord { record, more }));
            if more {
                rests.push((key, rest));
            }
        }
        self.first.insert_all(firsts.into_iter());
        self.pairs.insert_all(pairs.into_iter());
        self.more.insert_all(rests.into_iter());
    }
}
