//! The current principals, which a reload can replace atomically while requests are being served.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use refrain_base::{
    clock::{Clock, SystemClock},
    ignore_poison,
};
use refrain_domain::{Millis, Principal};
use serde_json::{Map, Value};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    bearer::Bearer,
    caller::Caller,
    limits::{ISSUER_TIMEOUT, MIN_ISSUER_FETCH_INTERVAL},
    oidc::{Issuer, IssuerKeyCache, JwtError, KeyLookupError, UnverifiedJwt, VerifiedJwt},
    principals::{AuthenticationError, PresentedCredentials, Principals, warn_once},
    rate_limit::{Allowance, PrincipalUsage, RateLimiter},
};

/// The reloadable set of principals, with the issuer key cache and the rate limiter state.
pub struct PrincipalStore {
    principals: watch::Sender<Arc<Principals>>,
    key_cache: IssuerKeyCache,
    clock: Arc<dyn Clock>,
    proxied: AtomicBool,
    /// The rate limiter state of each principal that has limits.
    usage: Mutex<HashMap<Principal, Arc<PrincipalUsage>>>,
}

/// The error returned when a reload would remove the last principal.
///
/// A node without principals gives loopback callers almost full access. An accidentally emptied
/// file must not disable authentication, so switching to that mode requires a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the new configuration has no principals, so applying it would grant nearly unrestricted \
     access to every user on this host: add a principal, or restart the node to run without \
     authentication"
)]
pub struct NoPrincipalsLeft;

fn warn_about_scopes(principals: &Principals) {
    for principal in principals.with_several_scopes() {
        tracing::warn!(
            principal,
            "a rule with several scopes matches only tokens with exactly those scopes, in that \
             order: name a single scope to accept tokens that also have others"
        );
    }
}

impl Default for PrincipalStore {
    fn default() -> Self {
        Self::new(Principals::default(), Arc::new(SystemClock))
    }
}

impl PrincipalStore {
    pub fn new(principals: Principals, clock: Arc<dyn Clock>) -> Self {
        warn_about_scopes(&principals);
        Self {
            principals: watch::Sender::new(Arc::new(principals)),
            key_cache: IssuerKeyCache::default(),
            clock,
            proxied: AtomicBool::new(false),
            usage: Mutex::default(),
        }
    }

    /// Authenticates a caller against the current principals.
    pub fn authenticate(
        &self,
        presented: &PresentedCredentials<'_>,
        insecure: bool,
    ) -> Result<Caller, AuthenticationError> {
        let principals = self.current();
        match (principals.authenticate(presented, insecure), presented.bearer) {
            (Err(AuthenticationError::TokenUnknown), Bearer::Token(token)) => {
                let verified = self.verify_jwt(&principals, token, self.clock.now());
                let caller =
                    verified.and_then(|(issuer, jwt)| principals.authenticate_jwt(issuer, &jwt));
                if let Err(AuthenticationError::ClaimsUnknown { missed }) = &caller {
                    warn_once(format!("a valid token matches no principal: {missed}"));
                }
                caller
            }
            (Err(proxied @ AuthenticationError::Proxied { .. }), _) => {
                self.proxied.store(true, Relaxed);
                Err(proxied)
            }
            (Ok(caller), _) if caller.expires().is_some_and(|at| at <= self.clock.now()) => {
                Err(AuthenticationError::CertificateExpired)
            }
            (caller, _) => caller,
        }
    }

    /// Authenticates a console session that was started with an OIDC token. The session ends at
    /// `until`, or when the token expires. `user_info` adds the claims that the token lacks, if it
    /// has the same subject.
    pub fn authenticate_session(
        &self,
        token: &[u8],
        until: Millis,
        user_info: &Map<String, Value>,
    ) -> Result<Caller, AuthenticationError> {
        let principals = self.current();
        let (issuer, mut jwt) = self.verify_jwt(&principals, token, self.clock.now())?;
        jwt.expires = jwt.expires.min(until);
        if user_info.get("sub") == jwt.claims.get("sub") {
            for (name, value) in user_info {
                // `email_verified` must not vouch for another address than the token's.
                let verified = name.strip_suffix("_verified");
                if verified.is_none_or(|claim| {
                    jwt.claims.get(claim).is_none_or(|own| user_info.get(claim) == Some(own))
                }) {
                    jwt.claims.entry(name).or_insert_with(|| value.clone());
                }
            }
        }
        principals.authenticate_jwt(issuer, &jwt)
    }

