//! An in-memory file system for simulations and tests. It tracks which writes have been synced, so
//! that a simulated crash can discard the unsynced ones.

use std::{
    collections::BTreeMap,
    io::{self, Cursor, Read, Write},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use bytes::{Buf as _, Bytes};
use refrain_base::ignore_poison;

use super::files::{FileWriter, Files, check_path};

/// Capacity in bytes of a disk that has no explicit size limit.
const DEFAULT_CAPACITY: u64 = 1 << 50;

/// An in-memory implementation of `Files`. Clones share the same disk, so a test can stop a node,
/// call [`MemoryFiles::crash`], and restart the node on the same data.
#[derive(Clone, Default)]
pub struct MemoryFiles(Arc<Mutex<Disk>>);

/// The kind of disk operation that is passed to a fault injection rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Reading a file, listing a directory or querying a file's size.
    Read,
    /// Writing all or part of a file, with or without a sync.
    Write,
    /// Making a file durable, as part of `write_durably`, `sync` or `finish`.
    Sync,
    /// Removing a file.
    Remove,
}

/// The outcome of an unsynced write after a simulated power failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashOutcome {
    /// The write is lost entirely.
    Lost,
    /// The write reached the disk in full.
    Kept,
    /// The file is truncated to this many bytes.
    Torn(usize),
    /// The file has its full length, but everything after this offset is zeroed.
    Zeroed(usize),
}

type FaultRule = Arc<dyn Fn(Operation, &Path) -> Option<io::ErrorKind> + Send + Sync>;

#[derive(Default)]
struct Disk {
    /// The files visible to readers.
    current: BTreeMap<PathBuf, Bytes>,
    /// The files that survive a power failure.
    durable: BTreeMap<PathBuf, Bytes>,
    /// Total capacity in bytes, or `None` for no limit.
    capacity: Option<u64>,
    fault: Option<FaultRule>,
}

impl MemoryFiles {
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns an independent copy of the synced and unsynced contents. The capacity limit and the
    /// fault rule are not copied.
    #[must_use]
    pub fn copy(&self) -> Self {
        let disk = self.disk();
        let copy = Disk {
            current: disk.current.clone(),
            durable: disk.durable.clone(),
            ..Disk::default()
        };
        Self(Arc::new(Mutex::new(copy)))
    }

    /// Simulates a power failure that loses all unsynced changes.
    pub fn crash(&self) {
        self.crash_with(|_| CrashOutcome::Lost);
    }

    /// Simulates a power failure. The `outcome` callback chooses the result of each unsynced
    /// change. The callback runs for all writes and then for all removals, in path order within
    /// each group. A removed file reappears only if the callback returns [`CrashOutcome::Lost`].
    pub fn crash_with(&self, mut outcome: impl FnMut(&Path) -> CrashOutcome) {
        let mut disk = self.disk();
        let mut survivors = disk.durable.clone();
        for (path, bytes) in &disk.current {
            if disk.durable.get(path) == Some(bytes) {
                continue;
            }
            let (intact, zeroed) = match outcome(path) {
                CrashOutcome::Lost => continue,
                CrashOutcome::Kept => (bytes.len(), 0),
                CrashOutcome::Torn(length) => (length.min(bytes.len()), 0),
                CrashOutcome::Zeroed(length) => (length.min(bytes.len()), bytes.len()),
            };
            let mut persisted = bytes[..intact].to_vec();
            persisted.resize(intact.max(zeroed), 0);
            survivors.insert(path.clone(), persisted.into());
        }
        for path in disk.durable.keys() {
            if !disk.current.contains_key(path) && outcome(path) != CrashOutcome::Lost {
                survivors.remove(path);
            }
        }
        disk.durable.clone_from(&survivors);
        disk.current = survivors;
    }

    /// Sets the remaining free space in bytes. `None` removes the limit.
    pub fn set_free_bytes(&self, free: Option<u64>) {
        let mut disk = self.disk();
        disk.capacity = free.map(|free| disk.used().saturating_add(free));
    }

    /// Installs a fault injection rule, which applies until [`MemoryFiles::heal`] is called. The
    /// rule runs before each operation. It may block to simulate a slow disk, which does not hold
    /// up concurrent operations.
    pub fn fail(
        &self,
        rule: impl Fn(Operation, &Path) -> Option<io::ErrorKind> + Send + Sync + 'static,
    ) {
        self.disk().fault = Some(Arc::new(rule));
    }

    pub fn heal(&self) {
        self.disk().fault = None;
    }

    pub fn paths(&self) -> Vec<PathBuf> {
        self.disk().current.keys().cloned().collect()
    }

