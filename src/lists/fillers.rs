//! Recognizes placeholders in identifier columns.

use refrain_domain::{Placeholder, is_valid_phone};

use super::{
    columns::{has_only, has_word, simplified},
    phones::digits,
};

/// Whether a value was made up to get past a required field, so that many people may share it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Filler {
    No,
    /// The value looks made up but could be real, like `unknown@example.com`.
    Possibly,
    /// The value is certainly made up, like `noemail@example.com`.
    Yes,
}

/// The names before the `@` that suggest a made-up address, but are no [`Placeholder`]. With a
/// number, as in `customer123`, a name is rarely shared.
const SUSPICIOUS_NAMES: [&str; 24] = [
    "abc",
    "abc123",
    "asdf",
    "customer",
    "declined",
    "donotreply",
    "dummy",
    "email",
    "fake",
    "guest",
    "na",
    "no",
    "nobody",
    "none",
    "noreply",
    "null",
    "refused",
    "test",
    "test1",
    "test123",
    "unknown",
    "x",
    "xx",
    "xxx",
];

pub fn address_filler(text: &str) -> Filler {
    let Some((user, host)) = text.split_once('@') else {
        return Filler::No;
    };
    if Placeholder::of_type("email", text).is_some() {
        return Filler::Yes;
    }
    let user = simplified(user.split('+').next().unwrap_or_default());
    let is_filler_host = ["noemail.", "nomail.", "none."]
        .iter()
        .any(|name| host.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name)));
    if is_filler_host || SUSPICIOUS_NAMES.contains(&&*user) { Filler::Possibly } else { Filler::No }
}

/// Returns whether an ID is a name that shops use for every customer without an account, such as
/// `guest` or `DELETED_USER`.
pub fn is_visitor_id(text: &str) -> bool {
    const VISITORS: &str = "anonymous deleted guest unknown";
    matches!(text, "-1" | "(not set)")
        || !text.contains(|c: char| c.is_ascii_digit())
            && has_word(text, VISITORS)
            && has_only(text, &[VISITORS, "account checkout customer order user"])
}

/// Classifies a number by its digit pattern. `parsed` is its normalized form, if it has one.
pub fn phone_filler(text: &str, parsed: Option<&str>) -> Filler {
    let digits = digits(text);
    let tail = |length: usize| &digits[digits.len().saturating_sub(length)..];
    let is_repeated = |tail: &str| tail.bytes().all(|digit| Some(digit) == tail.bytes().next());
    match digits.len() {
        0 => Filler::No,
        _ if Placeholder::of_type("phone", text).is_some()
            && !parsed.is_some_and(is_valid_phone) =>
        {
            Filler::Yes
        }
        _ if is_repeated(tail(7))
            || ["1234567", "4567890", "3456789", "5551212", "6543210"].contains(&tail(7)) =>
        {
            Filler::Possibly
        }
        _ => Filler::No,
    }
}
