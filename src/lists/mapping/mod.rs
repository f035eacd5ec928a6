//! The mapping, which defines how the rows of a list are interpreted.
//!
//! The user's settings take precedence over a known export format, and inference fills in the rest.

pub mod date_kind;
pub mod dates;
mod exports;
mod infer;
pub(crate) mod markers;
mod person;
mod phrases;
mod renamed;
mod resolve;
pub mod roles;
mod rule;
mod rule_set;
pub mod scope;
mod selection;
mod shared_numbers;
mod survey;
mod unread;
mod user_rules;
pub mod words;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    fmt,
};

use refrain_base::limits::{MAX_MAPPING_BYTES, MAX_MAPPING_ENTRIES, MAX_PURPOSES_PER_REQUEST};
use refrain_domain::{Region, escaped};
use serde::{Deserialize, Deserializer, de::Error as _};

use crate::columns::ColumnKind;

#[cfg(test)]
pub use self::exports::EXPORTS;
pub use self::{
    person::{candidate_columns, country_column, drop_flags, named_columns},
    resolve::{Resolved, resolve},
    roles::{is_choice, names_opt_out},
    rule::{RowEffect, Rule, Words, parse_condition},
    scope::{has_topic, needs_phone},
    selection::{
        ChannelConflict, Doubt, OtherChannels, Selection, Verdict, accepted_keys, is_accepted,
    },
    survey::{ColumnSurvey, Survey},
    unread::{Watch, missing_phone},
};
use super::{DateOrder, TableError, Zone, columns::name_key, quoted_list};

/// Defines which columns identify a person, which rows are opt-outs and for which purposes, and
/// where the time and the country come from. Unset parts are detected.
///
/// A mapping is stored as TOML. [`Self::parse`] reads it, and `Display` writes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "independent settings")]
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
    pub time_zone: Option<Zone>,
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
    /// Whether a row is an opt-out only if a rule selects it.
    pub subscribers: bool,
    pub other_channels: Option<OtherChannels>,
    /// The columns of the file for which the mapping was saved. Any other column needs a role.
    pub known_columns: Option<Vec<String>>,
    /// Whether the mapping was saved for other purposes.
    #[serde(skip)]
    pub is_reused: bool,
    /// The kind of each column, by column name, as accepted by `ColumnKind::parse`.
    pub columns: BTreeMap<String, String>,
    /// Conditions that a row must all meet to be considered, as accepted values by column name.
    pub only_if: Conditions,
    pub consent: ConsentMapping,
    #[serde(rename = "rule")]
    pub rules: Vec<Rule>,
}

pub type Conditions = BTreeMap<String, Vec<String>>;

/// The settings that only a consent load uses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ConsentMapping {
    pub time_column: Option<String>,
    /// Whether a consent may lack a date.
    pub undated: bool,
    pub evidence_columns: Vec<String>,
    pub expiry_columns: Vec<String>,
    /// The entries of `columns` that the user has chosen for the load.
    pub named_columns: Vec<String>,
    /// Conditions that a row must meet to be a consent.
    pub only_if: Conditions,
}

