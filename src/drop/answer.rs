//! `refrain drop answer`: holds the broker's records against the lists, and writes the answers.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
};

use clap::Args;
use refrain_command::target::is_pipe;
use serde_json::json;

use super::{
    super::program::{Ended, Failure, Output, counted, exit},
    answers::{Answers, before},
    folder::Folder,
    history::Kept,
    lists::List,
    matched::Matches,
    matches::{AT_ONCE, Status, statuses},
    records::Asked,
    removed,
    rows::{Id, Row, Rows},
    tables::TablesArgs,
    unread::Unread,
};

const ABOUT: &str = "\
Holds your records against the lists that the agency waits for answers about, and writes a status for each entry: 5 not found, 3 deleted, 2 exempted, \
or 4 opted out, where several of your consumers share an identifier.

What became of a record that matches, only you know: say it with --matched, or with a column. --matches names these records first. Nothing is written until all of it is told. The columns are found \
by their names; --column names others.";

#[derive(Debug, Args)]
#[command(about = "Holds your records against the lists, and writes the answers", long_about = ABOUT)]
pub struct AnswerArgs {
    #[command(flatten)]
    tables: TablesArgs,

    /// What became of the records that match: `deleted` or `exempted`
    #[arg(long, value_name = "STATUS", value_parser = Status::read)]
    matched: Option<Status>,

    /// Answer nothing yet, and write to this file which of your records match, and whether to delete them or to opt the consumers out
    #[arg(long, value_name = "FILE.csv", conflicts_with_all = ["matched", "status_column"])]
    matches: Option<PathBuf>,

    /// Replace the file of --matches if it is there already
    #[arg(long, requires = "matches")]
    force: bool,

    /// Answer the lists of the last download again, since the agency found answers wrong after the upload
    #[arg(long, conflicts_with = "amend")]
    again: bool,

    /// Hold the records against all lists that were answered before, and write what has changed, for `refrain drop amend`
    #[arg(long)]
    amend: bool,
}

impl AnswerArgs {
    pub fn run(self, path: &Path, output: &Output) -> Ended {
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
        self.tables.can_match(&asked, &lists, &known, output)?;
        let (cancelled, unread) = (Unread::default(), Unread::default());
        let ids = removed::cancelled(&folder, &cancelled)?;
        let files: Vec<Kept> = answers.iter().map(|it| it.file.clone()).collect();
        let entries = entries(&folder, &files, &ids, &unread);
        if let Some(matches) = matches {
            self.name_matches(matches, &asked, entries, !files.is_empty(), output)?;
        } else {
            self.hold(&folder, &asked, entries, &mut answers)?;
            imported(&folder, &answers)?;
            self.finish(&mut folder, answers, unread.count(), output)?;
        }
        cancelled.tell(
            output,
            "of cancelled entries can't be read, and these entries are answered as the others",
        );
        unread.tell(
            output,
            "can't be read, and got no answer; get the list from the agency again, and give it to `refrain drop import`",
        );
        Ok(if unread.count() == 0 {
            exit::OK
        } else {
            exit::DATA
        })
    }

    /// Writes which records match, and what is to be done with them.
    fn name_matches(
        &self,
        mut matches: Matches,
        asked: &Asked,
        entries: impl Iterator<Item = Result<Vec<(usize, Row)>, Failure>>,
        has_lists: bool,
        output: &Output,
    ) -> Ended {
        for some in entries {
            let some: Vec<Row> = some?.iter().map(|it| it.1).collect();
            matches.add(&some, &self.tables, asked)?;
        }
        let count = matches.finish(&self.tables)?;
        let text = match count {
            0 if !has_lists => {
                "no answers are owed; --again takes the lists of the last download".to_owned()
            }
            0 => "no record matches\n  next: refrain drop answer, with the same records".to_owned(),
            _ => format!(
                "wrote {}\n  next: do what the file says, then refrain drop answer --matched deleted, with the same records",
                counted(count, "matching record")
            ),
        };
        if self.matches.as_deref().is_some_and(is_pipe) {
            output.note(text);
            return Ok(exit::OK);
        }
        output.show(text, json!({ "matches": count }))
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

    /// Puts all answers in their places, and notes them.
    fn finish(
        &self,
        folder: &mut Folder,
        answers: Vec<Answers>,
        unread: u64,
        output: &Output,
    ) -> Ended {
        let (mut lines, mut shown) = (Vec::new(), Vec::new());
        for it in answers {
            let Some((path, count)) = it.finish(folder, self.amend)? else {
                continue;
            };
            let answers = counted(count, "answer");
            lines.push(format!("wrote {answers} to {}", path.display()));
            shown.push(json!({ "file": path, "answers": count }));
        }
        let next = match (lines.is_empty(), self.amend) {
            (true, _) if unread > 0 => "no answers were written",
            (true, true) => "nothing has changed",
            (true, false) => "no answers are owed",
            (false, true) => "  next: refrain drop amend",
            (false, false) => "  next: refrain drop upload",
        };
        lines.push(next.to_owned());
        output.show(
            lines.join("\n"),
            json!({ "files": shown, "unread": unread }),
        )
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
