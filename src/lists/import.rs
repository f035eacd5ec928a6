//! Reads a list as opt-outs.

use std::mem::discriminant;

use refrain_domain::{TypeRules, escaped};
use refrain_proto::v1::{Identifier, ImportRow};
use sha2::{Digest as _, Sha256};

use super::{
    Input, Mapping, Question, ROW_ABOVE_FIRST, ROW_TOO_LONG, RejectedRow, RowError, TableError,
    bounces::address_type,
    cell::is_comment,
    columns::{ColumnKind, position, simplified},
    identifiers::may_be_identifier,
    import_row::{Outcome, RowReader},
    layout::{Layout, NO_IDENTIFIER_COLUMN, column_name, no_identifier_column},
    mapping::{
        Resolved, RowEffect, Rule, Survey, resolve,
        scope::{is_extra_channel, specific_topics},
        words::key,
    },
    records::{Record, Records},
    source::{Cancellation, Source, has_only_opt_outs},
};

/// Number of rows per column after which the unread columns of a stream are examined again.
const REVIEW_ROWS: u64 = 64;

/// Maximum number of questions about one list.
const QUESTIONS_MAX: usize = 32;

const ENCLOSED_ROWS: RowError = (
    "ROW_QUOTE_OPEN",
    "the line is part of a quoted field that starts on the previous line and seems to contain \
     other rows, which were not imported; if so, remove the stray quotation marks",
);

const GROUP_WITHOUT_PERSON: RowError = (
    "IDENTIFIER_INVALID",
    "the row names a group but no valid person, and would opt out every member; import groups from \
     a list that has no column for people",
);

#[derive(Debug, PartialEq)]
pub enum Line {
    /// A row to import, with its line number and any warnings.
    Row(u64, ImportRow, Vec<Remark>),
    /// An invalid row, which is not imported.
    Rejected(RejectedRow),
    /// A skipped line: a comment, or a row that is not an opt-out.
    Remark(u64, Remark),
}

