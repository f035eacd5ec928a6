//! Finds the mistakes in a subject's identifiers because of which an opt-out could be missed.

use smallvec::SmallVec;

use super::{
    FormRef, IdentifierRef, Placeholder, Tokenizer, names::possibly_hashed_type,
    placeholder::may_be_filler_address,
};
use crate::{
    identifier_types::{BUILT_IN, Mistake, MistakeKind, TypeRules},
    limits,
    names::IdentifierType,
    normalize::normalize,
};

/// The kind of call that an identifier is part of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Read,
    /// A write can introduce a new type.
    Write,
}

/// The types of California's deletion lists, which callers check before any list is imported.
const COMPOSITE: [&str; 2] = ["name_birth_zip", "name_vin"];

impl TypeRules {
    /// Returns whether a subject is a single email address that needs no review.
    #[inline]
    pub fn is_beyond_doubt<'i, I>(&self, identifiers: &'i [I]) -> bool
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let is_real_address = |one: IdentifierRef<'_>| {
            one.is_address()
                && matches!(one.form, Some(FormRef::Value(raw)) if !may_be_filler_address(raw))
        };
        !self.questions_email && matches!(identifiers, [one] if is_real_address(one.into()))
    }

    /// Returns whether one of a subject's types is built in, written or configured. Otherwise, a
    /// check must fail, because it cannot find any opt-out.
    pub fn knows_any<'i, I>(&self, identifiers: &'i [I]) -> bool
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let is_known = |name: &str| {
            BUILT_IN.contains(&name) || COMPOSITE.contains(&name) || !self.is_new(name)
        };
        identifiers.iter().map(Into::into).any(|one: IdentifierRef<'_>| {
            is_known(one.r#type)
                || possibly_hashed_type(one.r#type).is_some_and(is_known)
                || one.unwrapped().is_some_and(|(name, _)| is_known(name.as_str()))
                || one.r#type == IdentifierType::PLACEHOLDER.as_str()
                || one.is_exempt()
        })
    }
}

impl IdentifierRef<'_> {
    /// A hash that identifies nobody, with which tools test their settings.
    pub const NOBODY: Self = Self { r#type: "account", form: Some(FormRef::Sha256(&[0; 32])) };

    /// Returns whether the type is irrelevant. Events can contain tokens of the type `none`.
    fn is_exempt(&self) -> bool {
        self.form == Self::NOBODY.form
            || self.r#type == IdentifierType::NONE.as_str()
                && matches!(self.form, Some(FormRef::Token(_)))
    }
}

impl Tokenizer<'_> {
    /// Returns the distinct mistakes in a subject's identifiers, most serious first.
    #[inline]
    pub fn review<'i, I>(&self, identifiers: &'i [I], access: Access) -> Vec<Mistake>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        if self.types.is_beyond_doubt(identifiers) {
            return Vec::new();
        }
        let subject = identifiers.iter().take(limits::MAX_IDENTIFIERS).map(Into::into);
        let (subject, mut mistakes): (SmallVec<_, 4>, _) = (subject.collect(), Vec::new());
        for identifier in &subject {
            self.review_one(*identifier, access, &subject, &mut mistakes);
        }
        mistakes
    }

    /// Returns whether an identifier is the value of a phone number that cannot be parsed.
    pub fn is_unreadable_phone(&self, identifier: IdentifierRef<'_>) -> bool {
        identifier.r#type == "phone"
            && matches!(identifier.form, Some(FormRef::Value(_)))
            && self.parse_one(identifier, &mut |_, _| {}).is_err()
    }

    fn review_one(
        &self,
        identifier: IdentifierRef<'_>,
        access: Access,
        subject: &[IdentifierRef<'_>],
        mistakes: &mut Vec<Mistake>,
    ) {
        if identifier.is_exempt() {
            return;
        }
        let of_value = match identifier.placeholder() {
            Some(Placeholder::Zeros) if subject.iter().any(|one| one.placeholder().is_none()) => {
                None
            }
            Some(_) => Some(MistakeKind::ValuePlaceholder),
            None if self.visit_other_names(identifier, &mut |_, _| {}) => None,
            None => Some(MistakeKind::ValueMalformed),
        };
        let of_type = self.review_type(identifier, access, subject);
        // A synonym is only a guess, so it must not displace another warning.
        let of_value = of_value.or_else(|| {
            let synonym = self.types.open_synonym(identifier.r#type)?;
            let is_named = subject.iter().any(|one| self.types.is_joined(one.r#type, synonym));
            (of_type.is_none() && !is_named).then_some(MistakeKind::TypeUnknown)
        });
        for kind in of_type.into_iter().chain(of_value) {
            if let Ok(identifier_type) = IdentifierType::parse(identifier.r#type) {
                let mistake = Mistake { kind, identifier_type };
                if let Err(at) = mistakes.binary_search(&mistake) {
                    mistakes.insert(at, mistake);
                }
            }
        }
    }

    fn review_type(
        &self,
        identifier: IdentifierRef<'_>,
        access: Access,
        subject: &[IdentifierRef<'_>],
    ) -> Option<MistakeKind> {
        let (types, given, unwrapped) = (self.types, identifier.r#type, identifier.unwrapped());
        let name = unwrapped.as_ref().map_or(given, |(name, _)| name.as_str());
        let is_address = |form| {
            let parse =
                |raw| IdentifierType::parse("email").and_then(|email| normalize(&email, raw, None));
            matches!(form, FormRef::Value(raw) if raw.contains('@') && parse(raw).is_ok())
        };
        if given == IdentifierType::PLACEHOLDER.as_str() {
            Some(MistakeKind::ValuePlaceholder)
        } else if !types.accepts(name) && !types.accepts(given) {
            Some(MistakeKind::TypeUndeclared)
        } else if !types.is_new(name) || !types.is_new(given) {
            None
        } else if identifier.form.is_some_and(is_address) && types.is_written("email") {
            Some(MistakeKind::TypeNotEmail)
        } else {
            let is_custom = !BUILT_IN.contains(&name) && !COMPOSITE.contains(&name);
            // A request that has both types uses them for different things.
            let is_absent = |other| subject.iter().all(|one| one.r#type != other);
            let has_synonym = || types.written_synonym(name).is_some_and(is_absent);
            (is_custom && access == Access::Read || types.has_similar(name) || has_synonym())
                .then_some(MistakeKind::TypeUnknown)
        }
    }
}
