//! Shared fixtures for the journal tests: generated events, a naive Merkle tree, and journals on a
//! simulated disk.

mod backfill;
mod concurrency;
mod damage;
mod faults;
mod golden;
mod reading;
mod removal;
mod replay;
mod serve;
mod timing;
mod tree;

use std::sync::Arc;

use bytes::Bytes;
use refrain_base::Revision;
use refrain_proof::merkle::{Hash, empty_root, leaf_hash, node_hash};

use super::{Journal, JournalError, JournalFrontier};
use crate::memory::MemoryFiles;

/// Generates the event for a revision. Lengths vary, and some events are empty.
fn leaf(revision: Revision) -> Vec<u8> {
    let length = usize::try_from(revision * 7 % 61).unwrap();
    format!("event {revision}").into_bytes().into_iter().cycle().take(length).collect()
}

/// Generates the evidence for a revision. Few events have evidence, and every third bundle has
/// none.
fn evidence(revision: Revision) -> Option<Vec<u8>> {
    let has_any = revision % 97 == 5 && revision / 256 % 3 != 1;
    has_any.then(|| format!("evidence {revision}").into_bytes())
}

/// Computes the Merkle root exactly as defined in RFC 6962, section 2.1.
fn naive_root(hashes: &[Hash]) -> Hash {
    match hashes {
        [] => empty_root(),
        [one] => *one,
        more => {
            let mut split = 1;
            while split * 2 < more.len() {
                split *= 2;
            }
            node_hash(&naive_root(&more[..split]), &naive_root(&more[split..]))
        }
    }
}

fn naive_root_at(revision: Revision) -> Hash {
    let hashes: Vec<Hash> = (1..=revision).map(|revision| leaf_hash(&leaf(revision))).collect();
    naive_root(&hashes)
}

fn open(disk: &MemoryFiles, frontier: &JournalFrontier) -> Result<Journal, JournalError> {
    Journal::open(Arc::new(disk.clone()), frontier)
}

/// Appends events up to revision `to`, as a Raft log replay would.
fn try_fill(journal: &Journal, to: Revision) -> Result<(), JournalError> {
    for revision in journal.size() + 1..=to {
        let appended = journal.append(&leaf(revision), evidence(revision).as_deref())?;
        assert_eq!(appended, revision);
    }
    Ok(())
}

fn fill(journal: &Journal, to: Revision) {
    try_fill(journal, to).unwrap();
}

/// Creates a journal with `size` events on a new in-memory disk.
fn new_journal(size: Revision) -> (MemoryFiles, Journal) {
    let disk = MemoryFiles::new();
    let journal = open(&disk, &JournalFrontier::default()).unwrap();
    fill(&journal, size);
    (disk, journal)
}

/// Reads all events of a journal, page by page.
fn read_all(journal: &Journal) -> Vec<Bytes> {
    let mut events = Vec::new();
    loop {
        let next = events.len() as u64 + 1;
        let page = journal.read(next, u64::MAX, 10_000).unwrap();
        if page.is_empty() {
            return events;
        }
        for (revision, event) in page {
            assert_eq!(revision, events.len() as u64 + 1);
            events.push(event);
        }
    }
}

/// Asserts that a journal and its files match those of a reference journal that never crashed.
fn assert_matches_reference(journal: &Journal, disk: &MemoryFiles, size: Revision) {
    use crate::files::Files;

    let (reference_disk, reference) = new_journal(size);
    assert_eq!(journal.size(), size);
    assert_eq!(journal.frontier(), reference.frontier());
    assert_eq!(journal.earliest(), 1);
    assert_eq!(journal.missing_bundles(1), [0u64; 0]);
    assert_eq!(read_all(journal), read_all(&reference));
    for path in reference_disk.paths() {
        if path == std::path::Path::new(super::path::COMPLETION_FILE) {
            continue;
        }
        let (actual, expected) = (disk.read(&path).unwrap(), reference_disk.read(&path).unwrap());
        assert!(actual == expected, "{} differs", path.display());
    }
}