/// A warning about an input line, or the reason why the line was skipped. A remark never includes
/// the contents of the line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remark {
    Comment,
    NotOptedOut,
    /// The row may be an opt-out, depending on the answer to a question.
    Held,
    /// The row is skipped, because the file has a later opt-in of the person.
    Superseded,
    /// The row is imported, although the file has an opt-in that may be later.
    Contradicted,
    /// The row repeats a line, for a possible placeholder or the second reading of a phone number.
    /// The identifier is imported on its own, because linking it could join different people.
    Unlinked,
    /// The row repeats a line, for a channel that the cluster may not have.
    ExtraChannel,
    /// The row reports a bounce, and no wish of the person.
    Bounce,
    /// A phone number is in no known range of its country, but fits the country's general pattern.
    NewRange,
    /// The opt-out time is invalid, so the current time is used instead.
    UnusableTime(&'static str),
    /// One of the row's identifiers is invalid, ignored or possibly misread.
    UnusableIdentifier(&'static str),
    /// Like [`Self::UnusableIdentifier`], but the list must be corrected, because the identifier is
    /// probably real and was not opted out as intended.
    MissedIdentifier(&'static str),
}

impl Remark {
    /// Returns whether a row with these remarks is a further row of the previous line.
    pub fn is_repeat(remarks: &[Self]) -> bool {
        matches!(remarks, [Self::Unlinked | Self::ExtraChannel])
    }
}

/// A list to import. Each line is accepted as a row, rejected, or skipped with an explanation.
pub struct Table {
    records: Records<'static>,
    /// The lines above the data that may contain an identifier, last line first.
    preamble: Vec<Record>,
    pub(crate) source: Source,
    pub(crate) layout: Layout,
    pub(crate) resolved: Resolved,
    pub(crate) reader: RowReader,
    notes: Vec<String>,
    /// Further rows of the most recently read line.
    pub(crate) pending: Vec<Line>,
    /// The most recently read line.
    pub(crate) record: Record,
    cancellation: Cancellation,
    /// The questions about the list as a whole.
    pub(crate) questions: Vec<Question>,
    /// A survey of the rows read so far, if the list could not be examined in advance.
    stream_survey: Option<Survey>,
    /// The types of the group columns, if the list also has a column for people.
    group_types: Vec<String>,
}

impl Table {
    /// Completes `mapping` for the list. Fails if no row can be imported without an answer.
    ///
    /// Other questions do not hold back the rows that are opt-outs under every answer.
    /// [`Self::next`] returns them at the end of the list.
    pub fn open(input: Input, mapping: &Mapping) -> Result<Self, TableError> {
        let mut source = Source::open(input, mapping)?;
        source.convert_json(mapping)?;
        let (format, mut notes) = (source.format, std::mem::take(&mut source.notes));
        let cancellation = source.cancellation();
        let mut records = Records::hashing(source.reader())?;
        let layout = Layout::find(&records, mapping, format)?;
        layout.check_names(mapping)?;
        let preamble = layout.take_preamble(&mut records, format);
        let above_header = preamble.len().saturating_sub(usize::from(layout.has_header));
        // Text beyond the first cell may label a group of columns instead of the whole list.
        let mut titles = preamble[..above_header].iter().filter_map(|record| {
            let (title, rest) = record.fields.split_first()?;
            rest.iter().all(String::is_empty).then_some(title)
        });
        let is_titled_opt_outs = titles.any(|title| has_only_opt_outs(title));

        let is_complete = !source.is_stream() || records.is_fully_buffered();
        let mut mapping = mapping.clone();
        if layout.is_do_not_call && mapping.columns.is_empty() {
            mapping.set_column(&layout.names[0], "phone");
        }
        let mut rows = || -> std::io::Result<Records<'static>> {
            if source.is_stream() {
                return Ok(records.buffered());
            }
            let mut rows = Records::new(source.reader())?;
            layout.take_preamble(&mut rows, format);
            Ok(rows)
        };
        let resolved = resolve(&mapping, &layout.names, |time_column| {
            Ok(Survey::take(rows()?, &layout.names, time_column, is_complete)?)
        });
        let mut resolved = resolved.map_err(|error| match error {
            TableError::Invalid(message) if message == NO_IDENTIFIER_COLUMN => {
                no_identifier_column(&records)
            }
            error => error,
        })?;
        resolved.selects_all &= !is_titled_opt_outs;
        resolved.set_time_column(&layout.names);
        let mut reader = RowReader::new(&resolved, &layout);
        reader.selection.doubts_unmarked = resolved.doubts_unmarked;
        reader.selection.lacks_email_status = resolved.lacks_email_status
            && !is_titled_opt_outs
            && !resolved.survey.shows_suppression_list(&layout.names);
        reader.selection.is_known_list =
            resolved.export.is_some_and(|export| !export.lists_everyone);
        if reader.selection.can_skip() {
            reader.opt_ins.collect(rows()?, &reader.selection)?;
            notes.extend(reader.opt_ins.note(is_complete));
        }
        let mut table = Self {
            records,
            preamble: misplaced_rows(preamble, &layout),
            source,
            reader,
            notes,
            pending: Vec::new(),
            record: Record::default(),
            cancellation,
            questions: resolved.questions.clone(),
            stream_survey: None,
            group_types: Vec::new(),
            layout,
            resolved,
        };
        table.review();
        if !is_complete && table.resolved.has_unread_columns() {
            table.stream_survey = Some(Survey::new(&table.layout.names, None, false));
        }
        Ok(table)
    }

    /// Returns to the first line. The input must not be a stream.
    pub(crate) fn rewind(&mut self) -> std::io::Result<()> {
        self.records = Records::new(self.source.reader())?;
        let preamble = self.layout.take_preamble(&mut self.records, self.source.format);
        self.preamble = misplaced_rows(preamble, &self.layout);
        Ok(())
    }

    fn survey(&self) -> &Survey {
        let longer = |survey: &&Survey| survey.rows > self.resolved.survey.rows;
        let stream = self.stream_survey.as_ref().filter(longer);
        stream.unwrap_or(&self.resolved.survey)
    }

    /// Examines the unread columns, and adds the questions that are new.
    fn review(&mut self) {
        let (names, survey) = (&self.layout.names, self.survey());
        let selection = self.resolved.selection_questions(names, survey);
        let identifiers = self.resolved.identifier_questions(names, survey);
        self.reader.selection.doubts_unmarked |= !selection.is_empty();
        for question in selection.into_iter().chain(identifiers) {
            add_question(&mut self.questions, question);
        }
    }

    /// Returns the open questions about the rows read so far.
    fn questions(&self) -> Vec<Question> {
        let (names, mapping) = (&self.layout.names, self.mapping());
        let unknown = self.reader.unknown_values.iter().map(|(rule, seen)| {
            let mut question = self.resolved.question(names, &mapping.rules[*rule]);
            if let Question::Rows { values, .. } = &mut question {
                // The survey omits rare values, and those after the beginning of a stream.
                let (mut rare, _) = seen.counts(RowEffect::Stop);
                rare.retain(|rare| {
                    values.iter().all(|known| key(&known.value) != key(&rare.value))
                });
                values.extend(rare);
            }
            question
        });
        let order = mapping.time_column.clone().filter(|_| self.reader.doubts_dates);
        let order = order.map(|column| Question::DateOrder { column });
        let channels = self.resolved.channel_dates(&self.layout.names, self.survey());
        let time = channels.or(self.resolved.time_question()).or(order);
        let general = self.reader.channel_conflict.map(|conflict| {
            let Rule { column, purpose, .. } = mapping.rules[conflict.rule].clone();
            let purpose = conflict.tagged.map(str::to_owned).or(purpose);
            let general = conflict.general.map(|index| mapping.rules[index].column.clone());
            Question::OtherChannels { column, purpose: purpose.unwrap_or_default(), general }
        });
        let mut questions = Vec::new();
        let all = self.questions.iter().cloned().chain(unknown).chain(general);
        for question in all.chain(self.reader.conflicts()).chain(time) {
            add_question(&mut questions, question);
        }
        questions
    }

    /// Returns the question that requires a separate import for each channel, if there is one.
    pub fn channel_question(&self) -> Option<Question> {
        let mut questions = self.questions().into_iter();
        questions.find(|question| matches!(question, Question::SeveralChannels { .. }))
    }

    /// Returns the question about date columns that are not read. It matters only if a row meets a
    /// consent, so [`Self::next`] does not raise it.
    pub fn date_question(&self) -> Option<Question> {
        self.resolved.date_question(&self.layout.names, self.survey())
    }

    pub fn is_known_format(&self) -> bool {
        self.resolved.export.is_some()
    }

    /// Returns the complete mapping. Opening the list with it gives the same result.
    pub fn mapping(&self) -> &Mapping {
        &self.resolved.mapping
    }

    /// Returns the complete mapping in the form that rejects a file with further columns.
    pub fn saved_mapping(&self) -> Mapping {
        let mut mapping = self.mapping().clone();
        if mapping.is_region_implied {
            mapping.country_column.clone_from(&self.resolved.user.country_column);
        }
        // A rule for `email_opt_out` must not apply if the mapping is later used for texts.
        for rule in mapping.rules.iter_mut().filter(|rule| rule.purpose.is_none()) {
            if let [topic] = specific_topics(&rule.column)[..]
                && mapping.purposes == [topic]
                && self.resolved.columns.iter().all(|column| column.1 != ColumnKind::Purposes)
            {
                rule.purpose = Some(topic.to_owned());
            }
        }
        mapping.saved_for(&self.layout.names)
    }

    /// Describes for the user how the list is interpreted, including every column that matters.
    pub fn notes(&self) -> Vec<String> {
        self.notes_with(&[], &[])
    }

    /// Returns the notes that may show a mistake, as in a filter after a list is renamed.
    pub fn filter_notes(&self) -> &[String] {
        &self.resolved.filter_notes
    }

    /// Like [`Self::notes`], with the roles in `further` and without the `skipped` columns.
    pub(crate) fn notes_with(&self, further: &[(usize, &str)], skipped: &[usize]) -> Vec<String> {
        let (names, resolved) = (&self.layout.names, &self.resolved);
        let mut notes = self.notes.clone();
        let mut influential = Vec::new();
        if let Some(export) = resolved.export {
            let keys: Vec<String> = export.header.iter().map(|name| simplified(name)).collect();
            influential.extend(
                (0..names.len()).filter(|index| keys.contains(&simplified(&names[*index]))),
            );
            let header: Vec<String> =
                influential.iter().map(|index| names[*index].clone()).collect();
            notes.push(format!(
                "recognized {} by the columns {}",
                export.name,
                super::quoted_list(&header)
            ));
        }
        let read = resolved.columns.iter().filter(|column| column.1 != ColumnKind::Ignored);
        let read = read.map(|(index, kind)| (Some(*index), kind.to_string()));
        let conditions =
            resolved.mapping.only_if.keys().map(|name| (position(names, name), "row filter"));
        let rules = resolved
            .mapping
            .rules
            .iter()
            .map(|rule| (position(names, &rule.column), "opt-out status"));
        let others = [
            (resolved.time_column, "opt-out time"),
            (self.reader.opt_ins.resubscribed_at, "resubscription time"),
            (resolved.country_column, "country"),
        ];
        let others = others.into_iter().chain(conditions).chain(rules);
        let others = further.iter().map(|(index, role)| (Some(*index), *role)).chain(others);
        let mut used: Vec<(usize, String)> = Vec::new();
        for (index, content) in read.chain(others.map(|(index, role)| (index, role.to_owned()))) {
            if let Some(index) = index.filter(|index| !skipped.contains(index))
                && used.iter().all(|column| column.0 != index)
            {
                used.push((index, content));
            }
        }
        let describe = |(index, content): &(usize, String)| {
            format!("{content} from `{}`", escaped(&column_name(names, *index)))
        };
        notes.push(format!("reading {}", used.iter().map(describe).collect::<Vec<_>>().join(", ")));
        notes.extend(resolved.filter_notes.iter().chain(&resolved.notes).cloned());
        influential.retain(|index| !skipped.contains(index));
        influential.extend(used.iter().map(|column| column.0));
        let is_ignored = |index: &usize| {
            !influential.contains(index) && resolved.survey.columns[*index].filled > 0
        };
        let ignored: Vec<_> =
            (0..names.len()).filter(is_ignored).map(|index| escaped(&names[index])).collect();
        if !ignored.is_empty() {
            notes.push(format!("ignored columns: {}", ignored.join(", ")));
        }
        notes
    }

    /// Returns the column names. If the list has no header row, identifier columns are named after
    /// their type, so that the names make a valid header.
    pub fn header(&self) -> Vec<String> {
        let mut names = self.layout.names.clone();
        for (index, kind) in self.resolved.columns.iter().filter(|_| !self.layout.has_header) {
            if let Some(name) = names.get_mut(*index).filter(|_| kind.is_identifier()) {
                *name = kind.to_string();
            }
        }
        names
    }

    /// Returns the cells of the most recently read line.
    pub fn cells(&self) -> &[String] {
        &self.record.fields
    }

    /// Returns the SHA-256 of the text up to the end of the most recently read line.
    pub fn sha256(&self) -> [u8; 32] {
        self.hasher().finalize().into()
    }

    /// Like [`Self::sha256`], but cheaper if the hash may not be needed.
    pub fn hasher(&self) -> Sha256 {
        self.records.hasher()
    }

    /// Returns the next non-empty line, or `None` at the end of the input. If questions are open at
    /// that point, fails with them instead.
    pub fn next(&mut self) -> Result<Option<Line>, TableError> {
        while let Some(mut line) = self.next_line()? {
            if let Line::Row(number, row, remarks) = &mut line {
                let is_group = |one: &Identifier| self.group_types.contains(&one.r#type);
                if self.group_types.is_empty() || !row.identifiers.iter().all(is_group) {
                    self.split_extra_channels(*number, row);
                } else if Remark::is_repeat(remarks) {
                    // The member's line was repeated for a doubtful value of their group.
                    continue;
                } else {
                    line = Line::Rejected(RejectedRow::new(*number, GROUP_WITHOUT_PERSON));
                }
            }
            return Ok(Some(line));
        }
        Ok(None)
    }

    /// Makes a list of people reject the rows that name only their group.
    pub fn guard_groups(&mut self, types: &TypeRules) {
        let (groups, people): (Vec<_>, Vec<_>) =
            self.mapping().column_types().into_iter().partition(|kind| types.is_group(kind));
        if !people.is_empty() {
            self.group_types = groups;
        }
    }

    /// Moves each channel that only a column implies, and that may not be registered, to a further
    /// row. The cluster rejects a whole row if one of its purposes is unknown.
    fn split_extra_channels(&mut self, line: u64, row: &mut ImportRow) {
        let requested = &self.resolved.mapping.purposes;
        let is_implied = |name: &String| is_extra_channel(name) && !requested.contains(name);
        while row.purposes.len() > 1
            && let Some(index) = row.purposes.iter().position(is_implied)
        {
            let purposes = vec![row.purposes.remove(index)];
            let further = ImportRow { purposes, ..row.clone() };
            self.pending.push(Line::Row(line, further, vec![Remark::ExtraChannel]));
        }
    }

    fn next_line(&mut self) -> Result<Option<Line>, TableError> {
        self.cancellation.check()?;
        if let Some(line) = self.pending.pop() {
            return Ok(Some(line));
        }
        let (record, is_above_header) = match self.preamble.pop() {
            Some(record) => (record, self.layout.has_header),
            None => match self.records.next_with_footer()? {
                Some(record) => (record, false),
                None => return self.finish().map(|()| None),
            },
        };
        if self.records.is_in_footer {
            self.record = record;
            return Ok(Some(Line::Remark(self.record.line, Remark::Comment)));
        }
        if let Some(survey) = &mut self.stream_survey {
            let (names, before) = (&self.layout.names, survey.rows);
            survey.add(&record.fields, names);
            if survey.rows > before && survey.rows % (REVIEW_ROWS * names.len() as u64) == 0 {
                self.review();
            }
        }
        let outcome = if record.is_too_long {
            Outcome::Rejected(ROW_TOO_LONG)
        } else if is_above_header && !is_comment(&record.fields[0]) {
            // The line might have a different layout, so the meaning of its fields is unknown.
            Outcome::Rejected(ROW_ABOVE_FIRST)
        } else {
            self.reader.read(&record)
        };
        if self.reader.has_enclosed_rows(&record, self.layout.separator) {
            let rejected = RejectedRow::new(record.line + 1, ENCLOSED_ROWS);
            self.pending.push(Line::Rejected(rejected));
        }
        let line = match outcome {
            Outcome::Row(row, remarks, mut unlinked) => {
                if remarks.contains(&Remark::Bounce) {
                    unlinked.retain(|one| one.r#type == address_type(&row));
                }
                self.pending.extend(unlinked.into_iter().map(|identifier| {
                    let row = ImportRow { identifiers: vec![identifier], ..row.clone() };
                    Line::Row(record.line, row, vec![Remark::Unlinked])
                }));
                Line::Row(record.line, row, remarks)
            }
            Outcome::Skipped(remark) => Line::Remark(record.line, remark),
            Outcome::Rejected(error) => Line::Rejected(RejectedRow::new(record.line, error)),
        };
        self.record = record;
        Ok(Some(line))
    }

    fn finish(&mut self) -> Result<(), TableError> {
        if self.stream_survey.is_some() {
            self.review();
        }
        let questions = self.questions();
        if questions.is_empty() {
            return Ok(());
        }
        Err(TableError::Ambiguous(questions))
    }
}

/// Returns the lines above the header that may contain an identifier, last line first.
fn misplaced_rows(mut preamble: Vec<Record>, layout: &Layout) -> Vec<Record> {
    preamble.truncate(preamble.len().saturating_sub(usize::from(layout.has_header)));
    preamble.retain(|record| record.fields.iter().any(|field| may_be_identifier(field)));
    preamble.reverse();
    preamble
}

/// Adds a question, unless the same column or subject is already in question.
fn add_question(questions: &mut Vec<Question>, new: Question) {
    let is_same =
        |old: &Question| discriminant(old) == discriminant(&new) && old.column() == new.column();
    if questions.len() < QUESTIONS_MAX && !questions.iter().any(is_same) {
        questions.push(new);
    }
}
