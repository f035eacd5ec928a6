//! Cache of the OIDC issuers' public signing keys.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey,
    jwk::{Jwk, PublicKeyUse},
};
use serde::Deserialize;
use serde_json::Value;
use tokio::{sync::watch, time::Instant};

use super::Issuer;
use crate::limits::{ISSUER_KEYS_MAX_AGE, MAX_ISSUER_KEYS, MIN_ISSUER_FETCH_INTERVAL};

/// A public key that verifies an issuer's tokens.
#[derive(Debug, Clone)]
pub struct IssuerKey {
    id: String,
    /// The only algorithm allowed with this key, if the JWK specifies one.
    algorithm: Option<Algorithm>,
    pub(super) decoding_key: DecodingKey,
}

/// A non-empty set of keys published by an issuer.
#[derive(Debug, Clone)]
pub struct IssuerKeys(Arc<[IssuerKey]>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum IssuerKeysError {
    #[error(
        "the response is not a valid JWK set (a JSON object with a `keys` array): set `jwks_url` \
         to the URL of the issuer's public keys"
    )]
    Malformed,
    #[error(
        "the JWK set contains no supported signing key: configure the issuer to publish an RSA, \
         ECDSA or EdDSA signing key with a key ID (`kid`)"
    )]
    NoUsableKey,
}

impl IssuerKeys {
    /// Parses a JWK set. Skips keys that have an unknown type, have no key ID, or are not signing
    /// keys.
    pub fn parse(text: &[u8]) -> Result<Self, IssuerKeysError> {
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<Value>,
        }
        let set: Set = serde_json::from_slice(text).map_err(|_| IssuerKeysError::Malformed)?;
        let keys: Arc<[IssuerKey]> =
            set.keys.iter().filter_map(key).take(MAX_ISSUER_KEYS).collect();
        if keys.is_empty() {
            return Err(IssuerKeysError::NoUsableKey);
        }
        Ok(Self(keys))
    }
}

fn key(value: &Value) -> Option<IssuerKey> {
    let jwk: Jwk = serde_json::from_value(value.clone()).ok()?;
    let key_use = jwk.common.public_key_use.as_ref();
    if key_use.is_some_and(|key_use| *key_use != PublicKeyUse::Signature) {
        return None;
    }
    let algorithm = match value.get("alg") {
        None => None,
        Some(name) => Some(name.as_str()?.parse().ok()?),
    };
    let key = DecodingKey::from_jwk(&jwk).ok()?;
    // Skip symmetric keys. A symmetric key that verifies tokens could also be used to forge them.
    if key.family() == AlgorithmFamily::Hmac {
        return None;
    }
    Some(IssuerKey { id: jwk.common.key_id.clone()?, algorithm, decoding_key: key })
}

/// The error returned when the cache has no key for a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyLookupError {
    /// The issuer's key set does not contain the key.
    Unknown,
    /// A fetch is pending. Wait for it with [`IssuerKeyCache::wait_for_fetch`].
    Fetching,
    /// The most recent fetch failed, and no keys are cached.
    Unavailable,
}

/// The cached keys and fetch state of one issuer.
#[derive(Debug, Clone)]
struct CacheEntry {
    keys: Option<IssuerKeys>,
    fetched_at: Instant,
    /// Whether a lookup has requested a fetch that has not completed yet.
    fetch_requested: bool,
    /// The earliest time at which an unknown key ID can trigger another fetch.
    next_fetch_at: Instant,
}

/// The cached keys of all issuers. A background task in the `server` crate fetches them.
#[derive(Debug, Default)]
pub struct IssuerKeyCache(watch::Sender<BTreeMap<Arc<Issuer>, CacheEntry>>);

