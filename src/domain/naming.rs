//! From identifiers as callers give them to the tokens under which a person's records may stand.

use refrain_proto::v1::{Identifier, identifier::Form};

use super::names::{IdentifierType, Namespace};
use super::normalise::spellings;
use super::refusal::Refusal;
use super::region::Region;
use super::token::{Role, SubjectToken, Token, TokenKey, value_sha256};
use super::validate::check_tokens;
use crate::limits;

/// What a namespace's tokens depend on.
pub struct Naming<'a> {
    pub key: &'a TokenKey,
    pub namespace: &'a Namespace,
    /// With its place among the namespaces.
    pub parent: Option<&'a (u16, Namespace)>,
    /// Where telephone numbers without a country code are from.
    pub country: Option<Region>,
}

impl Naming<'_> {
    /// The tokens of 1 to 16 identifiers, no two alike; behind each, the others under which its records may stand.
    pub fn tokens(&self, identifiers: &[Identifier]) -> Result<Vec<SubjectToken>, Refusal> {
        if identifiers.len() > limits::IDENTIFIERS {
            return Err(Refusal::TooManyIdentifiers);
        }
        let mut tokens = Vec::with_capacity(identifiers.len());
        for identifier in identifiers {
            self.add(identifier, &mut tokens)?;
        }
        if tokens.len() > 1 {
            tokens = each_once(tokens);
        }
        check_tokens(&tokens)?;
        Ok(tokens)
    }

    fn add(&self, identifier: &Identifier, tokens: &mut Vec<SubjectToken>) -> Result<(), Refusal> {
        let identifier_type = IdentifierType::parse(&identifier.r#type)?;
        let token = |role, hash: [u8; 32]| {
            let of = |namespace| self.key.token(namespace, &identifier_type, &hash);
            SubjectToken {
                above: self.parent.map(|(place, parent)| {
                    let mut above = [0; 18];
                    above[..2].copy_from_slice(&place.to_be_bytes());
                    above[2..].copy_from_slice(&of(parent).bytes);
                    above
                }),
                role,
                ..SubjectToken::new(identifier_type.clone(), of(self.namespace))
            }
        };
        let invalid = |why| Refusal::IdentifierInvalid { why };
        match &identifier.form {
            Some(Form::Value(raw)) => {
                let spellings = spellings(&identifier_type, raw, self.country)?;
                tokens.push(token(Role::Named, value_sha256(&spellings.value)));
                tokens.extend(
                    spellings
                        .others
                        .iter()
                        .map(|it| token(Role::Also, value_sha256(it))),
                );
                tokens.extend(
                    spellings
                        .end
                        .as_ref()
                        .map(|it| token(Role::End, value_sha256(it))),
                );
            }
            Some(Form::Sha256(hash)) => {
                let hash = hash[..]
                    .try_into()
                    .map_err(|_| invalid("a SHA-256 has 32 bytes"))?;
                tokens.push(token(Role::Named, hash));
            }
            Some(Form::Token(text)) => {
                let given = SubjectToken::parse(&identifier_type, text)?;
                known(given[0].token)?;
                tokens.extend(given);
            }
            None => return Err(invalid("it has none of `value`, `sha256` and `token`")),
        }
        Ok(())
    }
}

/// Refuses a token of an unknown key: it is nobody's, and finding nothing would pass for an answer.
pub fn known(token: Token) -> Result<Token, Refusal> {
    if token.is_of_known_key() {
        Ok(token)
    } else {
        Err(Refusal::IdentifierInvalid {
            why: "its token is of a key that this cluster never had",
        })
    }
}

/// Without what is hashed of an identifier besides itself and stands there already: one person may be named by a number and by its hash. Two numbers
/// keep an end that they share: a consent under one of them says nothing about the other.
pub fn each_once(mut tokens: Vec<SubjectToken>) -> Vec<SubjectToken> {
    let named = |it: &&SubjectToken| it.role == Role::Named;
    let mut there: Vec<Token> = tokens.iter().filter(named).map(|it| it.token).collect();
    if there.len() < tokens.len() {
        tokens.retain(|it| {
            let new = !there.contains(&it.token);
            if new && it.role != Role::End {
                there.push(it.token);
            }
            new || named(&it)
        });
    }
    tokens
}
