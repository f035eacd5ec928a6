//! Finds the mistakes in a subject's identifiers because of which an opt-out could be missed.

use super::{FormRef, IdentifierRef, Placeholder, Tokenizer};
use crate::{
    identifier_types::{BUILT_IN, Mistake, MistakeKind},
    limits,
    names::IdentifierType,
    normalize::is_plain_address,
};

/// The kind of call that an identifier is part of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Read,
    /// A write can introduce a new type.
    Write,
}

impl Tokenizer<'_> {
    /// Returns the distinct mistakes in a subject's identifiers, most serious first.
    #[inline]
    pub fn review<'i, I>(&self, identifiers: &'i [I], access: Access) -> Vec<Mistake>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let identifiers = &identifiers[..identifiers.len().min(limits::MAX_IDENTIFIERS)];
        let has_real = || {
            identifiers
                .iter()
                .any(|one| one.into().placeholder().is_none())
        };
        let mut mistakes = Vec::new();
        for identifier in identifiers {
            let identifier: IdentifierRef<'_> = identifier.into();
            let is_address =
                identifier.r#type == "email" && matches!(identifier.form, Some(FormRef::Value(_)));
            if !is_address || self.types.questions_email {
                self.review_one(identifier, access, &has_real, &mut mistakes);
            }
        }
        mistakes
    }

    fn review_one(
        &self,
        identifier: IdentifierRef<'_>,
        access: Access,
        has_real: &dyn Fn() -> bool,
        mistakes: &mut Vec<Mistake>,
    ) {
        // Tools test their settings with this hash, which identifies nobody.
        if identifier.form == Some(FormRef::Sha256(&[0; 32])) {
            return;
        }
        let of_value = match identifier.placeholder() {
            Some(Placeholder::Zeros) if has_real() => None,
            Some(_) => Some(MistakeKind::ValuePlaceholder),
            None if self.visit_other_names(identifier, &mut |_, _| {}) => None,
            None => Some(MistakeKind::ValueMalformed),
        };
        for kind in self
            .review_type(identifier, access)
            .into_iter()
            .chain(of_value)
        {
            if let Ok(identifier_type) = IdentifierType::parse(identifier.r#type) {
                let mistake = Mistake {
                    kind,
                    identifier_type,
                };
                if let Err(at) = mistakes.binary_search(&mistake) {
                    mistakes.insert(at, mistake);
                }
            }
        }
    }

    fn review_type(&self, identifier: IdentifierRef<'_>, access: Access) -> Option<MistakeKind> {
        let (types, given, unwrapped) = (self.types, identifier.r#type, identifier.unwrapped());
        let name = unwrapped.as_ref().map_or(given, |(name, _)| name.as_str());
        let is_address = |form| matches!(form, FormRef::Value(raw) if is_plain_address(raw.trim()));
        if given == IdentifierType::PLACEHOLDER.as_str() {
            Some(MistakeKind::ValuePlaceholder)
        } else if !types.accepts(name) && !types.accepts(given) {
            Some(MistakeKind::TypeUndeclared)
        } else if !types.is_new(name) || !types.is_new(given) {
            None
        } else if identifier.form.is_some_and(is_address) && types.is_written("email") {
            Some(MistakeKind::TypeNotEmail)
        } else {
            let is_custom_read = access == Access::Read && !BUILT_IN.contains(&name);
            (is_custom_read || types.has_similar(name)).then_some(MistakeKind::TypeUnknown)
        }
    }
}
