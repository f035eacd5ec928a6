//! A cluster's public keys and their encoding as a JWK set (RFC 7517, RFC 8037).

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use refrain_base::limits;
use serde::Deserialize;

use super::{
    KeySetError, StampError,
    claims::Claims,
    jws::{self, ALGORITHM, Parts},
    public_key::{CURVE, KEY_TYPE, PublicKey},
};

const USE: &str = "sig";

/// The public keys that verify a cluster's stamps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeySet {
    cluster_id: String,
    keys: Vec<PublicKey>,
}

impl KeySet {
    /// Creates a key set for a cluster. Duplicate keys are ignored.
    pub fn new(cluster_id: &[u8; 16], keys: impl IntoIterator<Item = PublicKey>) -> Self {
        let mut set = Self { cluster_id: hex::encode(cluster_id), keys: Vec::new() };
        for key in keys {
            set.add(key);
        }
        set
    }

    fn add(&mut self, key: PublicKey) {
        if self.key(key.kid()).is_none() {
            self.keys.push(key);
        }
    }

    /// Returns the cluster ID, as it appears in the `iss` claim.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the keys in this set.
    pub fn keys(&self) -> &[PublicKey] {
        &self.keys
    }

    /// Returns the key with the ID `kid`, if there is one.
    pub fn key(&self, kid: &str) -> Option<&PublicKey> {
        self.keys.iter().find(|key| key.kid() == kid)
    }

    /// Returns the key referenced by a stamp's header, if it is in this set.
    ///
    /// This method does not check the signature. Use [`KeySet::verify`] for that.
    pub fn named_by(&self, stamp: &str) -> Option<&PublicKey> {
        self.key(&Parts::parse(stamp).ok()?.kid)
    }

    /// Verifies a stamp and returns its claims. `now` is in seconds since the Unix epoch.
    ///
    /// # Errors
    ///
    /// Returns an error if the stamp is malformed, was not signed by a key in this set, belongs to
    /// another cluster or is not valid at `now`. Treat every error as a denial.
    pub fn verify(&self, stamp: &str, now: u64) -> Result<Claims, StampError> {
        let parts = Parts::parse(stamp)?;
        let key = self.key(&parts.kid).ok_or(StampError::UnknownKey)?;
        let claims = jws::claims(parts.payload(key)?)?;
        if claims.cluster_id != self.cluster_id {
            return Err(StampError::OtherCluster);
        }
        claims.check_time(now)?;
        Ok(claims)
    }

    /// Serializes the keys as a JWK set.
    ///
    /// In addition to `keys`, the object contains the cluster ID as `issuer`, which other JWK
    /// parsers ignore.
    pub fn to_json(&self) -> String {
        let keys = self.keys.iter().map(|key| {
            serde_json::json!({
                "kty": KEY_TYPE,
                "crv": CURVE,
                "x": URL_SAFE_NO_PAD.encode(key.as_bytes()),
                "kid": key.kid(),
                "use": USE,
                "alg": ALGORITHM,
            })
        });
        let keys: Vec<_> = keys.collect();
        serde_json::json!({ "issuer": self.cluster_id, "keys": keys }).to_string()
    }

    /// Parses a JWK set. Keys of unsupported types are ignored, as RFC 7517 requires.
    pub fn from_json(json: &[u8]) -> Result<Self, KeySetError> {
        if json.len() > limits::MAX_JWK_SET_BYTES {
            return Err(KeySetError("larger than 1 MiB"));
        }
        let parsed: JwkSet = serde_json::from_slice(json)
            .map_err(|_| KeySetError("expected a JWK set with `issuer` and `keys`"))?;
        let mut cluster_id = [0; 16];
        hex::decode_to_slice(&parsed.issuer, &mut cluster_id)
            .map_err(|_| KeySetError("`issuer` is not a valid cluster ID"))?;
        if parsed.keys.len() > limits::MAX_STAMP_KEYS {
            return Err(KeySetError("more than 256 keys"));
        }
        let mut set = Self::new(&cluster_id, []);
        for key in &parsed.keys {
            if let Some(key) = key.to_public_key()? {
                set.add(key);
            }
        }
        Ok(set)
    }
}

#[derive(Deserialize)]
struct JwkSet {
    issuer: String,
    keys: Vec<Jwk>,
}

/// A JSON Web Key of any type.
#[derive(Deserialize)]
struct Jwk {
    kty: String,
    crv: Option<String>,
    x: Option<String>,
    kid: Option<String>,
    r#use: Option<String>,
    alg: Option<String>,
}

impl Jwk {
    /// Converts the JWK to a public key. Returns `None` if it is not an Ed25519 signature key.
    fn to_public_key(&self) -> Result<Option<PublicKey>, KeySetError> {
        let absent_or = |member: &Option<String>, expected: &str| {
            member.as_deref().is_none_or(|found| found == expected)
        };
        let supported = self.kty == KEY_TYPE
            && self.crv.as_deref() == Some(CURVE)
            && absent_or(&self.r#use, USE)
            && absent_or(&self.alg, ALGORITHM);
        if !supported {
            return Ok(None);
        }
        let key = self
            .x
            .as_ref()
            .and_then(|x| URL_SAFE_NO_PAD.decode(x).ok())
            .and_then(|bytes| PublicKey::from_bytes(&bytes.try_into().ok()?))
            .ok_or(KeySetError("the `x` parameter of a JWK is not a valid Ed25519 public key"))?;
        if !absent_or(&self.kid, key.kid()) {
            return Err(KeySetError("a key's `kid` does not match its thumbprint"));
        }
        Ok(Some(key))
    }
}
