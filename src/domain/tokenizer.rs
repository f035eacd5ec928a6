//! Converts the identifiers in a request to the subject tokens that are used to look up a person's
//! records.
//!
//! An identifier's primary token must never change, because callers store it. Other spellings and
//! type names add further tokens.

mod names;
mod placeholder;
mod review;

use std::ops::Range;

use refrain_proto::v1::{Identifier, identifier::Form};
use sha2::{Digest as _, Sha256};

use super::identifier_types::{TypeRules, hashed_type};
use super::names::{IdentifierType, Namespace};
use super::normalize::{has_country_code, is_canonical_address};
use super::region::Region;
use super::rejection::Rejection;
use super::token::{SubjectToken, Suffix, Token, TokenKey, TokenRole, parent_part, value_sha256};
use super::validate::{check_tokens, reject_identifier};
use crate::{calling_codes, limits};

pub use self::{names::parse_sha256, placeholder::Placeholder, review::Access};

/// An [`Identifier`] that borrows its contents from a request.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct IdentifierRef<'a> {
    pub r#type: &'a str,
    pub form: Option<FormRef<'a>>,
}

impl IdentifierRef<'_> {
    /// Returns whether this is an `email` that is given by value, as in most checks.
    #[inline]
    fn is_address(&self) -> bool {
        matches!((self.r#type.as_bytes(), self.form), (b"email", Some(FormRef::Value(_))))
    }

    /// Returns whether the namespace's phone country can change the identifier's tokens.
    pub fn depends_on_country(&self) -> bool {
        let is_national = |form| matches!(form, FormRef::Value(raw) if !has_country_code(raw));
        self.r#type == "phone" && self.form.is_some_and(is_national)
    }
}

/// The borrowed counterpart of [`Form`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FormRef<'a> {
    Value(&'a str),
    Sha256(&'a [u8]),
    Token(&'a str),
}

impl<'a> From<&'a Identifier> for IdentifierRef<'a> {
    fn from(identifier: &'a Identifier) -> Self {
        Self {
            r#type: &identifier.r#type,
            form: identifier.form.as_ref().map(|form| match form {
                Form::Value(raw) => FormRef::Value(raw),
                Form::Sha256(hash) => FormRef::Sha256(hash),
                Form::Token(text) => FormRef::Token(text),
            }),
        }
    }
}

impl<'a> From<&'a Self> for IdentifierRef<'a> {
    fn from(identifier: &'a Self) -> Self {
        *identifier
    }
}

/// The replicated settings that determine the tokens of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenSettings {
    pub namespace: Namespace,
    /// The index by which the tokens of a child refer to this namespace, if the namespace exists.
    pub index: Option<u16>,
    /// See [`Tokenizer`].
    pub parent: Option<(u16, Namespace)>,
    /// See [`Tokenizer`].
    pub country: Option<Region>,
    pub types: TypeRules,
    /// The child namespaces and their phone countries, sorted by name.
    pub children: Vec<(Namespace, Option<Region>)>,
}

impl TokenSettings {
    pub fn tokenizer<'a>(&'a self, key: &'a TokenKey) -> Tokenizer<'a> {
        Tokenizer {
            key,
            namespace: &self.namespace,
            parent: self.parent.as_ref(),
            country: self.country,
            types: &self.types,
        }
    }

    /// Returns whether a token refers to this namespace's parent, or to none if there is none.
    pub fn matches_parent(&self, subject: &SubjectToken) -> bool {
        let issued_under =
            subject.parent_token.map(|[high, low, ..]| u16::from_be_bytes([high, low]));
        issued_under == self.parent.as_ref().map(|(index, _)| *index)
    }

