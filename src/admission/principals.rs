//! Who is known: finds the principal by what a call shows of its caller.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    net::SocketAddr,
    sync::Arc,
};

use refrain_domain::{Credential, Millis, Principal, Refusal};
use sha2::{Digest as _, Sha256};

use super::{
    bearer::Bearer,
    caller::{Caller, KnownBy},
    entry::{BadEntry, Entry, TokenHash, credential_of_certificate},
    need::Grant,
    permission::{Permission, Permissions},
    sign_on::{Issuer, TokenRefused, Verified},
};
use crate::limits;

/// What a call shows of its caller.
#[derive(Debug, Clone, Copy)]
pub struct Shown<'a> {
    pub bearer: Bearer<'a>,
    /// Where its connection comes from.
    pub address: Option<SocketAddr>,
    /// The names in the certificate of its connection, and when that expires.
    pub certificate: Option<(&'a [String], Millis)>,
    /// The header, if any, by which a proxy says that it has passed the call on.
    pub proxied: Option<&'a str>,
}

impl<'a> Shown<'a> {
    /// Nothing but an `authorization`.
    pub fn by(bearer: Bearer<'a>) -> Self {
        Self {
            bearer,
            address: None,
            certificate: None,
            proxied: None,
        }
    }
}

/// Why it is not known who calls.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unauthenticated {
    /// The node was not told to trust its network.
    #[error(
        "the call comes from another machine, and this node knows no principals and only takes calls over loopback"
    )]
    Elsewhere,
    #[error(
        "the call came through a proxy, as its header `{header}` says, so anybody may have made it, and this node knows no \
         principals: configure some, have the call made to the node itself, or start the node with --insecure if whoever reaches \
         the proxy may do everything"
    )]
    Proxied { header: String },
    #[error("the call carries no token")]
    TokenMissing,
    #[error("the call's `authorization` is not one `Bearer` and a token")]
    TokenUnreadable,
    #[error("the call's token is not known here")]
    TokenUnknown,
    #[error("the call carries no token, and no principal has a name of its certificate")]
    CertificateUnknown,
    /// Its connection was opened before that, or by a session that was.
    #[error("the certificate of the call's connection has expired: connect with a new one")]
    CertificateExpired,
    #[error("the call's token is signed, but {0}")]
    TokenRefused(#[from] TokenRefused),
    #[error("the call's token is good, but no principal has what it claims")]
    ClaimsUnknown,
    /// Nobody guesses which of them is meant.
    #[error("what the call shows fits more than one principal of this node")]
    SeveralFit,
    #[error("the keys of {issuer}, which has signed the call's token, can't be had at the moment")]
    IssuerAway { issuer: String },
    #[error("{0}")]
    Name(#[from] Refusal),
}

/// The principals of a node. Without any, whoever calls over loopback is trusted.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Principals {
    entries: HashMap<Principal, Arc<Entry>>,
    by_token: HashMap<TokenHash, Arc<Entry>>,
    by_certificate: HashMap<String, Arc<Entry>>,
    /// Those that issuers vouch for.
    signing_on: Vec<Arc<Entry>>,
    issuers: BTreeSet<Arc<Issuer>>,
    /// How many may override.
    overriding: usize,
}

