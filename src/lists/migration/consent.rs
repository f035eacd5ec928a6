//! Reads the date and the evidence of a consent, and rejects rows that contradict it.

use prost_types::Timestamp;
use refrain_base::limits::MAX_EVIDENCE_STATEMENT_BYTES;

use super::{Columns, Export, Rejection, in_column, millis};
use crate::{
    DateOrder, TableError,
    cell::{UNCALCULATED, cell},
    columns::{ColumnKind, has_word},
    identifiers::GUESSED_ENCODING,
    mapping::{
        roles::{self, Role},
        words::{Word, flag},
    },
    records::Record,
    time::{self, TimeError},
};

/// Words in the names of dates that can be later than the consent.
const LATER: &str = "activity changed exported imported last login modified seen synced updated";
const CONSENT: &str = "consent consented opt opted optin subscribed";
const WITHDRAWAL: &str = "deleted revocation revoked widerruf widerrufen withdrawal withdrawn";
const EXPIRY: &str = "expiration expired expires expiry until";
const CONFIRMATION: &str = "bestatigt confirm confirmed doi double";

pub struct Consent {
    pub given_at: Timestamp,
    pub evidence: String,
}

/// What a column must contain for its row to be a current consent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    /// Nothing, `no`, or a date before the consent.
    NoWithdrawal,
    NoExpiry,
    /// A value such as `yes` or `subscribed`, or a date.
    Yes,
    /// Any value other than a blank, `no` or an opt-out.
    Filled,
    /// Anything other than `no` or an opt-out.
    NoRefusal,
    /// Anything other than an explicit opt-out.
    NoOptOut,
}

impl Expected {
    fn of(name: &str, purposes: &[String], has_expiry: bool) -> Self {
        match roles::classify(name) {
            _ if has_word(name, EXPIRY) && !has_expiry => Self::NoExpiry,
            _ if has_word(name, WITHDRAWAL) || roles::is_negative_flag(name, purposes) => {
                Self::NoWithdrawal
            }
            (Role::OptOutFlag | Role::Detail | Role::Cause, _) => Self::NoWithdrawal,
            _ if has_word(name, CONFIRMATION) && !has_word(name, "ip") => Self::Filled,
            (Role::ConsentFlag | Role::Status, true) if !has_word(name, "text") => Self::Yes,
            (Role::ConsentFlag | Role::Status | Role::Event, _) => Self::NoRefusal,
            _ => Self::NoOptOut,
        }
    }

    fn is_met(self, text: &str, given_at: Timestamp, order: Option<DateOrder>) -> bool {
        let word = Word::of(text);
        let is_unset =
            || word == Word::Blank || flag(text) == Some(false) || time::is_missing(text);
        let is_refusal = || word.is_opt_out() || flag(text) == Some(false);
        match self {
            Self::NoWithdrawal => {
                (is_unset() && !time::is_end_of_time(text))
                    || time::parse(text, order).is_ok_and(|at| millis(at) < millis(given_at))
            }
            Self::NoExpiry => is_unset(),
            Self::Yes => {
                word == Word::Subscribed
                    || flag(text) == Some(true)
                    || text.eq_ignore_ascii_case("confirmed")
                    || time::parse(text, order).is_ok()
            }
            Self::Filled => !is_unset() && !is_refusal() && !has_word(text, "pending unconfirmed"),
            Self::NoRefusal => !is_refusal(),
            Self::NoOptOut => word != Word::OptOut,
        }
    }
}

pub struct ConsentColumns {
    names: Vec<String>,
    time: usize,
    order: Option<DateOrder>,
    evidence: Vec<usize>,
    expected: Vec<(usize, Expected)>,
}

impl ConsentColumns {
    /// `has_expiry` is whether the consents will be recorded with an expiry.
    pub fn new(
        export: &Export,
        time: &str,
        evidence: &[String],
        has_expiry: bool,
    ) -> Result<Self, TableError> {
        let (names, mapping) = (&export.names, &export.mapping);
        let time = export.position(time)?;
        let name = &names[time];
        if (has_word(name, LATER) && !has_word(name, CONSENT)) || roles::names_opt_out(name) {
            return Err(TableError::Invalid(format!(
                "`{name}` does not seem to be the time of consent, and a later time would revoke \
                 opt-outs; pass the right column to --time-column, or rename this one"
            )));
        }
        let evidence = evidence.iter().map(|name| export.position(name));
        let evidence = evidence.collect::<Result<Vec<_>, _>>()?;
        let mut expected = Vec::new();
        for (index, name) in names.iter().enumerate().filter(|column| column.0 != time) {
            let is_filter = export.is_among(index, mapping.only_if.keys());
            if !is_filter && !export.is_among(index, mapping.columns.keys()) {
                check_scope(export, index)?;
            }
            let has_kind = export.columns.iter().any(|column| column.0 == index);
            if has_kind || !roles::may_concern(name, &mapping.purposes) {
                continue;
            }
            let is_chosen = is_filter || evidence.contains(&index);
            expected.push(match Expected::of(name, &mapping.purposes, has_expiry) {
                Expected::Yes if is_chosen => (index, Expected::NoRefusal),
                other => (index, other),
            });
        }
        Ok(Self {
            names: names.clone(),
            order: mapping.date_format,
            time,
            evidence,
            expected,
        })
    }

