//! JWT parsing and validation.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, Validation, decode};
use refrain_base::clock::Millis;
use refrain_domain::Credential;
use serde_json::{Map, Value};

use super::{Audiences, Issuer, keys::IssuerKey};
use crate::{entry::TokenHash, limits::JWT_LEEWAY_SECONDS};

/// The accepted signature algorithms. Only asymmetric algorithms are allowed. With a symmetric one,
/// the key that verifies tokens could also be used to forge them.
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

/// The error returned when a JWT is invalid. The messages never include token contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JwtError {
    #[error(
        "unsupported token type: send an OIDC ID token or access token that has an `iss` claim and \
         no `crit` header"
    )]
    Kind,
    #[error(
        "the signature algorithm is not supported: configure the issuer to sign tokens with \
         RS256/384/512, PS256/384/512, ES256/384 or EdDSA"
    )]
    Algorithm,
    #[error(
        "the signature does not match any of the issuer's keys: request a new token, and check \
         that its `kid` header refers to a key that the issuer publishes"
    )]
    Signature,
    #[error(
        "the token has expired or has no valid `exp` claim: request a new token from the issuer"
    )]
    Expired,
    #[error("the token is not yet valid: check the clocks on this node and the issuer")]
    NotYetValid,
    #[error(
        "the `aud` claim does not contain a configured audience: request a token for an \
         `audience` that is set in the node's `[[issuer]]` section"
    )]
    Audience,
    #[error(
        "the `sub` claim is missing or empty: configure the issuer to include `sub` in its tokens"
    )]
    Subject,
    #[error(
        "sender-constrained tokens (`cnf` claim) are not supported: request a plain bearer token \
         from the issuer"
    )]
    SenderConstrained,
}

/// A parsed JWT whose signature has not been verified yet. Use its fields only to look up the
/// issuer's key.
pub struct UnverifiedJwt<'a> {
    token: &'a str,
    pub issuer: String,
    /// The key ID from the `kid` header.
    pub key_id: String,
    pub algorithm: Algorithm,
}

/// The claims and caller identity of a verified JWT.
#[derive(Debug, Clone, PartialEq)]
pub struct VerifiedJwt {
    pub claims: Map<String, Value>,
    pub credential: Credential,
    pub expires: Millis,
}

impl<'a> UnverifiedJwt<'a> {
    /// Parses a JWT without verifying it. Returns `None` if `token` does not look like a JWT, so
    /// that the caller can treat it as an opaque access token.
    pub fn parse(token: &'a [u8]) -> Option<Result<Self, JwtError>> {
        let token = std::str::from_utf8(token).ok()?;
        let mut parts = token.split('.');
        let (header, claims) = (decode_segment(parts.next()?)?, decode_segment(parts.next()?)?);
        (parts.next().is_some() && parts.next().is_none())
            .then(|| Self::from_parts(token, &header, &claims))
    }

    fn from_parts(
        token: &'a str,
        header: &Map<String, Value>,
        claims: &Map<String, Value>,
    ) -> Result<Self, JwtError> {
        let text = |object: &Map<String, Value>, name: &str| {
            let text = object.get(name).and_then(Value::as_str);
            text.filter(|value| !value.is_empty()).map(str::to_owned)
        };
        // Check `typ` to reject JWTs meant for logout, proof of possession or security events (RFC
        // 8725, section 3.11).
        let kind = text(header, "typ").unwrap_or_else(|| "jwt".to_owned());
        let kind = kind.to_ascii_lowercase();
        let kind = kind.strip_prefix("application/").unwrap_or(&kind);
        // No critical extensions are supported, so a `crit` header must be rejected (RFC 7515,
        // section 4.1.11).
        if !["jwt", "at+jwt"].contains(&kind) || header.contains_key("crit") {
            return Err(JwtError::Kind);
        }
        let algorithm = text(header, "alg").and_then(|name| name.parse().ok());
        let algorithm = algorithm.filter(|algorithm| ALGORITHMS.contains(algorithm));
        Ok(Self {
            token,
            issuer: text(claims, "iss").ok_or(JwtError::Kind)?,
            key_id: text(header, "kid").ok_or(JwtError::Signature)?,
            algorithm: algorithm.ok_or(JwtError::Algorithm)?,
        })
    }

