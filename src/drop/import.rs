//! Imports the agency's lists into the cluster as opt-outs.

use std::{
    cell::Cell,
    path::{Path, PathBuf},
};

use futures::stream;
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_client::{Client, ImportStep, TaggedRow, identifier};
use refrain_command::CommandError;
use refrain_formats::labels::group_digits;
use refrain_lists::{RejectedRow, latest_instant, now};
use refrain_proto::v1::{ImportHeader, ImportRow};

use super::{
    Progress,
    batch::store_local_files,
    history::{JournalEvent, StoredList},
    lists::List,
    progress, removed,
    rows::ListReader,
    work_dir::WorkDir,
};

/// Number of rows between checkpoints in the journal. This limits the work that is repeated after
/// an interruption.
const CHECKPOINT_ROWS: u64 = 100_000;

const RESUME_ADVICE: &str = "rows imported so far are saved; run the same command again to resume";

pub struct ImportOptions {
    /// Lists to copy into the directory first.
    pub files: Vec<PathBuf>,
    pub purposes: Vec<String>,
    /// Whether to import every list again.
    pub again: bool,
    /// The client's endpoints. Progress is recorded per combination of endpoints, namespace and
    /// purposes.
    pub endpoints: Vec<String>,
    pub namespace: Option<String>,
}

/// An import in progress, which holds the lock on the directory.
pub struct Import {
    dir: WorkDir,
    purposes: Vec<String>,
    /// A key that identifies the target cluster, namespace and set of purposes. The working
    /// directory's journal tracks import progress under this key.
    destination: String,
}

/// The result of an import.
pub struct Imported {
    pub files: Vec<(String, ImportedFile)>,
    /// The error that stopped the import, if any. The files in `files` were processed before the
    /// error.
    pub result: Result<(), CommandError>,
}

pub enum ImportedFile {
    List {
        rows: u64,
        changed: u64,
        rejected: u64,
    },
    /// A list of canceled entries, with the number of identifiers whose opt-outs were revoked.
    Removed {
        lifted: u64,
    },
}

/// Counts the rejected rows of one file, and reports each rejection together with the file name.
struct Rejections<'a> {
    file: &'a StoredList,
    report: &'a dyn Fn(RejectedRow),
    count: Cell<u64>,
}

impl<'a> Rejections<'a> {
    fn new(file: &'a StoredList, report: &'a dyn Fn(RejectedRow)) -> Self {
        Self { file, report, count: Cell::new(0) }
    }

    fn add(&self, rejected: RejectedRow) {
        let message = format!("{}: {}", self.file, rejected.message);
        self.count.set(self.count.get() + 1);
        (self.report)(RejectedRow { message, ..rejected });
    }
}

/// The result of importing one list.
struct ListTotals {
    has_invalid_header: bool,
    rows: u64,
    changed: u64,
    rejected_by_cluster: u64,
}

impl Import {
    /// Locks the directory at `path` and stores the given lists in it.
    pub fn begin(path: &Path, options: ImportOptions) -> Result<Self, CommandError> {
        let mut dir = WorkDir::open(path)?;
        store_local_files(&mut dir, &options.files)?;
        let purposes = options.purposes;
        let destination =
            progress::destination_key(&options.endpoints, options.namespace.as_deref(), &purposes);
        // If an earlier re-import was interrupted, resume it instead of starting over.
        if options.again && !dir.history.is_reimporting(&destination) {
            dir.record(JournalEvent::Again { into: destination.clone() })?;
        }
        skip_replaced(&mut dir, &destination)?;
        Ok(Self { dir, purposes, destination })
    }

    /// Imports all files that have not been imported yet, and passes each rejected row to
    /// `on_rejected`.
    pub async fn run(
        &mut self,
        client: &Client,
        on_rejected: &dyn Fn(RejectedRow),
        progress: Progress<'_>,
    ) -> Result<Imported, CommandError> {
        let history = &self.dir.history;
        let pending = history.lists().filter(|file| !history.is_imported(file, &self.destination));
        // Process cancellations last, because they may refer to a list in the same download.
        let (lists, removed): (Vec<_>, Vec<_>) = pending.partition(|file| file.name.list.is_some());
        let mut files = Vec::new();
        if lists.len() + removed.len() > 0
            && let Err(error) = client.require_level_19("").await
        {
            return Ok(Imported { files, result: Err(error.into()) });
        }
        for file in lists {
            let Some(list) = file.name.list else { continue };
            let rejections = Rejections::new(&file, on_rejected);
            let totals = match self.import(client, &file, list, &rejections, progress).await {
                Ok(totals) => totals,
                Err(failure) => {
                    return Ok(Imported { files, result: Err(failure) });
                }
            };
            let rejected = rejections.count.get();
            // Mark the list as imported, except in two cases:
            //
            // - The cluster rejected some rows, which may be accepted on a retry.
            // - The header is invalid, so a new copy of the file is needed.
            //
            // Rows that cannot be parsed would fail on every retry, so they do not prevent the list
            // from being marked as imported.
            if totals.rejected_by_cluster == 0 && !totals.has_invalid_header {
                self.record_imported(&file, rejected)?;
            }
            let ListTotals { rows, changed, .. } = totals;
            files.push((file.to_string(), ImportedFile::List { rows, changed, rejected }));
        }
        for file in removed {
            match self.import_cancellations(client, &file, on_rejected).await {
                Ok(lifted) => files.push((file.to_string(), ImportedFile::Removed { lifted })),
                Err(failure) => {
                    return Ok(Imported { files, result: Err(failure) });
                }
            }
        }
        Ok(Imported { files, result: Ok(()) })
    }

