//! The set of configured principals, and authentication against it.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use refrain_base::ignore_poison;
use refrain_domain::{Credential, Millis, Principal, Rejection};
use sha2::{Digest as _, Sha256};

use super::{
    bearer::Bearer,
    caller::{AuthLevel, Caller},
    entry::{PrincipalEntry, PrincipalEntryError, TokenHash, certificate_credential},
    oidc::{Claim, Issuer, JwtError, VerifiedJwt, has_claims, missed_claims},
    permission::{Permission, Permissions},
    requirement::Grant,
};
use crate::limits;

/// The credentials and connection details of a request.
#[derive(Debug, Clone, Copy)]
pub struct PresentedCredentials<'a> {
    pub bearer: Bearer<'a>,
    /// The remote address of the connection.
    pub address: Option<SocketAddr>,
    /// Whether a loopback connection comes from a user other than root and the node's own.
    pub is_other_user: bool,
    /// The names and expiry time of the client certificate.
    pub certificate: Option<(&'a [String], Millis)>,
    /// The request header or protocol version that indicates forwarding by a proxy, if any.
    pub proxied: Option<&'a str>,
}

impl<'a> PresentedCredentials<'a> {
    /// Creates credentials that consist only of an `authorization` header.
    pub fn from_bearer(bearer: Bearer<'a>) -> Self {
        Self { bearer, address: None, is_other_user: false, certificate: None, proxied: None }
    }
}

/// The error returned when a caller cannot be authenticated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthenticationError {
    /// The request came from a non-loopback address, but the node has no principals configured and
    /// was not started with `--insecure`.
    #[error(
        "this node has no principals configured, so it rejects requests from other machines: \
         connect over loopback, or create a principal with `refrain principal new`"
    )]
    NotLoopback,
    #[error(
        "this node has no principals configured, so it accepts requests only from root and from \
         the user that runs it: call it as one of them, or create a principal with `refrain \
         principal new`. To publish the unsubscribe pages, point the proxy at --public-listen"
    )]
    OtherUser,
    #[error(
        "`{header}` indicates that the request came through a proxy, but this node \
         cannot authenticate the request because no principals are configured. Configure \
         principals or call the node directly. Alternatively, start the node with --insecure to \
         trust every client that can reach the proxy"
    )]
    Proxied { header: String },
    #[error("missing access token")]
    TokenMissing,
    #[error("malformed `authorization` header: expected a single value of the form `Bearer TOKEN`")]
    TokenMalformed,
    #[error(
        "unknown access token: check that the token is complete and that its hash or OIDC issuer \
         is configured on this node"
    )]
    TokenUnknown,
    #[error(
        "the client certificate matches no principal: send an access token, or add one of the \
         certificate's names to a principal's `certificate` list"
    )]
    CertificateUnknown,
    /// The certificate was valid during the TLS handshake but has since expired. For a resumed TLS
    /// session, the relevant handshake is the one that first established the session.
    #[error("the client certificate has expired: reconnect with a new certificate")]
    CertificateExpired,
    #[error("invalid JWT: {0}")]
    InvalidJwt(#[from] JwtError),
    #[error(
        "the JWT is valid, but its claims match no principal: ask a cluster administrator to add a \
         principal with matching `issuer` and `claims`"
    )]
    ClaimsUnknown {
        /// The names of the claims that the issuer's rules have missed, for the log.
        missed: String,
    },
    /// The credentials match several principals, so the request is rejected as ambiguous.
    #[error(
        "the credentials match more than one principal on this node: ask a cluster administrator \
         to fix the overlapping `certificate` or `claims` settings"
    )]
    Ambiguous,
    #[error("cannot verify the JWT: {issuer} is temporarily unavailable; try again shortly")]
    IssuerUnavailable { issuer: String },
    #[error("{0}")]
    Name(#[from] Rejection),
}

/// The principals of a node. If there are none, all loopback callers are trusted.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Principals {
    entries: HashMap<Principal, Arc<PrincipalEntry>>,
    by_token: HashMap<TokenHash, (Arc<PrincipalEntry>, Credential)>,
    by_certificate: HashMap<String, Arc<PrincipalEntry>>,
    /// The principals that authenticate through OIDC.
    oidc_entries: Vec<Arc<PrincipalEntry>>,
    issuers: BTreeSet<Arc<Issuer>>,
    /// The number of principals with the `override` permission.
    override_count: usize,
    /// Set only by [`Self::for_demo`], never by configuration.
    pub(super) demo_roles: Vec<Caller>,
}

impl Principals {
    /// Returns an empty set for a node of `refrain demo`, whose local console users can act under
    /// each of `names` with every permission. This defeats two-person approval.
    pub fn for_demo(names: &[&str]) -> Result<Self, Rejection> {
        let mut principals = Self::default();
        for name in names {
            let grants = vec![Grant::unlimited(Permissions::of(&Permission::ALL))];
            let entry = PrincipalEntry::new(Principal::parse(name)?, Vec::new(), grants);
            let role = Caller::new(entry, AuthLevel::OverridesEnabled)
                .with_credential(TokenHash::of(name.as_bytes()).credential());
            principals.demo_roles.push(role);
        }
        Ok(principals)
    }

