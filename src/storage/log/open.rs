//! Opening the log: guarded, read through, and compared with the mark, or refused.

use std::fs;
use std::io;
use std::path::Path;

use super::committed::{COMMITTED_FILE, CommittedFile};
use super::database::Database;
use super::guard::watched;
use super::mark::{MARK_FILE, Mark, MarkFile, Newest};
use super::record::Record;
use super::scan::Scan;
use super::view::View;
use super::{LogOptions, Position};
use crate::{
    data_folder::{if_present, sync},
    files::Files,
    identity::{self, VOTE_FILE},
    refused::{Cause, Refused},
};

/// The database's folder in the data folder.
pub(super) const LOG_FOLDER: &str = "log";
/// How many records are read between two signs of progress.
const BEAT_EVERY: usize = 64;

/// A log that was opened and found whole.
pub(super) struct Opened {
    pub database: Database,
    pub view: View,
    pub mark_file: MarkFile,
    pub newest: Newest,
    pub committed: CommittedFile,
    /// Records before this index are left to remove.
    pub purging: Option<u64>,
}

/// Opens the log in the data folder `folder`, or makes one.
pub(super) fn open(
    files: &dyn Files,
    folder: &Path,
    options: &LogOptions,
) -> Result<Opened, Refused> {
    let vote = identity::load_vote(files)?;
    let log_folder = folder.join(LOG_FOLDER);
    let in_use = options.must_exist || vote.is_some();
    let (mut mark_file, marked) = open_mark(files, folder, !in_use)?;
    let (is_new, marked_committed) = (marked.creating, marked.committed);
    if !is_new && !log_folder.join("db").exists() {
        return Err(Refused::damaged(LOG_FOLDER, "its file `db` is missing"));
    }
    let (database, mut scan) = {
        let (folder, options, voted) = (folder.to_owned(), options.clone(), vote.is_some());
        watched(LOG_FOLDER, options.patience, move |beat| {
            let (database, mut scan) = read_all(&folder, &options, beat)?;
            let missing = scan.finish(&marked.newest);
            check(&scan.view, marked.end(), voted)?;
            let finished = finish(&folder, &database, &scan.view, &missing);
            finished.map_err(|error| Refused::io(LOG_FOLDER, error))?;
            Ok((database, scan))
        })?
    };
    let (committed, hint) =
        CommittedFile::open(folder, is_new).map_err(|error| Refused::io(COMMITTED_FILE, error))?;
    // A power cut may have taken the newer of the two.
    let newer = [hint, marked_committed].into_iter().flatten();
    scan.view
        .found_committed(newer.max_by_key(|(_, index)| *index));
    let ends = scan.view.ends();
    let mark = Mark {
        last: ends.last,
        committed: scan.view.committed,
        creating: false,
        newest: scan.newest,
    };
    mark_file.share_sync(&folder.join(MARK_FILE), &log_folder.join("db"));
    let written = mark_file.write(&mark, false);
    written.map_err(|error| Refused::io(MARK_FILE, error))?;
    scan.view.vote = vote;
    let purged = ends.purged.filter(|_| scan.leftovers);
    Ok(Opened {
        database,
        purging: purged.map(|(_, index)| index + 1),
        view: scan.view,
        mark_file,
        newest: mark.newest,
        committed,
    })
}

/// Opens the mark. If there is none and may be none, begins to create a log; a creation that was interrupted is begun anew,
/// since nobody was given that log.
fn open_mark(
    files: &dyn Files,
    folder: &Path,
    may_create: bool,
) -> Result<(MarkFile, Mark), Refused> {
    let path = folder.join(MARK_FILE);
    let log_folder = folder.join(LOG_FOLDER);
    let (file, mark) = match MarkFile::open(&path)? {
        Some(found) => found,
        None if !may_create || log_folder.join("db").exists() => {
            let what = "it is missing, though this node has been in use";
            return Err(Refused::damaged(MARK_FILE, what));
        }
        None => {
            let created = MarkFile::create(files, &path)?;
            let parent = folder.parent().map_or(Ok(()), sync);
            parent.map_err(|error| Refused::io(MARK_FILE, error))?;
            created
        }
    };
    if mark.creating {
        if !may_create {
            let what = "it was never fully made, though this node has been in use";
            return Err(Refused::damaged(LOG_FOLDER, what));
        }
        let removed = if_present(fs::remove_dir_all(log_folder));
        removed.map_err(|error| Refused::io(LOG_FOLDER, error))?;
    }
    Ok((file, mark))
}