    /// Records that a re-import is complete. Do not call this if the run was aborted by an error.
    pub fn finish(mut self) -> Result<(), CommandError> {
        if self.dir.history.is_reimporting(&self.destination) {
            self.dir.record(JournalEvent::AgainDone { into: self.destination })?;
        }
        Ok(())
    }

    fn record_imported(&mut self, file: &StoredList, rejected: u64) -> Result<(), CommandError> {
        let (file, destination) = (file.clone(), self.destination.clone());
        self.dir.record(JournalEvent::Imported { file, refused: rejected, into: destination })
    }

    /// Revokes the opt-outs for a list of canceled entries, and returns the number of identifiers
    /// affected.
    async fn import_cancellations(
        &mut self,
        client: &Client,
        file: &StoredList,
        on_rejected: &dyn Fn(RejectedRow),
    ) -> Result<u64, CommandError> {
        let path = self.dir.list_path(file);
        let rejections = Rejections::new(file, on_rejected);
        let rows = ListReader::open(&path, &file.name)?;
        let has_invalid_header = rows.has_invalid_header();
        for row in rows {
            if let Err(rejected) = row.map_err(CommandError::file("read", &path))? {
                rejections.add(rejected);
            }
        }
        let count = removed::import(&self.dir, client, file, &self.purposes).await?;
        if !has_invalid_header {
            self.record_imported(file, rejections.count.get())?;
        }
        Ok(count)
    }

    async fn import(
        &mut self,
        client: &Client,
        file: &StoredList,
        list: List,
        rejections: &Rejections<'_>,
        progress: Progress<'_>,
    ) -> Result<ListTotals, CommandError> {
        let (dir, destination) = (&mut self.dir, self.destination.as_str());
        let path = dir.list_path(file);
        let resume_after = dir.history.checkpoint(file, destination);
        // The deletion requests were made before the list was created, so timestamp the opt-outs
        // with the end of the day that appears in the list's file name. Consent given after that
        // day then takes precedence. If the day has not yet ended in every time zone, use the
        // current time instead.
        //
        // The timestamp is required. If a person is already on the list, the cluster ignores a row
        // without a timestamp, even if that row represents a new deletion request.
        let day = latest_instant(&file.name.day(), SystemClock.now()).unwrap_or_default();
        let expressed_at = Some(day.unwrap_or_else(now));
        let reject = |rejected| rejections.add(rejected);
        let (read_error, stopped) = (Cell::new(None), Cell::new(false));
        let rows = ListReader::open(&path, &file.name)?;
        let has_invalid_header = rows.has_invalid_header();
        let rows = rows
            .map_while(|row| match row {
                _ if stopped.get() => None,
                Ok(row) => Some(row),
                Err(error) => {
                    read_error.set(Some(error));
                    None
                }
            })
            .filter_map(|row| row.map_err(reject).ok())
            .filter(|row| row.line > resume_after)
            .map(|row| TaggedRow {
                tag: row.line,
                row: ImportRow {
                    identifiers: vec![identifier::sha256(list.identifier_type(), row.hash)],
                    purposes: self.purposes.clone(),
                    expressed_at,
                },
            });
        let (mut rejected_by_cluster, mut rows_since_checkpoint, mut checkpoint_result) =
            (0, 0, Ok(()));
        let on_step = |step: &ImportStep| {
            for row in &step.refused {
                reject(RejectedRow {
                    line: row.tag,
                    reason: row.reason.clone(),
                    message: row.message.clone(),
                });
            }
            let rejected = step.refused.len() as u64;
            rejected_by_cluster += rejected;
            // Stop if a whole chunk is rejected, for example because of an unknown purpose. The
            // remaining rows would fail too.
            stopped.set(stopped.get() || rejected == step.rows);
            rows_since_checkpoint += step.rows;
            if rejected_by_cluster == 0
                && rows_since_checkpoint >= CHECKPOINT_ROWS
                && checkpoint_result.is_ok()
            {
                let (file, line) = (file.clone(), step.last_tag);
                progress(&format!("{file}: imported up to line {}", group_digits(line)));
                let destination = destination.to_owned();
                checkpoint_result =
                    dir.record(JournalEvent::Taken { file, line, into: destination });
                rows_since_checkpoint = 0;
            }
        };
        let import = client.import(header(list), stream::iter(rows), on_step);
        let import =
            import.await.map_err(|error| CommandError::from(error).advise(RESUME_ADVICE))?;
        checkpoint_result?;
        if let Some(error) = read_error.take() {
            return Err(CommandError::file("read", &path)(error).advise(RESUME_ADVICE));
        }
        Ok(ListTotals {
            has_invalid_header,
            rows: import.rows,
            changed: import.changed,
            rejected_by_cluster,
        })
    }
}

/// Finds list files that have an invalid header and have been replaced by a newer copy. Marks those
/// files as imported so that they are skipped.
fn skip_replaced(dir: &mut WorkDir, destination: &str) -> Result<(), CommandError> {
    let history = &dir.history;
    let is_superseded =
        |file: &StoredList| !history.is_imported(file, destination) && history.is_replaced(file);
    let replaced: Vec<StoredList> = history.lists().filter(is_superseded).collect();
    for file in replaced {
        if ListReader::open(&dir.list_path(&file), &file.name)?.has_invalid_header() {
            let (rejected, destination) = (1, destination.to_owned());
            dir.record(JournalEvent::Imported { file, refused: rejected, into: destination })?;
        }
    }
    Ok(())
}

/// Builds the import header for a list.
fn header(list: List) -> ImportHeader {
    ImportHeader { list: list.cluster_list_name(), ..ImportHeader::default() }
}
