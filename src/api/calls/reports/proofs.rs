//! Verification of the decision IDs and stamps referenced in processing reports.

use std::{collections::HashMap, sync::Arc};

use refrain_domain::{
    Decision, DecisionPoint, Millis, Proof, PurposeName, Registry, StampKey, SubjectToken,
    TokenRole,
    decision_id::{DecisionKey, DecisionResult, DecisionScope},
};
use refrain_stamp::{Claims, KeySet, PublicKey, StampError, Stamped};

use crate::{calls::stamps::covers_identifiers, limits};

/// Verifier for decision IDs and stamps.
pub struct ProofVerifier<'a> {
    decisions: &'a DecisionKey,
    stamps: KeySet,
    /// For each retired key, the latest time at which it could have signed a stamp, in Unix
    /// seconds. Indexed by key ID.
    retired: HashMap<String, u64>,
    /// Used to resolve renamed purposes. The report and the original check may use different names
    /// for the same purpose.
    registry: Arc<Registry>,
}

impl<'a> ProofVerifier<'a> {
    /// Creates a verifier. `keys` may include retired stamp keys, which are valid only for stamps
    /// issued before their retirement.
    pub fn new(
        decisions: &'a DecisionKey,
        cluster_id: &[u8; 16],
        keys: &[StampKey],
        registry: Arc<Registry>,
    ) -> Self {
        let mut retired = HashMap::new();
        let stamps = keys.iter().filter_map(|key| {
            let public = PublicKey::from_bytes(&key.public_key)?;
            if let Some(until) = key.ends_at {
                // The key is retired, and `until` is the latest time at which a stamp signed with
                // it can expire. Subtract the maximum stamp lifetime to get the time at which the
                // node stopped signing with the key.
                let last = (until.0 / 1_000).saturating_sub(limits::MAX_STAMP_SECONDS);
                retired.insert(public.kid().to_owned(), last);
            }
            Some(public)
        });
        Self { decisions, stamps: KeySet::new(cluster_id, stamps), retired, registry }
    }

    /// Verifies a report's stamp against `scope`. If the report has no stamp, verifies its decision
    /// ID instead.
    pub fn verify(
        &self,
        decision_id: &str,
        stamp: &str,
        scope: &DecisionScope<'_>,
        at: Millis,
    ) -> Proof {
        let names = self.registry.aliases(scope.purpose);
        if !stamp.is_empty() {
            return match self.verify_stamp(stamp, at) {
                Ok(claims) if allows_scope(&claims, scope, &names) => {
                    Proof::Stamped(DecisionPoint {
                        revision: claims.revision,
                        at: Millis(claims.issued_at.saturating_mul(1_000).saturating_add(999)),
                    })
                }
                Err(StampError::UnknownKey) => Proof::UnknownKey,
                _ => Proof::Invalid,
            };
        }
        if decision_id.is_empty() {
            return Proof::None;
        }
        let decided = names.iter().find_map(|purpose| {
            let scope = DecisionScope { purpose, ..*scope };
            let decided = self.decisions.verify(decision_id, &scope);
            decided.or_else(|| self.verify_other_spellings(decision_id, &scope))
        });
        match decided {
            Some(decided) if decided.decision == Decision::Allow => Proof::Decided(DecisionPoint {
                revision: decided.revision,
                at: decided.evaluated_at,
            }),
            _ => Proof::Invalid,
        }
    }

    /// Verifies a decision ID whose check had another spelling or type name of an identifier.
    fn verify_other_spellings(
        &self,
        id: &str,
        scope: &DecisionScope<'_>,
    ) -> Option<DecisionResult> {
        let verify = |subject: &SubjectToken| {
            let tokens = &[SubjectToken { role: TokenRole::Primary, ..subject.clone() }];
            self.decisions.verify(id, &DecisionScope { tokens, ..*scope })
        };
        let each = SubjectToken::identifiers(scope.tokens).map(|group| {
            group.iter().filter(|subject| subject.role != TokenRole::Ambiguous).find_map(verify)
        });
        each.collect::<Option<Vec<_>>>()?.pop()
    }

