//! Finds the rows of a file that would link different accounts into one person.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
};

use refrain_proto::v1::{Identifier, identifier::Form};

/// Maximum number of identifiers to remember, which takes about 400 MB.
const MAX_IDENTIFIERS: usize = 14_000_000;

#[derive(Default)]
pub struct AccountJoins {
    hasher: RandomState,
    /// Maps the hash of an identifier to the hash of its first account, and to that line.
    owners: HashMap<u64, (u64, u64)>,
}

impl AccountJoins {
    /// Adds a row. Returns an earlier line that has one of its identifiers and another account.
    pub fn add(&mut self, line: u64, identifiers: &[Identifier]) -> Option<u64> {
        let (accounts, others): (Vec<_>, Vec<_>) =
            identifiers.iter().partition(|one| one.r#type == "account");
        let account = self.hash(accounts.first()?)?;
        let mut earlier = None;
        for identifier in others.into_iter().filter(|one| one.r#type != "device") {
            let Some(key) = self.hash(identifier) else {
                continue;
            };
            match self.owners.get(&key) {
                Some(&(owner, line)) if owner != account => earlier = Some(line),
                None if !self.is_full() => {
                    self.owners.insert(key, (account, line));
                }
                _ => {}
            }
        }
        earlier
    }

    /// Returns whether later rows are no longer compared with each other.
    pub fn is_full(&self) -> bool {
        self.owners.len() >= MAX_IDENTIFIERS
    }

    fn hash(&self, identifier: &Identifier) -> Option<u64> {
        let Some(Form::Value(value)) = &identifier.form else {
            return None;
        };
        Some(self.hasher.hash_one((&identifier.r#type, value.trim().to_lowercase())))
    }
}
