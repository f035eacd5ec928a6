//! Corruption tests. Damage to any journal file must be either reported or repaired by replay.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::{
    JournalFrontier, assert_matches_reference, evidence, fill, leaf, new_journal, open, try_fill,
};
use crate::{
    files::Files,
    journal::{JournalError, MAX_LEAF, path, tree::WIDTH},
    memory::MemoryFiles,
    open_error::DamagedFile,
};

/// Returns corrupted variants of a file's contents. `None` represents a deleted file.
fn corruptions(bytes: &[u8]) -> Vec<Option<Vec<u8>>> {
    let mut damaged = vec![None, Some(Vec::new())];
    for at in [0, 1, bytes.len() / 3, bytes.len() / 2, bytes.len() - 1] {
        let mut flipped = bytes.to_vec();
        flipped[at] ^= 0x20;
        damaged.push(Some(flipped));
        damaged.push(Some(bytes[..at].to_vec()));
        let mut zeroed = bytes.to_vec();
        zeroed[at..].fill(0);
        damaged.push(Some(zeroed));
    }
    damaged.push(Some([bytes, b"\0\0"].concat()));
    damaged.retain(|damaged| damaged.as_deref() != Some(bytes));
    damaged
}

fn put(disk: &MemoryFiles, path: &Path, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => disk.write_durably(path, bytes).unwrap(),
        None => disk.remove(path).unwrap(),
    }
}

/// Creates an in-memory disk with a journal of `size` events. Returns the disk and the journal's
/// Merkle frontier at revision `frontier`, as a snapshot would store it.
fn prepared(frontier: u64, size: u64) -> (MemoryFiles, JournalFrontier) {
    let (disk, journal) = new_journal(frontier);
    let frontier = journal.sync().unwrap();
    fill(&journal, size);
    (disk, frontier)
}

/// Returns the paths of the files that the frontier covers.
fn files_below(disk: &MemoryFiles, frontier: &JournalFrontier) -> Vec<PathBuf> {
    let bundles = frontier.size() / WIDTH;
    let beyond: Vec<PathBuf> = (bundles..bundles + 10)
        .flat_map(|bundle| [path::entries(bundle), path::tile(0, bundle), path::evidence(bundle)])
        .collect();
    let mut paths = disk.paths();
    paths.retain(|path| !beyond.contains(path) && path != Path::new(path::CHECKSUM_FILE));
    paths
}

#[test]
fn damage_below_frontier_fails_open_and_names_file() {
    assert_damage_fails_open(true);
}

#[test]
fn damage_fails_open_without_checksum_file() {
    assert_damage_fails_open(false);
}

fn assert_damage_fails_open(has_checksums: bool) {
    let size = 3 * WIDTH + 100;
    let (disk, frontier) = prepared(size, size);
    if !has_checksums {
        disk.remove(Path::new(path::CHECKSUM_FILE)).unwrap();
    }
    let paths = files_below(&disk, &frontier);
    assert_eq!(
        paths.len(),
        3 * 2 + 2 + 1,
        "expected three bundles with their tiles, two evidence files and the completion file"
    );
    for path in paths {
        let original = disk.read(&path).unwrap().unwrap();
        for damaged in corruptions(&original) {
            put(&disk, &path, damaged.as_deref());
            let Err(error) = open(&disk, &frontier) else {
                panic!("damage to {} was not detected", path.display());
            };
            let JournalError::Damaged(DamagedFile { file, .. }) = &error else {
                panic!("{error}");
            };
            assert_eq!(file, &path);
            let text = error.to_string();
            assert!(
                text.contains(path.to_str().unwrap()) && text.contains("add the node back"),
                "{text}"
            );
        }
        put(&disk, &path, Some(&original));
    }
    assert_matches_reference(&open(&disk, &frontier).unwrap(), &disk, size);
}

#[test]
fn damaged_checksum_file_is_rebuilt() {
    let file = Path::new(path::CHECKSUM_FILE);
    let (disk, frontier) = prepared(2 * WIDTH, 2 * WIDTH);
    let original = disk.read(file).unwrap().unwrap();
    for damaged in corruptions(&original) {
        put(&disk, file, damaged.as_deref());
        open(&disk, &frontier).unwrap();
        assert_eq!(disk.read(file).unwrap().unwrap(), original);
    }
    disk.fail(move |_, path| (path == file).then_some(ErrorKind::Other));
    let journal = open(&disk, &frontier).unwrap();
    fill(&journal, 3 * WIDTH);
    journal.sync().unwrap();
}

#[test]
fn checksums_of_another_history_do_not_match() {
    let (_, frontier) = prepared(WIDTH, WIDTH);
    let (disk, other) = new_journal(0);
    for revision in 1..=WIDTH {
        other.append(b"other", evidence(revision).as_deref()).unwrap();
    }
    other.sync().unwrap();
    let error = open(&disk, &frontier).err().unwrap();
    assert!(
        matches!(&error, JournalError::Damaged(DamagedFile { file, .. }) if *file == path::entries(0)),
        "{error}"
    );
}

