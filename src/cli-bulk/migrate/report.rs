//! The file of `--report`, which copies rows of the input and adds their results.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, BufWriter, Write as _},
    mem,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use refrain_cli_client::CommandError;
use refrain_command::target::{Target, finish};
use refrain_lists::csv_line;
use tokio::task::spawn_blocking;

const ADDED_COLUMNS: [&str; 4] =
    ["refrain_line", "refrain_result", "refrain_reason", "refrain_detail"];

const BUFFER_BYTES: usize = 1 << 16;

/// The result, reason and detail of a row whose request has an unknown outcome.
const UNCONFIRMED: [&str; 3] =
    ["unconfirmed", "OUTCOME_UNKNOWN", "the request failed, and may have been applied"];

pub struct Report {
    target: Target,
    buffer: String,
    /// Whether each input column is copied. The columns of an earlier report are replaced.
    is_copied: Vec<bool>,
    /// The file that keeps the lines about changes until a run finishes. A repeated run would find
    /// those rows unchanged.
    journal: Option<PathBuf>,
    /// The lines of unfinished runs that end in [`UNCONFIRMED`], until this run reaches their rows.
    unconfirmed: BTreeSet<String>,
}

impl Report {
    /// Starts a report. If the command `makes_changes`, adds the lines of unfinished runs.
    pub fn create(
        path: &Path,
        header: &[String],
        makes_changes: bool,
    ) -> Result<Self, CommandError> {
        let target = Target::create(path, true, 0o600)?;
        let is_copied = |name: &&str| !ADDED_COLUMNS.contains(name);
        let names = || header.iter().map(String::as_str);
        let mut buffer = csv_line(names().filter(is_copied).chain(ADDED_COLUMNS));
        let journal = target.destination().filter(|_| makes_changes).map(|path| {
            let mut name = path.as_os_str().to_owned();
            name.push(".unfinished");
            PathBuf::from(name)
        });
        let mut unconfirmed = BTreeSet::new();
        if let Some(journal) = journal.as_ref().filter(|journal| journal.exists()) {
            let earlier = File::open(journal).map_err(CommandError::file("read", journal))?;
            let (mut file, marker) = (BufWriter::new(&*target.file), csv_line(UNCONFIRMED));
            let mut copy = || {
                file.write_all(mem::take(&mut buffer).as_bytes())?;
                for line in BufReader::new(&earlier).split(b'\n') {
                    let line = format!("{}\n", String::from_utf8_lossy(&line?));
                    // A later run may have settled the row before it was interrupted too.
                    unconfirmed
                        .retain(|one: &String| !line.starts_with(one.trim_end_matches(&marker)));
                    if line.ends_with(&marker) {
                        unconfirmed.insert(line);
                    } else {
                        file.write_all(line.as_bytes())?;
                    }
                }
                file.flush()
            };
            copy().map_err(CommandError::file("write", path))?;
        }
        let is_copied = names().map(|name| is_copied(&name)).collect();
        Ok(Self { target, buffer, is_copied, journal, unconfirmed })
    }

    pub fn is_stdout(&self) -> bool {
        self.target.is_pipe
    }

    /// Adds a row whose request has an unknown outcome. If it was applied, the next run finds the
    /// row unchanged, so its report needs this line.
    pub async fn add_unconfirmed(
        &mut self,
        line: u64,
        cells: Vec<String>,
    ) -> Result<(), CommandError> {
        self.settle(line, &cells);
        let [result, reason, detail] = UNCONFIRMED;
        self.add(cells, [&line.to_string(), result, reason, detail], true).await
    }

    /// Drops a row's unconfirmed line from an unfinished run. Returns whether there was one.
    pub fn settle(&mut self, line: u64, cells: &[String]) -> bool {
        let [result, reason, detail] = UNCONFIRMED;
        !self.unconfirmed.is_empty() && {
            let line = self.format(cells.to_vec(), [&line.to_string(), result, reason, detail]);
            self.unconfirmed.remove(&line)
        }
    }

    fn format(&self, mut cells: Vec<String>, added: [&str; 4]) -> String {
        // Extra cells go last, so that the row is still rejected if the report is loaded as it is.
        let width = self.is_copied.len();
        cells.resize(cells.len().max(width), String::new());
        let extra = cells[width..].iter().map(String::as_str);
        let copied = cells.iter().zip(&self.is_copied).filter(|cell| *cell.1);
        csv_line(copied.map(|cell| cell.0.as_str()).chain(added).chain(extra))
    }

    /// Adds a row with the cells of [`ADDED_COLUMNS`]. `is_change` says whether it changed the
    /// cluster.
    pub async fn add(
        &mut self,
        cells: Vec<String>,
        added: [&str; 4],
        is_change: bool,
    ) -> Result<(), CommandError> {
        let line = self.format(cells, added);
        self.buffer.push_str(&line);
        if let Some(journal) = self.journal.as_ref().filter(|_| is_change) {
            let file = File::options().append(true).create(true).mode(0o600).open(journal);
            let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
            written.map_err(CommandError::file("write", journal))?;
        }
        if self.buffer.len() >= BUFFER_BYTES || (is_change && self.journal.is_none()) {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), CommandError> {
        let (file, text) = (Arc::clone(&self.target.file), mem::take(&mut self.buffer));
        let written = spawn_blocking(move || (&*file).write_all(text.as_bytes())).await;
        let written = written.map_err(io::Error::from)?;
        written.map_err(|error| CommandError::other(format!("cannot write the report: {error}")))
    }

    /// Replaces the previous report.
    pub async fn finish(mut self) -> Result<(), CommandError> {
        self.buffer.extend(mem::take(&mut self.unconfirmed));
        self.flush().await?;
        finish(vec![self.target])?;
        match self.journal.filter(|journal| journal.exists()) {
            Some(journal) => {
                fs::remove_file(&journal).map_err(CommandError::file("remove", &journal))
            }
            None => Ok(()),
        }
    }

    /// Saves the lines of a run that made changes and did not finish.
    pub async fn abandon(mut self) -> Result<(), CommandError> {
        match self.journal.take() {
            Some(_) => self.finish().await,
            None if self.is_stdout() => self.flush().await,
            None => Ok(()),
        }
    }
}
