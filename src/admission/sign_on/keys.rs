//! The public keys of issuers, as they were last fetched.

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
use crate::limits::{ISSUER_KEYS, ISSUER_KEYS_KEPT, ISSUER_PAUSE};

/// A key that signs tokens.
#[derive(Debug, Clone)]
pub struct Key {
    id: String,
    /// The only algorithm that it may be used with, if it names one.
    algorithm: Option<Algorithm>,
    pub(super) verifies: DecodingKey,
}

/// The keys that an issuer publishes: at least one.
#[derive(Debug, Clone)]
pub struct Keys(Arc<[Key]>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeysInvalid {
    #[error("it is no set of keys in JSON")]
    Unreadable,
    #[error("none of its keys can verify the signature of a token")]
    Unusable,
}

impl Keys {
    /// Reads a JWK set. Keys of unknown types, for other uses or without an id are left out.
    pub fn read(text: &[u8]) -> Result<Self, KeysInvalid> {
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<Value>,
        }
        let set: Set = serde_json::from_slice(text).map_err(|_| KeysInvalid::Unreadable)?;
        let keys: Arc<[Key]> = set.keys.iter().filter_map(key).take(ISSUER_KEYS).collect();
        if keys.is_empty() {
            return Err(KeysInvalid::Unusable);
        }
        Ok(Self(keys))
    }
}

fn key(value: &Value) -> Option<Key> {
    let jwk: Jwk = serde_json::from_value(value.clone()).ok()?;
    let signs = jwk.common.public_key_use.as_ref();
    if signs.is_some_and(|it| *it != PublicKeyUse::Signature) {
        return None;
    }
    let algorithm = match value.get("alg") {
        None => None,
        Some(name) => Some(name.as_str()?.parse().ok()?),
    };
    let key = DecodingKey::from_jwk(&jwk).ok()?;
    // With a secret, Refrain could sign too.
    if key.family() == AlgorithmFamily::Hmac {
        return None;
    }
    Some(Key {
        id: jwk.common.key_id.clone()?,
        algorithm,
        verifies: key,
    })
}

/// Why there is no key for a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoKey {
    /// The issuer does not list it.
    Unknown,
    /// The issuer is being asked: see [`KeyRings::asked`].
    Asking,
    /// The issuer could not be asked, a moment ago.
    Away,
}

/// What is known of one issuer.
#[derive(Debug, Clone)]
struct Ring {
    keys: Option<Keys>,
    fetched: Instant,
    /// Whether somebody waits for the issuer to be asked.
    wanted: bool,
    /// No sooner is it asked for another key.
    again: Instant,
}

/// The keys of all issuers. They are fetched elsewhere.
#[derive(Debug, Default)]
pub struct KeyRings(watch::Sender<BTreeMap<Arc<Issuer>, Ring>>);

impl KeyRings {
    /// The keys of an issuer that may have signed a token. An unknown one has the issuer asked, if that was not done just now.
    pub fn find(
        &self,
        issuer: &Arc<Issuer>,
        id: &str,
        algorithm: Algorithm,
    ) -> Result<Vec<Key>, NoKey> {
        let now = Instant::now();
        let mut found = Err(NoKey::Asking);
        self.0.send_if_modified(|rings| {
            let ring = rings.entry(Arc::clone(issuer)).or_insert(Ring {
                keys: None,
                fetched: now,
                wanted: false,
                again: now,
            });
            if ring.fetched + ISSUER_KEYS_KEPT < now {
                ring.keys = None;
            }
            let keys = ring.keys.iter().flat_map(|keys| keys.0.iter());
            let keys: Vec<Key> = keys
                .filter(|it| it.id == id && it.algorithm.is_none_or(|only| only == algorithm))
                .cloned()
                .collect();
            if !keys.is_empty() {
                found = Ok(keys);
                return false;
            }
            if ring.wanted {
                return false;
            }
            if now < ring.again {
                found = Err(match ring.keys {
                    Some(_) => NoKey::Unknown,
                    None => NoKey::Away,
                });
                return false;
            }
            ring.wanted = true;
            true
        });
        found
    }

    /// Returns when an issuer that was being asked has answered, or can't.
    pub async fn asked(&self, issuer: &str) {
        let mut rings = self.0.subscribe();
        let _ = rings
            .wait_for(|rings| {
                !rings
                    .iter()
                    .any(|(it, ring)| it.url == issuer && ring.wanted)
            })
            .await;
    }

    /// Returns when somebody waits for this issuer to be asked.
    pub async fn wanted(&self, issuer: &Arc<Issuer>) {
        let mut rings = self.0.subscribe();
        let _ = rings
            .wait_for(|rings| rings.get(issuer).is_some_and(|ring| ring.wanted))
            .await;
    }

    /// Notes the keys that an issuer has published, or that it could not be asked: then it keeps those that it had, for a while.
    pub fn note(&self, issuer: &Arc<Issuer>, keys: Option<Keys>) {
        self.0.send_modify(|rings| {
            let now = Instant::now();
            let before = rings.remove(issuer);
            let (keys, fetched) = match (keys, before) {
                (None, Some(ring)) => (ring.keys, ring.fetched),
                (keys, _) => (keys, now),
            };
            let ring = Ring {
                keys,
                fetched,
                wanted: false,
                again: now + ISSUER_PAUSE,
            };
            rings.insert(Arc::clone(issuer), ring);
        });
    }

    /// Forgets the others.
    pub fn retain(&self, issuers: &BTreeSet<Arc<Issuer>>) {
        self.0
            .send_modify(|rings| rings.retain(|issuer, _| issuers.contains(issuer)));
    }
}

/// How long an issuer's keys count as fresh, by what its answer says.
pub fn fresh_for(cache_control: &str) -> Duration {
    let ages = cache_control.split(',').filter_map(|part| {
        let (name, seconds) = part.trim().split_once('=')?;
        let seconds = name.eq_ignore_ascii_case("max-age").then_some(seconds)?;
        seconds.trim_matches('"').parse().ok()
    });
    let age = ages.map(Duration::from_secs).next();
    age.unwrap_or_default()
}
