//! Guards the opt-outs that a consent load revokes, because a load cannot be undone.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::PathBuf,
    process,
    sync::{Mutex, OnceLock, PoisonError},
};

use refrain_base::{
    atomic_file::sync_dir,
    clock::{Clock as _, SystemClock},
};
use refrain_cli_client::{CommandError, Format, group_digits, rfc3339, warn};
use refrain_lists::{csv_line, now, shell_word};
use refrain_proto::v1::{Identifier, identifier::Form};

/// Maximum number of revoking consents that may have the same time.
const SAME_TIME_MAX: u64 = 50;

/// Maximum number of different times that are counted.
const TIMES_MAX: usize = 4_000_000;

const COLUMNS: [&str; 6] =
    ["id", "sha256_email", "sha256_phone", "purposes", "opted_out_at", "refrain_detail"];

/// Counts the rows that would revoke an opt-out, by the time of their consent.
#[derive(Default)]
pub struct RevocationCounts(Mutex<HashMap<i64, u64>>);

impl RevocationCounts {
    pub fn add(&self, given_at: i64) -> Result<(), CommandError> {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry(given_at).or_default() += 1;
        if counts.len() > TIMES_MAX {
            return Err(rejection("the load would revoke millions of opt-outs".to_owned()));
        }
        Ok(())
    }

    /// Fails if so many consents share a time that it is probably the time of an export.
    pub fn check(&self) -> Result<(), CommandError> {
        let counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let most = counts.values().copied().max().unwrap_or(0);
        if most <= SAME_TIME_MAX {
            return Ok(());
        }
        Err(rejection(format!(
            "the load would revoke the opt-outs of {} rows, and {} of those consents have the same \
             time, so the time column may be wrong",
            group_digits(counts.values().sum()),
            group_digits(most),
        )))
    }
}

fn rejection(message: String) -> CommandError {
    CommandError::data(message)
        .advise("nothing was loaded; --dry-run lists the rows as `resubscribed`")
        .advise("correct --time-column, or pass --allow-revocations if these people did consent")
}

/// A list of the revoked opt-outs that `refrain import` reads. The file exists only if it has one.
pub struct RevokedFile {
    /// The directories to try, in order.
    dirs: Vec<PathBuf>,
    purpose: String,
    /// The flags of the command that restores the opt-outs.
    flags: String,
    format: Format,
    file: Mutex<Option<File>>,
    command: OnceLock<String>,
}

impl RevokedFile {
    pub fn new(dirs: Vec<PathBuf>, purpose: String, flags: String, format: Format) -> Self {
        Self { dirs, purpose, flags, format, file: Mutex::default(), command: OnceLock::new() }
    }

    /// Returns the command that restores the recorded opt-outs, if there are any.
    pub fn command(&self) -> Option<&str> {
        self.command.get().map(String::as_str)
    }

    /// Durably records identifiers, each with a description of its opt-out.
    ///
    /// A line has the current time, because the original one would lose against the consent. It has
    /// the purpose of the load, because a broader opt-out is revoked only for that.
    pub fn record(&self, opt_outs: &[(Identifier, String)]) -> Result<(), CommandError> {
        let at = rfc3339(Some(&SystemClock.now().timestamp()));
        let line = |(identifier, detail): &(Identifier, String)| {
            let [id, email, phone] = identifier_cells(identifier);
            csv_line([&id, &email, &phone, &self.purpose, &at, detail])
        };
        let text: String = opt_outs.iter().map(line).collect();
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let mut write = || {
            let file = match &mut *file {
                Some(file) => file,
                None => file.insert(self.create()?),
            };
            file.write_all(text.as_bytes())?;
            file.sync_data()
        };
        write().map_err(|error: io::Error| {
            CommandError::other(format!("cannot record an opt-out before revoking it: {error}"))
                .advise("pass a writable directory to --revoked-dir")
        })
    }

    fn create(&self) -> io::Result<File> {
        let time = rfc3339(Some(&now())).replace([':', '-'], "");
        let name = format!("revoked-{time}-{}.csv", process::id());
        let mut failure = io::ErrorKind::NotFound.into();
        for dir in &self.dirs {
            let path = std::path::absolute(dir.join(&name))?;
            match File::options().write(true).create_new(true).mode(0o600).open(&path) {
                Ok(mut file) => {
                    file.write_all(csv_line(COLUMNS).as_bytes())?;
                    sync_dir(dir)?;
                    let path = shell_word(&path.to_string_lossy());
                    let command = format!("refrain import {path} --list revoked{}", self.flags);
                    let command = self.command.get_or_init(|| command);
                    warn(self.format, &format!("revoking opt-outs; to restore them: {command}"));
                    return Ok(file);
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}

/// Returns the cells of an identifier in the first three of [`COLUMNS`].
fn identifier_cells(identifier: &Identifier) -> [String; 3] {
    let (kind, mut cells) = (&*identifier.r#type, [const { String::new() }; 3]);
    match (&identifier.form, kind) {
        (Some(Form::Sha256(hash)), "email") => cells[1] = hex::encode(hash),
        (Some(Form::Sha256(hash)), "phone") => cells[2] = hex::encode(hash),
        (Some(Form::Sha256(hash)), _) => cells[0] = format!("sha256_{kind}:{}", hex::encode(hash)),
        (Some(Form::Value(value)), _) => cells[0] = format!("{kind}:{value}"),
        // A list has no subject tokens.
        _ => {}
    }
    cells
}
