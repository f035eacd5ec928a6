//! Matches the broker's records against the lists and writes the answers.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
};

use refrain_command::Failure;

use super::{
    Progress,
    answers::{Answers, before},
    entry::Status,
    folder::Folder,
    history::Kept,
    lists::List,
    matched::Matches,
    matches::{AT_ONCE, statuses},
    records::Asked,
    removed,
    rows::{Id, Row, Rows},
    tables::Tables,
    unread::Unread,
};

/// Options for matching the broker's records against the lists.
pub struct AnswerOptions {
    pub tables: Tables,
    /// The status of matching records that have none of their own.
    pub matched: Option<Status>,
    /// A file for the matching records. If it is set, no answers are written.
    pub matches: Option<PathBuf>,
    /// Whether to overwrite `matches`.
    pub force: bool,
    /// Whether to answer the lists of the last download again.
    pub again: bool,
    /// Whether to write corrections to answers that were already sent.
    pub amend: bool,
}

/// The result of matching.
pub struct Answered {
    pub written: Written,
    /// Unreadable rows in the files of canceled entries.
    pub cancelled: Unread,
    /// Unreadable rows in the lists, which got no answer.
    pub unread: Unread,
}

pub enum Written {
    /// The number of matching records, and whether any list needed answers.
    Matches { count: u64, has_lists: bool },
    /// Each file with its number of answers.
    Answers(Vec<(PathBuf, u64)>),
}

impl AnswerOptions {
    /// Writes the answers, or the matching records, for the lists in the directory at `path`.
    pub fn run(&self, path: &Path, progress: Progress) -> Result<Answered, Failure> {
        let mut folder = Folder::open(path)?;
        let matches = self.matches.as_ref();
        let matches = matches.map(|it| Matches::begin(it, self.force, &self.tables));
        let matches = matches.transpose()?;
        let asked = self.tables.asked();
        let (mut answers, mut names) = (Vec::new(), Vec::new());
        for file in self.lists(&folder) {
            if matches.is_none() && folder.history.has_unclear(&file) {
                let message =
                    format!("answers about {file} were sent, and the agency may have them");
                let advice =
                    "send them again first, with `refrain drop upload` or `refrain drop amend`";
                return Err(Failure::refused(message).advise(advice));
            }
            // Nobody waits for answers about an empty list.
            if Rows::open(&folder.file(&file), &file.name)?
                .next()
                .is_some()
            {
                let name = self.name(&folder, &file, &names);
                names.push(name.clone());
                answers.push(Answers::new(file, name));
            }
        }
        let lists: Vec<List> = answers.iter().filter_map(|it| it.file.name.list).collect();
        let known = folder.history.lists().filter_map(|it| it.name.list);
        let known: HashSet<List> = known.collect();
        self.tables.can_match(&asked, &lists, &known, progress)?;
        let (cancelled, unread) = (Unread::default(), Unread::default());
        let ids = removed::cancelled(&folder, &cancelled)?;
        let files: Vec<Kept> = answers.iter().map(|it| it.file.clone()).collect();
        let written = if let Some(mut matches) = matches {
            for some in entries(&folder, &files, &ids, &unread) {
                let some: Vec<Row> = some?.iter().map(|(_, row)| *row).collect();
                matches.add(&some, &self.tables, &asked)?;
            }
            Written::Matches {
                count: matches.finish(&self.tables)?,
                has_lists: !files.is_empty(),
            }
        } else {
            let entries = entries(&folder, &files, &ids, &unread);
            self.hold(&folder, &asked, entries, &mut answers)?;
            imported(&folder, &answers)?;
            let mut paths = Vec::new();
            for file in answers {
                paths.extend(file.finish(&mut folder, self.amend)?);
            }
            Written::Answers(paths)
        };
        Ok(Answered {
            written,
            cancelled,
            unread,
        })
    }

    /// Holds the records against the lists, and writes the answers aside.
    fn hold(
        &self,
        folder: &Folder,
        asked: &Asked,
        entries: impl Iterator<Item = Result<Vec<(usize, Row)>, Failure>>,
        answers: &mut [Answers],
    ) -> Result<(), Failure> {
        for some in entries {
            let some = some?;
            let rows: Vec<Row> = some.iter().map(|it| it.1).collect();
            let statuses = statuses(&rows, &mut self.tables.open(asked)?, self.matched)?;
            let before = before(folder, &rows)?;
            for (at, row) in &some {
                let status = statuses.get(&(row.list, row.hash));
                let before = before.get(&row.id).copied().flatten();
                let status = status.copied().unwrap_or(Status::NotFound).after(before);
                let is_new = status != Status::NotFound && Some(status) != before;
                if !self.amend || is_new {
                    answers[*at].write(folder, row, status)?;
                }
            }
        }
        Ok(())
    }

    /// The lists that are to be answered.
    fn lists(&self, folder: &Folder) -> Vec<Kept> {
        let history = &folder.history;
        let was_sent = |it: &Kept| history.sent().any(|(file, _)| file == it);
        if self.amend {
            history.lists().filter(was_sent).collect()
        } else if self.again {
            history.newest().into_iter().map(|it| it.0).collect()
        } else {
            history.owed()
        }
    }

    /// A name for the answers about a list; the others are those of this run.
    fn name(&self, folder: &Folder, file: &Kept, others: &[String]) -> String {
        if self.amend {
            folder.history.new_name(file, 'a', others)
        } else if self.again {
            folder.history.new_name(file, 'r', others)
        } else {
            folder.history.first_name(file, others)
        }
    }
}

/// The entries of these lists that nobody has cancelled, as many at a time as are held in memory.
fn entries<'a>(
    folder: &'a Folder,
    files: &'a [Kept],
    cancelled: &'a HashSet<Id>,
    unread: &'a Unread,
) -> impl Iterator<Item = Result<Vec<(usize, Row)>, Failure>> + 'a {
    let mut rows = removed::rows_of_all(folder, files, unread)
        .filter(|it| !matches!(it, Ok((_, row)) if cancelled.contains(&row.id)));
    std::iter::from_fn(move || {
        let some: Result<Vec<_>, _> = rows.by_ref().take(AT_ONCE).collect();
        let is_over = some.as_ref().is_ok_and(Vec::is_empty);
        (!is_over).then_some(some)
    })
}

/// Refuses to call people opted out before the cluster knows it.
fn imported(folder: &Folder, answers: &[Answers]) -> Result<(), Failure> {
    let history = &folder.history;
    let mut early = answers.iter().filter(|it| it.has_opted_out);
    match early.find(|it| !history.is_imported(&it.file, history.last_into())) {
        None => Ok(()),
        Some(it) => {
            let message = format!(
                "{} is not imported yet, so nobody on it is opted out",
                it.file
            );
            Err(Failure::refused(message).advise("run `refrain drop import` first"))
        }
    }
}