    /// Verifies the signature with the issuer's `keys`, then validates the issuer, audience,
    /// validity period and subject.
    pub fn verify(
        &self,
        issuer: &Issuer,
        keys: &[IssuerKey],
        now: Millis,
    ) -> Result<VerifiedJwt, JwtError> {
        let mut signature_only = Validation::new(self.algorithm);
        signature_only.required_spec_claims.clear();
        // Disable the library's `exp` and `aud` validation, and validate both claims below instead.
        // The library would use its own clock, and would treat a claim of the wrong type as absent.
        signature_only.validate_exp = false;
        signature_only.validate_aud = false;
        let decoded = keys.iter().find_map(|key| {
            decode::<Map<String, Value>>(self.token, &key.decoding_key, &signature_only).ok()
        });
        let claims = decoded.ok_or(JwtError::Signature)?.claims;
        if claims.get("iss").and_then(Value::as_str) != Some(&issuer.url) {
            return Err(JwtError::Signature);
        }
        let Audiences { client_id, others } = &issuer.audience;
        let is_our_audience =
            |audience: &Value| audience == client_id || others.iter().any(|one| audience == one);
        let audience_matches = match claims.get("aud") {
            Some(Value::Array(audiences)) => audiences.iter().any(is_our_audience),
            Some(audience) => is_our_audience(audience),
            None => false,
        };
        if !audience_matches {
            return Err(JwtError::Audience);
        }
        // Reject security event tokens, such as logout tokens (RFC 8417).
        if claims.contains_key("events") {
            return Err(JwtError::Kind);
        }
        if claims.contains_key("cnf") {
            return Err(JwtError::SenderConstrained);
        }
        let seconds = now.0 / 1_000;
        let expires = claims.get("exp").and_then(numeric_date).ok_or(JwtError::Expired)?;
        let expires = expires.saturating_add(JWT_LEEWAY_SECONDS);
        if expires <= seconds {
            return Err(JwtError::Expired);
        }
        if let Some(not_before) = claims.get("nbf") {
            let not_before = numeric_date(not_before).ok_or(JwtError::NotYetValid)?;
            if not_before > seconds.saturating_add(JWT_LEEWAY_SECONDS) {
                return Err(JwtError::NotYetValid);
            }
        }
        let subject = claims.get("sub").and_then(Value::as_str);
        let subject = subject.filter(|subject| !subject.is_empty()).ok_or(JwtError::Subject)?;
        Ok(VerifiedJwt {
            credential: credential(&issuer.url, subject),
            expires: Millis(expires.saturating_mul(1_000)),
            claims,
        })
    }
}

/// Returns a string claim of a JWT, which the caller must verify separately.
pub fn unverified_claim(token: &[u8], name: &str) -> Option<String> {
    let claims = decode_segment(std::str::from_utf8(token).ok()?.split('.').nth(1)?)?;
    Some(claims.get(name)?.as_str()?.to_owned())
}

/// Derives a caller identity from the issuer and subject, so that all tokens for the same person or
/// pod map to the same identity.
fn credential(issuer: &str, subject: &str) -> Credential {
    let text = format!("issuer {} {issuer} {subject}", issuer.len());
    TokenHash::of(text.as_bytes()).credential()
}

/// Decodes a base64url-encoded JWT segment as a JSON object.
fn decode_segment(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

/// Parses a time in seconds since the Unix epoch, truncating the fraction that some issuers add.
fn numeric_date(value: &Value) -> Option<u64> {
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the value is non-negative, and the cast saturates"
    )]
    let truncate = |real: f64| (real >= 0.0).then_some(real as u64);
    value.as_u64().or_else(|| value.as_f64().and_then(truncate))
}
