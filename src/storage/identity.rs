//! The node's identity and its Raft vote. Each is stored in a small file that is replaced
//! atomically and synced.

use std::io;
use std::path::PathBuf;

use bytes::{BufMut as _, Bytes};
use refrain_base::clock::Entropy;

use super::envelope::Envelope;
use super::files::Files;
use super::open_error::{Cause, OpenError};

pub const IDENTITY_FILE: &str = "identity";
pub const VOTE_FILE: &str = "vote";

const IDENTITY: Envelope = Envelope { kind: b"RFID", format: 1 };
const VOTE: Envelope = Envelope { kind: b"RFVT", format: 1 };

/// The identity of a node. It is permanently tied to the data directory, so wiping the directory
/// gives the node a new identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// A random nonzero ID. It cannot be configured.
    pub node_id: u64,
    /// The cluster's ID, or `None` until the node belongs to a cluster.
    pub cluster_id: Option<[u8; 16]>,
    /// The format version of the data directory as a whole. Incremented when the directory layout
    /// changes.
    pub format: u32,
}

/// The format version of newly created data directories.
pub const DATA_DIR_FORMAT: u32 = 1;

impl Identity {
    pub fn random(entropy: &dyn Entropy) -> Self {
        let mut bytes = [0; 8];
        while bytes == [0; 8] {
            entropy.fill(&mut bytes);
        }
        Self { node_id: u64::from_be_bytes(bytes), cluster_id: None, format: DATA_DIR_FORMAT }
    }

    /// Loads the identity. Returns `None` if the data directory does not have one yet.
    pub fn load(files: &dyn Files) -> Result<Option<Self>, OpenError> {
        let Some(body) = IDENTITY.load(files, IDENTITY_FILE)? else {
            return Ok(None);
        };
        let identity = Self::decode(&body)
            .ok_or_else(|| OpenError::damaged(IDENTITY_FILE, "the file contents are malformed"))?;
        if identity.format > DATA_DIR_FORMAT {
            let format = u16::try_from(identity.format).unwrap_or(u16::MAX);
            return Err(OpenError::new(IDENTITY_FILE, Cause::NewerFormat(format)));
        }
        Ok(Some(identity))
    }

    /// Durably saves the identity.
    pub fn save(&self, files: &dyn Files) -> io::Result<()> {
        IDENTITY.save(files, IDENTITY_FILE, &self.encode())
    }

    /// Encodes the directory format (4 bytes), the node ID (8 bytes) and a presence flag (1 byte),
    /// followed by the cluster ID (16 bytes) if the flag is 1. Integers are big-endian.
    fn encode(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(29);
        body.put_u32(self.format);
        body.put_u64(self.node_id);
        body.put_u8(u8::from(self.cluster_id.is_some()));
        body.put_slice(self.cluster_id.as_ref().map_or(&[], |id| &id[..]));
        body
    }

    fn decode(body: &[u8]) -> Option<Self> {
        let (format, rest) = body.split_first_chunk()?;
        let (node_id, rest) = rest.split_first_chunk()?;
        let cluster_id = match rest {
            [0] => None,
            [1, id @ ..] => Some(id.try_into().ok()?),
            _ => return None,
        };
        let node_id = u64::from_be_bytes(*node_id);
        (node_id != 0).then_some(Self { node_id, cluster_id, format: u32::from_be_bytes(*format) })
    }
}

/// Loads the encoded Raft vote. Returns `None` if no vote has been saved.
pub fn load_vote(files: &dyn Files) -> Result<Option<Bytes>, OpenError> {
    let Some(body) = VOTE.load(files, VOTE_FILE)? else {
        return Ok(None);
    };
    // If the previous process was killed between the rename and the directory fsync, the vote is
    // readable but could still be lost in a power failure. Make it durable before the node acts on
    // it.
    files.sync(&[PathBuf::from(VOTE_FILE)]).map_err(|error| OpenError::io(VOTE_FILE, error))?;
    Ok(Some(body.into()))
}

