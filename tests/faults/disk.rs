//! Disk fault injection: full disks, a single failed fsync, and slow fsyncs.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A resizable tmpfs that is unmounted on drop.
pub struct Disk {
    path: PathBuf,
}

/// Size of a healthy disk. Large enough for a node's snapshots plus the free space that the node
/// reserves.
const DEFAULT_SIZE: u64 = 1 << 30;

impl Disk {
    /// Creates the directory `path` and mounts a tmpfs on it.
    ///
    /// # Errors
    /// Fails if the tmpfs cannot be mounted. Mounting requires root on Linux.
    pub fn mount(path: &Path) -> Result<Self, String> {
        std::fs::create_dir_all(path).map_err(|error| error.to_string())?;
        mount(&["-t", "tmpfs", "-o", &format!("size={DEFAULT_SIZE}"), "none"], path)?;
        Ok(Self { path: path.to_owned() })
    }

    /// Resizes the disk so that only `bytes` are free.
    pub fn set_free_space(&self, bytes: u64) {
        let used = || {
            let disk = rustix::fs::statvfs(&self.path).unwrap();
            (disk.f_blocks - disk.f_bfree) * disk.f_frsize
        };
        // The resize fails if the node writes past the new size in the meantime. In that case,
        // measure the used space again and retry.
        for _ in 0..100 {
            if self.resize(used() + bytes).is_ok() {
                return;
            }
        }
        panic!("failed to shrink {}", self.path.display());
    }

    /// Restores the original size.
    pub fn restore_size(&self) {
        self.resize(DEFAULT_SIZE).unwrap();
    }

    fn resize(&self, bytes: u64) -> Result<(), String> {
        mount(&["-o", &format!("remount,size={bytes}")], &self.path)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // Unmounting a tmpfs discards its contents, so keep a copy for debugging.
            let copy = self.path.with_extension("kept");
            let _ = Command::new("cp").args(["-a", "-T"]).args([&self.path, &copy]).status();
        }
        // Unmount lazily, because an exiting node may still have files open.
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

fn mount(args: &[&str], path: &Path) -> Result<(), String> {
    let mount = Command::new("mount").args(args).arg(path).stdin(Stdio::null()).output();
    let output = mount.map_err(|error| format!("mount: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
}

/// An `LD_PRELOAD` library that injects fsync failures and delays.
pub struct Shim {
    library: PathBuf,
}

impl Shim {
    /// Compiles the library into `dir`.
    ///
    /// # Errors
    /// Fails if the C compiler cannot be run.
    pub fn compile(dir: &Path) -> Result<Self, String> {
        let library = dir.join("fail_sync.so");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/faults/fail_sync.c");
        let output = Command::new("cc")
            .args(["-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-o"])
            .arg(&library)
            .arg(source)
            .arg("-ldl")
            .output()
            .map_err(|error| format!("cc: {error}"))?;
        if output.status.success() {
            return Ok(Self { library });
        }
        // A compile error is a bug in the shim, so fail the test instead of skipping it.
        panic!("{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Returns the environment variables that load the shim.
    ///
    /// Two files control the shim. Creating `trigger` makes the next fsync fail. While `slow`
    /// exists, every fsync is delayed.
    pub fn environment(&self, trigger: &Path, slow: &Path) -> Vec<(String, String)> {
        let text = |path: &Path| path.display().to_string();
        vec![
            ("LD_PRELOAD".to_owned(), text(&self.library)),
            ("FAIL_SYNC".to_owned(), text(trigger)),
            ("SLOW_SYNC".to_owned(), text(slow)),
        ]
    }
}
