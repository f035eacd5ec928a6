//! Matches the data broker's records against the DROP lists and writes the answer files, which
//! report a status for each list entry.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
};

use refrain_command::CommandError;

use super::{
    Progress,
    answer_file::{AnswerFile, last_reported},
    entry::Status,
    history::StoredList,
    lists::List,
    match_report::MatchReport,
    matching::{ENTRIES_PER_PASS, match_statuses},
    records::RecordOptions,
    removed,
    row_errors::RowErrors,
    rows::{EntryId, ListEntry, ListReader},
    tables::ConsumerTables,
    work_dir::WorkDir,
};

/// Options for matching the broker's records against the lists.
pub struct AnswerOptions {
    pub tables: ConsumerTables,
    /// The default status for matching records that do not specify one.
    pub matched: Option<Status>,
    /// If set, the matching records are written to this file, and no answer files are created.
    pub matches: Option<PathBuf>,
    /// Whether to overwrite `matches`.
    pub force: bool,
    /// Whether to regenerate the answers for the most recently downloaded lists, even if they were
    /// already sent.
    pub again: bool,
    /// Whether to write corrections to answers that were already sent.
    pub amend: bool,
}

/// The result of matching.
pub struct AnswerOutcome {
    pub written: AnswerOutput,
    /// Unreadable rows in the lists of canceled entries.
    pub canceled_errors: RowErrors,
    /// Unreadable rows in the deletion lists. These rows are not answered.
    pub list_errors: RowErrors,
}

pub enum AnswerOutput {
    /// The number of matching records, and whether there were any lists to answer.
    Matches { count: u64, has_lists: bool },
    /// The path of each answer file and the number of answers in it.
    Answers(Vec<(PathBuf, u64)>),
}

impl AnswerOptions {
    /// Compares the DROP deletion lists in the working directory at `path` with the data broker's
    /// records. Writes either the answer files for the agency or a report of the matching records.
    pub fn run(&self, path: &Path, progress: Progress) -> Result<AnswerOutcome, CommandError> {
        let mut dir = WorkDir::open(path)?;
        let matches = self.matches.as_ref();
        let matches =
            matches.map(|report_path| MatchReport::begin(report_path, self.force, &self.tables));
        let matches = matches.transpose()?;
        let read_options = self.tables.record_options();
        let (mut answers, mut names) = (Vec::new(), Vec::new());
        for file in self.lists_to_answer(&dir) {
            if matches.is_none() && dir.history.has_unconfirmed(&file) {
                let message = format!(
                    "the answers for {file} may already have been uploaded: the agency never \
                     confirmed the earlier upload"
                );
                let advice = "first retry the earlier upload with `refrain drop upload` or `refrain drop \
                     amend`";
                return Err(CommandError::rejected(message).advise(advice));
            }
            // Skip empty lists, because DROP does not expect an answer file for them.
            if ListReader::open(&dir.list_path(&file), &file.name)?.next().is_some() {
                let name = self.answer_file_name(&dir, &file, &names);
                names.push(name.clone());
                answers.push(AnswerFile::new(file, name));
            }
        }
        let lists: Vec<List> =
            answers.iter().filter_map(|answer_file| answer_file.file.name.list).collect();
        let known: HashSet<List> = dir.history.lists().filter_map(|file| file.name.list).collect();
        self.tables.check_columns(&read_options, &lists, &known, progress)?;
        let (canceled_errors, list_errors) = (RowErrors::default(), RowErrors::default());
        let canceled_ids = removed::canceled_ids(&dir, &canceled_errors)?;
        let files: Vec<StoredList> =
            answers.iter().map(|answer_file| answer_file.file.clone()).collect();
        let written = if let Some(mut matches) = matches {
            for chunk in entry_chunks(&dir, &files, &canceled_ids, &list_errors) {
                let chunk: Vec<ListEntry> = chunk?.iter().map(|(_, row)| *row).collect();
                matches.add(&chunk, &self.tables, &read_options)?;
            }
            AnswerOutput::Matches {
                count: matches.finish(&self.tables)?,
                has_lists: !files.is_empty(),
            }
        } else {
            let entries = entry_chunks(&dir, &files, &canceled_ids, &list_errors);
            self.write_answers(&dir, &read_options, entries, &mut answers)?;
            ensure_imported(&dir, &answers)?;
            let mut paths = Vec::new();
            for file in answers {
                paths.extend(file.finish(&mut dir, self.amend)?);
            }
            AnswerOutput::Answers(paths)
        };
        Ok(AnswerOutcome { written, canceled_errors, list_errors })
    }

