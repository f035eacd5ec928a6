//! `refrain drop import`: opts out everybody on the agency's lists.

use std::{
    cell::{Cell, RefCell},
    path::{Path, PathBuf},
};

use clap::Args;
use futures::stream;
use refrain::{
    client::{ImportStep, TaggedRow, identifier},
    clock::{Clock as _, SystemClock, said},
    proto::v1::{ImportHeader, ImportRow},
};
use refrain_table::{Refused, now};
use serde_json::json;

use super::{
    super::{
        import::{report::Report, rows::refused_of},
        program::{Ended, Failure, Session, counted, exit, grouped},
    },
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

const ABOUT: &str = "\
Opts out everybody on the agency's lists, from sale and sharing; without FILES, on those that `download` has fetched and that aren't imported yet. What \
was imported into another cluster or namespace, or for other purposes, isn't imported yet.

`Removed` names entries that people have cancelled. What such an entry brought is lifted, unless another entry of the same list has the same digest.";

#[derive(Debug, Args)]
#[command(about = "Opts out everybody on the agency's lists", long_about = ABOUT)]
pub struct ImportArgs {
    /// Lists from the agency's portal, under the names that they have there; the folder keeps a copy
    #[arg(value_name = "FILE.csv")]
    files: Vec<PathBuf>,

    /// What the people are opted out of; may be repeated
    #[arg(long, value_name = "PURPOSE", default_values = ["sale", "sharing"])]
    purpose: Vec<String>,

    /// Import all lists of the folder once more, such as after the cluster was restored from a backup
    #[arg(long)]
    again: bool,

    /// Write all refused rows to this file, as CSV: line, reason, message
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// What became of a list.
struct Taken {
    is_headless: bool,
    rows: u64,
    changed: u64,
    refused_by_cluster: u64,
}

impl ImportArgs {
    pub async fn run(self, path: &Path, session: &Session) -> Ended {
        let mut folder = Folder::open(path)?;
        bring(&mut folder, &self.files)?;
        let into = progress::into(session, &self.purpose);
        // One that was interrupted goes on.
        if self.again && !folder.history.is_at_it_again(&into) {
            folder.note(What::Again { into: into.clone() })?;
        }
        pass_over_replaced(&mut folder, &into)?;
        let is_due = |it: &Kept| !folder.history.is_imported(it, &into);
        let due: Vec<Kept> = folder.history.lists().filter(is_due).collect();
        // What was cancelled goes last: it may be about a list that comes with it.
        let (lists, removed): (Vec<_>, Vec<_>) =
            due.into_iter().partition(|it| it.name.list.is_some());

        let report = RefCell::new(Report::begin(self.report.as_deref())?);
        let (mut lines, mut shown) = (Vec::new(), Vec::new());
        // What stops the command is told after what was done.
        let mut ended = Ok(());
        for file in lists {
            let Some(list) = file.name.list else { continue };
            let before = report.borrow().count();
            let taken = self.import(&mut folder, session, &file, list, &into, &report);
            let taken = match taken.await {
                Ok(taken) => taken,
                Err(failure) => {
                    ended = Err(failure);
                    break;
                }
            };
            let refused = report.borrow().count() - before;
            // What the cluster refused may be taken next time; a row that can't be read never is. Where none can be, only a newer copy helps.
            if taken.refused_by_cluster == 0 && !taken.is_headless {
                let (file, into) = (file.clone(), into.clone());
                folder.note(What::Imported {
                    file,
                    refused,
                    into,
                })?;
            }
            let rows = counted(taken.rows, "row");
            let changed = grouped(taken.changed);
            lines.push(format!("imported {file}: {rows}, {changed} new"));
            shown.push(json!({ "file": file.to_string(), "rows": taken.rows, "changed": taken.changed, "refused": refused }));
        }
        for file in removed {
            if ended.is_err() {
                break;
            }
            let count = self.lift(&mut folder, session, &file, &into, &report);
            match count.await {
                Ok(count) => {
                    lines.push(format!(
                        "imported {file}: lifted {}",
                        counted(count, "identifier")
                    ));
                    shown.push(json!({ "file": file.to_string(), "lifted": count }));
                }
                Err(failure) => ended = Err(failure),
            }
        }
        let mut report = report.into_inner();
        report.finish()?;
        if report.count() > 0 {
            lines.push(format!("refused {}", counted(report.count(), "row")));
            lines.push(report.text());
        }
        if lines.is_empty() && ended.is_ok() {
            lines.push("every list is imported".to_owned());
        }
        if !lines.is_empty() {
            let json = json!({ "files": shown, "refusals": report.json() });
            session.output.show(lines.join("\n"), json)?;
        }
        ended?;
        if folder.history.is_at_it_again(&into) {
            folder.note(What::AgainDone { into })?;
        }
        Ok(if report.count() == 0 {
            exit::OK
        } else {
            exit::DATA
        })
    }

    /// Lifts what a file of cancelled entries had brought; tells how many identifiers these are.
    async fn lift(
        &self,
        folder: &mut Folder,
        session: &Session,
        file: &Kept,
        into: &str,
        report: &RefCell<Report>,
    ) -> Result<u64, Failure> {
        let path = folder.file(file);
        let before = report.borrow().count();
        let rows = Rows::open(&path, &file.name)?;
        let is_headless = rows.is_headless();
        for row in rows {
            if let Err(refused) = row.map_err(Failure::file("read", &path))? {
                refuse(report, file, refused);
            }
        }
        let refused = report.borrow().count() - before;
        let count = removed::import(folder, session, file, &self.purpose).await?;
        if !is_headless {
            let (file, into) = (file.clone(), into.to_owned());
            folder.note(What::Imported {
                file,
                refused,
                into,
            })?;
        }
        Ok(count)
    }

    async fn import(
        &self,
        folder: &mut Folder,
        session: &Session,
        file: &Kept,
        list: List,
        into: &str,
        report: &RefCell<Report>,
    ) -> Result<Taken, Failure> {
        let path = folder.file(file);
        let after = folder.history.taken(file, into);
        // The people asked before the agency made the list: whoever has consented since has changed her mind. Until that day is over
        // everywhere, it is now. Without any time, a new request of somebody who stands on the list already would count for nothing.
        let day = said(&file.name.day(), SystemClock.now()).unwrap_or_default();
        let expressed_at = Some(day.unwrap_or_else(now));
        let refuse = |refused| refuse(report, file, refused);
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
                    purposes: self.purpose.clone(),
                    expressed_at,
                },
            });
        let (mut refused_by_cluster, mut unnoted, mut noted) = (0, 0, Ok(()));
        let on_step = |step: &ImportStep| {
            refused_of(step).for_each(refuse);
            let refused = step.refused.len() as u64;
            refused_by_cluster += refused;
            // Where every row is refused, such as for an unknown purpose, the others would be too.
            stopped.set(stopped.get() || refused == step.rows);
            unnoted += step.rows;
            if refused_by_cluster == 0 && unnoted >= ROWS_NOTED && noted.is_ok() {
                let (file, line) = (file.clone(), step.last_tag);
                let output = &session.output;
                output.note(format_args!("{file}: taken up to line {}", grouped(line)));
                let into = into.to_owned();
                noted = folder.note(What::Taken { file, line, into });
                unnoted = 0;
            }
        };
        let import = session
            .client
            .import(header(list), stream::iter(rows), on_step);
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

/// Reports a row that stays out, with its file.
fn refuse(report: &RefCell<Report>, file: &Kept, refused: Refused) {
    let message = format!("{file}: {}", refused.message);
    report.borrow_mut().add(Refused { message, ..refused });
}

/// What all rows of a list have in common.
fn header(list: List) -> ImportHeader {
    ImportHeader {
        list: list.on_cluster(),
        ..ImportHeader::default()
    }
}
