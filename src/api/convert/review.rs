//! Turns the mistakes in a call's identifiers into warnings, and counts them for operators.

use std::ops::Range;

use refrain_domain::{
    Access, IdentifierRef, IdentifierType, Mistake, MistakeKind, MistakeSource, PurposeName,
    Rejection, ServiceName, State, SubjectToken, TokenSettings,
};
use refrain_proto::v1::{Identifier, IdentifierMistake, IdentifierWarning, identifier::Form};

use crate::{Api, limits};

/// The mistakes in the subjects of one call. They are counted when the review is dropped.
pub struct Review<'a> {
    api: &'a Api,
    settings: &'a TokenSettings,
    service: &'a ServiceName,
    /// Each mistake with its warning and its number of subjects, most serious first.
    found: Vec<(Mistake, IdentifierWarning, u64)>,
    /// The warning for a group that a write has left unchanged, which is no mistake.
    group: Option<IdentifierWarning>,
}

impl Api {
    pub fn review<'a>(
        &'a self,
        settings: &'a TokenSettings,
        service: &'a ServiceName,
    ) -> Review<'a> {
        Review { api: self, settings, service, found: Vec::new(), group: None }
    }

    /// Returns the recent mistakes of all callers.
    pub fn identifier_mistakes(&self, state: &State) -> Vec<IdentifierMistake> {
        let now = state.evaluation_time(self.parts().clock.now());
        state.mistakes(self.authority().usage().unreported_mistakes(), now)
    }
}

/// The position of a subject's tokens, and its warnings.
type Reviewed = (Range<usize>, Vec<IdentifierWarning>);

