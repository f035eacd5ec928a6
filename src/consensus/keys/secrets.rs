//! The secret keys that a node generates to sign stamps, sign journal checkpoints and wrap evidence
//! keys.
//!
//! The public half of each signing key is registered in the replicated state. A node signs with a
//! key only while its own copy of the state lists that key as in use. It therefore never signs with
//! an unregistered key, and it stops signing once it sees that another node has retired the key.
//!
//! Checkpoints are signed on demand. The node first reads the journal's size and root hash, and
//! then verifies that the key is still in use. Retiring a key adds an event, so a key never signs a
//! checkpoint that includes its own retirement.
//!
//! A node that loses a signing key registers a new one. The old public key stays in the state, so
//! existing stamps and checkpoints remain verifiable.

use std::io;
use std::sync::{Arc, Mutex};

use refrain_base::{clock::Entropy, ignore_poison};
use refrain_domain::{Body, Millis, ReplaceKey, Sealer, State};
use refrain_stamp::SigningKey;
use refrain_storage::{
    files::Files,
    secrets::{Secret, SecretsFile},
};
use tokio::sync::Notify;
use zeroize::Zeroizing;

/// The secrets stored in one file, oldest first, each with the key derived from it.
pub struct SecretKeys<K> {
    file: SecretsFile,
    held: Mutex<Vec<(Secret, K)>>,
}

impl<K: Clone> SecretKeys<K> {
    pub fn new(file: SecretsFile, secrets: Vec<Secret>, derive: impl Fn(&Secret) -> K) -> Self {
        let held = secrets.into_iter().map(|secret| {
            let key = derive(&secret);
            (secret, key)
        });
        Self { file, held: Mutex::new(held.collect()) }
    }

    pub fn all(&self) -> Vec<(Secret, K)> {
        let held = ignore_poison(self.held.lock());
        held.clone()
    }

    /// Replaces all keys, writing them to disk before updating memory.
    pub fn replace(&self, files: &dyn Files, held: Vec<(Secret, K)>) -> io::Result<()> {
        let secrets: Vec<_> = held.iter().map(|(secret, _)| secret.clone()).collect();
        self.file.save(files, &secrets)?;
        *ignore_poison(self.held.lock()) = held;
        Ok(())
    }
}

/// Generates a random secret for a new key.
pub fn new_secret(entropy: &dyn Entropy) -> Secret {
    let mut secret = Zeroizing::new([0; 32]);
    entropy.fill(&mut *secret);
    secret
}

/// This node's wrapping key, derived from its sealing key and a secret in its data directory. Other
/// nodes store copies of the derived key.
#[derive(Clone)]
pub struct WrappingKey {
    pub sealer: Sealer,
    /// The value of `State::stale_evidence_keys` when this wrapping key was created, or `None` if
    /// it was created before the last restart. That counter increases whenever a command leaves a
    /// copy of an erased data key in the Raft log.
    pub since: Option<u64>,
}

/// The kinds of data that a node signs. Each kind has separate keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SigningKind {
    Stamps,
    /// Journal checkpoints. The checkpoint key is never rotated, so a node keeps the same key for
    /// as long as its key file exists.
    Checkpoints,
}

/// A public key registered in the replicated state.
#[derive(Debug, Clone, Copy)]
pub struct RegisteredKey {
    pub node_id: u64,
    pub public: [u8; 32],
    pub in_use: bool,
    /// The Raft log timestamp at which the key was registered, or `None` for a key that is never
    /// rotated.
    pub added_at: Option<Millis>,
}

impl SigningKind {
    /// Returns the registered keys of this kind for all nodes.
    pub fn registered(self, state: &State) -> Vec<RegisteredKey> {
        let stamps = state.stamp_keys().iter().map(|key| RegisteredKey {
            node_id: key.node_id,
            public: key.public_key,
            in_use: key.is_in_use(),
            added_at: Some(key.added_at),
        });
        let checkpoints = state.journal_keys().iter().map(|key| RegisteredKey {
            node_id: key.node_id,
            public: key.public_key,
            in_use: key.is_in_use(),
            added_at: None,
        });
        match self {
            Self::Stamps => stamps.collect(),
            Self::Checkpoints => checkpoints.collect(),
        }
    }

    /// Returns the public key that `node_id` currently signs with.
    pub fn in_use(self, state: &State, node_id: u64) -> Option<[u8; 32]> {
        match self {
            Self::Stamps => state.stamp_key_of(node_id).map(|key| key.public_key),
            Self::Checkpoints => state.journal_key_of(node_id).map(|key| key.public_key),
        }
    }

    /// Returns the command that retires a node's current key. If `public_key` is given, the command
    /// also registers it as the replacement.
    pub fn register(self, node_id: u64, public_key: Option<[u8; 32]>) -> Body {
        let replace = ReplaceKey { node_id, public_key };
        match self {
            Self::Stamps => Body::StampKey(replace),
            Self::Checkpoints => Body::JournalKey(replace),
        }
    }

    /// Returns the commands that retire the keys of nodes that have left the cluster.
    pub fn retire_former_members(self, state: &State, members: &[u64]) -> Vec<Body> {
        let registered = self.registered(state).into_iter();
        let orphaned = registered.filter(|key| key.in_use && !members.contains(&key.node_id));
        orphaned.map(|key| self.register(key.node_id, None)).collect()
    }
}

