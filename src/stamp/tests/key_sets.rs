//! Tests JWK set parsing with valid, unsupported and malformed keys.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use refrain_base::limits;

use super::{key, keys};
use crate::{KeySet, PublicKey};

#[test]
fn key_set_round_trips_and_ignores_unsupported_keys() {
    let json = keys().to_json();
    assert_eq!(KeySet::from_json(json.as_bytes()), Ok(keys()));
    let (x, kid) =
        ("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA", key(2).public().kid().to_owned());
    let with = |key: String| {
        let set = json.replacen("\"keys\":[", &format!("\"keys\":[{key},"), 1);
        assert_ne!(set, json);
        KeySet::from_json(set.as_bytes())
    };
    for other in [
        r#"{"kty":"RSA","n":"AQAB","e":"AQAB"}"#.to_owned(),
        format!(r#"{{"kty":"OKP","crv":"X25519","x":"{x}"}}"#),
        format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"{x}","use":"enc"}}"#),
        format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"{x}","alg":"ES256"}}"#),
    ] {
        assert_eq!(with(other), Ok(keys()));
    }
    let public = URL_SAFE_NO_PAD.encode(key(1).public().as_bytes());
    for invalid in [
        // A small-order point, for which signatures can be forged without the private key.
        format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"{x}"}}"#),
        format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"{public}","kid":"{kid}"}}"#),
        format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"{}"}}"#, &public[..42]),
        format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"{public}="}}"#),
        r#"{"kty":"OKP","crv":"Ed25519"}"#.to_owned(),
        r#"{"kty":"OKP","kty":"OKP"}"#.to_owned(),
        "1".to_owned(),
    ] {
        assert!(with(invalid.clone()).is_err(), "{invalid}");
    }
    let many = vec![r#"{"kty":"RSA"}"#; limits::MAX_STAMP_KEYS].join(",");
    assert!(with(many).is_err());
    for invalid in ["", "{}", r#"{"keys":[]}"#, r#"{"issuer":"ab","keys":[]}"#] {
        assert!(KeySet::from_json(invalid.as_bytes()).is_err(), "{invalid}");
    }
    assert!(KeySet::from_json(&vec![b' '; limits::MAX_JWK_SET_BYTES + 1]).is_err());
    assert!(PublicKey::from_bytes(&[0; 32]).is_none());
}
