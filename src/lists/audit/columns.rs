//! Finds the time, the group and the conditions of a log's rows.

use std::{collections::HashSet, mem};

use crate::{
    Mapping,
    cell::cell,
    columns::{has_only, has_word, position},
    mapping::{accepted_keys, is_accepted},
    quoted_list,
};

/// Words for a point in time.
const TIMES: &str = "at date datetime datum on sent time timestamp ts zeit zeitpunkt";

/// The other words in the name of a row's own time, as opposed to that of a click or a signup.
const EVENTS: &str = "created delivered delivery email event gmt local log message occurred \
    processed send utc";

/// The cells that an audit reads in addition to the identifiers.
#[derive(Default)]
pub struct LogCells {
    pub time: String,
    pub group: String,
    /// Whether the row fails a condition.
    pub is_skipped: bool,
}

pub struct LogColumns {
    time_name: Option<String>,
    pub group_name: Option<String>,
    conditions: Vec<(String, HashSet<Option<String>>)>,
    /// The names for which the positions below are valid. They can differ between JSON objects.
    names: Vec<String>,
    time: Option<usize>,
    group: Option<usize>,
    condition_columns: Vec<Option<usize>>,
    /// The cells of the last row.
    pub cells: LogCells,
}

impl LogColumns {
    pub fn new(mapping: &Mapping, group: Option<&str>) -> Self {
        let conditions = mapping.only_if.iter();
        Self {
            time_name: mapping.time_column.clone(),
            group_name: group.map(str::to_owned),
            conditions: conditions.map(|(name, all)| (name.clone(), accepted_keys(all))).collect(),
            names: Vec::new(),
            time: None,
            group: None,
            condition_columns: Vec::new(),
            cells: LogCells::default(),
        }
    }

    /// Finds the columns among `names`, and returns the name of the time column.
    pub fn locate(&mut self, names: &[String]) -> Result<Option<&str>, String> {
        if self.names != names {
            self.time = match &self.time_name {
                Some(name) => position(names, name),
                None => detect_time(names)?,
            };
            self.group = self.group_name.as_ref().and_then(|name| position(names, name));
            self.condition_columns =
                self.conditions.iter().map(|(name, _)| position(names, name)).collect();
            self.names = names.to_vec();
        }
        Ok(self.time.map(|index| self.names[index].as_str()))
    }

    /// Reads a row. Clears its time and its group, which can resemble a number or an address.
    pub fn read(&mut self, fields: &mut [String]) {
        let text = |index: Option<usize>| index.map_or("", |index| cell(fields, index));
        let mut conditions = self.conditions.iter().zip(&self.condition_columns);
        self.cells = LogCells {
            time: text(self.time).to_owned(),
            group: text(self.group).to_owned(),
            is_skipped: !conditions.all(|((_, all), index)| is_accepted(text(*index), all)),
        };
        for index in self.time.into_iter().chain(self.group) {
            fields.get_mut(index).map(mem::take);
        }
    }
}

fn detect_time(names: &[String]) -> Result<Option<usize>, String> {
    let mut found: Vec<usize> = (0..names.len()).collect();
    found.retain(|at| has_word(&names[*at], TIMES) && has_only(&names[*at], &[TIMES, EVENTS]));
    let is_send = |at: &usize| has_word(&names[*at], "send sent");
    if found.iter().any(is_send) {
        found.retain(is_send);
    }
    if found.len() > 1 {
        let names: Vec<String> = found.iter().map(|at| names[*at].clone()).collect();
        let names = quoted_list(&names);
        return Err(format!("the time could be in {names}; choose one with --time-column"));
    }
    Ok(found.pop())
}
