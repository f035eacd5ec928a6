//! Tests of disk failures. The journal must stop, and previously synced data must survive.

use std::io::ErrorKind;

use super::{assert_matches_reference, fill, new_journal, open, try_fill};
use crate::{
    journal::{JournalError, JournalFrontier, path, tree::WIDTH},
    memory::Operation,
};

#[test]
fn failed_write_stops_journal_until_reopened() {
    for part in ["entries", "tile/0", "evidence"] {
        let (disk, journal) = new_journal(WIDTH + 200);
        let frontier = journal.sync().unwrap();
        disk.fail(move |operation, path| {
            let hit = operation == Operation::Write && path.to_string_lossy().contains(part);
            hit.then_some(ErrorKind::StorageFull)
        });
        let error = try_fill(&journal, 3 * WIDTH).unwrap_err();
        assert!(matches!(error, JournalError::Io(_)), "{error}");
        disk.heal();
        let error = journal.append(b"x", None).unwrap_err();
        assert!(matches!(error, JournalError::Stopped(_)), "{error}");
        assert!(journal.sync().is_err());
        assert!(!journal.read(1, 10, 1000).unwrap().is_empty(), "reads must still succeed");

        disk.crash();
        let journal = open(&disk, &frontier).unwrap();
        fill(&journal, 3 * WIDTH);
        assert_matches_reference(&journal, &disk, 3 * WIDTH);
    }
}

#[test]
fn failed_sync_is_never_retried() {
    for part in ["entries", path::COMPLETION_FILE] {
        let (disk, journal) = new_journal(2 * WIDTH);
        disk.fail(move |operation, path| {
            let hit = operation == Operation::Sync && path.to_string_lossy().contains(part);
            hit.then_some(ErrorKind::Other)
        });
        assert!(matches!(journal.sync(), Err(JournalError::Io(_))));
        disk.heal();
        assert!(matches!(journal.sync(), Err(JournalError::Stopped(_))));
        assert!(matches!(journal.append(b"x", None), Err(JournalError::Stopped(_))));

        disk.crash();
        let journal = open(&disk, &JournalFrontier::default()).unwrap();
        fill(&journal, 2 * WIDTH);
        assert_matches_reference(&journal, &disk, 2 * WIDTH);
    }
}

#[test]
fn unreadable_disk_is_not_treated_as_empty() {
    let (disk, journal) = new_journal(WIDTH);
    let frontier = journal.sync().unwrap();
    disk.fail(|operation, _| (operation == Operation::Read).then_some(ErrorKind::Other));
    assert!(matches!(open(&disk, &frontier), Err(JournalError::Io(_))));
    assert!(matches!(open(&disk, &JournalFrontier::default()), Err(JournalError::Io(_))));
    disk.heal();
    open(&disk, &frontier).unwrap();
}

#[test]
fn io_error_conversion_preserves_message_and_kind() {
    let (_, journal) = new_journal(0);
    let rejected = journal.append(&vec![0; 70_000], None).unwrap_err();
    let text = rejected.to_string();
    let error = std::io::Error::from(rejected);
    assert_eq!((error.kind(), error.to_string()), (ErrorKind::InvalidInput, text));
    let damaged = JournalError::damaged("journal/x", "the file is missing");
    assert_eq!(std::io::Error::from(damaged).kind(), ErrorKind::InvalidData);
}
