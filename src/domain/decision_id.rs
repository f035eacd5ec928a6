//! Decision IDs: authenticated tokens that prove a past decision without the need to log every
//! check.

use std::slice;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hmac::{Hmac, Mac as _};
use sha2::Sha256;

use super::derived_key::{DerivedKey, MAC_BYTES};
use crate::{Decision, Millis, Namespace, PurposeName, Revision, SubjectToken, TokenRole, limits};

/// The format version, stored in the first byte of an ID.
const FORMAT_VERSION: u8 = 1;

/// Length in bytes of each per-identifier tag. A 64-bit tag is sufficient because an attacker can
/// only test a guess by sending it to a node.
const TAG_BYTES: usize = 8;

/// Length in bytes of the encoded decision at the start of an ID.
const PAYLOAD_BYTES: usize = 1 + 8 + 8 + 8 + 1;

const KEY_CONTEXT: &[u8] = b"refrain decision id 1";

/// The MAC key for decision IDs. It is derived from the cluster's token key, so any node can verify
/// an ID issued by another.
pub struct DecisionKey(DerivedKey);

/// The inputs of a check. A decision ID is valid only for the scope that it was issued for.
pub struct DecisionScope<'a> {
    pub namespace: &'a Namespace,
    /// The subject's tokens, in any order.
    pub tokens: &'a [SubjectToken],
    pub purpose: &'a PurposeName,
    /// The name of the calling service, or empty if it did not provide one.
    pub service: &'a str,
}

/// The result of a check, as encoded in a decision ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecisionResult {
    /// The ID of the node that made the decision.
    pub node: u64,
    pub revision: Revision,
    pub evaluated_at: Millis,
    pub decision: Decision,
}

impl DecisionKey {
    pub fn derive(token_key: &[u8; 32]) -> Self {
        Self(DerivedKey::new(token_key, KEY_CONTEXT))
    }

    /// Returns the ID for a decision, as 56 base64url characters.
    ///
    /// If the scope has several identifiers, the ID is followed by a dot and one MAC tag per
    /// identifier. The tags make the ID valid for any subset of those identifiers.
    pub fn issue(&self, scope: &DecisionScope<'_>, result: &DecisionResult) -> String {
        self.issuer(scope, result).issue(scope.tokens)
    }

    /// Returns an issuer of IDs for decisions that differ only in their tokens.
    pub fn issuer(&self, scope: &DecisionScope<'_>, result: &DecisionResult) -> DecisionIssuer {
        self.issuer_for(encode(result), scope)
    }

    /// Starts the MAC with the encoded decision and the scope's names, which are length-prefixed.
    fn issuer_for(
        &self,
        payload: [u8; PAYLOAD_BYTES],
        scope: &DecisionScope<'_>,
    ) -> DecisionIssuer {
        let mut prefix = self.0.mac().chain_update(payload);
        for text in [scope.namespace.as_str(), scope.purpose.as_str(), scope.service] {
            prefix.update(&(text.len() as u64).to_be_bytes());
            prefix.update(text.as_bytes());
        }
        DecisionIssuer { payload, prefix }
    }

    /// Verifies and decodes a decision ID, or returns `None` if the ID is invalid. An ID is valid
    /// if this cluster issued it for `scope`. The ID may also have been issued for a superset of
    /// the identifiers in `scope`.
    pub fn verify(&self, id: &str, scope: &DecisionScope<'_>) -> Option<DecisionResult> {
        // Split off the optional suffix after the dot. The suffix normally contains one
        // authentication tag per identifier. If the ID comes from a stamp, the suffix instead
        // encodes the `TokenRole` of each token in the stamp.
        let (id, tags) = id.split_once('.').unwrap_or((id, ""));
        let bytes = URL_SAFE_NO_PAD.decode(id).ok()?;
        let (payload, mac) = bytes.split_at_checked(PAYLOAD_BYTES)?;
        let payload: &[u8; PAYLOAD_BYTES] = payload.try_into().ok()?;
        if mac.len() != MAC_BYTES {
            return None;
        }
        let issuer = self.issuer_for(*payload, scope);
        if verify_slices_are_equal(&issuer.mac(scope.tokens)[..MAC_BYTES], mac).is_err() {
            issuer.verify_tags(tags, scope.tokens)?;
        }
        decode(payload)
    }
}

