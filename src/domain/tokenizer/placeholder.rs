//! Values that programs send in place of a missing identifier.

use std::sync::LazyLock;

use super::{FormRef, IdentifierRef, Tokenizer, names::Input};
use crate::{
    names::IdentifierType,
    token::{SubjectToken, first_half, value_sha256},
};

/// A value that many unrelated people share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Placeholder {
    /// The all-zero UUID, which a phone reports if its owner hides the advertising ID.
    Zeros,
    /// A programming language's word for a missing value. It could also be a real user name.
    Word,
}

const VALUES: [(&str, Placeholder); 17] = [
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

    fn by_hash(matches: impl Fn(&[u8; 32]) -> bool) -> Option<Self> {
        HASHES.iter().find_map(|(hash, kind)| matches(hash).then_some(*kind))
    }
}

impl IdentifierRef<'_> {
    /// Recognizes a placeholder that is given by value or hash.
    pub fn placeholder(&self) -> Option<Placeholder> {
        match self.unwrapped().map(|(_, input)| input).or_else(|| self.input())? {
            Input::Value(raw) => Placeholder::of(raw),
            Input::Hash(hash) => Placeholder::by_hash(|known| *known == hash),
        }
    }
}

impl Tokenizer<'_> {
    /// Keeps the placeholders among several identifiers from affecting other people. Removes an
    /// all-zero ID beside a real identifier, and gives any other placeholder a type that is not
    /// linked. Its token stays the same, so it still matches.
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
        let kinds = SubjectToken::identifiers(tokens).flat_map(|group| {
            let SubjectToken { identifier_type, token, .. } = &group[0];
            let kind = match identifiers.next() {
                Some(named) if !matches!(named.form, Some(FormRef::Token(_))) => {
                    named.placeholder()
                }
                // No placeholder is a valid address or number.
                _ if matches!(identifier_type.as_str(), "email" | "phone") => None,
                _ => {
                    let prefix = self.key.token_prefix(self.namespace, identifier_type);
                    Placeholder::by_hash(|hash| {
                        let mut mac = prefix.clone();
                        mac.update(hash);
                        first_half(&mac.finish()) == token.bytes
                    })
                }
            };
            std::iter::repeat_n(kind, group.len())
        });
        let kinds: smallvec::SmallVec<[_; 16]> = kinds.collect();
        let (has_real, mut kinds) = (kinds.contains(&None), kinds.into_iter());
        tokens.retain_mut(|subject| {
            let kind = kinds.next().flatten();
            if kind.is_some() {
                subject.identifier_type = IdentifierType::PLACEHOLDER;
            }
            !(has_real && kind == Some(Placeholder::Zeros))
        });
    }
}
