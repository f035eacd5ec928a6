//! Envelope encryption for opt-in evidence.
//!
//! The node that receives a request encrypts the evidence, so the plaintext never reaches the log,
//! the journal or the state.

use std::fmt;

use bytes::Bytes;
use chacha20poly1305::aead::{Aead as _, Payload};
use chacha20poly1305::{KeyInit as _, XChaCha20Poly1305};
use hmac::Mac as _;
use prost::Message as _;
use refrain_proto::persisted;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use super::encoding::{self, DecodeError};
use super::ids::NodeId;
use super::rejection::Rejection;
use super::token::{TokenKey, derive, first_half, keyed};
use crate::limits;

/// Number of random bytes needed to seal evidence: a data key and two nonces.
pub const SEALING_RANDOM_BYTES: usize = 32 + 24 + 24;

/// Number of random bytes needed to rewrap a data key: one nonce.
pub const WRAPPING_RANDOM_BYTES: usize = 24;

/// The format version of sealed evidence.
const FORMAT: u32 = 1;

/// Domain separation strings that bind each ciphertext or key to its use.
const KEY_CONTEXT: &[u8] = b"refrain evidence data key";
const CONTENT_CONTEXT: &[u8] = b"refrain evidence content";
const DIGEST_CONTEXT: &[u8] = b"refrain evidence digest key";

/// Proof of an opt-in. The plaintext is never stored, logged or replicated.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Evidence {
    /// A description of the consent prompt and the person's action, 1 to 4,096 bytes.
    pub statement: String,
    /// The person's IP address, at most 64 bytes. May be empty.
    pub ip_address: String,
    /// The person's user agent, at most 1,024 bytes. May be empty.
    pub user_agent: String,
}

/// Evidence encrypted under its own data key.
#[derive(Clone, PartialEq, Eq)]
pub struct SealedEvidence {
    /// The ciphertext, stored permanently alongside the journal. It is unreadable without the data
    /// key.
    pub bytes: Bytes,
    /// The wrapped data key, stored separately in the state so that it can be destroyed.
    pub key: WrappedKey,
    /// A keyed digest of the plaintext, used to recognize retries. The ciphertext cannot serve that
    /// purpose, because it differs on every attempt. The digest is not stored with the journal.
    pub digest: [u8; 16],
}

/// A data key encrypted under a wrapping key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct WrappedKey {
    pub under: WrappingId,
    pub nonce: [u8; 24],
    /// The encrypted data key, followed by its authentication tag.
    pub wrapped: [u8; 48],
}

/// The plaintext key that encrypts one piece of evidence.
pub type DataKey = Zeroizing<[u8; 32]>;

/// Identifies a wrapping key without revealing it: the 8-byte node ID, followed by 8 bytes derived
/// from the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WrappingId(pub [u8; 16]);

/// The operator-provided secret from which a node derives its wrapping keys. It is never replicated
/// or printed.
#[derive(Clone)]
pub struct SealingKey {
    base: Zeroizing<[u8; 32]>,
    digest: Zeroizing<[u8; 32]>,
}

/// A wrapping key, which encrypts the data keys of evidence records. It is derived from two inputs:
/// the node's sealing key, and a secret that the node rotates after each erasure. Other nodes store
/// copies of the wrapping key.
#[derive(Clone)]
pub struct Sealer {
    id: WrappingId,
    wrap: Zeroizing<[u8; 32]>,
    digest: Zeroizing<[u8; 32]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cannot decrypt the evidence: it is corrupt or was encrypted under a different key")]
pub struct UnsealError;

impl Evidence {
    /// Encodes the plaintext for transfer to the node that requested it.
    pub fn encode(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(encoding::encode::<persisted::Evidence>(self))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        encoding::decode::<persisted::Evidence, _>(bytes)
    }