    /// Matches the records against `entries` and writes the resulting statuses to temporary answer
    /// files.
    fn write_answers(
        &self,
        dir: &WorkDir,
        read_options: &RecordOptions,
        entries: impl Iterator<Item = Result<Vec<(usize, ListEntry)>, CommandError>>,
        answers: &mut [AnswerFile],
    ) -> Result<(), CommandError> {
        for chunk in entries {
            let chunk = chunk?;
            let rows: Vec<ListEntry> = chunk.iter().map(|entry| entry.1).collect();
            let statuses =
                match_statuses(&rows, &mut self.tables.open(read_options)?, self.matched)?;
            let previous = last_reported(dir, &rows)?;
            for (index, row) in &chunk {
                let status = statuses.get(&(row.list, row.hash));
                let previous = previous.get(&row.id).copied().flatten();
                let status = status.copied().unwrap_or(Status::NotFound).merge_previous(previous);
                let is_new = status != Status::NotFound && Some(status) != previous;
                if !self.amend || is_new {
                    answers[*index].write(dir, row, status)?;
                }
            }
        }
        Ok(())
    }

    /// Selects the lists to answer, depending on `--amend` and `--again`.
    fn lists_to_answer(&self, dir: &WorkDir) -> Vec<StoredList> {
        let history = &dir.history;
        let was_sent = |list: &StoredList| history.sent().any(|(file, _)| file == list);
        if self.amend {
            history.lists().filter(was_sent).collect()
        } else if self.again {
            history.newest().into_iter().map(|entry| entry.0).collect()
        } else {
            history.unanswered()
        }
    }

    /// Chooses a name for a list's answer file. `reserved` contains the names already chosen in
    /// this run.
    fn answer_file_name(&self, dir: &WorkDir, file: &StoredList, reserved: &[String]) -> String {
        if self.amend {
            dir.history.new_name(file, 'a', reserved)
        } else if self.again {
            dir.history.new_name(file, 'r', reserved)
        } else {
            dir.history.first_name(file, reserved)
        }
    }
}

/// Reads the entries of `files` in chunks of at most `ENTRIES_PER_PASS`, skipping canceled entries.
fn entry_chunks<'a>(
    dir: &'a WorkDir,
    files: &'a [StoredList],
    canceled_ids: &'a HashSet<EntryId>,
    list_errors: &'a RowErrors,
) -> impl Iterator<Item = Result<Vec<(usize, ListEntry)>, CommandError>> + 'a {
    let mut rows = removed::all_valid_rows(dir, files, list_errors)
        .filter(|entry| !matches!(entry, Ok((_, row)) if canceled_ids.contains(&row.id)));
    std::iter::from_fn(move || {
        let chunk: Result<Vec<_>, _> = rows.by_ref().take(ENTRIES_PER_PASS).collect();
        let is_done = chunk.as_ref().is_ok_and(Vec::is_empty);
        (!is_done).then_some(chunk)
    })
}

/// If an answer file reports any entry as opted out, checks that the corresponding list has been
/// imported into the cluster. Otherwise, the file would report an opt-out that is not enforced.
fn ensure_imported(dir: &WorkDir, answers: &[AnswerFile]) -> Result<(), CommandError> {
    let history = &dir.history;
    let mut with_opt_outs = answers.iter().filter(|answer_file| answer_file.has_opted_out);
    match with_opt_outs
        .find(|answer_file| !history.is_imported(&answer_file.file, history.last_destination()))
    {
        None => Ok(()),
        Some(answer_file) => {
            let message = format!(
                "the list {} has not been imported yet, so the consumers on that list cannot be \
                 reported as opted out",
                answer_file.file
            );
            Err(CommandError::rejected(message).advise("run `refrain drop import` first"))
        }
    }
}
