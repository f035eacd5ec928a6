//! Compares each opt-out with the opt-ins of the same person in the same file.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    io,
};

use super::{
    DateOrder, Remark,
    cell::cell,
    columns::{ColumnKind, has_only, has_word},
    mapping::{
        Resolved, RowEffect, Selection,
        roles::{self, SCOPES},
        scope::specific_topics,
        words::{flag, key},
    },
    records::Records,
    time::{self, Span},
};

/// Maximum number of people whose opt-ins are kept. The opt-outs of all others are imported.
const PEOPLE_MAX: usize = if cfg!(test) { 1_000 } else { 400_000 };

/// Words in the names of columns that say whether or when a signup was confirmed.
pub const CONFIRMATIONS: &str = "bestatigt confirm confirmation confirmed doi double verified";

#[derive(Default)]
pub struct OptIns {
    /// The time and the scope of each person's latest opt-in, by the hash of an identifier.
    latest: HashMap<u64, (Span, u64)>,
    hasher: RandomState,
    identifiers: Vec<usize>,
    scopes: Vec<usize>,
    confirmations: Vec<usize>,
    /// Columns such as `consent_date`.
    opt_in_times: Vec<usize>,
    /// A column such as `resubscribed_at`, about the same channel as the time column.
    pub resubscribed_at: Option<usize>,
    time_column: Option<usize>,
    /// Columns such as `Complaint Date`.
    other_time_columns: Vec<usize>,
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
                && roles::may_concern(&names[*index], &resolved.mapping.purposes)
        };
        // In a list of opt-outs, `subscribed_at` may be the day on which the list was migrated.
        let is_resubscription = |index: &usize| {
            let name = &names[*index];
            let is_same_channel =
                |time: usize| specific_topics(&names[time]) == specific_topics(name);
            has_only(name, &["email last resubscribe resubscribed sms", roles::TIMES])
                && resolved.time_column.is_some_and(is_same_channel)
                && resolved.columns.iter().all(|column| column.0 != *index)
        };
        let may_be_scope = |name| has_word(name, SCOPES) || has_word(name, "to type");
        let opt_in_times = others.clone().filter(is_opt_in_time).take(8);
        Self {
            resubscribed_at: opt_in_times.clone().find(is_resubscription),
            opt_in_times: opt_in_times.collect(),
            other_time_columns: resolved.dated_rules(names, &resolved.survey),
            scopes: others
                .filter(|index| identifiers.contains(index) || may_be_scope(&names[*index]))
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
                && !selection.is_marked(fields)
                && let Some(person) = self.person(fields)
            {
                // Without a time, an opt-in is reported but supersedes nothing.
                let time = self.time_column.filter(|_| self.is_confirmed(fields));
                let time = time.map_or(Span::UNKNOWN, |index| self.time(fields, index));
                let opt_in = (time, self.scope(fields, &columns));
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

    /// Returns whether a row has a confirmed opt-in that is later than its opt-out time. A date
    /// such as `consented_at` counts only if a status in the row agrees.
    pub fn is_resubscribed(&self, fields: &[String], rules: &Selection) -> bool {
        let is_later =
            |index: &usize| self.opted_out_at(fields).precedes(self.time(fields, *index));
        (self.resubscribed_at.iter().any(is_later)
            || (self.opt_in_times.iter().any(is_later)
                && rules.has_effect(fields, RowEffect::NotOptedOut)))
            && rules.opt_outs(fields, "*").all(|index| Some(index) == self.time_column)
            && !rules.has_effect(fields, RowEffect::Stop)
            && self.is_confirmed(fields)
    }

    /// Returns a remark about an opt-out if the person may have opted in afterward.
    pub fn check(&self, fields: &[String], is_dated: bool, rules: &Selection) -> Option<Remark> {
        if self.latest.is_empty() && self.opt_in_times.is_empty() && !rules.can_skip() {
            return None;
        }
        let precedes = |other: Span| is_dated && self.opted_out_at(fields).precedes(other);
        let columns: Vec<usize> = rules.opt_outs(fields, "*").collect();
        // A person who subscribes again may keep the time of the earlier opt-out.
        let is_only_time = is_dated && columns == self.time_column.as_slice();
        match self.person(fields).and_then(|person| self.latest.get(&person)) {
            Some(&(time, scope)) if precedes(time) && scope == self.scope(fields, &columns) => {
                Some(Remark::Superseded)
            }
            Some((time, _)) if !is_dated || !time.precedes(self.opted_out_at(fields)) => {
                Some(Remark::Contradicted)
            }
            _ => (self.opt_in_times.iter().any(|index| precedes(self.time(fields, *index)))
                || is_only_time && rules.opt_ins(fields).next().is_some())
            .then_some(Remark::Contradicted),
        }
    }

    fn opted_out_at(&self, fields: &[String]) -> Span {
        let columns = self.time_column.iter().chain(&self.other_time_columns);
        let filled = columns.filter(|index| !time::is_missing(cell(fields, **index)));
        filled.map(|index| self.time(fields, *index)).reduce(Span::union).unwrap_or(Span::UNKNOWN)
    }

    fn is_confirmed(&self, fields: &[String]) -> bool {
        self.confirmations.iter().all(|index| {
            let text = cell(fields, *index);
            flag(text) == Some(true)
                || matches!(&*key(text), "confirmed" | "verified")
                || (!time::is_missing(text) && time::parse(text, self.order, None).is_ok())
        })
    }

    fn person(&self, fields: &[String]) -> Option<u64> {
        let mut cells = self.identifiers.iter().map(|index| cell(fields, *index));
        let identifier = cells.find(|text| !text.is_empty())?;
        Some(self.hasher.hash_one(identifier.to_ascii_lowercase()))
    }

    /// Hashes everything that two rows must share to be about the same choice.
    fn scope(&self, fields: &[String], deciding: &[usize]) -> u64 {
        let cells = self.scopes.iter().take_while(|index| **index < fields.len());
        let cells = cells.map(|index| match cell(fields, *index) {
            address if address.contains('@') => address.to_ascii_lowercase(),
            text => text.to_owned(),
        });
        self.hasher.hash_one((cells.collect::<Vec<_>>(), deciding))
    }

    fn time(&self, fields: &[String], column: usize) -> Span {
        Span::of(cell(fields, column), self.order)
    }
}
