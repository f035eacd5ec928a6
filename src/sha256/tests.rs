//! Compares every code path with the `sha2` and `hmac` crates, whichever path this CPU prefers.

use hmac::Mac as _;
use proptest::{collection::vec, prelude::*};
use sha2::Digest as _;

use super::{compress::compress_scalar, *};

fn reference(key: &[u8; 32], message: &[u8]) -> (Digest, Digest) {
    let mac = hmac::Hmac::<sha2::Sha256>::new_from_slice(key).unwrap();
    let tag = mac.chain_update(message).finalize().into_bytes();
    (sha2::Sha256::digest(message).into(), tag.into())
}

/// Hashes each `(key, prefix, rest)` alone and in batches.
fn assert_match_reference(messages: &[([u8; 32], Vec<u8>, Vec<u8>)]) {
    for uses_lanes in [false, true] {
        let (mut hashes, mut tags) = (Hashes::with_capacity(0), Tags::with_capacity(1));
        (hashes.uses_lanes, tags.inner.uses_lanes) = (uses_lanes, uses_lanes);
        let mut expected = Vec::new();
        for (key, prefix, rest) in messages {
            let (mut hash, mut mac) = (Sha256::default(), Hmac::new(key));
            hash.update(prefix);
            mac.update(prefix);
            hashes.push(&hash, rest);
            tags.push(&mac, rest);
            hash.update(rest);
            mac.update(rest);
            expected.push(reference(key, &[&prefix[..], rest].concat()));
            assert_eq!(Some(&(hash.finish(), mac.finish())), expected.last());
        }
        let expected: (Vec<_>, Vec<_>) = expected.into_iter().unzip();
        assert_eq!((hashes.finish(), tags.finish()), expected);
    }
}

#[test]
fn every_padding_matches_the_reference() {
    for prefix in 0..=65 {
        let message = |rest| ([rest; 32], (1..=prefix).collect(), (1..=rest).collect());
        assert_match_reference(&(0..=130).map(message).collect::<Vec<_>>());
    }
}

proptest! {
    #[test]
    fn mixed_lengths_match_the_reference(
        messages in vec((any::<[u8; 32]>(), vec(0_u8.., 0..140), vec(0_u8.., 0..600)), 0..20),
    ) {
        assert_match_reference(&messages);
    }

    #[test]
    fn scalar_code_matches_the_reference(mut state in any::<State>(), block in any::<Block>()) {
        let mut expected = state;
        sha2_blocks::block_api::compress256(&mut expected, &[block]);
        compress_scalar(&mut state, &block);
        prop_assert_eq!(state, expected);
    }
}
