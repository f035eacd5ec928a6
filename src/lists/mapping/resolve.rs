//! Completes the user's mapping from a known export format and by inference.

use std::collections::HashSet;

use refrain_domain::escaped;

use super::{
    Mapping, Rule, Survey, Watch, Words, check_entries,
    exports::{self, Export},
    person::{Columns, country_column, drop_flags, infer_columns, named_columns},
    roles,
    rule_set::{self, RuleBuilder, RuleSet},
    scope,
    survey::ColumnSurvey,
};
use crate::{
    Cause, Question, TableError,
    columns::{ColumnKind, position, simplified},
    layout::{NO_IDENTIFIER_COLUMN, column_name},
};

/// A complete mapping for one list.
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Resolved {
    pub mapping: Mapping,
    /// The settings that the user chose.
    pub user: Mapping,
    pub columns: Columns,
    pub time_column: Option<usize>,
    pub country_column: Option<usize>,
    /// Whether the user chose neither the country column nor the region.
    pub is_country_guessed: bool,
    pub export: Option<&'static Export>,
    pub survey: Survey,
    /// Messages for the user about columns and values that had no effect.
    pub notes: Vec<String>,
    /// Messages that may show a mistake, such as a filter's value that no row has.
    pub filter_notes: Vec<String>,
    /// The questions about the rules. The rules select only rows that do not depend on the answers.
    pub questions: Vec<Question>,
    /// Whether a row that no cell marks as an opt-out must wait for the answers.
    pub doubts_unmarked: bool,
    /// Whether the import covers email, but the rows have a status only for other channels.
    pub lacks_email_status: bool,
    /// Whether every row is an opt-out only because it is in a list of unknown contents.
    pub selects_all: bool,
    /// The indexes of the columns that have no effect, or only through explicit opt-outs in text.
    /// Omits those that are ignored on purpose.
    pub(super) unread: Vec<usize>,
    withheld: Vec<Rule>,
    /// The rules about other purposes.
    pub(super) foreign: Vec<Rule>,
}

/// Resolves `user` for a list whose columns are `names`. `take_survey` summarizes the rows, given
/// the index of the time column.
pub fn resolve(
    user: &Mapping,
    names: &[String],
    take_survey: impl FnOnce(Option<usize>) -> Result<Survey, TableError>,
) -> Result<Resolved, TableError> {
    let export = exports::recognize(names);
    let mut mapping = user.clone();
    let export_rules = export.map(|export| merge_export(&mut mapping, export, names));
    let mut columns = named_columns(names, &mapping);
    check_entries(columns.len(), "typed columns")?;
    let has_purposes = columns.iter().any(|column| column.1 == ColumnKind::Purposes);
    if mapping.purposes.is_empty() && !has_purposes {
        return Err(TableError::invalid(
            "there is no `purposes` column; specify the purpose with --purpose",
        ));
    }
    let time_column = mapping
        .time_column
        .as_ref()
        .and_then(|name| position(names, name))
        .filter(|index| !columns.contains(&(*index, ColumnKind::Ignored)));
    let survey = take_survey(time_column)?;

    drop_flags(&mut columns, names, &survey, user);
    // Most `id` columns contain another system's row numbers.
    let is_foreign = |(index, kind): &(usize, ColumnKind)| {
        *kind == ColumnKind::Id && survey.columns[*index].typed_ids == 0
    };
    let foreign: Columns = columns.extract_if(.., |column| is_foreign(column)).collect();
    infer_columns(names, &mut columns, &survey, &mapping)?;
    if !columns.iter().any(|column| column.1.is_identifier()) || !survey.is_complete {
        let is_unused = |id: &(usize, ColumnKind)| columns.iter().all(|column| column.0 != id.0);
        let foreign: Columns = foreign.into_iter().filter(is_unused).collect();
        columns.extend(foreign);
    }
    if !columns.iter().any(|column| column.1.is_identifier()) {
        return Err(TableError::invalid(NO_IDENTIFIER_COLUMN));
    }
    check_entries(columns.len(), "typed columns")?;
    let has_phones = columns.iter().any(|column| column.1.identifier_type() == Some("phone"));
    let country_column = country_column(names, &columns, &mapping)
        .filter(|_| has_phones || user.country_column.is_some());

    let name = |index: usize| column_name(names, index);
    let in_header = columns.iter().filter(|column| column.0 < names.len());
    mapping.columns = in_header.map(|(index, kind)| (name(*index), kind.to_string())).collect();
    mapping.country_column = country_column.map(name);
    let mut notes = mistyped_columns(names, &columns, &survey);
    let builder =
        RuleBuilder { names, survey: &survey, columns: &columns, mapping: &mapping, export };
    let mut filter_notes = Vec::new();
    for (column, values) in &user.only_if {
        filter_notes.extend(builder.absent_values(column, values));
        filter_notes.extend(builder.other_scopes(column, values));
    }
    let mut set = if mapping.all_rows {
        RuleSet::default()
    } else {
        builder.build(export_rules.unwrap_or_default(), &mut notes)?
    };
    filter_notes.append(&mut set.warnings);
    if !scope::may_need("phone", &mapping.purposes) {
        filter_notes.extend(survey.shared_numbers.warning(names, &columns));
    }
    let has_rules = set.rules.iter().any(|rule| builder.concerns_purposes(rule));
    if mapping.subscribers && !mapping.all_rows && !has_rules {
        let export = "see `subscribers` in the mapping".to_owned();
        set.questions.push(Question::Purpose { export, purpose: mapping.purposes.join(", ") });
    }
    mapping.rules = set.rules;
    mapping.only_if.extend(set.conditions);

    let selecting = mapping.rules.iter().filter(|rule| rule.words != Some(Words::Marker));
    let selecting = selecting.chain(&set.withheld).chain(&set.foreign).map(|rule| &rule.column);
    let selecting = selecting.chain(mapping.only_if.keys());
    let mut taken: HashSet<usize> = selecting.filter_map(|name| position(names, name)).collect();
    taken.extend(columns.iter().map(|column| column.0));
    taken.extend(time_column.into_iter().chain(country_column));
    let is_known_list = export.is_some_and(|export| !export.lists_everyone) || has_purposes;
    Ok(Resolved {
        mapping,
        user: user.clone(),
        columns,
        time_column,
        country_column,
        is_country_guessed: user.is_region_implied && user.country_column.is_none(),
        export,
        survey,
        notes,
        filter_notes,
        questions: set.questions,
        doubts_unmarked: set.doubts_unmarked,
        lacks_email_status: set.lacks_email_status,
        selects_all: set.selects_all && !is_known_list && !user.subscribers,
        unread: (0..names.len()).filter(|index| !taken.contains(index)).collect(),
        withheld: set.withheld,
        foreign: set.foreign,
    })
}

