//! Stores this node's copies of other nodes' wrapping keys. The copies keep evidence readable if
//! the node that encrypted it is lost.
//!
//! Wrapping keys are never written to the Raft log or to snapshots, because those files contain the
//! encrypted evidence. Keeping the keys separate ensures that the token key alone cannot decrypt
//! the evidence, and that erased evidence cannot be recovered from those files.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, MutexGuard};

use refrain_base::{clock::Entropy, ignore_poison};
use refrain_domain::{Sealer, SealingKey, WRAPPING_RANDOM_BYTES, WrappedKey, WrappingId};
use refrain_storage::{OpenError, files::Files, secrets::KEYRING};

use crate::limits::KEYRING_KEYS;

/// A stored key: its ID (16 bytes), a nonce (24 bytes) and the key encrypted under the sealing key
/// (48 bytes).
type Row = [u8; 88];

pub struct Keyring {
    /// The cipher used to encrypt the rows.
    cipher: Sealer,
    /// The stored rows, oldest first. A row that was encrypted with a different sealing key cannot
    /// be read. It is kept anyway, in case the operator switches back to that sealing key.
    rows: Mutex<Vec<(Row, Option<Sealer>)>>,
    /// Serializes updates. This is a separate lock so that readers are not blocked while an update
    /// writes to disk.
    updating: Mutex<()>,
    /// This node's newest wrapping key, and the nodes that have confirmed a durable copy of it.
    confirmed: Mutex<Option<(WrappingId, BTreeSet<u64>)>>,
    /// Held while an opt-in waits for the newest wrapping key to be replicated, so that concurrent
    /// opt-ins send the key only once.
    pub replicating: tokio::sync::Mutex<()>,
}

fn cipher(sealing_key: &SealingKey) -> Sealer {
    sealing_key.sealer(0, &[0; 32])
}

/// Returns the cipher for the keyring entry that a restore writes.
///
/// The node's sealing key is not known at restore time, so this cipher uses a fixed key. The entry
/// is temporary: once the restored node becomes the leader, it rewraps the evidence keys and
/// deletes the entry.
fn restore_cipher() -> Sealer {
    cipher(&SealingKey::new(&[0; 32]))
}

fn encrypt(cipher: &Sealer, key: &Sealer, entropy: &dyn Entropy) -> io::Result<Row> {
    let mut nonce = [0; WRAPPING_RANDOM_BYTES];
    entropy.fill(&mut nonce);
    let wrapped = cipher.wrap(key.secret(), &nonce).map_err(io::Error::other)?;
    let row = [&key.id().0[..], &nonce, &wrapped.wrapped].concat();
    Row::try_from(&row[..]).map_err(io::Error::other)
}

fn decrypt(cipher: &Sealer, row: &Row) -> Option<Sealer> {
    let wrapped = WrappedKey {
        under: cipher.id(),
        nonce: row[16..40].try_into().ok()?,
        wrapped: row[40..].try_into().ok()?,
    };
    let secret = cipher.unwrap_key(&wrapped).ok()?;
    Some(Sealer::from_secret(id(row).node_id(), &secret))
}

fn id(row: &Row) -> WrappingId {
    WrappingId(row.first_chunk().copied().unwrap_or_default())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    ignore_poison(mutex.lock())
}

impl Keyring {
    pub fn open(files: &dyn Files, sealing_key: &SealingKey) -> Result<Self, OpenError> {
        let cipher = cipher(sealing_key);
        let rows = KEYRING.load_rows::<{ size_of::<Row>() }>(files)?;
        let key = |row: &Row| decrypt(&cipher, row).or_else(|| decrypt(&restore_cipher(), row));
        Ok(Self {
            rows: Mutex::new(rows.iter().map(|row| (**row, key(row))).collect()),
            cipher,
            updating: Mutex::default(),
            confirmed: Mutex::default(),
            replicating: tokio::sync::Mutex::default(),
        })
    }

