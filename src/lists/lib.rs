//! Reads and writes suppression lists in the formats that spreadsheets and marketing tools export.
//!
//! Reading is separate from interpretation. An [`Input`] is unpacked and split into records, and a
//! [`Mapping`] defines their meaning. [`Table`] reads a list as opt-outs, and [`ScrubReader`] reads
//! it as people to check.

#![cfg_attr(test, allow(clippy::too_many_lines))]
#![allow(clippy::should_implement_trait, reason = "`next` is fallible, unlike `Iterator::next`")]

pub mod audit;
mod bounces;
mod cell;
mod column_names;
pub mod columns;
mod error;
pub mod events;
mod fillers;
mod footer;
#[cfg(any(test, feature = "test-util"))]
mod fuzz;
mod identifiers;
mod import;
mod import_row;
mod layout;
mod mapping;
pub mod migration;
mod normalize;
mod opt_ins;
pub mod partition;
mod phones;
mod question;
mod record_parser;
pub mod records;
mod scrub;
mod source;
mod suppress;
mod tally;
mod time;
mod utf16;
mod warnings;

use prost_types::Timestamp;
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_domain::escaped;
use sha2::{Digest as _, Sha256};
use unicode_normalization::UnicodeNormalization as _;

#[cfg(any(test, feature = "test-util"))]
pub use self::fuzz::tables;
pub use self::{
    bounces::prepare_bounce,
    cell::{csv_line, escape_formula},
    error::TableError,
    import::{Line, Remark, Table},
    mapping::{
        Conditions, ConsentMapping, Mapping, OtherChannels, RowEffect, Rule, Words,
        parse_condition, words::opt_out_statuses,
    },
    phones::parse_region,
    question::{Cause, Part, Question, ValueCount, shell_word},
    scrub::{Person, RawRow, RowFormat, ScrubReader, ScrubRow, UncheckedColumn},
    source::{Cancellation, Input},
    suppress::SuppressionList,
    tally::Tally,
    time::{DateOrder, Zone, latest_instant},
    warnings::Warnings,
};

/// A row that was rejected by the parser or by the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RejectedRow {
    /// The 1-based line number in the file.
    pub line: u64,
    pub reason: String,
    /// A description of the problem. Never includes the row's contents.
    pub message: String,
}

impl RejectedRow {
    fn new(line: u64, (reason, message): RowError) -> Self {
        Self { line, reason: reason.to_owned(), message: message.to_owned() }
    }
}

/// A stable reason code and a human-readable message.
type RowError = (&'static str, &'static str);

const ROW_ABOVE_FIRST: RowError = (
    "ROW_ABOVE_FIRST",
    "the line may contain an identifier, but was not read because it is above the header row",
);

const ROW_TOO_LONG: RowError = ("ROW_TOO_LONG", "the line is longer than 65,536 bytes");

/// Derives a list name from the names of a file and its directory, which may be empty. Digits are
/// removed because export file names often contain a date.
///
/// A list name is ASCII. If the file name has letters outside the Latin script, the list name ends
/// with a hash of the omitted characters, so that different lists do not share a name.
pub fn list_name(directory: &str, file: &str) -> String {
    /// Maximum length of a list name in bytes.
    const NAME_BYTES_MAX: usize = 128;
    let path = format!("{directory} {file}");
    let words = path.split(|c: char| !c.is_ascii_alphabetic());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    let mut name = words.join("-");
    name.truncate(NAME_BYTES_MAX);
    let is_latin = |c: char| matches!(c, '\0'..='\u{24f}' | '\u{1e00}'..='\u{1eff}');
    if file.chars().all(|c| is_latin(c) || !c.is_alphabetic()) {
        return name;
    }
    // File systems differ in whether they store composed or decomposed characters.
    let is_omitted = |c: &char| !c.is_ascii() && !c.is_numeric() && !c.is_whitespace();
    let omitted: String = path.nfc().filter(is_omitted).collect();
    let hash = hex::encode(&Sha256::digest(omitted)[..4]);
    name.truncate(NAME_BYTES_MAX - hash.len() - 1);
    let prefix = if name.is_empty() { "list" } else { &name };
    format!("{prefix}-{hash}")
}

/// Returns the current time, truncated to whole seconds.
pub fn now() -> Timestamp {
    let millis = SystemClock.now().0;
    Timestamp { seconds: i64::try_from(millis / 1_000).unwrap_or(i64::MAX), nanos: 0 }
}

/// Formats the first names of columns, sheets or files for a message.
fn quoted_list(names: &[String]) -> String {
    const SHOWN: usize = 20;
    let shown = names.iter().take(SHOWN).map(|name| {
        if name.contains('@') { "an address".to_owned() } else { format!("`{}`", escaped(name)) }
    });
    let more = (names.len() > SHOWN).then(|| format!("and {} more", names.len() - SHOWN));
    shown.chain(more).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests;