/// Returns a warning for each column of a custom type that contains mostly email addresses.
fn mistyped_columns(names: &[String], columns: &Columns, survey: &Survey) -> Vec<String> {
    let is_mistyped = |(index, kind): &&(usize, ColumnKind)| {
        let column = &survey.columns[*index];
        kind.is_custom() && column.addresses * 2 > column.filled
    };
    let warning = |(index, kind): &(usize, ColumnKind)| {
        let (name, kind) = (column_name(names, *index), kind.to_string());
        let (name, kind) = (escaped(&name), escaped(&kind));
        format!(
            "`{name}` contains email addresses, but has the type `{kind}`, so checks by email \
             address will not find these opt-outs unless you pass --column 'email={name}'"
        )
    };
    columns.iter().filter(is_mistyped).map(warning).collect()
}

/// Adds the settings of `export` that the user did not override, and returns its rules.
fn merge_export(mapping: &mut Mapping, export: &Export, names: &[String]) -> Vec<Rule> {
    let is_identifier = |kind: &String| ColumnKind::parse(kind).is_identifier();
    let has_person = mapping.columns.values().any(is_identifier);
    let used: Vec<usize> =
        mapping.column_names().filter_map(|name| position(names, name)).collect();
    let find = |name: &String| {
        let index = names.iter().position(|other| simplified(other) == simplified(name))?;
        (!used.contains(&index)).then(|| names[index].clone())
    };
    let defaults = &export.mapping;
    mapping.bounces |= defaults.bounces;
    for (name, kind) in &defaults.columns {
        if let Some(name) = find(name).filter(|_| !(has_person && is_identifier(kind))) {
            mapping.columns.insert(name, kind.clone());
        }
    }
    if !mapping.all_rows {
        let conditions = defaults.only_if.iter();
        let conditions =
            conditions.filter_map(|(name, values)| Some((find(name)?, values.clone())));
        mapping.only_if.extend(conditions);
    }
    if mapping.time_column.is_none() {
        mapping.time_column = defaults.time_column.as_ref().and_then(find);
    }
    let bind = |rule: &Rule| Some(Rule { column: find(&rule.column)?, ..rule.clone() });
    defaults.rules.iter().filter_map(bind).collect()
}

impl Resolved {
    fn column(&self, names: &[String], rule: &Rule) -> &ColumnSurvey {
        &self.survey.columns[position(names, &rule.column).unwrap_or_default()]
    }

    pub fn has_unread_columns(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Returns the columns to examine in each row that keeps a purpose, in ascending order.
    pub fn watches(&self, names: &[String]) -> Vec<Watch> {
        // An answer about a stream is final. The survey has only the first rows, so the user would
        // have no way to dismiss a later value.
        let asks = |own: &&Rule| own.ask_about_new || (own.is_answer && self.survey.is_complete);
        let is_watched = |rule: &&Rule| {
            let mut own = self.user.rules.iter().filter(asks);
            rule.ask_about_new && own.any(|own| own.column == rule.column)
        };
        let withheld = self.withheld.iter().chain(self.mapping.rules.iter().filter(is_watched));
        let (columns, purposes) = (&self.survey.columns, self.row_purposes());
        let withheld = withheld.filter_map(|rule| {
            let index = position(names, &rule.column)?;
            Some(Watch::for_rule(index, rule, &columns[index], purposes))
        });
        let unread = self.unread.iter().filter(|index| !roles::is_about_past(&names[**index]));
        let unread = unread.filter_map(|index| {
            let is_complete = self.survey.is_complete;
            Watch::for_column(*index, &names[*index], &columns[*index], is_complete, purposes)
        });
        let mut watches: Vec<Watch> = withheld.chain(unread).collect();
        watches.sort_by_key(|watch| watch.index);
        watches
    }

    /// Returns the purposes of every row, or none if the rows have their own.
    fn row_purposes(&self) -> &[String] {
        let has_own = self.columns.iter().any(|column| column.1 == ColumnKind::Purposes);
        if has_own { &[] } else { &self.mapping.purposes }
    }

    /// Builds the question that asks which values of the rule's column are opt-outs.
    pub fn question(&self, names: &[String], rule: &Rule) -> Question {
        rule_set::question(Cause::UnknownValue, rule, self.column(names, rule))
    }
}
