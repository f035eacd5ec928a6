//! Free space monitoring. Decides when to reject writes, and manages the ballast file. The ballast
//! file reserves space that can be freed so that a node can start on a full disk.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use refrain_base::ignore_poison;
use rustix::fs::{FallocateFlags, fallocate};
use tokio::time::Instant;

use super::data_dir::if_present;
use super::files::Files;

/// New writes are rejected when fewer than this many bytes are free.
pub const REJECT_BELOW: u64 = 64 << 20;
/// Writes resume once at least this many bytes are free. The gap above `REJECT_BELOW` prevents
/// flapping.
pub const ACCEPT_FROM: u64 = 96 << 20;
/// Size of the ballast file, which reserves disk space for startup. It must cover opening the Raft
/// log, which can allocate up to two more sled segments of 8 MiB each.
pub const BALLAST_BYTES: u64 = 32 << 20;
/// The ballast file is deleted at startup if fewer than this many bytes are free.
pub const RELEASE_BELOW: u64 = 32 << 20;
/// Minimum interval between free space queries. The result is cached until the next query.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const BALLAST_FILE: &str = "ballast";

/// A monitor of the free space on the disk that contains the data directory.
pub struct DiskSpace {
    files: Arc<dyn Files>,
    ballast: Option<PathBuf>,
    last_poll: Mutex<LastPoll>,
}

#[derive(Clone, Copy)]
struct LastPoll {
    at: Option<Instant>,
    enough: bool,
}

impl DiskSpace {
    /// Creates a monitor for the disk behind `files`. If `dir` is given, the ballast file is
    /// managed in that directory.
    pub fn new(files: Arc<dyn Files>, dir: Option<&Path>) -> Self {
        Self {
            files,
            ballast: dir.map(|dir| dir.join(BALLAST_FILE)),
            last_poll: Mutex::new(LastPoll { at: None, enough: true }),
        }
    }

    /// Deletes or creates the ballast file. Call this at startup, before opening the log.
    ///
    /// If the disk is nearly full, the file is deleted to free space. Otherwise, a missing or
    /// incomplete file is recreated, provided that there is enough room for it.
    pub fn prepare(&self) -> io::Result<()> {
        let Some(ballast) = &self.ballast else {
            return Ok(());
        };
        let free = self.files.free_bytes()?;
        if free < RELEASE_BELOW {
            return if_present(fs::remove_file(ballast)).map(|_| ());
        }
        let length = if_present(fs::metadata(ballast))?.map_or(0, |metadata| metadata.len());
        if length == BALLAST_BYTES || free < ACCEPT_FROM + BALLAST_BYTES {
            return Ok(());
        }
        let reserved = reserve(&File::create(ballast)?);
        if reserved.is_err() {
            // Remove the partially allocated file, which would take up space without providing the
            // full reserve.
            fs::remove_file(ballast)?;
        }
        reserved
    }

    /// Returns whether there is enough free space for new writes. The disk is queried at most twice
    /// per second.
    pub fn enough_space(&self) -> bool {
        let mut last_poll = ignore_poison(self.last_poll.lock());
        if last_poll.at.is_none_or(|at| at.elapsed() >= POLL_INTERVAL) {
            last_poll.enough =
                self.has_free(if last_poll.enough { REJECT_BELOW } else { ACCEPT_FROM });
            last_poll.at = Some(Instant::now());
        }
        last_poll.enough
    }

    /// Returns whether a file of `bytes` bytes would leave enough free space to keep accepting
    /// writes.
    pub fn fits(&self, bytes: u64) -> bool {
        self.has_free(bytes.saturating_add(ACCEPT_FROM))
    }

    /// Returns whether there is enough free space to continue writing a file. The last
    /// `REJECT_BELOW` bytes of free space are reserved for log writes and for startup.
    pub fn may_grow(&self) -> bool {
        self.has_free(REJECT_BELOW)
    }

    /// Returns whether at least `bytes` bytes are free. A failed query is treated as a full disk.
    fn has_free(&self, bytes: u64) -> bool {
        self.files.free_bytes().is_ok_and(|free| free >= bytes)
    }
}

/// Allocates disk blocks for the ballast file. A sparse file would not reserve any space.
fn reserve(file: &File) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), 0, BALLAST_BYTES) {
        Err(rustix::io::Errno::OPNOTSUPP) => {
            io::copy(&mut io::Read::take(io::repeat(0x5a), BALLAST_BYTES), &mut &*file)?;
            file.sync_all()
        }
        reserved => Ok(reserved?),
    }
}