    fn check(&self, operation: Operation, path: &Path) -> io::Result<()> {
        check_path(path)?;
        let rule = self.disk().fault.clone();
        match rule.and_then(|rule| rule(operation, path)) {
            None => Ok(()),
            Some(kind) => Err(error(kind, path, "injected fault")),
        }
    }

    fn disk(&self) -> MutexGuard<'_, Disk> {
        // Ignore poisoning. Each change is a single map insertion, so a panic cannot leave the disk
        // inconsistent.
        ignore_poison(self.0.lock())
    }
}

impl Disk {
    fn used(&self) -> u64 {
        self.current.values().map(|bytes| bytes.len() as u64).sum()
    }

    fn free(&self) -> u64 {
        let capacity = self.capacity.unwrap_or(DEFAULT_CAPACITY);
        capacity.saturating_sub(self.used())
    }

    fn check_space(&self, path: &Path, bytes: usize) -> io::Result<()> {
        if bytes as u64 <= self.free() {
            return Ok(());
        }
        Err(error(io::ErrorKind::StorageFull, path, "no space left on device"))
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        let Some(bytes) = self.current.get(path) else {
            return Err(error(io::ErrorKind::NotFound, path, "no such file"));
        };
        self.durable.insert(path.to_owned(), bytes.clone());
        // Syncing a file also syncs its directory, which makes earlier removals in that directory
        // durable.
        let current = &self.current;
        self.durable
            .retain(|other, _| other.parent() != path.parent() || current.contains_key(other));
        Ok(())
    }
}

impl Files for MemoryFiles {
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.check(Operation::Read, path)?;
        Ok(self.disk().current.get(path).map(|bytes| bytes.to_vec()))
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.check(Operation::Write, path)?;
        let mut disk = self.disk();
        disk.check_space(path, bytes.len())?;
        disk.current.insert(path.to_owned(), Bytes::copy_from_slice(bytes));
        Ok(())
    }

    fn write_durably(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.write(path, bytes)?;
        self.sync(&[path.to_owned()])
    }

    fn append_durably(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.check(Operation::Write, path)?;
        {
            let mut disk = self.disk();
            disk.check_space(path, bytes.len())?;
            let Some(before) = disk.current.get(path) else {
                return Err(error(io::ErrorKind::NotFound, path, "no such file"));
            };
            let all = [before, bytes].concat();
            disk.current.insert(path.to_owned(), all.into());
        }
        self.sync(&[path.to_owned()])
    }

    fn sync(&self, paths: &[PathBuf]) -> io::Result<()> {
        for path in paths {
            self.check(Operation::Sync, path)?;
            self.disk().sync(path)?;
        }
        Ok(())
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn FileWriter>> {
        self.check(Operation::Write, path)?;
        Ok(Box::new(MemoryFileWriter {
            disk: self.clone(),
            path: path.to_owned(),
            bytes: Vec::new(),
        }))
    }

    fn open(&self, path: &Path) -> io::Result<Option<Box<dyn Read + Send>>> {
        self.check(Operation::Read, path)?;
        let bytes = self.disk().current.get(path).cloned();
        Ok(bytes.map(|bytes| Box::new(bytes.reader()) as Box<dyn Read + Send>))
    }

    fn size(&self, path: &Path) -> io::Result<Option<u64>> {
        self.check(Operation::Read, path)?;
        Ok(self.disk().current.get(path).map(|bytes| bytes.len() as u64))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.check(Operation::Read, dir)?;
        let disk = self.disk();
        let inside = |path: &&PathBuf| path.parent() == Some(dir);
        let name = |path: &PathBuf| Some(path.file_name()?.to_str()?.to_owned());
        Ok(disk.current.keys().filter(inside).filter_map(name).collect())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.check(Operation::Remove, path)?;
        self.disk().current.remove(path);
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.disk().free())
    }
}

/// A streaming writer that buffers the file until it is finished.
struct MemoryFileWriter {
    disk: MemoryFiles,
    path: PathBuf,
    bytes: Vec<u8>,
}

impl Write for MemoryFileWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.disk.check(Operation::Write, &self.path)?;
        let length = self.bytes.len() + bytes.len();
        self.disk.disk().check_space(&self.path, length)?;
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl FileWriter for MemoryFileWriter {
    fn read_back(&self) -> io::Result<Box<dyn Read + Send>> {
        self.disk.check(Operation::Read, &self.path)?;
        Ok(Box::new(Cursor::new(self.bytes.clone())))
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        self.disk.write_durably(&self.path, &self.bytes)
    }
}

fn error(kind: io::ErrorKind, path: &Path, message: &str) -> io::Error {
    io::Error::new(kind, format!("{}: {message}", path.display()))
}

#[cfg(test)]
mod tests;
