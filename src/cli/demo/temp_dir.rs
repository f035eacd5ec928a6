//! Temporary directory for all files that the demo writes.

use std::{
    fs::Permissions,
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use refrain_base::clock::{Entropy as _, SystemEntropy};
use tempfile::TempDir;

/// Private (mode 0700) directory under the system temp directory. It is removed on drop unless
/// `keep` is set.
pub struct DemoDir(TempDir);

impl DemoDir {
    pub fn create(keep: bool) -> io::Result<Self> {
        tempfile::Builder::new()
            .prefix("refrain-demo-")
            .permissions(Permissions::from_mode(0o700))
            .disable_cleanup(keep)
            .tempdir()
            .map(Self)
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn write_token_key(&self) -> io::Result<PathBuf> {
        let mut key = [0; 32];
        SystemEntropy.fill(&mut key);
        let path = self.path().join(super::node::TOKEN_KEY_FILE);
        std::fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?
            .write_all(format!("{}\n", hex::encode(key)).as_bytes())?;
        Ok(path)
    }
}
