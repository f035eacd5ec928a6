//! Questions that the user must answer before an ambiguous list can be imported.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use refrain_domain::escaped;
use refrain_formats::labels::pluralize;

use super::{
    RowEffect,
    cell::is_printable,
    mapping::{
        markers,
        roles::{self, Role, is_opt_in_time},
    },
    quoted_list, time,
};

/// Maximum number of a column's values that a message lists.
const SHOWN_VALUES: usize = 8;

const ALL_ROWS: &str = "if everyone in the file has opted out, pass --all-rows";
const DISMISS: &str =
    "if a value is not an opt-out, edit its cell or list it under `not_opted_out` in a mapping";

/// An ambiguity in a list. `Display` describes it, and [`Self::flags`] resolves it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Question {
    /// A column has values that may or may not be opt-outs.
    Rows {
        cause: Cause,
        column: String,
        values: Vec<ValueCount>,
        /// Number of rows whose value is not in `values`.
        hidden: u64,
    },
    /// A column seems to name the channel of each row. `channels` are its relevant values.
    Channel { column: String, channels: Vec<String> },
    /// A full export has no column for the requested purpose.
    Purpose { export: String, purpose: String },
    /// Several columns could identify the person.
    Person { kind: &'static str, columns: Vec<String> },
    /// The purpose is about calls or texts, but no phone number is read. `columns` may have them.
    MissingPhone { purpose: String, columns: Vec<String> },
    /// A column that is not read is full of identifiers of type `kind`.
    UnreadIdentifiers { kind: &'static str, column: String },
    /// Phone numbers lack a country code, and the list has no country.
    Country,
    /// These columns have dates that are not read.
    UnreadDates {
        columns: Vec<String>,
        /// False if the columns also select rows.
        can_ignore: bool,
    },
    /// The import is for several channels, but `columns` can be read only in an import for their
    /// own channel. `purpose` is a channel to start with.
    SeveralChannels { columns: Vec<String>, purpose: String },
    /// A row opts out of the channel `purpose` in `column`, while `general` shows no opt-out.
    /// Without such a column, the list has no status for email.
    OtherChannels { column: String, purpose: String, general: Option<String> },
    /// The dates could put either the day or the month first.
    DateOrder { column: String },
    /// The dates in the time column cannot be read.
    Dates {
        column: String,
        /// False if the column also selects rows.
        can_ignore: bool,
    },
    /// The file contains several lists.
    Part { part: Part, names: Vec<String> },
}

/// The reason for asking which values of a column are opt-outs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The column is about opt-outs, but its values are not understood.
    UnknownValue,
    /// Every row would be an opt-out, although the column divides the rows.
    EveryRow,
    /// The column suggests an opt-out that would not be recorded.
    Conflict,
    /// Like `Conflict`, but a rule reads the column and does not list the value.
    NewValue,
}

/// Counts the values that caused a question, in bounded memory.
#[derive(Default)]
pub(crate) struct SeenValues {
    counts: BTreeMap<String, u64>,
    hidden: u64,
}

impl SeenValues {
    pub fn add(&mut self, value: &str) {
        let value = if time::read(value).is_some() { "*" } else { value };
        if let Some(count) = self.counts.get_mut(value) {
            *count += 1;
        } else if self.counts.len() < 4 * SHOWN_VALUES && is_printable(value) {
            self.counts.insert(value.to_owned(), 1);
        } else {
            self.hidden += 1;
        }
    }

    /// Returns the values that can be shown, and the number of other rows.
    pub fn counts(&self, effect: RowEffect) -> (Vec<ValueCount>, u64) {
        let counts = self.counts.iter();
        let counts = counts.filter_map(|(value, rows)| ValueCount::printable(value, *rows, effect));
        (counts.collect(), self.hidden)
    }
}

/// A value of a column. It is never an identifier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValueCount {
    /// The value, which is empty for blank cells and `*` for dates.
    pub value: String,
    pub rows: u64,
    /// The interpretation of the value.
    pub effect: RowEffect,
}

/// A way in which one file can contain several lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Member,
    Sheet,
    JsonPath,
}

