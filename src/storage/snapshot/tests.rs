//! Snapshot tests: round trips, corruption at every offset, transfers and crash recovery.

use std::{io, path::Path, sync::Arc};

use bytes::Bytes;
use proptest::prelude::*;

use super::read::MAX_PIECE;
use super::{MAX_CHUNK, Section, Snapshots, path};
use crate::{files::Files, memory::MemoryFiles, open_error::DamagedFile};

type Chunks = Vec<(Section, Bytes)>;

fn open_store(disk: &MemoryFiles) -> Snapshots {
    Snapshots::open(Arc::new(disk.clone())).unwrap()
}

fn write(snapshots: &Snapshots, position: u64, meta: &[u8], chunks: &[(Section, Bytes)]) {
    let mut writer = snapshots.create(position, meta).unwrap();
    for (section, chunk) in chunks {
        writer.push(*section, chunk).unwrap();
    }
    writer.finish().unwrap();
}

fn read(snapshots: &Snapshots, position: u64) -> io::Result<(Bytes, Chunks)> {
    let mut reader = snapshots.read(position)?;
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.next_chunk()? {
        chunks.push(chunk);
    }
    assert!(reader.next_chunk()?.is_none());
    Ok((reader.meta().clone(), chunks))
}

fn some_chunks() -> Chunks {
    vec![
        (Section::Journal, Bytes::from_static(b"the edge")),
        (Section::State, Bytes::from_static(b"shard one")),
        (Section::State, Bytes::new()),
    ]
}

#[test]
fn format_matches_golden_bytes() {
    let disk = MemoryFiles::new();
    write(&open_store(&disk), 7, b"meta", &some_chunks());
    let file = disk.read(&path(7)).unwrap().unwrap();
    assert_eq!(path(7), Path::new("snapshots/00000000000000000007.snapshot"));
    // The `RFSN` magic and format version 1, followed by the kind, length, CRC and body of each
    // record.
    let golden = concat!(
        "5246534e00000001",
        "010000000484d4328e6d657461",
        "020000000869d8a1d47468652065646765",
        "0300000009dc7d20757368617264206f6e65",
        "03000000001c29dc82",
        "0400000008eeefe4160000000000000004",
    );
    assert_eq!(hex::encode(file), golden);
}

proptest! {
    #[test]
    fn chunks_round_trip_locally_and_through_transfer(
        meta in prop::collection::vec(any::<u8>(), 0..100),
        chunks in prop::collection::vec(
            (any::<bool>(), prop::collection::vec(any::<u8>(), 0..5000)), 0..10),
        piece in 1_usize..6000,
    ) {
        let chunks: Chunks = chunks
            .into_iter()
            .map(|(journal, chunk)| {
                let section = if journal { Section::Journal } else { Section::State };
                (section, chunk.into())
            })
            .collect();
        let disk = MemoryFiles::new();
        let snapshots = open_store(&disk);
        write(&snapshots, 3, &meta, &chunks);
        let expected = (Bytes::from(meta), chunks);
        prop_assert_eq!(&read(&snapshots, 3).unwrap(), &expected);

        let peer = open_store(&MemoryFiles::new());
        let mut receiver = peer.receive(3).unwrap();
        for piece in disk.read(&path(3)).unwrap().unwrap().chunks(piece) {
            receiver.push(piece).unwrap();
        }
        receiver.finish().unwrap().publish().unwrap();
        prop_assert_eq!(&read(&peer, 3).unwrap(), &expected);
    }
}

#[test]
fn corruption_is_detected_by_reader_and_receiver() {
    let disk = MemoryFiles::new();
    let snapshots = open_store(&disk);
    write(&snapshots, 7, b"meta", &some_chunks());
    let original = disk.read(&path(7)).unwrap().unwrap();
    let mut damaged: Vec<Vec<u8>> = Vec::new();
    for at in 0..original.len() {
        for bit in [0x01, 0x80] {
            let mut flipped = original.clone();
            flipped[at] ^= bit;
            damaged.push(flipped);
        }
        damaged.push(original[..at].to_vec());
        damaged.push([&original[..at], &original[at + 1..]].concat());
    }
    damaged.push([&original[..], b"x"].concat());
    damaged.push([&original[..], &original[..]].concat());

    let peer_disk = MemoryFiles::new();
    let peer = open_store(&peer_disk);
    for bytes in damaged {
        disk.write_durably(&path(7), &bytes).unwrap();
        let error = read(&snapshots, 7).expect_err("damage was not detected");
        let DamagedFile { file, reason } = error.downcast().unwrap();
        assert_eq!((file, reason.is_empty()), (path(7), false));

        let mut receiver = peer.receive(7).unwrap();
        let result = receiver.push(&bytes).and_then(|()| receiver.finish());
        assert_eq!(result.err().unwrap().kind(), io::ErrorKind::InvalidData);
        assert!(peer_disk.paths().is_empty(), "a rejected snapshot must leave no files");
    }
}

