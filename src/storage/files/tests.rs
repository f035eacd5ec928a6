//! Conformance tests for all implementations of [`Files`].

use std::{
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use super::Files;
use crate::{data_dir::DataDir, memory::MemoryFiles};

fn for_each_backend(check: impl Fn(&dyn Files)) {
    check(&MemoryFiles::new());
    let dir = tempfile::tempdir().unwrap();
    check(&DataDir::open(dir.path()).unwrap());
}

fn read(files: &dyn Files, path: &str) -> Option<Vec<u8>> {
    files.read(Path::new(path)).unwrap()
}

#[test]
fn write_replaces_file_contents() {
    for_each_backend(|files| {
        let deep = Path::new("a/b/c/file");
        assert_eq!(read(files, "a/b/c/file"), None);
        assert_eq!(files.size(deep).unwrap(), None);
        assert!(files.open(deep).unwrap().is_none());
        files.write(deep, b"first").unwrap();
        assert_eq!(read(files, "a/b/c/file").unwrap(), b"first");
        files.write_durably(deep, b"second one").unwrap();
        assert_eq!(read(files, "a/b/c/file").unwrap(), b"second one");
        assert_eq!(files.size(deep).unwrap(), Some(10));
        files.write(Path::new("a/b/other"), b"").unwrap();
        let paths = [deep.to_owned(), PathBuf::from("a/b/other")];
        files.sync(&paths).unwrap();
        assert_eq!(read(files, "a/b/other").unwrap(), b"");
        files.write_durably(Path::new("top"), b"x").unwrap();
        assert_eq!(read(files, "top").unwrap(), b"x");
    });
}

#[test]
fn append_extends_existing_file() {
    for_each_backend(|files| {
        let path = Path::new("file");
        let error = files.append_durably(path, b"x").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
        files.write_durably(path, b"one").unwrap();
        files.append_durably(path, b" two").unwrap();
        files.append_durably(path, b" three").unwrap();
        assert_eq!(read(files, "file").unwrap(), b"one two three");
    });
}

#[test]
fn list_returns_sorted_files_without_subdirectories() {
    for_each_backend(|files| {
        assert_eq!(files.list(Path::new("a")).unwrap(), [""; 0]);
        for name in ["a/2", "a/10", "a/1", "a/b/3"] {
            files.write(Path::new(name), b"x").unwrap();
        }
        assert_eq!(files.list(Path::new("a")).unwrap(), ["1", "10", "2"]);
        files.remove(Path::new("a/10")).unwrap();
        files.remove(Path::new("a/10")).unwrap();
        assert_eq!(files.list(Path::new("a")).unwrap(), ["1", "2"]);
    });
}

#[test]
fn streamed_file_appears_only_after_finish() {
    for_each_backend(|files| {
        let path = Path::new("a/pieces");
        let mut writer = files.create(path).unwrap();
        writer.write_all(b"one ").unwrap();
        writer.write_all(b"two").unwrap();
        let mut contents = String::new();
        writer.read_back().unwrap().read_to_string(&mut contents).unwrap();
        assert_eq!(contents, "one two");
        assert_eq!(read(files, "a/pieces"), None);
        writer.finish().unwrap();
        assert_eq!(read(files, "a/pieces").unwrap(), b"one two");

        let mut abandoned = files.create(path).unwrap();
        abandoned.write_all(b"other").unwrap();
        drop(abandoned);
        assert_eq!(read(files, "a/pieces").unwrap(), b"one two");
        assert_eq!(files.list(Path::new("a")).unwrap(), ["pieces"]);
    });
}

#[test]
fn open_reader_survives_replacement_and_removal() {
    for_each_backend(|files| {
        let path = Path::new("file");
        files.write(path, b"old").unwrap();
        let mut replaced = files.open(path).unwrap().unwrap();
        files.write(path, b"new").unwrap();
        let mut removed = files.open(path).unwrap().unwrap();
        files.remove(path).unwrap();
        let mut bytes = String::new();
        replaced.read_to_string(&mut bytes).unwrap();
        removed.read_to_string(&mut bytes).unwrap();
        assert_eq!(bytes, "oldnew");
    });
}

#[test]
fn paths_outside_data_dir_are_rejected() {
    for_each_backend(|files| {
        for path in ["../x", "/etc/x", "a/../../x", "", "./x"] {
            let path = Path::new(path);
            let assert_rejected = |result: io::Result<()>| {
                let error = result.unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{}", path.display());
            };
            assert_rejected(files.write(path, b"x"));
            assert_rejected(files.write_durably(path, b"x"));
            assert_rejected(files.append_durably(path, b"x"));
            assert_rejected(files.read(path).map(drop));
            assert_rejected(files.create(path).map(drop));
            assert_rejected(files.open(path).map(drop));
            assert_rejected(files.size(path).map(drop));
            assert_rejected(files.remove(path));
            assert_rejected(files.sync(&[path.to_owned()]));
        }
    });
}

#[test]
fn sync_of_missing_file_reports_path() {
    for_each_backend(|files| {
        let error = files.sync(&["a/gone".into()]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
        assert!(error.to_string().contains("a/gone"), "{error}");
        assert!(files.free_bytes().unwrap() > 0);
    });
}
