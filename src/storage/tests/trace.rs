//! Records the storage layer's disk operations. A [`Files`] wrapper records ordinary writes. The
//! log bypasses that wrapper, so its writes are found by diffing its files after each step of the
//! storage thread.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::{
    data_dir::DataDir,
    files::{FileWriter, Files},
    log::{LogStep, Probe},
};

/// Size of the disk's atomic write unit in bytes.
pub const BLOCK: usize = 512;

/// Identifies a file independently of its path, like an inode number.
pub type FileId = usize;

/// A recorded disk operation.
#[derive(Clone, Debug)]
pub enum DiskStep {
    /// A block of a file was written to the page cache.
    Block { file: FileId, at: usize, bytes: Vec<u8> },
    /// A file's length changed, but is not durable yet.
    Length { file: FileId, length: usize },
    /// A file's contents and length became durable.
    Synced { file: FileId },
    /// A file was created at or renamed to `path`. The directory entry is not durable yet.
    Named { path: PathBuf, file: FileId },
    /// A directory entry was removed. The removal is not durable yet.
    Removed { path: PathBuf },
    /// A directory's entries became durable.
    DirSynced { dir: PathBuf },
    /// An operation was acknowledged.
    Acked,
    /// Reserves a position in the trace for a write that has started but whose contents are not
    /// known yet.
    Placeholder,
}

/// A shared recording of disk operations.
#[derive(Clone)]
pub struct Trace {
    root: PathBuf,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    steps: Vec<DiskStep>,
    next_file: FileId,
    /// The ID of each known file and, for files modified in place, the contents at the last scan.
    seen: BTreeMap<PathBuf, (FileId, Vec<u8>)>,
    /// The position in `steps` at which the pending high-water mark write started.
    mark_at: Option<usize>,
    /// Whether the high-water mark has been written but is not durable yet. It becomes durable with
    /// the next sync of sled's data file.
    mark_pending: bool,
}

/// The high-water mark file.
const MARK: &str = "log.mark";
const RING: &str = "log.ring";
/// sled's data file.
const DB: &str = "log/db";

impl Trace {
    /// Creates an empty trace for the data directory `root`.
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), inner: Arc::default() }
    }

    pub fn record_ack(&self) {
        self.inner.lock().unwrap().steps.push(DiskStep::Acked);
    }

    /// Removes and returns the recorded steps.
    pub fn take(&self) -> Vec<DiskStep> {
        std::mem::take(&mut self.inner.lock().unwrap().steps)
    }

    /// Returns a probe that records each step of the log's write path.
    pub fn probe(&self) -> Probe {
        let trace = self.clone();
        Probe(Some(Arc::new(move |step| {
            trace.at(step);
            Ok(())
        })))
    }

    fn at(&self, step: LogStep) {
        let mut inner = self.inner.lock().unwrap();
        match step {
            LogStep::Put | LogStep::Flushed | LogStep::Removed => inner.scan_log_files(&self.root),
            LogStep::Synced => {
                // The sync covers only the writes seen at the preceding `Flushed` step, so record
                // the sync before scanning for new writes.
                inner.synced(DB);
                if std::mem::take(&mut inner.mark_pending) {
                    inner.synced(MARK);
                }
                inner.scan_log_files(&self.root);
            }
            LogStep::Renamed => unreachable!("the workload has no scrub"),
            LogStep::RingWritten => inner.scan_file(&self.root, RING),
            LogStep::RingSynced => inner.synced(RING),
            LogStep::MarkBegun => {
                inner.mark_at = Some(inner.steps.len());
                inner.steps.push(DiskStep::Placeholder);
            }
            LogStep::MarkWritten | LogStep::MarkSynced => {
                // The write may have reached the disk at any time after it started. Record it at
                // the earliest possible point in the trace, by replacing the placeholder that was
                // added for `MarkBegun`.
                let position = inner.mark_at.take().expect("`MarkBegun` precedes every mark write");
                let before = inner.steps.len();
                inner.scan_file(&self.root, MARK);
                let written = inner.steps.split_off(before);
                inner.steps.splice(position..=position, written);
                if step == LogStep::MarkSynced {
                    inner.synced(MARK);
                } else {
                    inner.mark_pending = true;
                }
            }
        }
    }

    /// Records the sync that the log performs before it opens sled.
    pub fn before_open(&self) {
        let mut inner = self.inner.lock().unwrap();
        inner.scan_log_files(&self.root);
        inner.synced(DB);
    }

    /// Records the syncs that the log has performed by the time `open` returns.
    pub fn opened(&self) {
        let mut inner = self.inner.lock().unwrap();
        inner.scan_log_files(&self.root);
        for file in [DB, "log/conf"] {
            inner.synced(file);
        }
        for dir in ["log", ""] {
            let dir = dir.into();
            inner.steps.push(DiskStep::DirSynced { dir });
        }
        inner.scan_file(&self.root, MARK);
        inner.synced(MARK);
    }
}

