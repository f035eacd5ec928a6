//! Decision ids: they prove later what was answered, without a log of every check.

use std::slice;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hmac::{Hmac, Mac as _};
use sha2::Sha256;

use super::derived::{DerivedKey, MAC};
use crate::{Decision, Millis, Namespace, PurposeName, Revision, Role, SubjectToken, limits};

/// The first byte of an id says its form.
const FORM: u8 = 1;

/// Bytes of the tag of each identifier, where there are several: 64 bits, which only a node can try.
const TAG: usize = 8;

/// Bytes of the answer in an id.
const SAID: usize = 1 + 8 + 8 + 8 + 1;

const PURPOSE_OF_KEY: &[u8] = b"refrain decision id 1";

/// Authenticates decision ids. It is derived from the cluster's token key, so that every node can verify any node's.
pub struct DecisionKey(DerivedKey);

/// What a decision is about: its id is valid for nothing else.
pub struct Scope<'a> {
    pub namespace: &'a Namespace,
    /// In any order.
    pub tokens: &'a [SubjectToken],
    pub purpose: &'a PurposeName,
    /// Empty if the service did not give its name.
    pub service: &'a str,
}

impl Scope<'_> {
    /// The same about each identifier by itself.
    fn each(&self) -> impl Iterator<Item = Scope<'_>> {
        let named = self.tokens.iter().filter(|it| it.role == Role::Named);
        named.map(|token| Scope {
            tokens: slice::from_ref(token),
            ..*self
        })
    }
}

/// What was answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer {
    /// The node that answered.
    pub node: u64,
    pub revision: Revision,
    pub evaluated_at: Millis,
    pub decision: Decision,
}

impl DecisionKey {
    pub fn derive(token_key: &[u8; 32]) -> Self {
        Self(DerivedKey::new(token_key, PURPOSE_OF_KEY))
    }

    /// The id of an answer: base64url, 56 characters. If it is about several identifiers, a dot and a tag of each follow, so that it is
    /// also valid for some of them.
    pub fn name(&self, scope: &Scope<'_>, answer: &Answer) -> String {
        let said = encode(answer);
        let mut id = [0; SAID + MAC];
        id[..SAID].copy_from_slice(&said);
        id[SAID..].copy_from_slice(&self.mac(&said, scope).finalize().into_bytes()[..MAC]);
        let mut id = URL_SAFE_NO_PAD.encode(id);
        if (2..=limits::IDENTIFIERS).contains(&scope.each().count()) {
            let tags = scope.each().map(|one| self.mac(&said, &one).finalize());
            let tags: Vec<u8> = tags
                .flat_map(|it| it.into_bytes().into_iter().take(TAG))
                .collect();
            id.push('.');
            URL_SAFE_NO_PAD.encode_string(tags, &mut id);
        }
        id
    }

    /// Reads an id: `None` unless this cluster gave exactly this answer about this scope, or about more identifiers of the same person.
    pub fn verify(&self, id: &str, scope: &Scope<'_>) -> Option<Answer> {
        // In a stamp it goes on with what the stamp's tokens are.
        let (id, tags) = id.split_once('.').unwrap_or((id, ""));
        let bytes = URL_SAFE_NO_PAD.decode(id).ok()?;
        let (said, mac) = bytes.split_at_checked(SAID)?;
        let said: &[u8; SAID] = said.try_into().ok()?;
        if mac.len() != MAC {
            return None;
        }
        if self.mac(said, scope).verify_truncated_left(mac).is_err() {
            self.are_among(tags, said, scope)?;
        }
        decode(said)
    }

    /// Whether each of the scope's identifiers has its tag.
    fn are_among(&self, tags: &str, said: &[u8; SAID], scope: &Scope<'_>) -> Option<()> {
        if tags.len() > limits::DECISION_ID_BYTES || scope.each().next().is_none() {
            return None;
        }
        let tags = URL_SAFE_NO_PAD.decode(tags).ok()?;
        let is_tagged = |one: Scope<'_>| {
            let mac = self.mac(said, &one);
            let mut tags = tags.chunks_exact(TAG);
            tags.any(|tag| mac.clone().verify_truncated_left(tag).is_ok())
        };
        scope.each().all(is_tagged).then_some(())
    }

    /// The MAC of the answer and the parts of the scope, each with its length before it.
    fn mac(&self, said: &[u8; SAID], scope: &Scope<'_>) -> Hmac<Sha256> {
        let named = scope.tokens.iter().filter(|it| it.role == Role::Named);
        let mut tokens: Vec<_> = named
            .map(|subject| (subject.token.generation, subject.token.bytes))
            .collect();
        tokens.sort_unstable();
        let mut mac = self.0.mac();
        mac.update(said);
        for text in [
            scope.namespace.as_str(),
            scope.purpose.as_str(),
            scope.service,
        ] {
            mac.update(&(text.len() as u64).to_be_bytes());
            mac.update(text.as_bytes());
        }
        for (generation, bytes) in tokens {
            mac.update(&generation.to_be_bytes());
            mac.update(&bytes);
        }
        mac
    }
}

