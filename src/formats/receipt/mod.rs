//! Creation and verification of receipts. A receipt contains an event, a proof of its inclusion in
//! the journal, and a checkpoint signed by a node.
//!
//! The human-readable fields are derived from the Merkle leaf, which is the event as encoded in the
//! journal. Verification derives these fields again and compares them with the receipt, so any
//! tampering with them is detected.

mod document;
pub mod to_proto;

use refrain_base::limits;
use refrain_domain::{DecodeError, Event};
use refrain_proof::{
    Checkpoint, CheckpointInvalid, JournalSigner, NoteInvalid, VerifierKey, VerifierKeys,
    merkle::Hash, tree,
};
use refrain_proto::v1;

/// The contents of a successfully verified receipt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifiedReceipt {
    /// The recorded event.
    pub event: Event,
    /// The checkpoint of the journal that includes the event.
    pub checkpoint: Checkpoint,
    /// The key that signed the checkpoint.
    pub key: VerifierKey,
}

/// Error returned when a receipt fails verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReceiptInvalid {
    /// The input is not a well-formed receipt.
    #[error("not a valid receipt: {0}")]
    Malformed(String),
    /// The checkpoint failed verification.
    #[error("the receipt's checkpoint is invalid: {0}")]
    Checkpoint(#[from] CheckpointInvalid),
    /// The inclusion proof does not link the event to the checkpoint.
    #[error(
        "the inclusion proof does not show that the event is covered by the checkpoint; either \
         the event or the proof was modified"
    )]
    NotIncluded,
    /// The event cannot be decoded.
    #[error("cannot decode the receipt's event: {0}")]
    Event(#[from] DecodeError),
    /// The human-readable fields do not match the recorded event.
    #[error(
        "the receipt's human-readable fields do not match the recorded event; the receipt was \
         modified"
    )]
    ContentMismatch,
}

/// Creates a signed receipt from an event's leaf and its inclusion proof for `checkpoint`.
///
/// # Errors
/// Returns an error if the leaf cannot be decoded or the checkpoint cannot be signed.
pub fn create(
    leaf: &[u8],
    proof: &[Hash],
    checkpoint: &Checkpoint,
    signer: &JournalSigner,
) -> Result<v1::Receipt, ReceiptInvalid> {
    let event = Event::decode(leaf)?;
    let note = checkpoint.sign(signer).map_err(CheckpointInvalid::from)?;
    Ok(v1::Receipt {
        leaf: leaf.to_vec(),
        inclusion_proof: proof.iter().map(|hash| hash.to_vec()).collect(),
        checkpoint: note,
        event: Some(to_proto::event(event)),
    })
}

/// Verifies a receipt offline, using only the trusted `keys`.
///
/// # Errors
/// Returns [`ReceiptInvalid`] if verification fails.
pub fn verify(
    receipt: &v1::Receipt,
    keys: &VerifierKeys,
) -> Result<VerifiedReceipt, ReceiptInvalid> {
    let malformed = |reason: &str| ReceiptInvalid::Malformed(reason.to_owned());
    if receipt.inclusion_proof.len() > 64 || receipt.leaf.len() > limits::MAX_LEAF_BYTES {
        return Err(malformed("the leaf or inclusion proof exceeds the maximum size"));
    }
    let proof: Option<Vec<Hash>> =
        receipt.inclusion_proof.iter().map(|hash| hash[..].try_into().ok()).collect();
    let proof =
        proof.ok_or_else(|| malformed("each hash in the inclusion proof must be 32 bytes"))?;
    let (checkpoint, key) = Checkpoint::verify(&receipt.checkpoint, keys)?;
    let event = Event::decode(&receipt.leaf)?;
    let index = event.revision.checked_sub(1);
    let index = index.ok_or_else(|| malformed("the event has no revision"))?;
    let (size, root) = (checkpoint.size, &checkpoint.root);
    if !tree::includes(&receipt.leaf, index, size, &proof, root) {
        return Err(ReceiptInvalid::NotIncluded);
    }
    // The leaf is now authenticated. Check that the human-readable event in the receipt matches it.
    if event.encode() != receipt.leaf
        || receipt.event.as_ref() != Some(&to_proto::event(event.clone()))
    {
        return Err(ReceiptInvalid::ContentMismatch);
    }
    Ok(VerifiedReceipt { event, checkpoint, key })
}

/// Encodes a receipt as a JSON-LD document with the fields of ISO/IEC TS 27560.
///
/// # Errors
/// Returns an error if the leaf cannot be decoded.
pub fn to_json(receipt: &v1::Receipt) -> Result<serde_json::Value, ReceiptInvalid> {
    document::from_receipt(receipt)
}

/// Verifies a JSON receipt offline, using only the trusted `keys`.
///
/// # Errors
/// Returns [`ReceiptInvalid`] if verification fails. This includes documents with an extra,
/// missing, duplicate or modified member.
pub fn verify_json(json: &[u8], keys: &VerifierKeys) -> Result<VerifiedReceipt, ReceiptInvalid> {
    if json.len() > limits::MAX_RECEIPT_BYTES {
        let reason = format!("the document is larger than {} bytes", limits::MAX_RECEIPT_BYTES);
        return Err(ReceiptInvalid::Malformed(reason));
    }
    let (document, receipt) = document::read(json)?;
    let verified = verify(&receipt, keys)?;
    if !document::matches_receipt(&document, &receipt)? {
        return Err(ReceiptInvalid::ContentMismatch);
    }
    Ok(verified)
}

impl From<NoteInvalid> for ReceiptInvalid {
    fn from(invalid: NoteInvalid) -> Self {
        Self::Checkpoint(invalid.into())
    }
}

#[cfg(test)]
pub mod tests;
