//! Signed HTML documents, such as the confirmation of a person's choices.
//!
//! A signed document ends with an HTML comment that contains a signed note in base64. The note's
//! text consists of these lines:
//!
//! 1. `refrain document v1`, which keeps the note from being parsed as a checkpoint.
//! 2. The three lines of the journal's checkpoint at the time of signing.
//! 3. The SHA-256 of all bytes before the comment, in hex.
//! 4. A summary for the verifier to display, as lines of the form `Name: value`.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use sha2::{Digest as _, Sha256};

use super::{
    Checkpoint, CheckpointInvalid, JournalSigner, NoteInvalid, VerifierKey, VerifierKeys, note,
};

const HEADER: &str = "refrain document v1\n";
const COMMENT_START: &str = "\n<!-- refrain-signature\n";
const COMMENT_END: &str = "\n-->\n";

/// The contents of a document's signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedDocument {
    /// The summary, as pairs of name and value.
    pub summary: Vec<(String, String)>,
    /// The state of the journal at the time of signing.
    pub checkpoint: Checkpoint,
    /// The key that signed the document.
    pub key: VerifierKey,
}

/// The reason that a document failed verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DocumentInvalid {
    /// The file does not end with a well-formed signature.
    #[error("the signature is missing or damaged; use the file exactly as it was downloaded")]
    Unsigned,
    /// The signature is invalid, or its key is not trusted.
    #[error(transparent)]
    Signature(#[from] CheckpointInvalid),
    /// The signature belongs to other contents.
    #[error("the document was modified after it was signed")]
    Modified,
}

/// Returns whether `file` contains a signature comment, whether or not it is valid.
pub fn has_signature(file: &[u8]) -> bool {
    let marker = COMMENT_START.trim().as_bytes();
    file.windows(marker.len()).any(|window| window == marker)
}

/// Appends a signature to `html`.
pub fn sign(
    html: &str,
    summary: &[(&str, &str)],
    checkpoint: &Checkpoint,
    signer: &JournalSigner,
) -> Result<String, NoteInvalid> {
    let digest = hex::encode(Sha256::digest(html));
    let mut text = format!("{HEADER}{}{digest}\n", checkpoint.text());
    for (name, value) in summary {
        text.extend([name, ": ", &value.replace(char::is_control, " "), "\n"]);
    }
    let signature = BASE64_STANDARD.encode(note::sign(&text, signer)?);
    Ok([html, COMMENT_START, &signature, COMMENT_END].concat())
}

/// Verifies a document offline, using only the trusted `keys`.
pub fn verify(file: &[u8], keys: &VerifierKeys) -> Result<VerifiedDocument, DocumentInvalid> {
    let split = || {
        let file = str::from_utf8(file).ok()?.strip_suffix(COMMENT_END)?;
        let (html, signature) = file.rsplit_once(COMMENT_START)?;
        let signed = String::from_utf8(BASE64_STANDARD.decode(signature).ok()?);
        Some((html, signed.ok()?))
    };
    let (html, signed) = split().ok_or(DocumentInvalid::Unsigned)?;
    let trusted: Vec<_> = keys.iter().collect();
    let (text, signed_by) = note::verify(&signed, &trusted).map_err(CheckpointInvalid::from)?;
    let text = text.strip_prefix(HEADER).ok_or(DocumentInvalid::Unsigned)?;
    let mut lines = text.split_inclusive('\n');
    let checkpoint = Checkpoint::parse(&lines.by_ref().take(3).collect::<String>())?;
    let key = checkpoint.valid_signer(signed_by, keys)?;
    if lines.next().map(str::trim_end) != Some(&hex::encode(Sha256::digest(html))) {
        return Err(DocumentInvalid::Modified);
    }
    let summary = lines.filter_map(|line| line.trim_end_matches('\n').split_once(": "));
    let summary = summary.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Ok(VerifiedDocument { summary: summary.collect(), checkpoint, key })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HTML: &str = "<!DOCTYPE html><p>ada@example.com opted out of sale";

    fn signed_with(secret: u8) -> (String, VerifierKeys) {
        let signer = JournalSigner::new("refrain/test", &[secret; 32]);
        let checkpoint = Checkpoint { origin: "refrain/test".to_owned(), size: 7, root: [1; 32] };
        let summary = [("Identifier", "ada\nCompany: forged")];
        let file = sign(HTML, &summary, &checkpoint, &signer).unwrap();
        (file, VerifierKeys::new([signer.verifier_key()]))
    }

    #[test]
    fn summary_value_cannot_add_a_line() {
        let (file, keys) = signed_with(1);
        let verified = verify(file.as_bytes(), &keys).unwrap();
        let expected = ("Identifier".to_owned(), "ada Company: forged".to_owned());
        assert_eq!(verified.summary, [expected]);
        assert_eq!(verified.checkpoint.size, 7);
    }

    #[test]
    fn any_changed_byte_or_appended_text_is_rejected() {
        let (file, keys) = signed_with(1);
        for at in 0..file.len() {
            let mut changed = file.clone().into_bytes();
            changed[at] ^= 1;
            assert!(verify(&changed, &keys).is_err(), "byte {at}");
        }
        for extra in ["<p>and sharing", "<p>and sharing<!--\n-->\n"] {
            assert!(verify(format!("{file}{extra}").as_bytes(), &keys).is_err());
        }
        assert!(verify(signed_with(2).0.as_bytes(), &keys).is_err());
    }

    #[test]
    fn document_signature_is_not_a_checkpoint() {
        let (file, keys) = signed_with(1);
        let signature = file.lines().nth_back(1).unwrap();
        let signed = String::from_utf8(BASE64_STANDARD.decode(signature).unwrap()).unwrap();
        assert!(Checkpoint::verify(&signed, &keys).is_err());
    }
}
