//! Opts out everybody on the agency's lists.

use std::{
    cell::Cell,
    path::{Path, PathBuf},
};

use futures::stream;
use refrain_base::clock::{Clock as _, SystemClock, said};
use refrain_client::{Client, ImportStep, TaggedRow, identifier};
use refrain_command::Failure;
use refrain_formats::words::grouped;
use refrain_proto::v1::{ImportHeader, ImportRow};
use refrain_table::{Refused, now};

use super::{
    Progress,
    batch::bring,
    folder::Folder,
    history::{Kept, What},
    lists::List,
    progress, removed,
    rows::Rows,
};

/// After so many rows, the journal notes how far an import came: an interrupted one repeats no more than that.
const ROWS_NOTED: u64 = 100_000;

const GO_ON: &str = "what was imported is kept: run the same command again to continue";

pub struct ImportOptions {
    /// Lists to copy into the directory first.
    pub files: Vec<PathBuf>,
    pub purposes: Vec<String>,
    /// Whether to import every list again.
    pub again: bool,
    /// The client's endpoints. Progress is recorded per combination of endpoints, namespace and purposes.
    pub endpoints: Vec<String>,
    pub namespace: Option<String>,
}

/// An import in progress, which holds the lock on the directory.
pub struct Import {
    folder: Folder,
    purposes: Vec<String>,
    /// The journal's key for the destination.
    into: String,
}

/// The result of an import.
pub struct Imported {
    pub files: Vec<(String, ImportedFile)>,
    /// The failure that stopped the import after these files, if any.
    pub ended: Result<(), Failure>,
}

pub enum ImportedFile {
    List {
        rows: u64,
        changed: u64,
        refused: u64,
    },
    /// A file of canceled entries.
    Removed { lifted: u64 },
}

/// Counts the rejected rows of one file, and reports each with the file's name.
struct Rejections<'a> {
    file: &'a Kept,
    report: &'a dyn Fn(Refused),
    count: Cell<u64>,
}

impl<'a> Rejections<'a> {
    fn new(file: &'a Kept, report: &'a dyn Fn(Refused)) -> Self {
        Self {
            file,
            report,
            count: Cell::new(0),
        }
    }

    fn add(&self, refused: Refused) {
        let message = format!("{}: {}", self.file, refused.message);
        self.count.set(self.count.get() + 1);
        (self.report)(Refused { message, ..refused });
    }
}

/// What became of a list.
struct Taken {
    is_headless: bool,
    rows: u64,
    changed: u64,
    refused_by_cluster: u64,
}

impl Import {
    /// Locks the directory at `path` and stores the given lists in it.
    pub fn begin(path: &Path, options: ImportOptions) -> Result<Self, Failure> {
        let mut folder = Folder::open(path)?;
        bring(&mut folder, &options.files)?;
        let purposes = options.purposes;
        let into = progress::into(&options.endpoints, options.namespace.as_deref(), &purposes);
        // One that was interrupted goes on.
        if options.again && !folder.history.is_at_it_again(&into) {
            folder.note(What::Again { into: into.clone() })?;
        }
        pass_over_replaced(&mut folder, &into)?;
        Ok(Self {
            folder,
            purposes,
            into,
        })
    }

    /// Imports the files that are not imported yet, and passes each rejected row to `on_refused`.
    pub async fn run(
        &mut self,
        client: &Client,
        on_refused: &dyn Fn(Refused),
        progress: Progress<'_>,
    ) -> Result<Imported, Failure> {
        let history = &self.folder.history;
        let due = history
            .lists()
            .filter(|file| !history.is_imported(file, &self.into));
        // What was cancelled goes last: it may be about a list that comes with it.
        let (lists, removed): (Vec<_>, Vec<_>) = due.partition(|file| file.name.list.is_some());
        let mut files = Vec::new();
        for file in lists {
            let Some(list) = file.name.list else { continue };
            let rejections = Rejections::new(&file, on_refused);
            let taken = match self
                .import(client, &file, list, &rejections, progress)
                .await
            {
                Ok(taken) => taken,
                Err(failure) => {
                    return Ok(Imported {
                        files,
                        ended: Err(failure),
                    });
                }
            };
            let refused = rejections.count.get();
            // What the cluster refused may be taken next time; a row that can't be read never is. Where none can be, only a newer copy helps.
            if taken.refused_by_cluster == 0 && !taken.is_headless {
                self.note_imported(&file, refused)?;
            }
            let Taken { rows, changed, .. } = taken;
            files.push((
                file.to_string(),
                ImportedFile::List {
                    rows,
                    changed,
                    refused,
                },
            ));
        }
        for file in removed {
            match self.lift(client, &file, on_refused).await {
                Ok(lifted) => files.push((file.to_string(), ImportedFile::Removed { lifted })),
                Err(failure) => {
                    return Ok(Imported {
                        files,
                        ended: Err(failure),
                    });
                }
            }
        }
        Ok(Imported {
            files,
            ended: Ok(()),
        })
    }

