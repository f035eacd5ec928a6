//! Tests for sealing, unsealing and rewrapping evidence.

use super::*;

fn evidence() -> Evidence {
    Evidence {
        statement: "ticked the box on the sign-up page".to_owned(),
        ip_address: "192.0.2.1".to_owned(),
        user_agent: "Mozilla".to_owned(),
    }
}

fn test_sealer(operator_secret: u8, node_secret: u8) -> Sealer {
    SealingKey::new(&[operator_secret; 32]).sealer(7, &[node_secret; 32])
}

#[test]
fn unseal_requires_matching_key_and_intact_ciphertext() {
    let wrapper = test_sealer(1, 1);
    let sealed = wrapper.seal(&evidence(), &[5; SEALING_RANDOM_BYTES]).unwrap();
    assert_eq!(wrapper.unseal(&sealed.bytes, &sealed.key).unwrap(), evidence());
    // Unsealing requires both the operator's secret and the node's secret.
    for other in [test_sealer(2, 1), test_sealer(1, 2)] {
        assert_eq!(other.unseal(&sealed.bytes, &sealed.key), Err(UnsealError));
        let claimed = WrappedKey { under: other.id(), ..sealed.key };
        assert_eq!(other.unseal(&sealed.bytes, &claimed), Err(UnsealError));
    }
    for damaged in 0..sealed.bytes.len() {
        let mut bytes = sealed.bytes.to_vec();
        bytes[damaged] ^= 1;
        let opened = wrapper.unseal(&bytes, &sealed.key);
        assert_ne!(opened, Ok(Evidence::default()));
        assert_ne!(opened, Ok(evidence()), "byte {damaged}");
    }
    for cut in 0..sealed.bytes.len() {
        let opened = wrapper.unseal(&sealed.bytes[..cut], &sealed.key);
        assert_eq!(opened, Err(UnsealError));
    }
    for damaged in 0..48 {
        let mut key = sealed.key;
        key.wrapped[damaged] ^= 1;
        assert_eq!(wrapper.unseal(&sealed.bytes, &key), Err(UnsealError));
    }
}

#[test]
fn rewrapped_key_opens_only_under_new_wrapping_key() {
    let (old, new) = (test_sealer(1, 1), test_sealer(1, 2));
    assert_eq!((old.id().node_id(), new.id().node_id()), (7, 7));
    assert_ne!(old.id(), new.id());
    let sealed = old.seal(&evidence(), &[5; SEALING_RANDOM_BYTES]).unwrap();
    let rewrapped = old.rewrap(&sealed.key, &new, &[6; 24]).unwrap();
    assert_eq!(new.unseal(&sealed.bytes, &rewrapped).unwrap(), evidence());
    assert_eq!(old.unseal(&sealed.bytes, &rewrapped), Err(UnsealError));
    assert_eq!(new.rewrap(&sealed.key, &old, &[6; 24]), Err(UnsealError));
}

#[test]
fn ciphertext_and_debug_output_hide_secrets() {
    let wrapper = test_sealer(1, 1);
    let sealed = wrapper.seal(&evidence(), &[5; SEALING_RANDOM_BYTES]).unwrap();
    let plaintext = b"ticked";
    assert!(!sealed.bytes.windows(plaintext.len()).any(|w| w == plaintext));
    for output in [
        format!("{:?}", evidence()),
        format!("{sealed:?}"),
        format!("{wrapper:?}"),
        format!("{:?}", sealed.key),
        format!("{:?}", SealingKey::new(&[1; 32])),
    ] {
        assert!(!output.contains("ticked") && !output.contains('['), "{output}");
    }
}

#[test]
fn retry_has_same_digest() {
    let wrapper = test_sealer(1, 1);
    let first = wrapper.seal(&evidence(), &[5; SEALING_RANDOM_BYTES]).unwrap();
    let again = wrapper.seal(&evidence(), &[6; SEALING_RANDOM_BYTES]).unwrap();
    assert_ne!(first.bytes, again.bytes);
    assert_eq!(first.digest, again.digest);
    let node = |secret| {
        let key = SealingKey::new(&[secret; 32]).with_token_key(&TokenKey::new([9; 32]));
        let wrapper = key.sealer(7, &[secret; 32]);
        wrapper.seal(&evidence(), &[8; SEALING_RANDOM_BYTES]).unwrap()
    };
    assert_ne!(node(1).key, node(2).key);
    assert_eq!(node(1).digest, node(2).digest);
    assert_ne!(node(1).digest, first.digest);
    let mut other = evidence();
    other.statement.push('!');
    let other = wrapper.seal(&other, &[7; SEALING_RANDOM_BYTES]).unwrap();
    assert_ne!(first.digest, other.digest);
}

#[test]
fn oversized_or_empty_evidence_is_rejected() {
    let wrapper = test_sealer(1, 1);
    let mut largest = Evidence {
        statement: "s".repeat(limits::MAX_EVIDENCE_STATEMENT_BYTES),
        ip_address: "i".repeat(limits::MAX_EVIDENCE_IP_ADDRESS_BYTES),
        user_agent: "u".repeat(limits::MAX_EVIDENCE_USER_AGENT_BYTES),
    };
    let sealed = wrapper.seal(&largest, &[5; SEALING_RANDOM_BYTES]).unwrap();
    assert!(sealed.bytes.len() <= limits::MAX_SEALED_EVIDENCE_BYTES);
    largest.user_agent.push('u');
    let rejection = wrapper.seal(&largest, &[5; SEALING_RANDOM_BYTES]).unwrap_err();
    assert_eq!(rejection.reason(), "EVIDENCE_INVALID");
    let empty = wrapper.seal(&Evidence::default(), &[5; SEALING_RANDOM_BYTES]);
    assert_eq!(empty.unwrap_err().reason(), "EVIDENCE_REQUIRED");
}