/// Opens the database and reads every record. It may panic or hang: it runs watched.
fn read_all(
    folder: &Path,
    options: &LogOptions,
    beat: &dyn Fn(),
) -> Result<(Database, Scan), Refused> {
    let io = |error| Refused::io(LOG_FOLDER, error);
    let log_folder = folder.join(LOG_FOLDER);
    before_open(&log_folder).map_err(io)?;
    let database = Database::open(&log_folder, options).map_err(sled_refusal)?;
    beat();
    database
        .check_no_blobs()
        .map_err(|error| Refused::damaged(LOG_FOLDER, error.to_string()))?;
    let mut scan = Scan::new(database.purged().map_err(io)?, options);
    for (count, item) in database.scan().enumerate() {
        let (key, value) = item.map_err(|error| io(error.into()))?;
        database.add_bytes(&value);
        if count % BEAT_EVERY == 0 {
            beat();
        }
        let record = Record::stored(&key, &value).map_err(io)?;
        scan.push(&record).map_err(io)?;
    }
    Ok((database, scan))
}

/// Removes what a killed process left half-made, and makes durable what it left in the page cache, because the
/// database is about to write files that refer to it.
fn before_open(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with("snap.") && name.ends_with(".generating") {
            fs::remove_file(entry.path())?;
        }
    }
    if_present(sync(&folder.join("db"))).map(drop)
}

/// Compares what was found with the mark and the vote.
fn check(view: &View, durable: Option<Position>, voted: bool) -> Result<(), Refused> {
    let last = view.ends().last;
    if let Some((term, index)) = durable {
        let end = match last {
            None => "is empty".to_owned(),
            Some((_, end)) => format!("ends at entry {end}"),
        };
        if last.is_none_or(|(_, end)| end < index) {
            let what = format!("it {end}, but entry {index} had been made durable");
            return Err(Refused::damaged(LOG_FOLDER, what));
        }
        // No term: it was purged since.
        if let Some(found) = view.term_at(index)
            && found != term
        {
            let what = format!("entry {index} has term {found}, but was durable with term {term}");
            return Err(Refused::damaged(LOG_FOLDER, what));
        }
    }
    // A node votes before it accepts an entry of any term but the first membership's, which is 0.
    if !voted && last.is_some_and(|(term, _)| term > 0) {
        let what = "it is missing, though the log has entries of an elected leader";
        return Err(Refused::damaged(VOTE_FILE, what));
    }
    Ok(())
}

/// Puts back what only the mark has, drops the pieces of a large entry that never became whole, and makes durable all that
/// was found, so that what is answered from it holds: a killed process leaves entries that can be read and yet be lost
/// with the power.
fn finish(folder: &Path, database: &Database, view: &View, missing: &[Record]) -> io::Result<()> {
    if !missing.is_empty() {
        tracing::warn!(
            records = missing.len(),
            "the newest records of the log were not in its database, and came back from their copy in {MARK_FILE}. After a power cut \
             that is expected; otherwise the disk has lost something"
        );
    }
    missing.iter().try_for_each(|record| database.put(record))?;
    database.cut_from(view.next())?;
    database.sync_all()?;
    let log_folder = folder.join(LOG_FOLDER);
    sync(&log_folder.join("conf"))?;
    sync(&log_folder)?;
    sync(folder)
}

fn sled_refusal(error: sled::Error) -> Refused {
    match error {
        sled::Error::Io(error) if error.to_string().contains("could not acquire lock") => {
            Refused::new(LOG_FOLDER, Cause::InUse)
        }
        sled::Error::Io(error) => Refused::io(LOG_FOLDER, error),
        error => {
            let what = format!("the database does not open it: {error}");
            Refused::damaged(LOG_FOLDER, what)
        }
    }
}
