//! The files of one run, which belong together: rows that may be used, the others, and the report.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use refrain_command::target::{Target, finish, is_pipe, place};
use refrain_table::sorted::Sorted;
use tokio::task::spawn_blocking;

use super::ScrubArgs;
use crate::cli::program::Failure;

pub struct Targets {
    pub allowed: Target,
    pub denied: Option<Target>,
    report: Option<Target>,
}

impl ScrubArgs {
    /// Begins all that are wanted; `mode` says who may read the list, unless it comes from a pipe.
    pub fn targets(&self, is_sheet: bool, mode: Option<u32>) -> Result<Targets, Failure> {
        let from_pipe = mode.is_none();
        let beside = |word| beside(&self.file, word, is_sheet);
        let allowed = self.allowed.clone().unwrap_or_else(|| {
            if from_pipe {
                PathBuf::from("-")
            } else {
                beside("allowed")
            }
        });
        let denied = self.denied.clone();
        let denied = denied.or_else(|| (!from_pipe).then(|| beside("denied")));
        let paths = [Some(&allowed), denied.as_ref(), self.report.as_ref()];
        let mut places = vec![place(&self.file).unwrap_or_default()];
        for path in paths.into_iter().flatten() {
            let place = if is_pipe(path) {
                PathBuf::from("standard output")
            } else {
                place(path).map_err(Failure::file("write", path))?
            };
            if places.contains(&place) && !place.starts_with("/dev") {
                let message = format!("{} is given twice", place.display());
                return Err(Failure::usage(message).advise("name a file of its own for each"));
            }
            places.push(place);
        }
        let begin = |path: &Path| Target::begin(path, self.force, mode.unwrap_or(0o666));
        Ok(Targets {
            allowed: begin(&allowed)?,
            denied: denied.as_deref().map(begin).transpose()?,
            report: self.report.as_deref().map(begin).transpose()?,
        })
    }
}

/// `customers.allowed.csv`, for `customers.csv`.
fn beside(file: &Path, word: &str, is_sheet: bool) -> PathBuf {
    let mut name = file.file_stem().unwrap_or_default().to_owned();
    name.push(".");
    name.push(word);
    let extension = file.extension().map(ToOwned::to_owned);
    let extension = if is_sheet {
        Some("csv".into())
    } else {
        extension
    };
    if let Some(extension) = extension {
        name.push(".");
        name.push(extension);
    }
    file.with_file_name(name)
}

impl Targets {
    fn all(&self) -> impl Iterator<Item = &Target> {
        let others = [&self.denied, &self.report];
        std::iter::once(&self.allowed).chain(others.into_iter().flatten())
    }

    /// Whether any is a file that is to appear.
    pub fn have_file(&self) -> bool {
        self.all().any(|it| it.place().is_some())
    }

    /// Whether rows go to standard output.
    pub fn have_pipe(&self) -> bool {
        self.all().any(|it| it.is_pipe)
    }

    /// The file of the report.
    pub fn report(&self) -> io::Result<Option<File>> {
        let report = self.report.as_ref();
        report.map(|it| it.file.try_clone()).transpose()
    }

    /// Writes rows in a thread that may wait for the disk, or for whoever reads them.
    pub async fn write(&self, rows: Sorted) -> io::Result<()> {
        let allowed = Arc::clone(&self.allowed.file);
        let denied = self.denied.as_ref().map(|it| Arc::clone(&it.file));
        let write = move || {
            io::Write::write_all(&mut &*allowed, &rows.allowed)?;
            denied.map_or(Ok(()), |it| io::Write::write_all(&mut &*it, &rows.denied))
        };
        spawn_blocking(write).await?
    }

    /// Has all files appear, that of the rows that may be used last.
    pub fn finish(self) -> Result<(), Failure> {
        let others = [self.denied, self.report].into_iter().flatten();
        finish(others.chain([self.allowed]).collect())
    }

    /// Says what is left of a run that ended too early: no file.
    pub fn broken_off(&self, failure: Failure) -> Failure {
        let failure = match self.all().find_map(Target::place) {
            Some(place) if place.exists() => failure.advise(format!(
                "{} was not written: it is of an earlier run",
                place.display()
            )),
            Some(place) => failure.advise(format!("{} was not written", place.display())),
            None => failure,
        };
        if self.have_pipe() {
            failure.advise("standard output has only the rows that were answered")
        } else {
            failure
        }
    }
}
