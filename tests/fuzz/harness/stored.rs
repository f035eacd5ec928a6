//! Fuzzes snapshots, the journal and metadata files, as read from disk or received from peers.

use std::{
    convert::Infallible,
    path::Path,
    sync::{Arc, LazyLock},
};

use bytes::Bytes;
use refrain_domain::State;
use refrain_storage::{
    files::Files,
    identity::{self, IDENTITY_FILE, Identity, VOTE_FILE},
    journal::{Journal, JournalFrontier},
    memory::MemoryFiles,
    secrets::STAMPS,
    snapshot::{MAX_CHUNK, Section, Snapshots},
};

use super::input::{length_prefixed, split_selector};

/// Appends a valid CRC32C checksum, which the fuzzer would rarely find by itself.
fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    [bytes, &crc32c::crc32c(bytes).to_be_bytes()].concat()
}

/// Returns an in-memory file system that contains only the given file.
fn disk(name: &Path, bytes: &[u8]) -> MemoryFiles {
    let files = MemoryFiles::new();
    files.write(name, bytes).expect("room");
    files
}

/// Fuzzes snapshots received from a peer.
///
/// An accepted snapshot must be fully readable, and must be rejected if a bit is flipped.
pub fn snapshots(data: &[u8]) {
    let Some((kind, bytes)) = split_selector(data) else {
        return;
    };
    let file = match kind {
        0 => bytes.to_vec(),
        _ => snapshot_file(bytes),
    };
    let Some((journal, state)) = receive_snapshot(&file) else {
        return;
    };
    if let Ok(edge) = JournalFrontier::decode(&journal) {
        assert_eq!(edge.encode(), journal, "journal frontier does not round-trip");
    }
    let _ = State::from_chunks(state.into_iter().map(Ok::<_, Infallible>));
    let mut changed = file.clone();
    changed[kind % file.len()] ^= 1;
    assert!(receive_snapshot(&changed).is_none(), "corrupted snapshot was accepted");
}

/// Builds a snapshot file with valid checksums. Each record in `bytes` consists of a kind, a 16-bit
/// length and a body.
fn snapshot_file(mut bytes: &[u8]) -> Vec<u8> {
    let mut file = b"RFSN\0\0\0\x01".to_vec();
    let mut crc = crc32c::crc32c(&file);
    while let Some((&[kind, high, low], rest)) = bytes.split_first_chunk() {
        let length = usize::from(u16::from_be_bytes([high, low])).min(rest.len());
        let (body, rest) = rest.split_at(length);
        bytes = rest;
        let head = [&[kind][..], &u32::try_from(length).unwrap_or_default().to_be_bytes()].concat();
        crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, &head), body);
        file.extend_from_slice(&head);
        file.extend_from_slice(&crc.to_be_bytes());
        file.extend_from_slice(body);
    }
    file
}

/// Receives a snapshot and returns its journal frontier and state chunks, or `None` if it is
/// rejected.
fn receive_snapshot(file: &[u8]) -> Option<(Vec<u8>, Vec<Vec<u8>>)> {
    let snapshots = Snapshots::open(Arc::new(MemoryFiles::new()))
        .expect("failed to open an empty snapshot store");
    let mut receiver = snapshots.receive(1).expect("room");
    for piece in file.chunks(1024) {
        receiver.push(piece).ok()?;
    }
    receiver.finish().ok()?.publish().expect("room");
    let mut reader = snapshots.read(1).expect("failed to open an accepted snapshot");
    let (mut journal, mut state) = (Vec::new(), Vec::new());
    while let Some((section, chunk)) =
        reader.next_chunk().expect("failed to read an accepted snapshot")
    {
        assert!(chunk.len() <= MAX_CHUNK);
        match section {
            Section::Journal => journal.extend_from_slice(&chunk),
            Section::State => state.push(chunk.to_vec()),
        }
    }
    Some((journal, state))
}

/// A peer's journal, with three full entry bundles (batches of events), one partial bundle and some
/// consent evidence.
static PEER: LazyLock<Journal> = LazyLock::new(|| {
    let journal = Journal::open(Arc::new(MemoryFiles::new()), &JournalFrontier::default());
    let journal = journal.expect("failed to open an empty journal");
    for number in 0_u16..800 {
        let evidence = (number % 100 == 0).then_some(&b"sealed"[..]);
        let appended = journal.append(&number.to_be_bytes(), evidence);
        appended.expect("room");
    }
    journal
});

/// Fuzzes the journal's Merkle frontier, its high-water mark and bundles supplied by a peer.
///
/// A decoded frontier must round-trip, and a bundle must be accepted only if it matches the
/// frontier.
pub fn journal(data: &[u8]) {
    match split_selector(data) {
        None => {}
        Some((0, bytes)) => edge(bytes),
        Some((1, bytes)) => edge(&with_checksum(bytes)),
        Some((2, bytes)) => {
            let files = disk(Path::new("journal/complete"), &with_checksum(bytes));
            let _ = Journal::open(Arc::new(files), &PEER.frontier());
        }
        Some((number, bytes)) => {
            let (number, mut parts) = (number as u64 % 4, length_prefixed(bytes));
            let (entries, evidence) = (parts.next(), parts.next());
            check_supplied_bundle(
                number,
                entries.unwrap_or_default(),
                evidence.unwrap_or_default(),
            );
        }
    }
}

fn edge(bytes: &[u8]) {
    if let Ok(edge) = JournalFrontier::decode(bytes) {
        assert_eq!(edge.encode(), bytes, "journal frontier does not round-trip");
    }
}

fn check_supplied_bundle(number: u64, entries: &[u8], evidence: &[u8]) {
    let journal = Journal::open(Arc::new(MemoryFiles::new()), &JournalFrontier::default());
    let journal = journal.expect("failed to open an empty journal");
    journal.install(&PEER.frontier()).expect("failed to install the peer's frontier");
    let [entry_bytes, evidence_bytes] = [entries, evidence].map(Bytes::copy_from_slice);
    let result = journal.backfill(number, entry_bytes, evidence_bytes);
    match PEER.bundle(number) {
        Ok((real, real_evidence)) if real == entries && real_evidence == evidence => {
            result.expect("valid bundle was rejected");
            let events = journal.read(number * 256 + 1, (number + 1) * 256, usize::MAX);
            assert_eq!(events.map(|events| events.len()).ok(), Some(256));
        }
        _ => assert!(result.is_err(), "invalid bundle was accepted"),
    }
}

/// Checks that loading and then saving the identity, vote and secrets files leaves them unchanged.
pub fn small_files(data: &[u8]) {
    let Some((kind, bytes)) = split_selector(data) else {
        return;
    };
    let bytes = if kind < 3 { bytes.to_vec() } else { with_checksum(bytes) };
    let name = Path::new([IDENTITY_FILE, VOTE_FILE, STAMPS.name][kind % 3]);
    let files = disk(name, &bytes);
    let saved = match kind % 3 {
        0 => Identity::load(&files).map(|found| found.expect("identity file exists").save(&files)),
        1 => identity::load_vote(&files)
            .map(|vote| identity::save_vote(&files, &vote.expect("vote file exists"))),
        _ => STAMPS.load(&files).map(|secrets| STAMPS.save(&files, &secrets)),
    };
    if let Ok(saved) = saved {
        saved.expect("room");
        let written = files.read(name).expect("failed to read the saved file");
        assert_eq!(written, Some(bytes), "file does not round-trip");
    }
}
