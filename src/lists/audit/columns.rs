//! Finds the time, the group, the conditions and the sender in a log's rows.

use std::{collections::HashSet, mem};

use crate::{
    Mapping,
    cell::cell,
    columns::{has_only, has_word, position},
    mapping::{accepted_keys, is_accepted},
    quoted_list,
};

/// Words for a point in time.
const TIMES: &str = "at date datetime datum dispatched mailed on processed sent time timestamp ts \
    zeit zeitpunkt";

/// The other words in the name of a row's own time, as opposed to that of a click or a signup.
const EVENTS: &str = "created delivered delivery email event gmt last local log mail message \
    occurred received send utc";

const SENDS: &str = "dispatched mailed send sent";

/// Words for the columns whose addresses and numbers are not the recipient's.
const NOT_RECIPIENTS: &str = "absender body from headers reply replyto sender source subject";

/// Words for a column that may tell sends from other events, in the order of preference.
const KINDS: [&str; 2] = ["direction event record type", "status"];

/// The cells that an audit reads in addition to the identifiers.
#[derive(Default)]
pub struct LogCells {
    pub time: String,
    pub group: String,
    /// Whether the row fails a condition.
    pub is_skipped: bool,
    /// `COLUMN=VALUE` of the failed condition, or of the kind of event if there are no conditions.
    pub kind: String,
}

#[derive(Default)]
pub struct LogColumns {
    mapping: Mapping,
    pub group_name: Option<String>,
    /// The names for which the positions below are valid. They can differ between JSON objects.
    names: Vec<String>,
    time: Option<usize>,
    group: Option<usize>,
    kind: Option<usize>,
    conditions: Vec<(Option<usize>, HashSet<Option<String>>)>,
    /// The columns that identify nobody, although they may have an address or a number.
    ignored: Vec<usize>,
    /// The cells of the last row.
    pub cells: LogCells,
}

impl LogColumns {
    pub fn new(mapping: &Mapping, group: Option<&str>) -> Self {
        Self { mapping: mapping.clone(), group_name: group.map(str::to_owned), ..Self::default() }
    }

    /// Finds the columns among `names`.
    pub fn locate(&mut self, names: &[String]) -> Result<(), String> {
        if self.names == names {
            return Ok(());
        }
        let mapping = &self.mapping;
        self.time = match &mapping.time_column {
            Some(name) => position(names, name),
            None => detect_time(names)?,
        };
        self.group = self.group_name.as_ref().and_then(|name| position(names, name));
        self.kind =
            KINDS.iter().find_map(|words| names.iter().position(|name| has_only(name, &[words])));
        let conditions = mapping.only_if.iter();
        self.conditions =
            conditions.map(|(name, all)| (position(names, name), accepted_keys(all))).collect();
        let typed: Vec<_> =
            mapping.columns.keys().filter_map(|name| position(names, name)).collect();
        let others = (0..names.len())
            .filter(|at| has_word(&names[*at], NOT_RECIPIENTS) && !typed.contains(at));
        self.ignored = others.chain(self.time).collect();
        self.names = names.to_vec();
        Ok(())
    }

    pub fn time_name(&self) -> Option<&String> {
        self.names.get(self.time?)
    }

    pub fn ignored_names(&self) -> impl Iterator<Item = &String> {
        self.ignored.iter().map(|index| &self.names[*index])
    }

    /// Reads a row, and clears its ignored cells.
    pub fn read(&mut self, fields: &mut [String]) {
        let text = |index: Option<usize>| index.map_or("", |index| cell(fields, index));
        let failed = self.conditions.iter().find(|(index, all)| !is_accepted(text(*index), all));
        let kind =
            if self.conditions.is_empty() { self.kind } else { failed.and_then(|one| one.0) };
        self.cells = LogCells {
            time: text(self.time).to_owned(),
            group: text(self.group).to_owned(),
            is_skipped: failed.is_some(),
            kind: kind.map_or_default(|at| [&self.names[at], "=", text(kind)].concat()),
        };
        // An unquoted separator can shift the recipient into any column.
        if fields.len() <= self.names.len() {
            for index in &self.ignored {
                fields.get_mut(*index).map(mem::take);
            }
        }
    }
}

fn detect_time(names: &[String]) -> Result<Option<usize>, String> {
    let mut times: Vec<usize> = (0..names.len()).collect();
    times.retain(|at| has_word(&names[*at], TIMES));
    let mut found = times.clone();
    found.retain(|at| has_only(&names[*at], &[TIMES, EVENTS]));
    let is_send = |at: &usize| has_word(&names[*at], SENDS);
    if found.iter().any(is_send) {
        found.retain(is_send);
    } else if times.iter().any(is_send) {
        found = times;
    }
    if let [at] = found[..]
        && has_word(&names[at], "created")
    {
        let name = quoted_list(&names[at..=at]);
        return Err(format!(
            "{name} could be the time of the signup or of the send; choose the send's time with \
             --time-column"
        ));
    }
    if found.len() > 1 {
        let names: Vec<String> = found.iter().map(|at| names[*at].clone()).collect();
        let names = quoted_list(&names);
        return Err(format!("the time could be in {names}; choose one with --time-column"));
    }
    Ok(found.pop())
}
