//! OIDC authentication of pods (service account tokens) and people (SSO).

mod jwt;
mod keys;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
    sync::Arc,
};

use serde::Deserialize;
use serde_json::{Map, Value};

pub use self::{
    jwt::{JwtError, unverified_claim},
    keys::{IssuerKeyCache, IssuerKeys, IssuerKeysError, parse_max_age},
};
pub(super) use self::{
    jwt::{UnverifiedJwt, VerifiedJwt},
    keys::KeyLookupError,
};

/// A trusted OIDC issuer.
///
/// The `Debug` output is hashed into the principals fingerprint, so renaming this type or its
/// fields changes the fingerprint.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Issuer {
    /// The issuer URL, exactly as it appears in the `iss` claim.
    pub url: String,
    /// The accepted `aud` claims. Tokens issued for other services are rejected.
    pub audience: Audiences,
    /// CA certificates for TLS connections to the issuer. Defaults to the system's root
    /// certificates, or to the bundled roots if the system has none.
    pub ca_file: Option<PathBuf>,
    /// The URL of the issuer's JWK set. Defaults to the `jwks_uri` in the discovery document.
    pub jwks_url: Option<String>,
    /// The redirect URI for console login. If unset, the console does not offer SSO with this
    /// issuer.
    pub redirect_url: Option<String>,
    /// A file with the console's client secret, for issuers that require one in addition to PKCE.
    pub client_secret_file: Option<PathBuf>,
    /// The scopes that the console requests besides `openid`. Defaults to `email` and `profile`.
    pub scopes: Option<Vec<String>>,
}

/// The audiences of an issuer's tokens.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Audiences {
    /// The first audience, which is also the console's client ID.
    pub client_id: String,
    pub others: Vec<String>,
}

impl From<&str> for Audiences {
    fn from(client_id: &str) -> Self {
        Self { client_id: client_id.to_owned(), others: Vec::new() }
    }
}

/// A single audience prints as a string, so that all versions agree on the fingerprint.
impl fmt::Debug for Audiences {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.client_id)?;
        self.others.iter().try_for_each(|other| write!(f, " {other:?}"))
    }
}

/// The path of the console's OIDC redirect endpoint.
pub const OIDC_CALLBACK_PATH: &str = "/console/signed-on";

/// An issuer's discovery document (`OpenID` Connect Discovery 1.0, section 3).
#[derive(Debug, Deserialize)]
pub struct DiscoveryDocument {
    issuer: String,
    pub jwks_uri: String,
    /// The URL of the issuer's login page.
    pub authorization_endpoint: Option<String>,
    /// The URL at which an authorization code is exchanged for a token.
    pub token_endpoint: Option<String>,
    /// The URL that returns the claims of an access token's user.
    pub userinfo_endpoint: Option<String>,
    /// The client authentication methods that the token endpoint supports. Defaults to
    /// `client_secret_basic`.
    #[serde(rename = "token_endpoint_auth_methods_supported")]
    secret_by: Option<Vec<String>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DiscoveryError {
    #[error(
        "the issuer's discovery document is invalid: expected JSON with `issuer` and `jwks_uri`; \
         check `url` in the `[[issuer]]` section"
    )]
    Malformed,
    #[error(
        "the `issuer` field of the OIDC discovery document does not match the configured `url`: \
         set `url` to the exact value of that field"
    )]
    IssuerMismatch,
}

impl DiscoveryDocument {
    pub fn read(issuer: &Issuer, text: &[u8]) -> Result<Self, DiscoveryError> {
        let read: Self = serde_json::from_slice(text).map_err(|_| DiscoveryError::Malformed)?;
        if read.issuer != issuer.url {
            return Err(DiscoveryError::IssuerMismatch);
        }
        Ok(read)
    }

    /// Returns `true` if the client secret must be sent in the form body because the token endpoint
    /// does not support HTTP Basic authentication.
    pub fn requires_secret_in_form(&self) -> bool {
        let methods = self.secret_by.as_ref();
        methods.is_some_and(|methods| !methods.iter().any(|method| method == "client_secret_basic"))
    }
}

/// The issuer and claims that a JWT must have to authenticate as a principal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OidcIdentity {
    pub issuer: Arc<Issuer>,
    /// The required claims. All of them must match, and there must be at least one.
    pub claims: BTreeMap<String, Claim>,
}

/// The required value of a claim.
///
/// The `Debug` output is hashed into the principals fingerprint, so renaming a variant changes the
/// fingerprint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Claim {
    /// Matches this string, or an array that contains it.
    Text(String),
    Truth(bool),
    /// Matches an object that has all of these claims.
    Nested(BTreeMap<String, Claim>),
}

