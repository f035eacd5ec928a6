//! Finds the rows of a file that would link different accounts into one person.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
};

use refrain_proto::v1::{Identifier, identifier::Form};

/// Maximum number of identifiers to remember, which take at most about 700 MB.
const MAX_IDENTIFIERS: usize = 14_000_000;

/// A union-find structure over the identifiers of the rows.
#[derive(Default)]
pub struct AccountJoins {
    hasher: RandomState,
    /// Maps the hash of an identifier to an index into `people`.
    identifiers: HashMap<u64, usize>,
    people: Vec<Person>,
}

struct Person {
    /// The person into which this one was merged, or its own index.
    parent: usize,
    /// The first line that gave the person an account.
    account_line: Option<u64>,
}

impl AccountJoins {
    /// Adds a row. If it joins two accounts, returns the earlier line that has one of them.
    pub fn add(&mut self, line: u64, identifiers: &[Identifier]) -> Option<u64> {
        if self.is_full() {
            return None;
        }
        let new = self.people.len();
        let (mut known, mut has_account, mut is_account_known) = (Vec::new(), false, false);
        // Numbers and devices join nobody. A custom type can, if it is one of the linked types.
        let can_join = |one: &&Identifier| !matches!(&*one.r#type, "phone" | "device" | "ctv");
        for identifier in identifiers.iter().filter(can_join) {
            let person = *self.identifiers.entry(self.hash(identifier)).or_insert(new);
            let is_account = identifier.r#type == "account";
            has_account |= is_account;
            if person != new {
                is_account_known |= is_account;
                known.push(self.root(person));
            }
        }
        known.sort_unstable();
        known.dedup();
        let mut lines: Vec<_> =
            known.iter().filter_map(|person| self.people[*person].account_line).collect();
        if has_account && !is_account_known {
            lines.push(line);
        }
        for person in known {
            self.people[person].parent = new;
        }
        self.people.push(Person { parent: new, account_line: lines.first().copied() });
        (lines.len() > 1).then(|| lines[0])
    }

    /// Returns whether further rows are ignored.
    pub fn is_full(&self) -> bool {
        self.identifiers.len().max(self.people.len()) >= MAX_IDENTIFIERS
    }

    fn root(&mut self, mut person: usize) -> usize {
        while self.people[person].parent != person {
            let grandparent = self.people[self.people[person].parent].parent;
            self.people[person].parent = grandparent;
            person = grandparent;
        }
        person
    }

    fn hash(&self, identifier: &Identifier) -> u64 {
        let kind = identifier.r#type.as_str();
        match &identifier.form {
            Some(Form::Value(value)) if kind == "email" => {
                self.hasher.hash_one(value.to_lowercase())
            }
            // pandas exports 77 as `77.0`.
            Some(Form::Value(value) | Form::Token(value)) => {
                self.hasher.hash_one((kind, value.strip_suffix(".0").unwrap_or(value)))
            }
            Some(Form::Sha256(digest)) => self.hasher.hash_one(digest),
            None => 0,
        }
    }
}