    fn given_at(&self, text: &str) -> Result<Timestamp, Rejection> {
        let (reason, message) = match time::parse_consent(text, self.order) {
            _ if time::is_missing(text) => ("EXPRESSED_AT_REQUIRED", "the date is missing"),
            Ok(time) => return Ok(time),
            Err(TimeError::Invalid(message)) => ("EXPRESSED_AT_INVALID", message),
            Err(TimeError::Order) => (
                "EXPRESSED_AT_INVALID",
                "--date-format must give the order of the day and the month",
            ),
        };
        Err(in_column(reason, &self.names[self.time], message))
    }

    fn evidence(&self, record: &Record) -> Result<String, Rejection> {
        let mut lines = Vec::new();
        for index in &self.evidence {
            let name = &self.names[*index];
            let text = record.fields.get(*index).map_or("", |text| text.trim());
            if Word::of(text) == Word::Blank || matches!(text, UNCALCULATED | "\\N") {
                if lines.is_empty() {
                    return Err(in_column(
                        "EVIDENCE_REQUIRED",
                        name,
                        "the evidence is missing",
                    ));
                }
            } else if record.has_guessed_encoding && !text.is_ascii() {
                return Err(in_column("EVIDENCE_INVALID", name, GUESSED_ENCODING));
            } else if self.evidence.len() == 1 {
                lines.push(text.to_owned());
            } else {
                lines.push(format!("{name}: {text}"));
            }
        }
        let evidence = lines.join("\n");
        if evidence.len() > MAX_EVIDENCE_STATEMENT_BYTES {
            let message = format!("the evidence exceeds {MAX_EVIDENCE_STATEMENT_BYTES} bytes");
            return Err(("EVIDENCE_INVALID", message));
        }
        Ok(evidence)
    }
}

/// Fails if a column suggests that a consent would reach another purpose or another address.
fn check_scope(export: &Export, index: usize) -> Result<(), TableError> {
    let name = &export.names[index];
    let kind = ColumnKind::by_name(name);
    if kind == Some(ColumnKind::Purposes) || roles::classify(name).0 == Role::Channel {
        return Err(TableError::Invalid(format!(
            "`{name}` may assign rows to other purposes; select the rows for this purpose with \
             --only-if '{name}=VALUE', or pass --column 'ignore={name}'"
        )));
    }
    let alike = export.columns.iter();
    let alike: Vec<_> = alike.filter(|one| Some(&one.1) == kind.as_ref()).collect();
    match alike.iter().find(|one| one.0 == index) {
        Some((_, kind)) if kind.is_identifier() && alike.len() > 1 => {
            Err(TableError::Invalid(format!(
                "several columns have the type {kind}; pass --column '{kind}={name}' if the \
                 consent covers `{name}`, or else --column 'ignore={name}'"
            )))
        }
        _ => Ok(()),
    }
}

impl Columns for ConsentColumns {
    type Statement = Consent;
    const LINKS: bool = true;

    fn roles(&self) -> Vec<(usize, &'static str)> {
        let mut roles = vec![(self.time, "consent time")];
        roles.extend(self.evidence.iter().map(|index| (*index, "evidence")));
        let statuses = self
            .expected
            .iter()
            .filter(|one| one.1 != Expected::NoOptOut);
        roles.extend(statuses.map(|one| (one.0, "status")));
        roles
    }

    fn read(&self, record: &Record) -> Result<Consent, Rejection> {
        let given_at = self.given_at(cell(&record.fields, self.time))?;
        for (index, expected) in &self.expected {
            if expected.is_met(cell(&record.fields, *index), given_at, self.order) {
                continue;
            }
            let name = &self.names[*index];
            let problem = match expected {
                Expected::NoExpiry => "the consent seems to expire; pass --valid-for",
                _ => "the row may not be a current consent; select the consents with --only-if",
            };
            let message = format!("{problem}, or --column 'ignore={name}' if it is unrelated");
            return Err(in_column("ROW_NOT_CONSENT", name, &message));
        }
        let evidence = self.evidence(record)?;
        Ok(Consent { given_at, evidence })
    }
}
