//! Reads the date and the evidence of a consent, and rejects rows that contradict it.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
};

use prost_types::Timestamp;
use refrain_base::{clock::DAY_MS, limits::MAX_EVIDENCE_STATEMENT_BYTES};
use refrain_proto::v1::{Identifier, identifier::Form};

use super::{
    Export, Identifiers, Row, RowRejection, Rows,
    conditions::{Condition, WITHDRAWN, is_refusal},
    consent_columns::ConsentColumns,
};
use crate::{
    Conditions, Input, Line, Mapping, TableError,
    cell::{UNCALCULATED, cell},
    columns::{has_word, position},
    identifiers::GUESSED_ENCODING,
    mapping::{
        Selection,
        date_kind::CHANGED,
        roles,
        words::{Word, flag, key},
    },
    time::{self, Span, TimeError},
};

/// Maximum number of identifiers in the rows that are not consents.
const WITHDRAWALS_MAX: usize = 900_000;

/// Maximum of `SetOptInRequest.valid_for_days`.
const VALID_DAYS_MAX: u32 = 36_500;

/// The date of a consent whose date is unknown. Every opt-out is newer.
const UNDATED: Timestamp = Timestamp { seconds: 0, nanos: 1_000_000 };

pub struct Consent {
    pub given_at: Timestamp,
    pub evidence: String,
    /// The number of whole days until the row's expiry date.
    pub valid_for_days: Option<u32>,
}

pub struct Consents {
    pub export: Export,
    /// The complete mapping, as it is saved.
    pub mapping: Mapping,
    columns: ConsentColumns,
    scope_filter: Selection,
    status_filter: Selection,
    /// The times and the last line of each identifier's rows that are not consents.
    withdrawals: HashMap<u64, (Span, u64)>,
    hasher: RandomState,
}

impl Consents {
    pub fn open(input: Input, mapping: Mapping) -> Result<Self, TableError> {
        let mut export = Export::open(input, mapping)?;
        let mut mapping = export.table.saved_mapping();
        mapping.only_if.clone_from(&export.table.resolved.user.only_if);
        let columns = ConsentColumns::find(&mut export, &mut mapping.consent)?;
        let (mut scope, mut status) = (Conditions::new(), Conditions::new());
        for (name, values) in mapping.only_if.clone() {
            if export.is_status(&name) { &mut status } else { &mut scope }.insert(name, values);
        }
        for (name, values) in mapping.consent.only_if.clone() {
            export.table.layout.position(&name)?;
            let is_scope = roles::is_scope(&name, &values)
                && !export.is_status(&name)
                && !scope.contains_key(&name);
            if is_scope { &mut scope } else { &mut status }.insert(name, values);
        }
        let mut consents = Self {
            scope_filter: filter(&scope, export.header()),
            status_filter: filter(&status, export.header()),
            withdrawals: HashMap::new(),
            hasher: RandomState::new(),
            export,
            mapping,
            columns,
        };
        consents.find_withdrawals()?;
        // A saved rule counts as the user's answer, so it must not be one that is in question.
        if consents.export.questions.is_empty() {
            consents.mapping.subscribers &= !consents.export.table.reader.selection.can_skip();
        } else {
            consents.mapping.rules.clone_from(&consents.export.table.resolved.user.rules);
        }
        Ok(consents)
    }

    pub fn notes(&self) -> Vec<String> {
        let consent = &self.mapping.consent;
        let filters = consent.only_if.keys().map(|name| ("row filter", name));
        let roles: Vec<_> = (consent.roles().chain(filters))
            .filter_map(|(role, name)| Some((position(self.export.header(), name)?, role)))
            .chain(self.columns.conditions.iter().map(|one| (one.0, "status")))
            .collect();
        self.export.notes(&roles, &self.columns.unused)
    }

    /// Returns to the first row.
    pub fn rewind(&mut self) -> Result<(), TableError> {
        Ok(self.export.table.rewind()?)
    }

