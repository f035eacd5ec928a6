//! Tests for checkpoint signing keys. Each node has one active key, and retired keys are never
//! removed.

use crate::{fixtures::*, limits, *};

fn add(node_id: u64, byte: u8) -> Body {
    Body::JournalKey(ReplaceKey { node_id, public_key: Some([byte; 32]) })
}

fn keys(state: &State) -> Vec<(u64, u8, Revision, Option<Revision>)> {
    let keys = state.journal_keys().iter();
    keys.map(|key| {
        let JournalKey { node_id, public_key, added_at, ends_at } = *key;
        (node_id, public_key[0], added_at, ends_at)
    })
    .collect()
}

#[test]
fn replaced_and_retired_keys_are_retained() {
    let mut harness = StateHarness::new();
    let before = harness.state.revision();
    let empty = harness.state.hash();
    registry_event_id(&harness.send(add(1, 1)));
    let again = harness.send(add(1, 1)).unwrap();
    assert!(matches!(again, CommandOutcome::Registry { changed: false, .. }));
    assert_eq!(rejection_reason(&harness.send(add(2, 1))), "JOURNAL_KEY_INVALID");
    registry_event_id(&harness.send(add(2, 2)));
    registry_event_id(&harness.send(add(1, 3)));
    assert_eq!(rejection_reason(&harness.send(add(1, 1))), "JOURNAL_KEY_INVALID");
    let retire = || Body::JournalKey(ReplaceKey { node_id: 2, public_key: None });
    registry_event_id(&harness.send(retire()));
    let again = harness.send(retire()).unwrap();
    assert!(matches!(again, CommandOutcome::Registry { changed: false, .. }));
    let at = |events: u64| before + events;
    assert_eq!(
        keys(&harness.state),
        [(1, 1, at(1), Some(at(3))), (2, 2, at(2), Some(at(4))), (1, 3, at(3), None)]
    );
    assert_eq!(harness.state.journal_key_of(2), None);
    assert_eq!(harness.state.journal_key_of(1).map(|key| key.public_key), Some([3; 32]));
    assert_ne!(harness.state.hash(), empty);
    let restored = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
    assert_eq!(keys(&restored), keys(&harness.state));
    assert_eq!(restored.hash(), harness.state.hash());
}

#[test]
fn journal_keys_are_limited() {
    let mut harness = StateHarness::new();
    for number in 0..limits::MAX_JOURNAL_KEYS {
        let mut public_key = [9; 32];
        public_key[..8].copy_from_slice(&number.to_be_bytes());
        registry_event_id(
            &harness
                .send(Body::JournalKey(ReplaceKey { node_id: 1, public_key: Some(public_key) })),
        );
    }
    assert_eq!(rejection_reason(&harness.send(add(1, 1))), "JOURNAL_KEY_INVALID");
    assert!(harness.state.journal_key_of(1).is_some());
}