    /// Verifies a stamp and returns its claims. Rejects a stamp that was issued after its key was
    /// retired.
    fn verify_stamp(&self, stamp: &str, at: Millis) -> Result<Claims, StampError> {
        let claims = self.stamps.verify(stamp, at.0 / 1_000)?;
        let signing_key = self.stamps.named_by(stamp);
        match signing_key.and_then(|key| self.retired.get(key.kid())) {
            Some(last) if claims.issued_at > *last => Err(StampError::BadSignature),
            _ => Ok(claims),
        }
    }
}

/// Returns whether the claims allow processing within `scope`. The service name is deliberately
/// ignored, because a stamp is attached to a message and may be used by any downstream service.
fn allows_scope(claims: &Claims, scope: &DecisionScope<'_>, names: &[PurposeName]) -> bool {
    claims.decision == Stamped::Allow
        && claims.namespace == scope.namespace.as_str()
        && names.iter().any(|name| claims.purposes.contains(&name.to_string()))
        && covers_identifiers(&claims.tokens, scope.tokens)
}

#[cfg(test)]
mod tests {
    use refrain_domain::{IdentifierType, Namespace, Token};
    use refrain_stamp::SigningKey;

    use super::*;

    const NOW: u64 = 1_700_000_000;

    fn stamp_key(key: &SigningKey, accepted_until: Option<u64>) -> StampKey {
        StampKey {
            node_id: 1,
            public_key: *key.public().as_bytes(),
            added_at: Millis(0),
            ends_at: accepted_until.map(|seconds| Millis(seconds * 1_000)),
        }
    }

    #[test]
    fn retired_key_verifies_only_earlier_stamps() {
        let decisions = DecisionKey::derive(&[7; 32]);
        let key = SigningKey::new(&[1; 32]);
        let namespace = Namespace::default_namespace();
        let purpose = PurposeName::parse("sale").unwrap();
        let tokens = [SubjectToken::new(
            IdentifierType::parse("email").unwrap(),
            Token { generation: 1, bytes: [5; 16] },
        )];
        let scope = DecisionScope {
            namespace: &namespace,
            tokens: &tokens,
            purpose: &purpose,
            service: "shop",
        };
        let token = tokens[0].token.to_string();
        let claims = |issued_at| Claims {
            cluster_id: hex::encode([9; 16]),
            subject: token.clone(),
            tokens: vec![token.clone()],
            namespace: namespace.to_string(),
            purposes: vec![purpose.to_string()],
            decision: Stamped::Allow,
            revision: 5,
            service: "shop".to_owned(),
            issued_at,
            expires_at: issued_at + limits::MAX_STAMP_SECONDS,
            decision_id: String::new(),
        };
        let proof = |keys: &[StampKey], issued_at| {
            let proofs = ProofVerifier::new(&decisions, &[9; 16], keys, Arc::default());
            let stamp = key.sign(&claims(issued_at)).unwrap();
            proofs.verify("", &stamp, &scope, Millis(issued_at * 1_000 + 5_000))
        };
        let stamped = |issued_at: u64| {
            Proof::Stamped(DecisionPoint { revision: 5, at: Millis(issued_at * 1_000 + 999) })
        };
        assert_eq!(proof(&[stamp_key(&key, None)], NOW), stamped(NOW));
        // The key is retired and all of its stamps have expired.
        let retired = [stamp_key(&key, Some(NOW + limits::MAX_STAMP_SECONDS))];
        assert_eq!(proof(&retired, NOW - 60), stamped(NOW - 60));
        assert_eq!(proof(&retired, NOW), stamped(NOW));
        assert_eq!(proof(&retired, NOW + 1), Proof::Invalid);
        let other = [stamp_key(&SigningKey::new(&[2; 32]), None)];
        assert_eq!(proof(&other, NOW), Proof::UnknownKey);
    }
}