    /// Reads the whole export, because in a log, any row can withdraw the consent of another.
    fn find_withdrawals(&mut self) -> Result<(), TableError> {
        let names = self.export.header();
        let resolved = &self.export.table.resolved;
        let dated_rules = resolved.dated_rules(names, &resolved.survey);
        let is_dated = |index: &usize| {
            [self.columns.time, resolved.time_column].contains(&Some(*index))
                || dated_rules.contains(index)
                || self.columns.conditions.contains(&(*index, Condition::NoWithdrawal))
                || has_word(&names[*index], CHANGED)
        };
        let dated: Vec<usize> = (0..names.len()).filter(is_dated).collect();
        while self.export.advance()?.is_some() {
            let fields = self.export.table.cells();
            let is_refusal = self.refusal().is_some();
            let is_consent = !is_refusal
                && (self.status_filter.meets_conditions(fields) || self.is_subscription());
            if is_consent || !self.scope_filter.may_concern(fields) {
                continue;
            }
            let is_filled = |text: &str| !time::is_missing(text) && flag(text) != Some(false);
            let filled = dated.iter().filter(|index| is_filled(cell(fields, **index)));
            let at = filled.map(|index| self.span(*index)).reduce(Span::union);
            let counts_undated = is_refusal || self.mapping.consent.undated;
            let Some(at) = at.or(counts_undated.then_some(Span::UNKNOWN)) else {
                continue;
            };
            let line = self.export.table.record.line;
            for (_, identifier) in self.export.identifiers(false).valid {
                let known = self.withdrawals.entry(self.hash(&identifier)).or_insert((at, line));
                *known = (known.0.union(at), if at.precedes(known.0) { known.1 } else { line });
            }
            if self.withdrawals.len() > WITHDRAWALS_MAX {
                return Err(TableError::invalid(
                    "too many rows are not consents; export only the current consents",
                ));
            }
        }
        self.rewind()
    }

