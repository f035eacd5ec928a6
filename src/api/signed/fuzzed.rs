//! The `links` fuzz target. It tests both arbitrary link text and arbitrary payloads that have a
//! valid signature.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hmac::Mac as _;

use super::{
    link::LinkKey,
    link::{decode, encode},
};

/// Checks that an accepted link round-trips, and that it is rejected after tampering or under a
/// different key.
pub fn links(data: &[u8]) {
    let key = LinkKey::derive(&[7; 32]);
    let text = match data.split_first() {
        None => return,
        Some((0, text)) => String::from_utf8_lossy(text).into_owned(),
        Some((_, payload)) => {
            if let Some(link) = decode(payload) {
                // Encoding may fail for a link that no node would sign, such as one without tokens.
                let encoded = encode(&link);
                assert!(
                    encoded.is_none_or(|bytes| bytes == payload),
                    "payload does not round-trip"
                );
            }
            let mac = key.mac().chain_update(payload).finalize().into_bytes();
            URL_SAFE_NO_PAD.encode([payload, &mac[..16]].concat())
        }
    };
    let Some(link) = key.verify_unsubscribe(&text) else {
        return;
    };
    let encoded = key.sign_unsubscribe(&link);
    assert!(encoded.is_none_or(|signed| signed == text), "link does not round-trip");
    assert_eq!(LinkKey::derive(&[8; 32]).verify_unsubscribe(&text), None);
    for at in [0, text.len() / 2, text.len() - 1] {
        let mut changed = text.clone().into_bytes();
        changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
        let changed = String::from_utf8(changed).unwrap_or_default();
        assert_eq!(
            key.verify_unsubscribe(&changed),
            None,
            "link accepted after changing byte {at}"
        );
    }
}
