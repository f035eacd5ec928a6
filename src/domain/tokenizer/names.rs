//! Derives an identifier's tokens under all names of its type.

use base64::{Engine as _, prelude::BASE64_STANDARD};

use super::{FormRef, IdentifierRef, Source, Tokenizer};
use crate::{
    identifier_types::{BUILT_IN, hashed_type},
    names::IdentifierType,
    normalize::{Spellings, ids, is_uuid, normalize, spellings},
    rejection::Rejection,
    token::{TokenRole, value_sha256},
};

/// An identifier that is given by value or hash.
#[derive(Clone, Copy)]
pub(super) enum Input<'a> {
    Value(&'a str),
    Hash([u8; 32]),
}

type Visit<'v> = &'v mut dyn FnMut(&IdentifierType, Source<'_>);

/// Parses a SHA-256 hash in Base64, or in hex with an optional prefix as databases print it.
pub fn parse_sha256(text: &str) -> Option<[u8; 32]> {
    let text = text.trim();
    let digits = text.strip_prefix("0x").or(text.strip_prefix("\\x"));
    let bytes = hex::decode(digits.unwrap_or(text)).ok();
    bytes.or_else(|| BASE64_STANDARD.decode(text).ok())?.try_into().ok()
}

/// Like [`hashed_type`], but also for names that leave the algorithm open.
pub(super) fn possibly_hashed_type(name: &str) -> Option<&str> {
    let plain = || name.strip_prefix("hashed_").or(name.strip_suffix("_hash"));
    hashed_type(name).or_else(|| plain().filter(|plain| BUILT_IN.contains(plain)))
}

impl<'a> IdentifierRef<'a> {
    pub(super) fn input(&self) -> Option<Input<'a>> {
        match self.form? {
            FormRef::Value(raw) => Some(Input::Value(raw)),
            FormRef::Sha256(hash) => hash.try_into().ok().map(Input::Hash),
            FormRef::Token(_) => None,
        }
    }

    /// Returns the identifier that a column type stands for: a hash for `sha256_TYPE`, and
    /// `TYPE:VALUE` for `id`.
    pub(super) fn unwrapped(&self) -> Option<(IdentifierType, Input<'a>)> {
        let (name, input) = match (possibly_hashed_type(self.r#type), self.input()?) {
            // The caller forgot to hash the address.
            (Some("email"), Input::Value(raw)) if raw.contains('@') => ("email", Input::Value(raw)),
            (Some(name), Input::Value(raw)) => (name, Input::Hash(parse_sha256(raw)?)),
            (Some(name), hash) => (name, hash),
            (None, Input::Value(raw)) if self.r#type == "id" => {
                // Any other prefix could be a part of the value, which must not be stored.
                let parts = raw.trim().split_once(':');
                let (name, value) = parts.filter(|(name, _)| BUILT_IN.contains(name))?;
                (name, Input::Value(value))
            }
            _ => return None,
        };
        Some((IdentifierType::parse(name).ok()?, input))
    }
}

/// Returns whether a value is a lowercase UUID or an address with a plain apostrophe. Its other
/// spelling is also recorded under this one.
fn is_usual_spelling(name: &IdentifierType, raw: &str, spellings: &Spellings) -> bool {
    match name.as_str() {
        "phone" | "device" | "ctv" => false,
        "email" => {
            spellings.alternates.len() == 1
                && raw.is_ascii()
                && raw.trim().trim_matches('\'').contains('\'')
        }
        _ => is_uuid(&spellings.value) && !raw.contains(char::is_uppercase),
    }
}

/// Visits the other spellings of an ID that has just been visited with `role`.
fn visit_id_spellings(name: &IdentifierType, id: &str, role: TokenRole, visit: Visit<'_>) {
    // The other types have their own normal form, except for a device's UUID in braces.
    if matches!(name.as_str(), "email" | "phone" | "ctv")
        || name.is_device() && !id.starts_with('{')
    {
        return;
    }
    let usual = ids::usual_spelling(id);
    match &usual {
        Some(usual) if role == TokenRole::Primary => visit(name, Source::Usual(usual)),
        Some(usual) => visit(name, Source::Text(role, usual)),
        None => {}
    }
    if let Some(compact) = ids::compact_uuid(id) {
        visit(name, Source::IfStored(role.of_other_spelling(), &compact));
    }
    // 0042 and 42 could be two customers, so each only reads the other's opt-outs. The padded
    // spellings record theirs under one more token, because 42 cannot try every length.
    let number = usual.as_deref().unwrap_or(id);
    if let Some(digits) = ids::significant_digits(number) {
        let padded = format!("{name}:{digits}");
        if digits == number {
            visit(&IdentifierType::PADDED, Source::IfStored(TokenRole::Ambiguous, &padded));
        } else {
            visit(&IdentifierType::PADDED, Source::Text(TokenRole::Alias, &padded));
            visit(name, Source::Text(TokenRole::Ambiguous, digits));
        }
    }
}