impl Issuer {
    /// Returns the URL of the discovery document.
    pub fn discovery_url(&self) -> String {
        let url = self.url.trim_end_matches('/');
        format!("{url}/.well-known/openid-configuration")
    }

    /// Returns `true` if the issuer URL is plain HTTP on a loopback host.
    pub fn is_local(&self) -> bool {
        is_local(&self.url)
    }

    /// Returns `true` if `url` is an acceptable endpoint for this issuer. HTTPS is always accepted.
    /// Plain HTTP is accepted only if both `url` and the issuer are on a loopback host.
    pub fn allows_endpoint(&self, url: &str) -> bool {
        is_endpoint_url(url) && (is_https(without_query(url)) || self.is_local())
    }

    /// Returns the `scope` parameter of an authorization request.
    pub fn scope(&self) -> String {
        let Some(scopes) = &self.scopes else {
            return "openid email profile".to_owned();
        };
        let others = scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
        ["openid"].into_iter().chain(others).collect::<Vec<_>>().join(" ")
    }
}

/// Like [`is_issuer_url`], but allows a query string, which endpoint URLs may have (RFC 6749,
/// sections 3.1 and 3.2).
pub fn is_endpoint_url(url: &str) -> bool {
    is_issuer_url(without_query(url)) && !url.contains('#') && url.parse::<http::Uri>().is_ok()
}

fn without_query(url: &str) -> &str {
    url.split_once('?').map_or(url, |(before, _)| before)
}

/// Returns `true` if `url` is an acceptable issuer URL: HTTPS, or plain HTTP on a loopback host.
pub fn is_issuer_url(url: &str) -> bool {
    is_https(url) || is_local(url)
}

fn is_https(url: &str) -> bool {
    host(url, "https").is_some()
}

fn is_local(url: &str) -> bool {
    host(url, "http").is_some_and(|host| ["127.0.0.1", "[::1]", "localhost"].contains(&&*host))
}

/// Returns the host of `url`. Returns `None` if the URL has a different scheme, or contains user
/// info, a query or a fragment.
fn host(url: &str, scheme: &str) -> Option<String> {
    let uri: http::Uri = url.parse().ok()?;
    let plain =
        uri.scheme_str() == Some(scheme) && uri.query().is_none() && !url.contains(['@', '#']);
    uri.host().filter(|host| plain && !host.is_empty()).map(str::to_owned)
}

/// Returns whether `claims` has all the `required` claims. With `split_scopes`, the top-level
/// claims `scope` and `scp` are space-separated lists (RFC 8693, section 4.2).
pub(super) fn has_claims(
    claims: &Map<String, Value>,
    required: &BTreeMap<String, Claim>,
    split_scopes: bool,
) -> bool {
    let matches = |(name, required)| has_claim(claims, name, required, split_scopes);
    !required.is_empty() && required.iter().all(matches)
}

fn has_claim(
    claims: &Map<String, Value>,
    name: &String,
    required: &Claim,
    split_scopes: bool,
) -> bool {
    match (required, claims.get(name)) {
        (Claim::Text(required), Some(Value::String(text))) => {
            let is_list = split_scopes && matches!(name.as_str(), "scope" | "scp");
            text == required || is_list && text.split(' ').any(|scope| scope == required)
        }
        (Claim::Text(required), Some(Value::Array(values))) => {
            values.iter().any(|value| value.as_str() == Some(required))
        }
        (Claim::Truth(required), Some(Value::Bool(actual))) => actual == required,
        (Claim::Nested(required), Some(Value::Object(inner))) => has_claims(inner, required, false),
        _ => false,
    }
}

/// Names the claims that `rules` have missed, without their values.
pub(super) fn missed_claims<'a>(
    claims: &Map<String, Value>,
    rules: impl Iterator<Item = &'a OidcIdentity>,
) -> String {
    let required = rules.flat_map(|rule| &rule.claims);
    let missed = required.filter(|(name, required)| !has_claim(claims, name, required, true));
    let missed: BTreeSet<String> = missed
        .map(|(name, _)| {
            let problem = if claims.contains_key(name) { "differs" } else { "is missing" };
            format!("`{name}` {problem}")
        })
        .collect();
    Vec::from_iter(missed).join(", ")
}

impl OidcIdentity {
    /// Returns a canonical string for the principals fingerprint.
    pub(super) fn canonical(&self) -> String {
        format!("issuer={:?} claims={:?}", self.issuer, self.claims)
    }
}
