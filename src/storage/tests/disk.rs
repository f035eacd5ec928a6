//! A disk model that replays recorded disk operations and produces the states that a power failure
//! could leave behind.
//!
//! Synced data always survives. Any subset of the unsynced changes (block contents, file lengths
//! and directory entries) may reach the disk, in any order. Syncing a file does not persist its
//! directory entry, and a durable directory entry does not imply durable contents.
//!
//! The model makes only three guarantees: renames are atomic, blocks are never torn, and changes to
//! the entries of one directory reach the disk in order. Any journaling file system provides the
//! last guarantee, and sled relies on it. sled renames its new snapshot into place and then removes
//! the old one, without syncing the directory. If only the removal reached the disk, both snapshots
//! would be missing and the log would fail to open.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::trace::{DiskStep, FileId};

/// An unsynced change in the page cache.
#[derive(Clone)]
enum Change {
    Block(FileId, usize, Vec<u8>),
    Length(FileId, usize),
    Name(PathBuf, Option<FileId>),
}

/// A simulated disk and its page cache.
#[derive(Default)]
pub struct CrashDisk {
    contents: HashMap<FileId, Vec<u8>>,
    names: BTreeMap<PathBuf, FileId>,
    cache: Vec<Change>,
    acked: usize,
}

/// The files that survive a simulated power failure.
pub struct CrashState {
    files: BTreeMap<PathBuf, Vec<u8>>,
    acked: usize,
}

impl CrashDisk {
    /// Applies the next recorded step.
    pub fn apply(&mut self, step: &DiskStep) {
        match step {
            DiskStep::Block { file, at, bytes } => {
                self.cache.push(Change::Block(*file, *at, bytes.clone()));
            }
            DiskStep::Length { file, length } => self.cache.push(Change::Length(*file, *length)),
            DiskStep::Named { path, file } => {
                self.cache.push(Change::Name(path.clone(), Some(*file)));
            }
            DiskStep::Removed { path } => self.cache.push(Change::Name(path.clone(), None)),
            DiskStep::Synced { file } => self.write_back(|change| match change {
                Change::Block(owner, ..) | Change::Length(owner, _) => owner == file,
                Change::Name(..) => false,
            }),
            DiskStep::DirSynced { dir } => self.write_back(|change| match change {
                Change::Block(..) | Change::Length(..) => false,
                Change::Name(path, _) => path.parent() == Some(dir),
            }),
            DiskStep::Acked => self.acked += 1,
            DiskStep::Placeholder => {}
        }
    }

    /// Makes the cached changes that match `chosen` durable.
    fn write_back(&mut self, chosen: impl Fn(&Change) -> bool) {
        let (durable, left) = std::mem::take(&mut self.cache).into_iter().partition(chosen);
        self.cache = left;
        let changes: Vec<Change> = durable;
        persist(&mut self.contents, &mut self.names, changes.iter());
        // Discard files that have no durable or pending directory entry, since they are
        // unreachable.
        if changes.iter().any(|change| matches!(change, Change::Name(..))) {
            let named: BTreeSet<FileId> = self
                .names
                .values()
                .copied()
                .chain(self.cache.iter().filter_map(|change| match change {
                    Change::Name(_, file) => *file,
                    _ => None,
                }))
                .collect();
            self.contents.retain(|file, _| named.contains(file));
        }
    }

    /// Returns the unsynced changes that can affect the state after a crash. These are all
    /// directory changes, plus writes to any file that has a directory entry (durable or not).
    fn visible(&self) -> impl Iterator<Item = &Change> {
        let mut named: BTreeSet<FileId> = self.names.values().copied().collect();
        named.extend(self.cache.iter().filter_map(|change| match change {
            Change::Name(_, file) => *file,
            _ => None,
        }));
        self.cache.iter().filter(move |change| match change {
            Change::Block(file, ..) | Change::Length(file, _) => named.contains(file),
            Change::Name(..) => true,
        })
    }

    /// Returns the number of unsynced changes that can affect the state after a crash.
    pub fn pending(&self) -> usize {
        self.visible().count()
    }

