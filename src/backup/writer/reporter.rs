//! Reports successful backups to the cluster, which exports their age as a metric.

use std::{mem, path, time::Duration};

use refrain_command::CommandError;
use refrain_formats::backup_label;
use tokio::time::Instant;
use url::Url;

use super::{BackupWriter, Progress};
use crate::{location::BackupLocation, manifest::Manifest};

/// Interval at which `--follow` repeats its report.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct Reporter {
    last_attempt: Option<Instant>,
    is_failing: bool,
}

impl Reporter {
    /// Reports a successful pass if a report is due. Returns a warning for the first of consecutive
    /// failures.
    pub(super) async fn report(&mut self, backup: &BackupWriter<'_>) -> Option<Progress> {
        if self.last_attempt.is_some_and(|at| at.elapsed() < REPORT_INTERVAL) {
            return None;
        }
        let failure = send(backup).await.err();
        self.last_attempt = Some(Instant::now());
        let was_failing = mem::replace(&mut self.is_failing, failure.is_some());
        failure.filter(|_| !was_failing).map(Progress::NotReported)
    }
}

async fn send(backup: &BackupWriter<'_>) -> Result<(), CommandError> {
    let location = &backup.archive.location;
    // A pass without new events does not access the destination, which may have disappeared.
    if Manifest::read(location).await? != backup.existing {
        return Err(CommandError::other("the backup's manifest was deleted or replaced")
            .advise("check the destination, and restart the backup"));
    }
    Ok(backup.client.report_backup(&label(location)).await?)
}

fn label(location: &BackupLocation) -> String {
    let directory = match location {
        BackupLocation::Store(store) => return url_label(&store.url),
        BackupLocation::ReadOnlyDir(path) => path.as_path(),
        BackupLocation::WritableDir(dir) => dir.path(),
    };
    let absolute = path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    backup_label::sanitize(&absolute.components().as_path().to_string_lossy())
}

/// Keeps only the scheme, host and path, because the other parts can contain credentials.
fn url_label(url: &str) -> String {
    let Ok(url) = Url::parse(url) else {
        return "unknown".to_owned();
    };
    // An unescaped `/`, `?` or `#` in the credentials moves them into the host and path.
    if url[url::Position::BeforePath..].contains('@') {
        return backup_label::sanitize(url.scheme());
    }
    let (host, path) = (url.host_str().unwrap_or(""), url.path().trim_end_matches('/'));
    backup_label::sanitize(&format!("{}://{host}{path}", url.scheme()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_omits_credentials() {
        for (url, expected) in [
            ("s3://key:secret@bucket/path/", "s3://bucket/path"),
            ("az://container/path?sig=secret#secret", "az://container/path"),
            ("s3://key:/secret@bucket/path", "s3"),
        ] {
            assert_eq!(url_label(url), expected);
        }
    }

    #[test]
    fn long_directory_with_special_characters_has_valid_label() {
        let location = BackupLocation::ReadOnlyDir("é \"".repeat(200).into());
        assert!(backup_label::is_valid(&label(&location)));
    }
}
