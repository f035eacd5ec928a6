//! Conversion of identifiers to subject tokens.
//!
//! Tokens depend on the namespace's settings, and a node's copy of those can be stale. A read
//! therefore derives its tokens from the state that answers it ([`Api::tokens_at`]). A write uses
//! the local settings, which the state machine verifies (see [`Staleness`]).

use std::ops::Deref;

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_authority::{AckLevel, Unavailable};
use refrain_base::Pacer;
use refrain_domain::{
    Body, CommandOutcome, IdentifierRef, IdentifierType, Namespace, Placeholder, Rejection, State,
    SubjectToken, TokenRole, TokenSettings, Tokenizer, TokensByNamespace,
};
use refrain_proto::v1::{Identifier, identifier::Form};
use tokio::time::Instant;
use zeroize::Zeroize as _;

use crate::{Api, Call, limits, status::Failure};

/// The identifiers of a request. Their raw values are overwritten when they are dropped.
pub struct RawIdentifiers(pub Vec<Identifier>);

impl RawIdentifiers {
    /// Returns whether the namespace's phone country can change any of the tokens.
    pub fn depend_on_country(&self) -> bool {
        let mut identifiers = self.iter().take(limits::MAX_IDENTIFIERS);
        identifiers.any(|identifier| IdentifierRef::from(identifier).depends_on_country())
    }

    /// Returns whether any of the identifiers may be a token that refers to a parent namespace.
    fn depend_on_parent(&self) -> bool {
        let is_extended =
            |one: &Identifier| matches!(&one.form, Some(Form::Token(text)) if text.contains('.'));
        self.iter().any(is_extended)
    }
}

impl Deref for RawIdentifiers {
    type Target = [Identifier];

    fn deref(&self) -> &[Identifier] {
        &self.0
    }
}

impl Drop for RawIdentifiers {
    fn drop(&mut self) {
        for identifier in &mut self.0 {
            if let Some(Form::Value(raw)) = &mut identifier.form {
                raw.zeroize();
            }
        }
    }
}

/// Returns the subject tokens under which a change is stored. Each identifier contributes its
/// primary token and a token for each of its alternate hashes. Ambiguous tokens are excluded.
pub fn writable_tokens(mut tokens: Vec<SubjectToken>) -> Vec<SubjectToken> {
    assign_write_roles(&mut tokens);
    tokens.retain(|subject| subject.role != TokenRole::Ambiguous);
    tokens
}

/// Returns [`writable_tokens`], followed by the ambiguous tokens. Opt-outs can be stored under
/// those, so the state machine needs them to detect changes made since the caller's last read. The
/// token of all zero-padded spellings stores only opt-outs.
pub fn preference_tokens(
    mut tokens: Vec<SubjectToken>,
    affects_opt_outs: bool,
) -> Vec<SubjectToken> {
    assign_write_roles(&mut tokens);
    for subject in tokens.iter_mut().filter(|one| one.identifier_type == IdentifierType::PADDED) {
        if !affects_opt_outs && subject.role == TokenRole::Alternate {
            subject.role = TokenRole::Ambiguous;
        }
    }
    tokens.sort_by_key(|subject| subject.role == TokenRole::Ambiguous);
    tokens
}

/// Makes alias tokens writable. An identifier that was given as a `sha256_email`, for example, gets
/// its `email` token as the primary one, under which it is linked and listed.
fn assign_write_roles(tokens: &mut [SubjectToken]) {
    for group in tokens.chunk_by_mut(|_, next| next.role != TokenRole::Primary) {
        let unwrapped = group.iter().position(|one| {
            one.role == TokenRole::Alternate
                && ![&group[0].identifier_type, &IdentifierType::PADDED]
                    .contains(&&one.identifier_type)
        });
        if let Some(at) = unwrapped {
            group.swap(0, at);
            (group[0].role, group[at].role) = (TokenRole::Primary, TokenRole::Alternate);
        }
        for alias in group.iter_mut().filter(|one| one.role == TokenRole::Alias) {
            alias.role = TokenRole::Alternate;
        }
    }
}

/// Converts as many of the first 16 identifiers as possible. Also returns the positions of those
/// that the tokens cover, counted from 1.
fn convert_valid<'a>(
    identifiers: impl Iterator<Item = &'a Identifier>,
    convert: impl Fn(&[IdentifierRef<'a>]) -> Result<Vec<SubjectToken>, Rejection>,
) -> (Vec<SubjectToken>, Vec<usize>) {
    let all: Vec<_> = identifiers.take(limits::MAX_IDENTIFIERS).map(IdentifierRef::from).collect();
    if let Ok(tokens) = convert(&all) {
        return (tokens, (1..=all.len()).collect());
    }
    let (mut valid, mut tokens, mut positions) = (Vec::new(), Vec::new(), Vec::new());
    for (position, identifier) in (1..).zip(all) {
        valid.push(identifier);
        if let Ok(more) = convert(&valid) {
            tokens = more;
            positions.push(position);
        } else {
            valid.pop();
        }
    }
    (tokens, positions)
}

/// Derives the tokens of a write from one version of a namespace's settings.
#[derive(Clone)]
pub struct Converter<'a> {
    api: &'a Api,
    pub settings: TokenSettings,
}

