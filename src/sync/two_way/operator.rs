//! The files through which an operator and a running connector communicate: confirmations of large
//! runs, and text messages to review.

use std::{
    fs::{self, File},
    io,
    path::PathBuf,
};

use anyhow::{Context as _, Result, ensure};
use refrain_base::atomic_file::{self, DEFAULT_MODE};

use crate::limits::MAX_MESSAGES_TO_REVIEW;

/// The state directory of one provider connector.
pub struct StateDir(pub(crate) PathBuf);

impl StateDir {
    /// Permits the connector to suppress `count` more addresses.
    pub fn confirm(&self, count: u64) -> Result<()> {
        atomic_file::write(&self.0.join("confirmed"), DEFAULT_MODE, count.to_string())
            .with_context(|| format!("cannot write to {}", self.0.display()))
    }

    pub(crate) fn take_confirmation(&self) -> Result<Option<u64>> {
        let path = self.0.join("confirmed");
        let text = if_exists(fs::read_to_string(&path).and_then(|text| {
            fs::remove_file(&path)?;
            Ok(text)
        }));
        let count = text.and_then(|text| Ok(text.map(|text| text.parse()).transpose()?));
        count.with_context(|| format!("cannot read {}", path.display()))
    }

    /// Returns the IDs of the text messages that may be opt-outs.
    pub fn to_review(&self) -> Result<Vec<String>> {
        let path = self.0.join("review");
        let names = fs::read_dir(&path).and_then(|files| {
            let names = files.map(|file| Ok(file?.file_name().to_string_lossy().into_owned()));
            names.collect::<io::Result<Vec<_>>>()
        });
        let names = if_exists(names).with_context(|| format!("cannot read {}", path.display()));
        let mut names = names?.unwrap_or_default();
        names.sort();
        Ok(names)
    }

    /// Returns the number of messages that did not fit on the list.
    pub(crate) fn add_to_review(&self, ids: &[&str]) -> Result<usize> {
        let directory = self.0.join("review");
        let failed = || format!("cannot write to {}", directory.display());
        let capacity = MAX_MESSAGES_TO_REVIEW.saturating_sub(self.to_review()?.len());
        fs::create_dir_all(&directory).with_context(failed)?;
        for id in ids.iter().take(capacity) {
            File::create(self.review_path(id)?).with_context(failed)?;
        }
        (File::open(&directory).and_then(|directory| directory.sync_all())).with_context(failed)?;
        Ok(ids.len().saturating_sub(capacity))
    }

    /// Removes a message from the review list. Returns whether it was on the list.
    pub fn dismiss(&self, id: &str) -> Result<bool> {
        let path = self.review_path(id)?;
        let removed = if_exists(fs::remove_file(&path));
        Ok((removed.with_context(|| format!("cannot remove {}", path.display()))?).is_some())
    }

    fn review_path(&self, id: &str) -> Result<PathBuf> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        ensure!(
            (1..=64).contains(&id.len()) && id.bytes().all(is_allowed),
            "a message ID must have 1 to 64 letters, digits, `-` or `_`"
        );
        Ok(self.0.join("review").join(id))
    }
}

fn if_exists<T>(result: io::Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => Ok(Some(result?)),
    }
}