impl IssuerKeyCache {
    /// Returns the issuer's keys that match a key ID and algorithm. A cache miss triggers a
    /// background fetch of the issuer's keys. These fetches are rate limited.
    pub fn find(
        &self,
        issuer: &Arc<Issuer>,
        id: &str,
        algorithm: Algorithm,
    ) -> Result<Vec<IssuerKey>, KeyLookupError> {
        let now = Instant::now();
        let mut found = Err(KeyLookupError::Fetching);
        self.0.send_if_modified(|entries| {
            let entry = entries.entry(Arc::clone(issuer)).or_insert(CacheEntry {
                keys: None,
                fetched_at: now,
                fetch_requested: false,
                next_fetch_at: now,
            });
            if entry.fetched_at + ISSUER_KEYS_MAX_AGE < now {
                entry.keys = None;
            }
            let keys = entry.keys.iter().flat_map(|keys| keys.0.iter());
            let keys: Vec<IssuerKey> = keys
                .filter(|key| key.id == id && key.algorithm.is_none_or(|only| only == algorithm))
                .cloned()
                .collect();
            if !keys.is_empty() {
                found = Ok(keys);
                return false;
            }
            if entry.fetch_requested {
                return false;
            }
            if now < entry.next_fetch_at {
                found = Err(match entry.keys {
                    Some(_) => KeyLookupError::Unknown,
                    None => KeyLookupError::Unavailable,
                });
                return false;
            }
            entry.fetch_requested = true;
            true
        });
        found
    }

    /// Waits until the pending fetch for `issuer`, if any, has succeeded or failed.
    pub async fn wait_for_fetch(&self, issuer: &str) {
        let mut entries = self.0.subscribe();
        let _ = entries
            .wait_for(|entries| {
                !entries.iter().any(|(cached, entry)| cached.url == issuer && entry.fetch_requested)
            })
            .await;
    }

    /// Waits until a lookup requests a fetch for `issuer`.
    pub async fn wait_for_fetch_request(&self, issuer: &Arc<Issuer>) {
        let mut entries = self.0.subscribe();
        let _ = entries
            .wait_for(|entries| entries.get(issuer).is_some_and(|entry| entry.fetch_requested))
            .await;
    }

    /// Records the result of a fetch. Pass `None` if the fetch failed. After a failure, the cached
    /// keys remain in use until they reach their maximum age.
    pub fn record_fetch(&self, issuer: &Arc<Issuer>, keys: Option<IssuerKeys>) {
        self.0.send_modify(|entries| {
            let now = Instant::now();
            let previous = entries.remove(issuer);
            let (keys, fetched_at) = match (keys, previous) {
                (None, Some(entry)) => (entry.keys, entry.fetched_at),
                (keys, _) => (keys, now),
            };
            let entry = CacheEntry {
                keys,
                fetched_at,
                fetch_requested: false,
                next_fetch_at: now + MIN_ISSUER_FETCH_INTERVAL,
            };
            entries.insert(Arc::clone(issuer), entry);
        });
    }

    /// Returns the number of issuers whose keys are missing or too old to use.
    pub fn unavailable_issuers(&self) -> usize {
        let entries = self.0.borrow();
        entries
            .values()
            .filter(|entry| {
                entry.keys.is_none() || entry.fetched_at.elapsed() > ISSUER_KEYS_MAX_AGE
            })
            .count()
    }

    /// Evicts all issuers that are not in `issuers`.
    pub fn retain(&self, issuers: &BTreeSet<Arc<Issuer>>) {
        self.0.send_modify(|entries| entries.retain(|issuer, _| issuers.contains(issuer)));
    }
}

/// Returns the `max-age` of a `Cache-Control` header, or zero if there is none.
pub fn parse_max_age(cache_control: &str) -> Duration {
    let ages = cache_control.split(',').filter_map(|part| {
        let (name, seconds) = part.trim().split_once('=')?;
        let seconds = name.eq_ignore_ascii_case("max-age").then_some(seconds)?;
        seconds.trim_matches('"').parse().ok()
    });
    let age = ages.map(Duration::from_secs).next();
    age.unwrap_or_default()
}