impl Principals {
    /// Adds a principal, or nothing of it.
    pub fn add(&mut self, entry: Entry) -> Result<(), BadEntry> {
        if entry.name.is_reserved() {
            return Err(BadEntry::NameReserved);
        }
        if self.entries.contains_key(&entry.name) {
            return Err(BadEntry::NameTaken);
        }
        if self.entries.len() >= limits::PRINCIPALS {
            return Err(BadEntry::TooMany);
        }
        let proven_otherwise = !entry.certificate.is_empty() || entry.sign_on.is_some();
        let least = usize::from(!proven_otherwise);
        if !(least..=limits::PRINCIPAL_TOKENS).contains(&entry.tokens.len()) {
            return Err(BadEntry::Tokens);
        }
        if entry.grants.len() > limits::GRANTS {
            return Err(BadEntry::TooManyGrants);
        }
        if !are_new(&entry.tokens, &self.by_token) {
            return Err(BadEntry::TokenTaken);
        }
        if !are_new(&entry.certificate, &self.by_certificate) {
            return Err(BadEntry::CertificateTaken);
        }
        let mut others = self.signing_on.iter();
        if entry.sign_on.is_some() && others.any(|it| it.sign_on == entry.sign_on) {
            return Err(BadEntry::ClaimsTaken);
        }
        let entry = Arc::new(entry);
        if let Some(sign_on) = &entry.sign_on {
            self.issuers.insert(Arc::clone(&sign_on.issuer));
            self.signing_on.push(Arc::clone(&entry));
        }
        self.overriding += usize::from(entry.holds(Permission::Override));
        let tokens = entry.tokens.iter();
        self.by_token
            .extend(tokens.map(|token| (*token, Arc::clone(&entry))));
        let names = entry.certificate.iter();
        self.by_certificate
            .extend(names.map(|name| (name.clone(), Arc::clone(&entry))));
        self.entries.insert(entry.name.clone(), entry);
        Ok(())
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn knows(&self, name: &Principal) -> bool {
        self.entries.contains_key(name)
    }

    /// Tells two lists of principals apart, and reveals only how many there are.
    pub fn fingerprint(&self) -> String {
        let entries = self.entries.values();
        let lines: BTreeSet<String> = entries.flat_map(|entry| entry.canonical()).collect();
        let digest = Sha256::new_with_prefix(b"refrain: principals\n")
            .chain_update(lines.into_iter().collect::<String>())
            .finalize();
        format!("{} principals, {}", self.len(), hex::encode(&digest[..8]))
    }

    /// Those who may ask for decisions in the name of any service, since they have no list of services; by name.
    pub fn without_services(&self) -> BTreeSet<&str> {
        let entries = self.entries.values();
        entries
            .filter(|it| it.holds(Permission::Check) && it.services.is_none())
            .map(|it| it.name.as_str())
            .collect()
    }

    /// Whether an override can be proposed at all: it takes a second principal to approve it.
    pub fn overrides_possible(&self) -> bool {
        self.overriding >= 2
    }

    /// Identifies the caller. If principals are configured, by what is proven alone, also over loopback: by the token, or
    /// without one by the certificate. If none is, by the address that the connection comes from: `local` over loopback,
    /// `anonymous` from elsewhere, which needs `insecure`. Both of these may do everything but override.
    pub fn authenticate(
        &self,
        shown: &Shown<'_>,
        insecure: bool,
    ) -> Result<Caller, Unauthenticated> {
        if self.is_empty() {
            return by_address(shown, insecure);
        }
        match shown.bearer {
            Bearer::Missing => self.by_certificate(shown.certificate),
            Bearer::Unreadable => Err(Unauthenticated::TokenUnreadable),
            // Whoever sends one wants to be known by it: the certificate may be that of a gateway.
            Bearer::Token(token) => {
                let token = TokenHash::of(token);
                let entry = self.by_token.get(&token);
                let entry = entry.ok_or(Unauthenticated::TokenUnknown)?;
                Ok(self.proven(entry, token.credential()))
            }
        }
    }

    fn by_certificate(
        &self,
        certificate: Option<(&[String], Millis)>,
    ) -> Result<Caller, Unauthenticated> {
        let (names, expires) = certificate.ok_or(Unauthenticated::TokenMissing)?;
        let mut found = names.iter().filter_map(|it| self.by_certificate.get(it));
        let entry = found.next().ok_or(Unauthenticated::CertificateUnknown)?;
        if found.any(|other| other.name != entry.name) {
            return Err(Unauthenticated::SeveralFit);
        }
        let caller = self.proven(entry, credential_of_certificate(names));
        Ok(caller.until(expires))
    }

    /// Whose tokens can prove a principal.
    pub fn issuers(&self) -> &BTreeSet<Arc<Issuer>> {
        &self.issuers
    }

    /// Identifies the holder of an issuer's token.
    pub(super) fn signed_on(
        &self,
        issuer: &Issuer,
        holder: &Verified,
    ) -> Result<Caller, Unauthenticated> {
        let fits = |entry: &&Arc<Entry>| {
            let sign_on = entry.sign_on.as_ref();
            sign_on.is_some_and(|it| *it.issuer == *issuer && it.fits(&holder.claims))
        };
        let mut found = self.signing_on.iter().filter(fits);
        match (found.next(), found.next()) {
            (Some(entry), None) => Ok(self.proven(entry, holder.credential).until(holder.expires)),
            (Some(_), Some(_)) => Err(Unauthenticated::SeveralFit),
            (None, _) => Err(Unauthenticated::ClaimsUnknown),
        }
    }

    fn proven(&self, entry: &Arc<Entry>, credential: Credential) -> Caller {
        let known_by = if self.overrides_possible() {
            KnownBy::ProofOfTwo
        } else {
            KnownBy::Proof
        };
        Caller::new(Arc::clone(entry), known_by).proven_by(credential)
    }

    /// Whether a caller who was let in before would be let in now, as the same and with the same grants.
    pub(super) fn still_know(&self, caller: &Caller) -> bool {
        match self.entries.get(caller.principal()) {
            Some(entry) => **entry == *caller.entry(),
            None => self.is_empty() && !caller.is_proven(),
        }
    }
}

/// Whether each is given once, and none is known yet.
fn are_new<T: Eq + std::hash::Hash, E>(given: &[T], known: &HashMap<T, E>) -> bool {
    let distinct: HashSet<&T> = given.iter().collect();
    distinct.len() == given.len() && !given.iter().any(|it| known.contains_key(it))
}

fn by_address(shown: &Shown<'_>, insecure: bool) -> Result<Caller, Unauthenticated> {
    let mut address = shown.address.iter();
    let loopback = address.any(|it| it.ip().to_canonical().is_loopback());
    let name = match (loopback, shown.proxied, insecure) {
        (true, None, _) => "local",
        (_, _, true) => "anonymous",
        (true, Some(header), false) => {
            let header = header.to_owned();
            return Err(Unauthenticated::Proxied { header });
        }
        (false, _, false) => return Err(Unauthenticated::Elsewhere),
    };
    let all = Permissions::of(&Permission::ALL).without(Permission::Override);
    let all = vec![Grant::unlimited(all)];
    let entry = Entry::new(Principal::parse(name)?, Vec::new(), all);
    Ok(Caller::new(entry, KnownBy::Address))
}