impl Inner {
    fn new_file(&mut self) -> FileId {
        self.next_file += 1;
        self.next_file
    }

    fn synced(&mut self, path: &str) {
        if let Some(&(file, _)) = self.seen.get(Path::new(path)) {
            self.steps.push(DiskStep::Synced { file });
        }
    }

    /// Scans the log's files and records any changes.
    fn scan_log_files(&mut self, root: &Path) {
        // Record the creation of the high-water mark file. The file is created atomically, before
        // the database. Later changes to the file are recorded when the log reports them.
        let mark = Path::new(MARK);
        if !self.seen.contains_key(mark) && root.join(mark).exists() {
            let bytes = fs::read(root.join(mark)).unwrap();
            self.replaced(mark, &bytes, true);
            self.seen.entry(mark.to_owned()).and_modify(|entry| entry.1 = bytes);
        }
        let Ok(entries) = fs::read_dir(root.join("log")) else {
            return;
        };
        let mut names: Vec<String> = entries
            .map(|entry| entry.unwrap())
            .filter(|entry| entry.file_type().unwrap().is_file())
            .map(|entry| entry.file_name().into_string().unwrap())
            .filter(|name| !name.ends_with(".generating"))
            .collect();
        names.sort_unstable();
        for name in &names {
            let path = format!("log/{name}");
            let is_new = !self.seen.contains_key(Path::new(&path));
            self.scan_file(root, &path);
            // sled writes a snapshot to a temporary file, syncs it and renames it, but does not
            // sync the directory.
            if is_new && name.starts_with("snap.") {
                self.synced(&path);
                let (file, _) = self.seen[Path::new(&path)];
                let path = path.into();
                self.steps.push(DiskStep::Named { path, file });
            }
        }
        let removed: Vec<PathBuf> = self
            .seen
            .keys()
            .filter(|path| path.starts_with("log/") && !root.join(path).exists())
            .cloned()
            .collect();
        for path in removed {
            self.seen.remove(&path);
            self.steps.push(DiskStep::Removed { path });
        }
    }

    /// Records the in-place changes to a file since it was last scanned.
    fn scan_file(&mut self, root: &Path, path: &str) {
        let current = fs::read(root.join(path)).unwrap();
        let path = PathBuf::from(path);
        let (file, before) = self.seen.remove(&path).unwrap_or_else(|| {
            let file = self.new_file();
            // Record a directory entry for the new file, unless it is a sled snapshot. Snapshots
            // are renamed into place, and the caller records that rename.
            if !path.to_string_lossy().contains("/snap.") {
                let path = path.clone();
                self.steps.push(DiskStep::Named { path, file });
            }
            (file, Vec::new())
        });
        self.written(file, &before, &current);
        self.seen.insert(path, (file, current));
    }