    /// Simulates a power failure. `kept` receives the index of each cached change and returns
    /// whether that change reached the disk.
    pub fn crash(&self, mut kept: impl FnMut(usize) -> bool) -> CrashState {
        let (mut contents, mut names) = (self.contents.clone(), self.names.clone());
        let mut blocked_dirs = BTreeSet::new();
        let changes = self.visible().enumerate();
        let changes: Vec<&Change> = changes
            .filter(|(number, change)| match change {
                Change::Name(path, _) => {
                    let dir = path.parent();
                    let persisted = kept(*number) && !blocked_dirs.contains(&dir);
                    if !persisted {
                        blocked_dirs.insert(dir);
                    }
                    persisted
                }
                Change::Block(..) | Change::Length(..) => kept(*number),
            })
            .map(|(_, change)| change)
            .collect();
        persist(&mut contents, &mut names, changes.into_iter());
        let files = names
            .into_iter()
            .map(|(path, file)| (path, contents.get(&file).cloned().unwrap_or_default()))
            .collect();
        CrashState { files, acked: self.acked }
    }
}

/// Applies changes to the durable state.
fn persist<'a>(
    contents: &mut HashMap<FileId, Vec<u8>>,
    names: &mut BTreeMap<PathBuf, FileId>,
    changes: impl Iterator<Item = &'a Change>,
) {
    // Apply length changes before block writes. Data beyond a file's final length is then
    // discarded, regardless of the order in which it was written.
    let changes: Vec<&Change> = changes.collect();
    for change in &changes {
        match change {
            Change::Length(file, length) => contents.entry(*file).or_default().resize(*length, 0),
            Change::Name(path, Some(file)) => {
                names.insert(path.clone(), *file);
            }
            Change::Name(path, None) => {
                names.remove(path);
            }
            Change::Block(..) => {}
        }
    }
    for change in changes {
        if let Change::Block(file, at, bytes) = change
            && let Some(target) = contents.entry(*file).or_default().get_mut(*at..)
        {
            let part = bytes.len().min(target.len());
            target[..part].copy_from_slice(&bytes[..part]);
        }
    }
}

impl CrashState {
    /// Returns the number of operations that had been acknowledged at the time of the crash.
    pub fn acked(&self) -> usize {
        self.acked
    }

    /// Returns a hash of the state, for deduplication.
    pub fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&self.files, self.acked).hash(&mut hasher);
        hasher.finish()
    }

    /// Simulates disk corruption by flipping one bit in one of the log's files, with a bias toward
    /// the end of the data. Returns a description of the location.
    pub fn damage(&mut self, rng: &mut StdRng) -> String {
        let files = self.files.iter_mut().filter(|(path, bytes)| {
            let path = path.to_string_lossy();
            path.starts_with("log") && bytes.iter().any(|byte| *byte != 0)
        });
        let mut files: Vec<_> = files.collect();
        let chosen = rng.random_range(0..files.len());
        let (path, bytes) = &mut files[chosen];
        let written = bytes.iter().enumerate().filter(|(_, byte)| **byte != 0);
        let mut written: Vec<usize> = written.map(|(at, _)| at).collect();
        if rng.random() {
            written.drain(..written.len().saturating_sub(600));
        }
        let at = written[rng.random_range(0..written.len())];
        bytes[at] ^= 1 << rng.random_range(0..8);
        format!("{} at {at}", path.display())
    }

    /// Clears the backup of the newest records from the high-water mark file. Only the headers
    /// remain, which is all that an older version of Refrain reads.
    pub fn clear_tail_copy(&mut self) {
        if let Some(mark) = self.files.get_mut(Path::new("log.mark")) {
            // Older versions reject a log that uses the ring, which has format 2.
            let slots = mark.chunks_mut(4096);
            for slot in slots.filter(|slot| !slot.starts_with(b"RFMK\0\x02")) {
                slot[52..].fill(0);
            }
        }
    }

    /// Writes the files to `root` as a data directory.
    pub fn write_to(&self, root: &Path) {
        fs::create_dir_all(root.join("log/blobs")).unwrap();
        for (path, bytes) in &self.files {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
    }
}