impl Converter<'_> {
    /// Converts 1 to 16 identifiers to distinct subject tokens. Each identifier's primary token is
    /// followed by the other tokens under which its records may be stored.
    pub fn tokens(&self, identifiers: &[Identifier]) -> Result<Vec<SubjectToken>, Rejection> {
        self.settings.own_parts(self.tokenizer().tokens(identifiers)?)
    }

    pub fn tokenizer(&self) -> Tokenizer<'_> {
        self.settings.tokenizer(&self.api.parts().token_key)
    }

    /// Locks the local state, so it must not be called from the query of a read. A stale result is
    /// harmless, because checks by value read every spelling.
    fn is_stored(&self, subject: &SubjectToken) -> bool {
        self.api.authority().with_local_state(|state| state.is_stored(subject))
    }

    /// Derives a write's tokens, from which [`writable_tokens`] or [`preference_tokens`] selects.
    pub fn lasting_tokens<'i, I>(
        &self,
        identifiers: &'i [I],
    ) -> Result<Vec<SubjectToken>, Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let (tokens, codes) =
            self.tokenizer().lasting_tokens(identifiers, true, &|one| self.is_stored(one))?;
        let mut tokens = self.settings.own_parts(tokens)?;
        if identifiers.len() > 1 {
            codes.add_suffixes(&mut tokens);
        }
        Ok(tokens)
    }

    /// Returns the tokens under which a change is stored.
    pub fn write_tokens(&self, identifiers: &[Identifier]) -> Result<Vec<SubjectToken>, Rejection> {
        Ok(writable_tokens(self.lasting_tokens(identifiers)?))
    }

    /// Returns the tokens to erase. Processing reports can name a spelling that has no records.
    pub fn erased_tokens(
        &self,
        identifiers: &[Identifier],
    ) -> Result<Vec<SubjectToken>, Rejection> {
        let mut tokens = self.tokens(identifiers)?;
        self.settings.types.drop_groups(&mut tokens);
        Ok(writable_tokens(tokens))
    }

    /// Like [`Self::write_tokens`], but skips invalid and excess identifiers. Also
    /// returns the positions of the identifiers that are covered, counted from 1.
    pub fn valid_tokens(
        &self,
        identifiers: &[Identifier],
    ) -> Result<(Vec<SubjectToken>, Vec<usize>), Rejection> {
        let is_group = |name: &str| self.settings.types.is_group(name);
        let names_person = identifiers.iter().any(|one| !is_group(&one.r#type));
        // A group must not remain alone if the person's identifiers are invalid.
        let (tokens, positions) = convert_valid(identifiers.iter(), |some| {
            let is_usable = !names_person || !some.iter().any(|one| is_group(one.r#type));
            is_usable.ok_or(Rejection::IdentifiersRequired)?;
            self.lasting_tokens(some)
        });
        if tokens.is_empty() {
            // The write is repeated after this error if the phone country was stale.
            let why = "none of the identifiers is valid";
            return Err(Rejection::IdentifierInvalid { why });
        }
        Ok((writable_tokens(tokens), positions))
    }

    /// Returns the subject's tokens for each child namespace, so that an opt-out is also recorded
    /// in those namespaces. Skips identifiers that the caller passed as subject tokens, because a
    /// token cannot be converted to another namespace. Opt-outs for the skipped identifiers still
    /// take effect, because a check in a child namespace also consults the parent namespace.
    pub async fn child_tokens(&self, identifiers: &[Identifier]) -> TokensByNamespace {
        if self.settings.children.is_empty() {
            return Vec::new();
        }
        // A request with more than `MAX_IDENTIFIERS` identifiers is rejected anyway.
        let identifiers = &identifiers[..identifiers.len().min(limits::MAX_IDENTIFIERS)];
        // An all-zero ID must not remain alone if the real identifiers are skipped.
        let is_usable = |identifier: &&Identifier| {
            let is_zeros =
                IdentifierRef::from(*identifier).placeholder() == Some(Placeholder::Zeros);
            !(matches!(identifier.form, Some(Form::Token(_))) || is_zeros && identifiers.len() > 1)
        };
        let parent = self.settings.index.map(|index| (index, self.settings.namespace.clone()));
        let (mut by_child, mut pacer) = (Vec::new(), Pacer::start());
        for (namespace, country) in &self.settings.children {
            pacer.pace().await;
            let tokenizer = Tokenizer {
                namespace,
                parent: parent.as_ref(),
                country: *country,
                ..self.tokenizer()
            };
            let usable = identifiers.iter().filter(is_usable);
            let (tokens, _) = convert_valid(usable, |some| {
                let (mut tokens, codes) =
                    tokenizer.lasting_tokens(some, true, &|one| self.is_stored(one))?;
                if some.len() > 1 {
                    codes.add_suffixes(&mut tokens);
                }
                Ok(tokens)
            });
            if !tokens.is_empty() {
                by_child.push((namespace.clone(), writable_tokens(tokens)));
            }
        }
        by_child
    }

    /// Like [`Self::child_tokens`], but for a request whose only effect is to link identifiers.
    /// Returns no tokens if the request has just one identifier.
    pub async fn child_tokens_for_linking(&self, identifiers: &[Identifier]) -> TokensByNamespace {
        if identifiers.len() > 1 { self.child_tokens(identifiers).await } else { Vec::new() }
    }
}

/// The subject of a write, before its identifiers are converted.
#[derive(Clone, Copy)]
pub struct RawSubject<'a> {
    pub namespace: &'a Namespace,
    pub identifiers: &'a RawIdentifiers,
    /// The caller needs one of these permissions in the namespace.
    pub permissions: &'static [Permission],
}

/// The likelihood that a write was rejected because this node's settings were stale.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Staleness {
    Possible,
    Certain,
}

impl Staleness {
    pub fn of(rejection: &Rejection, identifiers: &RawIdentifiers) -> Option<Self> {
        match rejection.reason() {
            "SETTINGS_CHANGED" => Some(Self::Certain),
            "IDENTIFIER_TYPE_UNDECLARED" => Some(Self::Possible),
            "IDENTIFIER_INVALID"
                if identifiers.depend_on_country() || identifiers.depend_on_parent() =>
            {
                Some(Self::Possible)
            }
            _ => None,
        }
    }

    /// Returns whether the write should be repeated with the current settings.
    pub fn is_confirmed(self, used: &Converter<'_>, current: &Converter<'_>) -> bool {
        self == Self::Certain || used.settings.digest() != current.settings.digest()
    }
}

impl Api {
    /// Converts identifiers with the settings in `state`. Call it from the query of a read. A check
    /// must not use it, because it accepts a child's token, and would miss the child's opt-outs.
    pub fn tokens_at(
        &self,
        state: &State,
        namespace: &Namespace,
        identifiers: &[Identifier],
    ) -> Result<Vec<SubjectToken>, Rejection> {
        self.converter(state.read_settings(namespace)).tokens(identifiers)
    }

    pub fn converter(&self, settings: TokenSettings) -> Converter<'_> {
        Converter { api: self, settings }
    }

    /// Returns a converter with this node's settings, which may be stale.
    pub fn local_converter(&self, namespace: &Namespace) -> Converter<'_> {
        self.converter(self.authority().token_settings(namespace))
    }

    /// Returns a converter whose settings reflect every write acknowledged before this call.
    pub async fn current_converter(
        &self,
        namespace: &Namespace,
        deadline: Instant,
    ) -> Result<Converter<'_>, Unavailable> {
        Box::pin(self.authority().catch_up(deadline)).await?;
        Ok(self.local_converter(namespace))
    }

    /// Like [`Self::current_converter`], but first requires `permission` in the namespace, because
    /// a conversion error can reveal the namespace's settings.
    pub async fn authorized_converter(
        &self,
        call: &Call,
        permission: Permission,
        namespace: &Namespace,
        deadline: Instant,
    ) -> Result<Converter<'_>, Failure> {
        let requirement = Requirement::within(permission, namespace, AccessScope::Any);
        let read = self.read_with_deadline(call, deadline, requirement, |state, _| {
            Ok(self.converter(state.token_settings(namespace)))
        });
        Box::pin(read).await
    }

    /// Returns a converter for a write. Catches up first if this node does not know the namespace,
    /// because a node that is still replaying its log would omit the stored spellings.
    pub async fn write_converter(
        &self,
        namespace: &Namespace,
        deadline: Instant,
    ) -> Result<Converter<'_>, Unavailable> {
        let local = self.local_converter(namespace);
        if local.settings.index.is_some() {
            return Ok(local);
        }
        self.current_converter(namespace, deadline).await
    }

    /// Runs `write`, which converts the subject's identifiers and passes the digest of the
    /// settings with its command. If that is rejected because this node's settings were stale,
    /// catches up and runs it again, until the deadline.
    pub async fn with_converter<'a, T, F>(
        &'a self,
        call: &Call,
        subject: RawSubject<'_>,
        deadline: Instant,
        mut write: impl FnMut(Converter<'a>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let namespace = subject.namespace;
        call.caller.authorize_namespace(subject.permissions, namespace)?;
        let mut converter = self.write_converter(namespace, deadline).await?;
        loop {
            let rejection = match write(converter.clone()).await {
                Err(Failure::Rejected(rejection)) => rejection,
                result => return result,
            };
            let Some(staleness) = Staleness::of(&rejection, subject.identifiers) else {
                return Err(rejection.into());
            };
            let current = self.current_converter(namespace, deadline).await?;
            if !staleness.is_confirmed(&converter, &current) {
                return Err(rejection.into());
            }
            converter = current;
        }
    }

    /// Commits a command whose tokens `converter` derived.
    pub async fn write_converted(
        &self,
        call: &Call,
        converter: &Converter<'_>,
        body: Body,
        deadline: Instant,
    ) -> Result<CommandOutcome, Failure> {
        let (until, digest) = (AckLevel::Effective, Some(converter.settings.digest()));
        let write = self.authority().write_until(until, &call.caller, body, digest, deadline);
        Ok(write.await?)
    }
}
