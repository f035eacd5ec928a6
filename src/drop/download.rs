//! Downloads the latest lists from DROP and stores them.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use refrain_base::atomic_file::{AtomicFile, DEFAULT_MODE};
use refrain_base::clock::Millis;
use refrain_base::redact;
use refrain_command::CommandError;
use reqwest::{Method, Response, StatusCode, header};
use zip::ZipArchive;

use super::{
    agency::{Agency, AttemptError, classify_error, receive, response_body, response_message},
    batch::{Batch, StoreError, StoredBatch},
    history::{JournalEvent, StoredList},
    lists::FileName,
    work_dir::WorkDir,
};

/// Maximum size of a downloaded archive in bytes.
const ZIP_BYTES_MAX: u64 = 16 << 30;

/// Maximum number of files in an archive. Each list has one file, or several if it is split into
/// parts.
const FILES_MAX: usize = 1_000;

/// Maximum number of damaged archives to keep.
const DAMAGED_ARCHIVES_MAX: u32 = 9;

/// The result of a download.
pub enum Downloaded {
    NothingNew,
    /// The previous run completed its download but was interrupted before it deleted the archive.
    /// This run only deleted the archive and sent no request.
    LeftoverArchive,
    Lists {
        /// The directory that contains the new files.
        dir: PathBuf,
        files: Vec<String>,
        /// Files that were already stored.
        repeated: Vec<String>,
    },
}

/// Downloads the newest lists into the directory at `path`, or resumes an interrupted download.
pub async fn download(path: &Path, agency: &Agency<'_>) -> Result<Downloaded, CommandError> {
    let mut dir = WorkDir::open(path)?;
    let from = agency.address.clone();
    ensure_same_server(&dir, &from)?;
    let archive = path.join("download.zip");
    // If an archive already exists, an interrupted run left it behind. Reuse it, because DROP might
    // not serve the same archive again.
    let is_resumed = archive.exists();
    if !is_resumed && !agency.with_retries(async || fetch(agency, &archive).await).await? {
        dir.record(JournalEvent::NothingNew { from })?;
        return Ok(Downloaded::NothingNew);
    }
    let failed = CommandError::file("read", &archive);
    let fetched = archive.metadata().and_then(|metadata| metadata.modified());
    let fetched = fetched.map_err(&failed)?.duration_since(UNIX_EPOCH);
    let fetched = fetched.map_err(|error| failed(io::Error::other(error)))?;
    let at = Millis(u64::try_from(fetched.as_millis()).unwrap_or_default());
    let remove = || fs::remove_file(&archive).map_err(CommandError::file("remove", &archive));
    if is_resumed && dir.history.has_download(at) {
        remove()?;
        return Ok(Downloaded::LeftoverArchive);
    }
    let stored = unpack(&dir, &archive)?;
    let downloaded = Downloaded::Lists {
        dir: path.join(&stored.batch),
        files: stored.files.iter().map(|file| file.name.to_string()).collect(),
        repeated: stored.repeated.iter().map(StoredList::to_string).collect(),
    };
    let StoredBatch { batch, files, repeated } = stored;
    dir.record_at(at, JournalEvent::Downloaded { from, batch, files, repeated })?;
    remove()?;
    Ok(downloaded)
}

/// Fails if the directory has lists from a different server, so that sandbox data is never mixed
/// with production data.
pub fn ensure_same_server(dir: &WorkDir, address: &str) -> Result<(), CommandError> {
    match dir.history.server() {
        Some(other) if other != address => {
            let other = redact::url(other);
            let message =
                format!("{} contains lists from a different server ({other})", dir.path.display());
            let advice = "pass --folder DIR to use a separate directory for this server";
            Err(CommandError::usage(message).advise(advice))
        }
        _ => Ok(()),
    }
}

