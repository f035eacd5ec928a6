//! Authentication, authorization and rate limiting.
//!
//! A request passes through this crate twice. [`Principals::authenticate`] identifies the caller
//! before the request body is read. After the body is parsed, the `authority` crate checks the
//! required permissions against the caller's grants. The principals can be reloaded at any time;
//! [`PrincipalStore`] holds the current set.

mod authorization;
mod bearer;
mod caller;
mod entry;
mod limits;
mod oidc;
mod permission;
mod pool;
mod principal_store;
mod principals;
mod rate_limit;
mod requirement;
#[cfg(test)]
mod tests;

pub use self::{
    authorization::{
        AuthorizationError, authorize, change, configure, floor, key_export, purpose, requirements,
        settings,
    },
    bearer::Bearer,
    caller::{Caller, PermissionDenied},
    entry::{PrincipalEntry, PrincipalEntryError, TokenHash},
    oidc::{
        Audiences, Claim, DiscoveryDocument, Issuer, IssuerKeyCache, IssuerKeys, IssuerKeysError,
        JwtError, OIDC_CALLBACK_PATH, OidcIdentity, is_endpoint_url, is_issuer_url, parse_max_age,
        unverified_claim,
    },
    permission::{Permission, Permissions},
    pool::{Pool, PoolSlot},
    principal_store::{NoPrincipalsLeft, PrincipalStore},
    principals::{AuthenticationError, PresentedCredentials, Principals},
    rate_limit::{Allowance, RateLimitExceeded, RateLimiter, StreamKind, StreamSlot},
    requirement::{AccessScope, Grant, Requirement, Requirements},
};
