//! Finds the columns that seem to identify people but have no type.
//!
//! A scrub only reports them. A guessed type could match another system's IDs, and would deny
//! everyone who consented only by email address.

use std::{collections::HashSet, fmt};

use refrain_domain::escaped;

use super::row::RowLayout;
use crate::{
    cell::{cell, is_comment},
    column_names::THIRD_PARTY,
    columns::{ColumnKind, has_word, name_words, simplified},
    identifiers::detect_type,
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

/// Common keys of nested objects, besides the nouns in [`NAMES`].
const PARENT_KEYS: &str = "attributes context data event fields meta metadata payload properties \
    traits";

const ID_WORDS: [&str; 9] =
    ["guid", "id", "identifier", "ids", "key", "no", "nr", "number", "uuid"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UncheckedColumn {
    pub name: String,
    /// The type that the name suggests.
    pub kind: &'static str,
    /// Whether the reader's notes already say that the column is not checked.
    pub is_in_notes: bool,
    /// Whether the column is skipped on purpose, because it describes someone else.
    pub is_third_party: bool,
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
        if self.is_third_party {
            return write!(f, "skipping the column `{name}`, which describes someone else");
        }
        write!(f, "the IDs in the column `{name}` are not checked for opt-outs")
    }
}

#[derive(Default)]
pub struct UncheckedColumns {
    pub found: Vec<UncheckedColumn>,
    seen: HashSet<String>,
    is_json: bool,
}

impl UncheckedColumns {
    pub fn for_json() -> Self {
        Self { is_json: true, ..Self::default() }
    }

    /// Examines the names of a header or a JSON object, except those in `typed`.
    pub fn add(&mut self, names: &[String], typed: &[(usize, ColumnKind)]) {
        for (index, name) in names.iter().enumerate() {
            if self.found.len() >= REPORTED_MAX
                || name.len() > NAME_BYTES_MAX
                || typed.iter().any(|column| column.0 == index)
                || self.seen.contains(name)
            {
                continue;
            }
            if self.seen.len() < SEEN_MAX {
                self.seen.insert(name.clone());
            }
            if let Some(kind) = suggested_type(name) {
                self.report(name, kind, false);
            }
        }
    }

    /// Reports each `id` column whose value in this row has no type.
    pub fn add_plain_ids(&mut self, layout: &RowLayout, fields: &[String]) {
        let is_plain = |text: &str| {
            !(text.is_empty() || text.contains(':') || is_comment(text))
                && detect_type(text).is_none()
        };
        for (index, name) in &layout.id_columns {
            if !self.contains(name) && is_plain(cell(fields, *index)) {
                self.report(name, "account", !self.is_json);
            }
        }
    }

    /// Reports a skipped column. Returns `false` if it cannot be reported, and so must be checked.
    pub fn add_third_party(&mut self, name: &str, kind: &'static str) -> bool {
        if self.found.len() < REPORTED_MAX && name.len() <= NAME_BYTES_MAX && !self.contains(name) {
            self.found.push(UncheckedColumn {
                name: name.to_owned(),
                kind,
                is_in_notes: false,
                is_third_party: true,
            });
        }
        self.contains(name)
    }

    fn contains(&self, name: &str) -> bool {
        self.found.iter().any(|column| column.name == name)
    }

    fn report(&mut self, name: &str, kind: &'static str, is_in_notes: bool) {
        let name = if self.is_json { masked(name) } else { name.to_owned() };
        if self.found.len() < REPORTED_MAX && !self.contains(&name) {
            self.found.push(UncheckedColumn { name, kind, is_in_notes, is_third_party: false });
        }
    }
}

/// Replaces each key of a JSON path that could be a person's identifier with `*`.
fn masked(path: &str) -> String {
    let is_field = |key: &str| {
        let nouns = NAMES.iter().map(|entry| entry.2).chain([PARENT_KEYS]);
        let mut words = nouns.flat_map(str::split_whitespace).chain(ID_WORDS);
        words.any(|word| word.eq_ignore_ascii_case(key.trim_matches('_')))
            || suggested_type(key).is_some()
                && !key.replace("sha256", "").contains(char::is_numeric)
    };
    let keys = path.split('.').map(|key| if is_field(key) { key } else { "*" });
    keys.collect::<Vec<_>>().join(".")
}

fn suggested_type(name: &str) -> Option<&'static str> {
    let words = name_words(name);
    // A JSON key can be an address, which must not be printed.
    if name.contains('@') || has_word(name, THIRD_PARTY) {
        return None;
    }
    let field = simplified(name.rsplit('.').next()?);
    let endings = [1, 2].map(|count| words[words.len().saturating_sub(count)..].concat());
    // In a campaign report, `ad_id` identifies an advertisement.
    let endings = endings.iter().filter(|ending| *ending != "adid" || words.contains(ending));
    let entry = NAMES.iter().find(|(kind, names, nouns)| {
        field == *kind
            || endings.clone().any(|ending| {
                let mut rests =
                    nouns.split_whitespace().filter_map(|noun| ending.strip_prefix(noun));
                names.split(' ').any(|known| known == ending)
                    || rests.any(|rest| ID_WORDS.contains(&rest))
            })
    });
    entry.map(|entry| entry.0)
}
