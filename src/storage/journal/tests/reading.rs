//! Tests of paging and bounds when reading events from memory and from disk.

use bytes::Bytes;

use super::{leaf, new_journal, open};
use crate::files::Files as _;
use crate::journal::{Journal, JournalError, MAX_LEAF, tree::WIDTH};

fn revisions(journal: &Journal, from: u64, to: u64, max_bytes: usize) -> Vec<u64> {
    let page = journal.read(from, to, max_bytes).unwrap();
    for (revision, event) in &page {
        assert_eq!(*event, leaf(*revision), "event {revision}");
    }
    page.into_iter().map(|(revision, _)| revision).collect()
}

#[test]
fn ranges_are_readable_from_memory_and_disk() {
    let size = 3 * WIDTH + 10;
    let (disk, journal) = new_journal(size);
    let reopened = open(&disk, &journal.sync().unwrap()).unwrap();
    for journal in [&journal, &reopened] {
        for (from, to) in [(1, 1), (1, 255), (1, 256), (255, 258), (256, 256), (257, size)] {
            let all: Vec<u64> = (from..=to).collect();
            assert_eq!(revisions(journal, from, to, usize::MAX), all);
        }
        assert_eq!(revisions(journal, 0, 2, usize::MAX), [1, 2]);
        assert_eq!(revisions(journal, size - 1, u64::MAX, usize::MAX), [size - 1, size]);
        assert_eq!(revisions(journal, size + 1, u64::MAX, usize::MAX), Vec::<u64>::new());
        assert_eq!(revisions(journal, u64::MAX, u64::MAX, usize::MAX), Vec::<u64>::new());
        assert_eq!(revisions(journal, 5, 4, usize::MAX), Vec::<u64>::new());
    }
}

#[test]
fn page_is_bounded_and_never_empty() {
    let (_, journal) = new_journal(600);
    assert_eq!(revisions(&journal, 1, 600, 0), [1]);
    for max_bytes in [1, 50, 100, 3000] {
        let page = revisions(&journal, 200, 600, max_bytes);
        let bytes: usize = page.iter().map(|revision| leaf(*revision).len() + 2).sum();
        assert!(bytes <= max_bytes || page.len() == 1, "{bytes} bytes");
        let next = leaf(page.last().unwrap() + 1).len() + 2;
        assert!(bytes + next > max_bytes, "the next event would have fit in the page");
    }
}

#[test]
fn leaf_size_limit_is_enforced() {
    let (disk, journal) = new_journal(0);
    let long = vec![7; MAX_LEAF];
    for revision in 1..=WIDTH {
        assert_eq!(journal.append(&long, None).unwrap(), revision);
    }
    let rejected = journal.append(&vec![7; MAX_LEAF + 1], None).unwrap_err();
    assert!(matches!(rejected, JournalError::Rejected(_)), "{rejected}");
    assert_eq!(
        journal.append(&[], None).unwrap(),
        WIDTH + 1,
        "appends must succeed after a rejected leaf"
    );
    let reopened = open(&disk, &journal.sync().unwrap()).unwrap();
    for journal in [journal, reopened] {
        let page = journal.read(WIDTH, WIDTH + 1, usize::MAX).unwrap();
        assert_eq!(page, [(WIDTH, Bytes::from(long.clone())), (WIDTH + 1, Bytes::new())]);
    }
}

#[test]
fn frontier_round_trips_at_any_size() {
    for size in [0, 1, 255, 256, 257, 700] {
        let (_, journal) = new_journal(size);
        let frontier = journal.frontier();
        assert_eq!((frontier.size(), frontier.root()), (size, journal.root()));
        let decoded = super::JournalFrontier::decode(&frontier.encode()).unwrap();
        assert_eq!(decoded, frontier);
    }
}

#[test]
fn damaged_frontier_is_rejected() {
    use crate::envelope::Envelope;

    let envelope = Envelope { kind: b"RFJE\0\0", format: 1 };

    let (_, journal) = new_journal(260);
    let frontier = journal.frontier();
    let encoded = frontier.encode();
    for at in 0..encoded.len() {
        let mut flipped = encoded.clone();
        flipped[at] ^= 4;
        assert!(super::JournalFrontier::decode(&flipped).is_err());
        assert!(super::JournalFrontier::decode(&encoded[..at]).is_err());
    }
    // Corrupt the contents and recompute the checksum. Decoding must still fail, because the hashes
    // and leaves no longer match the Merkle root.
    let contents = envelope.unwrap(&encoded).unwrap();
    for at in [0, 7, 8, 40, contents.len() - 1] {
        let mut forged = contents.to_vec();
        forged[at] ^= 1;
        let forged = envelope.wrap(&forged);
        assert!(super::JournalFrontier::decode(&forged).is_err(), "byte {at}");
    }
    let mut long = contents.to_vec();
    long.push(0);
    assert!(super::JournalFrontier::decode(&envelope.wrap(&long)).is_err());
}

#[test]
fn seek_verifies_one_event_and_reads_no_further() {
    let (disk, journal) = new_journal(600);
    let journal = open(&disk, &journal.sync().unwrap()).unwrap();
    let path = crate::journal::path::entries(0);
    assert_eq!(journal.seek(256).unwrap(), leaf(256));
    let mut bytes = disk.read(&path).unwrap().unwrap();
    bytes[2] ^= 1;
    disk.write(&path, &bytes[..1_000]).unwrap();
    journal.authorize_removal(&[3]);
    assert_eq!(journal.seek(2).unwrap(), leaf(2));
    for revision in [0, 1, 3, 256, 600, 900] {
        assert_eq!(journal.seek(revision), None, "{revision}");
    }
}