/// This node's signing keys of one kind: the current key and, during a rotation, its successor.
pub struct SigningKeys {
    pub kind: SigningKind,
    pub secrets: SecretKeys<Arc<SigningKey>>,
    /// Notified when a caller needs a signature but this node has no active key.
    pub wanted: Notify,
}

impl SigningKeys {
    pub fn new(kind: SigningKind, file: SecretsFile, secrets: Vec<Secret>) -> Self {
        Self {
            kind,
            secrets: SecretKeys::new(file, secrets, |secret| Arc::new(SigningKey::new(secret))),
            wanted: Notify::new(),
        }
    }

    /// Returns the key pair for a public key, if this node has the secret.
    pub fn find(&self, public: [u8; 32]) -> Option<(Secret, Arc<SigningKey>)> {
        let mut held = self.secrets.all().into_iter();
        held.find(|(_, key)| *key.public().as_bytes() == public)
    }
}

/// The next step in rotating one kind of signing key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Renewal {
    UpToDate,
    DiscardOlder,
    RegisterNewest,
    Generate,
}

impl Renewal {
    /// Determines the next step of the key rotation.
    ///
    /// - `held`: the public keys for which this node has the secret, oldest first.
    /// - `in_use`: this node's active key, if any, and whether that key has expired.
    /// - `registered`: the registered keys of all nodes.
    /// - `wanted`: whether a signature has been requested yet.
    pub fn next_step(
        held: &[[u8; 32]],
        in_use: Option<([u8; 32], bool)>,
        registered: &[RegisteredKey],
        wanted: bool,
    ) -> Self {
        let newest = held.last();
        match in_use {
            None if !wanted => return Self::UpToDate,
            Some((in_use, expired)) if newest == Some(&in_use) => {
                return match held.len() {
                    _ if expired => Self::Generate,
                    1 => Self::UpToDate,
                    _ => Self::DiscardOlder,
                };
            }
            _ => {}
        }
        // If the newest key is not registered, then a rotation was interrupted. Finish the rotation
        // by registering that key. Otherwise, generate a new key, because this node has no usable
        // one. Either the private key was lost, or the newest key has been retired or was copied
        // from another node.
        let known = |public: &[u8; 32]| registered.iter().any(|key| key.public == *public);
        match newest {
            Some(newest) if !known(newest) => Self::RegisterNewest,
            _ => Self::Generate,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: bool = false;
    const EXPIRED: bool = true;

    /// Calls `Renewal::next_step`, with each key abbreviated to a single byte. `others` lists the
    /// keys that are registered but not in use.
    fn next_step(held: &[u8], in_use: Option<(u8, bool)>, others: &[u8], wanted: bool) -> Renewal {
        let key = |byte: u8, in_use| RegisteredKey {
            node_id: 1,
            public: [byte; 32],
            in_use,
            added_at: None,
        };
        let own = in_use.map(|(byte, _)| key(byte, true));
        let others = others.iter().map(|byte| key(*byte, false));
        let registered: Vec<_> = others.chain(own).collect();
        let held: Vec<_> = held.iter().map(|byte| [*byte; 32]).collect();
        let in_use = in_use.map(|(byte, expired)| ([byte; 32], expired));
        Renewal::next_step(&held, in_use, &registered, wanted)
    }

    #[test]
    fn key_is_generated_on_demand() {
        assert_eq!(next_step(&[], None, &[], false), Renewal::UpToDate);
        assert_eq!(next_step(&[1], None, &[], false), Renewal::UpToDate);
        assert_eq!(next_step(&[], None, &[], true), Renewal::Generate);
        // The node generated a key and crashed before registering it.
        assert_eq!(next_step(&[1], None, &[], true), Renewal::RegisterNewest);
    }

    #[test]
    fn retired_or_copied_key_is_replaced() {
        assert_eq!(next_step(&[1], None, &[1], true), Renewal::Generate);
        assert_eq!(next_step(&[2], Some((1, VALID)), &[2], true), Renewal::Generate);
    }

    #[test]
    fn expired_key_is_rotated() {
        assert_eq!(next_step(&[1], Some((1, VALID)), &[], true), Renewal::UpToDate);
        assert_eq!(next_step(&[1], Some((1, EXPIRED)), &[], true), Renewal::Generate);
        let next = next_step(&[1, 2], Some((1, EXPIRED)), &[], true);
        assert_eq!(next, Renewal::RegisterNewest);
        // Once the new key is registered, the old one is discarded.
        let registered = next_step(&[1, 2], Some((2, VALID)), &[1], true);
        assert_eq!(registered, Renewal::DiscardOlder);
        // An expired key is rotated even if no signature was requested.
        assert_eq!(next_step(&[1], Some((1, EXPIRED)), &[], false), Renewal::Generate);
    }

    #[test]
    fn key_with_lost_secret_is_replaced() {
        assert_eq!(next_step(&[], Some((1, VALID)), &[], true), Renewal::Generate);
        assert_eq!(next_step(&[2], Some((1, VALID)), &[], true), Renewal::RegisterNewest);
    }
}