impl Part {
    pub fn noun(self) -> &'static str {
        match self {
            Self::Member => "archive member",
            Self::Sheet => "sheet",
            Self::JsonPath => "JSON array",
        }
    }

    /// Returns the mapping key that selects the part.
    pub fn key(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Sheet => "sheet",
            Self::JsonPath => "json_path",
        }
    }
}

impl ValueCount {
    /// Returns `None` unless the value [`is_printable`].
    pub(crate) fn printable(value: &str, rows: u64, effect: RowEffect) -> Option<Self> {
        is_printable(value).then(|| Self { value: escaped(value).into_owned(), rows, effect })
    }

    /// Returns an opt-out that a flag should name, whether or not a row raised the question.
    pub(crate) fn suggested(value: &str) -> Self {
        Self { value: escaped(value).into_owned(), rows: 0, effect: RowEffect::OptedOut }
    }

    /// Returns the value as it is written in `COLUMN=VALUE,VALUE`.
    pub fn as_argument(&self) -> String {
        self.value.replace([',', '='], " ")
    }

    pub fn label(&self) -> String {
        match &*self.value {
            "" => "blank".to_owned(),
            "*" => "a date".to_owned(),
            value => format!("`{value}`"),
        }
    }
}

impl Question {
    /// Returns the column that the question is about, if there is only one.
    pub fn column(&self) -> Option<&str> {
        match self {
            Self::Rows { column, .. }
            | Self::Channel { column, .. }
            | Self::UnreadIdentifiers { column, .. } => Some(column),
            _ => None,
        }
    }

    /// Returns whether the answer affects only the times or the channels of the opt-outs.
    pub fn is_about_details(&self) -> bool {
        matches!(
            self,
            Self::SeveralChannels { .. }
                | Self::OtherChannels { .. }
                | Self::DateOrder { .. }
                | Self::Dates { .. }
        )
    }

    /// Returns whether the column is understood except for some values, and shows subscribers.
    /// Importing every row or ignoring the column would opt them out.
    pub fn has_subscribers(&self) -> bool {
        let Self::Rows { values, .. } = self else {
            return false;
        };
        let is_subscribed =
            |count: &ValueCount| count.effect == RowEffect::NotOptedOut && !count.value.is_empty();
        values.iter().any(is_subscribed)
            && values.iter().any(|count| count.effect == RowEffect::Stop)
    }

    /// Returns whether the question is about the dates on which people opted in.
    fn is_about_consents(&self) -> bool {
        matches!(self, Self::Rows { cause: Cause::EveryRow, column, values, .. }
            if is_opt_in_time(column) && values.iter().any(|count| count.value == "*"))
    }

    /// Describes the ambiguity without listing a column's values.
    pub fn summary(&self) -> String {
        let name = |column: &String| format!("the column `{}`", escaped(column));
        match self {
            Self::Rows { cause, column, .. } => match cause {
                Cause::UnknownValue => {
                    format!("cannot tell which values of {} are opt-outs", name(column))
                }
                Cause::EveryRow if self.is_about_consents() => format!(
                    "every row would be opted out, but {} suggests a list of consents",
                    name(column)
                ),
                Cause::EveryRow => format!(
                    "every row would be opted out, but {} may say who has opted out",
                    name(column)
                ),
                Cause::Conflict | Cause::NewValue => {
                    format!("{} suggests an opt-out that would not be recorded", name(column))
                }
            },
            Self::MissingPhone { purpose, columns } => {
                let likely = match &columns[..] {
                    [] => "the file seems to have none".to_owned(),
                    _ => format!("they may be in {}", quoted_list(columns)),
                };
                let purpose = escaped(purpose);
                format!("{purpose} needs phone numbers, but none are read; {likely}")
            }
            Self::UnreadIdentifiers { kind, column } => {
                let contents = if *kind == "email" { "email addresses" } else { "phone numbers" };
                format!("{} has {contents}, but is not read", name(column))
            }
            Self::Country => "some phone numbers have no country code".to_owned(),
            Self::UnreadDates { columns, .. } => format!(
                "the dates in {} are not read, although they may say when each person opted out",
                quoted_list(columns)
            ),
            Self::SeveralChannels { columns, .. } => format!(
                "cannot read {} correctly in an import for several purposes",
                quoted_list(columns)
            ),
            Self::OtherChannels { column, purpose, general: None } => format!(
                "a row opts out of {} in {}, but no column has a choice about email",
                escaped(purpose),
                name(column)
            ),
            Self::OtherChannels { column, purpose, general: Some(general) } => format!(
                "a row opts out of {} in {}, but {} shows no opt-out",
                escaped(purpose),
                name(column),
                name(general)
            ),
            Self::Channel { column, .. } => format!(
                "according to {}, some rows may be about another channel or purpose",
                name(column)
            ),
            Self::Purpose { export, purpose } => format!(
                "the file ({export}) lists people who have not opted out, and it has no column \
                 about {purpose}"
            ),
            Self::Person { columns, .. } => {
                format!("several columns could identify the person: {}", quoted_list(columns))
            }
            Self::DateOrder { column } => format!(
                "cannot tell whether the dates in {} put the day or the month first",
                name(column)
            ),
            Self::Dates { column, .. } => {
                format!("the dates in {} are in an unknown or inconsistent format", name(column))
            }
            Self::Part { part, names } => {
                format!("more than one {} could be the list: {}", part.noun(), quoted_list(names))
            }
        }
    }

