//! The index from the token of ten digits to the linked phone numbers that end in them.

use refrain_proto::persisted::UsageSection;

use super::{Records, copied};
use crate::state::preferences::store::record::Key;
use crate::{
    encoding::DecodeError,
    limits,
    state::{hash::RowTag, registry::NamespaceId, snapshot::batches},
    token::Token,
};

const ROW_BYTES: usize = 38;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Number {
    pub token: [u8; 16],
    /// 0 if it is unknown.
    pub calling_code: u16,
}

fn row(key: Key, number: Number) -> [u8; ROW_BYTES] {
    let mut row = [0; ROW_BYTES];
    row[..20].copy_from_slice(&key.to_bytes());
    row[20..36].copy_from_slice(&number.token);
    row[36..].copy_from_slice(&number.calling_code.to_be_bytes());
    row
}

impl Records {
    /// Returns the numbers that end in `suffix`.
    pub fn numbers(&self, suffix: Token) -> impl Iterator<Item = Number> {
        let numbers = &self.token_shard(suffix).numbers;
        positions(suffix).map_while(|key| numbers.get(&key).copied())
    }

    /// Returns the key under which to store a number, unless it is known or there are too many.
    pub fn key_for_number(&self, suffix: Token, number: Number) -> Option<Key> {
        let numbers = &self.token_shard(suffix).numbers;
        let is_usable =
            |key: &Key| numbers.get(key).is_none_or(|known| known.token == number.token);
        let adds_code = |known: &Number| known.calling_code == 0 && number.calling_code > 0;
        positions(suffix).find(is_usable).filter(|key| numbers.get(key).is_none_or(adds_code))
    }

    pub fn set_number(&mut self, key: Key, number: Number) {
        let before = self.shard_mut(&key).numbers.insert(key, number);
        if let Some(sum) = &mut self.sum {
            sum.add_row(RowTag::Number, &[&row(key, number)]);
            if let Some(before) = before {
                sum.sub(RowTag::Number.hash(&[&row(key, before)]));
            }
        }
    }

    pub fn number_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let numbers = self.shards.iter().flat_map(|shard| copied(&shard.numbers));
        let rows = numbers.map(|(key, number)| row(key, number));
        batches(rows, |_| ROW_BYTES).map(|rows| UsageSection {
            numbers: rows.into_flattened().into(),
            ..UsageSection::default()
        })
    }

    /// Restores rows from a snapshot. Missing rows are detected later by the state hash.
    pub fn restore_numbers(&mut self, rows: &[u8]) -> Result<(), DecodeError> {
        let parse = |row: &[u8]| {
            let (key, rest) = row.split_first_chunk()?;
            let (&token, code) = rest.split_first_chunk()?;
            let calling_code = u16::from_be_bytes(code.try_into().ok()?);
            Some((Key::from_bytes(*key), Number { token, calling_code }))
        };
        let numbers: Option<Vec<_>> = rows.chunks(ROW_BYTES).map(parse).collect();
        if !numbers.is_some_and(|numbers| self.insert_all(numbers, |shard| &mut shard.numbers)) {
            return Err(DecodeError::Damaged("a phone number row is truncated or repeated"));
        }
        if let Some(sum) = &mut self.sum {
            rows.chunks(ROW_BYTES).for_each(|row| sum.add_row(RowTag::Number, &[row]));
        }
        Ok(())
    }
}

/// A token implies its namespace, so the key's namespace field numbers the entries instead.
fn positions(suffix: Token) -> impl Iterator<Item = Key> {
    (0..limits::MAX_NUMBERS_PER_SUFFIX).map(move |at| Key::new(NamespaceId(at), suffix))
}
