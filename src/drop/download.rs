//! `refrain drop download`: fetches the agency's newest lists, and keeps them.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    path::Path,
    time::UNIX_EPOCH,
};

use clap::Args;
use refrain::clock::Millis;
use serde_json::{Value, json};
use ureq::{
    Body,
    http::{Response, StatusCode, header},
};
use zip::ZipArchive;

use super::{
    super::program::{Ended, Failure, Output, counted},
    agency::{Agency, AgencyArgs, Trouble, refused, said, text},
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

#[derive(Debug, Args)]
pub struct DownloadArgs {
    #[command(flatten)]
    agency: AgencyArgs,
}

impl DownloadArgs {
    pub fn run(self, path: &Path, output: &Output) -> Ended {
        let agency = self.agency.open(output)?;
        let mut folder = Folder::open(path)?;
        let from = agency.address.clone();
        belongs(&folder, &from)?;
        let archive = path.join("download.zip");
        // One that is there was fetched by a run that was interrupted. The agency may not give it out twice.
        let was_there = archive.exists();
        if !was_there && !agency.patiently(|| fetch(&agency, &archive))? {
            folder.note(What::NothingNew { from })?;
            let text = "nothing is new since the last download; this one counts too";
            return output.show(text, json!({ "files": [] }));
        }
        let failed = Failure::file("read", &archive);
        let fetched = archive.metadata().and_then(|it| it.modified());
        let fetched = fetched.map_err(&failed)?.duration_since(UNIX_EPOCH);
        let fetched = fetched.map_err(|it| failed(io::Error::other(it)))?;
        let at = Millis(u64::try_from(fetched.as_millis()).unwrap_or_default());
        let remove = || fs::remove_file(&archive).map_err(Failure::file("remove", &archive));
        if was_there && folder.history.has_download(at) {
            remove()?;
            let text = "the last download had ended, and only its archive was left\n  for newer lists, run this again";
            return output.show(text, json!({ "files": [] }));
        }
        let arrived = unpack(&folder, &archive)?;
        let (text, json) = told(path, &arrived);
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
        output.show(text, json)
    }
}

/// What arrived, for people and for programs.
fn told(path: &Path, arrived: &Arrived) -> (String, Value) {
    let names: Vec<String> = arrived.files.iter().map(|it| it.name.to_string()).collect();
    let repeated: Vec<String> = arrived.repeated.iter().map(Kept::to_string).collect();
    let folder = path.join(&arrived.batch);
    let mut lines = Vec::new();
    if !names.is_empty() || repeated.is_empty() {
        let count = counted(names.len() as u64, "file");
        lines.push(format!("downloaded {count} into {}", folder.display()));
    }
    if !repeated.is_empty() {
        let were = if repeated.len() == 1 { "was" } else { "were" };
        let count = counted(repeated.len() as u64, "file");
        lines.push(format!(
            "{count} {were} kept already: {}",
            repeated.join(", ")
        ));
    }
    lines.push("  next: refrain drop import".to_owned());
    let json = json!({ "folder": folder, "files": names, "repeated": repeated });
    (lines.join("\n"), json)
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
fn fetch(agency: &Agency, to: &Path) -> Result<bool, Trouble> {
    let address = format!("{}/data/download", agency.address);
    let asked = agency.agent.get(address);
    let asked = asked.header("accept", "application/zip, application/json");
    let mut answer = asked.header("x-api-key", agency.key()).call()?;
    let kind = answer.headers().get(header::CONTENT_TYPE);
    let is_text = kind.is_some_and(|it| it.as_bytes().starts_with(b"application/json"));
    if answer.status() == StatusCode::OK && !is_text {
        save(&mut answer, to)?;
        return Ok(true);
    }
    let text = text(&mut answer)?;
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
fn save(answer: &mut Response<Body>, to: &Path) -> Result<(), Trouble> {
    let failed = |error| Trouble::Final(Failure::file("write", to)(error));
    let body = answer.body_mut().with_config();
    let mut body = body.limit(ZIP_BYTES_MAX).reader();
    let mut aside = Aside::create(to.to_owned()).map_err(failed)?;
    let mut piece = vec![0; 64 << 10];
    loop {
        match body.read(&mut piece) {
            Ok(0) => break,
            Ok(read) => aside.file.write_all(&piece[..read]).map_err(failed)?,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(ureq::Error::from(error).into()),
        }
    }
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
