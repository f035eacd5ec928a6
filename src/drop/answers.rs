//! Files of answers: written aside until all are known, and read again for corrections.

use std::{
    collections::HashMap,
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    path::PathBuf,
};

use refrain_command::Failure;

use super::{
    aside::Aside,
    entry::Status,
    folder::Folder,
    history::{Kept, What},
    rows::{Id, Row, id_of},
};

/// What the agency wants in the first line.
const HEAD: &str = "Id,Status";

/// Answers about a list.
pub struct Answers {
    pub file: Kept,
    name: String,
    /// Made with the first answer.
    aside: Option<Aside>,
    count: u64,
    pub has_opted_out: bool,
}

impl Answers {
    pub fn new(file: Kept, name: String) -> Self {
        Self {
            file,
            name,
            aside: None,
            count: 0,
            has_opted_out: false,
        }
    }

    pub fn write(&mut self, folder: &Folder, row: &Row, status: Status) -> Result<(), Failure> {
        let path = folder.answers(&self.file, &self.name);
        let failed = Failure::file("write", &path);
        let aside = match &mut self.aside {
            Some(aside) => aside,
            none => {
                let mut aside = Aside::create(path.clone()).map_err(&failed)?;
                writeln!(aside.file, "{HEAD}").map_err(&failed)?;
                none.insert(aside)
            }
        };
        let id = String::from_utf8_lossy(&row.id);
        writeln!(aside.file, "{id},{}", status as u8).map_err(failed)?;
        self.count += 1;
        self.has_opted_out |= status == Status::OptedOut;
        Ok(())
    }

    /// Puts the file in its place, and notes it; tells where it is, and how many answers it has.
    pub fn finish(
        self,
        folder: &mut Folder,
        amends: bool,
    ) -> Result<Option<(PathBuf, u64)>, Failure> {
        let Some(aside) = self.aside else {
            // A correction that was written before, and not sent, is none any more.
            let mut unsent = folder.history.unsent(true).into_iter();
            if let Some((file, name)) = unsent.find(|it| amends && it.0 == self.file) {
                folder.note(What::Withdrawn { file, name })?;
            }
            return Ok(None);
        };
        let path = folder.answers(&self.file, &self.name);
        aside.finish().map_err(Failure::file("write", &path))?;
        let (file, name) = (self.file, self.name);
        folder.note(What::Answered { file, name, amends })?;
        Ok(Some((path, self.count)))
    }
}

/// What the agency was told last of each of these entries, if anything.
pub fn before(folder: &Folder, rows: &[Row]) -> Result<HashMap<Id, Option<Status>>, Failure> {
    let mut before: HashMap<Id, Option<Status>> = rows.iter().map(|it| (it.id, None)).collect();
    for (file, name) in folder.history.sent() {
        let path = folder.answers(file, name);
        let unreadable = Failure::file("read", &path);
        let answers = File::open(&path).map_err(|error| {
            unreadable(error).advise(
                "restore it from a backup; without one, put an empty file there, and who was deleted since counts as not found",
            )
        })?;
        let answers = BufReader::new(answers);
        for line in answers.lines().skip(1) {
            let line = line.map_err(&unreadable)?;
            let (id, status) = line.split_once(',').unwrap_or_default();
            if let Some(known) = id_of(id).and_then(|it| before.get_mut(&it)) {
                *known = Status::by_number(status);
            }
        }
    }
    Ok(before)
}
