//! Signing and parsing of stamps in the JWS compact serialization.

use std::fmt;

use aws_lc_rs::signature::Ed25519KeyPair;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ed25519_dalek::Signature;
use refrain_base::limits;
use serde::{Deserialize, Serialize};

use super::{StampError, claims::Claims, public_key::PublicKey};

/// The only supported signature algorithm (RFC 8037).
pub(super) const ALGORITHM: &str = "EdDSA";

/// The `typ` header value, which distinguishes stamps from other signed objects.
const TYPE: &str = "refrain-stamp+jws";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Header<'a> {
    alg: &'a str,
    typ: &'a str,
    kid: &'a str,
}

/// The Ed25519 private key with which a node signs stamps.
pub struct SigningKey {
    /// Signing is the most expensive part of a check that returns a stamp, so this key uses
    /// AWS-LC's fast assembly implementation. Verification uses `ed25519-dalek`, because AWS-LC
    /// does not offer strict verification.
    secret: Ed25519KeyPair,
    public: PublicKey,
}

impl SigningKey {
    /// Creates a signing key from a secret, random 32-byte seed.
    #[expect(clippy::expect_used, reason = "`from_seed_unchecked` accepts any 32-byte seed")]
    pub fn new(secret: &[u8; 32]) -> Self {
        Self {
            secret: Ed25519KeyPair::from_seed_unchecked(secret)
                .expect("an Ed25519 seed must be 32 bytes long"),
            public: PublicKey::new(ed25519_dalek::SigningKey::from_bytes(secret).verifying_key()),
        }
    }

    /// Returns the corresponding public key.
    pub fn public(&self) -> PublicKey {
        self.public.clone()
    }

    /// Signs `claims` and returns the stamp.
    ///
    /// # Errors
    ///
    /// Returns [`StampError::Malformed`] if the claims are invalid or the stamp would be too long.
    pub fn sign(&self, claims: &Claims) -> Result<String, StampError> {
        claims.check()?;

        let header = Header { alg: ALGORITHM, typ: TYPE, kid: self.public.kid() };
        let serialize_error = |_| StampError::Malformed("cannot serialize to JSON");
        let header = serde_json::to_vec(&header).map_err(serialize_error)?;
        let claims = serde_json::to_vec(claims).map_err(serialize_error)?;
        let stamp = self.compact(&header, &claims);
        if stamp.len() > limits::MAX_STAMP_BYTES {
            return Err(StampError::Malformed(TOO_LONG));
        }
        Ok(stamp)
    }

    /// Signs a header and payload, and returns the JWS compact serialization (RFC 7515, section
    /// 7.1).
    pub(super) fn compact(&self, header: &[u8], payload: &[u8]) -> String {
        let mut text = URL_SAFE_NO_PAD.encode(header);
        text.push('.');
        URL_SAFE_NO_PAD.encode_string(payload, &mut text);
        let signature = self.secret.sign(text.as_bytes());
        text.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut text);
        text
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(secret)")
    }
}

const TOO_LONG: &str = "longer than 8,192 bytes";

/// A parsed stamp whose signature has not been verified yet.
pub(super) struct Parts<'a> {
    signed: &'a str,
    payload: Vec<u8>,
    signature: Signature,
    pub(super) kid: String,
}

impl<'a> Parts<'a> {
    pub(super) fn parse(stamp: &'a str) -> Result<Self, StampError> {
        if stamp.len() > limits::MAX_STAMP_BYTES {
            return Err(StampError::Malformed(TOO_LONG));
        }
        let wrong_part_count = StampError::Malformed("expected three dot-separated parts");
        let (signed, signature) = stamp.rsplit_once('.').ok_or(wrong_part_count)?;
        let (header, payload) = signed.split_once('.').ok_or(wrong_part_count)?;
        // This also rejects input with more than three parts. The extra dots end up in `payload`,
        // which then fails to decode as base64url.
        let decoded = |part: &str| {
            URL_SAFE_NO_PAD
                .decode(part)
                .map_err(|_| StampError::Malformed("a JWS segment is not valid unpadded base64url"))
        };
        let header = decoded(header)?;
        let payload = decoded(payload)?;
        let signature = decoded(signature)?;
        let signature = Signature::from_slice(&signature)
            .map_err(|_| StampError::Malformed("the signature must be 64 bytes long"))?;
        Ok(Self { signed, payload, signature, kid: key_id(&header)? })
    }

    /// Verifies the signature with `key` and returns the payload.
    pub(super) fn payload(&self, key: &PublicKey) -> Result<&[u8], StampError> {
        key.verifying()
            .verify_strict(self.signed.as_bytes(), &self.signature)
            .map_err(|_| StampError::BadSignature)?;
        Ok(&self.payload)
    }

    /// Parses the claims without verifying the signature.
    pub(super) fn unverified(&self) -> Result<Claims, StampError> {
        claims(&self.payload)
    }
}

impl Claims {
    /// Parses a stamp without verifying its signature.
    ///
    /// The result may be forged. Use [`KeySet::verify`](super::KeySet::verify) before you trust it.
    pub fn unverified(stamp: &str) -> Result<Self, StampError> {
        Parts::parse(stamp)?.unverified()
    }
}

pub(super) fn claims(payload: &[u8]) -> Result<Claims, StampError> {
    // Require a JSON object, because Serde would also accept an array of the field values.
    let claims = (payload.first() == Some(&b'{'))
        .then(|| serde_json::from_slice::<Claims>(payload).ok())
        .flatten()
        .ok_or(StampError::Malformed("invalid claims"))?;
    claims.check()?;
    Ok(claims)
}

/// Returns the key ID from a header.
///
/// The header must match the canonical encoding byte for byte, which rules out other algorithms,
/// `crit`, `jwk` and duplicate fields.
fn key_id(header: &[u8]) -> Result<String, StampError> {
    let invalid = StampError::Malformed("invalid header");
    let parsed: Header<'_> = serde_json::from_slice(header).map_err(|_| invalid)?;
    let canonical = Header { alg: ALGORITHM, typ: TYPE, kid: parsed.kid };
    let canonical = serde_json::to_vec(&canonical).map_err(|_| invalid)?;
    if canonical != header {
        return Err(invalid);
    }
    Ok(parsed.kid.to_owned())
}