    /// Returns whether the current row's status says `subscribed`, and no other cell is a refusal.
    /// Such a row fails a filter only because it is about another list.
    fn is_subscription(&self) -> bool {
        let mut cells = self.columns.conditions.iter().map(|one| (self.cell(one.0), one.1));
        !cells.clone().any(|(text, kind)| kind == Condition::NoOptOut && is_refusal(text))
            && cells.any(|(text, kind)| kind.is_status() && Word::of(text) == Word::Subscribed)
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

    fn cell(&self, column: usize) -> &str {
        cell(self.export.table.cells(), column)
    }

    fn span(&self, column: usize) -> Span {
        Span::of(self.cell(column), self.mapping.date_format)
    }

    /// Returns whether a time in the file precedes the consent of the current row.
    fn is_before_consent(&self, time: Span) -> bool {
        self.columns.time.is_some_and(|column| time.precedes(self.span(column)))
    }

    /// Returns a column that contradicts a consent in the current row.
    fn refusal(&self) -> Option<usize> {
        let table = &self.export.table;
        let unmet = self.columns.conditions.iter().filter(|(index, condition)| {
            !condition.is_met(self.cell(*index), || self.span(*index))
        });
        let opt_outs = table.reader.selection.opt_outs(table.cells(), self.export.purpose());
        // The text of a consent often mentions the right to unsubscribe.
        let hints = table.reader.hints(table.cells(), &self.mapping.purposes);
        let hints = hints.filter(|index| !self.columns.evidence.contains(index));
        let mut columns = unmet.map(|one| one.0).chain(opt_outs).chain(hints);
        columns.find(|index| !self.is_before_consent(self.span(*index)))
    }

    /// Reads the current row, of which `line` is an import's reading.
    fn read(&self, line: &Line, person: &[(usize, Identifier)]) -> Result<Consent, RowRejection> {
        let table = &self.export.table;
        if let Some(index) = self.refusal() {
            let message = "the row may not be a current consent; record opt-outs with `refrain \
                import`, select the consents with --only-if, or pass --column ignore=NAME if the \
                column is unrelated";
            let is_reported = self.columns.conditions.contains(&(index, Condition::NotReported));
            let reason = if is_reported { WITHDRAWN } else { "ROW_NOT_CONSENT" };
            return Err(self.export.in_column(reason, index, message));
        }
        if matches!(line, Line::Row(..)) && !table.reader.selection.is_marked(table.cells()) {
            let message = "the mapping was made for a list of opt-outs; omit --mapping if this \
                file lists consents";
            return Err(("ROW_NOT_CONSENT", message.to_owned()));
        }
        for (_, identifier) in person.iter().filter(|_| !self.withdrawals.is_empty()) {
            if let Some((at, line)) = self.withdrawals.get(&self.hash(identifier))
                && !self.is_before_consent(*at)
            {
                let message = format!(
                    "line {line} may withdraw this consent; if so, record it with `refrain \
                     import`, and if it is about another list, pass that filter to --scope"
                );
                return Err((WITHDRAWN, message));
            }
        }
        let given_at = self.given_at()?;
        Ok(Consent {
            given_at,
            evidence: self.evidence(given_at == UNDATED)?,
            valid_for_days: self.valid_for_days(given_at)?,
        })
    }

    fn valid_for_days(&self, from: Timestamp) -> Result<Option<u32>, RowRejection> {
        let mut shortest = None;
        let is_open =
            |text: &str| time::is_missing(text) || matches!(&*key(text), "infinity" | "never");
        for index in self.columns.expiries.iter().filter(|index| !is_open(self.cell(**index))) {
            let zone = self.mapping.time_zone.as_ref();
            let end = time::parse_span(self.cell(*index), self.mapping.date_format, zone);
            let days =
                (end.map_or(0, |end| end.earliest) - from.seconds * 1_000) / DAY_MS.cast_signed();
            let Ok(days @ 1..) = u32::try_from(days) else {
                let message = "the expiry must be a date at least one day after the consent";
                return Err(self.export.in_column("ROW_NOT_CONSENT", *index, message));
            };
            shortest = Some(days.min(shortest.unwrap_or(VALID_DAYS_MAX)));
        }
        Ok(shortest)
    }

    fn given_at(&self) -> Result<Timestamp, RowRejection> {
        let Some(column) = self.columns.time else {
            return Ok(UNDATED);
        };
        let text = self.cell(column);
        let zone = self.mapping.time_zone.as_ref();
        let (reason, message) = match time::parse_consent(text, self.mapping.date_format, zone) {
            _ if time::is_missing(text) && self.mapping.consent.undated => return Ok(UNDATED),
            _ if time::is_missing(text) => {
                ("EXPRESSED_AT_REQUIRED", "the date is missing; --undated accepts that")
            }
            Ok(time) => return Ok(time),
            Err(TimeError::Invalid(message)) => ("EXPRESSED_AT_INVALID", message),
            Err(TimeError::Order) => (
                "EXPRESSED_AT_INVALID",
                "--date-format must give the order of the day and the month",
            ),
        };
        Err(self.export.in_column(reason, column, message))
    }

    fn evidence(&self, is_undated: bool) -> Result<String, RowRejection> {
        let export = &self.export;
        let record = &export.table.record;
        let mut lines = Vec::new();
        for &index in &self.columns.evidence {
            let text = record.fields.get(index).map_or("", |text| text.trim());
            if Word::of(text) == Word::Blank || matches!(text, UNCALCULATED | "\\N") {
                if lines.is_empty() {
                    let message = "the evidence is missing";
                    return Err(export.in_column("EVIDENCE_REQUIRED", index, message));
                }
            } else if record.has_guessed_encoding && !text.is_ascii() {
                return Err(export.in_column("EVIDENCE_INVALID", index, GUESSED_ENCODING));
            } else if self.columns.evidence.len() == 1 && !is_undated {
                lines.push(text.to_owned());
            } else {
                lines.push(format!("{}: {text}", export.header()[index]));
            }
        }
        lines.extend(is_undated.then(|| "The date of this consent is unknown.".to_owned()));
        let evidence = lines.join("\n");
        if evidence.len() > MAX_EVIDENCE_STATEMENT_BYTES {
            let message = format!("the evidence exceeds {MAX_EVIDENCE_STATEMENT_BYTES} bytes");
            return Err(("EVIDENCE_INVALID", message));
        }
        Ok(evidence)
    }
}

impl Rows for Consents {
    type Statement = Consent;

    fn next(&mut self) -> Result<Option<Row<Consent>>, TableError> {
        let Some(line) = self.export.advance()? else {
            return Ok(None);
        };
        let mut person = Identifiers::default();
        let statement = line.and_then(|line| {
            let fields = self.export.table.cells();
            if !self.scope_filter.meets_conditions(fields)
                || !self.status_filter.meets_conditions(fields)
            {
                return Ok(None);
            }
            person = self.export.identifiers(true);
            person
                .ignored
                .extend(self.columns.unused.iter().filter(|at| !self.cell(**at).is_empty()));
            self.read(&line, &person.valid).map(Some)
        });
        Ok(Some(self.export.row(statement, person)))
    }
}

fn filter(conditions: &Conditions, names: &[String]) -> Selection {
    Selection::new(&Mapping { only_if: conditions.clone(), ..Mapping::default() }, names)
}
