//! Storage for the secret keys that a node generates for stamps, journal checkpoints and evidence.
//! Each kind of key has its own file, which only its owner can read.

use std::io;
use std::path::Path;

use zeroize::Zeroizing;

use super::envelope::Envelope;
use super::files::Files;
use super::open_error::OpenError;

/// A 32-byte secret key that is zeroed on drop.
pub type Secret = Zeroizing<[u8; 32]>;

/// A file that contains a sequence of fixed-size secrets.
#[derive(Debug, Clone, Copy)]
pub struct SecretsFile {
    /// The file's name in the data directory.
    pub name: &'static str,
    envelope: Envelope,
}

impl SecretsFile {
    const fn new(name: &'static str, kind: &'static [u8]) -> Self {
        let envelope = Envelope { kind, format: 1 };
        Self { name, envelope }
    }
}

/// The signing keys for stamps.
pub const STAMPS: SecretsFile = SecretsFile::new("stamp_secrets", b"RFSK");
/// The signing keys for journal checkpoints.
pub const JOURNAL: SecretsFile = SecretsFile::new("journal_secrets", b"RFJK");
/// The secrets from which this node derives its wrapping keys, in combination with its sealing key.
/// Wrapping keys encrypt the evidence keys.
pub const EVIDENCE: SecretsFile = SecretsFile::new("evidence_secrets", b"RFEK");
/// Copies of the wrapping keys of other nodes, encrypted under the sealing key.
pub const KEYRING: SecretsFile = SecretsFile::new("evidence_keyring", b"RFKR");

impl SecretsFile {
    /// Loads the secrets, oldest first. The list is empty if the file does not exist.
    pub fn load(&self, files: &dyn Files) -> Result<Vec<Secret>, OpenError> {
        self.load_rows(files)
    }

    /// Like [`load`](Self::load), but for items of `N` bytes instead of 32.
    pub fn load_rows<const N: usize>(
        &self,
        files: &dyn Files,
    ) -> Result<Vec<Zeroizing<[u8; N]>>, OpenError> {
        let body = self.envelope.load(files, self.name)?.map_or_default(Zeroizing::new);
        let (secrets, rest) = body.as_chunks::<N>();
        if !rest.is_empty() {
            return Err(OpenError::damaged(
                self.name,
                "the length of the file's data is not a multiple of the key size",
            ));
        }
        Ok(secrets.iter().copied().map(Zeroizing::new).collect())
    }

    /// Like [`load`](Self::load), but treats a damaged file as empty. Use this only for keys that
    /// can be replaced with new ones.
    pub fn load_or_discard(&self, files: &dyn Files) -> Result<Vec<Secret>, OpenError> {
        let loaded = self.load(files);
        if let Err(error) = &loaded
            && let Some(reason) = error.damage()
        {
            let file = self.name;
            tracing::error!(
                file,
                what = reason,
                "the key file is damaged; a new key will be generated"
            );
            return Ok(Vec::new());
        }
        loaded
    }

    /// Durably replaces the file with `secrets`.
    pub fn save(&self, files: &dyn Files, secrets: &[Secret]) -> io::Result<()> {
        let mut body = Zeroizing::new(Vec::with_capacity(secrets.len() * 32));
        for secret in secrets {
            body.extend_from_slice(&**secret);
        }
        self.save_bytes(files, &body)
    }

    /// Like [`save`](Self::save), but takes the items as one concatenated byte slice.
    pub fn save_bytes(&self, files: &dyn Files, body: &[u8]) -> io::Result<()> {
        let bytes = Zeroizing::new(self.envelope.wrap(body));
        files.write_secret(Path::new(self.name), &bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::{data_dir::DataDir, open_error::Cause};

    fn temp_data_dir() -> (tempfile::TempDir, DataDir) {
        let dir = tempfile::tempdir().unwrap();
        let files = DataDir::open(dir.path()).unwrap();
        (dir, files)
    }

    fn secrets(bytes: &[u8]) -> Vec<Secret> {
        bytes.iter().map(|byte| Zeroizing::new([*byte; 32])).collect()
    }

    #[test]
    fn secrets_round_trip_with_owner_only_permissions() {
        let (dir, files) = temp_data_dir();
        assert_eq!(STAMPS.load(&files).unwrap(), secrets(&[]));
        for bytes in [&[1][..], &[1, 2], &[2], &[]] {
            STAMPS.save(&files, &secrets(bytes)).unwrap();
            assert_eq!(STAMPS.load(&files).unwrap(), secrets(bytes));
            let metadata = std::fs::metadata(dir.path().join(STAMPS.name)).unwrap();
            assert_eq!(metadata.permissions().mode() & 0o7777, 0o600);
        }
    }

    #[test]
    fn damage_is_distinguished_from_newer_format() {
        let (_dir, files) = temp_data_dir();
        STAMPS.save(&files, &secrets(&[1, 2])).unwrap();
        let path = Path::new(STAMPS.name);
        let original = files.read(path).unwrap().unwrap();
        for offset in 0..original.len() {
            let mut damaged = original.clone();
            damaged[offset] ^= 1;
            files.write(path, &damaged).unwrap();
            assert!(STAMPS.load(&files).unwrap_err().damage().is_some(), "byte {offset}");
        }
        let misaligned = STAMPS.envelope.wrap(&[1; 33]);
        files.write(path, &misaligned).unwrap();
        assert!(STAMPS.load(&files).unwrap_err().damage().is_some());
        let newer = Envelope { format: 2, ..STAMPS.envelope };
        let newer = newer.wrap(&[1; 32]);
        files.write(path, &newer).unwrap();
        let error = STAMPS.load(&files).unwrap_err();
        assert!(matches!(error.cause(), Cause::NewerFormat(2)));
    }

    /// The on-disk encoding is stable. Changing these bytes requires a new format version.
    #[test]
    fn encoding_matches_golden_bytes() {
        let (_dir, files) = temp_data_dir();
        STAMPS.save(&files, &secrets(&[0xab])).unwrap();
        let bytes = files.read(Path::new(STAMPS.name)).unwrap().unwrap();
        let golden = format!("5246534b0001{}9578237e", "ab".repeat(32));
        assert_eq!(hex::encode(bytes), golden);
        JOURNAL.save(&files, &secrets(&[0xab])).unwrap();
        let bytes = files.read(Path::new(JOURNAL.name)).unwrap().unwrap();
        assert!(hex::encode(bytes).starts_with("52464a4b0001"));
        assert_eq!(JOURNAL.load(&files).unwrap(), secrets(&[0xab]));
    }
}
