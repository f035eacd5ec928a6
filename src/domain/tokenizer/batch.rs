//! Converts the identifiers of many subjects together, so that they are hashed in parallel.

use std::ops::Range;

use refrain_sha256::{Digest, Hashes, Sha256, Tags};

use super::{IdentifierRef, Source, Tokenizer, distinct, parent_part};
use crate::{
    names::Namespace,
    rejection::Rejection,
    token::{SubjectToken, Token, TokenRole, first_half},
};

/// The position of a token that is not computed yet, and the hash of its value.
type Pending = (usize, Digest);

impl Tokenizer<'_> {
    /// Returns the result of [`Self::tokens`] for each subject, as a range that was appended to
    /// `tokens`. The ranges need not be adjacent.
    pub fn tokens_of_each<'i, I: 'i>(
        &self,
        subjects: impl ExactSizeIterator<Item = &'i [I]> + Clone,
        tokens: &mut Vec<SubjectToken>,
    ) -> Vec<Result<Range<usize>, Rejection>>
    where
        &'i I: Into<IdentifierRef<'i>>,
    {
        let count = subjects.len();
        let (mut values, mut positions) = (Hashes::with_capacity(count), Vec::with_capacity(count));
        let (mut pending, empty): (Vec<Pending>, _) = (Vec::new(), Sha256::default());
        let ranges = subjects.clone().map(|identifiers| {
            let first = tokens.len();
            self.parse(identifiers, |identifier_type, source| {
                let mut hash_later = |role, text: &str| {
                    values.push(&empty, text.as_bytes());
                    positions.push(tokens.len());
                    role
                };
                let role = match source {
                    Source::Text(role, text) | Source::IfStored(role, text) => {
                        hash_later(role, text)
                    }
                    Source::Usual(text) => hash_later(TokenRole::Alternate, text),
                    Source::Hash(role, hash) => {
                        pending.push((tokens.len(), *hash));
                        role
                    }
                    Source::Token(subject) => return tokens.push(subject),
                };
                let placeholder = Token::from_bytes([0; 18]);
                tokens.push(SubjectToken {
                    role,
                    ..SubjectToken::new(identifier_type.clone(), placeholder)
                });
            })?;
            Ok(first..tokens.len())
        });
        let mut ranges: Vec<_> = ranges.collect();
        pending.extend(positions.into_iter().zip(values.finish()));
        self.complete(&pending, tokens);
        for (result, identifiers) in ranges.iter_mut().zip(subjects) {
            if let Ok(range) = result
                && range.len() != 1
            {
                let (start, mut own) = (range.start, tokens[range.clone()].to_vec());
                self.isolate_placeholders(&mut own, identifiers.iter().map(Into::into));
                *result = distinct(own).map(|own| {
                    tokens[start..start + own.len()].clone_from_slice(&own);
                    start..start + own.len()
                });
            }
        }
        ranges
    }

    /// Replaces the placeholders in `tokens`.
    fn complete(&self, pending: &[Pending], tokens: &mut [SubjectToken]) {
        let token = |tag: Digest| Token::current(first_half(&tag));
        for ((at, _), tag) in pending.iter().zip(self.tags(self.namespace, pending, tokens)) {
            tokens[*at].token = token(tag);
        }
        if let Some((index, parent)) = self.parent {
            for ((at, _), tag) in pending.iter().zip(self.tags(parent, pending, tokens)) {
                tokens[*at].parent_token = Some(parent_part(*index, token(tag)));
            }
        }
    }

    fn tags(
        &self,
        namespace: &Namespace,
        pending: &[Pending],
        tokens: &[SubjectToken],
    ) -> Vec<Digest> {
        let type_of = |(at, _): &Pending| &tokens[*at].identifier_type;
        let mut tags = Tags::with_capacity(pending.len());
        for same_type in pending.chunk_by(|one, next| type_of(one) == type_of(next)) {
            let prefix = self.key.token_prefix(namespace, type_of(&same_type[0]));
            for (_, hash) in same_type {
                tags.push(&prefix, hash);
            }
        }
        tags.finish()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*};
    use refrain_proto::v1::{Identifier, identifier::Form};

    use super::*;
    use crate::{Region, TokenKey, value_sha256};

    /// Few distinct values, so that a subject often has duplicates.
    fn identifiers() -> impl Strategy<Value = Identifier> {
        let hash = |text: String| Form::Sha256(value_sha256(&text).to_vec());
        let forms = prop_oneof![
            ("email", " ?[aAé]{1,2}(x{90})?@b\\.de\\.?".prop_map(Form::Value)),
            ("phone", "(\\+1)?202555010[01]".prop_map(Form::Value)),
            ("phone", "(\\+?1)?202555010[01]".prop_map(hash)),
            ("device|sha256_email", "null|0{32}|[aA]{32}|a{64}".prop_map(Form::Value)),
            ("email|account|t{32}|X", ".{0,3}".prop_map(Form::Value)),
            ("email", "[12]:0{31}[01](\\.A1{32})?".prop_map(Form::Token)),
        ];
        forms.prop_map(|(r#type, form)| Identifier { r#type, form: Some(form) })
    }

    proptest! {
        #[test]
        fn batch_has_the_same_tokens_and_errors_as_single_subjects(
            subjects in vec(vec(identifiers(), 0..4), 0..24),
            namespace in "[a-z]{1,64}",
            parent in option::of(any::<u16>()),
            has_country: bool,
        ) {
            let parent = parent.map(|index| (index, Namespace::default_namespace()));
            let tokenizer = Tokenizer {
                key: &TokenKey::new([7; 32]),
                namespace: &Namespace::parse(&namespace).unwrap(),
                parent: parent.as_ref(),
                country: Region::from_stored("US").filter(|_| has_country),
                types: &crate::TypeRules::default(),
            };
            let expected: Vec<_> = subjects.iter().map(|one| tokenizer.tokens(one)).collect();
            let (mut tokens, mut ranges) = (Vec::new(), Vec::new());
            for group in subjects.chunks(16) {
                let group = group.iter().map(Vec::as_slice);
                ranges.extend(tokenizer.tokens_of_each(group, &mut tokens));
            }
            let found = ranges.into_iter().map(|range| Ok(tokens[range?].to_vec()));
            prop_assert_eq!(found.collect::<Vec<_>>(), expected);
        }
    }
}
