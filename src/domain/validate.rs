//! Stateless checks of tokens, purposes and sizes, shared by several commands.

use super::names::PurposeName;
use super::rejection::Rejection;
use super::token::{SubjectToken, TokenRole};
use crate::limits;

/// Checks that a subject has 1 to 16 identifiers and no duplicate tokens. Only ambiguous tokens
/// may repeat. Tokens are compared without their identifier type.
pub fn check_tokens(tokens: &[SubjectToken]) -> Result<(), Rejection> {
    if tokens.is_empty() {
        Err(Rejection::IdentifiersRequired)
    } else if SubjectToken::identifiers(tokens).count() > limits::MAX_IDENTIFIERS {
        Err(Rejection::TooManyIdentifiers)
    } else if { tokens.iter() }.enumerate().any(|(index, token)| {
        let shared = |other: &SubjectToken| {
            token.role == TokenRole::Ambiguous && other.role == TokenRole::Ambiguous
        };
        let mut earlier = tokens[..index].iter();
        earlier.any(|other| other.token == token.token && !shared(other))
    }) {
        Err(Rejection::DuplicateIdentifier)
    } else {
        Ok(())
    }
}

/// Fails with `rejection` about the first identifier that has a token which `is_invalid`.
pub(crate) fn reject_identifier(
    tokens: &[SubjectToken],
    is_invalid: impl Fn(&SubjectToken) -> bool,
    rejection: impl FnOnce() -> Rejection,
) -> Result<(), Rejection> {
    let Some(at) = tokens.iter().position(is_invalid) else {
        return Ok(());
    };
    let index = SubjectToken::identifiers(&tokens[..=at]).count() - 1;
    Err(rejection().at_identifier(index, tokens[at].identifier_type.as_str()))
}

/// Checks that a list has 1 to 64 purposes and no duplicates.
pub fn check_purposes(purposes: &[PurposeName]) -> Result<(), Rejection> {
    if purposes.is_empty() {
        Err(Rejection::PurposesRequired)
    } else if purposes.len() > limits::MAX_PURPOSES_PER_REQUEST {
        Err(Rejection::TooManyPurposes)
    } else if has_duplicates(purposes, PurposeName::as_str) {
        Err(Rejection::DuplicatePurpose)
    } else {
        Ok(())
    }
}

/// Checks that the list of purposes covered by a browser signal has 1 to 16 entries and no
/// duplicates.
pub(super) fn check_signal_purposes(purposes: &[PurposeName]) -> Result<(), Rejection> {
    check_purposes(purposes)?;
    if purposes.len() > limits::MAX_SIGNAL_PURPOSES {
        return Err(Rejection::TooManyPurposes);
    }
    Ok(())
}

/// Returns `CommandTooLarge` unless `fits` is true. Used for size limits on commands that nodes
/// generate internally.
pub(super) fn fits(fits: bool) -> Result<(), Rejection> {
    if fits { Ok(()) } else { Err(Rejection::CommandTooLarge) }
}

/// Returns whether any two items have the same key. The lists are short, so a quadratic scan is
/// faster than a hash set.
pub(super) fn has_duplicates<'a, T, K: PartialEq>(
    items: &'a [T],
    key: impl Fn(&'a T) -> K,
) -> bool {
    items
        .iter()
        .enumerate()
        .any(|(index, item)| items[..index].iter().any(|other| key(other) == key(item)))
}
