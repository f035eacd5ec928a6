//! The known export formats, which are loaded from the data files in `exports`.

#[cfg(test)]
use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use super::Mapping;
use crate::columns::simplified;

/// The text of each data file.
const FILES: &[&str] = include!(concat!(env!("OUT_DIR"), "/exports.rs"));

/// A test verifies that every file is valid.
pub static EXPORTS: LazyLock<Vec<Export>> = LazyLock::new(|| {
    FILES
        .iter()
        .filter_map(|text| toml::from_str(text).ok())
        .collect()
});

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
    let keys: Vec<String> = names.iter().map(|name| simplified(name)).collect();
    let matches = |export: &&Export| {
        export
            .header
            .iter()
            .all(|name| keys.contains(&simplified(name)))
    };
    EXPORTS
        .iter()
        .filter(matches)
        .max_by_key(|export| export.header.len())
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