    /// Returns the CLI flags that answer the question, each with a description of its effect.
    pub fn flags(&self) -> Vec<String> {
        let typed = |kind: &str, column: &str| {
            format!("--column {}", shell_word(&format!("{kind}={column}")))
        };
        let ignore = |column: &str| typed("ignore", column);
        let each = |columns: &[String], flag: &dyn Fn(&str) -> String, separator: &str| {
            let flags: Vec<String> = columns.iter().map(|column| flag(column)).collect();
            flags.join(separator)
        };
        match self {
            Self::Rows { .. } if self.is_about_consents() => vec![
                "to load consents, use `refrain migrate consents`".to_owned(),
                ALL_ROWS.to_owned(),
            ],
            Self::Rows { cause, column, values, .. } => {
                let mut flags = vec![selection_flag(column, values)];
                if *cause == Cause::NewValue {
                    flags.push(DISMISS.to_owned());
                } else if !self.has_subscribers() {
                    flags.extend((*cause != Cause::Conflict).then(|| ALL_ROWS.to_owned()));
                    let unrelated = "if the column is unrelated to opt-outs";
                    flags.push(format!("{unrelated}, pass {}", ignore(column)));
                }
                flags
            }
            Self::MissingPhone { columns, .. } if columns.is_empty() => vec![
                "pass --column phone=NAME, or confirm another identifier with --column TYPE=NAME"
                    .to_owned(),
            ],
            Self::MissingPhone { columns, .. } => vec![
                format!(
                    "pass {}, and --region if the numbers have no country code",
                    each(columns, &|column| typed("phone", column), " or ")
                ),
                format!(
                    "if the numbers are not the person's, pass {}",
                    each(columns, &ignore, " ")
                ),
            ],
            Self::UnreadIdentifiers { kind, column } => vec![
                format!("to include them, pass {}", typed(kind, column)),
                format!("if they are not the person's, pass {}", ignore(column)),
            ],
            Self::Country => vec!["pass --region COUNTRY or --country-column NAME".to_owned()],
            Self::UnreadDates { columns, can_ignore } => {
                let time = |column: &str| format!("--time-column {}", shell_word(column));
                let times = each(columns, &time, " or ");
                let read = format!("if a column has the time of each opt-out, pass {times}");
                let skip =
                    can_ignore.then(|| format!("otherwise, pass {}", each(columns, &ignore, " ")));
                [read].into_iter().chain(skip).collect()
            }
            Self::SeveralChannels { purpose, .. } => vec![
                format!("import the file once for each purpose, as with only --purpose {purpose}"),
                "if it has a column such as `Do Not Contact`, also import it for marketing.phone"
                    .to_owned(),
            ],
            Self::OtherChannels { .. } => vec![
                "to opt such rows out of only their own channels, pass --other-channels keep"
                    .to_owned(),
                "to opt them out of every channel, pass --other-channels opt-out".to_owned(),
            ],
            Self::Channel { column, channels } => vec![
                format!(
                    "to skip those rows, pass --only-if {}",
                    shell_word(&format!("{column}={}", channels.join(",")))
                ),
                format!("to import them too, pass {}", ignore(column)),
            ],
            Self::Purpose { purpose, .. } => vec![
                format!("if the file is not about {}, change --purpose", escaped(purpose)),
                "to select rows, pass --opted-out-if 'COLUMN=VALUE'".to_owned(),
                ALL_ROWS.to_owned(),
            ],
            Self::Person { kind, columns } => {
                let flags = each(columns, &|column| typed(kind, column), " or ");
                vec![format!("pass {flags}; pass several if they belong to the same person")]
            }
            Self::DateOrder { .. } => {
                vec!["pass --date-format day-first or --date-format month-first".to_owned()]
            }
            Self::Dates { can_ignore: false, .. } => {
                vec!["convert the dates to the form 2026-03-02".to_owned()]
            }
            Self::Dates { column, .. } => vec![format!(
                "convert the dates to the form 2026-03-02, or pass {} to import without them, \
                 which overrides any newer consent",
                ignore(column)
            )],
            Self::Part { part, names } => {
                let flag = part.key().replace('_', "-");
                let flags = names
                    .iter()
                    .take(SHOWN_VALUES)
                    .map(|name| format!("--{flag} {}", shell_word(name)));
                vec![format!("pass {}", flags.collect::<Vec<_>>().join(" or "))]
            }
        }
    }
}