#[test]
fn corrupt_length_is_rejected_before_allocation() {
    let disk = MemoryFiles::new();
    let snapshots = open_store(&disk);
    write(&snapshots, 7, b"meta", &[]);
    let mut bytes = disk.read(&path(7)).unwrap().unwrap();
    bytes[9..13].copy_from_slice(&u32::MAX.to_be_bytes());
    disk.write_durably(&path(7), &bytes).unwrap();
    let error = snapshots.read(7).err().unwrap().to_string();
    assert!(error.contains("record 1 exceeds the maximum record size"), "{error}");
    assert!(error.contains("add the node back"), "{error}");
}

#[test]
fn oversized_chunk_is_rejected() {
    let snapshots = open_store(&MemoryFiles::new());
    let mut writer = snapshots.create(1, b"").unwrap();
    writer.push(Section::State, &vec![1; MAX_CHUNK]).unwrap();
    let error = writer.push(Section::State, &vec![1; MAX_CHUNK + 1]).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
}

#[test]
fn only_newest_snapshot_is_kept() {
    let disk = MemoryFiles::new();
    let snapshots = open_store(&disk);
    assert_eq!(snapshots.latest().unwrap(), None);
    write(&snapshots, 5, b"five", &[]);
    write(&snapshots, 20, b"twenty", &[]);
    assert_eq!(snapshots.latest().unwrap(), Some(20));
    assert_eq!(disk.paths(), [path(20)]);
    // An older snapshot that finishes late must not replace a newer one.
    write(&open_store(&MemoryFiles::new()), 6, b"", &[]);
    let late = snapshots.create(6, b"late").unwrap();
    late.finish().unwrap();
    assert_eq!(disk.paths(), [path(20)]);

    // An old snapshot that was deleted can reappear after a crash. Opening the store must delete
    // that snapshot again.
    disk.write_durably(&path(9), b"old").unwrap();
    disk.write_durably(Path::new("snapshots/readme"), b"not ours").unwrap();
    let snapshots = open_store(&disk);
    assert_eq!(snapshots.latest().unwrap(), Some(20));
    assert_eq!(disk.paths(), [path(20), "snapshots/readme".into()]);
    assert_eq!(read(&snapshots, 20).unwrap().0, "twenty");
}

#[test]
fn unfinished_snapshot_keeps_previous_one() {
    let disk = MemoryFiles::new();
    let snapshots = open_store(&disk);
    write(&snapshots, 5, b"five", &[]);
    let mut writer = snapshots.create(8, b"eight").unwrap();
    writer.push(Section::State, b"chunk").unwrap();
    drop(writer);
    assert_eq!(snapshots.latest().unwrap(), Some(5));
    disk.crash();
    assert_eq!(read(&snapshots, 5).unwrap().0, "five");
    let error = read(&snapshots, 8).unwrap_err();
    assert!(error.to_string().contains("the file is missing"), "{error}");
}

#[test]
fn received_snapshot_is_readable_before_publishing() {
    let (disk, peer_disk) = (MemoryFiles::new(), MemoryFiles::new());
    let (snapshots, peer) = (open_store(&disk), open_store(&peer_disk));
    let long = Bytes::from(vec![9; MAX_PIECE + 3]);
    write(&snapshots, 40, b"meta", &[(Section::State, long.clone())]);
    write(&peer, 10, b"older", &[]);

    let mut pieces = snapshots.pieces(40).unwrap();
    // The leader creates a newer snapshot during the transfer.
    write(&snapshots, 50, b"newer", &[]);
    let mut receiver = peer.receive(40).unwrap();
    let mut length = 0;
    while let Some(piece) = pieces.next_piece().unwrap() {
        assert!(piece.len() <= MAX_PIECE);
        length += piece.len() as u64;
        receiver.push(&piece).unwrap();
    }
    assert_eq!(length, pieces.length());

    let arrived = receiver.finish().unwrap();
    assert_eq!(peer.latest().unwrap(), Some(10));
    let mut reader = arrived.read().unwrap();
    assert_eq!(reader.meta(), "meta");
    assert_eq!(reader.next_chunk().unwrap(), Some((Section::State, long)));
    assert_eq!(reader.next_chunk().unwrap(), None);
    arrived.publish().unwrap();
    peer_disk.crash();
    let peer = open_store(&peer_disk);
    assert_eq!(peer.latest().unwrap(), Some(40));
    assert_eq!(peer_disk.paths(), [path(40)]);
    assert_eq!(read(&peer, 40).unwrap().0, "meta");
    let error = snapshots.pieces(40).err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::NotFound);
}