    /// Waits for the key of a token that the console has received from its issuer. After a key
    /// rotation, that takes a fetch, which the rate limit can delay.
    pub async fn wait_for_key(&self, token: &[u8]) {
        let Some(Ok(jwt)) = UnverifiedJwt::parse(token) else {
            return;
        };
        let principals = self.current();
        let Some(issuer) = principals.issuers().iter().find(|one| one.url == jwt.issuer) else {
            return;
        };
        let find = || self.key_cache.find(issuer, &jwt.key_id, jwt.algorithm).err();
        let wait = async {
            if find() == Some(KeyLookupError::Unknown) {
                sleep(MIN_ISSUER_FETCH_INTERVAL).await;
            }
            if find() == Some(KeyLookupError::Fetching) {
                self.key_cache.wait_for_fetch(&issuer.url).await;
            }
        };
        // Without the key, authentication reports the error.
        let _ = timeout(MIN_ISSUER_FETCH_INTERVAL + 2 * ISSUER_TIMEOUT, wait).await;
    }

    fn verify_jwt<'a>(
        &self,
        principals: &'a Principals,
        token: &[u8],
        now: Millis,
    ) -> Result<(&'a Issuer, VerifiedJwt), AuthenticationError> {
        let issuers = principals.issuers();
        if issuers.is_empty() {
            return Err(AuthenticationError::TokenUnknown);
        }
        let unverified = UnverifiedJwt::parse(token).ok_or(AuthenticationError::TokenUnknown)??;
        let issuer = issuers.iter().find(|issuer| issuer.url == unverified.issuer);
        let issuer = issuer.ok_or(AuthenticationError::TokenUnknown)?;
        let keys = self.key_cache.find(issuer, &unverified.key_id, unverified.algorithm);
        let keys = keys.map_err(|error| match error {
            KeyLookupError::Unknown => JwtError::Signature.into(),
            KeyLookupError::Fetching | KeyLookupError::Unavailable => {
                AuthenticationError::IssuerUnavailable { issuer: issuer.url.clone() }
            }
        })?;
        Ok((issuer, unverified.verify(issuer, &keys, now)?))
    }

    /// Returns the cache of the OIDC issuers' signing keys.
    pub fn keys(&self) -> &IssuerKeyCache {
        &self.key_cache
    }

    /// Waits until a reload changes the set of issuers to something other than `known`. Returns the
    /// new set.
    pub async fn issuers_changed(&self, known: &BTreeSet<Arc<Issuer>>) -> BTreeSet<Arc<Issuer>> {
        let mut principals = self.principals.subscribe();
        let changed = principals.wait_for(|current| current.issuers() != known).await;
        let issuers = changed.map(|current| current.issuers().clone());
        match issuers {
            Ok(issuers) => issuers,
            Err(_) => std::future::pending().await,
        }
    }

    /// Returns the rate limiter for the caller's principal, or `None` if the principal has no
    /// limits.
    pub fn rate_limiter(&self, caller: &Caller) -> Option<RateLimiter> {
        let allowance = caller.entry().allowance;
        if allowance == Allowance::default() {
            return None;
        }
        let name = caller.principal();
        let usage = Arc::clone(self.usage().entry(name.clone()).or_default());
        Some(RateLimiter::new(name.clone(), allowance, usage))
    }

    fn usage(&self) -> MutexGuard<'_, HashMap<Principal, Arc<PrincipalUsage>>> {
        ignore_poison(self.usage.lock())
    }

    /// Returns `true` if no principals are configured and the node has rejected a request because
    /// it came through a proxy.
    pub fn has_rejected_proxied(&self) -> bool {
        self.proxied.load(Relaxed) && self.current().is_empty()
    }

    pub fn current(&self) -> Arc<Principals> {
        Arc::clone(&self.principals.borrow())
    }

    /// Replaces the principals for all subsequent calls. A call that is already in progress can
    /// detect the change through [`Self::invalidated`].
    pub fn replace(&self, mut principals: Principals) -> Result<(), NoPrincipalsLeft> {
        if principals.is_empty() && !self.current().is_empty() {
            return Err(NoPrincipalsLeft);
        }
        if principals.is_empty() {
            // Demo roles are not part of the configuration, so a reload would lose them.
            principals.demo_roles = self.current().demo_roles().to_vec();
        }
        // Keep the rate limiter state of the principals that still exist, so that a reload does not
        // reset their limits.
        self.usage().retain(|name, _| principals.contains(name));
        warn_about_scopes(&principals);
        self.principals.send_replace(Arc::new(principals));
        Ok(())
    }

    /// Returns `false` once [`Self::invalidated`] would complete for the caller.
    pub fn is_valid(&self, caller: &Caller) -> bool {
        self.current().is_current(caller) && caller.expires().is_none_or(|at| self.clock.now() < at)
    }

    /// Returns a future that completes when the caller's credentials expire, or when its principal
    /// is changed or removed.
    pub fn invalidated(&self, caller: &Caller) -> impl Future<Output = ()> + Send + use<> {
        let (mut principals, caller) = (self.principals.subscribe(), caller.clone());
        let now = self.clock.now();
        let remaining_ms = caller.expires().map(|expires| expires.0.saturating_sub(now.0));
        async move {
            let changed = async {
                let changed = principals.wait_for(|now| !now.is_current(&caller));
                let node_ended = changed.await.is_err();
                if node_ended {
                    // The node is shutting down, which ends the call anyway. Wait forever instead
                    // of reporting the credentials as invalid.
                    std::future::pending::<()>().await;
                }
            };
            let expired = async {
                match remaining_ms {
                    Some(remaining_ms) => {
                        tokio::time::sleep(Duration::from_millis(remaining_ms)).await;
                    }
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = changed => {}
                () = expired => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::{Grant, Permission, Permissions, PrincipalEntry, TokenHash};

    fn principals(entries: &[(&str, Permission)]) -> Principals {
        let mut principals = Principals::default();
        for (name, permission) in entries {
            let grant = Grant::unlimited(Permissions::of(&[*permission]));
            let token = TokenHash::of(name.as_bytes());
            let name = Principal::parse(name).unwrap();
            principals.add(PrincipalEntry::new(name, vec![token], vec![grant])).unwrap();
        }
        principals
    }

    fn caller(store: &PrincipalStore, token: &str) -> Caller {
        let presented = PresentedCredentials {
            address: "127.0.0.1:9".parse().ok(),
            ..PresentedCredentials::from_bearer(Bearer::Token(token.as_bytes()))
        };
        store.current().authenticate(&presented, false).unwrap()
    }

    #[tokio::test]
    async fn reload_invalidates_only_changed_or_removed_principals() {
        let mailer = ("mailer", Permission::Watch);
        let known = [mailer, ("shop", Permission::Watch), ("bank", Permission::Watch)];
        let store = PrincipalStore::new(principals(&known), Arc::new(SystemClock));
        let mut calls =
            ["mailer", "shop", "bank"].map(|name| store.invalidated(&caller(&store, name)).boxed());
        let mut ended = || {
            let ended = calls.iter_mut().map(|call| call.now_or_never().is_some());
            ended.collect::<Vec<_>>()
        };
        assert_eq!(ended(), [false, false, false]);
        let other = principals(&[mailer, ("shop", Permission::Check)]);
        store.replace(other).unwrap();
        assert_eq!(ended(), [false, true, true]);
    }

    #[tokio::test]
    async fn reload_cannot_remove_last_principal() {
        let store = PrincipalStore::default();
        store.replace(Principals::default()).unwrap();
        let mut local = store.invalidated(&caller(&store, "any")).boxed();
        assert!((&mut local).now_or_never().is_none());
        let mailer = principals(&[("mailer", Permission::Watch)]);
        store.replace(mailer.clone()).unwrap();
        assert!(local.now_or_never().is_some(), "adding a principal must invalidate `local`");
        assert_eq!(store.replace(Principals::default()), Err(NoPrincipalsLeft));
        assert_eq!(*store.current(), mailer);
    }

    #[test]
    fn certificate_expires_on_open_connection() {
        let grant = Grant::unlimited(Permissions::of(&[Permission::Check]));
        let name = Principal::parse("mailer").unwrap();
        let names = ["mailer.example.org".to_owned()];
        let mut principals = Principals::default();
        let entry = PrincipalEntry {
            certificate: names.to_vec(),
            ..PrincipalEntry::new(name, Vec::new(), vec![grant])
        };
        principals.add(entry).unwrap();
        let store = PrincipalStore::new(principals, Arc::new(SystemClock));
        let authenticate = |expires| {
            let presented = PresentedCredentials {
                certificate: Some((&names[..], expires)),
                ..PresentedCredentials::from_bearer(Bearer::Missing)
            };
            store.authenticate(&presented, false)
        };
        let Millis(now) = SystemClock.now();
        assert_eq!(authenticate(Millis(now)).unwrap_err(), AuthenticationError::CertificateExpired);
        let later = Millis(now + 3_600_000);
        assert_eq!(authenticate(later).unwrap().expires(), Some(later));
    }
}