/// Issues IDs for one result, namespace, purpose and service.
pub struct DecisionIssuer {
    payload: [u8; PAYLOAD_BYTES],
    /// The MAC state after everything except the tokens.
    prefix: Hmac<Sha256>,
}

impl DecisionIssuer {
    /// Returns the ID for a subject. See [`DecisionKey::issue`] for the format.
    pub fn issue(&self, tokens: &[SubjectToken]) -> String {
        let mut id = String::new();
        self.issue_into(tokens, &mut id);
        id
    }

    /// Like [`Self::issue`], but replaces the contents of `id`.
    pub fn issue_into(&self, tokens: &[SubjectToken], id: &mut String) {
        let mut bytes = [0; PAYLOAD_BYTES + MAC_BYTES];
        bytes[..PAYLOAD_BYTES].copy_from_slice(&self.payload);
        bytes[PAYLOAD_BYTES..].copy_from_slice(&self.mac(tokens)[..MAC_BYTES]);
        let mut text = [0; (PAYLOAD_BYTES + MAC_BYTES) / 3 * 4];
        // The buffer has the exact length of the encoding, which is ASCII.
        let length = URL_SAFE_NO_PAD.encode_slice(bytes, &mut text);
        id.clear();
        id.push_str(std::str::from_utf8(&text[..length.unwrap_or_default()]).unwrap_or_default());
        if (2..=limits::MAX_IDENTIFIERS).contains(&primary(tokens).count()) {
            let mut tags = Vec::new();
            for single in primary(tokens) {
                tags.extend_from_slice(&self.mac(slice::from_ref(single))[..TAG_BYTES]);
            }
            id.push('.');
            URL_SAFE_NO_PAD.encode_string(tags, id);
        }
    }

    /// Returns `Some` if `tags` contains a valid tag for every identifier in `tokens`.
    fn verify_tags(&self, tags: &str, tokens: &[SubjectToken]) -> Option<()> {
        if tags.len() > limits::MAX_DECISION_ID_BYTES || primary(tokens).next().is_none() {
            return None;
        }
        let tags = URL_SAFE_NO_PAD.decode(tags).ok()?;
        let is_tagged = |single: &SubjectToken| {
            let mac = self.mac(slice::from_ref(single));
            let mut tags = tags.as_chunks::<TAG_BYTES>().0.iter();
            tags.any(|tag| verify_slices_are_equal(&mac[..TAG_BYTES], tag).is_ok())
        };
        primary(tokens).all(is_tagged).then_some(())
    }

    /// Completes the MAC with the primary tokens in ascending order.
    fn mac(&self, tokens: &[SubjectToken]) -> [u8; 32] {
        let mut mac = self.prefix.clone();
        let encoded = || primary(tokens).map(|subject| subject.token.to_bytes());
        if let (Some(only), None) = (encoded().next(), encoded().nth(1)) {
            mac.update(&only);
        } else {
            let mut sorted: Vec<_> = encoded().collect();
            sorted.sort_unstable();
            mac.update(sorted.as_flattened());
        }
        mac.finalize().into_bytes().into()
    }
}

/// Returns the primary token of each identifier.
fn primary(tokens: &[SubjectToken]) -> impl Iterator<Item = &SubjectToken> {
    tokens.iter().filter(|token| token.role == TokenRole::Primary)
}

fn encode(result: &DecisionResult) -> [u8; PAYLOAD_BYTES] {
    let mut payload = [0; PAYLOAD_BYTES];
    payload[0] = FORMAT_VERSION;
    payload[1..9].copy_from_slice(&result.node.to_be_bytes());
    payload[9..17].copy_from_slice(&result.revision.to_be_bytes());
    payload[17..25].copy_from_slice(&result.evaluated_at.0.to_be_bytes());
    payload[25] = match result.decision {
        Decision::Deny => 1,
        Decision::Allow => 2,
    };
    payload
}

