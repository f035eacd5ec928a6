//! Backup encryption. Uses the age format, so the standard `age` tool can also decrypt the objects.

#![expect(deprecated, reason = "released backups and the packaged `age` tools use X25519 keys")]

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
use refrain_command::CommandError;

use super::error::damaged;

/// Public keys that a backup is encrypted to.
pub struct Recipients(Vec<Recipient>);

impl Recipients {
    /// Parses `--recipient` values. Each is an `age1...` public key or the path of a file with one
    /// key per line.
    pub fn read(args: &[String]) -> Result<Self, CommandError> {
        let mut recipients = Vec::new();
        for arg in args {
            if let Ok(recipient) = arg.parse() {
                recipients.push(recipient);
                continue;
            }
            let invalid = || {
                let detail = if arg.to_uppercase().contains("AGE-SECRET-KEY-") {
                    "expected a public key (`age1...`), but got a secret key".to_owned()
                } else {
                    format!("`{arg}` is neither a public key (`age1...`) nor a file of public keys")
                };
                CommandError::usage(format!("--recipient: {detail}")).advise(
                    "run `refrain backup key FILE` to generate a key pair, then pass the printed \
                     public key to --recipient",
                )
            };
            let text = std::fs::read_to_string(arg).map_err(|_| invalid())?;
            for line in text.lines().map(str::trim) {
                if !line.is_empty() && !line.starts_with('#') {
                    recipients.push(line.parse().map_err(|_| invalid())?);
                }
            }
        }
        if recipients.is_empty() {
            return Err(CommandError::usage("--recipient: the file contains no public keys"));
        }
        Ok(Self(recipients))
    }

    /// Returns the recipients in their `age1...` form.
    pub fn names(&self) -> BTreeSet<String> {
        self.0.iter().map(ToString::to_string).collect()
    }

    pub fn encrypt(&self, bytes: &[u8]) -> Result<Vec<u8>, CommandError> {
        let recipients = self.0.iter().map(|recipient| recipient as &dyn age::Recipient);
        let failed = |error: &dyn std::fmt::Display| {
            CommandError::other(format!("cannot encrypt the backup: {error}"))
        };
        let encryptor = Encryptor::with_recipients(recipients).map_err(|error| failed(&error))?;
        let mut ciphertext = Vec::with_capacity(bytes.len() + 1_024);
        let write = || {
            let mut writer = encryptor.wrap_output(&mut ciphertext)?;
            writer.write_all(bytes)?;
            writer.finish()
        };
        write().map_err(|error| failed(&error))?;
        Ok(ciphertext)
    }
}

/// Private keys for decrypting a backup. Any one matching key is sufficient.
pub struct BackupKey(Vec<Identity>);

impl BackupKey {
    /// Reads a key file created by `refrain backup key` or `age-keygen`.
    pub fn read(path: &Path) -> Result<Self, CommandError> {
        let text = std::fs::read_to_string(path).map_err(CommandError::secret_file("key", path))?;
        let lines = text.lines().map(str::trim);
        let keys: Vec<Identity> = lines.filter_map(|line| line.parse().ok()).collect();
        if keys.is_empty() {
            let path = path.display();
            return Err(CommandError::usage(format!(
                "{path} contains no secret key; expected a line that starts with AGE-SECRET-KEY-1"
            )));
        }
        Ok(Self(keys))
    }

    /// Decrypts a backup object. `name` is used only in error messages.
    pub fn decrypt(&self, name: &str, ciphertext: &[u8]) -> Result<Vec<u8>, CommandError> {
        let decryptor = Decryptor::new(ciphertext);
        let decryptor = decryptor.map_err(|error| damaged(format!("{name}: {error}")))?;
        let keys = self.0.iter().map(|identity| identity as &dyn age::Identity);
        let reader = decryptor.decrypt(keys);
        let mut reader = reader.map_err(|error| match error {
            age::DecryptError::NoMatchingKeys => CommandError::usage(
                "--key does not decrypt this backup; pass the secret key for one of the backup's \
                 recipients",
            ),
            error => damaged(format!("{name}: {error}")),
        })?;
        let mut bytes = Vec::with_capacity(ciphertext.len());
        let read = reader.read_to_end(&mut bytes);
        read.map_err(|error| damaged(format!("{name}: {error}")))?;
        Ok(bytes)
    }
}

/// Writes a new key to `file`, which must not exist, and returns its recipient.
pub fn generate_key(file: &Path) -> Result<String, CommandError> {
    let key = Identity::generate();
    let recipient = key.to_public().to_string();
    let text = zeroize::Zeroizing::new(format!(
        "# public key: {recipient}\n{}\n",
        key.to_string().expose_secret()
    ));
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let write = || {
        let mut output = options.open(file)?;
        let written = output.write_all(text.as_bytes());
        written.and_then(|()| output.sync_all()).inspect_err(|_| {
            // An incomplete key would block the next attempt. The write error is the one to report.
            let _ = std::fs::remove_file(file);
        })
    };
    write().map_err(CommandError::file("write", file))?;
    Ok(recipient)
}
