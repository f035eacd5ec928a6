//! C2SP signed notes with Ed25519, and the keys that sign and verify journal checkpoints.

use std::fmt;
use std::str::FromStr;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use ed25519_dalek::{Signer as _, SigningKey, VerifyingKey};
use refrain_base::limits;
use signed_note::{
    Note, NoteError, Signer, StandardVerifier, Verifier, VerifierList, new_ed25519_verifier_key,
};

/// Signature type byte for Ed25519 in the signed-note format.
const ED25519: u8 = 0x01;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoteInvalid {
    #[error("malformed signed note")]
    Malformed,
    #[error("not signed by any of the trusted keys")]
    SignedByNobodyKnown,
    #[error("invalid signature by {key}; the note was modified after it was signed")]
    WrongSignature { key: String },
    #[error("invalid verifier key: expected <name>+<8 hex digits>+<base64>")]
    KeyMalformed,
    #[error(
        "invalid node comment in the key list: expected `# node <16 hex digits>, added at revision \
         <number>`, followed by `, retired at <number>` for a retired key"
    )]
    RemarkMalformed,
}

/// A node's private key for signing checkpoints.
#[derive(Clone)]
pub struct JournalSigner {
    key: VerifierKey,
    secret: SigningKey,
}

impl JournalSigner {
    pub fn new(origin: &str, secret: &[u8; 32]) -> Self {
        let secret = SigningKey::from_bytes(secret);
        Self { key: VerifierKey::new(origin, &secret.verifying_key()), secret }
    }

    pub fn verifier_key(&self) -> VerifierKey {
        self.key.clone()
    }

    pub fn public(&self) -> [u8; 32] {
        self.secret.verifying_key().to_bytes()
    }
}

impl fmt::Debug for JournalSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("JournalSigner").field(&self.key.to_string()).finish()
    }
}

impl Signer for JournalSigner {
    fn name(&self) -> &str {
        &self.key.origin
    }

    fn key_id(&self) -> u32 {
        self.key.id
    }

    fn sign(&self, msg: &[u8]) -> Result<Vec<u8>, ed25519_dalek::SignatureError> {
        Ok(self.secret.try_sign(msg)?.to_vec())
    }
}

/// A public key bound to a journal name. Its text form is a signed-note verifier key,
/// `<name>+<id>+<key>`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifierKey {
    origin: String,
    id: u32,
    text: String,
}

impl VerifierKey {
    pub fn new(origin: &str, key: &VerifyingKey) -> Self {
        let mut encoded = vec![ED25519];
        encoded.extend_from_slice(key.as_bytes());
        Self {
            origin: origin.to_owned(),
            id: signed_note::key_id(origin, &encoded),
            text: new_ed25519_verifier_key(origin, key),
        }
    }

    /// Creates a verifier key from raw bytes. Returns `None` if they are not a valid Ed25519 public
    /// key.
    pub fn of(origin: &str, public: &[u8; 32]) -> Option<Self> {
        let key = VerifyingKey::from_bytes(public).ok()?;
        Some(Self::new(origin, &key))
    }

    pub fn origin(&self) -> &str {
        &self.origin
    }
}

impl fmt::Display for VerifierKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for VerifierKey {
    type Err = NoteInvalid;

    fn from_str(text: &str) -> Result<Self, NoteInvalid> {
        let text = text.trim();
        let verifier = StandardVerifier::new(text).map_err(|_| NoteInvalid::KeyMalformed)?;
        // Split only twice, because the base64 part can contain `+`.
        let key = text.splitn(3, '+').nth(2).unwrap_or_default();
        let key = BASE64_STANDARD.decode(key).unwrap_or_default();
        let public = key.strip_prefix(&[ED25519]).and_then(|bytes| bytes.try_into().ok());
        let parsed = public.and_then(|public| Self::of(verifier.name(), public));
        // Accept only the canonical encoding, so that comparing the text is equivalent to comparing
        // the keys.
        parsed.filter(|parsed| parsed.text == text).ok_or(NoteInvalid::KeyMalformed)
    }
}

