//! Temporary directory for all files that the demo writes.

use std::{
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use refrain_base::clock::{Entropy as _, SystemEntropy};

/// Private (mode 0700) directory under the system temp directory. It is removed on drop unless
/// `keep` is set.
pub struct DemoDir {
    path: PathBuf,
    keep: bool,
}

impl DemoDir {
    pub fn create(keep: bool) -> io::Result<Self> {
        let mut random = [0; 6];
        SystemEntropy.fill(&mut random);
        let name = format!("refrain-demo-{}", hex::encode(random));
        let path = std::env::temp_dir().join(name);
        std::fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self { path, keep })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn write_token_key(&self) -> io::Result<PathBuf> {
        let mut key = [0; 32];
        SystemEntropy.fill(&mut key);
        let path = self.path.join(super::node::TOKEN_KEY_FILE);
        std::fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?
            .write_all(format!("{}\n", hex::encode(key)).as_bytes())?;
        Ok(path)
    }
}

impl Drop for DemoDir {
    fn drop(&mut self) {
        if !self.keep {
            let _ = std::fs::remove_dir_all(&self.path);
        }
    }
}