fn decode(payload: &[u8; PAYLOAD_BYTES]) -> Option<DecisionResult> {
    let number = |at: usize| {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&payload[at..at + 8]);
        u64::from_be_bytes(bytes)
    };
    if payload[0] != FORMAT_VERSION {
        return None;
    }
    Some(DecisionResult {
        node: number(1),
        revision: number(9),
        evaluated_at: Millis(number(17)),
        decision: match payload[25] {
            1 => Decision::Deny,
            2 => Decision::Allow,
            _ => return None,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{IdentifierType, Token};

    fn token(byte: u8) -> SubjectToken {
        SubjectToken::new(
            IdentifierType::parse("email").expect("type"),
            Token { generation: 1, bytes: [byte; 16] },
        )
    }

    #[test]
    fn id_is_valid_only_for_its_scope() {
        let key = DecisionKey::derive(&[7; 32]);
        let namespace = Namespace::default_namespace();
        let purpose = PurposeName::parse("marketing.email").expect("purpose");
        let tokens = [token(1), token(2)];
        let scope = DecisionScope {
            namespace: &namespace,
            tokens: &tokens,
            purpose: &purpose,
            service: "mailer",
        };
        let result = DecisionResult {
            node: 0xfeed,
            revision: 42,
            evaluated_at: Millis(1_700_000_000_000),
            decision: Decision::Allow,
        };
        let id = key.issue(&scope, &result);
        assert_eq!(id.len(), 56 + 1 + 22);
        assert_eq!(key.verify(&id, &scope), Some(result));

        let reversed = [token(2), token(1)];
        let same = DecisionScope { tokens: &reversed, ..scope };
        assert_eq!(key.verify(&id, &same), Some(result), "token order must not matter");

        // The decision ID is valid for each identifier in the original check, but not for any other
        // identifier.
        let mixed = [token(1), token(3)];
        let with_tokens = |tokens| DecisionScope { tokens, ..scope };
        assert_eq!(key.verify(&id, &with_tokens(&tokens[..1])), Some(result));
        assert_eq!(key.verify(&id, &with_tokens(&tokens[1..])), Some(result));
        assert_eq!(key.verify(&id, &with_tokens(&mixed[1..])), None);
        assert_eq!(key.verify(&id, &with_tokens(&mixed)), None);
        assert_eq!(key.verify(&id, &with_tokens(&[])), None);
        let max_tokens: Vec<_> = (1..=16).map(token).collect();
        let longest = key.issue(&with_tokens(&max_tokens), &result);
        assert!(longest.len() <= limits::MAX_DECISION_ID_BYTES);
        assert_eq!(key.verify(&longest, &with_tokens(&max_tokens[7..9])), Some(result));
        let single_id = key.issue(&with_tokens(&tokens[..1]), &result);
        assert_eq!(single_id.len(), 56);
        let mut reused = longest;
        key.issuer(&scope, &result).issue_into(&tokens[..1], &mut reused);
        assert_eq!(reused, single_id);
        assert_eq!(key.verify(&single_id, &with_tokens(&tokens)), None);

        let other = DecisionScope { service: "mailer2", ..scope };
        assert_eq!(key.verify(&id, &other), None);
        assert_eq!(DecisionKey::derive(&[8; 32]).verify(&id, &scope), None);

        let assert_forgery_rejected = |id: &str, at: usize, tokens| {
            let mut forged = id.to_owned().into_bytes();
            forged[at] = if forged[at] == b'A' { b'Z' } else { b'A' };
            let forged = String::from_utf8(forged).expect("ascii");
            assert_eq!(key.verify(&forged, &with_tokens(tokens)), None, "{at}");
        };
        (0..56).for_each(|at| assert_forgery_rejected(&single_id, at, &tokens[..1]));
        // Tamper with the encoded decision, then with the first identifier's tag.
        (0..34).for_each(|at| assert_forgery_rejected(&id, at, &tokens));
        (57..67).for_each(|at| assert_forgery_rejected(&id, at, &tokens[..1]));
        for wrong in ["", "AAAA", "not base64!"] {
            assert_eq!(key.verify(wrong, &scope), None);
        }
    }
}