/// Downloads the archive to `to`. Returns `false` if the agency has no new lists.
async fn fetch(agency: &Agency<'_>, to: &Path) -> Result<bool, AttemptError> {
    let request = agency.request(Method::GET, "download");
    let request = request.header("accept", "application/zip, application/json");
    let mut response = agency.send(request).await?;
    let content_type = response.headers().get(header::CONTENT_TYPE);
    let is_json =
        content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/json"));
    if response.status() == StatusCode::OK && !is_json {
        save(&mut response, to).await?;
        return Ok(true);
    }
    let body = response_body(&mut response).await?;
    match response.status() {
        StatusCode::OK => {
            agency.show_message(&response_message(&body));
            Ok(false)
        }
        StatusCode::CONFLICT => {
            let detail = response_message(&body);
            let message = format!(
                "the agency has not yet received your answers to the previous deletion \
                    lists: {detail}"
            );
            let failure = CommandError::rejected(message)
                .advise(
                    "submit the pending answers with `refrain drop answer --records FILE` and \
                     `refrain drop upload`",
                )
                .advise(
                    "if `refrain drop status` shows no pending answers, your last upload \
                     contained invalid rows. See the agency's email for details, then resubmit \
                     the answers with `refrain drop answer --again` and `refrain drop upload`",
                )
                .advise(
                    "if an earlier download never reached you, ask the agency's support team to \
                     reissue that download",
                );
            Err(failure.into())
        }
        _ => Err(classify_error(&response, &body)),
    }
}

/// Streams the archive to disk, and checks that it can be opened as a ZIP file.
async fn save(response: &mut Response, to: &Path) -> Result<(), AttemptError> {
    let failed = |error| AttemptError::Fatal(CommandError::file("write", to)(error));
    let mut output = AtomicFile::create(to, DEFAULT_MODE).map_err(failed)?;
    let write = |chunk: &[u8]| output.write_all(chunk).map_err(failed);
    receive(response, ZIP_BYTES_MAX, write).await?;
    output.finish().map_err(failed)?;
    // The ZIP central directory is at the end of the file, so opening the archive detects
    // truncation.
    let opened = File::open(to).map_err(Into::into).and_then(ZipArchive::new);
    let Err(error) = opened else { return Ok(()) };
    // Keep the damaged archive. DROP might not serve it again, and its contents may be recoverable.
    let dir = to.parent().unwrap_or(Path::new("."));
    Err(quarantine(dir, to, &error).into())
}

/// Extracts the lists in an archive into a new batch.
fn unpack(dir: &WorkDir, path: &Path) -> Result<StoredBatch, CommandError> {
    let unexpected = |error: String| {
        let message = format!("{}: {error}", path.display());
        CommandError::data(message).advise(
            "no data was lost; unzip the archive manually, pass the extracted list files to \
             `refrain drop import`, then delete the archive",
        )
    };
    let damaged = |error: &dyn Display| quarantine(&dir.path, path, error);
    let file = File::open(path).map_err(CommandError::file("read", path))?;
    let mut archive = ZipArchive::new(io::BufReader::new(file)).map_err(|error| damaged(&error))?;
    if archive.len() > FILES_MAX {
        return Err(unexpected(format!("the archive contains more than {FILES_MAX} files")));
    }
    let mut batch = Batch::begin(dir)?;
    for index in 0..archive.len() {
        let entry = archive.by_index(index).map_err(|error| damaged(&error))?;
        let name = entry.name().map_err(|error| damaged(&error))?.into_owned();
        let name = FileName::try_from(name).map_err(unexpected)?;
        batch.add(name, entry).map_err(|error| match error {
            StoreError::Unreadable(error) => damaged(&error),
            StoreError::Failed(failure) => failure,
        })?;
    }
    batch.finish()
}

/// Renames a damaged archive so that the next run downloads a new one, and returns the error to
/// report. The file is kept because its contents may be recoverable.
fn quarantine(dir: &Path, path: &Path, error: &dyn Display) -> CommandError {
    let mut names =
        (1..=DAMAGED_ARCHIVES_MAX).map(|number| dir.join(format!("damaged-{number}.zip")));
    let Some(new_path) = names.find(|candidate| !candidate.exists()) else {
        let message = format!("{} is damaged: {error}", path.display());
        return CommandError::data(message)
            .advise("delete this archive and the damaged-N.zip files in the same directory");
    };
    if let Err(error) = fs::rename(path, &new_path) {
        return CommandError::file("rename", path)(error);
    }
    let message =
        format!("{} is damaged: {error}; moved it to {}", path.display(), new_path.display());
    CommandError::data(message).advise(
        "run the same command again to download a new archive; if no download is available, ask \
         the agency's support team to reissue the archive",
    )
}
