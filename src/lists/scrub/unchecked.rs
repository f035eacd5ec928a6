//! Finds the columns that seem to identify people but have no type.
//!
//! A scrub only reports them. A guessed type could match another system's IDs, and would deny
//! everyone who consented only by email address.

use std::{collections::HashSet, fmt};

use refrain_domain::escaped;

use crate::{
    column_names::THIRD_PARTY,
    columns::{ColumnKind, name_words, simplified},
    question::shell_word,
};

const REPORTED_MAX: usize = 16;

/// Maximum number of names that are remembered, so that they are examined only once.
const SEEN_MAX: usize = 4_096;

const NAME_BYTES_MAX: usize = 128;

/// Each type, the names that suggest it, and the nouns that do so before one of [`ID_WORDS`].
const NAMES: [(&str, &str, &str); 5] = [
    (
        "account",
        "kundennr kundennummer username",
        "account acct client contact crm cust customer external loyalty member person profile \
         subscriber user",
    ),
    (
        "device",
        "aaid adid gaid idfa idfv maid",
        "advertising android anonymous cookie device visitor",
    ),
    ("ctv", "rida tifa", "ctv tv"),
    ("sha256_email", "emailhash hashedemail", ""),
    ("sha256_phone", "hashedphone phonehash", ""),
];

const ID_WORDS: [&str; 9] = [
    "guid",
    "id",
    "identifier",
    "ids",
    "key",
    "no",
    "nr",
    "number",
    "uuid",
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UncheckedColumn {
    pub name: String,
    /// The type that the name suggests.
    pub kind: &'static str,
}

impl UncheckedColumn {
    /// Returns the CLI flag that gives the column the type `kind`.
    pub fn flag(&self, kind: &str) -> String {
        format!("--column {}", shell_word(&format!("{kind}={}", self.name)))
    }
}

impl fmt::Display for UncheckedColumn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = escaped(&self.name);
        write!(
            f,
            "the IDs in the column `{name}` are not checked for opt-outs"
        )
    }
}

#[derive(Default)]
pub struct UncheckedColumns {
    pub found: Vec<UncheckedColumn>,
    seen: HashSet<String>,
}

impl UncheckedColumns {
    /// Examines the names of a header or a JSON object, except those in `typed`.
    pub fn add(&mut self, names: &[String], typed: &[(usize, ColumnKind)]) {
        for (index, name) in names.iter().enumerate() {
            if self.found.len() == REPORTED_MAX
                || name.len() > NAME_BYTES_MAX
                || typed.iter().any(|column| column.0 == index)
                || self.seen.contains(name)
            {
                continue;
            }
            let kind = suggested_type(name);
            if kind.is_some() || self.seen.len() < SEEN_MAX {
                self.seen.insert(name.clone());
            }
            self.found.extend(kind.map(|kind| UncheckedColumn {
                name: name.clone(),
                kind,
            }));
        }
    }
}

fn suggested_type(name: &str) -> Option<&'static str> {
    let words = name_words(name);
    // A JSON key can be an address, which must not be printed.
    if name.contains('@') || words.iter().any(|word| THIRD_PARTY.contains(&&**word)) {
        return None;
    }
    let field = simplified(name.rsplit('.').next()?);
    let endings = [1, 2].map(|count| words[words.len().saturating_sub(count)..].concat());
    // In a campaign report, `ad_id` identifies an advertisement.
    let endings = endings
        .iter()
        .filter(|ending| *ending != "adid" || words.contains(ending));
    let entry = NAMES.iter().find(|(kind, names, nouns)| {
        field == *kind
            || endings.clone().any(|ending| {
                let mut rests = nouns
                    .split_whitespace()
                    .filter_map(|noun| ending.strip_prefix(noun));
                names.split(' ').any(|known| known == ending)
                    || rests.any(|rest| ID_WORDS.contains(&rest))
            })
    });
    entry.map(|entry| entry.0)
}