    /// Replaces a child's extended tokens with their second part, which identifies the person here.
    /// Rejects a token that was issued under a parent that this namespace never had.
    pub fn own_parts(&self, tokens: Vec<SubjectToken>) -> Result<Vec<SubjectToken>, Rejection> {
        let is_foreign =
            |one: &SubjectToken| one.parent_token.is_some() && !self.matches_parent(one);
        if !tokens.iter().any(is_foreign) {
            return Ok(tokens);
        }
        let own_part = |subject: &SubjectToken| subject.in_parent(self.index?);
        let tokens = tokens.into_iter().map(|one| own_part(&one).unwrap_or(one));
        let tokens = dedup_tokens(tokens.collect());
        if self.types.has_kept_parent() {
            reject_identifier(&tokens, is_foreign, || Rejection::IdentifierInvalid {
                why: "the subject token was issued for another namespace; use it there, or send \
                      the identifier's value or hash",
            })?;
        }
        merge_repeated(tokens)
    }

    /// Returns a digest of the parent, the phone country, the children and the type settings.
    /// Commands carry it, so the algorithm must never change.
    pub fn digest(&self) -> u64 {
        let has_types = self.types.has_aliases
            || !self.types.declared().is_empty()
            || self.types.groups().next().is_some();
        if self.parent.is_none() && self.country.is_none() && self.children.is_empty() && !has_types
        {
            return 0;
        }
        let mut hash = Sha256::new();
        let mut add = |name: Option<&Namespace>, country: Option<&Region>| {
            // Neither a name nor a country contains a zero byte.
            hash.update(name.map_or("", Namespace::as_str));
            hash.update([0]);
            hash.update(country.map_or("", Region::as_str));
            hash.update([0]);
        };
        let parent = self.parent.as_ref();
        add(parent.map(|(_, name)| name), self.country.as_ref());
        for (child, country) in &self.children {
            add(Some(child), country.as_ref());
        }
        hash.update(parent.map_or(0, |(index, _)| *index).to_be_bytes());
        let declared = self.types.declared().iter().map(|name| [name, name]);
        let aliases = self.types.aliases().map(|one| [&one.alias, &one.target]);
        let none = IdentifierType::NONE;
        let groups = self.types.groups().map(|name| [&none, name]);
        for name in declared.chain(aliases).chain(groups).flatten() {
            hash.update(name.as_str());
            hash.update([0]);
        }
        u64::from_be_bytes(hash.finalize().first_chunk().copied().unwrap_or_default())
    }
}

/// Tests whether a token has any record or link.
type IsStored<'a> = &'a dyn Fn(&SubjectToken) -> bool;

/// Converts identifiers to subject tokens for one namespace.
pub struct Tokenizer<'a> {
    pub key: &'a TokenKey,
    pub namespace: &'a Namespace,
    /// The index and name of the parent namespace, if any.
    pub parent: Option<&'a (u16, Namespace)>,
    /// The country assumed for phone numbers that have no country code.
    pub country: Option<Region>,
    pub types: &'a TypeRules,
}

