//! Values that programs send, or people type, in place of a missing identifier.

use std::sync::LazyLock;

use smallvec::SmallVec;

use super::{FormRef, IdentifierRef, Tokenizer, names::Input};
use crate::{
    names::IdentifierType,
    normalize::is_valid_phone,
    token::{SubjectToken, value_sha256},
};

/// A value that many unrelated people share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Placeholder {
    /// The all-zero UUID, which a phone reports if its owner hides the advertising ID.
    Zeros,
    /// A programming language's word for a missing value. It could also be a real user name.
    Word,
    /// A value that someone made up to get past a required field.
    Filler,
}

const NO_EMAIL: &str = "noemail@example.com";

/// The names before the `@` of a made-up address, without punctuation and trailing digits.
const FILLER_NAMES: [&str; 10] = [
    "keineemail",
    "keinemail",
    "noaddress",
    "noemail",
    "noemailaddress",
    "nomail",
    "notavailable",
    "notprovided",
    "placeholder",
    "sinemail",
];

/// The placeholders that are also recognized by their hash or token.
const VALUES: [(&str, Placeholder); 19] = [
    ("00000000-0000-0000-0000-000000000000", Placeholder::Zeros),
    ("00000000000000000000000000000000", Placeholder::Zeros),
    ("null", Placeholder::Word),
    ("NULL", Placeholder::Word),
    ("undefined", Placeholder::Word),
    ("None", Placeholder::Word),
    ("NaN", Placeholder::Word),
    ("nan", Placeholder::Word),
    ("(null)", Placeholder::Word),
    ("none", Placeholder::Word),
    ("nil", Placeholder::Word),
    ("N/A", Placeholder::Word),
    ("<NA>", Placeholder::Word),
    ("\\N", Placeholder::Word),
    ("[object Object]", Placeholder::Word),
    ("<nil>", Placeholder::Word),
    ("0", Placeholder::Filler),
    (NO_EMAIL, Placeholder::Filler),
    // Invalid as a value, but common as a hash.
    ("", Placeholder::Word),
];

static HASHES: LazyLock<[([u8; 32], Placeholder); VALUES.len()]> =
    LazyLock::new(|| VALUES.map(|(text, kind)| (value_sha256(text), kind)));

impl Placeholder {
    pub const VALUES: &[(&str, Self)] = &VALUES;

    pub fn of(value: &str) -> Option<Self> {
        let value = value.trim();
        VALUES.iter().find_map(|(text, kind)| (*text == value).then_some(*kind))
    }

    /// Like [`Self::of`], but also recognizes the patterns of made-up values of a type.
    pub fn of_type(identifier_type: &str, value: &str) -> Option<Self> {
        let value = value.trim();
        let is_filler = || match identifier_type {
            "email" => is_filler_address(value),
            "phone" => is_filler_number(value),
            _ => is_filler_id(value),
        };
        Self::of(value).or_else(|| is_filler().then_some(Self::Filler))
    }

    fn by_hash(matches: impl Fn(&[u8; 32]) -> bool) -> Option<Self> {
        HASHES.iter().find_map(|(hash, kind)| matches(hash).then_some(*kind))
    }
}

/// Rules out most addresses by the first two letters of [`FILLER_NAMES`].
#[inline]
pub(super) fn may_be_filler_address(address: &str) -> bool {
    let start = address.as_bytes().first_chunk::<2>();
    start.is_some_and(|start| {
        matches!(&start.map(|byte| byte | 0x20), b"ke" | b"no" | b"pl" | b"si")
    })
}

fn letters_and_digits(text: &str) -> String {
    text.chars()
        .filter(|c| !c.is_ascii() || c.is_ascii_alphanumeric())
        .map(|c| c.to_ascii_lowercase())
        .collect()
}

fn is_filler_address(address: &str) -> bool {
    may_be_filler_address(address)
        && address.split_once('@').is_some_and(|(user, _)| {
            let name = letters_and_digits(user.split('+').next().unwrap_or_default());
            FILLER_NAMES.contains(&name.trim_end_matches(|c: char| c.is_ascii_digit()))
        })
}

/// Returns whether a number that cannot exist ends in nine equal or consecutive digits.
fn is_filler_number(number: &str) -> bool {
    let digits: SmallVec<u8, 16> = number.bytes().filter(u8::is_ascii_digit).collect();
    let tail = &digits[digits.len().saturating_sub(9)..];
    let is_pattern =
        tail.iter().all(|digit| *digit == tail[0]) || matches!(tail, b"123456789" | b"234567890");
    (1..=12).contains(&digits.len()) && is_pattern && !is_valid_phone(number)
}

fn is_filler_id(id: &str) -> bool {
    id.bytes().all(|byte| matches!(byte, b'0' | b'-'))
        || id == "NaT"
        || id.len() <= "(null)".len()
            && matches!(&*letters_and_digits(id), "" | "na" | "nan" | "none" | "null")
}

impl IdentifierRef<'_> {
    /// Recognizes a placeholder that is given by value or hash.
    pub fn placeholder(&self) -> Option<Placeholder> {
        let unwrapped = self.unwrapped();
        let name = unwrapped.as_ref().map_or(self.r#type, |(name, _)| name.as_str());
        match unwrapped.as_ref().map(|(_, input)| *input).or_else(|| self.input())? {
            Input::Value(raw) => Placeholder::of_type(name, raw),
            Input::Hash(hash) => Placeholder::by_hash(|known| *known == hash),
        }
    }
}

impl Tokenizer<'_> {
    /// Keeps the placeholders among several identifiers from affecting other people. Removes an
    /// all-zero ID beside a real identifier, and gives any other placeholder a type that is not
    /// linked. Its token stays the same, so it still matches. A group is never linked, so it stays.
    ///
    /// `identifiers` yields the identifiers of `tokens`, if they are available.
    pub fn isolate_placeholders<'i>(
        &self,
        tokens: &mut Vec<SubjectToken>,
        mut identifiers: impl Iterator<Item = IdentifierRef<'i>>,
    ) {
        if SubjectToken::identifiers(tokens).nth(1).is_none() {
            return;
        }
        let mut has_real = false;
        let kinds = SubjectToken::identifiers(tokens).flat_map(|group| {
            let SubjectToken { identifier_type, token, .. } = &group[0];
            let kind = match identifiers.next() {
                Some(named) if !matches!(named.form, Some(FormRef::Token(_))) => {
                    named.placeholder()
                }
                // None of the values is a valid number, and only one is an address.
                _ if *identifier_type == IdentifierType::PHONE => None,
                _ if *identifier_type == IdentifierType::EMAIL => {
                    let no_email =
                        self.key.token(self.namespace, identifier_type, &value_sha256(NO_EMAIL));
                    (no_email == *token).then_some(Placeholder::Filler)
                }
                _ => Placeholder::by_hash(|hash| {
                    self.key.token(self.namespace, identifier_type, hash).bytes == token.bytes
                }),
            };
            let is_group = self.types.is_group(identifier_type.as_str());
            has_real |= kind.is_none() && !is_group;
            std::iter::repeat_n(kind.filter(|_| !is_group), group.len())
        });
        let kinds: SmallVec<_, 16> = kinds.collect();
        let mut kinds = kinds.into_iter();
        tokens.retain_mut(|subject| {
            let kind = kinds.next().flatten();
            if kind.is_some() {
                subject.identifier_type = IdentifierType::PLACEHOLDER;
            }
            !(has_real && kind == Some(Placeholder::Zeros))
        });
    }
}
