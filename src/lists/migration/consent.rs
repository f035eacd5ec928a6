//! Reads the date and the evidence of a consent, and rejects rows that contradict it.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    mem,
};

use prost_types::Timestamp;
use refrain_base::{clock::DAY_MS, limits::MAX_EVIDENCE_STATEMENT_BYTES};
use refrain_proto::v1::{Identifier, identifier::Form};

use super::{
    Export, Identifiers, Row, RowRejection, Rows,
    conditions::{Condition, WITHDRAWN, is_expiry, is_refusal},
    millis,
};
use crate::{
    Conditions, Input, Line, Mapping, TableError,
    cell::{UNCALCULATED, cell},
    columns::{has_word, name_key, position},
    identifiers::GUESSED_ENCODING,
    layout::NO_IDENTIFIER_COLUMN,
    mapping::{
        Selection,
        date_kind::CHANGED,
        roles,
        words::{Word, flag},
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
    time: Option<usize>,
    evidence: Vec<usize>,
    expiries: Vec<usize>,
    /// The identifier columns of another channel that the user has not named.
    unused: Vec<usize>,
    conditions: Vec<(usize, Condition)>,
    scope_filter: Selection,
    status_filter: Selection,
    /// The times and the last line of each identifier's rows that are not consents.
    withdrawals: HashMap<u64, (Span, u64)>,
    hasher: RandomState,
}

impl Consents {
    pub fn open(input: Input, mapping: Mapping) -> Result<Self, TableError> {
        let mut export = Export::open(input, mapping)?;
        let unused = export.select_identifiers()?;
        let (names, table) = (export.header(), &export.table);
        let (mut mapping, user) = (table.saved_mapping(), &table.resolved.user);
        mapping.only_if.clone_from(&user.only_if);
        // A known format ignores columns for the sake of an import.
        let is_chosen = |name: &str| user.columns.keys().any(|own| name_key(own) == name_key(name));
        mapping.columns.retain(|name, kind| kind != "ignore" || is_chosen(name));
        let consent = &mut mapping.consent;
        let is_free = |name: &&String| !is_chosen(name) && !export.is_other_purpose(name);
        if consent.time_column.is_none() {
            let times = names.iter().zip(&table.resolved.survey.columns);
            let times =
                times.filter(|(name, cells)| roles::is_opt_in_time(name) && cells.has_dates(true));
            let times = times.map(|column| column.0).filter(is_free);
            match times.filter(|name| !is_expiry(name)).collect::<Vec<_>>()[..] {
                [name] => consent.time_column = Some(name.clone()),
                _ if consent.undated => {}
                _ => {
                    return Err(TableError::invalid(
                        "pass --time-column NAME for the time of consent, or --undated if the \
                         file has none",
                    ));
                }
            }
        }
        consent.time_column.iter().try_for_each(|name| export.check_time_column(name))?;
        for name in names.iter().filter(is_free).filter(|name| is_expiry(name)) {
            if position(&consent.expiry_columns, name).is_none() {
                consent.expiry_columns.push(name.clone());
            }
        }
        let positions = |names: &[String]| -> Result<Vec<usize>, TableError> {
            names.iter().map(|name| table.layout.position(name)).collect()
        };
        let time = positions(consent.time_column.as_slice())?.pop();
        let expiries = positions(&consent.expiry_columns)?;
        let conditions = export.conditions(&[&expiries, time.as_slice()].concat())?;
        let is_status =
            |one: &&(usize, Condition)| matches!(one.1, Condition::Yes | Condition::NoRefusal);
        let statuses: Vec<usize> = conditions.iter().filter(is_status).map(|one| one.0).collect();
        for (name, values) in mem::take(&mut consent.only_if) {
            let is_scope = export.is_scope(table.layout.position(&name)?);
            if is_scope { &mut mapping.only_if } else { &mut consent.only_if }.insert(name, values);
        }
        let evidence = match &consent.evidence_columns[..] {
            [] if consent.undated && !statuses.is_empty() => statuses,
            [] => return Err(TableError::invalid("pass --evidence-column NAME for the evidence")),
            columns => positions(columns)?,
        };
        let (mut status, scope): (Conditions, Conditions) =
            mapping.only_if.clone().into_iter().partition(|one| export.is_status(&one.0));
        status.extend(mapping.consent.only_if.clone());
        let mut consents = Self {
            scope_filter: filter(&scope, names),
            status_filter: filter(&status, names),
            withdrawals: HashMap::new(),
            hasher: RandomState::new(),
            export,
            mapping,
            time,
            evidence,
            expiries,
            unused,
            conditions,
        };
        consents.find_withdrawals(scope)?;
        // A saved rule counts as the user's answer, so it must not be one that is in question.
        if consents.export.questions.is_empty() {
            consents.mapping.subscribers &= !consents.export.table.reader.selection.can_skip();
        } else {
            consents.mapping.rules.clone_from(&consents.export.table.resolved.user.rules);
        }
        Ok(consents)
    }

    pub fn notes(&self) -> Vec<String> {
        let (names, consent) = (self.export.header(), &self.mapping.consent);
        let filters = self.mapping.only_if.keys().map(|name| ("scope", name));
        let roles = consent.roles().chain(filters);
        let roles = roles.chain(consent.only_if.keys().map(|name| ("row filter", name)));
        let mut roles: Vec<_> =
            roles.filter_map(|(role, name)| Some((position(names, name)?, role))).collect();
        roles.extend(self.conditions.iter().map(|one| (one.0, "status")));
        self.export.notes(&roles, &self.unused)
    }

    /// Returns to the first row.
    pub fn rewind(&mut self) -> Result<(), TableError> {
        Ok(self.export.table.rewind()?)
    }

    /// Reads the whole export, because in a log, any row can withdraw the consent of another.
    fn find_withdrawals(&mut self, mut scopes: Conditions) -> Result<(), TableError> {
        for values in scopes.values_mut() {
            values.extend(["", "all", "any", "global"].map(String::from));
        }
        let (names, resolved) = (self.export.header(), &self.export.table.resolved);
        let scope = filter(&scopes, names);
        let dated_rules = resolved.dated_rules(names, &resolved.survey);
        let is_dated = |index: &usize| {
            [self.time, resolved.time_column].contains(&Some(*index))
                || dated_rules.contains(index)
                || self.conditions.contains(&(*index, Condition::NoWithdrawal))
                || has_word(&names[*index], CHANGED)
        };
        let dated: Vec<usize> = (0..names.len()).filter(is_dated).collect();
        while self.export.advance()?.is_some() {
            let fields = self.export.table.cells();
            let is_refusal = self.refusal().is_some();
            let is_consent = !is_refusal
                && (self.status_filter.meets_conditions(fields) || self.is_subscription());
            if is_consent || !scope.meets_conditions(fields) {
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
        let mut cells = self.conditions.iter().map(|one| (self.cell(one.0), one.1));
        !cells.clone().any(|(text, kind)| kind == Condition::NoOptOut && is_refusal(text))
            && cells.any(|(text, kind)| {
                matches!(kind, Condition::Yes | Condition::NoRefusal)
                    && Word::of(text) == Word::Subscribed
                    && roles::is_opt_in_time(text)
            })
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
        self.time.is_some_and(|column| time.precedes(self.span(column)))
    }

    /// Returns a column that contradicts a consent in the current row.
    fn refusal(&self) -> Option<usize> {
        let table = &self.export.table;
        let unmet = self.conditions.iter().filter(|(index, condition)| {
            !condition.is_met(self.cell(*index), || self.span(*index))
        });
        let opt_outs = table.reader.selection.opt_outs(table.cells(), self.export.purpose());
        // The text of a consent often mentions the right to unsubscribe.
        let hints = table.reader.hints(table.cells(), &self.mapping.purposes);
        let hints = hints.filter(|index| !self.evidence.contains(index));
        let mut columns = unmet.map(|one| one.0).chain(opt_outs).chain(hints);
        columns.find(|index| !self.is_before_consent(self.span(*index)))
    }

    /// Reads the current row, of which `line` is an import's reading.
    fn read(&self, line: &Line, person: &[(usize, Identifier)]) -> Result<Consent, RowRejection> {
        let table = &self.export.table;
        let given_at = self.given_at()?;
        if let Some(index) = self.refusal() {
            let message = "the row may not be a current consent; record opt-outs with `refrain \
                import`, and select the consents with --only-if";
            let is_reported = self.conditions.contains(&(index, Condition::NotReported));
            let reason = if is_reported { WITHDRAWN } else { "ROW_NOT_CONSENT" };
            return Err(self.export.in_column(reason, index, message));
        }
        let is_marked = table.reader.selection.opt_outs(table.cells(), "*").next().is_some();
        if matches!(line, Line::Row(..)) && !is_marked {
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
        Ok(Consent {
            given_at,
            evidence: self.evidence(given_at == UNDATED)?,
            valid_for_days: self.valid_for_days(given_at)?,
        })
    }

    fn valid_for_days(&self, from: Timestamp) -> Result<Option<u32>, RowRejection> {
        let mut shortest = None;
        for index in self.expiries.iter().filter(|index| !time::is_missing(self.cell(**index))) {
            let end = time::parse_expiry(self.cell(*index), self.mapping.date_format);
            let days = (end.map_or(0, millis) - millis(from)) / DAY_MS.cast_signed();
            let Ok(days @ 1..) = u32::try_from(days) else {
                let message = "the expiry must be a date at least one day after the consent";
                return Err(self.export.in_column("ROW_NOT_CONSENT", *index, message));
            };
            shortest = Some(days.min(shortest.unwrap_or(VALID_DAYS_MAX)));
        }
        Ok(shortest)
    }

    fn given_at(&self) -> Result<Timestamp, RowRejection> {
        let Some(column) = self.time else {
            return Ok(UNDATED);
        };
        let text = self.cell(column);
        let (reason, message) = match time::parse_consent(text, self.mapping.date_format) {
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
        let (export, record) = (&self.export, &self.export.table.record);
        let mut lines = Vec::new();
        for &index in &self.evidence {
            let text = record.fields.get(index).map_or("", |text| text.trim());
            if Word::of(text) == Word::Blank || matches!(text, UNCALCULATED | "\\N") {
                if lines.is_empty() {
                    let message = "the evidence is missing";
                    return Err(export.in_column("EVIDENCE_REQUIRED", index, message));
                }
            } else if record.has_guessed_encoding && !text.is_ascii() {
                return Err(export.in_column("EVIDENCE_INVALID", index, GUESSED_ENCODING));
            } else if self.evidence.len() == 1 && !is_undated {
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
            person.ignored.extend(self.unused.iter().filter(|at| !self.cell(**at).is_empty()));
            self.read(&line, &person.valid).map(Some)
        });
        Ok(Some(self.export.row(statement, person)))
    }
}

impl Export {
    /// Removes and returns the columns of another channel, unless the user has named them. A shared
    /// number would otherwise join the colleagues in a list of email consents.
    fn select_identifiers(&mut self) -> Result<Vec<usize>, TableError> {
        let named = &self.table.mapping().consent.identifier_columns;
        let is_named = |index: usize| self.is_among(index, named);
        let (unused, columns): (Vec<_>, Vec<_>) = (self.columns.iter().cloned())
            .partition(|(index, kind)| self.is_other_channel(kind) && !is_named(*index));
        for (index, kind) in columns.iter().filter(|column| !is_named(column.0)) {
            if columns.iter().any(|other| other.1 == *kind && other.0 != *index) {
                let name = &self.header()[*index];
                return Err(TableError::Invalid(format!(
                    "several columns have the type {kind}; pass --column '{kind}={name}' if the \
                     consent covers `{name}`, or else --column 'ignore={name}'"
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

fn filter(conditions: &Conditions, names: &[String]) -> Selection {
    Selection::new(&Mapping { only_if: conditions.clone(), ..Mapping::default() }, names)
}