impl Tokenizer<'_> {
    /// Returns the tokens for 1 to 16 identifiers. Each identifier's primary token is followed by
    /// its other tokens. A repeated identifier counts once, and placeholders are
    /// [isolated](Self::isolate_placeholders).
    pub fn tokens<'i, I>(&self, identifiers: &'i [I]) -> Result<Vec<SubjectToken>, Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let mut tokens = Vec::with_capacity(identifiers.len().min(limits::MAX_IDENTIFIERS));
        self.append_tokens(identifiers, &mut tokens)?;
        Ok(tokens)
    }

    /// Like [`Self::tokens`], but appends to `tokens`, so that the subjects of a batch share one
    /// allocation. Returns the range of the subject's tokens. A failure can leave unused tokens.
    pub fn append_tokens<'i, I>(
        &self,
        identifiers: &'i [I],
        tokens: &mut Vec<SubjectToken>,
    ) -> Result<Range<usize>, Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let start = tokens.len();
        self.derive(identifiers, None, false, tokens)?;
        if tokens.len() != start + 1 {
            let own = self.finish(tokens.split_off(start), identifiers, true)?;
            tokens.extend(own);
        }
        Ok(start..tokens.len())
    }

    /// Returns the tokens to record if `is_write` is set, and otherwise those to hand out.
    ///
    /// The usual spelling of an identifier keeps its single token, unless another spelling
    /// `is_stored`. This saves memory, and stored tokens stay equal to those in events. A write
    /// isolates placeholders, omits the groups beside a person, and starts with the usual spelling
    /// of an ID, so that its spellings count as one account.
    pub fn lasting_tokens<'i, I>(
        &self,
        identifiers: &'i [I],
        is_write: bool,
        is_stored: IsStored<'_>,
    ) -> Result<(Vec<SubjectToken>, CallingCodes), Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let mut tokens = Vec::with_capacity(identifiers.len().min(limits::MAX_IDENTIFIERS));
        let codes = self.derive(identifiers, Some(is_stored), is_write, &mut tokens)?;
        let mut tokens = self.finish(tokens, identifiers, is_write)?;
        if is_write {
            self.types.drop_groups(&mut tokens);
        }
        Ok((tokens, codes))
    }

    fn finish<'i, I>(
        &self,
        mut tokens: Vec<SubjectToken>,
        identifiers: &'i [I],
        isolates: bool,
    ) -> Result<Vec<SubjectToken>, Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        if tokens.len() == 1 {
            return Ok(tokens);
        }
        if isolates {
            self.isolate_placeholders(&mut tokens, identifiers.iter().map(Into::into));
        }
        distinct(tokens)
    }

    /// Appends the tokens of every spelling, unless `is_stored` is given.
    fn derive<'i, I>(
        &self,
        identifiers: &'i [I],
        is_stored: Option<IsStored<'_>>,
        is_write: bool,
        tokens: &mut Vec<SubjectToken>,
    ) -> Result<CallingCodes, Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let mut codes = CallingCodes::default();
        self.parse(identifiers, |identifier_type, source| {
            let code = match (identifier_type.as_str(), &source) {
                ("phone", Source::Text(TokenRole::Primary, number)) => {
                    calling_codes::of_number(number)
                }
                _ => None,
            };
            let (role, hash) = match source {
                Source::Text(role, text) | Source::IfStored(role, text) => {
                    (role, value_sha256(text))
                }
                Source::Usual(text) => (TokenRole::Alternate, value_sha256(text)),
                Source::Hash(role, hash) => (role, *hash),
                Source::Token(subject) => return tokens.push(subject),
            };
            let token_in = |namespace| self.key.token(namespace, identifier_type, &hash);
            let token = token_in(self.namespace);
            codes.0.extend(code.map(|code| (token, code)));
            let mut subject = SubjectToken {
                identifier_type: identifier_type.clone(),
                token,
                parent_token: self
                    .parent
                    .map(|(index, parent)| parent_part(*index, token_in(parent))),
                role,
                suffix: None,
            };
            match (source, tokens.last_mut()) {
                (Source::IfStored(..), _) if is_stored.is_some_and(|test| !test(&subject)) => {
                    return;
                }
                (Source::Usual(_), Some(primary)) if is_write => {
                    std::mem::swap(primary, &mut subject);
                    std::mem::swap(&mut primary.role, &mut subject.role);
                }
                _ => {}
            }
            tokens.push(subject);
        })?;
        Ok(codes)
    }

    /// Validates and normalizes a subject's identifiers, and calls `visit` once for each token.
    fn parse<'i, I>(
        &self,
        identifiers: &'i [I],
        mut visit: impl FnMut(&IdentifierType, Source<'_>),
    ) -> Result<(), Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        if identifiers.len() > limits::MAX_IDENTIFIERS {
            return Err(Rejection::TooManyIdentifiers);
        }
        for (index, identifier) in identifiers.iter().enumerate() {
            let identifier: IdentifierRef<'_> = identifier.into();
            self.parse_one(identifier, &mut visit)
                .map_err(|rejection| self.types.locate(&rejection, index, identifier.r#type))?;
        }
        Ok(())
    }

    fn parse_one(
        &self,
        identifier: IdentifierRef<'_>,
        visit: &mut impl FnMut(&IdentifierType, Source<'_>),
    ) -> Result<(), Rejection> {
        let invalid = |why| Rejection::IdentifierInvalid { why };
        let identifier_type = IdentifierType::parse(identifier.r#type)?;
        match identifier.form {
            Some(FormRef::Value(raw))
                if identifier.r#type == "email"
                    && !self.types.has_aliases
                    && is_canonical_address(raw) =>
            {
                visit(&identifier_type, Source::Text(TokenRole::Primary, raw));
            }
            Some(FormRef::Token(text)) => {
                let parsed = SubjectToken::parse(&identifier_type, text)?;
                require_known_key(parsed[0].token)?;
                let hashed = hashed_type(identifier.r#type)
                    .and_then(|name| name.parse::<IdentifierType>().ok());
                for mut subject in parsed {
                    if let (TokenRole::Alternate, Some(hashed)) = (subject.role, &hashed) {
                        subject.identifier_type = hashed.clone();
                    }
                    visit(&identifier_type, Source::Token(subject));
                }
            }
            Some(_) => {
                let input = identifier.input();
                let input = input.ok_or_else(|| invalid("`sha256` must be exactly 32 bytes"))?;
                self.visit_spellings(&identifier_type, input, TokenRole::Primary, visit)?;
                if !identifier.is_address() || self.types.has_aliases {
                    // `review` reports a value that is invalid under another name.
                    self.visit_other_names(identifier, visit);
                }
            }
            None => return Err(invalid("one of `value`, `sha256` or `token` is required")),
        }
        Ok(())
    }
}

/// The calling code of each phone number in a request, by its primary token.
#[derive(Default)]
pub struct CallingCodes(Vec<(Token, u16)>);

impl CallingCodes {
    /// Sets [`SubjectToken::suffix`] for each phone number among `tokens`.
    pub fn add_suffixes(&self, tokens: &mut [SubjectToken]) {
        for group in tokens.chunk_by_mut(|_, next| next.role != TokenRole::Primary) {
            let code = self.0.iter().find(|(token, _)| *token == group[0].token);
            let digits = group.iter().find(|one| {
                one.role == TokenRole::Ambiguous && one.identifier_type == IdentifierType::PHONE
            });
            group[0].suffix = digits.map(|digits| {
                Box::new(Suffix {
                    calling_code: code.map_or(0, |(_, code)| *code),
                    token: digits.token.bytes,
                    parent_token: digits.parent_token.map(|[_, _, bytes @ ..]| bytes),
                })
            });
        }
    }
}

/// The input from which one token is derived.
enum Source<'a> {
    /// A normalized value.
    Text(TokenRole, &'a str),
    /// A spelling that a write needs only if it is in use.
    IfStored(TokenRole, &'a str),
    /// The usual spelling of the preceding primary token.
    Usual(&'a str),
    /// The SHA-256 of a normalized value.
    Hash(TokenRole, &'a [u8; 32]),
    Token(SubjectToken),
}

/// Removes repeated tokens from a subject, and validates the result.
fn distinct(tokens: Vec<SubjectToken>) -> Result<Vec<SubjectToken>, Rejection> {
    let too_many =
        |tokens: &[SubjectToken], factor| tokens.len() > factor * limits::MAX_SUBJECT_TOKENS;
    // Deduplication takes quadratic time, and rarely removes more than half of the tokens.
    let tokens = if too_many(&tokens, 2) { tokens } else { dedup_tokens(tokens) };
    if too_many(&tokens, 1) {
        let why = "the identifiers have more than 96 spellings and aliases; send fewer of them";
        return Err(Rejection::IdentifierInvalid { why });
    }
    merge_repeated(tokens)
}

/// Validates a subject, and merges identifiers that have the same primary token. Their other tokens
/// can differ, because a value has spellings that its hash lacks.
fn merge_repeated(tokens: Vec<SubjectToken>) -> Result<Vec<SubjectToken>, Rejection> {
    match check_tokens(&tokens) {
        Err(Rejection::DuplicateIdentifier) => {}
        result => return result.map(|()| tokens),
    }
    let mut merged: Vec<Vec<SubjectToken>> = Vec::new();
    for group in SubjectToken::identifiers(&tokens) {
        let Some(first) = merged.iter_mut().find(|first| first[0].token == group[0].token) else {
            merged.push(group.to_vec());
            continue;
        };
        for subject in group {
            if first.iter().all(|known| known.token != subject.token) {
                first.push(subject.clone());
            }
        }
    }
    Ok(merged.concat())
}

/// Rejects a token that was created with an unknown key. Such a token matches no records, so the
/// person would wrongly appear to have no preferences.
pub fn require_known_key(token: Token) -> Result<Token, Rejection> {
    if token.has_known_generation() {
        Ok(token)
    } else {
        Err(Rejection::IdentifierInvalid {
            why: "this cluster does not recognize the subject token's key generation number (the \
                number before the colon)",
        })
    }
}

/// Removes alternate and suffix tokens that duplicate another token. This can happen when a request
/// contains both a phone number and its hash.
///
/// If two phone numbers end in the same digits, both keep their suffix token. Each number is
/// evaluated separately, because consent for one does not apply to the other.
pub fn dedup_tokens(mut tokens: Vec<SubjectToken>) -> Vec<SubjectToken> {
    let is_primary = |subject: &&SubjectToken| subject.role == TokenRole::Primary;
    let mut seen: Vec<Token> =
        tokens.iter().filter(is_primary).map(|subject| subject.token).collect();
    if seen.len() < tokens.len() {
        tokens.retain(|subject| {
            let new = !seen.contains(&subject.token);
            if new && subject.role != TokenRole::Ambiguous {
                seen.push(subject.token);
            }
            new || is_primary(&subject)
        });
    }
    tokens
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::normalize::spellings;

    /// Few distinct values, so that a subject often has duplicates.
    fn identifiers() -> impl Strategy<Value = Identifier> {
        let forms = prop_oneof![
            ("email", " ?[aAé]{1,2}@b\\.de\\.?".prop_map(Form::Value)),
            ("phone", "(\\+1)?202555010[01]".prop_map(Form::Value)),
            ("device|sha256_email", "null|0{32}|[aA]{32}|a{64}".prop_map(Form::Value)),
            ("email|account|X", ".{0,3}".prop_map(Form::Value)),
        ];
        forms.prop_map(|(r#type, form)| Identifier { r#type, form: Some(form) })
    }

    proptest! {
        #[test]
        fn appended_tokens_do_not_depend_on_other_subjects(
            subjects in vec(vec(identifiers(), 0..4), 0..8),
        ) {
            let (key, namespace) = (TokenKey::new([7; 32]), Namespace::default_namespace());
            let settings = crate::State::default().read_settings(&namespace);
            let tokenizer = settings.tokenizer(&key);
            let mut tokens = Vec::new();
            let ranges: Vec<_> =
                subjects.iter().map(|one| tokenizer.append_tokens(one, &mut tokens)).collect();
            for (subject, range) in subjects.iter().zip(ranges) {
                let appended = range.map(|range| tokens[range].to_vec());
                prop_assert_eq!(appended, tokenizer.tokens(subject));
            }
        }

        #[test]
        fn address_is_hashed_in_its_normalized_form(
            raw in "[a-cB0-1._+ -]{0,4}@[a-cB0-1._-]{0,3}(xn--)?[a-cB0.]{0,3}",
        ) {
            let (key, namespace) = (TokenKey::new([7; 32]), Namespace::default_namespace());
            let settings = crate::State::default().read_settings(&namespace);
            let tokenizer = settings.tokenizer(&key);
            let identifier = IdentifierRef { r#type: "email", form: Some(FormRef::Value(&raw)) };
            let tokens = tokenizer.tokens(&[identifier]);
            let tokens = tokens.map(|tokens| tokens.iter().map(|subject| subject.token).collect());
            let email = IdentifierType::parse("email").unwrap();
            let expected = spellings(&email, &raw, None).map(|spellings| {
                let all = [&spellings.value].into_iter().chain(&spellings.alternates);
                all.map(|text| key.token(&namespace, &email, &value_sha256(text))).collect::<Vec<_>>()
            });
            prop_assert_eq!(tokens, expected.map_err(|error| error.at_identifier(0, "email")));
        }
    }
}
