//! Fuzzes the inputs of journal verifiers: signed notes, verifier keys, receipts and tile paths.

use refrain_formats::receipt;
use refrain_proof::{Checkpoint, JournalSigner, VerifierKey, VerifierKeys, path::Resource};

use super::input::split_selector;

/// The origin (log identifier) of the journal that was used to generate the corpus.
const ORIGIN: &str = "refrain/05050505050505050505050505050505";

fn keys() -> VerifierKeys {
    VerifierKeys::new([JournalSigner::new(ORIGIN, &[1; 32]).verifier_key()])
}

/// Fuzzes signed notes, verifier key lists and tile paths.
///
/// Accepted values must round-trip, and an accepted note must not verify under a different key.
pub fn notes(data: &[u8]) {
    let Some((kind, bytes)) = split_selector(data) else {
        return;
    };
    let Ok(text) = std::str::from_utf8(bytes) else {
        return;
    };
    match kind {
        0 => {
            let Ok((checkpoint, key)) = Checkpoint::verify(text, &keys()) else {
                return;
            };
            assert_eq!(key.origin(), ORIGIN);
            let other = VerifierKeys::new([JournalSigner::new(ORIGIN, &[2; 32]).verifier_key()]);
            assert!(Checkpoint::verify(text, &other).is_err(), "note verified with the wrong key");
            let again = checkpoint.sign(&JournalSigner::new(ORIGIN, &[1; 32]));
            let again = again.expect("failed to sign a verified checkpoint");
            let (read, _) = Checkpoint::verify(&again, &keys())
                .expect("failed to verify a newly signed checkpoint");
            assert_eq!(read, checkpoint);
        }
        1 => {
            if let Ok(keys) = VerifierKeys::read(text) {
                for key in keys.iter() {
                    let again: VerifierKey =
                        key.to_string().parse().expect("failed to parse a formatted verifier key");
                    assert_eq!(again, *key);
                }
            }
        }
        _ => {
            if let Some(resource) = Resource::parse(text) {
                assert_eq!(resource.path(), text, "non-canonical resource path was accepted");
            }
        }
    }
}

/// Fuzzes JSON receipts. An accepted receipt must not verify under a different key.
pub fn receipts(data: &[u8]) {
    let Ok(verified) = receipt::verify_json(data, &keys()) else {
        return;
    };
    assert!(verified.event.revision <= verified.checkpoint.size);
    let wrong_keys = VerifierKeys::new([JournalSigner::new(ORIGIN, &[2; 32]).verifier_key()]);
    assert!(
        receipt::verify_json(data, &wrong_keys).is_err(),
        "receipt verified with the wrong key"
    );
}