#[test]
fn damaged_upper_tile_fails_open() {
    let (disk, journal) = new_journal(256 * WIDTH);
    let frontier = journal.sync().unwrap();
    let tile = path::tile(1, 0);
    let original = disk.read(&tile).unwrap().unwrap();
    // Test only a sample of the corruptions, because the entire journal is read each time it is
    // opened.
    for damaged in corruptions(&original).into_iter().step_by(4) {
        put(&disk, &tile, damaged.as_deref());
        let error = open(&disk, &frontier).err().unwrap();
        assert!(
            matches!(&error, JournalError::Damaged(DamagedFile { file, .. }) if *file == tile),
            "{error}"
        );
    }
    put(&disk, &tile, Some(&original));
    open(&disk, &frontier).unwrap();
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn damage_beyond_frontier_is_repaired_by_replay() {
    let size = 3 * WIDTH + 100;
    let (pristine, frontier) = prepared(WIDTH + 3, size);
    let covered = files_below(&pristine, &frontier);
    let mut beyond = pristine.paths();
    beyond.retain(|path| !covered.contains(path) && path != Path::new(path::CHECKSUM_FILE));
    assert_eq!(
        beyond.len(),
        2 * 2 + 1,
        "expected two bundles with their tiles and one evidence file"
    );
    for path in beyond {
        let original = pristine.read(&path).unwrap().unwrap();
        for damaged in corruptions(&original) {
            let (disk, frontier) = prepared(WIDTH + 3, size);
            put(&disk, &path, damaged.as_deref());
            let journal = open(&disk, &frontier).unwrap();
            fill(&journal, size);
            assert_matches_reference(&journal, &disk, size);
            let frontier = journal.sync().unwrap();
            disk.crash();
            assert_matches_reference(&open(&disk, &frontier).unwrap(), &disk, size);
        }
    }
}

#[test]
fn diverging_bundle_stops_replay() {
    let size = 2 * WIDTH + 1;
    let other = |revision: u64| match revision {
        300 => b"another event".to_vec(),
        revision => leaf(revision),
    };
    let (disk, frontier) = prepared(WIDTH + 3, WIDTH + 3);
    let journal = open(&disk, &frontier).unwrap();
    for revision in journal.size() + 1..=size {
        journal.append(&other(revision), evidence(revision).as_deref()).unwrap();
    }
    drop(journal);

    let journal = open(&disk, &frontier).unwrap();
    let error = try_fill(&journal, size).unwrap_err();
    let JournalError::Diverged { file, .. } = &error else {
        panic!("{error}");
    };
    assert_eq!(*file, path::entries(1));
    assert_eq!(
        journal.size(),
        2 * WIDTH - 1,
        "the event that revealed the divergence must not be appended"
    );
    let stopped = journal.append(b"x", None).unwrap_err();
    assert!(matches!(stopped, JournalError::Stopped(_)), "{stopped}");
    let stopped = journal.sync().unwrap_err();
    assert!(matches!(stopped, JournalError::Stopped(_)), "{stopped}");
}

#[test]
fn diverging_evidence_stops_replay() {
    let (disk, journal) = new_journal(0);
    for revision in 1..=WIDTH {
        journal.append(&leaf(revision), Some(b"other evidence")).unwrap();
    }
    drop(journal);
    let journal = open(&disk, &JournalFrontier::default()).unwrap();
    let error = try_fill(&journal, WIDTH).unwrap_err();
    assert!(
        matches!(&error, JournalError::Diverged { file, .. } if *file == path::evidence(0)),
        "{error}"
    );
}

#[test]
fn damage_after_open_is_detected_on_read() {
    let (disk, frontier) = prepared(2 * WIDTH, 2 * WIDTH);
    let journal = open(&disk, &frontier).unwrap();
    for (path, breaks_reads) in [(path::entries(1), true), (path::tile(0, 1), false)] {
        let original = disk.read(&path).unwrap().unwrap();
        let mut flipped = original.clone();
        flipped[100] ^= 1;
        put(&disk, &path, Some(&flipped));
        let assert_damaged = |error: JournalError| {
            assert!(
                matches!(&error, JournalError::Damaged(DamagedFile { file, .. }) if *file == path)
            );
        };
        if breaks_reads {
            assert_damaged(journal.read(300, 300, MAX_LEAF).unwrap_err());
            assert_damaged(journal.bundle(1).unwrap_err());
        } else {
            assert_damaged(journal.root_at(300).unwrap_err());
        }
        put(&disk, &path, Some(&original));
    }
    assert_matches_reference(&journal, &disk, 2 * WIDTH);
}

#[test]
fn damage_found_by_any_read_is_remembered() {
    type Read = fn(&crate::journal::Journal) -> bool;
    let reads: [(_, Read); 4] = [
        (path::entries(1), |journal| journal.read(300, 300, 0).is_ok()),
        (path::entries(1), |journal| journal.entries(300).is_ok()),
        (path::entries(1), |journal| journal.bundle(1).is_ok()),
        (path::tile(0, 1), |journal| journal.prove(300, 400).is_ok()),
    ];
    for (path, read) in reads {
        let (disk, frontier) = prepared(2 * WIDTH, 2 * WIDTH);
        let journal = open(&disk, &frontier).unwrap();
        assert!(read(&journal) && journal.damaged_files().is_empty());
        put(&disk, &path, Some(b"damaged"));
        put(&disk, &path::entries(0), None);
        for _ in 0..2 {
            assert!(!read(&journal) && journal.bundle(0).is_err());
        }
        assert_eq!(journal.damaged_files(), [path, path::entries(0)]);
    }
}

#[test]
fn lost_bundle_is_damage_and_not_refetched() {
    let (disk, frontier) = prepared(2 * WIDTH, 2 * WIDTH);
    for path in [path::entries(0), path::tile(0, 0), path::evidence(0)] {
        disk.remove(&path).unwrap();
    }
    assert!(matches!(open(&disk, &frontier), Err(JournalError::Damaged(_))));
    // Delete the completion file too. The lost bundle must still not be mistaken for a bundle that
    // was never fetched.
    disk.remove(Path::new(path::COMPLETION_FILE)).unwrap();
    let error = open(&disk, &frontier).err().unwrap();
    assert!(
        matches!(
            &error,
            JournalError::Damaged(DamagedFile { file, .. })
                if file == Path::new(path::COMPLETION_FILE)
        ),
        "{error}"
    );
}