    /// Returns the roles of a demo node. No token or certificate authenticates as one of them.
    pub fn demo_roles(&self) -> &[Caller] {
        &self.demo_roles
    }

    /// Adds a principal. On error, the set is unchanged.
    pub fn add(&mut self, entry: PrincipalEntry) -> Result<(), PrincipalEntryError> {
        if entry.name.is_reserved() {
            return Err(PrincipalEntryError::ReservedName);
        }
        if self.entries.contains_key(&entry.name) {
            return Err(PrincipalEntryError::DuplicateName);
        }
        if self.entries.len() >= limits::MAX_PRINCIPALS {
            return Err(PrincipalEntryError::TooManyPrincipals);
        }
        let has_other_credentials = !entry.certificate.is_empty() || entry.oidc.is_some();
        let min_tokens = usize::from(!has_other_credentials);
        if !(min_tokens..=limits::MAX_TOKENS_PER_PRINCIPAL).contains(&entry.tokens.len()) {
            return Err(PrincipalEntryError::TokenCount);
        }
        if entry.grants.len() > limits::MAX_GRANTS {
            return Err(PrincipalEntryError::TooManyGrants);
        }
        if !are_new(&entry.tokens, &self.by_token) {
            return Err(PrincipalEntryError::DuplicateToken);
        }
        if !are_new(&entry.certificate, &self.by_certificate) {
            return Err(PrincipalEntryError::DuplicateCertificate);
        }
        let mut others = self.oidc_entries.iter();
        if entry.oidc.is_some() && others.any(|other| other.oidc == entry.oidc) {
            return Err(PrincipalEntryError::DuplicateClaims);
        }
        let entry = Arc::new(entry);
        if let Some(oidc) = &entry.oidc {
            self.issuers.insert(Arc::clone(&oidc.issuer));
            self.oidc_entries.push(Arc::clone(&entry));
        }
        self.override_count += usize::from(entry.has_permission(Permission::Override));
        let tokens = entry.tokens.iter();
        self.by_token
            .extend(tokens.map(|token| (*token, (Arc::clone(&entry), token.credential()))));
        let names = entry.certificate.iter();
        self.by_certificate.extend(names.map(|name| (name.clone(), Arc::clone(&entry))));
        self.entries.insert(entry.name.clone(), entry);
        Ok(())
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn contains(&self, name: &Principal) -> bool {
        self.entries.contains_key(name)
    }

    /// Returns a fingerprint for checking that two nodes have the same principals. It consists of
    /// the number of principals and a hash, and reveals nothing else about them.
    pub fn fingerprint(&self) -> String {
        let entries = self.entries.values();
        let lines: BTreeSet<String> = entries.flat_map(|entry| entry.canonical()).collect();
        let digest = Sha256::new_with_prefix(b"refrain: principals\n")
            .chain_update(lines.into_iter().collect::<String>())
            .finalize();
        format!("{} principals, {}", self.len(), hex::encode(&digest[..8]))
    }

    /// Returns the names of the principals that may specify any service name in a check. These
    /// principals have the `check` permission and no `services` list.
    pub fn without_services(&self) -> BTreeSet<&str> {
        let entries = self.entries.values();
        entries
            .filter(|entry| entry.has_permission(Permission::Check) && entry.services.is_none())
            .map(|entry| entry.name.as_str())
            .collect()
    }

    /// Returns the names of the principals with a rule on `scope` or `scp` that contains a space.
    pub(super) fn with_several_scopes(&self) -> Vec<&str> {
        let entries = self.oidc_entries.iter().filter(|entry| {
            let mut claims = entry.oidc.iter().flat_map(|oidc| &oidc.claims);
            claims.any(|(name, claim)| {
                matches!(name.as_str(), "scope" | "scp")
                    && matches!(claim, Claim::Text(text) if text.contains(' '))
            })
        });
        entries.map(|entry| entry.name.as_str()).collect()
    }

    /// Returns `true` if at least two principals have the `override` permission. An override needs
    /// one principal to propose it and another to approve it.
    pub fn overrides_enabled(&self) -> bool {
        self.override_count >= 2
    }

    /// Identifies the caller.
    ///
    /// If principals are configured, credentials are required even over loopback. The access token
    /// is used if present, and the client certificate otherwise.
    ///
    /// If no principals are configured, the caller is identified by its remote address: root and
    /// the node's own user are `local` over loopback, and other callers are `anonymous` if
    /// `insecure` is set. Both have every permission except `override`.
    pub fn authenticate(
        &self,
        presented: &PresentedCredentials<'_>,
        insecure: bool,
    ) -> Result<Caller, AuthenticationError> {
        if self.is_empty() {
            return by_address(presented, insecure);
        }
        match presented.bearer {
            Bearer::Missing => self.by_certificate(presented.certificate),
            Bearer::Malformed => Err(AuthenticationError::TokenMalformed),
            // Prefer the access token, because the client certificate may identify a gateway
            // instead of the original caller.
            Bearer::Token(token) => {
                let token = TokenHash::of(token);
                let entry = self.by_token.get(&token);
                let (entry, credential) = entry.ok_or(AuthenticationError::TokenUnknown)?;
                Ok(self.authenticated_caller(entry, *credential))
            }
        }
    }

    fn by_certificate(
        &self,
        certificate: Option<(&[String], Millis)>,
    ) -> Result<Caller, AuthenticationError> {
        let (names, expires) = certificate.ok_or(AuthenticationError::TokenMissing)?;
        let mut found = names.iter().filter_map(|name| self.by_certificate.get(name));
        let entry = found.next().ok_or(AuthenticationError::CertificateUnknown)?;
        if let Some(other) = found.find(|other| other.name != entry.name) {
            return Err(ambiguous(entry, other));
        }
        let caller = self.authenticated_caller(entry, certificate_credential(names));
        Ok(caller.with_expiry(expires))
    }

    /// Returns the OIDC issuers that at least one principal uses.
    pub fn issuers(&self) -> &BTreeSet<Arc<Issuer>> {
        &self.issuers
    }

    /// Finds the principal that matches the claims of a verified JWT.
    pub(super) fn authenticate_jwt(
        &self,
        issuer: &Issuer,
        jwt: &VerifiedJwt,
    ) -> Result<Caller, AuthenticationError> {
        let find = |split_scopes| {
            let mut found = self.oidc_entries.iter().filter(|entry| {
                let oidc = entry.oidc.as_ref().filter(|oidc| *oidc.issuer == *issuer);
                oidc.is_some_and(|oidc| has_claims(&jwt.claims, &oidc.claims, split_scopes))
            });
            Some((found.next()?, found.next()))
        };
        // Exact matches come first, so that rules for `read` and `read write` do not overlap.
        match find(false).or_else(|| find(true)) {
            Some((entry, None)) => {
                Ok(self.authenticated_caller(entry, jwt.credential).with_expiry(jwt.expires))
            }
            Some((entry, Some(other))) => Err(ambiguous(entry, other)),
            None => {
                let rules = self.oidc_entries.iter().filter_map(|entry| entry.oidc.as_ref());
                let rules = rules.filter(|rule| *rule.issuer == *issuer);
                let missed = missed_claims(&jwt.claims, rules);
                Err(AuthenticationError::ClaimsUnknown { missed })
            }
        }
    }

    fn authenticated_caller(&self, entry: &Arc<PrincipalEntry>, credential: Credential) -> Caller {
        let auth_level = if self.overrides_enabled() {
            AuthLevel::OverridesEnabled
        } else {
            AuthLevel::Authenticated
        };
        Caller::new(Arc::clone(entry), auth_level).with_credential(credential)
    }

    /// Returns `true` if the principal of an already authenticated `caller` is still configured,
    /// with unchanged credentials and grants.
    pub(super) fn is_current(&self, caller: &Caller) -> bool {
        match self.entries.get(caller.principal()) {
            Some(entry) => **entry == *caller.entry(),
            None => {
                self.is_empty() && (!caller.is_authenticated() || self.demo_roles.contains(caller))
            }
        }
    }
}

/// Logs each pair of overlapping principals once. The caller does not learn their names.
fn ambiguous(first: &PrincipalEntry, second: &PrincipalEntry) -> AuthenticationError {
    let (first, second) = (&first.name, &second.name);
    warn_once(format!(
        "rejected credentials that match the principals `{first}` and `{second}`: fix their \
         overlapping `certificate` or `claims` settings"
    ));
    AuthenticationError::Ambiguous
}

/// Logs a warning about the configuration, unless it has been logged before.
pub(super) fn warn_once(message: String) {
    static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut logged = ignore_poison(LOGGED.lock());
    if logged.len() < limits::MAX_PRINCIPALS && !logged.contains(&message) {
        tracing::warn!("{message}");
        logged.insert(message);
    }
}

/// Returns `true` if `given` has no duplicates and none of its items is a key in `known`.
fn are_new<T: Eq + std::hash::Hash, E>(given: &[T], known: &HashMap<T, E>) -> bool {
    let distinct: HashSet<&T> = given.iter().collect();
    distinct.len() == given.len() && !given.iter().any(|item| known.contains_key(item))
}

fn by_address(
    presented: &PresentedCredentials<'_>,
    insecure: bool,
) -> Result<Caller, AuthenticationError> {
    let mut address = presented.address.iter();
    let loopback = address.any(|address| address.ip().to_canonical().is_loopback());
    let name = match (loopback, presented.proxied, insecure) {
        (true, None, _) if !presented.is_other_user => "local",
        (_, _, true) => "anonymous",
        (true, None, false) => return Err(AuthenticationError::OtherUser),
        (true, Some(header), false) => {
            let header = header.to_owned();
            return Err(AuthenticationError::Proxied { header });
        }
        (false, _, false) => return Err(AuthenticationError::NotLoopback),
    };
    let all = Permissions::of(&Permission::ALL).without(Permission::Override);
    let all = vec![Grant::unlimited(all)];
    let entry = PrincipalEntry::new(Principal::parse(name)?, Vec::new(), all);
    Ok(Caller::new(entry, AuthLevel::AddressOnly))
}
