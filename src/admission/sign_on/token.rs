//! A signed token: who signed it, whether it may be used here and now, and what it says of its holder.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, Validation, decode};
use refrain_base::clock::Millis;
use refrain_domain::Credential;
use serde_json::{Map, Value};

use super::{Issuer, keys::Key};
use crate::{entry::TokenHash, limits::TOKEN_LEEWAY_SECONDS};

/// All that a token may be signed with: asymmetric algorithms alone, since a shared secret would let Refrain sign too.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
    Algorithm::EdDSA,
];

/// Why a signed token proves nothing here. None of it repeats what the token says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenRefused {
    #[error("it is not one that an issuer signs for callers")]
    Kind,
    #[error("the algorithm of its signature is not accepted")]
    Algorithm,
    #[error("none of the issuer's keys has signed it")]
    Signature,
    #[error("it has expired, or says of no time when it does")]
    Expired,
    #[error("it isn't valid yet: compare the clocks of this node and the issuer")]
    Early,
    #[error("it is for another audience")]
    Audience,
    #[error("it doesn't say whom it is about")]
    Subject,
    #[error("it is bound to a key of its holder, which this version can't verify")]
    Bound,
}

/// A token that looks like a signed one, and what it claims without proof: enough to look for the issuer's key.
pub struct Signed<'a> {
    token: &'a str,
    pub issuer: String,
    /// The key that signed it.
    pub key: String,
    pub algorithm: Algorithm,
}

/// What is known of the holder of a good token.
#[derive(Debug, Clone, PartialEq)]
pub struct Verified {
    pub claims: Map<String, Value>,
    pub credential: Credential,
    pub expires: Millis,
}

impl<'a> Signed<'a> {
    /// None of a token that nobody signed; it may be another one.
    pub fn read(token: &'a [u8]) -> Option<Result<Self, TokenRefused>> {
        let token = std::str::from_utf8(token).ok()?;
        let mut parts = token.split('.');
        let (header, claims) = (json(parts.next()?)?, json(parts.next()?)?);
        (parts.next().is_some() && parts.next().is_none())
            .then(|| Self::of(token, &header, &claims))
    }

    fn of(
        token: &'a str,
        header: &Map<String, Value>,
        claims: &Map<String, Value>,
    ) -> Result<Self, TokenRefused> {
        let text = |all: &Map<String, Value>, name: &str| {
            let text = all.get(name).and_then(Value::as_str);
            text.filter(|it| !it.is_empty()).map(str::to_owned)
        };
        // What another kind of token is for: a sign-out, a proof of possession, an event (RFC 8725, 3.11).
        let kind = text(header, "typ").unwrap_or_else(|| "jwt".to_owned());
        let kind = kind.to_ascii_lowercase();
        let kind = kind.strip_prefix("application/").unwrap_or(&kind);
        // An extension that must be understood is not (RFC 7515, 4.1.11).
        if !["jwt", "at+jwt"].contains(&kind) || header.contains_key("crit") {
            return Err(TokenRefused::Kind);
        }
        let algorithm = text(header, "alg").and_then(|name| name.parse().ok());
        let algorithm = algorithm.filter(|it| ALGORITHMS.contains(it));
        Ok(Self {
            token,
            issuer: text(claims, "iss").ok_or(TokenRefused::Kind)?,
            key: text(header, "kid").ok_or(TokenRefused::Signature)?,
            algorithm: algorithm.ok_or(TokenRefused::Algorithm)?,
        })
    }

    /// Verifies the signature by the keys of the issuer that the token names, and that it may be used here and now.
    pub fn verify(
        &self,
        issuer: &Issuer,
        keys: &[Key],
        now: Millis,
    ) -> Result<Verified, TokenRefused> {
        let mut signature_only = Validation::new(self.algorithm);
        signature_only.required_spec_claims.clear();
        // Judged below, by the node's clock, and so that a claim of the wrong type is no missing one.
        signature_only.validate_exp = false;
        signature_only.validate_aud = false;
        let decoded = keys.iter().find_map(|key| {
            decode::<Map<String, Value>>(self.token, &key.verifies, &signature_only).ok()
        });
        let claims = decoded.ok_or(TokenRefused::Signature)?.claims;
        if claims.get("iss").and_then(Value::as_str) != Some(&issuer.url) {
            return Err(TokenRefused::Signature);
        }
        let ours = |one: &Value| one.as_str() == Some(&issuer.audience);
        let for_us = match claims.get("aud") {
            Some(Value::Array(all)) => all.iter().any(ours),
            Some(one) => ours(one),
            None => false,
        };
        if !for_us {
            return Err(TokenRefused::Audience);
        }
        // A security event, such as a sign-out (RFC 8417).
        if claims.contains_key("events") {
            return Err(TokenRefused::Kind);
        }
        if claims.contains_key("cnf") {
            return Err(TokenRefused::Bound);
        }
        let seconds = now.0 / 1_000;
        let expires = claims
            .get("exp")
            .and_then(time)
            .ok_or(TokenRefused::Expired)?;
        let expires = expires.saturating_add(TOKEN_LEEWAY_SECONDS);
        if expires <= seconds {
            return Err(TokenRefused::Expired);
        }
        if let Some(from) = claims.get("nbf") {
            let from = time(from).ok_or(TokenRefused::Early)?;
            if from > seconds.saturating_add(TOKEN_LEEWAY_SECONDS) {
                return Err(TokenRefused::Early);
            }
        }
        let subject = claims.get("sub").and_then(Value::as_str);
        let subject = subject.filter(|it| !it.is_empty());
        let subject = subject.ok_or(TokenRefused::Subject)?;
        Ok(Verified {
            credential: credential(&issuer.url, subject),
            expires: Millis(expires.saturating_mul(1_000)),
            claims,
        })
    }
}

/// The same for all tokens of one person or pod, and another for each.
fn credential(issuer: &str, subject: &str) -> Credential {
    let text = format!("issuer {} {issuer} {subject}", issuer.len());
    TokenHash::of(text.as_bytes()).credential()
}

/// A part of a token.
fn json(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

/// Seconds since 1970; some issuers add a fraction.
fn time(value: &Value) -> Option<u64> {
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is positive, and what is too large becomes the largest"
    )]
    let whole = |real: f64| (real >= 0.0).then_some(real as u64);
    value.as_u64().or_else(|| value.as_f64().and_then(whole))
}
