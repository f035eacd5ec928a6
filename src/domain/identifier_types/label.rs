//! Type names in a form that is safe to store and display.
//!
//! A caller that swaps type and value sends a user name or an ID as the type. The state machine
//! stores labels, so changing these rules requires a new feature level.

use std::fmt;

use smol_str::{SmolStr, format_smolstr};

use super::BUILT_IN;
use crate::{names::IdentifierType, rejection::Rejection, token::value_sha256};

/// Words that end type names and are unlikely to end a person's name.
const TYPE_WORDS: &str = "aaid accnt account acct addr address adid advertising anon anonymous \
    browser card cell client code contact cookie crm ctv cust customer device email employee \
    external gaid guid handle hash id identifier idfa idfv ids ifa install ip key lead login \
    loyalty maid mail md5 member mobile msisdn name ndz no nr num number nvin order patient \
    person phone player profile push recipient ref session sha1 sha256 shopper sms student sub \
    subject subscriber tel telephone tenant token uid uid2 user uuid vin visitor zip";

/// The name of an identifier type, or `#` and a 16-bit checksum if the name could be a misplaced
/// identifier. The checksum is too short to identify anyone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TypeLabel(SmolStr);

impl TypeLabel {
    pub fn of(name: &str) -> Self {
        if is_type_name(name) { Self(name.into()) } else { Self::checksum(name) }
    }

    /// Keeps a name that is known not to be an identifier.
    pub(super) fn verbatim(name: &IdentifierType) -> Self {
        Self(name.as_str().into())
    }

    pub(super) fn checksum(name: &str) -> Self {
        let [high, low, ..] = value_sha256(name);
        Self(format_smolstr!("#{high:02x}{low:02x}"))
    }

    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let is_checksum = |digits: &str| hex::decode_to_slice(digits, &mut [0; 2]).is_ok();
        if !text.strip_prefix('#').is_some_and(is_checksum) {
            IdentifierType::parse(text)?;
        }
        Ok(Self(text.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn is_checksum(&self) -> bool {
        self.0.starts_with('#')
    }
}

impl fmt::Display for TypeLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns whether a name has no number in it, and ends with one or two [`TYPE_WORDS`] or is a
/// misspelled built-in type.
fn is_type_name(name: &str) -> bool {
    let is_listed = |word: &str| TYPE_WORDS.split(' ').any(|listed| listed == word);
    let has_number = |word: &str| word.contains(|c: char| c.is_ascii_digit()) && !is_listed(word);
    let last = name.rsplit('_').next().unwrap_or(name);
    let mut rests = TYPE_WORDS.split(' ').filter_map(|word| last.strip_prefix(word));
    let is_typo = |known: &&str| known.len() > 3 && strsim::osa_distance(known, name) == 1;
    !name.split('_').any(has_number)
        && (rests.any(|rest| rest.is_empty() || is_listed(rest)) || BUILT_IN.iter().any(is_typo))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plausible_type_names_are_kept() {
        for name in ["email_address", "emial", "userid", "shop_customer", "sha256_email"] {
            assert_eq!(TypeLabel::of(name).as_str(), name);
        }
        for name in
            ["ada_lovelace", "david", "ada_gmail", "emily", "user_ada", "u4711_id", "cus_9f8e7d"]
        {
            let label = TypeLabel::of(name);
            assert!(label.is_checksum(), "{name}");
            assert_eq!(TypeLabel::parse(label.as_str()).unwrap(), label);
        }
    }
}
