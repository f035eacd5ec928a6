//! Reads the date and the evidence of a consent, and rejects rows that contradict it.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
};

use prost_types::Timestamp;
use refrain_base::{clock::DAY_MS, limits::MAX_EVIDENCE_STATEMENT_BYTES};
use refrain_proto::v1::{Identifier, identifier::Form};

use super::{
    Columns, Export, RowRejection,
    conditions::{Condition, WITHDRAWN, conditions, is_scope},
    in_column, millis,
};
use crate::{
    DateOrder, TableError,
    cell::{UNCALCULATED, cell},
    columns::has_word,
    identifiers::GUESSED_ENCODING,
    mapping::{
        Selection,
        words::{Word, flag},
    },
    records::Record,
    time::{self, TimeError},
};

/// Maximum number of identifiers in the rows that are not consents.
const WITHDRAWALS_MAX: usize = 900_000;

/// Maximum of `SetOptInRequest.valid_for_days`.
const VALID_DAYS_MAX: u32 = 36_500;

pub struct Consent {
    pub given_at: Timestamp,
    pub evidence: String,
    /// The number of whole days until the row's expiry date.
    pub valid_for_days: Option<u32>,
}

pub struct ConsentColumns {
    names: Vec<String>,
    time: usize,
    order: Option<DateOrder>,
    evidence: Vec<usize>,
    conditions: Vec<(usize, Condition)>,
    /// The time and the line of each identifier's latest row that is not a consent.
    withdrawals: HashMap<u64, (i64, u64)>,
    hasher: RandomState,
}

impl ConsentColumns {
    pub fn new(export: &mut Export, time: &str, evidence: &[String]) -> Result<Self, TableError> {
        let time = export.position(time)?;
        let evidence = evidence.iter().map(|name| export.position(name));
        let evidence = evidence.collect::<Result<Vec<_>, _>>()?;
        let mut columns = Self {
            conditions: conditions(export, time, &evidence)?,
            names: export.layout.names.clone(),
            order: export.mapping.date_format,
            withdrawals: HashMap::new(),
            hasher: RandomState::new(),
            time,
            evidence,
        };
        columns.find_withdrawals(export)?;
        Ok(columns)
    }

    /// Reads the whole export, because in a log, any row can withdraw the consent of another.
    fn find_withdrawals(&mut self, export: &mut Export) -> Result<(), TableError> {
        let mut scope = export.mapping.clone();
        scope.only_if.retain(|name, values| {
            values.extend(["", "all", "any", "global"].map(String::from));
            is_scope(name)
        });
        let scope = Selection::new(&scope, &self.names);
        let is_dated = |index: &usize| {
            *index == self.time
                || self.conditions.contains(&(*index, Condition::NoWithdrawal))
                || has_word(&self.names[*index], "changed modified updated")
        };
        let dated: Vec<usize> = (0..self.names.len()).filter(is_dated).collect();
        let mut records = export.reread()?;
        while let Some(record) = records.next()? {
            let fields = &record.fields;
            let is_refusal = self.unmet_condition(fields).is_some();
            let is_consent = !is_refusal && export.selection.meets_conditions(fields);
            if is_consent || !scope.meets_conditions(fields) {
                continue;
            }
            let cells = dated.iter().map(|index| cell(fields, *index));
            let times = cells.filter(|text| !time::is_missing(text) && flag(text) != Some(false));
            let times = times.map(|text| time::parse(text, self.order).map_or(i64::MAX, millis));
            let Some(at) = times.max().or(is_refusal.then_some(i64::MAX)) else {
                continue;
            };
            for (_, identifier) in export.identifiers(&record, false).valid {
                let latest = self.withdrawals.entry(self.hash(&identifier)).or_default();
                *latest = (at, record.line).max(*latest);
            }
            if self.withdrawals.len() > WITHDRAWALS_MAX {
                return Err(TableError::invalid(
                    "too many rows are not consents; export only the current consents",
                ));
            }
        }
        Ok(())
    }

