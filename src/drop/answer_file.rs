//! Answer files, which report the status of each list entry to the agency.
//!
//! A file is written under a temporary name until it is complete. Uploaded files are read back
//! later to compute corrections.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{BufRead as _, BufReader, BufWriter, Write as _},
    path::PathBuf,
};

use refrain_base::atomic_file::{AtomicFile, DEFAULT_MODE, parent_dir};
use refrain_command::CommandError;

use super::{
    entry::Status,
    history::{JournalEvent, StoredList},
    rows::{EntryId, ListEntry, parse_id},
    work_dir::WorkDir,
};

/// The header row that the agency requires.
const HEADER: &str = "Id,Status";

/// Writer for the answer file of one list.
pub struct AnswerFile {
    pub file: StoredList,
    name: String,
    /// The temporary output file, created when the first answer is written.
    output: Option<BufWriter<AtomicFile>>,
    count: u64,
    pub has_opted_out: bool,
}

impl AnswerFile {
    pub fn new(file: StoredList, name: String) -> Self {
        Self { file, name, output: None, count: 0, has_opted_out: false }
    }

    pub fn write(
        &mut self,
        dir: &WorkDir,
        row: &ListEntry,
        status: Status,
    ) -> Result<(), CommandError> {
        let path = dir.answer_path(&self.file, &self.name);
        let write_error = CommandError::file("write", &path);
        let output = match &mut self.output {
            Some(output) => output,
            none => {
                fs::create_dir_all(parent_dir(&path)).map_err(&write_error)?;
                let file = AtomicFile::create(&path, DEFAULT_MODE).map_err(&write_error)?;
                let mut output = BufWriter::new(file);
                writeln!(output, "{HEADER}").map_err(&write_error)?;
                none.insert(output)
            }
        };
        let id = String::from_utf8_lossy(&row.id);
        writeln!(output, "{id},{}", status as u8).map_err(write_error)?;
        self.count += 1;
        self.has_opted_out |= status == Status::OptedOut;
        Ok(())
    }

    /// Moves the file into place and records it in the journal. Returns its path and number of
    /// answers, or `None` if there are no answers.
    pub fn finish(
        self,
        dir: &mut WorkDir,
        amends: bool,
    ) -> Result<Option<(PathBuf, u64)>, CommandError> {
        let Some(output) = self.output else {
            // This run found no answers to correct. If an earlier run created a correction file
            // that has not been uploaded, that file is now obsolete, so withdraw it.
            let mut unsent = dir.history.unsent(true).into_iter();
            if let Some((file, name)) = unsent.find(|pending| amends && pending.0 == self.file) {
                dir.record(JournalEvent::Withdrawn { file, name })?;
            }
            return Ok(None);
        };
        let path = dir.answer_path(&self.file, &self.name);
        let flushed = output.into_inner().map_err(Into::into);
        flushed.and_then(AtomicFile::finish).map_err(CommandError::file("write", &path))?;
        let (file, name) = (self.file, self.name);
        dir.record(JournalEvent::Answered { file, name, amends })?;
        Ok(Some((path, self.count)))
    }
}

/// Returns the status most recently uploaded for each entry in `rows`, if any.
pub fn last_reported(
    dir: &WorkDir,
    rows: &[ListEntry],
) -> Result<HashMap<EntryId, Option<Status>>, CommandError> {
    let mut last_reported: HashMap<EntryId, Option<Status>> =
        rows.iter().map(|row| (row.id, None)).collect();
    for (file, name) in dir.history.sent() {
        let path = dir.answer_path(file, name);
        let read_error = CommandError::file("read", &path);
        let answers = File::open(&path).map_err(|error| {
            read_error(error).advise(
                "restore the file from a backup, or replace it with an empty file. With an empty \
                 file, any consumer whose records you have already deleted will be reported to \
                 the agency with the status \"not found\"",
            )
        })?;
        let answers = BufReader::new(answers);
        for line in answers.lines().skip(1) {
            let line = line.map_err(&read_error)?;
            let (id, status) = line.split_once(',').unwrap_or_default();
            if let Some(known) = parse_id(id).and_then(|id| last_reported.get_mut(&id)) {
                *known = Status::from_code(status);
            }
        }
    }
    Ok(last_reported)
}