impl Tokenizer<'_> {
    /// Visits each spelling of `input` under one type name. The first has the given role.
    pub(super) fn visit_spellings(
        &self,
        name: &IdentifierType,
        input: Input<'_>,
        role: TokenRole,
        visit: Visit<'_>,
    ) -> Result<(), Rejection> {
        match input {
            Input::Hash(hash) => visit(name, Source::Hash(role, &hash)),
            Input::Value(raw) => {
                let spellings = spellings(name, raw, self.country)?;
                visit(name, Source::Text(role, &spellings.value));
                visit_id_spellings(name, &spellings.value, role, visit);
                let is_usual = role != TokenRole::Alias && is_usual_spelling(name, raw, &spellings);
                let source = if is_usual { Source::IfStored } else { Source::Text };
                for alternate in &spellings.alternates {
                    visit(name, source(role.of_other_spelling(), alternate));
                }
                if let Some(suffix) = &spellings.suffix {
                    visit(name, Source::Text(TokenRole::Ambiguous, suffix));
                }
            }
        }
        Ok(())
    }

    /// Visits an identifier under the other names of its type. Returns `false` if its value is
    /// invalid under one of them, which is skipped.
    pub(super) fn visit_other_names(
        &self,
        identifier: IdentifierRef<'_>,
        visit: Visit<'_>,
    ) -> bool {
        match (identifier.unwrapped(), identifier.input()) {
            (Some((name, input)), _) => {
                self.visit_spellings(&name, input, TokenRole::Alternate, visit).is_ok()
                    && self.visit_aliases(name.as_str(), input, visit)
            }
            (None, Some(input)) => {
                hashed_type(identifier.r#type).is_none()
                    && self.visit_aliases(identifier.r#type, input, visit)
            }
            (None, None) => true,
        }
    }

    fn visit_aliases(&self, name: &str, input: Input<'_>, visit: Visit<'_>) -> bool {
        let is_hash = matches!(input, Input::Hash(_));
        let earlier = is_hash.then(|| self.types.earlier_hash_type(name)).flatten();
        let mut others = self.types.other_names(name);
        others.extend(&earlier);
        if others.is_empty() {
            return true;
        }
        // A custom type does not normalize addresses or numbers, so try their canonical form too.
        let mut names = others.iter().map(|other| other.as_str()).chain([name]);
        let normalizing = names.find(|name| matches!(*name, "email" | "phone"));
        let canonical = match (input, normalizing.map(IdentifierType::parse)) {
            (Input::Value(raw), Some(Ok(name))) => normalize(&name, raw, self.country).ok(),
            _ => None,
        };
        let canonical = canonical.as_ref().map(|text| text.as_str());
        let mut is_valid = true;
        for other in others {
            if possibly_hashed_type(other.as_str()).is_some() {
                let digits = hex::encode(match input {
                    Input::Hash(hash) => hash,
                    Input::Value(raw) => value_sha256(canonical.unwrap_or(raw.trim())),
                });
                visit(other, Source::Text(TokenRole::Alias, &digits));
                visit(other, Source::Text(TokenRole::Alias, &digits.to_ascii_uppercase()));
                continue;
            }
            is_valid &= self.visit_spellings(other, input, TokenRole::Alias, visit).is_ok();
            if let Some(canonical) = canonical {
                visit(other, Source::Text(TokenRole::Alias, canonical));
            }
        }
        if let (Some(canonical), Ok(own)) = (canonical, IdentifierType::parse(name)) {
            visit(&own, Source::Text(TokenRole::Alias, canonical));
        }
        is_valid
    }
}