/// Returns whether `error` indicates a full disk or an exceeded quota, in which case the operation
/// can be retried later.
pub fn is_disk_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::files::FileWriter;

    /// A `Files` stub that only reports free space.
    struct FakeDisk(AtomicU64);

    impl FakeDisk {
        fn set(&self, free: u64) {
            self.0.store(free, Ordering::SeqCst);
        }
    }

    impl Files for FakeDisk {
        fn free_bytes(&self) -> io::Result<u64> {
            match self.0.load(Ordering::SeqCst) {
                u64::MAX => Err(io::Error::other("failed to query free space")),
                free => Ok(free),
            }
        }
        fn read(&self, _: &Path) -> io::Result<Option<Vec<u8>>> {
            unreachable!()
        }
        fn write(&self, _: &Path, _: &[u8]) -> io::Result<()> {
            unreachable!()
        }
        fn write_durably(&self, _: &Path, _: &[u8]) -> io::Result<()> {
            unreachable!()
        }
        fn append_durably(&self, _: &Path, _: &[u8]) -> io::Result<()> {
            unreachable!()
        }
        fn sync(&self, _: &[PathBuf]) -> io::Result<()> {
            unreachable!()
        }
        fn create(&self, _: &Path) -> io::Result<Box<dyn FileWriter>> {
            unreachable!()
        }
        fn open(&self, _: &Path) -> io::Result<Option<Box<dyn Read + Send>>> {
            unreachable!()
        }
        fn size(&self, _: &Path) -> io::Result<Option<u64>> {
            unreachable!()
        }
        fn list(&self, _: &Path) -> io::Result<Vec<String>> {
            unreachable!()
        }
        fn remove(&self, _: &Path) -> io::Result<()> {
            unreachable!()
        }
    }

    fn space(free: u64, dir: Option<&Path>) -> (Arc<FakeDisk>, DiskSpace) {
        let disk = Arc::new(FakeDisk(AtomicU64::new(free)));
        let space = DiskSpace::new(disk.clone(), dir);
        (disk, space)
    }

    fn poll(space: &DiskSpace) -> bool {
        space.last_poll.lock().unwrap().at = None;
        space.enough_space()
    }

    #[test]
    fn writes_stop_at_limit_and_resume_with_margin() {
        let (disk, space) = space(REJECT_BELOW, None);
        assert!(poll(&space));
        disk.set(REJECT_BELOW - 1);
        assert!(!poll(&space));
        disk.set(ACCEPT_FROM - 1);
        assert!(!poll(&space), "writes must not resume just above the limit");
        disk.set(ACCEPT_FROM);
        assert!(poll(&space));
        disk.set(u64::MAX);
        assert!(!poll(&space), "a failed query must count as a full disk");
    }

    #[test]
    fn file_fits_only_if_space_remains_for_writes() {
        let (disk, space) = space(ACCEPT_FROM + 7, None);
        assert!(space.fits(7));
        assert!(!space.fits(8));
        assert!(!space.fits(u64::MAX));
        disk.set(REJECT_BELOW);
        assert!(space.may_grow());
        disk.set(REJECT_BELOW - 1);
        assert!(!space.may_grow());
        disk.set(u64::MAX);
        assert!(!space.fits(0) && !space.may_grow(), "a failed query must count as a full disk");
    }

    #[test]
    fn result_is_cached_between_polls() {
        let (disk, space) = space(REJECT_BELOW, None);
        assert!(poll(&space));
        disk.set(0);
        assert!(space.enough_space());
    }

    #[test]
    fn ballast_is_created_and_released_by_free_space() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(BALLAST_FILE);
        let (disk, space) = space(ACCEPT_FROM + BALLAST_BYTES - 1, Some(dir.path()));
        space.prepare().unwrap();
        assert!(!path.exists(), "the ballast must not be created if too little space would remain");
        disk.set(ACCEPT_FROM + BALLAST_BYTES);
        space.prepare().unwrap();
        assert_eq!(fs::metadata(&path).unwrap().len(), BALLAST_BYTES);
        #[cfg(target_os = "linux")]
        {
            use std::os::unix::fs::MetadataExt as _;
            let blocks = fs::metadata(&path).unwrap().blocks();
            assert!(blocks * 512 >= BALLAST_BYTES, "the ballast must not be a sparse file");
        }
        disk.set(RELEASE_BELOW);
        space.prepare().unwrap();
        assert!(path.exists());
        disk.set(RELEASE_BELOW - 1);
        space.prepare().unwrap();
        assert!(!path.exists());
        space.prepare().unwrap();
    }
}
