//! Reads whether each person in an export has opted out.

use refrain_base::purpose_tree::is_within;

use super::{Export, Identifiers, Row, Rows};
use crate::{
    Input, Line, Mapping, Question, Remark, TableError,
    bounces::address_type,
    columns::position,
    mapping::{Selection, scope::MARKETING},
};

/// The export's decision about a person.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Subscribed,
    OptedOut,
    Bounced,
}

pub struct Decisions {
    pub export: Export,
    /// The user's rules about a status, unless one has matched a row.
    unmatched: Option<Selection>,
    /// Whether an opt-out has a later opt-in in the export.
    has_superseded: bool,
    /// Whether a row has met the filters.
    pub has_selected: bool,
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
        let decisions =
            Self { export, unmatched, has_superseded: false, has_selected: false, opt_outs: 0 };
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
        if mapping.purposes == [MARKETING] {
            let note = "an opt-out of any one channel denies `marketing`, so also compare each \
                channel, as with --purpose marketing.email";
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
            Question::Country => false,
            question => !question.is_about_details(),
        });
        if questions.is_empty() { Ok(()) } else { Err(TableError::Ambiguous(questions)) }
    }

    /// Returns whether the status rules have matched no row, which suggests a mistake.
    pub fn lacks_opt_outs(&self) -> bool {
        let user = &self.export.table.resolved.user;
        !user.subscribers
            && (self.unmatched.is_some()
                || (user.rules.is_empty() && self.opt_outs == 0 && !self.has_superseded))
    }
}

impl Rows for Decisions {
    type Statement = Status;

    fn next(&mut self) -> Result<Option<Row<Status>>, TableError> {
        let export = &mut self.export;
        let Some(line) = export.advance()? else {
            return Ok(None);
        };
        let fields = export.table.cells();
        let purpose = export.purpose();
        let overlaps =
            |other: &String| other == "*" || is_within(other, purpose) || is_within(purpose, other);
        let mut identifiers = export.identifiers(false);
        let is_selected = export.table.reader.selection.meets_conditions(fields);
        self.has_selected |= is_selected;
        let statement = line.and_then(|line| match line {
            Line::Row(_, row, _) if !row.purposes.iter().any(overlaps) => Ok(None),
            Line::Row(_, row, remarks) if remarks.contains(&Remark::Bounce) => {
                identifiers.valid.retain(|one| one.1.r#type == address_type(&row));
                Ok(Some(Status::Bounced))
            }
            Line::Row(..) => Ok(Some(Status::OptedOut)),
            _ if !is_selected => Ok(None),
            Line::Remark(_, Remark::Held) => {
                Err(("ROW_STATUS_UNKNOWN", "the row may be an opt-out".to_owned()))
            }
            Line::Remark(_, remark) => {
                self.has_superseded |= remark == Remark::Superseded;
                Ok(Some(Status::Subscribed))
            }
            // The row is an opt-out without a usable identifier.
            Line::Rejected(_) => Ok(Some(Status::OptedOut)),
        });
        match statement {
            Ok(Some(status)) => {
                self.opt_outs += u64::from(status != Status::Subscribed);
                self.unmatched.take_if(|rules| rules.is_marked(fields));
            }
            Ok(None) | Err(_) => identifiers = Identifiers::default(),
        }
        Ok(Some(export.row(statement, identifiers)))
    }
}