    /// Decrypts the bytes of [`SealedEvidence`].
    pub fn decrypt(sealed: &[u8], key: &DataKey) -> Result<Self, UnsealError> {
        let sealed = persisted::SealedEvidence::decode(sealed).map_err(|_| UnsealError)?;
        if sealed.format != FORMAT {
            return Err(UnsealError);
        }
        let nonce = sealed.nonce.as_ref().try_into().map_err(|_| UnsealError)?;
        let content = payload(&sealed.ciphertext, CONTENT_CONTEXT);
        let plaintext = XChaCha20Poly1305::new((&**key).into())
            .decrypt(nonce, content)
            .map(Zeroizing::new)
            .map_err(|_| UnsealError)?;
        Self::decode(&plaintext).map_err(|_| UnsealError)
    }

    pub fn validate(&self) -> Result<(), Rejection> {
        let why = if self.statement.trim().is_empty() {
            return Err(Rejection::EvidenceRequired);
        } else if self.statement.len() > limits::MAX_EVIDENCE_STATEMENT_BYTES {
            "`statement` must be at most 4,096 bytes"
        } else if self.ip_address.len() > limits::MAX_EVIDENCE_IP_ADDRESS_BYTES {
            "`ip_address` must be at most 64 bytes"
        } else if self.user_agent.len() > limits::MAX_EVIDENCE_USER_AGENT_BYTES {
            "`user_agent` must be at most 1,024 bytes"
        } else {
            return Ok(());
        };
        Err(Rejection::EvidenceInvalid { why })
    }
}

impl SealingKey {
    /// Derives a sealing key from a 32-byte secret.
    ///
    /// The key for evidence digests, which are used to recognize retries, is derived from the same
    /// secret. If nodes have different secrets, also call [`SealingKey::with_token_key`].
    /// Otherwise, a retry through another node is mistaken for a different request.
    pub fn new(secret: &[u8; 32]) -> Self {
        Self {
            base: derive(secret, b"refrain evidence wrapping key"),
            digest: derive(secret, DIGEST_CONTEXT),
        }
    }

    /// Derives a sealing key from a salt in the data directory and a token key outside it, so that
    /// a copy of the directory cannot decrypt evidence.
    pub fn from_salt(salt: &[u8; 32], token_key: &TokenKey) -> Self {
        Self::new(&derive(&token_key.derive(b"refrain sealing key"), salt))
    }

    /// Derives the digest key from the cluster's token key, so that all nodes compute the same
    /// digest for the same evidence.
    #[must_use]
    pub fn with_token_key(self, token_key: &TokenKey) -> Self {
        Self { digest: token_key.derive(DIGEST_CONTEXT), ..self }
    }

    /// Derives a wrapping key from this sealing key and a node-generated secret.
    pub fn sealer(&self, node_id: u64, secret: &[u8; 32]) -> Sealer {
        Sealer {
            digest: self.digest.clone(),
            ..Sealer::from_secret(node_id, &derive(&self.base, secret))
        }
    }
}

impl WrappedKey {
    /// A placeholder for restored evidence whose data key was not in the backup. It refers to a
    /// wrapping key ID that no real key has.
    pub const MISSING: Self = Self { under: WrappingId([0; 16]), nonce: [0; 24], wrapped: [0; 48] };
}

impl WrappingId {
    pub fn node_id(self) -> u64 {
        let (node, _) = self.0.split_first_chunk::<8>().unwrap_or((&[0; 8], &[]));
        u64::from_be_bytes(*node)
    }
}

impl Sealer {
    /// Reconstructs a wrapping key from [`Self::secret`]. The result can wrap and unwrap data keys.
    /// It must not be used to encrypt new evidence, because it lacks the cluster's key for evidence
    /// digests.
    pub fn from_secret(node_id: u64, secret: &[u8; 32]) -> Self {
        let fingerprint = derive(secret, b"refrain evidence wrapping key id");
        let mut id = [0; 16];
        id[..8].copy_from_slice(&node_id.to_be_bytes());
        id[8..].copy_from_slice(&fingerprint[..8]);
        Self {
            id: WrappingId(id),
            wrap: Zeroizing::new(*secret),
            digest: derive(secret, DIGEST_CONTEXT),
        }
    }

    pub fn id(&self) -> WrappingId {
        self.id
    }

    /// Returns the raw key, for replication to other nodes.
    pub fn secret(&self) -> &[u8; 32] {
        &self.wrap
    }

