//! Finds the columns that identify the person.

use std::collections::HashMap;

use super::{Mapping, Survey, scope, survey::ColumnSurvey, words::Word};
use crate::{
    Question,
    column_names::{COUNTRY, THIRD_PARTY},
    columns::{ColumnKind, is_in, name_key, name_words, position, simplified},
};

/// The index and kind of each column that has a kind.
pub type Columns = Vec<(usize, ColumnKind)>;

/// Classifies columns by name. The entries of `mapping` take precedence.
pub fn named_columns(names: &[String], mapping: &Mapping) -> Columns {
    let entries = mapping.columns.iter().rev();
    let by_key: HashMap<_, _> = entries.map(|(name, kind)| (name_key(name), kind)).collect();
    let kind = |name: &String| {
        let entry = mapping.columns.get(name);
        entry
            .or_else(|| by_key.get(&name_key(name)).copied())
            .map(|kind| ColumnKind::parse(kind))
            .or_else(|| ColumnKind::by_name(name))
    };
    let kinds = names.iter().map(kind).enumerate();
    kinds.filter_map(|(index, kind)| Some((index, kind?))).collect()
}

/// Removes the columns that are named after a channel, such as `SMS`, but have only yes and no.
pub fn drop_flags(columns: &mut Columns, names: &[String], survey: &Survey, user: &Mapping) {
    let chosen: Vec<usize> = user.columns.keys().filter_map(|name| position(names, name)).collect();
    columns.retain(|(index, kind)| {
        let column = &survey.columns[*index];
        let is_flag =
            column.has_any(&[Word::Yes, Word::No]) && column.has_only(&[Word::Yes, Word::No]);
        !is_flag || !matches!(kind, ColumnKind::Value(_)) || chosen.contains(index)
    });
}

/// Returns the index of the column with each row's country.
///
/// The column is detected only if there is a default region. Without one, a ten-digit number
/// matches in every country, which a guessed column must not narrow.
pub fn country_column(names: &[String], columns: &Columns, mapping: &Mapping) -> Option<usize> {
    if let Some(name) = &mapping.country_column {
        return position(names, name);
    }
    mapping.region?;
    let unused = (0..names.len()).filter(|index| columns.iter().all(|column| column.0 != *index));
    let ranked = unused.filter_map(|index| {
        let key = simplified(&names[index]);
        Some((COUNTRY.iter().position(|name| *name == key)?, index))
    });
    // The list ends with the names that are specific to phone numbers.
    ranked.max().map(|(_, index)| index)
}

/// Returns the columns whose contents are mostly identifiers of type `kind`, which is `email` or
/// `phone`. Returns none if `columns` already identifies people that way.
pub fn candidate_columns(
    kind: &str,
    names: &[String],
    columns: &Columns,
    survey: &Survey,
    mapping: &Mapping,
) -> Vec<usize> {
    let types = || columns.iter().filter_map(|column| column.1.identifier_type());
    if types().any(|known| known == kind || kind == "phone") {
        return Vec::new();
    }
    let has_identifiers = columns.iter().any(|column| column.1.is_identifier());
    let has_country = mapping.region.is_some() || mapping.country_column.is_some();
    let is_candidate = |column: &ColumnSurvey| {
        let found = match kind {
            "email" if column.addresses > 0 || names.len() == 1 => {
                column.addresses + column.domains
            }
            "email" => 0,
            // Plain digits could be order numbers.
            _ if column.international_numbers > 0 || (has_country && !has_identifiers) => {
                column.numbers
            }
            _ => 0,
        };
        let mixed = if kind == "email" { column.international_numbers } else { 0 };
        found > 0 && (found + mixed) * 2 >= column.filled
    };
    let is_unused = |index: &usize| columns.iter().all(|column| column.0 != *index);
    let indexes = (0..survey.columns.len()).filter(is_unused);
    let mut found: Vec<usize> =
        indexes.filter(|index| is_candidate(&survey.columns[*index])).collect();
    let is_for_calls = kind == "email" && !scope::may_need(kind, &mapping.purposes);
    let is_third_party = |index: &usize| {
        let words = names.get(*index).map_or_default(|name| name_words(name));
        // A dialer records the agent as its user.
        let is_agent = is_for_calls && matches!(&*words.concat(), "login" | "operator" | "user");
        is_agent || words.iter().any(|word| is_in(THIRD_PARTY, word))
    };
    let has_numbers = |column: &ColumnSurvey| column.international_numbers > 0;
    let has_alternative = has_identifiers
        || (kind == "email" && survey.columns.iter().any(has_numbers))
        || (is_for_calls && survey.columns.iter().any(|column| column.numbers > 0));
    if has_alternative || !found.iter().all(is_third_party) {
        found.retain(|index| !is_third_party(index));
    }
    if found.iter().any(|index| has_numbers(&survey.columns[*index])) && kind == "phone" {
        found.retain(|index| has_numbers(&survey.columns[*index]));
    }
    found
}

/// Adds the identifier columns that are recognizable only by their contents.
pub fn infer_columns(
    names: &[String],
    columns: &mut Columns,
    survey: &Survey,
    mapping: &Mapping,
) -> Result<(), Question> {
    let name = |index: usize| crate::layout::column_name(names, index);
    for kind in ["email", "phone"] {
        let mut found = candidate_columns(kind, names, columns, survey, mapping);
        let is_varied = |index: &usize| {
            let column = &survey.columns[*index];
            column.is_varied || column.filled < survey.rows
        };
        let is_direction = |index: &usize| {
            let words = name_words(&name(*index));
            words.iter().any(|word| matches!(&**word, "from" | "to" | "sender" | "source"))
        };
        // An identifier that every row shares is not the person's. In a message log, however, it
        // could be the only person who wrote in.
        if survey.is_complete && found.iter().any(is_varied) && !found.iter().all(is_direction) {
            found.retain(is_varied);
        }
        // Names such as `Contact` and `Second Contact` describe one person.
        let keys: Vec<String> =
            found.iter().map(|index| name_words(&name(*index)).concat()).collect();
        let is_one_person = keys.iter().any(|stem| {
            stem.len() > 3
                && stem != "column"
                && !stem.contains("subscri")
                && keys.iter().all(|key| key.contains(stem))
        });
        if found.len() > 1 && !is_one_person {
            let columns = found.into_iter().map(name).collect();
            return Err(Question::Person { kind, columns });
        }
        columns.extend(found.into_iter().map(|index| (index, ColumnKind::Value(kind.to_owned()))));
    }
    Ok(())
}
