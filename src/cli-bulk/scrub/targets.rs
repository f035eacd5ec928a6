//! Output files of `refrain scrub`: the allowed rows, the denied rows and the report. The files are
//! moved into place together at the end of the run.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use refrain_cli_client::CommandError;
use refrain_command::target::{Target, canonical_path, finish, is_pipe, is_same_file};
use refrain_lists::partition::PartitionedRows;
use tokio::task::spawn_blocking;

use super::ScrubArgs;

pub struct ScrubOutputs {
    pub allowed: Target,
    pub denied: Option<Target>,
    report: Option<Target>,
}

impl ScrubArgs {
    /// With `--force`, deletes the allowed rows of an earlier run. After a failure, the next step
    /// of a script must not find them.
    pub fn remove_previous(&self, extension: Option<&str>) -> Result<(), CommandError> {
        if self.force
            && let (allowed, _) = self.paths(extension, is_pipe(&self.file))?
            && !is_pipe(&allowed)
            && allowed.is_file()
        {
            // A link must still lead to its file when the run writes it.
            let removed = if allowed.is_symlink() {
                std::fs::write(&allowed, "")
            } else {
                std::fs::remove_file(&allowed)
            };
            removed.map_err(CommandError::file("write", &allowed))?;
        }
        Ok(())
    }

    /// Opens the requested outputs. `mode` is the input file's permission bits, or `None` if the
    /// input is a pipe. The output files get the same permissions as the input file.
    pub fn targets(
        &self,
        extension: Option<&str>,
        mode: Option<u32>,
    ) -> Result<ScrubOutputs, CommandError> {
        let (allowed, denied) = self.paths(extension, mode.is_none())?;
        let open = |path: &Path| Target::create(path, self.force, mode.unwrap_or(0o666));
        Ok(ScrubOutputs {
            allowed: open(&allowed)?,
            denied: denied.as_deref().map(open).transpose()?,
            report: self.report.as_deref().map(open).transpose()?,
        })
    }

    /// Returns the paths for the allowed and the denied rows. Fails if an output would overwrite an
    /// input or another output.
    fn paths(
        &self,
        extension: Option<&str>,
        from_pipe: bool,
    ) -> Result<(PathBuf, Option<PathBuf>), CommandError> {
        let sibling_path = |suffix| sibling_path(&self.file, suffix, extension);
        let allowed = self.allowed.clone().unwrap_or_else(|| {
            if from_pipe { PathBuf::from("-") } else { sibling_path("allowed") }
        });
        let denied = self.denied.clone();
        let denied = denied.or_else(|| (!from_pipe).then(|| sibling_path("denied")));
        let paths = [Some(&allowed), denied.as_ref(), self.report.as_ref()];
        let inputs = self.suppress.iter().chain([&self.file]);
        let inputs = inputs.map(|path| if is_pipe(path) { Path::new("/dev/stdin") } else { path });
        let (inputs, mut used_paths): (Vec<&Path>, _) = (inputs.collect(), Vec::new());
        for path in paths.into_iter().flatten() {
            let resolved = if is_pipe(path) {
                PathBuf::from("standard output")
            } else {
                canonical_path(path).map_err(CommandError::file("write", path))?
            };
            let is_input = !is_pipe(path) && inputs.iter().any(|input| is_same_file(path, input));
            if is_input || (used_paths.contains(&resolved) && !resolved.starts_with("/dev")) {
                let message = format!("{} is used more than once", resolved.display());
                return Err(CommandError::usage(message)
                    .advise("use a different path for the input and for each output"));
            }
            self.mapping.check_outputs(&self.file, &[path])?;
            used_paths.push(resolved);
        }
        Ok((allowed, denied))
    }
}

/// Returns the default output path, such as `customers.allowed.csv` for `customers.csv`.
/// `extension` replaces that of an input that was unpacked or converted.
pub fn sibling_path(file: &Path, suffix: &str, extension: Option<&str>) -> PathBuf {
    let is_gzip = file.extension().is_some_and(|extension| extension == "gz");
    let unpacked = if is_gzip { file.with_extension("") } else { file.to_owned() };
    let mut name = unpacked.file_stem().unwrap_or_default().to_owned();
    name.push(".");
    name.push(suffix);
    let extension = extension.map(AsRef::as_ref).or(file.extension());
    if let Some(extension) = extension {
        name.push(".");
        name.push(extension);
    }
    file.with_file_name(name)
}

impl ScrubOutputs {
    fn all(&self) -> impl Iterator<Item = &Target> {
        let others = [&self.denied, &self.report];
        std::iter::once(&self.allowed).chain(others.into_iter().flatten())
    }

    /// Returns whether any output is a regular file.
    pub fn has_file(&self) -> bool {
        self.all().any(|target| target.destination().is_some())
    }

    /// Returns whether any output is standard output.
    pub fn has_stdout(&self) -> bool {
        self.all().any(|target| target.is_pipe)
    }

    /// Returns a handle to the `--report` file, if one was requested.
    pub fn report(&self) -> io::Result<Option<File>> {
        let report = self.report.as_ref();
        report.map(|target| target.file.try_clone()).transpose()
    }

    /// Writes the rows on a blocking thread, because a slow disk or pipe reader can block the
    /// write.
    pub async fn write(&self, rows: PartitionedRows) -> io::Result<()> {
        let allowed = Arc::clone(&self.allowed.file);
        let denied = self.denied.as_ref().map(|target| Arc::clone(&target.file));
        let write = move || {
            io::Write::write_all(&mut &*allowed, &rows.allowed)?;
            denied.map_or(Ok(()), |file| io::Write::write_all(&mut &*file, &rows.denied))
        };
        spawn_blocking(write).await?
    }

    /// Moves all output files into place. The file of allowed rows is moved last, so it appears
    /// only once the run is complete.
    pub fn finish(self) -> Result<(), CommandError> {
        let others = [self.denied, self.report].into_iter().flatten();
        finish(others.chain([self.allowed]).collect())
    }

    /// Adds a note to `failure` that describes the state of the outputs after an incomplete run.
    pub fn explain_incomplete(&self, failure: CommandError) -> CommandError {
        let failure = match self.all().find_map(Target::destination) {
            Some(path) if path.exists() => failure.advise(format!(
                "{} was not written; the existing file is from an earlier run",
                path.display()
            )),
            Some(path) => failure.advise(format!("{} was not written", path.display())),
            None => failure,
        };
        if self.has_stdout() {
            failure.advise("standard output contains only the rows checked before the failure")
        } else {
            failure
        }
    }
}
