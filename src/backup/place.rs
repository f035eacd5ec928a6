//! Where a backup lies: in a folder or in a cloud, in objects that are written whole.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use refrain_command::Failure;
use refrain_storage::{data_folder::DataFolder, files::Files as _};

use super::store::Store;

pub enum Place {
    /// A folder that is only read: not even a lock is written there.
    Read(PathBuf),
    /// A folder that one process at a time writes to.
    Written(DataFolder),
    Store(Store),
}

impl Place {
    pub fn to(text: &str) -> Result<Self, Failure> {
        if text.contains("://") {
            return Store::at(text).map(Self::Store);
        }
        let folder = DataFolder::open(Path::new(text));
        let folder = folder.map_err(|error| Failure::usage(error.to_string()))?;
        Ok(Self::Written(folder))
    }

    pub fn from(text: &str) -> Result<Self, Failure> {
        if text.contains("://") {
            return Store::at(text).map(Self::Store);
        }
        let path = PathBuf::from(text);
        // A folder that is mistyped must not pass for one without a backup.
        fs::read_dir(&path).map_err(Failure::file("read", &path))?;
        Ok(Self::Read(path))
    }

    /// An object; none if there is none of this name.
    pub async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, Failure> {
        let path = match self {
            Self::Store(store) => return store.get(name).await,
            Self::Read(path) => path.join(name),
            Self::Written(folder) => folder.path().join(name),
        };
        match fs::read(&path) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Failure::file("read", &path)(error)),
        }
    }

    /// Writes an object whole, in the place of one of the same name, and reads it back.
    pub async fn put(&self, name: &str, bytes: &[u8]) -> Result<(), Failure> {
        match self {
            Self::Store(store) => store.put(name, bytes).await?,
            Self::Written(folder) => {
                let written = folder.write_durably(Path::new(name), bytes);
                written.map_err(|error| Failure::other(format!("cannot write: {error}")))?;
            }
            Self::Read(path) => {
                let path = path.display();
                return Err(Failure::other(format!("{path} is only read")));
            }
        }
        if self.get(name).await?.as_deref() == Some(bytes) {
            return Ok(());
        }
        Err(Failure::other(format!(
            "{name} is not what was written there: the disk or the storage is damaged"
        )))
    }

    /// Removes what lies in a folder, but for one folder in it.
    pub async fn keep_only(&self, folder: &str, kept: &str) -> Result<(), Failure> {
        let path = match self {
            Self::Store(store) => return store.keep_only(folder, kept).await,
            Self::Read(_) => return Ok(()),
            Self::Written(place) => place.path().join(folder),
        };
        for entry in fs::read_dir(&path).map_err(Failure::file("read", &path))? {
            let entry = entry.map_err(Failure::file("read", &path))?;
            if entry.file_name() != kept {
                let other = entry.path();
                fs::remove_dir_all(&other).map_err(Failure::file("remove", &other))?;
            }
        }
        Ok(())
    }
}