    /// Creates the keyring for a restored node. Its only entry is `key`, which wraps the restored
    /// evidence keys.
    pub fn restore(files: &dyn Files, key: &Sealer, entropy: &dyn Entropy) -> io::Result<()> {
        KEYRING.save_bytes(files, &encrypt(&restore_cipher(), key, entropy)?)
    }

    /// Returns the usable keys, oldest first.
    pub fn keys(&self) -> Vec<Sealer> {
        let rows = lock(&self.rows);
        rows.iter().filter_map(|(_, key)| key.clone()).collect()
    }

    /// Returns the IDs of all rows, oldest first.
    pub fn ids(&self) -> Vec<WrappingId> {
        lock(&self.rows).iter().map(|(row, _)| id(row)).collect()
    }

    /// Stores a key durably.
    pub fn add(&self, files: &dyn Files, key: Sealer, entropy: &dyn Entropy) -> io::Result<()> {
        let _updating = lock(&self.updating);
        let mut rows = lock(&self.rows).clone();
        let position = rows.iter().position(|(row, _)| id(row) == key.id());
        if position.is_some_and(|at| rows[at].1.is_some()) {
            return Ok(());
        }
        let row = (encrypt(&self.cipher, &key, entropy)?, Some(key));
        match position {
            Some(at) => rows[at] = row,
            None if rows.len() < KEYRING_KEYS => rows.push(row),
            None => return Err(io::Error::other("the evidence keyring is full")),
        }
        self.save(files, rows)
    }

    /// Removes the given keys from the keyring and from disk.
    pub fn remove(&self, files: &dyn Files, ids: &[WrappingId]) -> io::Result<()> {
        let _updating = lock(&self.updating);
        let mut rows = lock(&self.rows).clone();
        rows.retain(|(row, _)| !ids.contains(&id(row)));
        self.save(files, rows)
    }

    fn save(&self, files: &dyn Files, rows: Vec<(Row, Option<Sealer>)>) -> io::Result<()> {
        let bytes: Vec<u8> = rows.iter().flat_map(|(row, _)| *row).collect();
        KEYRING.save_bytes(files, &bytes)?;
        *lock(&self.rows) = rows;
        Ok(())
    }

    /// Records that `node_id` has stored a copy of this node's key.
    pub fn confirm(&self, key: WrappingId, node_id: u64) {
        let mut confirmed = lock(&self.confirmed);
        confirmed.take_if(|(id, _)| *id != key);
        let (_, nodes) = confirmed.get_or_insert((key, BTreeSet::new()));
        nodes.insert(node_id);
    }

    pub fn is_confirmed(&self, key: WrappingId, node_id: u64) -> bool {
        let confirmed = lock(&self.confirmed);
        confirmed.as_ref().is_some_and(|(id, nodes)| *id == key && nodes.contains(&node_id))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use refrain_storage::memory::MemoryFiles;

    use super::*;

    /// A keyring file in data format 8 that contains one key of node 5.
    const STORED: &str = "52464b52000100000000000000052c4d3d901031f275e87ab07bf2cf4d87907aec0b9c302\
        99f6c94ef0c4424cecb30f01f736533eb857d09d4f5fa2717fa32243ffdd5a57ec85d3585bd7375930f32ba43d\
        37ee245474f4e58c49f17306d8c0840f5";

    #[test]
    fn stored_keyring_opens_only_intact_and_under_its_sealing_key() {
        let (files, path) = (MemoryFiles::new(), Path::new("evidence_keyring"));
        let open = |secret| Keyring::open(&files, &SealingKey::new(&[secret; 32]));
        let mut bytes = hex::decode(STORED).unwrap();
        files.write_durably(path, &bytes).unwrap();
        let keys = open(1).unwrap().keys();
        assert_eq!((keys[0].id().node_id(), keys[0].secret()), (5, &[9; 32]));
        let foreign = open(2).unwrap();
        assert_eq!((foreign.keys().len(), foreign.ids().len()), (0, 1));
        bytes[40] ^= 1;
        files.write_durably(path, &bytes).unwrap();
        assert!(open(1).is_err());
    }
}