fn encode(answer: &Answer) -> [u8; SAID] {
    let mut said = [0; SAID];
    said[0] = FORM;
    said[1..9].copy_from_slice(&answer.node.to_be_bytes());
    said[9..17].copy_from_slice(&answer.revision.to_be_bytes());
    said[17..25].copy_from_slice(&answer.evaluated_at.0.to_be_bytes());
    said[25] = match answer.decision {
        Decision::Deny => 1,
        Decision::Allow => 2,
    };
    said
}

fn decode(said: &[u8; SAID]) -> Option<Answer> {
    let number = |at: usize| {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&said[at..at + 8]);
        u64::from_be_bytes(bytes)
    };
    if said[0] != FORM {
        return None;
    }
    Some(Answer {
        node: number(1),
        revision: number(9),
        evaluated_at: Millis(number(17)),
        decision: match said[25] {
            1 => Decision::Deny,
            2 => Decision::Allow,
            _ => return None,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{IdentifierType, Token};

    fn token(byte: u8) -> SubjectToken {
        SubjectToken::new(
            IdentifierType::parse("email").expect("type"),
            Token {
                generation: 1,
                bytes: [byte; 16],
            },
        )
    }

    #[test]
    fn an_id_is_valid_only_for_its_own_scope() {
        let key = DecisionKey::derive(&[7; 32]);
        let namespace = Namespace::default_namespace();
        let purpose = PurposeName::parse("marketing.email").expect("purpose");
        let tokens = [token(1), token(2)];
        let scope = Scope {
            namespace: &namespace,
            tokens: &tokens,
            purpose: &purpose,
            service: "mailer",
        };
        let answer = Answer {
            node: 0xfeed,
            revision: 42,
            evaluated_at: Millis(1_700_000_000_000),
            decision: Decision::Allow,
        };
        let id = key.name(&scope, &answer);
        assert_eq!(id.len(), 56 + 1 + 22);
        assert_eq!(key.verify(&id, &scope), Some(answer));

        let turned = [token(2), token(1)];
        let same = Scope {
            tokens: &turned,
            ..scope
        };
        assert_eq!(
            key.verify(&id, &same),
            Some(answer),
            "the order of tokens says nothing"
        );

        // A service may report one of the identifiers that it checked, and no other.
        let strangers = [token(1), token(3)];
        let about = |tokens| Scope { tokens, ..scope };
        assert_eq!(key.verify(&id, &about(&tokens[..1])), Some(answer));
        assert_eq!(key.verify(&id, &about(&tokens[1..])), Some(answer));
        assert_eq!(key.verify(&id, &about(&strangers[1..])), None);
        assert_eq!(key.verify(&id, &about(&strangers)), None);
        assert_eq!(key.verify(&id, &about(&[])), None);
        let most: Vec<_> = (1..=16).map(token).collect();
        let longest = key.name(&about(&most), &answer);
        assert!(longest.len() <= limits::DECISION_ID_BYTES);
        assert_eq!(key.verify(&longest, &about(&most[7..9])), Some(answer));
        let alone = key.name(&about(&tokens[..1]), &answer);
        assert_eq!(alone.len(), 56);
        assert_eq!(key.verify(&alone, &about(&tokens)), None);

        let other = Scope {
            service: "mailer2",
            ..scope
        };
        assert_eq!(key.verify(&id, &other), None);
        assert_eq!(DecisionKey::derive(&[8; 32]).verify(&id, &scope), None);

        let refuses_forged = |id: &str, at: usize, tokens| {
            let mut forged = id.to_owned().into_bytes();
            forged[at] = if forged[at] == b'A' { b'Z' } else { b'A' };
            let forged = String::from_utf8(forged).expect("ascii");
            assert_eq!(key.verify(&forged, &about(tokens)), None, "{at}");
        };
        (0..56).for_each(|at| refuses_forged(&alone, at, &tokens[..1]));
        // The answer, and the first identifier's tag.
        (0..34).for_each(|at| refuses_forged(&id, at, &tokens));
        (57..67).for_each(|at| refuses_forged(&id, at, &tokens[..1]));
        for wrong in ["", "AAAA", "not base64!"] {
            assert_eq!(key.verify(wrong, &scope), None);
        }
    }
}