    /// Encrypts evidence under a new data key. `random` must never be reused.
    pub fn seal(
        &self,
        evidence: &Evidence,
        random: &[u8; SEALING_RANDOM_BYTES],
    ) -> Result<SealedEvidence, Rejection> {
        evidence.validate()?;
        let plaintext = evidence.encode();
        let (data_key, nonces) = random.split_at(32);
        let (key_nonce, nonce) = nonces.split_at(24);
        let failed = || Rejection::EvidenceInvalid { why: "encryption failed" };
        let key = self.wrap(data_key, key_nonce).map_err(|_| failed())?;
        let ciphertext = XChaCha20Poly1305::new_from_slice(data_key)
            .map_err(|_| failed())?
            .encrypt(nonce.try_into().map_err(|_| failed())?, payload(&plaintext, CONTENT_CONTEXT))
            .map_err(|_| failed())?;
        let sealed = persisted::SealedEvidence {
            format: FORMAT,
            nonce: Bytes::copy_from_slice(nonce),
            ciphertext: ciphertext.into(),
        };
        let mut digest = keyed(&self.digest);
        digest.update(&plaintext);
        Ok(SealedEvidence {
            bytes: sealed.encode_to_vec().into(),
            key,
            digest: first_half(&digest.finalize().into_bytes().into()),
        })
    }

    /// Unwraps a data key and wraps it under another wrapping key. `random` must never be reused.
    pub fn rewrap(
        &self,
        key: &WrappedKey,
        new_sealer: &Self,
        random: &[u8; WRAPPING_RANDOM_BYTES],
    ) -> Result<WrappedKey, UnsealError> {
        new_sealer.wrap(&*self.unwrap_key(key)?, random)
    }

    /// Unwraps the data key and decrypts the evidence.
    pub fn unseal(&self, sealed: &[u8], key: &WrappedKey) -> Result<Evidence, UnsealError> {
        Evidence::decrypt(sealed, &self.unwrap_key(key)?)
    }

    /// Wraps a 32-byte key. `nonce` must be 24 random bytes and must never be reused.
    pub fn wrap(&self, key: &[u8], nonce: &[u8]) -> Result<WrappedKey, UnsealError> {
        let nonce: [u8; 24] = nonce.try_into().map_err(|_| UnsealError)?;
        let cipher = XChaCha20Poly1305::new((&*self.wrap).into());
        let wrapped = cipher.encrypt((&nonce).into(), payload(key, KEY_CONTEXT));
        let wrapped = wrapped.ok().and_then(|bytes| bytes.try_into().ok());
        Ok(WrappedKey { under: self.id, nonce, wrapped: wrapped.ok_or(UnsealError)? })
    }

    pub fn unwrap_key(&self, key: &WrappedKey) -> Result<DataKey, UnsealError> {
        if key.under != self.id {
            return Err(UnsealError);
        }
        let cipher = XChaCha20Poly1305::new((&*self.wrap).into());
        let plaintext = cipher.decrypt((&key.nonce).into(), payload(&key.wrapped, KEY_CONTEXT));
        let plaintext = Zeroizing::new(plaintext.map_err(|_| UnsealError)?);
        let key = plaintext[..].try_into().map_err(|_| UnsealError)?;
        Ok(Zeroizing::new(key))
    }
}

impl SealedEvidence {
    /// Returns the hash of the ciphertext, which represents the evidence in its event.
    pub fn sha256(&self) -> [u8; 32] {
        Sha256::digest(&self.bytes).into()
    }
}

fn payload<'a>(msg: &'a [u8], aad: &'a [u8]) -> Payload<'a, 'a> {
    Payload { msg, aad }
}

impl fmt::Debug for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Evidence(redacted)")
    }
}

impl fmt::Debug for SealedEvidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SealedEvidence({} bytes)", self.bytes.len())
    }
}

impl fmt::Debug for WrappedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WrappedKey(of {})", NodeId(self.under.node_id()))
    }
}

impl fmt::Debug for Sealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sealer(secret)")
    }
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealingKey(secret)")
    }
}

#[cfg(test)]
mod tests;