fn selection_flag(column: &str, values: &[ValueCount]) -> String {
    // Only a plain request is safe to suggest. A reply can also say `do not stop`, and an outgoing
    // message `reply STOP to opt out`.
    let is_request = |text: &str| {
        roles::classify(column).0 == Role::Message
            && markers::channel(text) == Some("marketing.sms")
    };
    let is_opt_out = |count: &&ValueCount| match count.effect {
        RowEffect::Stop => is_request(&count.value),
        effect => effect == RowEffect::OptedOut,
    };
    let known = || values.iter().filter(is_opt_out);
    // A single tag also matches the combinations of tags in this export and in later ones.
    let is_covered = |count: &ValueCount| {
        let mut parts = markers::clauses(&count.value).filter(|part| *part != count.value);
        parts.any(|part| !part.is_empty() && known().any(|other| other.value == part))
    };
    let known = known().filter(|count| !is_covered(count));
    let mut known: Vec<String> = known.map(ValueCount::as_argument).collect();
    let mut seen = BTreeSet::new();
    known.retain(|value| seen.insert(value.clone()));
    let (listed, advice) = match &known[..] {
        [] => ("VALUE".to_owned(), "list the values that mean an opt-out, separated by commas"),
        _ => (known.join(","), "add any other values that mean an opt-out"),
    };
    let condition = shell_word(&format!("{column}={listed}"));
    format!("to select rows, pass --opted-out-if {condition} ({advice})")
}

/// Quotes `text` for a POSIX shell if necessary.
pub fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "=_.-/".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", escaped(text).replace('\'', r"'\''"))
}

impl fmt::Display for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary())?;
        let Self::Rows { values, hidden, .. } = self else {
            return Ok(());
        };
        // Show the values that caused the question even if they are rare.
        let (unknown, known): (Vec<_>, Vec<_>) = values
            .iter()
            .filter(|count| count.rows > 0)
            .partition(|count| count.effect == RowEffect::Stop);
        let known_title = if unknown.is_empty() { "values" } else { "other values" };
        for (title, values) in [("not understood", unknown), (known_title, known)] {
            let describe = |count: &&ValueCount| {
                format!("{} ({})", count.label(), pluralize(count.rows, "row"))
            };
            let shown: Vec<String> = values.iter().take(SHOWN_VALUES).map(describe).collect();
            let more = if values.len() > SHOWN_VALUES { " and more" } else { "" };
            if !shown.is_empty() {
                write!(f, "\n  {title}: {}{more}", shown.join(", "))?;
            }
        }
        if *hidden > 0 {
            let rows = pluralize(*hidden, "row");
            write!(
                f,
                "\n  not shown: the values of {rows}, which are rare, long or may be personal"
            )?;
        }
        Ok(())
    }
}
