//! The mapping, which defines how the rows of a list are interpreted.
//!
//! The user's settings take precedence over a known export format, and inference fills in the rest.

mod date_kind;
mod dates;
mod exports;
mod infer;
mod markers;
mod person;
mod renamed;
mod resolve;
pub mod roles;
mod rule;
mod rule_set;
pub mod scope;
mod selection;
mod survey;
mod unread;
pub mod words;

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
};

use refrain_base::limits::{MAX_MAPPING_BYTES, MAX_MAPPING_ENTRIES, MAX_PURPOSES_PER_REQUEST};
use refrain_domain::{Region, escaped};
use serde::{Deserialize, Deserializer, de::Error as _};

#[cfg(test)]
pub use self::exports::EXPORTS;
pub use self::{
    person::{candidate_columns, country_column, drop_flags, named_columns},
    resolve::{Resolved, resolve},
    roles::{is_choice, names_opt_out},
    rule::{Matcher, RowEffect, Rule, Words, parse_condition},
    scope::{has_topic, may_need, needs_phone},
    selection::{Doubt, Selection, Verdict},
    survey::Survey,
    unread::{Watch, missing_phone},
};
use super::{DateOrder, TableError, columns::name_key};

/// Defines which columns identify a person, which rows are opt-outs and for which purposes, and
/// where the time and the country come from. Unset parts are detected.
///
/// A mapping is stored as TOML. [`Self::parse`] reads it, and `Display` writes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Mapping {
    /// The purposes of rows that do not specify any.
    pub purposes: Vec<String>,
    /// The file to read in a ZIP archive.
    pub member: Option<String>,
    pub sheet: Option<String>,
    /// The dotted path of the array of people in a JSON document.
    pub json_path: Option<String>,
    pub time_column: Option<String>,
    pub date_format: Option<DateOrder>,
    pub country_column: Option<String>,
    /// The default country for phone numbers without a country code.
    #[serde(deserialize_with = "deserialize_country")]
    pub region: Option<Region>,
    /// Whether `region` is the namespace's phone country, and not the user's choice.
    #[serde(skip)]
    pub is_region_implied: bool,
    /// Whether every row is an opt-out, regardless of the rules.
    pub all_rows: bool,
    /// Whether every imported row is a bounce, unless it states a wish.
    pub bounces: bool,
    /// The kind of each column, by column name, as accepted by `ColumnKind::parse`.
    pub columns: BTreeMap<String, String>,
    /// Conditions that a row must all meet to be considered, as accepted values by column name.
    pub only_if: BTreeMap<String, Vec<String>>,
    #[serde(rename = "rule")]
    pub rules: Vec<Rule>,
}

fn deserialize_country<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Region>, D::Error> {
    match Region::parse(&String::deserialize(input)?) {
        Ok(region) if region.is_country() => Ok(Some(region)),
        _ => Err(D::Error::custom("expected an ISO 3166-1 country code, such as US")),
    }
}

/// Fails if a mapping would need `count` entries of one kind, each of which costs time in every
/// row.
pub fn check_entries(count: usize, kind: &str) -> Result<(), TableError> {
    if count > MAX_MAPPING_ENTRIES {
        return Err(TableError::Invalid(format!(
            "the list or its mapping has more than {MAX_MAPPING_ENTRIES} {kind}; remove the \
             columns that the list does not need"
        )));
    }
    Ok(())
}

