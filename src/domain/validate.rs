//! Stateless checks of tokens, purposes and sizes that several commands share.

use super::names::PurposeName;
use super::refusal::Refusal;
use super::token::{Role, SubjectToken};
use crate::limits;

/// Checks a subject: 1 to 16 identifiers, no two tokens alike, except the ends that numbers share. A token names one subject whatever type is
/// written beside it.
pub fn check_tokens(tokens: &[SubjectToken]) -> Result<(), Refusal> {
    if tokens.is_empty() {
        Err(Refusal::IdentifiersRequired)
    } else if SubjectToken::identifiers(tokens).count() > limits::IDENTIFIERS {
        Err(Refusal::TooManyIdentifiers)
    } else if { tokens.iter() }.enumerate().any(|(at, one)| {
        let shared = |other: &SubjectToken| one.role == Role::End && other.role == Role::End;
        let mut earlier = tokens[..at].iter();
        earlier.any(|other| other.token == one.token && !shared(other))
    }) {
        Err(Refusal::DuplicateIdentifier)
    } else {
        Ok(())
    }
}

/// Checks a list of purposes: 1 to 64, no two alike.
pub fn check_purposes(purposes: &[PurposeName]) -> Result<(), Refusal> {
    if purposes.is_empty() {
        Err(Refusal::PurposesRequired)
    } else if purposes.len() > limits::PURPOSES_PER_REQUEST {
        Err(Refusal::TooManyPurposes)
    } else if repeats(purposes, PurposeName::as_str) {
        Err(Refusal::DuplicatePurpose)
    } else {
        Ok(())
    }
}

/// Checks what a signal is to opt out of: 1 to 16 purposes, no two alike.
pub(super) fn check_signal_purposes(purposes: &[PurposeName]) -> Result<(), Refusal> {
    check_purposes(purposes)?;
    if purposes.len() > limits::SIGNAL_PURPOSES {
        return Err(Refusal::TooManyPurposes);
    }
    Ok(())
}

/// What nodes ask for by themselves is refused as too large if it breaks a limit.
pub(super) fn fits(fits: bool) -> Result<(), Refusal> {
    if fits {
        Ok(())
    } else {
        Err(Refusal::CommandTooLarge)
    }
}

/// Whether two items have the same key. The lists are short: comparing all pairs beats any table.
pub(super) fn repeats<'a, T, K: PartialEq>(items: &'a [T], key: impl Fn(&'a T) -> K) -> bool {
    items
        .iter()
        .enumerate()
        .any(|(at, item)| items[..at].iter().any(|other| key(other) == key(item)))
}
