//! Reads whether each person in an export has opted out.

use refrain_base::purpose_tree::is_within;

use super::{Export, Identifiers, Row, Rows};
use crate::{
    Input, Line, Mapping, Question, Remark, TableError, bounces::address_type, columns::position,
    mapping::Selection,
};

pub struct Decisions {
    pub export: Export,
    /// The user's rules about a status, unless one has matched a row.
    unmatched: Option<Selection>,
    pub opt_outs: u64,
}

impl Decisions {
    /// Fails if an import would ask about the file as a whole.
    pub fn open(input: Input, mapping: Mapping) -> Result<Self, TableError> {
        let export = Export::open(input, mapping)?;
        let mut chosen = export.table.resolved.user.clone();
        chosen.rules.retain(|rule| {
            let index = position(export.header(), &rule.column);
            export.columns.iter().all(|column| Some(column.0) != index)
        });
        let has_rules = !chosen.rules.is_empty();
        let unmatched = has_rules.then(|| Selection::new(&chosen, export.header()));
        let decisions = Self { export, unmatched, opt_outs: 0 };
        decisions.check_answered().map(|()| decisions)
    }

    pub fn saved_mapping(&self) -> Mapping {
        self.export.table.saved_mapping()
    }

    pub fn notes(&self) -> Vec<String> {
        let (mut notes, mapping) = (self.export.notes(&[], &[]), self.export.table.mapping());
        if mapping.rules.is_empty() && !mapping.subscribers && !mapping.all_rows {
            let note = "every row counts as an opt-out, as in an import; otherwise, pass \
                --opted-out-if or --subscribers";
            notes.push(note.to_owned());
        }
        notes
    }

    /// Fails with the open questions about who has opted out.
    pub fn check_answered(&self) -> Result<(), TableError> {
        let (mut questions, mapping) = (self.export.questions.clone(), self.export.table.mapping());
        questions.retain(|question| match question {
            // A filter on consents shows that the file has a status.
            Question::Purpose { .. } => !mapping.subscribers || !mapping.consent.only_if.is_empty(),
            Question::Country | Question::DateOrder { .. } | Question::Dates { .. } => false,
            _ => true,
        });
        if questions.is_empty() { Ok(()) } else { Err(TableError::Ambiguous(questions)) }
    }

    /// Returns whether the status rules have matched no row, which suggests a mistake.
    pub fn lacks_opt_outs(&self) -> bool {
        let user = &self.export.table.resolved.user;
        !user.subscribers
            && (self.unmatched.is_some() || (user.rules.is_empty() && self.opt_outs == 0))
    }
}

impl Rows for Decisions {
    /// Whether the person has opted out.
    type Statement = bool;

    fn next(&mut self) -> Result<Option<Row<bool>>, TableError> {
        let export = &mut self.export;
        let Some(line) = export.advance()? else {
            return Ok(None);
        };
        let (fields, purpose) = (export.table.cells(), export.purpose());
        let overlaps =
            |other: &String| other == "*" || is_within(other, purpose) || is_within(purpose, other);
        let mut identifiers = export.identifiers(false);
        let statement = line.and_then(|line| match line {
            _ if !export.table.reader.selection.meets_conditions(fields) => Ok(None),
            Line::Remark(_, Remark::Held) => {
                Err(("ROW_STATUS_UNKNOWN", "the row may be an opt-out".to_owned()))
            }
            Line::Remark(..) => Ok(Some(false)),
            // The row is an opt-out without a usable identifier.
            Line::Rejected(_) => Ok(Some(true)),
            Line::Row(_, row, remarks) => {
                if remarks.contains(&Remark::Bounce) {
                    identifiers.valid.retain(|one| one.1.r#type == address_type(&row));
                }
                Ok(row.purposes.iter().any(overlaps).then_some(true))
            }
        });
        if statement == Ok(Some(true)) {
            self.opt_outs += 1;
            self.unmatched.take_if(|rules| rules.opt_outs(fields, "*").next().is_some());
        } else if statement != Ok(Some(false)) {
            identifiers = Identifiers::default();
        }
        Ok(Some(export.row(statement, identifiers)))
    }
}