    /// Records the difference between two versions of a file as a length change plus a series of
    /// block writes.
    fn written(&mut self, file: FileId, before: &[u8], current: &[u8]) {
        if before.len() != current.len() {
            let length = current.len();
            self.steps.push(DiskStep::Length { file, length });
        }
        for (number, block) in current.chunks(BLOCK).enumerate() {
            let at = number * BLOCK;
            let old = before.get(at..).unwrap_or_default();
            let old = &old[..old.len().min(block.len())];
            let is_new = if old.len() == block.len() {
                old != block
            } else {
                block.iter().any(|byte| *byte != 0) || old.iter().any(|byte| *byte != 0)
            };
            if is_new {
                let bytes = block.to_vec();
                self.steps.push(DiskStep::Block { file, at, bytes });
            }
        }
    }

    /// Records that a file was replaced by writing a temporary file and renaming it.
    fn replaced(&mut self, path: &Path, bytes: &[u8], durably: bool) {
        let file = self.new_file();
        self.written(file, &[], bytes);
        if durably {
            self.steps.push(DiskStep::Synced { file });
        }
        let name = path.to_owned();
        self.steps.push(DiskStep::Named { path: name, file });
        let in_place = if path == Path::new(RING) { bytes } else { &[] };
        self.seen.insert(path.to_owned(), (file, in_place.to_vec()));
        if durably {
            self.dirs_synced(path);
        }
    }

    fn dirs_synced(&mut self, path: &Path) {
        for dir in path.ancestors().skip(1) {
            let dir = dir.to_owned();
            self.steps.push(DiskStep::DirSynced { dir });
        }
    }
}

/// A data directory that records its writes in a `Trace`.
pub struct Recorder {
    inner: DataDir,
    trace: Trace,
}

impl Recorder {
    pub fn new(inner: DataDir, trace: Trace) -> Self {
        Self { inner, trace }
    }

    fn record(&self, record: impl FnOnce(&mut Inner)) {
        record(&mut self.trace.inner.lock().unwrap());
    }
}

impl Files for Recorder {
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.inner.read(path)
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.inner.write(path, bytes)?;
        self.record(|trace| trace.replaced(path, bytes, false));
        Ok(())
    }

    fn write_durably(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.inner.write_durably(path, bytes)?;
        self.record(|trace| trace.replaced(path, bytes, true));
        Ok(())
    }

    fn append_durably(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.inner.append_durably(path, bytes)?;
        self.record(|trace| {
            let name = path.to_str().unwrap();
            trace.scan_file(self.inner.path(), name);
            trace.synced(name);
        });
        Ok(())
    }

    fn write_secret(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.inner.write_secret(path, bytes)?;
        self.record(|trace| trace.replaced(path, bytes, true));
        Ok(())
    }

    fn sync(&self, paths: &[PathBuf]) -> io::Result<()> {
        self.inner.sync(paths)?;
        self.record(|trace| {
            for path in paths {
                trace.synced(path.to_str().unwrap());
            }
            for path in paths {
                trace.dirs_synced(path);
            }
        });
        Ok(())
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn FileWriter>> {
        Ok(Box::new(RecordedWriter {
            inner: self.inner.create(path)?,
            path: path.to_owned(),
            bytes: Vec::new(),
            trace: self.trace.clone(),
        }))
    }

    fn open(&self, path: &Path) -> io::Result<Option<Box<dyn Read + Send>>> {
        self.inner.open(path)
    }

    fn size(&self, path: &Path) -> io::Result<Option<u64>> {
        self.inner.size(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path)?;
        self.record(|trace| {
            let path = path.to_owned();
            if trace.seen.remove(&path).is_some() {
                trace.steps.push(DiskStep::Removed { path });
            }
        });
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.inner.free_bytes()
    }
}

struct RecordedWriter {
    inner: Box<dyn FileWriter>,
    path: PathBuf,
    bytes: Vec<u8>,
    trace: Trace,
}

impl Write for RecordedWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.bytes.extend_from_slice(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl FileWriter for RecordedWriter {
    fn read_back(&self) -> io::Result<Box<dyn Read + Send>> {
        self.inner.read_back()
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        // The file is not visible until it is renamed into place, so record all of its writes as a
        // single atomic replacement.
        self.inner.finish()?;
        let mut trace = self.trace.inner.lock().unwrap();
        trace.replaced(&self.path, &self.bytes, true);
        Ok(())
    }
}
