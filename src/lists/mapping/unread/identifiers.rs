//! Finds email addresses and phone numbers that are not read.

use refrain_domain::Region;

use crate::{
    Mapping, Question,
    column_names::THIRD_PARTY,
    columns::{ColumnKind, has_word, is_phone_name},
    mapping::{Resolved, Survey, person::Columns, scope, survey::ColumnSurvey},
    phones::{self, Countries},
};

/// Words in the names of columns that identify a sender or a message.
const SENDERS: &str = "fax from id message reply sender source";

/// Returns the question for a list whose purpose needs a phone number, if none is read.
///
/// A scrub also checks the numbers in columns without a type, if it knows their country.
pub fn missing_phone(
    (names, survey): (&[String], &Survey),
    columns: &Columns,
    user: &Mapping,
    is_scrub: bool,
) -> Option<Question> {
    let purpose = user.purposes.iter().find(|name| scope::needs_phone(name))?;
    let kind_at = |index| columns.iter().find(|column| column.0 == index);
    let has_country = user.region.is_some() || user.country_column.is_some();
    let (mut likely, mut has_blank_column) = (Vec::new(), false);
    let mut is_answered = names.len() == 1
        || user.columns.values().any(|kind| ColumnKind::parse(kind).is_identifier());
    for (index, (name, column)) in names.iter().zip(&survey.columns).enumerate() {
        let has_numbers = column.numbers > 0 && column.numbers * 2 >= column.filled;
        let is_named = is_phone_name(name) && column.has_long_numbers();
        let is_checked = || {
            column.international_numbers > 0
                || (has_country && (is_named || has_phones(name, column, user.region)))
        };
        match kind_at(index).map(|column| &column.1) {
            Some(kind) if kind.identifier_type() == Some("phone") => {
                if column.filled > 0 {
                    return None;
                }
                has_blank_column = true;
            }
            Some(ColumnKind::Ignored) => is_answered |= has_numbers || is_named,
            Some(ColumnKind::Id) => is_answered |= column.typed_ids > 0,
            Some(_) if column.international_numbers > 0 => return None,
            None if is_scrub && is_checked() => return None,
            None if is_named || (has_numbers && column.has_phone_format()) => {
                likely.push((0, name.clone()));
            }
            None if has_numbers => likely.push((1, name.clone())),
            _ => {}
        }
    }
    // Plain digits are more often order numbers, so they count only without a better candidate.
    let rank = if is_answered { Some(0) } else { likely.iter().map(|entry| entry.0).min() };
    likely.retain(|entry| Some(entry.0) == rank);
    (!(is_answered || has_blank_column) || !likely.is_empty()).then(|| Question::MissingPhone {
        purpose: purpose.clone(),
        columns: likely.into_iter().map(|entry| entry.1).collect(),
    })
}

impl Resolved {
    /// Returns the questions about unread columns that seem to identify people.
    pub fn identifier_questions(&self, names: &[String], survey: &Survey) -> Vec<Question> {
        let missing = missing_phone((names, survey), &self.columns, &self.user, false);
        let asked = match &missing {
            Some(Question::MissingPhone { columns, .. }) => &columns[..],
            _ => &[],
        };
        let unread = self.unread.iter().filter_map(|index| {
            let (name, column) = (&names[*index], &survey.columns[*index]);
            let kind = self.identifier_type(name, column)?;
            let is_foreign = has_word(name, SENDERS)
                || has_word(name, THIRD_PARTY)
                || (!column.is_varied && column.addresses + column.numbers > 1);
            let is_needed = scope::may_need(kind, &self.mapping.purposes);
            (is_needed && !is_foreign && !asked.contains(name) && !self.has_chosen(kind))
                .then(|| Question::UnreadIdentifiers { kind, column: name.clone() })
        });
        let unread: Vec<Question> = unread.collect();
        missing.into_iter().chain(unread).collect()
    }

    /// Returns the unread columns that have an email address only now and then.
    pub fn stray_columns(&self, names: &[String]) -> Vec<usize> {
        let is_stray = |index: &usize| {
            let column = &self.survey.columns[*index];
            column.addresses > 0
                && column.addresses * 2 < column.filled
                && !has_word(&names[*index], SENDERS)
        };
        let is_needed = scope::may_need("email", &self.mapping.purposes);
        self.unread.iter().copied().filter(|index| is_needed && is_stray(index)).collect()
    }

    /// Returns the type of the identifiers that fill most of a column.
    fn identifier_type(&self, name: &str, column: &ColumnSurvey) -> Option<&'static str> {
        if column.addresses > 0 && column.addresses * 2 >= column.filled {
            Some("email")
        } else {
            has_phones(name, column, self.mapping.region).then_some("phone")
        }
    }

    /// Returns whether the user has chosen among the columns that only their contents identify.
    fn has_chosen(&self, kind: &str) -> bool {
        let mut columns = self.user.columns.iter();
        columns.any(|(name, chosen)| chosen == kind && ColumnKind::by_name(name).is_none())
    }
}

/// Returns whether most of a column's cells are phone numbers rather than other long numbers.
fn has_phones(name: &str, column: &ColumnSurvey, region: Option<Region>) -> bool {
    let is_valid = |number| {
        region.is_some() && phones::parse(number, Countries::of_list(region, false)).is_ok()
    };
    column.numbers > 0
        && column.numbers * 2 >= column.filled
        && (is_phone_name(name)
            || column.has_phone_format()
            || (!has_word(name, "no nr number order") && column.example().is_some_and(is_valid)))
}