    /// Records that a repeated import is complete. Call it only after a run that no failure stopped.
    pub fn finish(mut self) -> Result<(), Failure> {
        if self.folder.history.is_at_it_again(&self.into) {
            self.folder.note(What::AgainDone { into: self.into })?;
        }
        Ok(())
    }

    fn note_imported(&mut self, file: &Kept, refused: u64) -> Result<(), Failure> {
        let (file, into) = (file.clone(), self.into.clone());
        self.folder.note(What::Imported {
            file,
            refused,
            into,
        })
    }

    /// Lifts what a file of cancelled entries had brought; tells how many identifiers these are.
    async fn lift(
        &mut self,
        client: &Client,
        file: &Kept,
        on_refused: &dyn Fn(Refused),
    ) -> Result<u64, Failure> {
        let path = self.folder.file(file);
        let rejections = Rejections::new(file, on_refused);
        let rows = Rows::open(&path, &file.name)?;
        let is_headless = rows.is_headless();
        for row in rows {
            if let Err(refused) = row.map_err(Failure::file("read", &path))? {
                rejections.add(refused);
            }
        }
        let count = removed::import(&self.folder, client, file, &self.purposes).await?;
        if !is_headless {
            self.note_imported(file, rejections.count.get())?;
        }
        Ok(count)
    }

    async fn import(
        &mut self,
        client: &Client,
        file: &Kept,
        list: List,
        rejections: &Rejections<'_>,
        progress: Progress<'_>,
    ) -> Result<Taken, Failure> {
        let (folder, into) = (&mut self.folder, self.into.as_str());
        let path = folder.file(file);
        let after = folder.history.taken(file, into);
        // The people asked before the agency made the list: whoever has consented since has changed her mind. Until that day is over
        // everywhere, it is now. Without any time, a new request of somebody who stands on the list already would count for nothing.
        let day = said(&file.name.day(), SystemClock.now()).unwrap_or_default();
        let expressed_at = Some(day.unwrap_or_else(now));
        let refuse = |refused| rejections.add(refused);
        let (unread, stopped) = (Cell::new(None), Cell::new(false));
        let rows = Rows::open(&path, &file.name)?;
        let is_headless = rows.is_headless();
        let rows = rows
            .map_while(|row| match row {
                _ if stopped.get() => None,
                Ok(row) => Some(row),
                Err(error) => {
                    unread.set(Some(error));
                    None
                }
            })
            .filter_map(|row| row.map_err(refuse).ok())
            .filter(|row| row.line > after)
            .map(|row| TaggedRow {
                tag: row.line,
                row: ImportRow {
                    identifiers: vec![identifier::sha256(list.identifier_type(), row.hash)],
                    purposes: self.purposes.clone(),
                    expressed_at,
                },
            });
        let (mut refused_by_cluster, mut unnoted, mut noted) = (0, 0, Ok(()));
        let on_step = |step: &ImportStep| {
            for row in &step.refused {
                refuse(Refused {
                    line: row.tag,
                    reason: row.reason.clone(),
                    message: row.message.clone(),
                });
            }
            let refused = step.refused.len() as u64;
            refused_by_cluster += refused;
            // Where every row is refused, such as for an unknown purpose, the others would be too.
            stopped.set(stopped.get() || refused == step.rows);
            unnoted += step.rows;
            if refused_by_cluster == 0 && unnoted >= ROWS_NOTED && noted.is_ok() {
                let (file, line) = (file.clone(), step.last_tag);
                progress(&format!("{file}: taken up to line {}", grouped(line)));
                let into = into.to_owned();
                noted = folder.note(What::Taken { file, line, into });
                unnoted = 0;
            }
        };
        let import = client.import(header(list), stream::iter(rows), on_step);
        let import = import
            .await
            .map_err(|error| Failure::from(error).advise(GO_ON))?;
        noted?;
        if let Some(error) = unread.take() {
            return Err(Failure::file("read", &path)(error).advise(GO_ON));
        }
        Ok(Taken {
            is_headless,
            rows: import.rows,
            changed: import.changed,
            refused_by_cluster,
        })
    }
}

/// Counts files as imported that are no lists, and of which a newer copy has come.
fn pass_over_replaced(folder: &mut Folder, into: &str) -> Result<(), Failure> {
    let history = &folder.history;
    let is_wanted = |it: &Kept| !history.is_imported(it, into) && history.is_replaced(it);
    let replaced: Vec<Kept> = history.lists().filter(is_wanted).collect();
    for file in replaced {
        if Rows::open(&folder.file(&file), &file.name)?.is_headless() {
            let (refused, into) = (1, into.to_owned());
            folder.note(What::Imported {
                file,
                refused,
                into,
            })?;
        }
    }
    Ok(())
}

/// What all rows of a list have in common.
fn header(list: List) -> ImportHeader {
    ImportHeader {
        list: list.on_cluster(),
        ..ImportHeader::default()
    }
}
