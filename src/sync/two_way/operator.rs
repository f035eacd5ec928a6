//! The files through which an operator and a running connector communicate: confirmations of large
//! runs, and text messages to review.

use std::{
    fs::{self, File},
    io,
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use refrain_base::atomic_file::{self, DEFAULT_MODE};

use crate::limits::MAX_MESSAGES_TO_REVIEW;

/// The directories of the review list: likely opt-outs, and unrecognized replies. Each has its own
/// limit, so that the second cannot displace the first.
const SECTIONS: [&str; 2] = ["review", "review-unrecognized"];

/// The state directory of one provider connector.
#[derive(Clone)]
pub struct StateDir(pub(crate) PathBuf);

impl StateDir {
    /// Permits the connector to suppress `count` more addresses.
    pub fn confirm(&self, count: u64) -> Result<()> {
        atomic_file::write(&self.0.join("confirmed"), DEFAULT_MODE, count.to_string())
            .with_context(|| format!("cannot write to {}", self.0.display()))
    }

    /// Returns the confirmed count, if any, and removes it if `consume` is set.
    pub(crate) fn confirmation(&self, consume: bool) -> Result<Option<u64>> {
        let path = self.0.join("confirmed");
        let text = if_exists(fs::read_to_string(&path).and_then(|text| {
            if consume {
                fs::remove_file(&path)?;
            }
            Ok(text)
        }));
        let count = text.and_then(|text| Ok(text.map(|text| text.parse()).transpose()?));
        count.with_context(|| format!("cannot read {}", path.display()))
    }

    /// Returns the IDs of the likely opt-outs and of the unrecognized replies that await a review.
    pub fn to_review(&self) -> Result<[Vec<String>; 2]> {
        Ok([self.list(0)?, self.list(1)?])
    }

    fn list(&self, section: usize) -> Result<Vec<String>> {
        let path = self.0.join(SECTIONS[section]);
        let names = fs::read_dir(&path).and_then(|files| {
            let names = files.map(|file| Ok(file?.file_name().to_string_lossy().into_owned()));
            names.collect::<io::Result<Vec<_>>>()
        });
        let mut names = if_exists(names)
            .with_context(|| format!("cannot read {}", path.display()))?
            .unwrap_or_default();
        names.sort_unstable();
        Ok(names)
    }

    /// Returns the number of messages to review, and the time for which the oldest has waited.
    pub(crate) fn review_backlog(&self) -> Result<(usize, Duration)> {
        let (mut count, mut longest) = (0, Duration::ZERO);
        for (section, ids) in self.to_review()?.iter().enumerate() {
            for id in ids {
                let metadata = fs::metadata(self.0.join(SECTIONS[section]).join(id));
                let listed_at = if_exists(metadata.and_then(|metadata| metadata.modified()))?;
                let wait = listed_at.and_then(|time| time.elapsed().ok());
                (count, longest) = (count + 1, longest.max(wait.unwrap_or_default()));
            }
        }
        Ok((count, longest))
    }

    /// Returns the number of messages that fit into a section of the review list.
    pub(crate) fn review_capacity(&self, section: usize) -> Result<usize> {
        Ok(MAX_MESSAGES_TO_REVIEW.saturating_sub(self.list(section)?.len()))
    }

    pub(crate) fn add_to_review(&self, section: usize, ids: &[&str]) -> Result<()> {
        let directory = self.0.join(SECTIONS[section]);
        let failed = || format!("cannot write to {}", directory.display());
        fs::create_dir_all(&directory).with_context(failed)?;
        for id in ids {
            File::create(self.review_path(section, id)?).with_context(failed)?;
        }
        atomic_file::sync_dir(&directory).with_context(failed)?;
        atomic_file::sync_dir(&self.0).with_context(failed)
    }

    /// Removes a message from the review list. Returns whether it was on the list.
    pub fn dismiss(&self, id: &str) -> Result<bool> {
        let mut was_listed = false;
        for section in 0..SECTIONS.len() {
            let path = self.review_path(section, id)?;
            let removed = if_exists(fs::remove_file(&path));
            let removed = removed.with_context(|| format!("cannot remove {}", path.display()));
            was_listed |= removed?.is_some();
        }
        Ok(was_listed)
    }

    fn review_path(&self, section: usize, id: &str) -> Result<PathBuf> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        ensure!(
            (1..=64).contains(&id.len()) && id.bytes().all(is_allowed),
            "a message ID must have 1 to 64 letters, digits, `-` or `_`"
        );
        Ok(self.0.join(SECTIONS[section]).join(id))
    }
}

fn if_exists<T>(result: io::Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => Ok(Some(result?)),
    }
}
