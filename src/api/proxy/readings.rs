//! The candidate values ("readings") of a request field. Backend frameworks parse requests
//! differently, so one field can yield several values.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;
use uuid::Uuid;

use super::{ProxyDenial, UNCLEAR};
use crate::limits::FIELD_READINGS;

/// Path suffixes that select a response format and are unlikely to be part of an identifier.
const FORMATS: [&str; 8] = ["atom", "csv", "html", "js", "json", "pdf", "rss", "xml"];

/// The part of a request that contains a value, which determines its encoding.
#[derive(Clone, Copy, PartialEq)]
pub enum Syntax {
    Path,
    Query,
    Cookie,
    Header,
    /// Configured values and JWT claims, which are not decoded.
    Literal,
}

impl Syntax {
    /// Applies the standard decoding for this part of the request.
    pub fn decode(self, raw: &str) -> String {
        match self {
            Self::Path => percent_decoded(raw),
            Self::Query => form_decoded(raw),
            Self::Cookie => percent_decoded(raw.trim().trim_matches('"')),
            Self::Header | Self::Literal => raw.to_owned(),
        }
    }

    fn list_separators(self) -> &'static [char] {
        match self {
            // The `OpenAPI` specification also allows pipe-delimited and space-delimited arrays in
            // a query.
            Self::Query => &[',', ';', '|', ' '],
            _ => &[',', ';'],
        }
    }
}

/// All values that a backend could parse from one field. Empty strings are omitted.
#[derive(Default)]
pub struct Readings {
    /// The value under the configured name, with the standard decoding.
    pub standard: Option<String>,
    /// The values that a backend could read from the field, excluding the substrings and
    /// alternative encodings in `variants`. The set contains the `standard` value and any value
    /// that only some backends recognize, such as one passed as `name[]`.
    pub values: BTreeSet<String>,
    /// Substrings and alternative encodings of the values. Many of these are not real identifiers.
    pub variants: BTreeSet<String>,
}

impl Readings {
    /// Adds the values that the request supplies under the exact field name from the configuration.
    /// Fails if the values differ from each other after decoding.
    pub fn add_standard(&mut self, syntax: Syntax, raw: &[String]) -> Result<(), ProxyDenial> {
        let decoded: BTreeSet<String> = raw.iter().map(|raw| syntax.decode(raw)).collect();
        if decoded.len() > 1 {
            return Err(UNCLEAR);
        }
        self.standard = decoded.into_iter().find(|value| !value.is_empty());
        raw.iter().try_for_each(|raw| self.add_value(syntax, raw))
    }

    /// Adds a complete value and its variants, such as alternative decodings.
    pub fn add_value(&mut self, syntax: Syntax, raw: &str) -> Result<(), ProxyDenial> {
        let value = syntax.decode(raw);
        // Reject values that backends could decode differently. U+FFFD indicates invalid UTF-8, and
        // some backends treat a backslash as an escape character.
        if value.contains([char::REPLACEMENT_CHARACTER, '\\']) {
            return Err(UNCLEAR);
        }
        if syntax == Syntax::Path
            && let Some((stem, format)) = value.rsplit_once('.')
            && FORMATS.contains(&format)
        {
            insert(&mut self.values, stem)?;
        }
        insert(&mut self.values, &value)?;
        self.add_variants(syntax, raw)
    }

    /// Adds the alternative interpretations (variants) of a raw value. These are generated from
    /// every combination of four steps: decoding, splitting into list items, removing a suffix and
    /// canonicalizing.
    pub fn add_variants(&mut self, syntax: Syntax, raw: &str) -> Result<(), ProxyDenial> {
        if syntax == Syntax::Literal {
            return Ok(());
        }
        let once = percent_decoded(raw);
        let twice = percent_decoded(&once);
        let mut decodings = BTreeSet::from([syntax.decode(raw), once, twice]);
        if syntax != Syntax::Header {
            decodings.insert(form_decoded(raw));
        }
        insert(&mut self.variants, unquoted(raw))?;
        for decoded in &decodings {
            let separators = syntax.list_separators().iter();
            let items = separators.flat_map(|separator| decoded.split(*separator));
            for item in items.chain([&**decoded]).map(unquoted) {
                for stem in stems(syntax, item).chain([item]) {
                    insert(&mut self.variants, stem)?;
                    for canonical in canonical_forms(stem) {
                        insert(&mut self.variants, &canonical)?;
                    }
                }
            }
        }
        Ok(())
    }
}

fn insert(readings: &mut BTreeSet<String>, reading: &str) -> Result<(), ProxyDenial> {
    if !reading.is_empty() {
        readings.insert(reading.to_owned());
    }
    if readings.len() > FIELD_READINGS {
        return Err(UNCLEAR);
    }
    Ok(())
}

fn percent_decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn form_decoded(text: &str) -> String {
    percent_decoded(&text.replace('+', " "))
}

/// Removes the quotes and brackets around a JSON string or an item of a JSON array.
fn unquoted(item: &str) -> &str {
    item.trim_matches(['"', '\'', '[', ']', ',', ' ', '\t'])
}

/// Returns the substrings that remain after a framework strips its own syntax, such as a format
/// suffix or a cookie signature.
fn stems(syntax: Syntax, item: &str) -> impl Iterator<Item = &str> {
    let path = if syntax == Syntax::Path { item } else { "" };
    let cookie = if syntax == Syntax::Cookie { item } else { "" };
    // Truncate the value at every position where a backend might truncate it:
    //
    // - At a dot. To strip a format suffix, Rails truncates at the first dot, and other frameworks
    //   truncate at the last dot.
    // - At an encoded `?` or `#`, which ends the path if a proxy decodes it.
    // - At the last colon, because gRPC transcoding uses a `:verb` suffix for custom methods.
    let cuts = path.match_indices(['.', '?', '#']).map(|(at, _)| at);
    let stems = cuts.chain(path.rfind(':')).map(|at| &path[..at]);
    // Express prefixes signed cookies with `s:` and JSON cookies with `j:`.
    let signed = cookie.strip_prefix("s:");
    let signed = signed.and_then(|signed| Some(signed.rsplit_once('.')?.0));
    stems.chain(signed).chain(cookie.strip_prefix("j:").map(unquoted))
}

/// Returns the canonical forms that a backend would produce by parsing the value as a UUID or a
/// number.
fn canonical_forms(value: &str) -> Vec<String> {
    if let Ok(uuid) = Uuid::try_parse(value) {
        return vec![uuid.to_string()];
    }
    let unsigned = value.strip_prefix('+').unwrap_or(value);
    if !unsigned.starts_with(|first: char| first.is_ascii_digit()) {
        return Vec::new();
    }
    let number = unsigned.replace('_', "").to_ascii_lowercase();
    // When converting a string to a number, Ruby and PHP ignore any text after the digits. For
    // example, `4711-ada` becomes `4711`.
    let mut digits = number.split(|next: char| !next.is_ascii_digit());
    let decimal = digits.next().and_then(|digits| digits.parse::<u128>().ok());
    let hex = number.strip_prefix("0x").and_then(|digits| u128::from_str_radix(digits, 16).ok());
    let float = number.parse::<f64>().ok().filter(|_| number.contains('e'));
    let integer = hex.or(decimal).map(|integer| integer.to_string());
    let float = float.map(|float| float.to_string());
    integer.into_iter().chain(float).collect()
}