/// Durably saves the encoded Raft vote.
pub fn save_vote(files: &dyn Files, vote: &[u8]) -> io::Result<()> {
    VOTE.save(files, VOTE_FILE, vote)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use refrain_base::clock::SystemEntropy;

    use super::*;
    use crate::data_dir::DataDir;

    fn temp_data_dir() -> (tempfile::TempDir, DataDir) {
        let dir = tempfile::tempdir().unwrap();
        let files = DataDir::open(dir.path()).unwrap();
        (dir, files)
    }

    #[test]
    fn identity_round_trips_with_and_without_cluster_id() {
        let (_dir, files) = temp_data_dir();
        assert_eq!(Identity::load(&files).unwrap(), None);
        let mut identity = Identity::random(&SystemEntropy);
        assert_ne!(identity.node_id, 0);
        identity.save(&files).unwrap();
        assert_eq!(Identity::load(&files).unwrap(), Some(identity));
        identity.cluster_id = Some([9; 16]);
        identity.save(&files).unwrap();
        assert_eq!(Identity::load(&files).unwrap(), Some(identity));
    }

    #[test]
    fn vote_round_trips() {
        let (_dir, files) = temp_data_dir();
        assert_eq!(load_vote(&files).unwrap(), None);
        save_vote(&files, b"first").unwrap();
        save_vote(&files, b"").unwrap();
        assert_eq!(load_vote(&files).unwrap(), Some(Bytes::new()));
        save_vote(&files, b"a longer vote").unwrap();
        assert_eq!(load_vote(&files).unwrap().unwrap(), "a longer vote");
    }

    #[test]
    fn corrupt_identity_or_vote_is_rejected() {
        let (_dir, files) = temp_data_dir();
        Identity::random(&SystemEntropy).save(&files).unwrap();
        save_vote(&files, b"vote").unwrap();
        for name in [IDENTITY_FILE, VOTE_FILE] {
            let original = files.read(Path::new(name)).unwrap().unwrap();
            for offset in 0..original.len() {
                let mut damaged = original.clone();
                damaged[offset] ^= 1;
                files.write(Path::new(name), &damaged).unwrap();
                let error = if name == VOTE_FILE {
                    load_vote(&files).unwrap_err()
                } else {
                    Identity::load(&files).unwrap_err()
                };
                assert!(error.damage().is_some(), "{name} byte {offset}: {error}");
            }
            files.write(Path::new(name), &original).unwrap();
        }
    }

    #[test]
    fn newer_format_is_not_reported_as_damage() {
        let (_dir, files) = temp_data_dir();
        let mut identity = Identity::random(&SystemEntropy);
        identity.format = DATA_DIR_FORMAT + 1;
        identity.save(&files).unwrap();
        let error = Identity::load(&files).unwrap_err();
        assert!(matches!(error.cause(), Cause::NewerFormat(2)));
        let vote = Envelope { format: 2, ..VOTE }.wrap(b"vote");
        files.write(Path::new(VOTE_FILE), &vote).unwrap();
        let error = load_vote(&files).unwrap_err();
        assert!(matches!(error.cause(), Cause::NewerFormat(2)));
    }

    /// The on-disk encoding is stable. Changing these bytes requires a new format version.
    #[test]
    fn encodings_match_golden_bytes() {
        let identity =
            Identity { node_id: 0x0102_0304_0506_0708, cluster_id: Some([0xab; 16]), format: 1 };
        let bytes = IDENTITY.wrap(&identity.encode());
        assert_eq!(hex::encode(bytes), IDENTITY_GOLDEN);
        let bytes = VOTE.wrap(b"\x01\x02\x03");
        assert_eq!(hex::encode(bytes), VOTE_GOLDEN);
    }

    const IDENTITY_GOLDEN: &str =
        "52464944000100000001010203040506070801abababababababababababababababab3c834cbc";
    const VOTE_GOLDEN: &str = "524656540001010203f83e6d62";
}
