//! Tests stamp signing and verification, including forgeries and the RFC test vectors.

mod key_sets;
mod properties;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use refrain_base::limits;

use super::{Claims, Denied, KeySet, Offline, SigningKey, StampError, Stamped, Wanted};

const CLUSTER: [u8; 16] = [0xab; 16];
const NOW: u64 = 1_800_000_000;

fn key(byte: u8) -> SigningKey {
    SigningKey::new(&[byte; 32])
}

fn keys() -> KeySet {
    KeySet::new(&CLUSTER, [key(1).public(), key(2).public()])
}

fn claims() -> Claims {
    let tokens = vec![format!("1:{}", "0f".repeat(16)), format!("2:{}", "1e".repeat(16))];
    Claims {
        cluster_id: hex::encode(CLUSTER),
        subject: tokens[0].clone(),
        tokens,
        namespace: "default".to_owned(),
        purposes: vec!["marketing.email".to_owned()],
        decision: Stamped::Allow,
        revision: 42,
        service: "mailer".to_owned(),
        issued_at: NOW,
        expires_at: NOW + 900,
        decision_id: "AAAA".to_owned(),
    }
}

/// Signs an arbitrary header and payload with a trusted key.
fn signed(header: &str, payload: &str) -> String {
    key(1).compact(header.as_bytes(), payload.as_bytes())
}

