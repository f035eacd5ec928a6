//! Tests specific to the on-disk data directory.

use std::{fs, io::Write, os::unix::fs::PermissionsExt, path::Path};

use super::{DataDir, DataDirError, LOCK, TEMP_DIR};
use crate::files::Files;

#[test]
fn second_open_reports_lock_holder() {
    let root = tempfile::tempdir().unwrap();
    let first = DataDir::open(root.path()).unwrap();
    let error = DataDir::open(root.path()).unwrap_err();
    let DataDirError::InUse { dir, pid } = &error else {
        panic!("{error}");
    };
    assert_eq!(dir, root.path());
    assert_eq!(*pid, Some(std::process::id()));
    let text = error.to_string();
    assert!(text.contains(&*root.path().to_string_lossy()), "{text}");
    assert!(text.contains(&std::process::id().to_string()), "{text}");

    drop(first);
    // Stale contents of the lock file are ignored and fully replaced, even if they are longer than
    // the new PID.
    fs::write(root.path().join(LOCK), "4294967295 and more\n").unwrap();
    let _second = DataDir::open(root.path()).unwrap();
    let content = fs::read_to_string(root.path().join(LOCK)).unwrap();
    assert_eq!(content, format!("{}\n", std::process::id()));
}

#[test]
fn directory_is_created_with_owner_only_permissions() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("x/y/data");
    let dir = DataDir::open(&path).unwrap();
    assert_eq!(dir.path(), path);
    let mode = fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
}

#[test]
fn unusable_path_is_named_in_error() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("file");
    fs::write(&path, "x").unwrap();
    let error = DataDir::open(&path).unwrap_err();
    assert!(matches!(error, DataDirError::Io { .. }));
    assert!(error.to_string().contains(&*path.to_string_lossy()), "{error}");
}

#[test]
fn open_removes_leftover_temp_files() {
    let root = tempfile::tempdir().unwrap();
    let temp_dir = root.path().join(TEMP_DIR);
    {
        let dir = DataDir::open(root.path()).unwrap();
        let mut writer = dir.create(Path::new("snapshots/1")).unwrap();
        writer.write_all(b"half").unwrap();
        assert_eq!(fs::read_dir(&temp_dir).unwrap().count(), 1);
        // Simulate a killed process, which runs no destructors.
        std::mem::forget(writer);
        drop(dir);
    }
    let dir = DataDir::open(root.path()).unwrap();
    assert_eq!(fs::read_dir(&temp_dir).unwrap().count(), 0);
    assert_eq!(dir.list(Path::new("snapshots")).unwrap(), [""; 0]);
}

#[test]
fn writes_leave_no_temp_files_behind() {
    let root = tempfile::tempdir().unwrap();
    let dir = DataDir::open(root.path()).unwrap();
    dir.write(Path::new("a/b"), b"x").unwrap();
    dir.write_durably(Path::new("a/c"), b"x").unwrap();
    let mut writer = dir.create(Path::new("a/d")).unwrap();
    // Write enough data to trigger an intermediate sync.
    let piece = vec![7; 1 << 20];
    for _ in 0..9 {
        writer.write_all(&piece).unwrap();
    }
    writer.finish().unwrap();
    assert_eq!(dir.size(Path::new("a/d")).unwrap(), Some(9 << 20));
    // This write fails because `a/b` is a file, not a directory.
    let error = dir.write(Path::new("a/b/c"), b"x").unwrap_err();
    assert!(error.to_string().contains("a/b/c"), "{error}");
    assert_eq!(fs::read_dir(root.path().join(TEMP_DIR)).unwrap().count(), 0);
}

#[test]
fn replaced_secret_is_overwritten_with_zeros() {
    let root = tempfile::tempdir().unwrap();
    let dir = DataDir::open(root.path()).unwrap();
    let path = Path::new("secrets");
    dir.write_secret(path, b"the old one").unwrap();
    // Create a hard link so that the test can inspect the old file after it has been replaced.
    let other = root.path().join("other");
    fs::hard_link(root.path().join(path), &other).unwrap();
    dir.write_secret(path, b"new").unwrap();
    assert_eq!(fs::read(root.path().join(path)).unwrap(), b"new");
    assert_eq!(fs::read(&other).unwrap(), [0; 11]);
}
