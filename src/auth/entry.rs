//! A configured principal: its name, credentials and grants.

use std::{collections::BTreeSet, fmt};

use refrain_domain::{Credential, Principal, ServiceName};
use sha2::{Digest as _, Sha256};

use super::{
    oidc::OidcIdentity,
    permission::Permission,
    rate_limit::Allowance,
    requirement::{Grant, Requirement},
};
use crate::limits;

/// The SHA-256 hash of an access token. Only the hash is configured and stored, never the token.
/// The `Debug` output omits the hash.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct TokenHash([u8; 32]);

impl TokenHash {
    pub fn of(token: &[u8]) -> Self {
        Self(Sha256::digest(token).into())
    }

    /// Parses 64 hex digits.
    pub fn parse(digits: &str) -> Option<Self> {
        let mut hash = [0; 32];
        hex::decode_to_slice(digits, &mut hash).ok()?;
        Some(Self(hash))
    }

    /// Derives a stable identifier for the caller from the token hash. The identifier is the same
    /// on every node and cannot be used to authenticate.
    pub(super) fn credential(self) -> Credential {
        Credential::from_token_hash(self.0)
    }

    pub fn to_hex(self) -> String {
        hex::encode(self.0)
    }
}

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenHash(..)")
    }
}

/// Derives a caller identity from the names in a client certificate.
pub(super) fn certificate_credential(names: &[String]) -> Credential {
    // Hash all of the certificate's names, in sorted order. Different nodes may recognize the
    // certificate by different names, but every node must derive the same identity.
    let names: BTreeSet<&String> = names.iter().collect();
    TokenHash::of(format!("certificate {names:?}").as_bytes()).credential()
}

/// A configured principal. It can authenticate with any one of its access tokens, certificate names
/// or OIDC claim sets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrincipalEntry {
    pub name: Principal,
    /// Hashes of the principal's access tokens. Several can be valid during a rotation.
    pub tokens: Vec<TokenHash>,
    /// Client certificate names that identify the principal.
    pub certificate: Vec<String>,
    /// The OIDC issuer and claims that identify the principal.
    pub oidc: Option<OidcIdentity>,
    pub grants: Vec<Grant>,
    /// The services that the principal may act as. An override for one of these services applies to
    /// the principal's checks. `None` allows any service.
    pub services: Option<Vec<ServiceName>>,
    pub allowance: Allowance,
}

impl PrincipalEntry {
    /// Creates a principal that authenticates with access tokens and may act as any service.
    pub fn new(name: Principal, tokens: Vec<TokenHash>, grants: Vec<Grant>) -> Self {
        Self {
            name,
            tokens,
            certificate: Vec::new(),
            oidc: None,
            grants,
            services: None,
            allowance: Allowance::default(),
        }
    }

    pub(super) fn has_permission(&self, permission: Permission) -> bool {
        let requirement = Requirement::anywhere(permission);
        self.grants.iter().any(|grant| grant.covers(&requirement, None))
    }

    /// Returns a canonical text form of the principal, with one line per credential, for computing
    /// the configuration fingerprint. Equal principals produce identical lines.
    pub(super) fn canonical(&self) -> impl Iterator<Item = String> {
        let grants: Vec<String> = self.grants.iter().map(Grant::canonical).collect();
        let mut rest = grants.join(";");
        // Append the service list only if one is configured. A principal without a list then has
        // the same fingerprint as in older versions.
        if let Some(services) = &self.services {
            let names: BTreeSet<&str> = services.iter().map(ServiceName::as_str).collect();
            rest.push_str(" services=");
            rest.push_str(&names.into_iter().collect::<Vec<_>>().join(","));
        }
        if self.allowance != Allowance::default() {
            rest = format!("{rest} {:?}", self.allowance);
        }
        let tokens = self.tokens.iter().map(|token| token.to_hex());
        let names = self.certificate.iter().map(|name| format!("certificate={name}"));
        let oidc = self.oidc.as_ref().map(OidcIdentity::canonical);
        tokens
            .chain(names)
            .chain(oidc)
            .map(move |credential| format!("{} {credential} {rest}\n", self.name))
    }
}

/// The error returned when a principal cannot be added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PrincipalEntryError {
    #[error(
        "too many principals: a node can be configured with at most {}",
        limits::MAX_PRINCIPALS
    )]
    TooManyPrincipals,
    #[error("too many grants: a principal can have at most {}", limits::MAX_GRANTS)]
    TooManyGrants,
    #[error(
        "`token_sha256` must list 1 to {} access token hashes",
        limits::MAX_TOKENS_PER_PRINCIPAL
    )]
    TokenCount,
    #[error("the names `local`, `anonymous`, `cluster` and `link` are reserved")]
    ReservedName,
    #[error("duplicate principal name")]
    DuplicateName,
    /// The token is already used by this or another principal.
    #[error("duplicate token hash")]
    DuplicateToken,
    /// The certificate name is already used by this or another principal.
    #[error("duplicate certificate name")]
    DuplicateCertificate,
    #[error("duplicate OIDC identity: another principal has the same `issuer` and `claims`")]
    DuplicateClaims,
}