impl Mapping {
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > MAX_MAPPING_BYTES {
            return Err(format!("it is larger than {} MiB", MAX_MAPPING_BYTES >> 20));
        }
        // The error's own text quotes the line, which would be personal data if the user passed a
        // list by mistake.
        toml::from_str(text.trim_start_matches('\u{feff}')).map_err(|error: toml::de::Error| {
            let offset = error.span().map_or(0, |span| span.start);
            let line = text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
            format!("line {line}: {}", error.message())
        })
    }

    /// Fails if the mapping has too many entries.
    pub fn check_size(&self) -> Result<(), TableError> {
        if self.purposes.len() > MAX_PURPOSES_PER_REQUEST {
            return Err(TableError::Invalid(format!(
                "the mapping has more than {MAX_PURPOSES_PER_REQUEST} purposes; select their \
                 parent purpose instead"
            )));
        }
        check_entries(self.columns.len(), "typed columns")?;
        check_entries(self.only_if.len(), "conditions")?;
        check_entries(self.rules.len(), "rules")
    }

    /// Sets the kind of a column, replacing any earlier entry for it.
    pub fn set_column(&mut self, name: &str, kind: &str) {
        let key = name_key(name);
        self.columns.retain(|other, _| name_key(other) != key);
        self.columns.insert(name.to_owned(), kind.to_owned());
    }

    /// Adds rules from [`Rule::opted_out_if`], replacing any earlier rules for their columns.
    pub fn set_rules(&mut self, rules: Vec<Rule>) {
        let (mut added, mut indexes) = (Vec::<Rule>::new(), HashMap::new());
        for rule in rules {
            let index = *indexes.entry(name_key(&rule.column)).or_insert(added.len());
            match added.get_mut(index) {
                Some(earlier) => earlier.merge(rule),
                None => added.push(rule),
            }
        }
        self.rules.retain(|old| !indexes.contains_key(&name_key(&old.column)));
        self.rules.extend(added);
    }
}

impl fmt::Display for Mapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_list(f, "purposes", &self.purposes)?;
        let date_format = self.date_format.map(|order| order.to_string());
        let region = self.region.map(|region| region.to_string());
        for (name, value) in [
            ("member", &self.member),
            ("sheet", &self.sheet),
            ("json_path", &self.json_path),
            ("time_column", &self.time_column),
            ("date_format", &date_format),
            ("country_column", &self.country_column),
            ("region", &region),
        ] {
            write_value(f, name, value.as_deref())?;
        }
        if self.all_rows {
            writeln!(f, "all_rows = true")?;
        }
        if self.bounces {
            writeln!(f, "bounces = true")?;
        }
        if !self.columns.is_empty() {
            writeln!(f, "\n[columns]")?;
        }
        for (name, kind) in &self.columns {
            write_value(f, &quoted(name), Some(kind))?;
        }
        if !self.only_if.is_empty() {
            writeln!(f, "\n[only_if]")?;
        }
        for (name, values) in &self.only_if {
            write_list(f, &quoted(name), values)?;
        }
        for rule in &self.rules {
            writeln!(f, "\n[[rule]]")?;
            write_value(f, "column", Some(&rule.column))?;
            write_value(f, "purpose", rule.purpose.as_deref())?;
            write_list(f, "opted_out", &rule.opted_out)?;
            write_list(f, "not_opted_out", &rule.not_opted_out)?;
            write_list(f, "no_effect", &rule.no_effect)?;
            write_value(f, "words", rule.words.map(Words::name))?;
            write_value(f, "other", Some(rule.other.name()))?;
            if rule.ask_about_new {
                writeln!(f, "ask_about_new = true")?;
            }
        }
        Ok(())
    }
}

fn write_value(f: &mut fmt::Formatter<'_>, name: &str, value: Option<&str>) -> fmt::Result {
    value.map_or(Ok(()), |value| writeln!(f, "{name} = {}", quoted(value)))
}

fn write_list(f: &mut fmt::Formatter<'_>, name: &str, values: &[String]) -> fmt::Result {
    if values.is_empty() {
        return Ok(());
    }
    let values: Vec<String> = values.iter().map(|value| quoted(value)).collect();
    writeln!(f, "{name} = [{}]", values.join(", "))
}

/// Formats a TOML string. JSON's escapes are a subset of TOML's.
fn quoted(text: &str) -> String {
    escaped(&serde_json::Value::from(text).to_string()).into_owned()
}
