//! The known export formats, which are loaded from the data files in `exports`.

#[cfg(test)]
use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use super::Mapping;
use crate::columns::{ColumnKind, simplified};

/// The text of each data file.
const FILES: &[&str] = include!(concat!(env!("OUT_DIR"), "/exports.rs"));

/// A test verifies that every file is valid.
pub static EXPORTS: LazyLock<Vec<Export>> =
    LazyLock::new(|| FILES.iter().filter_map(|text| toml::from_str(text).ok()).collect());

#[derive(Debug, Deserialize)]
#[cfg_attr(test, serde(deny_unknown_fields))]
pub struct Export {
    pub name: String,
    /// The columns by which the format is recognized.
    pub header: Vec<String>,
    /// Whether the export includes people who have not opted out.
    #[serde(default)]
    pub lists_everyone: bool,
    #[serde(default)]
    pub mapping: Mapping,
    #[cfg(test)]
    pub source: String,
    #[cfg(test)]
    pub sample: String,
    #[cfg(test)]
    #[serde(default)]
    pub expect: BTreeMap<String, Vec<String>>,
}

/// Returns the most specific format that matches the column names.
pub fn recognize(names: &[String]) -> Option<&'static Export> {
    matching(names).max_by_key(|export| export.header.len())
}

/// Returns whether the column names match both an export of opt-outs and one of subscribers.
pub fn is_merged(names: &[String]) -> bool {
    matching(names).any(|export| export.lists_everyone)
        && matching(names).any(|export| !export.lists_everyone)
}

fn matching(names: &[String]) -> impl Iterator<Item = &'static Export> {
    let keys: Vec<String> = names.iter().map(|name| simplified(name)).collect();
    let has_column = move |name: &String| keys.contains(&simplified(name));
    EXPORTS.iter().filter(move |export| export.header.iter().all(&has_column))
}

/// Returns the format that the column names would match if one of them had not been changed.
pub fn resemble(names: &[String]) -> Option<&'static Export> {
    /// Minimum length of a column name that identifies a product on its own.
    const DISTINCTIVE_BYTES: usize = 16;
    let keys: Vec<String> = names.iter().map(|name| simplified(name)).collect();
    let is_close = |export: &&Export| {
        let header = export.header.iter();
        let matched = header.filter(|name| keys.contains(&simplified(name))).count();
        // Ignored columns such as `Membership Status` occur in many products.
        let is_ignored =
            |name: &String| export.mapping.columns.get(name).is_some_and(|kind| kind == "ignore");
        let known = names.iter().filter(|name| {
            export.knows(name) && (export.header.contains(name) || !is_ignored(name))
        });
        let known: Vec<&String> =
            known.filter(|name| ColumnKind::by_name(name).is_none()).collect();
        matched + 1 == export.header.len()
            && (matched >= 3
                || known.len() >= 3
                || known.iter().any(|name| simplified(name).len() >= DISTINCTIVE_BYTES))
    };
    EXPORTS.iter().filter(is_close).max_by_key(|export| export.header.len())
}

impl Export {
    /// Returns whether the format mentions a column.
    pub fn knows(&self, name: &str) -> bool {
        let rules = self.mapping.rules.iter().map(|rule| &rule.column);
        let mut known = self.header.iter().chain(self.mapping.columns.keys()).chain(rules);
        let key = simplified(name);
        known.any(|known| simplified(known) == key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exports_are_valid_and_cite_a_source() {
        for text in FILES {
            let export: Export = toml::from_str(text).unwrap_or_else(|error| panic!("{error}"));
            assert!(export.source.starts_with("https://"), "{}", export.name);
            assert!(export.header.len() > 1, "{}", export.name);
        }
    }
}
