//! Finds the columns that a consent load reads.

use super::{
    Export,
    conditions::{CONSENT, Condition},
};
use crate::{
    ConsentMapping, TableError,
    columns::{ColumnKind, has_only, has_word, position},
    layout::NO_IDENTIFIER_COLUMN,
    mapping::{
        date_kind::CHOICES,
        dates::EXPIRY,
        roles::{self, TIMES},
    },
};

/// Words in the names of dates that can be later than the consent.
const LATER: &str = "activity changed last login modified modstamp seen updated";
const TRANSFER: &str = "exported imported synced";

pub struct ConsentColumns {
    pub time: Option<usize>,
    pub evidence: Vec<usize>,
    pub expiries: Vec<usize>,
    /// The identifier columns of another channel that the user has not named.
    pub unused: Vec<usize>,
    pub conditions: Vec<(usize, Condition)>,
}

impl ConsentColumns {
    /// Adds the detected columns to `consent`, and limits the identifiers that `export` reads.
    pub fn find(export: &mut Export, consent: &mut ConsentMapping) -> Result<Self, TableError> {
        if consent.time_column.is_none() {
            consent.time_column = export.consent_time();
        }
        match &consent.time_column {
            Some(name) => export.check_time_column(name)?,
            None if consent.undated => {}
            None => {
                return Err(TableError::invalid(
                    "pass --time-column NAME for the time of consent, or --undated if the file \
                     has none",
                ));
            }
        }
        for (_, name) in export.open_columns() {
            let is_expiry = has_word(name, EXPIRY) && has_only(name, &[EXPIRY, CONSENT, TIMES]);
            if is_expiry && position(&consent.expiry_columns, name).is_none() {
                consent.expiry_columns.push(name.clone());
            }
        }
        let time = export.positions(consent.time_column.as_slice())?.pop();
        let expiries = export.positions(&consent.expiry_columns)?;
        let mut evidence = export.positions(&consent.evidence_columns)?;
        let unused = export.select_identifiers(&evidence)?;
        let conditions = export.conditions(&[&expiries, time.as_slice()].concat())?;
        if evidence.is_empty() && consent.undated {
            let is_status = |(index, condition): &&(usize, Condition)| {
                condition.is_status() || export.is_among(*index, consent.only_if.keys())
            };
            evidence.extend(conditions.iter().filter(is_status).map(|one| one.0));
        }
        if evidence.is_empty() {
            return Err(TableError::invalid("pass --evidence-column NAME for the evidence"));
        }
        Ok(Self { time, evidence, expiries, unused, conditions })
    }
}

impl Export {
    fn positions(&self, names: &[String]) -> Result<Vec<usize>, TableError> {
        names.iter().map(|name| self.table.layout.position(name)).collect()
    }

    /// Returns the columns that are neither ignored nor about another purpose.
    fn open_columns(&self) -> impl Iterator<Item = (usize, &String)> {
        let columns = self.header().iter().enumerate();
        columns.filter(|(index, name)| !self.is_ignored(*index) && !self.is_other_purpose(name))
    }

    /// Returns the only date column with a name such as `consented_at`. A further word, as in
    /// `consent_requested_at`, could change its meaning.
    fn consent_time(&self) -> Option<String> {
        let mut times = self.open_columns().filter(|(index, name)| {
            roles::is_opt_in_time(name)
                && has_only(name, &[CONSENT, CHOICES, TIMES, "given granted in sms"])
                && self.table.resolved.survey.columns[*index].has_dates(true)
        });
        match (times.next(), times.next()) {
            (Some((_, name)), None) => Some(name.clone()),
            _ => None,
        }
    }

    /// Fails if a column's name suggests another time than that of the consent.
    fn check_time_column(&self, name: &str) -> Result<(), TableError> {
        let is_later = has_word(name, LATER) && !has_word(name, CONSENT)
            || has_word(name, TRANSFER)
            || has_word(name, EXPIRY)
            || Condition::by_name(name) == Some(Condition::NoWithdrawal);
        if is_later || roles::names_opt_out(name) || self.is_other_purpose(name) {
            return Err(TableError::Invalid(format!(
                "`{name}` does not seem to be the time of consent to this purpose, so it could \
                 revoke valid opt-outs; pass the right column to --time-column, or rename this one"
            )));
        }
        Ok(())
    }

    /// Keeps only the identifier columns that the consent covers, because a load links them.
    /// Returns those of another channel, in which a switchboard would join colleagues.
    fn select_identifiers(&mut self, evidence: &[usize]) -> Result<Vec<usize>, TableError> {
        let resolved = &self.table.resolved;
        let is_named = |index| self.is_among(index, &resolved.user.consent.named_columns);
        let (unused, columns): (Vec<_>, Vec<_>) = (self.columns.iter())
            .filter(|(index, _)| is_named(*index) || !evidence.contains(index))
            .cloned()
            .partition(|(index, kind)| self.is_other_channel(kind) && !is_named(*index));
        for (index, kind) in columns.iter().filter(|column| !is_named(column.0)) {
            let name = &self.header()[*index];
            let is_guess = ColumnKind::by_name(name).is_none()
                && resolved.export.is_none()
                && !self.is_among(*index, resolved.user.columns.keys());
            if columns.iter().any(|other| other.0 != *index && (is_guess || other.1 == *kind)) {
                return Err(TableError::Invalid(format!(
                    "several columns could identify the person; pass --column '{kind}={name}' if \
                     the consent covers `{name}`, or else --column 'ignore={name}'"
                )));
            }
        }
        if columns.is_empty() {
            return Err(TableError::invalid(NO_IDENTIFIER_COLUMN));
        }
        self.columns = columns;
        Ok(unused.into_iter().map(|column| column.0).collect())
    }
}
