//! Downloads and stores the agency's newest lists.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::UNIX_EPOCH,
};

use refrain_base::clock::Millis;
use refrain_command::Failure;
use reqwest::{Method, Response, StatusCode, header};
use zip::ZipArchive;

use super::{
    agency::{Agency, Trouble, receive, refused, said, text},
    aside::Aside,
    batch::{Arrived, Batch, NotKept},
    folder::Folder,
    history::{Kept, What},
    lists::FileName,
};

/// The most bytes of one download.
const ZIP_BYTES_MAX: u64 = 16 << 30;

/// The most files of one download: one for each list, in up to some parts.
const FILES_MAX: usize = 1_000;

/// The most damaged archives that are kept.
const ASIDE_MAX: u32 = 9;

/// The result of a download.
pub enum Downloaded {
    NothingNew,
    /// The previous download was complete except for removing its archive. No request was sent.
    LeftoverArchive,
    Lists {
        /// The directory that contains the new files.
        folder: PathBuf,
        files: Vec<String>,
        /// Files that were already stored.
        repeated: Vec<String>,
    },
}

/// Downloads the newest lists into the directory at `path`, or resumes an interrupted download.
pub async fn download(path: &Path, agency: &Agency<'_>) -> Result<Downloaded, Failure> {
    let mut folder = Folder::open(path)?;
    let from = agency.address.clone();
    belongs(&folder, &from)?;
    let archive = path.join("download.zip");
    // One that is there was fetched by a run that was interrupted. The agency may not give it out twice.
    let was_there = archive.exists();
    if !was_there
        && !agency
            .patiently(async || fetch(agency, &archive).await)
            .await?
    {
        folder.note(What::NothingNew { from })?;
        return Ok(Downloaded::NothingNew);
    }
    let failed = Failure::file("read", &archive);
    let fetched = archive.metadata().and_then(|it| it.modified());
    let fetched = fetched.map_err(&failed)?.duration_since(UNIX_EPOCH);
    let fetched = fetched.map_err(|it| failed(io::Error::other(it)))?;
    let at = Millis(u64::try_from(fetched.as_millis()).unwrap_or_default());
    let remove = || fs::remove_file(&archive).map_err(Failure::file("remove", &archive));
    if was_there && folder.history.has_download(at) {
        remove()?;
        return Ok(Downloaded::LeftoverArchive);
    }
    let arrived = unpack(&folder, &archive)?;
    let downloaded = Downloaded::Lists {
        folder: path.join(&arrived.batch),
        files: arrived
            .files
            .iter()
            .map(|file| file.name.to_string())
            .collect(),
        repeated: arrived.repeated.iter().map(Kept::to_string).collect(),
    };
    let Arrived {
        batch,
        files,
        repeated,
    } = arrived;
    folder.note_at(
        at,
        What::Downloaded {
            from,
            batch,
            files,
            repeated,
        },
    )?;
    remove()?;
    Ok(downloaded)
}

/// Refuses to mix made-up people of the sandbox with real ones.
pub fn belongs(folder: &Folder, address: &str) -> Result<(), Failure> {
    match folder.history.server() {
        Some(other) if other != address => {
            let message = format!("{} has lists from {other}", folder.path.display());
            let advice = "use another folder for this server: --folder FOLDER";
            Err(Failure::usage(message).advise(advice))
        }
        _ => Ok(()),
    }
}

/// Asks for the archive; `false` if the agency has nothing new.
async fn fetch(agency: &Agency<'_>, to: &Path) -> Result<bool, Trouble> {
    let asked = agency.request(Method::GET, "download");
    let asked = asked.header("accept", "application/zip, application/json");
    let mut answer = agency.send(asked).await?;
    let kind = answer.headers().get(header::CONTENT_TYPE);
    let is_text = kind.is_some_and(|it| it.as_bytes().starts_with(b"application/json"));
    if answer.status() == StatusCode::OK && !is_text {
        save(&mut answer, to).await?;
        return Ok(true);
    }
    let text = text(&mut answer).await?;
    match answer.status() {
        StatusCode::OK => {
            agency.tell(&said(&text));
            Ok(false)
        }
        StatusCode::CONFLICT => {
            let said = said(&text);
            let message = format!("the agency waits for answers about the last lists: {said}");
            let failure = Failure::refused(message)
                .advise("give them with `refrain drop answer --records FILE` and `refrain drop upload`")
                .advise(
                    "if `refrain drop status` says that none are owed, rows were found wrong after the upload, as the agency's mail tells: \
                     give them again with `refrain drop answer --again` and `upload`",
                )
                .advise("if a download was lost on its way, the agency's support can repeat it");
            Err(failure.into())
        }
        _ => Err(refused(&answer, &text)),
    }
}

/// Writes an archive to the disk as it comes, and keeps it if it is whole.
async fn save(answer: &mut Response, to: &Path) -> Result<(), Trouble> {
    let failed = |error| Trouble::Final(Failure::file("write", to)(error));
    let mut aside = Aside::create(to.to_owned()).map_err(failed)?;
    let write = |chunk: &[u8]| aside.file.write_all(chunk).map_err(failed);
    receive(answer, ZIP_BYTES_MAX, write).await?;
    aside.finish().map_err(failed)?;
    // Its table of contents is at its end.
    let opened = File::open(to).map_err(Into::into).and_then(ZipArchive::new);
    let Err(error) = opened else { return Ok(()) };
    // The agency may not give it out twice, and what it holds may still be of use.
    let folder = to.parent().unwrap_or(Path::new("."));
    Err(set_aside(folder, to, &error).into())
}

/// Keeps the lists of an archive.
fn unpack(folder: &Folder, path: &Path) -> Result<Arrived, Failure> {
    let strange = |error: String| {
        let message = format!("{}: {error}", path.display());
        Failure::data(message).advise(
            "nothing is lost: unpack it by hand, give its lists to `refrain drop import`, and remove it",
        )
    };
    let damaged = |error: &dyn Display| set_aside(&folder.path, path, error);
    let file = File::open(path).map_err(Failure::file("read", path))?;
    let archive = ZipArchive::new(io::BufReader::new(file));
    let mut archive = archive.map_err(|it| damaged(&it))?;
    if archive.len() > FILES_MAX {
        return Err(strange(format!("it has more than {FILES_MAX} files")));
    }
    let mut batch = Batch::begin(folder)?;
    for at in 0..archive.len() {
        let entry = archive.by_index(at).map_err(|it| damaged(&it))?;
        let name = entry.name().map_err(|it| damaged(&it))?.into_owned();
        let name = FileName::try_from(name).map_err(strange)?;
        batch.add(name, entry).map_err(|why| match why {
            NotKept::Unreadable(error) => damaged(&error),
            NotKept::Failed(failure) => failure,
        })?;
    }
    batch.finish()
}

/// Gives a damaged archive another name, so that the next download is a new one. What it holds may still be of use.
fn set_aside(folder: &Path, path: &Path, error: &dyn Display) -> Failure {
    let mut names = (1..=ASIDE_MAX).map(|it| folder.join(format!("damaged-{it}.zip")));
    let Some(aside) = names.find(|it| !it.exists()) else {
        let message = format!("{} is damaged: {error}", path.display());
        return Failure::data(message).advise("remove it, and the damaged ones beside it");
    };
    if let Err(error) = fs::rename(path, &aside) {
        return Failure::file("rename", path)(error);
    }
    let message = format!(
        "{} is damaged: {error}; it is now {}",
        path.display(),
        aside.display()
    );
    Failure::data(message)
        .advise("run the same command again, to get a new one; if the agency has none, its support can repeat it")
}
