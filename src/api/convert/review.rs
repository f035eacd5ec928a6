//! Turns the mistakes in a call's identifiers into warnings, and counts them for operators.

use refrain_domain::{
    Access, IdentifierRef, IdentifierType, Mistake, MistakeKind, MistakeSource, Rejection,
    ServiceName, State, SubjectToken, TokenSettings,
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
}

impl Api {
    pub fn review<'a>(
        &'a self,
        settings: &'a TokenSettings,
        service: &'a ServiceName,
    ) -> Review<'a> {
        Review { api: self, settings, service, found: Vec::new() }
    }

    /// Returns the recent mistakes of all callers.
    pub fn identifier_mistakes(&self, state: &State) -> Vec<IdentifierMistake> {
        let now = state.evaluation_time(self.parts().clock.now());
        state.mistakes(self.authority().usage().unreported_mistakes(), now)
    }
}

impl Review<'_> {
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
        self
    }

    /// Returns the most serious warnings of all subjects.
    pub fn warnings(&self) -> Vec<IdentifierWarning> {
        let shown = self.found.iter().take(limits::MAX_IDENTIFIER_WARNINGS);
        shown.map(|(_, warning, _)| warning.clone()).collect()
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
