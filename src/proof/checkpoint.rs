//! Journal checkpoints in the C2SP tlog-checkpoint format, signed as C2SP signed notes. A
//! checkpoint commits to the journal's size and Merkle root.

use base64::{Engine as _, prelude::BASE64_STANDARD};

use super::keys::VerifierKeys;
use super::merkle::Hash;
use super::note::{self, JournalSigner, NoteInvalid, VerifierKey};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checkpoint {
    /// Name of the journal. See [`origin`](super::origin).
    pub origin: String,
    /// Number of events in the journal, which equals the revision of the last event.
    pub size: u64,
    /// Root of the Merkle tree over the events (RFC 6962, section 2.1).
    pub root: Hash,
}

/// The reason that a checkpoint failed verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CheckpointInvalid {
    #[error(transparent)]
    Note(#[from] NoteInvalid),
    #[error("malformed checkpoint: {0}")]
    Text(&'static str),
    #[error(
        "the checkpoint is for journal {found}, but was signed with a key for journal {wanted}"
    )]
    OtherOrigin {
        found: String,
        /// The journal that the signing key belongs to.
        wanted: String,
    },
    #[error(
        "the checkpoint covers {size} events, but its signing key was retired at revision \
         {retired_at}; a retired key is valid only for checkpoints created before the key was \
         retired"
    )]
    Retired { size: u64, retired_at: u64 },
}

impl Checkpoint {
    /// Returns the checkpoint body, which is the text that gets signed.
    pub fn text(&self) -> String {
        let root = BASE64_STANDARD.encode(self.root);
        format!("{}\n{}\n{root}\n", self.origin, self.size)
    }

    pub(crate) fn parse(text: &str) -> Result<Self, CheckpointInvalid> {
        let malformed = |detail| CheckpointInvalid::Text(detail);
        let mut lines = text.lines();
        let origin = lines.next().filter(|line| !line.is_empty());
        let origin = origin
            .ok_or(malformed("the first line (the journal name) is missing or empty"))?
            .to_owned();
        let size = lines.next().unwrap_or_default();
        let digits = size.bytes().all(|byte| byte.is_ascii_digit());
        let canonical = digits && (size == "0" || !size.starts_with('0'));
        let size = size.parse().ok().filter(|_| canonical);
        let size = size.ok_or(malformed("the second line is not a valid tree size"))?;
        let root = BASE64_STANDARD.decode(lines.next().unwrap_or_default());
        let root = root.ok().and_then(|root| root.try_into().ok());
        let root = root.ok_or(malformed("the third line is not a valid root hash"))?;
        // Reject extension lines. Refrain defines none, and the parsed checkpoint must serialize
        // back to exactly the signed text.
        if lines.next().is_some() {
            return Err(malformed("extension lines are not supported"));
        }
        let parsed = Self { origin, size, root };
        if parsed.text() != text {
            return Err(malformed("the checkpoint text is not in canonical form"));
        }
        Ok(parsed)
    }

    /// Signs the checkpoint and returns the signed note. Fails if the journal's name is not valid
    /// in a signed note.
    pub fn sign(&self, signer: &JournalSigner) -> Result<String, NoteInvalid> {
        note::sign(&self.text(), signer)
    }

    /// Verifies and parses a signed checkpoint. Returns the checkpoint and the trusted key that
    /// signed it.
    ///
    /// Signatures by unknown keys, such as those of witnesses, are ignored. An invalid signature by
    /// a key in `keys` is an error, even if another signature is valid.
    ///
    /// At least one signature must be from a trusted key that was still active at the checkpoint's
    /// revision.
    pub fn verify(
        signed: &str,
        keys: &VerifierKeys,
    ) -> Result<(Self, VerifierKey), CheckpointInvalid> {
        let (text, signed_by) = note::verify(signed, &keys.iter().collect::<Vec<_>>())?;
        let checkpoint = Self::parse(&text)?;
        let key = checkpoint.valid_signer(signed_by, keys)?;
        Ok((checkpoint, key))
    }