    fn hash(&self, identifier: &Identifier) -> u64 {
        let mut identifier = identifier.clone();
        if let Some(Form::Value(value)) = &mut identifier.form
            && let Ok(canonical) = crate::normalize::normalized(&identifier.r#type, value, None)
        {
            *value = canonical;
        }
        self.hasher.hash_one(identifier)
    }

    /// Returns the name of a column that contradicts a consent.
    fn unmet_condition(&self, fields: &[String]) -> Option<&str> {
        let mut conditions = self.conditions.iter();
        let unmet = conditions.find(|(index, condition)| {
            !condition.is_met(cell(fields, *index), cell(fields, self.time), self.order)
        });
        unmet.map(|(index, _)| &*self.names[*index])
    }

    fn valid_for_days(
        &self,
        record: &Record,
        from: Timestamp,
    ) -> Result<Option<u32>, RowRejection> {
        let mut shortest = None;
        for (index, _) in self.conditions.iter().filter(|one| one.1 == Condition::Expiry) {
            let text = cell(&record.fields, *index);
            if time::is_missing(text) {
                continue;
            }
            let end = time::parse_expiry(text, self.order).map_or(0, millis);
            let days = (end - millis(from)) / DAY_MS.cast_signed();
            let Ok(days @ 1..) = u32::try_from(days) else {
                let message = "the expiry must be a date at least one day after the consent";
                return Err(in_column("ROW_NOT_CONSENT", &self.names[*index], message));
            };
            shortest = Some(days.min(shortest.unwrap_or(VALID_DAYS_MAX)));
        }
        Ok(shortest)
    }

    fn given_at(&self, text: &str) -> Result<Timestamp, RowRejection> {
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

    fn evidence(&self, record: &Record) -> Result<String, RowRejection> {
        let mut lines = Vec::new();
        for index in &self.evidence {
            let name = &self.names[*index];
            let text = record.fields.get(*index).map_or("", |text| text.trim());
            if Word::of(text) == Word::Blank || matches!(text, UNCALCULATED | "\\N") {
                if lines.is_empty() {
                    return Err(in_column("EVIDENCE_REQUIRED", name, "the evidence is missing"));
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

impl Columns for ConsentColumns {
    type Statement = Consent;
    const LINKS: bool = true;

    fn roles(&self) -> Vec<(usize, &'static str)> {
        let mut roles = vec![(self.time, "consent time")];
        roles.extend(self.evidence.iter().map(|index| (*index, "evidence")));
        roles.extend(self.conditions.iter().map(|(index, condition)| match condition {
            Condition::Expiry => (*index, "expiry"),
            _ => (*index, "status"),
        }));
        roles
    }

    fn read(
        &self,
        record: &Record,
        person: &[(usize, Identifier)],
    ) -> Result<Consent, RowRejection> {
        let given_at = self.given_at(cell(&record.fields, self.time))?;
        if let Some(name) = self.unmet_condition(&record.fields) {
            let message = "the row may not be a current consent; record opt-outs with `refrain \
                import`, and select the consents with --only-if";
            let reason = if name == "refrain_reason" { WITHDRAWN } else { "ROW_NOT_CONSENT" };
            return Err(in_column(reason, name, message));
        }
        for (_, identifier) in person.iter().filter(|_| !self.withdrawals.is_empty()) {
            if let Some((at, line)) = self.withdrawals.get(&self.hash(identifier))
                && *at >= millis(given_at)
            {
                let message = format!(
                    "line {line} may withdraw this consent; if so, record it with `refrain \
                     import`, and otherwise remove that line"
                );
                return Err((WITHDRAWN, message));
            }
        }
        Ok(Consent {
            given_at,
            evidence: self.evidence(record)?,
            valid_for_days: self.valid_for_days(record, given_at)?,
        })
    }
}