fn verifiers(keys: &[&VerifierKey]) -> VerifierList {
    let verifiers = keys.iter().filter_map(|key| {
        let verifier = StandardVerifier::new(&key.text).ok()?;
        Some(Box::new(verifier) as Box<dyn Verifier>)
    });
    VerifierList::new(verifiers.collect())
}

pub(super) fn sign(text: &str, signer: &JournalSigner) -> Result<String, NoteInvalid> {
    let malformed = |_| NoteInvalid::Malformed;
    let mut note = Note::new(text.as_bytes(), &[]).map_err(malformed)?;
    note.add_sigs(&[signer]).map_err(malformed)?;
    String::from_utf8(note.to_bytes()).map_err(|_| NoteInvalid::Malformed)
}

/// Verifies a signed note. Returns the note's text and the subset of `keys` that signed the note.
/// Fails if none of `keys` signed the note.
///
/// As the specification requires, signatures by unknown keys (for example, witness keys) are
/// ignored.
pub(super) fn verify(
    signed: &str,
    keys: &[&VerifierKey],
) -> Result<(String, Vec<VerifierKey>), NoteInvalid> {
    if signed.len() > limits::MAX_CHECKPOINT_BYTES {
        return Err(NoteInvalid::Malformed);
    }
    let note = Note::from_bytes(signed.as_bytes()).map_err(|_| NoteInvalid::Malformed)?;
    // The parser is lenient, so reject any note that does not round-trip byte for byte.
    if note.to_bytes() != signed.as_bytes() {
        return Err(NoteInvalid::Malformed);
    }
    let (verified, _) = note.verify(&verifiers(keys)).map_err(|error| match error {
        NoteError::InvalidSignature { name, id } => {
            NoteInvalid::WrongSignature { key: format!("{name}+{id:08x}") }
        }
        NoteError::UnverifiedNote => NoteInvalid::SignedByNobodyKnown,
        _ => NoteInvalid::Malformed,
    })?;
    let signed_by = |key: &&VerifierKey| {
        let mut signatures = verified.iter();
        signatures.any(|signature| key.origin == signature.name() && key.id == signature.id())
    };
    let keys: Vec<VerifierKey> = keys.iter().copied().filter(signed_by).cloned().collect();
    if keys.is_empty() {
        return Err(NoteInvalid::SignedByNobodyKnown);
    }
    let text = String::from_utf8(note.text().to_vec()).map_err(|_| NoteInvalid::Malformed)?;
    Ok((text, keys))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verifier_key_round_trips_through_text() {
        // Generate enough keys so that some of them contain `+` or `/` in their base64 encoding.
        for byte in 0..=255 {
            let signer = JournalSigner::new("refrain/ab", &[byte; 32]);
            let key = signer.verifier_key();
            assert_eq!(key.to_string().parse(), Ok(key.clone()));
            assert_eq!(VerifierKey::of("refrain/ab", &signer.public()), Some(key));
        }
        let signer = JournalSigner::new("refrain/ab", &[3; 32]);
        assert!(!format!("{signer:?}").contains("secret"));
    }

    #[test]
    fn modified_verifier_key_is_rejected() {
        let key = JournalSigner::new("refrain/ab", &[3; 32]).verifier_key();
        let text = key.to_string();
        for position in 0..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[position] ^= 1;
            let Ok(changed) = String::from_utf8(bytes) else {
                continue;
            };
            assert_eq!(
                changed.parse::<VerifierKey>(),
                Err(NoteInvalid::KeyMalformed),
                "byte {position}"
            );
        }
        for invalid in ["", "a+b", &text[1..], &text[..text.len() - 4]] {
            assert!(invalid.parse::<VerifierKey>().is_err(), "{invalid:?}");
        }
    }
}