    /// Returns the first key in `signed_by` that is valid for this checkpoint.
    pub(crate) fn valid_signer(
        &self,
        signed_by: Vec<VerifierKey>,
        keys: &VerifierKeys,
    ) -> Result<VerifierKey, CheckpointInvalid> {
        let mut first_error = None;
        for key in signed_by {
            match self.check_signer(&key, keys) {
                Ok(()) => return Ok(key),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.unwrap_or(NoteInvalid::SignedByNobodyKnown.into()))
    }

    /// Checks that `key` belongs to this checkpoint's journal and was still active at the
    /// checkpoint's revision.
    fn check_signer(
        &self,
        key: &VerifierKey,
        keys: &VerifierKeys,
    ) -> Result<(), CheckpointInvalid> {
        if self.origin != key.origin() {
            return Err(CheckpointInvalid::OtherOrigin {
                wanted: key.origin().to_owned(),
                found: self.origin.clone(),
            });
        }
        // A node stops using a key as soon as it applies the event that retires the key. A genuine
        // checkpoint signed with that key therefore never includes that event.
        match keys.retired_at(key) {
            Some(retired_at) if self.size >= retired_at => {
                Err(CheckpointInvalid::Retired { size: self.size, retired_at })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{KnownKey, origin};
    use super::*;

    fn signer(byte: u8) -> JournalSigner {
        JournalSigner::new(&origin([1; 16]), &[byte; 32])
    }

    fn checkpoint() -> Checkpoint {
        Checkpoint { origin: origin([1; 16]), size: 70_000, root: [7; 32] }
    }

    fn keys(bytes: &[u8]) -> VerifierKeys {
        VerifierKeys::new(bytes.iter().map(|byte| signer(*byte).verifier_key()))
    }

    #[test]
    fn verify_returns_checkpoint_and_signing_key() {
        let signed = checkpoint().sign(&signer(2)).unwrap();
        let (result, key) = Checkpoint::verify(&signed, &keys(&[1, 2, 3])).unwrap();
        assert_eq!((result, key), (checkpoint(), signer(2).verifier_key()));
        assert!(signed.starts_with("refrain/01010101010101010101010101010101\n70000\n"));
    }

    #[test]
    fn bit_flip_or_truncation_is_rejected() {
        let signed = checkpoint().sign(&signer(2)).unwrap();
        for position in 0..signed.len() {
            for bit in 0..8 {
                let mut bytes = signed.clone().into_bytes();
                bytes[position] ^= 1 << bit;
                let Ok(damaged) = String::from_utf8(bytes) else {
                    continue;
                };
                let result = Checkpoint::verify(&damaged, &keys(&[2]));
                assert!(result.is_err(), "byte {position}, bit {bit}: {result:?}");
            }
        }
        for (end, _) in signed.char_indices() {
            assert!(Checkpoint::verify(&signed[..end], &keys(&[2])).is_err());
        }
    }

    /// Returns a signature line from a witness with an unknown key.
    fn cosignature(number: u32) -> String {
        let mut signature = number.to_be_bytes().to_vec();
        signature.extend([7; 72]);
        let signature = BASE64_STANDARD.encode(signature);
        format!("— witness.example.com/w{number} {signature}\n")
    }

    #[test]
    fn unknown_witness_signatures_are_ignored() {
        let signed = checkpoint().sign(&signer(2)).unwrap();
        let (text, own) = signed.split_once("\n\n").unwrap();
        let before: String = (0..8).map(cosignature).collect();
        let after: String = (8..32).map(cosignature).collect();
        let witnessed = format!("{text}\n\n{before}{own}{after}");
        let (result, key) = Checkpoint::verify(&witnessed, &keys(&[1, 2])).unwrap();
        assert_eq!((result, key), (checkpoint(), signer(2).verifier_key()));
        // Witness signatures alone are not sufficient.
        let unsigned = format!("{text}\n\n{before}{after}");
        let result = Checkpoint::verify(&unsigned, &keys(&[1, 2]));
        assert_eq!(result, Err(NoteInvalid::SignedByNobodyKnown.into()));
    }

    #[test]
    fn one_active_key_among_signers_is_sufficient() {
        let signed = |byte| checkpoint().sign(&signer(byte)).unwrap();
        let (_, second) =
            signed(3).rsplit_once("\n\n").map(|(a, b)| (a.to_owned(), b.to_owned())).unwrap();
        let both = signed(2) + &second;
        let known = |retired: [Option<u64>; 2]| {
            let keys = [2, 3].map(|byte| signer(byte).verifier_key());
            let known = keys.into_iter().zip(retired);
            VerifierKeys::new(known.map(|(key, retired_at)| KnownKey { key, retired_at }))
        };
        let (_, key) = Checkpoint::verify(&both, &known([Some(3), None])).unwrap();
        assert_eq!(key, signer(3).verifier_key());
        let result = Checkpoint::verify(&both, &known([Some(3), Some(4)]));
        assert!(matches!(result, Err(CheckpointInvalid::Retired { .. })), "{result:?}");
    }

    #[test]
    fn signature_by_unknown_key_is_rejected() {
        let signed = checkpoint().sign(&signer(2)).unwrap();
        for known in [&[][..], &[1], &[1, 3]] {
            let result = Checkpoint::verify(&signed, &keys(known));
            assert_eq!(result, Err(NoteInvalid::SignedByNobodyKnown.into()));
        }
    }

    #[test]
    fn signature_after_key_retirement_is_rejected() {
        let signed = checkpoint().sign(&signer(2)).unwrap();
        let size = checkpoint().size;
        for (retired_at, expected) in
            [(None, Ok(())), (Some(size + 1), Ok(())), (Some(size), Err(size)), (Some(3), Err(3))]
        {
            let key = signer(2).verifier_key();
            let known = [KnownKey { key, retired_at }, signer(1).verifier_key().into()];
            let result = Checkpoint::verify(&signed, &VerifierKeys::new(known));
            let expected =
                expected.map_err(|retired_at| CheckpointInvalid::Retired { size, retired_at });
            assert_eq!(result.map(drop), expected, "{retired_at:?}");
        }
    }

    #[test]
    fn checkpoint_of_other_journal_is_rejected() {
        let foreign = Checkpoint { origin: origin([2; 16]), ..checkpoint() };
        let signed = foreign.sign(&signer(2)).unwrap();
        let result = Checkpoint::verify(&signed, &keys(&[2]));
        assert!(matches!(result, Err(CheckpointInvalid::OtherOrigin { .. })), "{result:?}");
    }

    #[test]
    fn non_canonical_text_is_rejected() {
        let root = BASE64_STANDARD.encode([7; 32]);
        for text in [
            format!("a\n1\n{root}\n\n"),
            format!("a\n01\n{root}\n"),
            format!("a\n+1\n{root}\n"),
            format!("a\n1\n{}\n", &root[1..]),
            format!("a\n1\n{root}\nmore\n"),
            format!("a\r\n1\n{root}\n"),
            format!("\n1\n{root}\n"),
            format!("a\n18446744073709551616\n{root}\n"),
            "a\n1\n".to_owned(),
        ] {
            assert!(Checkpoint::parse(&text).is_err(), "{text:?}");
        }
        let valid = format!("a\n0\n{root}\n");
        assert_eq!(Checkpoint::parse(&valid).unwrap().text(), valid);
    }
}
