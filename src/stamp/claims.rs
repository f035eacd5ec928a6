//! The claims of a stamp and their validation.

use std::fmt;

use refrain_base::limits;
use serde::{Deserialize, Serialize};

use super::StampError;

/// The payload of a stamp. The JSON form uses the registered claim names of RFC 7519 where they
/// exist.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claims {
    /// The ID of the issuing cluster, as 32 lowercase hex digits.
    #[serde(rename = "iss")]
    pub cluster_id: String,
    /// The first entry of `tokens`.
    #[serde(rename = "sub")]
    pub subject: String,
    /// All subject tokens under which the person's preferences may be stored. A stamp covers 1 to
    /// 16 identifiers, with 1 to 6 tokens per identifier.
    ///
    /// Each token has the form `<generation>:<32 hex digits>`, where the generation is the version
    /// of the token key. If the namespace has a parent, the token ends with a dot and 36 more hex
    /// digits.
    pub tokens: Vec<String>,
    /// The namespace in which the decision was made.
    #[serde(rename = "ns")]
    pub namespace: String,
    /// The 1 to 64 purposes that were checked. The decision applies to exactly these purposes, not
    /// to their ancestors or descendants.
    pub purposes: Vec<String>,
    /// The decision for these purposes.
    pub decision: Stamped,
    /// The revision at which the decision was made.
    #[serde(rename = "rev")]
    pub revision: u64,
    /// The service that requested the decision. May be empty.
    #[serde(rename = "svc")]
    pub service: String,
    /// The time of the decision, in seconds since the Unix epoch.
    #[serde(rename = "iat")]
    pub issued_at: u64,
    /// The expiration time, in seconds since the Unix epoch. Must be at most 15 minutes after
    /// `issued_at`.
    #[serde(rename = "exp")]
    pub expires_at: u64,
    /// The decision ID.
    #[serde(rename = "jti")]
    pub decision_id: String,
}

/// The decision recorded in a stamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stamped {
    /// Processing was allowed as of the stamp's revision.
    #[serde(rename = "ALLOW")]
    Allow,
    /// Processing was denied.
    #[serde(rename = "DENY")]
    Deny,
}

/// Omits the subject tokens, which are personal data and must stay out of logs.
impl fmt::Debug for Claims {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Claims")
            .field("decision", &self.decision)
            .field("purposes", &self.purposes)
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}

impl Claims {
    /// Validates the claims, skipping the checks that depend on the current time.
    pub(super) fn check(&self) -> Result<(), StampError> {
        let (tokens, purposes) = (&self.tokens, &self.purposes);
        let lifetime = self.expires_at.checked_sub(self.issued_at);
        let problem = if !is_hex_id(&self.cluster_id) {
            "`iss` is not a valid cluster ID"
        } else if !(1..=limits::MAX_SUBJECT_TOKENS).contains(&tokens.len())
            || !tokens.iter().all(|token| is_token(token))
        {
            "`tokens` must contain valid subject tokens for 1 to 16 identifiers"
        } else if tokens.first() != Some(&self.subject) {
            "`sub` must equal the first entry in `tokens`"
        } else if !(1..=limits::MAX_NAMESPACE_BYTES).contains(&self.namespace.len()) {
            "`ns` is empty or too long"
        } else if !(1..=limits::MAX_PURPOSES_PER_REQUEST).contains(&purposes.len())
            || purposes
                .iter()
                .any(|purpose| purpose.is_empty() || purpose.len() > limits::MAX_PURPOSE_BYTES)
        {
            "`purposes` must contain 1 to 64 valid purposes"
        } else if self.service.len() > limits::MAX_SERVICE_BYTES {
            "`svc` is too long"
        } else if self.decision_id.len() > limits::MAX_DECISION_ID_BYTES {
            "`jti` is too long"
        } else if !lifetime
            .is_some_and(|lifetime| (1..=limits::MAX_STAMP_SECONDS).contains(&lifetime))
        {
            "the lifetime (`exp` minus `iat`) must be between 1 second and 15 minutes"
        } else {
            return Ok(());
        };
        Err(StampError::Malformed(problem))
    }

    /// Checks that the stamp is within its validity period at `now`.
    pub(super) fn check_time(&self, now: u64) -> Result<(), StampError> {
        if self.issued_at > now.saturating_add(limits::MAX_STAMP_AHEAD_SECONDS) {
            Err(StampError::NotYetValid)
        } else if now >= self.expires_at {
            Err(StampError::Expired)
        } else {
            Ok(())
        }
    }
}

/// Returns whether `text` is exactly 32 lowercase hex digits.
fn is_hex_id(text: &str) -> bool {
    text.len() == 32 && is_hex(text)
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Returns whether `text` is a subject token: `<generation>:<32 hex digits>`, optionally followed
/// by a dot and 36 hex digits for the parent namespace.
///
/// The generation must be at least 1 and have no leading zeros.
fn is_token(text: &str) -> bool {
    text.split_once(':').is_some_and(|(generation, digits)| {
        let number = generation.parse::<u16>();
        let (own, parent) = digits.split_once('.').unwrap_or((digits, ""));
        let parent = parent.is_empty() || parent.len() == 36 && is_hex(parent);
        number.is_ok_and(|number| number > 0 && number.to_string() == generation)
            && is_hex_id(own)
            && parent
    })
}
