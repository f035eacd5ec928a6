//! Completes the user's mapping from a known export format and by inference.

use refrain_domain::escaped;

use super::{
    Mapping, Rule, Survey, check_entries,
    exports::{self, Export},
    person::{Columns, country_column, infer_columns, named_columns},
    rule_set::{self, RuleBuilder},
    survey::ColumnSurvey,
};
use crate::{
    Question, TableError,
    column_names::TIME,
    columns::{ColumnKind, position, simplified},
    layout::{NO_IDENTIFIER_COLUMN, column_name},
};

/// A complete mapping for one list.
pub struct Resolved {
    pub mapping: Mapping,
    pub columns: Columns,
    pub time_column: Option<usize>,
    pub country_column: Option<usize>,
    /// Whether the user chose neither the country column nor the region.
    pub is_country_guessed: bool,
    pub export: Option<&'static Export>,
    pub survey: Survey,
    /// Messages for the user about columns and values that had no effect.
    pub notes: Vec<String>,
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
    if mapping.purposes.is_empty()
        && !columns
            .iter()
            .any(|column| column.1 == ColumnKind::Purposes)
    {
        return Err(TableError::invalid(
            "there is no `purposes` column; specify the purpose with --purpose",
        ));
    }
    let time_column = time_column(names, &columns, &mapping);
    let survey = take_survey(time_column)?;

    // Most `id` columns contain another system's row numbers.
    let is_foreign = |(index, kind): &(usize, ColumnKind)| {
        *kind == ColumnKind::Id && survey.columns[*index].typed_ids == 0
    };
    let foreign: Columns = columns
        .extract_if(.., |column| is_foreign(column))
        .collect();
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
    let has_phones = columns
        .iter()
        .any(|column| column.1.identifier_type() == Some("phone"));
    let country_column = country_column(names, &columns, &mapping)
        .filter(|_| has_phones || user.country_column.is_some());

    let name = |index: usize| column_name(names, index);
    let in_header = columns.iter().filter(|column| column.0 < names.len());
    mapping.columns = in_header
        .map(|(index, kind)| (name(*index), kind.to_string()))
        .collect();
    mapping.time_column = time_column.map(name);
    mapping.country_column = country_column.map(name);
    mapping.date_format = mapping.date_format.or(survey.dates.order());
    let mut notes = mistyped_columns(names, &columns, &survey);
    let builder = RuleBuilder {
        names,
        survey: &survey,
        columns: &columns,
        mapping: &mapping,
        export,
    };
    for (column, values) in &user.only_if {
        notes.extend(builder.absent_values(column, values));
    }
    mapping.rules = if mapping.all_rows {
        Vec::new()
    } else {
        builder.build(export_rules.unwrap_or_default(), &mut notes)?
    };
    let resolved = Resolved {
        mapping,
        columns,
        time_column,
        country_column,
        is_country_guessed: user.is_region_implied && user.country_column.is_none(),
        export,
        survey,
        notes,
    };
    resolved.check_dates()?;
    Ok(resolved)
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
    let used = mapping.columns.keys().chain(mapping.only_if.keys());
    let used = used.chain(mapping.rules.iter().map(|rule| &rule.column));
    let used = used
        .chain(&mapping.time_column)
        .chain(&mapping.country_column);
    let used: Vec<usize> = used.filter_map(|name| position(names, name)).collect();
    let find = |name: &String| {
        let index = names
            .iter()
            .position(|other| simplified(other) == simplified(name))?;
        (!used.contains(&index)).then(|| names[index].clone())
    };
    let defaults = &export.mapping;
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
    let bind = |rule: &Rule| {
        Some(Rule {
            column: find(&rule.column)?,
            ..rule.clone()
        })
    };
    defaults.rules.iter().filter_map(bind).collect()
}

/// Returns the time column. It is detected only if exactly one name qualifies.
fn time_column(names: &[String], columns: &Columns, mapping: &Mapping) -> Option<usize> {
    let is_ignored = |index: &usize| columns.contains(&(*index, ColumnKind::Ignored));
    if let Some(name) = &mapping.time_column {
        return position(names, name).filter(|index| !is_ignored(index));
    }
    let mut found = (0..names.len())
        .filter(|index| TIME.contains(&&*simplified(&names[*index])) && !is_ignored(index));
    found.next().filter(|_| found.next().is_none())
}

impl Resolved {
    fn column(&self, names: &[String], rule: &Rule) -> &ColumnSurvey {
        &self.survey.columns[position(names, &rule.column).unwrap_or_default()]
    }

    /// Returns whether some row may have a value that stops the import.
    pub fn may_stop(&self, names: &[String]) -> bool {
        let mut rules = self.mapping.rules.iter();
        rules.any(|rule| rule_set::may_stop(rule, self.column(names, rule)))
    }

    /// Builds the question that asks which values of the rule's column are opt-outs.
    pub fn question(&self, names: &[String], rule: &Rule) -> Question {
        rule_set::question(rule, self.column(names, rule))
    }

    fn check_dates(&self) -> Result<(), Question> {
        let (Some(column), dates) = (self.mapping.time_column.clone(), &self.survey.dates) else {
            return Ok(());
        };
        if dates.conflicts_with(self.mapping.date_format) {
            let is_mixed = dates.has_day_first && dates.has_month_first;
            return Err(if is_mixed {
                Question::Dates { column }
            } else {
                Question::DateOrder { column }
            });
        }
        if dates.unreadable > dates.readable {
            return Err(Question::Dates { column });
        }
        Ok(())
    }
}
