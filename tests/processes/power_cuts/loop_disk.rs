//! A loop-mounted filesystem that can simulate power loss.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use tempfile::TempDir;

/// Source of a helper that issues the filesystem shutdown `ioctl`. It is written in C because this
/// crate has no unsafe code.
const SHUTDOWN: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/processes/power_cuts/shutdown.c");

/// Size of the sparse disk image. The image must hold the node's ballast file (reserved disk space)
/// and still have enough free space for the node to accept writes.
const IMAGE_BYTES: u64 = 512 << 20;

/// The filesystem shutdown mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// Flushes the ext4 journal but not the file data. Changes to a file's name and length may
    /// therefore survive even if the corresponding writes are lost.
    WithJournal = 1,
    /// Flushes nothing.
    Immediate = 2,
}

/// An ext4 filesystem backed by an image file.
pub struct LoopDisk {
    image: PathBuf,
    mountpoint: PathBuf,
    shutdown: PathBuf,
    mounted: bool,
    /// Contains the image and the mount point. Declared last so that it is dropped last.
    dir: TempDir,
}

impl LoopDisk {
    /// Creates and mounts the filesystem. Fails with an explanation if the host does not support
    /// this.
    pub fn create() -> Result<Self, String> {
        if !rustix::process::geteuid().is_root() {
            return Err("mounting a loop device needs root".to_owned());
        }
        let dir = tempfile::tempdir().map_err(|error| error.to_string())?;
        let path = |name: &str| dir.path().join(name);
        let mut disk = Self {
            image: path("image"),
            mountpoint: path("node"),
            shutdown: path("shutdown"),
            mounted: false,
            dir,
        };
        run(Command::new("cc").args([SHUTDOWN, "-o"]).arg(&disk.shutdown))?;
        std::fs::create_dir(&disk.mountpoint).map_err(|error| error.to_string())?;
        disk.format()?;
        Ok(disk)
    }

    /// Replaces the filesystem with an empty one and mounts it.
    pub fn format(&mut self) -> Result<(), String> {
        self.unmount()?;
        let image = std::fs::File::create(&self.image).and_then(|file| file.set_len(IMAGE_BYTES));
        image.map_err(|error| error.to_string())?;
        run(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&self.image))?;
        self.mount()
    }

    /// Mounts the filesystem, which triggers ext4 journal recovery.
    pub fn mount(&mut self) -> Result<(), String> {
        run(Command::new("mount")
            .args(["-t", "ext4", "-o", "loop"])
            .args([&self.image, &self.mountpoint]))?;
        self.mounted = true;
        Ok(())
    }

    /// Unmounts the filesystem. All of its files must be closed.
    pub fn unmount(&mut self) -> Result<(), String> {
        if self.mounted {
            run(Command::new("umount").arg(&self.mountpoint))?;
            self.mounted = false;
        }
        Ok(())
    }

    /// Simulates power loss, discarding all data that was not fsynced.
    pub fn cut(&self, cut: Cut) -> Result<(), String> {
        run(Command::new(&self.shutdown).arg(&self.mountpoint).arg((cut as u32).to_string()))
    }

    pub fn mountpoint(&self) -> &Path {
        &self.mountpoint
    }

    /// Returns a directory outside the loop filesystem.
    pub fn scratch_dir(&self) -> &Path {
        self.dir.path()
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        if self.mounted {
            // Unmount lazily, because a process from a failed test may still be exiting.
            let _ = run(Command::new("umount").arg("-l").arg(&self.mountpoint));
        }
    }
}

/// Runs a command. If it fails, the error contains its stderr.
fn run(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("{name}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = String::from_utf8_lossy(&output.stderr);
    Err(format!("{name}: {}: {}", output.status, printed.trim()))
}
