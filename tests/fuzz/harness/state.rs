//! Fuzzes the state machine and the encodings used in the Raft log, the journal and snapshots.

use std::{convert::Infallible, fmt::Debug};

use refrain_domain::{
    Body, Command, Create, DecodeError, Event, EventId, KeyFingerprint, Millis, Principal,
    Proposal, State, decode_reply, encode_reply,
};

use super::input::{length_prefixed, split_selector};

/// Checks that decoded commands, proposals, replies and events round-trip, and that their encoding
/// is deterministic.
pub fn encodings(data: &[u8]) {
    match split_selector(data) {
        None => {}
        Some((0, bytes)) => {
            assert_round_trip(bytes, Command::decode, |command| command.encode().to_vec());
        }
        Some((1, bytes)) => {
            assert_round_trip(bytes, Proposal::decode, |proposal| proposal.encode().to_vec());
        }
        Some((2, bytes)) => {
            assert_round_trip(bytes, decode_reply, |reply| encode_reply(reply).to_vec());
        }
        Some((_, bytes)) => assert_round_trip(bytes, Event::decode, Event::encode),
    }
}

fn assert_round_trip<T: Debug + PartialEq>(
    bytes: &[u8],
    decode: impl Fn(&[u8]) -> Result<T, DecodeError>,
    encode: impl Fn(&T) -> Vec<u8>,
) {
    let Ok(decoded) = decode(bytes) else { return };
    let encoded = encode(&decoded);
    assert_eq!(decode(&encoded).as_ref(), Ok(&decoded), "value changed in the round trip");
    assert_eq!(encode(&decoded), encoded, "encoding is not deterministic");
}

/// Applies a sequence of commands to two replicas.
///
/// Checks that the replicas agree, that every event round-trips through its encoding, and that the
/// final state round-trips through a snapshot.
pub fn commands(data: &[u8]) {
    let mut nodes = [State::default(), State::default()];
    let creation = Body::Create(Create::new([7; 16], KeyFingerprint([8; 16])));
    apply(&mut nodes, &command(creation, 0));
    for (piece, number) in length_prefixed(data).take(64).zip(1..) {
        let Ok(Proposal { body, .. }) = Proposal::decode(piece) else {
            continue;
        };
        // Skip invalid commands, because in production a node validates each request before
        // proposing it.
        if body.validate().is_ok() {
            apply(&mut nodes, &command(body, number));
        }
    }
    let [state, _] = nodes;
    assert_snapshot_round_trip(&state);
}

/// Builds a command as the leader would, with an increasing timestamp and a unique event ID.
/// Successive commands alternate between two principals.
fn command(body: Body, number: u64) -> Command {
    let name = if number.is_multiple_of(2) { "ann" } else { "bob" };
    let principal = Principal::parse(name).expect("valid principal name");
    let received_at = Millis(1_700_000_000_000 + number * 60_000);
    let mut random = [0; 10];
    random[2..].copy_from_slice(&number.to_be_bytes());
    let event_id = EventId::new(received_at, random);
    Proposal { principal, body }.into_command(received_at, event_id)
}

fn apply(nodes: &mut [State; 2], command: &Command) {
    let [one, other] = nodes;
    let before = one.revision();
    let (applied, again) = (one.apply(command), other.apply(command));
    assert_eq!(applied.reply, again.reply, "replicas returned different replies");
    assert_eq!(one.hash(), other.hash(), "replica states diverged");
    for ((event, _), revision) in applied.events.iter().zip(before + 1..) {
        assert_eq!(event.revision, revision, "revisions must be consecutive");
        assert_eq!(Event::decode(&event.encode()).as_ref(), Ok(event));
    }
    assert_eq!(one.revision(), before + applied.events.len() as u64);
    assert_eq!(decode_reply(&encode_reply(&applied.reply)), Ok(applied.reply));
}

/// Fuzzes state snapshot chunks, with and without a valid end marker. Any state that decodes
/// successfully must round-trip through a new snapshot.
pub fn state_chunks(data: &[u8]) {
    let chunks: Vec<Vec<u8>> = length_prefixed(data).map(<[u8]>::to_vec).collect();
    // First try the chunks without adding an end marker.
    let _ = State::from_chunks(chunks.iter().cloned().map(Ok::<_, Infallible>));
    if let Some(terminated) = State::with_end(chunks)
        && let Ok(state) = State::from_chunks(terminated.into_iter().map(Ok::<_, Infallible>))
    {
        assert_snapshot_round_trip(&state);
    }
}

fn assert_snapshot_round_trip(state: &State) {
    let chunks: Vec<Vec<u8>> = state.chunks().collect();
    let restored = State::from_chunks(chunks.iter().cloned().map(Ok::<_, Infallible>));
    let restored = restored.expect("failed to restore the snapshot");
    assert_eq!(restored.hash(), state.hash(), "restored state has a different hash");
    assert_eq!(restored.revision(), state.revision());
    assert!(restored.chunks().eq(chunks), "restored state produces a different snapshot");
}