impl Review<'_> {
    /// Appends the tokens of a check's subject to `tokens`. Rejects an invalid identifier, an
    /// undeclared type and a subject without any known type, unless the purpose tolerates them.
    #[inline]
    pub fn check<'i, I>(
        &mut self,
        state: &State,
        purpose: &PurposeName,
        identifiers: &'i [I],
        tokens: &mut Vec<SubjectToken>,
    ) -> Result<Reviewed, Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let settings = self.settings;
        let is_essential = || state.registry().get(purpose).is_some_and(|one| one.essential);
        let start = tokens.len();
        let tokenizer = settings.tokenizer(&self.api.parts().token_key);
        let range = match tokenizer.append_tokens(identifiers, tokens) {
            Ok(range) if tokens[start..].iter().all(|one| settings.matches_parent(one)) => range,
            // The state rejects a token from another namespace.
            Ok(range) if !is_essential() => range,
            Err(rejection) if rejection.reason() != "IDENTIFIER_INVALID" => return Err(rejection),
            result => {
                tokens.truncate(start);
                let all: Vec<IdentifierRef<'_>> = identifiers.iter().map(Into::into).collect();
                let Some((kept, omitted)) = self.omit_invalid(state, purpose, &all) else {
                    return result.map(|range| (range, Vec::new()));
                };
                let range = tokenizer.append_tokens::<IdentifierRef<'_>>(&kept, tokens)?;
                let mut warnings = self.of_check::<IdentifierRef<'_>>(&kept, is_essential)?;
                self.warn_of_omitted(&omitted, &mut warnings);
                return Ok((range, warnings));
            }
        };
        Ok((range, self.of_check(identifiers, is_essential)?))
    }

    /// Returns the warnings for a check's valid identifiers.
    #[inline]
    fn of_check<'i, I>(
        &mut self,
        identifiers: &'i [I],
        is_essential: impl Fn() -> bool,
    ) -> Result<Vec<IdentifierWarning>, Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let types = &self.settings.types;
        match self.strictly(identifiers, Access::Read) {
            Ok(warnings) if warnings.is_empty() || types.knows_any(identifiers) => Ok(warnings),
            result if is_essential() => Ok(result.unwrap_or_default()),
            Ok(_) => {
                let first: IdentifierRef<'_> = (&identifiers[0]).into();
                Err(types.unknown_type(&IdentifierType::parse(first.r#type)?))
            }
            Err(rejection) => Err(rejection),
        }
    }

    /// Splits a subject into the identifiers to check and those to omit. An essential purpose needs
    /// no valid identifier, and an email to a valid address needs no readable phone number.
    #[cold]
    fn omit_invalid<'i>(
        &self,
        state: &State,
        purpose: &PurposeName,
        all: &[IdentifierRef<'i>],
    ) -> Option<(Vec<IdentifierRef<'i>>, Vec<IdentifierRef<'i>>)> {
        let tokenizer = self.settings.tokenizer(&self.api.parts().token_key);
        let tokens = |one: &IdentifierRef<'_>| tokenizer.tokens(&[*one]).unwrap_or_default();
        if state.registry().get(purpose)?.essential {
            let (mut kept, omitted): (Vec<_>, _) = all.iter().partition(|one| {
                tokens(one).first().is_some_and(|first| self.settings.matches_parent(first))
            });
            if kept.is_empty() {
                kept.push(IdentifierRef::NOBODY);
            }
            return Some((kept, omitted));
        }
        let (omitted, kept): (_, Vec<IdentifierRef<'i>>) =
            all.iter().partition(|one| tokenizer.is_unreadable_phone(**one));
        let is_address = |one: &IdentifierRef<'_>| {
            one.placeholder().is_none()
                && tokens(one).iter().any(|token| token.identifier_type == IdentifierType::EMAIL)
        };
        let is_email = state.registry().is_decided_by(purpose, &IdentifierType::EMAIL)
            && kept.iter().any(is_address)
            && kept.iter().all(|one| !tokens(one).is_empty());
        is_email.then_some((kept, omitted))
    }

    /// Adds a warning for each type among the invalid identifiers that a call has omitted.
    pub fn warn_of_omitted(
        &mut self,
        omitted: &[IdentifierRef<'_>],
        warnings: &mut Vec<IdentifierWarning>,
    ) {
        let types = omitted.iter().filter_map(|one| IdentifierType::parse(one.r#type).ok());
        for identifier_type in types {
            let warning =
                self.count(&Mistake { kind: MistakeKind::ValueMalformed, identifier_type });
            if warnings.len() < limits::MAX_IDENTIFIER_WARNINGS && !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }

    /// Returns the warnings for the subject of a check or an opt-in. Rejects an undeclared type.
    #[inline]
    pub fn strictly<'i, I>(
        &mut self,
        identifiers: &'i [I],
        access: Access,
    ) -> Result<Vec<IdentifierWarning>, Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        self.strictly_from(0, identifiers, access)
    }

    /// Like [`Self::strictly`], for a subject that starts at the call's identifier `first`.
    #[inline]
    pub fn strictly_from<'i, I>(
        &mut self,
        first: usize,
        identifiers: &'i [I],
        access: Access,
    ) -> Result<Vec<IdentifierWarning>, Rejection>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        if self.settings.types.is_beyond_doubt(identifiers) {
            return Ok(Vec::new());
        }
        let mistakes =
            self.settings.tokenizer(&self.api.parts().token_key).review(identifiers, access);
        let Some(worst) = mistakes.first() else {
            return Ok(Vec::new());
        };
        let shown = mistakes.iter().take(limits::MAX_IDENTIFIER_WARNINGS);
        let warnings = shown.map(|mistake| self.count(mistake)).collect();
        if worst.kind == MistakeKind::TypeUndeclared {
            let name = &worst.identifier_type;
            let index = identifiers.iter().position(|one| one.into().r#type == name.as_str());
            return Err(self.settings.types.rejection(first + index.unwrap_or_default(), name));
        }
        Ok(warnings)
    }

    /// Adds the subject of a call that accepts every type, such as an opt-out.
    pub fn add(&mut self, identifiers: &[Identifier], access: Access) -> &Self {
        let settings = self.settings;
        let mistakes = settings.tokenizer(&self.api.parts().token_key).review(identifiers, access);
        let named = identifiers.iter().take(limits::MAX_IDENTIFIERS);
        let unverified = named.filter_map(|identifier| unverified(settings, identifier));
        for mistake in mistakes.into_iter().chain(unverified) {
            self.count(&mistake);
        }
        if access == Access::Write && self.group.is_none() {
            self.group = self.of_groups(identifiers);
        }
        self
    }

    /// Returns the warning for a write that names a person and a group.
    pub fn of_groups(&self, identifiers: &[Identifier]) -> Option<IdentifierWarning> {
        let name = self.settings.types.unchanged_groups(identifiers).next()?;
        Some(IdentifierWarning {
            reason: "GROUP_UNCHANGED".to_owned(),
            identifier_type: name.to_owned(),
            nearest_type: String::new(),
            message: format!(
                "the request applies only to the person, and not to their `{name}`; to change a \
                 group, name it alone"
            ),
        })
    }

    /// Returns the most serious warnings of all subjects.
    pub fn warnings(&self) -> Vec<IdentifierWarning> {
        let all = self.group.iter().chain(self.found.iter().map(|(_, warning, _)| warning));
        all.take(limits::MAX_IDENTIFIER_WARNINGS).cloned().collect()
    }

    /// Returns the warnings for a lookup without counting them, because staff try several types.
    pub fn of_lookup(mut self, identifiers: &[Identifier]) -> Vec<IdentifierWarning> {
        let warnings = self.add(identifiers, Access::Read).warnings();
        self.found.clear();
        warnings
    }

    #[cold]
    fn count(&mut self, mistake: &Mistake) -> IdentifierWarning {
        let at = self.found.binary_search_by(|(known, ..)| known.cmp(mistake));
        let at = at.unwrap_or_else(|at| {
            let warning =
                self.settings.types.warning(mistake.kind, mistake.identifier_type.as_str());
            self.found.insert(at, (mistake.clone(), warning, 0));
            at
        });
        self.found[at].2 += 1;
        let warning = self.found[at].1.clone();
        self.found.truncate(limits::MAX_MISTAKES_PER_CALL);
        warning
    }
}

impl Drop for Review<'_> {
    fn drop(&mut self) {
        if self.found.is_empty() {
            return;
        }
        for (mistake, warning, calls) in &self.found {
            // Most unverified tokens are correct, and the written types already show synonyms.
            if mistake.kind == MistakeKind::TokenUnverified
                || warning.reason != mistake.kind.reason()
            {
                continue;
            }
            let source = MistakeSource {
                namespace: self.settings.namespace.clone(),
                service: self.service.clone(),
                kind: mistake.kind,
                label: self.settings.types.label(&mistake.identifier_type),
            };
            self.api.authority().usage().count_mistake(source, *calls);
        }
    }
}

/// Recognizes a token that is from another namespace, or from before a change of parent.
fn unverified(settings: &TokenSettings, identifier: &Identifier) -> Option<Mistake> {
    let Some(Form::Token(text)) = &identifier.form else {
        return None;
    };
    let identifier_type = IdentifierType::parse(&identifier.r#type).ok()?;
    let tokens = settings.own_parts(SubjectToken::parse(&identifier_type, text).ok()?).ok()?;
    (!settings.matches_parent(tokens.first()?))
        .then_some(Mistake { kind: MistakeKind::TokenUnverified, identifier_type })
}