fn header() -> String {
    let kid = key(1).public().kid().to_owned();
    format!(r#"{{"alg":"EdDSA","typ":"refrain-stamp+jws","kid":"{kid}"}}"#)
}

fn payload() -> String {
    serde_json::to_string(&claims()).expect("json")
}

fn assert_malformed(stamp: &str) {
    let found = keys().verify(stamp, NOW);
    assert!(matches!(found, Err(StampError::Malformed(_))), "{stamp}: {found:?}");
}

/// Uses the key, thumbprint and signature from RFC 8037, appendix A.
#[test]
fn thumbprint_and_signature_match_rfc_8037() {
    let decoded = |text: &str| -> [u8; 32] {
        let bytes = URL_SAFE_NO_PAD.decode(text).expect("base64url");
        bytes.try_into().expect("32 bytes")
    };
    let secret = decoded("nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A");
    let x = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo";
    let key = SigningKey::new(&secret);
    let public = key.public();
    assert_eq!(public.as_bytes(), &decoded(x));
    assert_eq!(public.kid(), "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
    assert_eq!(
        key.compact(br#"{"alg":"EdDSA"}"#, b"Example of Ed25519 signing"),
        "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc.hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGc\
         vMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg"
    );
    // The JWK in the appendix has no `kid` or `use`, and must still parse.
    let set = format!(
        r#"{{"issuer":"{}","keys":[{{"kty":"OKP","crv":"Ed25519","x":"{x}"}}]}}"#,
        hex::encode(CLUSTER)
    );
    let set = KeySet::from_json(set.as_bytes()).expect("valid key set");
    assert_eq!(set, KeySet::new(&CLUSTER, [public]));
}

/// Pins the wire format. Any change to it breaks verifiers written in other languages.
#[test]
fn stamp_encoding_is_stable() {
    let stamp = key(1).sign(&claims()).expect("valid claims");
    let part = |at: usize| {
        let text = stamp.split('.').nth(at).expect("stamp has three parts");
        String::from_utf8(URL_SAFE_NO_PAD.decode(text).expect("base64url")).expect("text")
    };
    assert_eq!(part(0), header());
    assert_eq!(
        part(1),
        r#"{"iss":"abababababababababababababababab","sub":"1:0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f","tokens":["1:0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f","2:1e1e1e1e1e1e1e1e1e1e1e1e1e1e1e1e"],"ns":"default","purposes":["marketing.email"],"decision":"ALLOW","rev":42,"svc":"mailer","iat":1800000000,"exp":1800000900,"jti":"AAAA"}"#
    );
    assert_eq!(signed(&part(0), &part(1)), stamp);
}

#[test]
fn stamp_is_valid_only_within_lifetime() {
    let stamp = key(2).sign(&claims()).expect("valid claims");
    let at = |now| keys().verify(&stamp, now).map(drop);
    assert_eq!(at(NOW - 61), Err(StampError::NotYetValid));
    assert_eq!(at(NOW - 60), Ok(()));
    assert_eq!(at(NOW + 899), Ok(()));
    assert_eq!(at(NOW + 900), Err(StampError::Expired));
    assert_eq!(at(u64::MAX), Err(StampError::Expired));
    assert_eq!(at(0), Err(StampError::NotYetValid));
}

#[test]
fn unknown_key_other_cluster_and_forgery_are_rejected() {
    let stamp = key(3).sign(&claims()).expect("valid claims");
    assert_eq!(keys().verify(&stamp, NOW), Err(StampError::UnknownKey));
    let other = Claims { cluster_id: hex::encode([0xcd; 16]), ..claims() };
    let stamp = key(1).sign(&other).expect("valid claims");
    assert_eq!(keys().verify(&stamp, NOW), Err(StampError::OtherCluster));
    // Signed with key 2, but the header references key 1.
    let forged = key(2).compact(header().as_bytes(), payload().as_bytes());
    assert_eq!(keys().verify(&forged, NOW), Err(StampError::BadSignature));
}

#[test]
fn modified_or_truncated_stamp_is_rejected() {
    let stamp = key(1).sign(&claims()).expect("valid claims");
    assert!(keys().verify(&stamp, NOW).is_ok());
    for at in 0..stamp.len() {
        for other in *b"AQgw4_-.=\n{" {
            let mut forged = stamp.clone().into_bytes();
            if forged[at] == other {
                continue;
            }
            forged[at] = other;
            let forged = String::from_utf8(forged).expect("ascii");
            assert!(keys().verify(&forged, NOW).is_err(), "byte {at} changed to {other}");
        }
        assert!(keys().verify(&stamp[..at], NOW).is_err(), "truncated at byte {at}");
    }
}

#[test]
fn signed_but_malformed_stamp_is_rejected() {
    let kid = key(1).public().kid().to_owned();
    for header in [
        format!(r#"{{"alg":"none","typ":"refrain-stamp+jws","kid":"{kid}"}}"#),
        format!(r#"{{"alg":"HS256","typ":"refrain-stamp+jws","kid":"{kid}"}}"#),
        format!(r#"{{"alg":"EdDSA","typ":"JWT","kid":"{kid}"}}"#),
        format!(r#"{{"alg":"EdDSA","kid":"{kid}"}}"#),
        r#"{"alg":"EdDSA","typ":"refrain-stamp+jws"}"#.to_owned(),
        format!(r#"{{"alg":"EdDSA","typ":"refrain-stamp+jws","kid":"{kid}","crit":["exp"]}}"#),
        format!(r#"{{"alg":"EdDSA","typ":"refrain-stamp+jws","kid":"{kid}","b64":false}}"#),
        format!(r#"{{"alg":"none","alg":"EdDSA","typ":"refrain-stamp+jws","kid":"{kid}"}}"#),
        format!(r#"{{"alg":"EdDSA","typ":"refrain-stamp+jws","kid":"{kid}","kid":"{kid}"}}"#),
        format!(r#"{{"typ":"refrain-stamp+jws","alg":"EdDSA","kid":"{kid}"}}"#),
        format!(r#"{{"alg":"EdDSA","typ":"refrain-stamp+jws","kid":"{kid}"}} "#),
        format!(r#"["EdDSA","refrain-stamp+jws","{kid}"]"#),
        format!(r#"{{"alg":"EdDSA","typ":"refrain-stamp+jws","kid":"{kid}"}}{{}}"#),
        String::new(),
        "{}".to_owned(),
    ] {
        assert_malformed(&signed(&header, &payload()));
    }
    let valid_payload = payload();
    for invalid in [
        format!("{valid_payload}{{}}"),
        valid_payload.replace(r#""rev":42"#, r#""rev":42,"rev":43"#),
        valid_payload.replace(r#""rev":42"#, r#""rev":-1"#),
        valid_payload.replace(r#""rev":42,"#, ""),
        valid_payload.replace(r#""rev":42"#, r#""rev":42,"new":1"#),
        valid_payload.replace("ALLOW", "allow"),
        valid_payload.replace(&format!("{}", NOW + 900), &format!("{}", NOW + 901)),
        valid_payload.replace(&format!("{}", NOW + 900), &format!("{NOW}")),
        valid_payload.replace("marketing.email", ""),
        valid_payload.replace("abab", "ABAB"),
        valid_payload.replace(r#""tokens":["1:"#, r#""tokens":["01:"#),
        valid_payload.replace("1:0f", "0:0f"),
        valid_payload.replace(r#""sub":"1"#, r#""sub":"2"#),
        "[]".to_owned(),
        String::new(),
    ] {
        assert_ne!(invalid, valid_payload);
        assert_malformed(&signed(&header(), &invalid));
    }
    let whole = signed(&header(), &valid_payload);
    assert!(keys().verify(&whole, NOW).is_ok());
    for invalid in [
        String::new(),
        "..".to_owned(),
        format!("{whole}="),
        format!("{whole}."),
        format!("{whole}.AAAA"),
        format!(" {whole}"),
        format!("{whole}\n"),
        whole.replace('.', ".."),
        whole.replacen('.', "=.", 1),
        whole.rsplit_once('.').expect("parts").0.to_owned(),
        format!("{}.", whole.rsplit_once('.').expect("parts").0),
        "A".repeat(limits::MAX_STAMP_BYTES),
        "A".repeat(limits::MAX_STAMP_BYTES + 1),
        "é.é.é".to_owned(),
    ] {
        assert_malformed(&invalid);
    }
}

#[test]
fn invalid_claims_are_not_signed() {
    let assert_rejected = |claims: Claims| {
        let result = key(1).sign(&claims);
        assert!(matches!(result, Err(StampError::Malformed(_))), "{claims:?}");
    };
    assert_rejected(Claims { expires_at: NOW + 901, ..claims() });
    assert_rejected(Claims { expires_at: NOW - 1, ..claims() });
    assert_rejected(Claims { tokens: Vec::new(), ..claims() });
    assert_rejected(Claims { purposes: Vec::new(), ..claims() });
    assert_rejected(Claims { purposes: vec!["a".to_owned(); 65], ..claims() });
    assert_rejected(Claims { namespace: String::new(), ..claims() });
    assert_rejected(Claims { service: "a".repeat(129), ..claims() });
    assert_rejected(Claims { decision_id: "a".repeat(257), ..claims() });
    assert_rejected(Claims { cluster_id: String::new(), ..claims() });
    // Each claim is within its own limit, but the whole stamp is too long.
    assert_rejected(Claims { purposes: vec!["a".repeat(128); 64], ..claims() });
}

#[test]
fn offline_evaluation_checks_decision_namespace_purpose_and_expiry() {
    let evaluate = |claims: &Claims, namespace, purpose, now| {
        let stamp = key(1).sign(claims).expect("valid claims");
        keys().judge(&stamp, Wanted { namespace, purpose }, now)
    };
    let Offline::AllowedAsOf(allowed) = evaluate(&claims(), "", "marketing.email", NOW) else {
        panic!("expected an ALLOW");
    };
    assert_eq!(allowed.revision(), 42);
    assert_eq!(allowed.tokens(), claims().tokens);
    assert!(allowed.lives_at(NOW + 899) && !allowed.lives_at(NOW + 900));
    let assert_denied = |claims: &Claims, namespace, purpose, now, reason: Denied| {
        assert_eq!(evaluate(claims, namespace, purpose, now), Offline::Deny(reason));
    };
    let deny = Claims { decision: Stamped::Deny, ..claims() };
    assert_denied(&deny, "", "marketing.email", NOW, Denied::Said { revision: 42 });
    assert_denied(&claims(), "other", "marketing.email", NOW, Denied::NamespaceDiffers);
    for purpose in ["marketing", "marketing.sms", "marketing.email.x", "*", ""] {
        assert_denied(&claims(), "default", purpose, NOW, Denied::PurposeDiffers);
    }
    assert_denied(&claims(), "", "marketing.email", NOW + 900, StampError::Expired.into());
}