impl ConsentMapping {
    /// Returns the role and the name of each column that describes a consent.
    pub fn roles(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let time = self.time_column.iter().map(|name| ("consent time", name));
        time.chain(self.evidence_columns.iter().map(|name| ("evidence", name)))
            .chain(self.expiry_columns.iter().map(|name| ("expiry", name)))
    }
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
    /// Returns the distinct kinds of the identifier columns, if there are several.
    pub fn column_types(&self) -> Vec<String> {
        let mut kinds: Vec<_> = self.columns.values().cloned().collect();
        kinds.retain(|kind| {
            !matches!(ColumnKind::parse(kind), ColumnKind::Purposes | ColumnKind::Ignored)
        });
        kinds.sort_unstable();
        kinds.dedup();
        if kinds.len() > 1 { kinds } else { Vec::new() }
    }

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
        check_entries(self.only_if.len() + self.consent.only_if.len(), "conditions")?;
        check_entries(self.rules.len(), "rules")
    }

    /// Returns the columns of the filters that may tell opt-outs from other rows.
    pub(crate) fn status_filters(&self) -> impl Iterator<Item = &String> {
        let filters = self.only_if.iter();
        filters.filter(|(name, values)| !roles::is_scope(name, values)).map(|filter| filter.0)
    }

    /// Returns a tag such as `do not email` that a saved rule would apply to one of `purposes`,
    /// although it is about another channel.
    pub fn foreign_tag(&self, purposes: &[String]) -> Option<&String> {
        let is_foreign = |value: &&String| {
            let mut new = purposes.iter().filter(|purpose| !self.purposes.contains(purpose));
            new.any(|purpose| !scope::applies(markers::channel(value), purpose))
        };
        let rules = self.rules.iter().filter(|rule| rule.purpose.is_none());
        rules.flat_map(|rule| &rule.opted_out).find(is_foreign)
    }

    /// Returns whether this is a saved mapping that lacks one of `purposes`.
    pub fn is_saved_for_other(&self, purposes: &[String]) -> bool {
        self.known_columns.is_some()
            && !purposes.iter().all(|purpose| self.purposes.contains(purpose))
    }

    /// Replaces the purposes. A saved mapping loses the time columns of other channels.
    pub fn set_purposes(&mut self, purposes: Vec<String>) {
        self.is_reused = self.is_saved_for_other(&purposes);
        let is_foreign = |name: &mut String| {
            let topics = scope::specific_topics(name);
            let is_about =
                |purpose| topics.iter().any(|topic| scope::applies(Some(topic), purpose));
            !topics.is_empty() && !purposes.iter().map(String::as_str).all(is_about)
        };
        if self.is_reused {
            self.time_column.take_if(is_foreign);
            self.consent.time_column.take_if(is_foreign);
        }
        self.purposes = purposes;
    }

    /// Returns the columns that have a role in an import.
    pub fn column_names(&self) -> impl Iterator<Item = &String> {
        let names = self.columns.keys().chain(self.only_if.keys());
        let rules = self.rules.iter().map(|rule| &rule.column);
        names.chain(rules).chain(&self.time_column).chain(&self.country_column)
    }

    /// Fails if the mapping was saved for a file that lacked one of `names`.
    pub fn check_known(&self, names: &[String]) -> Result<(), TableError> {
        let Some(known) = &self.known_columns else {
            return Ok(());
        };
        let consent = self.consent.roles().map(|role| role.1).chain(self.consent.only_if.keys());
        let known = known.iter().chain(self.column_names()).chain(consent);
        let known: HashSet<String> = known.map(|name| name_key(name)).collect();
        let mut new = names.to_vec();
        new.retain(|name| !known.contains(&name_key(name)) && !name.starts_with("refrain_"));
        if new.is_empty() {
            return Ok(());
        }
        Err(TableError::Invalid(format!(
            "the saved mapping does not know {}; add each new column to its `known_columns`, or \
             give the column a role with a flag",
            quoted_list(&new)
        )))
    }

    /// Returns the mapping to save for a file with these columns. It omits the namespace's phone
    /// country, which must not carry over to other namespaces.
    #[must_use]
    pub fn saved_for(self, names: &[String]) -> Self {
        let region = if self.is_region_implied { None } else { self.region };
        Self { region, known_columns: Some(names.to_vec()), ..self }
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
        let time_zone = self.time_zone.as_ref().map(|zone| zone.name.clone());
        let region = self.region.map(|region| region.to_string());
        for (name, value) in [
            ("member", &self.member),
            ("sheet", &self.sheet),
            ("json_path", &self.json_path),
            ("time_column", &self.time_column),
            ("date_format", &date_format),
            ("time_zone", &time_zone),
            ("country_column", &self.country_column),
            ("region", &region),
        ] {
            write_value(f, name, value.as_deref())?;
        }
        write_value(f, "other_channels", self.other_channels.map(OtherChannels::name))?;
        write_flag(f, "all_rows", self.all_rows)?;
        write_flag(f, "bounces", self.bounces)?;
        write_flag(f, "subscribers", self.subscribers)?;
        write_list(f, "known_columns", self.known_columns.as_deref().unwrap_or_default())?;
        if !self.columns.is_empty() {
            writeln!(f, "\n[columns]")?;
        }
        for (name, kind) in &self.columns {
            write_value(f, &quoted(name), Some(kind))?;
        }
        write_conditions(f, "only_if", &self.only_if)?;
        if self.consent != ConsentMapping::default() {
            writeln!(f, "\n[consent]")?;
            write_value(f, "time_column", self.consent.time_column.as_deref())?;
            write_flag(f, "undated", self.consent.undated)?;
            write_list(f, "evidence_columns", &self.consent.evidence_columns)?;
            write_list(f, "expiry_columns", &self.consent.expiry_columns)?;
            write_list(f, "named_columns", &self.consent.named_columns)?;
            write_conditions(f, "consent.only_if", &self.consent.only_if)?;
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
            write_flag(f, "ask_about_new", rule.ask_about_new)?;
        }
        Ok(())
    }
}

fn write_conditions(f: &mut fmt::Formatter<'_>, table: &str, all: &Conditions) -> fmt::Result {
    if !all.is_empty() {
        writeln!(f, "\n[{table}]")?;
    }
    all.iter().try_for_each(|(name, values)| write_list(f, &quoted(name), values))
}

fn write_flag(f: &mut fmt::Formatter<'_>, name: &str, is_set: bool) -> fmt::Result {
    if is_set { writeln!(f, "{name} = true") } else { Ok(()) }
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
