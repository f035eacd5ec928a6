//! Tests for snapshot round trips and corruption detection.

use crate::{fixtures::*, limits, *};

fn populated() -> StateHarness {
    let mut harness = StateHarness::new();
    harness.add_namespace("other").unwrap();
    harness.put(purpose("games")).unwrap();
    for n in (0..200).step_by(2) {
        harness.opt_out(&[n, n + 1], &["sale", "games"]).unwrap();
    }
    harness.opt_in(&[3], &["sale"]).unwrap();
    let import = ImportChunk {
        import_id: request_id(START, 900),
        namespace: Namespace::default_namespace(),
        schema_version: 0,
        first_row: 0,
        rows: vec![ImportRow::Refused; 3],
        list: None,
        complete: None,
    };
    harness.send(Body::ImportChunk(import)).unwrap();
    harness
}

fn restore(chunks: &[Vec<u8>]) -> Result<State, RestoreError<()>> {
    State::from_chunks(chunks.iter().cloned().map(Ok))
}

#[test]
fn empty_state_round_trips() {
    let state = State::default();
    let restored = restore(&state.chunks().collect::<Vec<_>>()).unwrap();
    assert_eq!(restored.hash(), state.hash());
    assert_eq!(restored.cluster_id(), None);
}

#[test]
fn populated_state_round_trips() {
    let mut harness = populated();
    let chunks: Vec<_> = harness.state.chunks().collect();
    let mut restored = harness.clone();
    restored.state = restore(&chunks).unwrap();
    assert_eq!(restored.state.chunks().collect::<Vec<_>>(), chunks);
    assert_eq!(restored.state.hash(), harness.state.hash());
    assert_eq!(restored.state.log_time(), harness.state.log_time());
    assert_eq!(restored.state.repeat_count(), harness.state.repeat_count());
    assert_eq!(restored.opt_out(&[9], &["*"]), harness.opt_out(&[9], &["*"]));
    assert_eq!(restored.put(purpose("more")), harness.put(purpose("more")));
    assert_eq!(restored.state.hash(), harness.state.hash());
    let import = request_id(START, 900);
    let namespace = Namespace::default_namespace();
    assert_eq!(restored.state.import_next_row(&namespace, &import), 3);
}

#[test]
fn snapshot_is_isolated_from_later_writes() {
    let mut harness = populated();
    let expected: Vec<_> = harness.state.chunks().collect();
    let frozen = harness.state.clone();
    for n in 0..200 {
        harness.opt_out(&[n], &["*"]).unwrap();
    }
    harness.put(purpose("later")).unwrap();
    assert_eq!(frozen.chunks().collect::<Vec<_>>(), expected);
}

#[test]
#[ignore = "slow: .ci/run"]
fn chunks_respect_size_limit() {
    let mut harness = StateHarness::new();
    for n in 0..30_000_u32 {
        let mut set = harness.preference(Change::OptOut, &[0], &["sale"]);
        set.tokens[0].token.bytes[..4].copy_from_slice(&n.wrapping_mul(0x9E37_79B1).to_be_bytes());
        harness.send(Body::SetPreference(set)).unwrap();
    }
    let chunks: Vec<_> = harness.state.chunks().collect();
    assert!(chunks.len() > 5);
    assert!(chunks.iter().all(|chunk| chunk.len() <= limits::SNAPSHOT_CHUNK_BYTES));
    let restored = restore(&chunks).unwrap();
    assert_eq!(restored.hash(), harness.state.hash());
    let points: Vec<_> = restored.hash_points().collect();
    assert_eq!(points, harness.state.hash_points().collect::<Vec<_>>());
    assert_eq!(points.len(), 30_001 / 1_024);
}

#[test]
fn missing_duplicate_and_swapped_chunks_are_rejected() {
    let chunks: Vec<_> = populated().state.chunks().collect();
    let usage = |chunk: &Vec<u8>| chunk[0] == 0x4A;
    let sections = chunks.len() - chunks.iter().filter(|chunk| usage(chunk)).count();
    assert_eq!(sections, 9, "expected two rule chunks, and one for each other section but usage");
    for at in 0..chunks.len() {
        let mut missing = chunks.clone();
        missing.remove(at);
        assert!(restore(&missing).is_err(), "chunk {at} missing");
        let mut doubled = chunks.clone();
        doubled.insert(at, chunks[at].clone());
        assert!(restore(&doubled).is_err(), "chunk {at} duplicated");
        // Swapping two adjacent chunks must fail, unless both are usage chunks or rule chunks,
        // which may appear in any order.
        if at > 0 && chunks[at - 1][0] != chunks[at][0] {
            let mut swapped = chunks.clone();
            swapped.swap(at - 1, at);
            assert!(restore(&swapped).is_err(), "chunk {at} swapped");
        }
    }
    assert!(restore(&[]).is_err());
    let broken = chunks.iter().cloned().map(Ok).chain([Err("disk")]);
    assert!(matches!(State::from_chunks(broken), Err(RestoreError::Source("disk"))));
}

#[test]
fn corruption_of_hashed_data_is_detected() {
    let harness = populated();
    let chunks: Vec<_> = harness.state.chunks().collect();
    // Corrupt the chunks for purposes, namespaces, types and records, and the final hash.
    for chunk in [1, 2, 3, 4, chunks.len() - 1] {
        let step = chunks[chunk].len() / 97 + 1;
        for byte in (0..chunks[chunk].len()).step_by(step) {
            let mut damaged = chunks.clone();
            damaged[chunk][byte] ^= 0x10;
            // Protobuf decodes any nonzero value as `true`, so some bit flips are harmless.
            if let Ok(restored) = restore(&damaged) {
                let same = restored.chunks().eq(chunks.iter().cloned());
                assert!(same, "chunk {chunk}, byte {byte}");
            }
        }
    }
}

#[test]
fn unknown_section_is_reported_as_too_new() {
    let chunks: Vec<_> = populated().state.chunks().collect();
    // Insert an empty section with an unknown field number.
    let mut newer = chunks;
    newer.insert(1, vec![0x7A, 0]);
    assert!(matches!(restore(&newer), Err(RestoreError::TooNew)));
}

#[test]
fn size_estimate_is_upper_bound() {
    let mut harness = populated();
    let before = harness.state.snapshot_bytes();
    for _ in 0..2_000 {
        harness.opt_out(&[1, 2], &["sale", "games"]).unwrap();
    }
    let actual: usize = harness.state.chunks().map(|chunk| chunk.len()).sum();
    let estimate = harness.state.snapshot_bytes();
    assert!(
        actual as u64 <= estimate,
        "the snapshot has {actual} bytes, but the estimate is {estimate}"
    );
    assert!(estimate > before, "the estimate must grow with the state");
}
