//! Compares each opt-out with the opt-ins of the same person in the same file.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    io,
};

use prost_types::Timestamp;

use super::{
    DateOrder, Remark,
    cell::cell,
    columns::{ColumnKind, has_word},
    mapping::{
        Resolved, Selection, roles,
        words::{flag, key},
    },
    records::Records,
    time,
};

/// Maximum number of people whose opt-ins are kept. The opt-outs of all others are imported.
const PEOPLE_MAX: usize = if cfg!(test) { 1_000 } else { 400_000 };

/// Words in the names of columns that limit the scope of a choice.
const SCOPES: &str = "audience brand category channel group list liste newsletter notice program \
    publication purpose purposes site store subscription to topic type";

/// Words in the names of columns that say whether or when a signup was confirmed.
const CONFIRMATIONS: &str = "bestatigt confirm confirmation confirmed doi double verified";

#[derive(Default)]
pub struct OptIns {
    /// The time and the scope of each person's latest opt-in, by the hash of an identifier.
    latest: HashMap<u64, (Option<i64>, u64)>,
    hasher: RandomState,
    identifiers: Vec<usize>,
    scopes: Vec<usize>,
    confirmations: Vec<usize>,
    /// Columns such as `resubscribed_at`.
    opt_in_times: Vec<usize>,
    time_column: Option<usize>,
    order: Option<DateOrder>,
}

impl OptIns {
    pub fn new(resolved: &Resolved, names: &[String]) -> Self {
        let columns = resolved.columns.iter();
        let identifiers =
            columns.filter(|column| column.1.is_identifier() && column.1 != ColumnKind::Id);
        let identifiers: Vec<usize> = identifiers.map(|column| column.0).collect();
        let others = (0..names.len()).filter(|index| {
            resolved.time_column != Some(*index)
                && resolved.mapping.rules.iter().all(|rule| rule.column != names[*index])
        });
        let is_opt_in_time = |index: &usize| {
            resolved.survey.columns[*index].has_dates(false)
                && roles::is_opt_in_time(&names[*index])
        };
        Self {
            opt_in_times: others.clone().filter(is_opt_in_time).take(8).collect(),
            scopes: others
                .filter(|index| identifiers.contains(index) || has_word(&names[*index], SCOPES))
                .collect(),
            confirmations: (0..names.len())
                .filter(|index| has_word(&names[*index], CONFIRMATIONS))
                .collect(),
            identifiers,
            time_column: resolved.time_column,
            order: resolved.mapping.date_format,
            ..Self::default()
        }
    }

    /// Records the rows that opt in and have no opt-out.
    pub fn collect(&mut self, mut rows: Records<'_>, selection: &Selection) -> io::Result<()> {
        while self.latest.len() < PEOPLE_MAX
            && let Some(record) = rows.next()?
        {
            let fields = &record.fields;
            let columns: Vec<usize> = selection.opt_ins(fields).collect();
            if !columns.is_empty()
                && selection.meets_conditions(fields)
                && selection.opt_outs(fields).next().is_none()
                && let Some(person) = self.person(fields)
            {
                // Without a time, an opt-in is reported but supersedes nothing.
                let opt_in = (
                    self.time(fields, self.time_column).filter(|_| self.is_confirmed(fields)),
                    self.scope(fields, &columns),
                );
                let latest = self.latest.entry(person).or_insert(opt_in);
                *latest = opt_in.max(*latest);
            }
            rows.spare_fields = record.fields;
        }
        Ok(())
    }

    /// Returns a warning if only some of the opt-ins were collected.
    pub fn note(&self, is_complete: bool) -> Option<String> {
        let part = match self.latest.len() {
            PEOPLE_MAX => format!("of the first {PEOPLE_MAX} people"),
            _ if !is_complete => "at the start of a pipe".to_owned(),
            _ => return None,
        };
        Some(format!(
            "only the opt-ins {part} are compared; other opt-outs are imported even if a later row \
             opts in again"
        ))
    }

    /// Returns a remark about an opt-out from `at` if the person may have opted in afterward.
    pub fn check(
        &self,
        fields: &[String],
        at: Option<Timestamp>,
        selection: &Selection,
    ) -> Option<Remark> {
        if self.latest.is_empty() && self.opt_in_times.is_empty() && !selection.can_skip() {
            return None;
        }
        let at = at.map(|at| at.seconds);
        let is_later = |time: Option<i64>| at.is_some() && time > at;
        let columns: Vec<usize> = selection.opt_outs(fields).collect();
        // A person who subscribes again may keep the time of the earlier opt-out.
        let is_stale = at.is_some()
            && columns == self.time_column.as_slice()
            && selection.opt_ins(fields).next().is_some();
        let mut times = self.opt_in_times.iter().map(|index| self.time(fields, Some(*index)));
        match self.person(fields).and_then(|person| self.latest.get(&person)) {
            Some(&(time, scope)) if is_later(time) && scope == self.scope(fields, &columns) => {
                Some(Remark::Superseded)
            }
            Some(&(time, _)) if time.is_none() || time >= at => Some(Remark::Contradicted),
            _ => (is_stale || times.any(is_later)).then_some(Remark::Contradicted),
        }
    }

    fn is_confirmed(&self, fields: &[String]) -> bool {
        self.confirmations.iter().all(|index| {
            let text = cell(fields, *index);
            flag(text) == Some(true)
                || matches!(&*key(text), "confirmed" | "verified")
                || (!time::is_missing(text) && time::parse(text, self.order).is_ok())
        })
    }

    fn person(&self, fields: &[String]) -> Option<u64> {
        let mut cells = self.identifiers.iter().map(|index| cell(fields, *index));
        let identifier = cells.find(|text| !text.is_empty())?;
        Some(self.hasher.hash_one(identifier.to_ascii_lowercase()))
    }

    /// Hashes everything that two rows must share to be about the same choice. That includes the
    /// precision of their times, because a date alone is read as the end of the day.
    fn scope(&self, fields: &[String], deciding: &[usize]) -> u64 {
        let cells = self.scopes.iter().take_while(|index| **index < fields.len());
        let cells = cells.map(|index| match cell(fields, *index) {
            address if address.contains('@') => address.to_ascii_lowercase(),
            text => text.to_owned(),
        });
        let precision = self.time_column.map(|index| cell(fields, index).matches(':').count());
        self.hasher.hash_one((cells.collect::<Vec<_>>(), deciding, precision))
    }

    fn time(&self, fields: &[String], column: Option<usize>) -> Option<i64> {
        Some(time::parse(cell(fields, column?), self.order).ok()?.seconds)
    }
}
