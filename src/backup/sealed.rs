//! The encryption of backups: age, so that its own program decrypts them too.

use std::{
    collections::BTreeSet,
    fs::OpenOptions,
    io::{Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

use age::{
    Decryptor, Encryptor,
    secrecy::ExposeSecret as _,
    x25519::{Identity, Recipient},
};
use refrain_command::Failure;

use super::error::damaged;

/// Those whose keys decrypt a backup.
pub struct Recipients(Vec<Recipient>);

impl Recipients {
    /// Reads `age1...`, or files with one on each line.
    pub fn read(words: &[String]) -> Result<Self, Failure> {
        let mut all = Vec::new();
        for word in words {
            if let Ok(recipient) = word.parse() {
                all.push(recipient);
                continue;
            }
            let unknown = || {
                let what = if word.to_uppercase().contains("AGE-SECRET-KEY-") {
                    "that is the key that decrypts, which must not be here".to_owned()
                } else {
                    format!("`{word}` is neither `age1...` nor a file of such keys")
                };
                Failure::usage(format!("--recipient: {what}"))
                    .advise("`refrain backup key FILE` makes a key, and prints its recipient")
            };
            let text = std::fs::read_to_string(word).map_err(|_| unknown())?;
            for line in text.lines().map(str::trim) {
                if !line.is_empty() && !line.starts_with('#') {
                    all.push(line.parse().map_err(|_| unknown())?);
                }
            }
        }
        if all.is_empty() {
            return Err(Failure::usage("--recipient: the file names nobody"));
        }
        Ok(Self(all))
    }

    /// As they are given, in order.
    pub fn names(&self) -> BTreeSet<String> {
        self.0.iter().map(ToString::to_string).collect()
    }

    pub fn seal(&self, bytes: &[u8]) -> Result<Vec<u8>, Failure> {
        let recipients = self.0.iter().map(|it| it as &dyn age::Recipient);
        let failed = |error: &dyn std::fmt::Display| {
            Failure::other(format!("cannot encrypt the backup: {error}"))
        };
        let encryptor = Encryptor::with_recipients(recipients).map_err(|error| failed(&error))?;
        let mut sealed = Vec::with_capacity(bytes.len() + 1_024);
        let write = || {
            let mut writer = encryptor.wrap_output(&mut sealed)?;
            writer.write_all(bytes)?;
            writer.finish()
        };
        write().map_err(|error| failed(&error))?;
        Ok(sealed)
    }
}

/// The keys that decrypt a backup; one of them is enough.
pub struct Key(Vec<Identity>);

impl Key {
    /// Reads the file that `refrain backup key` or `age-keygen` made.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let text = std::fs::read_to_string(path).map_err(Failure::file("read", path))?;
        let lines = text.lines().map(str::trim);
        let keys: Vec<Identity> = lines.filter_map(|line| line.parse().ok()).collect();
        if keys.is_empty() {
            let path = path.display();
            return Err(Failure::usage(format!(
                "{path} holds no key that begins with AGE-SECRET-KEY-1"
            )));
        }
        Ok(Self(keys))
    }

    /// Decrypts an object of a backup.
    pub fn open(&self, name: &str, sealed: &[u8]) -> Result<Vec<u8>, Failure> {
        let decryptor = Decryptor::new(sealed);
        let decryptor = decryptor.map_err(|error| damaged(format!("{name}: {error}")))?;
        let keys = self.0.iter().map(|it| it as &dyn age::Identity);
        let opened = decryptor.decrypt(keys);
        let mut opened = opened.map_err(|error| match error {
            age::DecryptError::NoMatchingKeys => Failure::usage(
                "the key of --key does not decrypt this backup: it was encrypted to another one",
            ),
            error => damaged(format!("{name}: {error}")),
        })?;
        let mut bytes = Vec::with_capacity(sealed.len());
        let read = opened.read_to_end(&mut bytes);
        read.map_err(|error| damaged(format!("{name}: {error}")))?;
        Ok(bytes)
    }
}

/// Writes a new key to `file`, which must not exist, and returns its recipient.
pub fn generate_key(file: &Path) -> Result<String, Failure> {
    let key = Identity::generate();
    let recipient = key.to_public().to_string();
    let text = zeroize::Zeroizing::new(format!(
        "# public key: {recipient}\n{}\n",
        key.to_string().expose_secret()
    ));
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let write = || {
        let mut made = options.open(file)?;
        made.write_all(text.as_bytes())?;
        made.sync_all()
    };
    write().map_err(Failure::file("write", file))?;
    Ok(recipient)
}
