//! Loading and generation of 32-byte secret keys.

use std::{
    fmt, fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use refrain_base::{atomic_file, clock::Entropy};
use zeroize::{Zeroize as _, Zeroizing};

use super::error::ConfigError;

pub(super) const EXPECTED: &str =
    "expected 64 hex digits (32 bytes), such as the output of `openssl rand -hex 32`";

/// The prefix of a key's checksum in a key file.
const CHECKSUM_PREFIX: &str = "crc32c:";

/// Precedes a generated sealing key that is useless without the token key.
const SALT_PREFIX: &str = "salt ";

/// Maximum number of keys in one file: the current key, plus older keys that other nodes may still
/// use.
const MAX_KEYS_PER_FILE: usize = 4;

/// A 32-byte secret. It is zeroized on drop and omitted from `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret([u8; 32]);

impl Secret {
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    pub fn expose(&self) -> &[u8; 32] {
        &self.0
    }

    /// Parses 64 hex digits, optionally followed by a checksum. Surrounding whitespace, such as a
    /// trailing newline, is ignored.
    pub(super) fn parse(text: &str) -> Result<Self, ParseSecretError> {
        let mut words = text.split_whitespace();
        let mut bytes = Zeroizing::new([0; 32]);
        let digits = words.next().unwrap_or_default();
        hex::decode_to_slice(digits, &mut *bytes).map_err(|_| ParseSecretError::Malformed)?;
        let secret = Self(*bytes);
        match (words.next(), words.next()) {
            (None, _) => Ok(secret),
            (Some(checksum), None) if checksum == secret.checksum() => Ok(secret),
            _ => Err(ParseSecretError::ChecksumMismatch),
        }
    }

    /// Returns the checksum that is stored after a generated key. Without it, a corrupted key would
    /// still parse as valid.
    fn checksum(&self) -> String {
        format!("{CHECKSUM_PREFIX}{:08x}", crc32c::crc32c(&self.0))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ParseSecretError {
    Malformed,
    /// The key does not match its checksum.
    ChecksumMismatch,
}

impl Drop for Secret {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The source of a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecretSource {
    Inline(Secret),
    /// A key file that must already exist.
    File(PathBuf),
    /// A key file that is generated with mode 0600 if it does not exist.
    Generated(PathBuf),
}

impl SecretSource {
    /// Returns the path of the file, or the name of the variable.
    pub fn name(&self) -> String {
        match self {
            Self::Inline(_) => "REFRAIN_TOKEN_KEY".to_owned(),
            Self::File(path) | Self::Generated(path) => path.display().to_string(),
        }
    }

    pub fn is_generated(&self) -> bool {
        matches!(self, Self::Generated(_))
    }

    /// Reads the secret, generating it first if necessary. Rejects a key file that is accessible to
    /// other users.
    pub fn resolve(&self, entropy: &dyn Entropy) -> Result<Secret, ConfigError> {
        Ok(self.resolve_salt(entropy, false)?.0)
    }

    /// Like [`Self::resolve`], but also returns whether the file marks the secret as a salt. A
    /// newly generated file does so if `generate_salt` is set.
    pub fn resolve_salt(
        &self,
        entropy: &dyn Entropy,
        generate_salt: bool,
    ) -> Result<(Secret, bool), ConfigError> {
        match self {
            Self::Inline(secret) => Ok((secret.clone(), false)),
            Self::File(path) => read(path)?.ok_or_else(|| {
                ConfigError::key_file(path, "file not found", "check the configured path")
            }),
            Self::Generated(path) => match read(path)? {
                Some(found) => Ok(found),
                None => Ok((generate(path, entropy, generate_salt)?, generate_salt)),
            },
        }
    }

    /// Writes a secret that was generated earlier, as during a restore.
    pub fn store(&self, secret: &Secret) -> io::Result<()> {
        match self {
            Self::Generated(path) => write(path, secret, false),
            Self::Inline(_) | Self::File(_) => {
                Err(io::Error::other("the key is not a generated one"))
            }
        }
    }
}

/// Reads a file with one or more keys, each optionally followed by its checksum.
pub fn read_keys(path: &Path) -> Result<Vec<Secret>, ConfigError> {
    let Some(text) = read_text(path)? else {
        let expected = "check the configured path";
        return Err(ConfigError::key_file(path, "file not found", expected));
    };
    let (problem, expected) = match parse_keys(&text) {
        Ok(keys) => return Ok(keys),
        Err(ParseSecretError::Malformed) => (
            format!("invalid contents ({} bytes)", text.len()),
            format!("{EXPECTED}, with one key per line and at most {MAX_KEYS_PER_FILE} keys"),
        ),
        Err(ParseSecretError::ChecksumMismatch) => (
            "the file is corrupt: a key does not match its checksum".to_owned(),
            "restore the key and its checksum line from the original key file that the node \
             generated; if you retired that key, delete its `crc32c:` line too"
                .to_owned(),
        ),
    };
    Err(ConfigError::key_file(path, problem, expected))
}

fn parse_keys(text: &str) -> Result<Vec<Secret>, ParseSecretError> {
    let mut keys: Vec<Secret> = Vec::new();
    for word in text.split_whitespace() {
        match keys.last() {
            Some(key) if word == key.checksum() => {}
            Some(_) if word.starts_with(CHECKSUM_PREFIX) => {
                return Err(ParseSecretError::ChecksumMismatch);
            }
            _ if keys.len() == MAX_KEYS_PER_FILE => return Err(ParseSecretError::Malformed),
            _ => keys.push(Secret::parse(word)?),
        }
    }
    if keys.is_empty() {
        return Err(ParseSecretError::Malformed);
    }
    Ok(keys)
}

/// Reads a single key, and whether it is a salt. Returns `None` if the file does not exist.
fn read(path: &Path) -> Result<Option<(Secret, bool)>, ConfigError> {
    let Some(text) = read_text(path)? else {
        return Ok(None);
    };
    // Report only the length of the text. An invalid key may be nearly correct, so it must not
    // appear in the message.
    let salt = text.strip_prefix(SALT_PREFIX);
    let (read, expected) = match Secret::parse(salt.unwrap_or(&text)) {
        Ok(secret) => return Ok(Some((secret, salt.is_some()))),
        Err(ParseSecretError::Malformed) => {
            (format!("invalid contents ({} bytes)", text.len()), EXPECTED)
        }
        Err(ParseSecretError::ChecksumMismatch) => (
            "the file is corrupt: the key does not match its checksum".to_owned(),
            "restore the file from a backup (a new key would not work with the existing data)",
        ),
    };
    Err(ConfigError::key_file(path, read, expected))
}

/// Reads a key file, and rejects it if other users can access it. Returns `None` if the file does
/// not exist.
fn read_text(path: &Path) -> Result<Option<Zeroizing<String>>, ConfigError> {
    let unreadable = |error: io::Error| {
        ConfigError::key_file(
            path,
            format!("cannot be read: {error}"),
            "make the file readable by the user that runs Refrain (mode 0600)",
        )
    };
    let text = match fs::read_to_string(path) {
        Ok(text) => Zeroizing::new(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unreadable(error)),
    };
    let mode = fs::metadata(path).map_err(unreadable)?.permissions().mode();
    if mode & 0o007 != 0 {
        let mode = mode & 0o7777;
        let problem = format!("the file is accessible to all users (mode {mode:04o})");
        let expected = format!("run `chmod 600 {}`", path.display());
        return Err(ConfigError::key_file(path, problem, expected));
    }
    Ok(Some(text))
}

/// Generates a secret and writes it durably to `path`. If the secret were used before the file is
/// synced, a crash could lose the key and leave the data unreadable.
fn generate(path: &Path, entropy: &dyn Entropy, is_salt: bool) -> Result<Secret, ConfigError> {
    let mut secret = Secret([0; 32]);
    entropy.fill(&mut secret.0);
    write(path, &secret, is_salt).map_err(|error| {
        ConfigError::key_file(
            path,
            format!("cannot be created: {error}"),
            "make the parent directory writable by the user that runs Refrain, or configure an \
             existing key file",
        )
    })?;
    Ok(secret)
}

fn write(path: &Path, secret: &Secret, is_salt: bool) -> io::Result<()> {
    fs::create_dir_all(atomic_file::parent_dir(path))?;
    let prefix = if is_salt { SALT_PREFIX } else { "" };
    let text =
        Zeroizing::new(format!("{prefix}{}\n{}\n", hex::encode(secret.0), secret.checksum()));
    atomic_file::write(path, 0o600, text.as_bytes())
}
