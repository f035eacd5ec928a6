//! Fuzzes stamps and their verification keys.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ed25519_dalek::Signer as _;
use refrain_stamp::{Claims, KeySet, Offline, SigningKey, StampError, Stamped, Wanted};

use super::input::{length_prefixed, split_selector};

/// Cluster ID of the stamps in the corpus. These stamps are valid at `NOW`.
const CLUSTER: [u8; 16] = [7; 16];
const NOW: u64 = 1_700_000_000;

const SECRET: [u8; 32] = [1; 32];

/// Fuzzes stamp verification, both with forged stamps and with arbitrary contents signed by the
/// cluster's key.
///
/// If a stamp is accepted, then verifying it with a different key must fail, and so must verifying
/// a copy with one byte changed.
pub fn stamps(data: &[u8]) {
    let Some((kind, bytes)) = split_selector(data) else {
        return;
    };
    let stamp = match kind {
        0 => match std::str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(_) => return,
        },
        1 => {
            let mut parts = length_prefixed(bytes);
            sign_jws(parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
        }
        _ => {
            let key = SigningKey::new(&SECRET).public();
            let header =
                format!(r#"{{"alg":"EdDSA","typ":"refrain-stamp+jws","kid":"{}"}}"#, key.kid());
            sign_jws(header.as_bytes(), bytes)
        }
    };
    let keys = key_set(&SECRET);
    let claims = match keys.verify(&stamp, NOW) {
        Ok(claims) => claims,
        Err(error) => {
            let wanted = Wanted { namespace: "", purpose: "marketing.email" };
            let decision = keys.judge(&stamp, wanted, NOW);
            assert_eq!(decision, Offline::Deny(error.into()), "invalid stamp was not denied");
            return;
        }
    };
    assert_eq!(key_set(&[2; 32]).verify(&stamp, NOW), Err(StampError::UnknownKey));
    assert_eq!(Claims::unverified(&stamp).as_ref(), Ok(&claims));
    for purpose in &claims.purposes {
        let wanted = Wanted { namespace: &claims.namespace, purpose };
        let allows = matches!(keys.judge(&stamp, wanted, NOW), Offline::AllowedAsOf(_));
        assert_eq!(allows, claims.decision == Stamped::Allow);
    }
    let again = SigningKey::new(&SECRET).sign(&claims);
    let again = again.expect("failed to sign verified claims");
    assert_eq!(keys.verify(&again, NOW), Ok(claims));
    for at in [0, stamp.len() / 4, stamp.len() / 2, stamp.len() - 1] {
        let mut changed = stamp.clone().into_bytes();
        changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
        let changed = String::from_utf8(changed).expect("ASCII");
        assert!(keys.verify(&changed, NOW).is_err(), "stamp accepted after changing byte {at}");
    }
}

fn key_set(secret: &[u8; 32]) -> KeySet {
    KeySet::new(&CLUSTER, [SigningKey::new(secret).public()])
}

/// Signs `header` and `payload` with the cluster's key and returns the compact JWS.
fn sign_jws(header: &[u8], payload: &[u8]) -> String {
    let [header, payload] = [header, payload].map(|part| URL_SAFE_NO_PAD.encode(part));
    let text = format!("{header}.{payload}");
    let signature = ed25519_dalek::SigningKey::from_bytes(&SECRET).sign(text.as_bytes());
    let signature = URL_SAFE_NO_PAD.encode(signature.to_bytes());
    format!("{text}.{signature}")
}

/// Checks that a parsed JWK set round-trips through JSON.
pub fn key_sets(data: &[u8]) {
    if let Ok(key_set) = KeySet::from_json(data) {
        let again = KeySet::from_json(key_set.to_json().as_bytes());
        assert_eq!(again, Ok(key_set), "key set does not round-trip");
    }
}
