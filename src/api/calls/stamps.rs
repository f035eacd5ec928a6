//! `StampService`: issues and verifies stamps (signed decisions), and lists their public keys.

use refrain_auth::Permission;
use refrain_authority::{Signer, StampKeys};
use refrain_domain::{
    Decision, IdentifierType, Millis, Namespace, NodeId, PurposeName, ServiceName, StampKey, State,
    SubjectToken, TokenRole, TypeRules, Verdict, check_tokens,
};
use refrain_proto::v1::{self, ListStampKeysResponse, VerifyStampRequest, VerifyStampResponse};
use refrain_stamp::{Claims, KeySet, PublicKey, StampError, Stamped};

use super::check::{Check, CheckParams};
use crate::{
    Api, Call,
    convert::{self, responses},
    middleware::deadline::Deadline,
    status::{Failure, Input},
};

/// The type of a stamp's tokens, because stamps do not record identifier types.
const STAMPED: &str = "stamped";

impl Api {
    /// Returns the public keys that verify stamps. Requires no authentication.
    pub async fn stamp_keys(&self, deadline: &Deadline) -> Result<ListStampKeysResponse, Failure> {
        let found = self.authority().stamp_keys(deadline.step()).await?;
        Ok(ListStampKeysResponse {
            cluster_id: hex::encode(found.cluster_id),
            revision: found.revision,
            keys: found.keys.iter().filter_map(key_to_proto).collect(),
        })
    }

    /// Returns the stamp verification keys as a JSON Web Key Set (JWKS).
    pub async fn key_set(&self, deadline: &Deadline) -> Result<KeySet, Failure> {
        let found = self.authority().stamp_keys(deadline.step()).await?;
        Ok(key_set(&found))
    }

    /// Verifies a stamp and re-evaluates its decision. The keys and the state are read at the same
    /// revision.
    pub async fn verify_stamp(
        &self,
        call: Call,
        request: VerifyStampRequest,
    ) -> Result<VerifyStampResponse, Failure> {
        let service = ServiceName::parse(&request.service)?;
        let purpose = PurposeName::parse(&request.purpose)?;
        let namespace = convert::namespace(&request.namespace)?;
        call.caller.authorize_namespace(&[Permission::Check], &namespace)?;
        let identifiers = convert::RawIdentifiers(request.identifiers);
        let claimed = Claims::unverified(&request.stamp)?;
        let tokens = &tokens(&claimed, &self.local_types(&namespace))?;
        let params = &CheckParams {
            namespace,
            purpose,
            can_act_as_service: call.caller.can_act_as(&service),
            service,
            schema_version: request.schema_version,
            // Require at least the revision at which the stamp was issued. The cluster can be
            // behind that revision only after a restore from backup.
            min_revision: claimed.revision,
            want_stamp: false,
            region: convert::region(&request.region)?,
            gpc: false,
        };
        let check = Check::new(params, tokens);
        // The stamp's claims have not been verified yet. Do not return the result of the check, or
        // any error from it, until the signature has been verified.
        let read = self.read(&call, check.params.requirement(), |state, at| {
            let expected = match &*identifiers {
                [] => Vec::new(),
                named => self.tokens_at(state, &check.params.namespace, named)?,
            };
            let typed = with_types(state, tokens, &expected);
            let verdict = Check::new(params, typed.as_ref().unwrap_or(tokens)).decide(state, at);
            Ok((StampKeys::of(state, at)?, expected, verdict))
        });
        let (keys, expected, verdict) = read.await?;
        let claims = key_set(&keys).verify(&request.stamp, seconds(keys.at))?;
        if claims.namespace != check.params.namespace.as_str() {
            return Err(Input::StampNamespaceDiffers.into());
        }
        let names = self.authority().registry().aliases(&check.params.purpose);
        if !names.iter().any(|name| claims.purposes.contains(&name.to_string())) {
            return Err(Input::StampPurposeDiffers.into());
        }
        if !covers_identifiers(&claims.tokens, &expected) {
            return Err(Input::StampSubjectDiffers.into());
        }
        let current = self.check_result(check, verdict, None)?;
        Ok(VerifyStampResponse {
            decision: current.decision,
            reason: current.reason,
            event_id: current.event_id,
            revision: current.revision,
            evaluated_at: current.evaluated_at,
            decision_id: current.decision_id,
            override_id: current.override_id,
            stamped_decision: match claims.decision {
                Stamped::Allow => v1::Decision::Allow.into(),
                Stamped::Deny => v1::Decision::Deny.into(),
            },
            stamped_revision: claims.revision,
            tokens: claims.tokens,
        })
    }

    fn local_types(&self, namespace: &Namespace) -> TypeRules {
        self.authority().with_local_state(|state| state.read_settings(namespace).types)
    }

    /// Signs a decision and returns it as a stamp. Returns an empty string if an override caused
    /// the ALLOW, because such a decision must not be reused.
    pub fn stamp(
        &self,
        signer: &Signer,
        check: Check<'_>,
        verdict: &Verdict,
        decision_id: &str,
    ) -> String {
        if verdict.override_id.is_some() {
            return String::new();
        }
        let tokens: Vec<String> = check.tokens.iter().map(SubjectToken::format).collect();
        let issued_at = seconds(verdict.evaluated_at);
        let types = self.local_types(&check.params.namespace);
        let claims = Claims {
            cluster_id: hex::encode(signer.cluster_id),
            subject: tokens.first().cloned().unwrap_or_default(),
            tokens,
            namespace: check.params.namespace.to_string(),
            purposes: self
                .authority()
                .registry()
                .aliases(&check.params.purpose)
                .iter()
                .map(PurposeName::to_string)
                .collect(),
            decision: match verdict.decision {
                Decision::Allow => Stamped::Allow,
                Decision::Deny => Stamped::Deny,
            },
            revision: verdict.revision,
            service: check.params.service.to_string(),
            issued_at,
            expires_at: issued_at
                .saturating_add(self.parts().stamp_ttl.as_secs())
                .min(verdict.holds_until.map_or(u64::MAX, seconds)),
            decision_id: with_roles(decision_id, check.tokens, &types),
        };
        // Signing should never fail, because no decision exceeds the size limit of a stamp. If
        // signing does fail, return an empty stamp, which consumers treat as a denial.
        signer.key.sign(&claims).unwrap_or_default()
    }
}

fn key_set(found: &StampKeys) -> KeySet {
    let keys = found.keys.iter().filter_map(|key| PublicKey::from_bytes(&key.public_key));
    KeySet::new(&found.cluster_id, keys)
}

/// Converts a stamp key to its API message. Returns `None` if the public key is invalid.
fn key_to_proto(key: &StampKey) -> Option<v1::StampKey> {
    Some(v1::StampKey {
        kid: PublicKey::from_bytes(&key.public_key)?.kid().to_owned(),
        public_key: key.public_key.to_vec(),
        node_id: NodeId(key.node_id).to_string(),
        added_at: Some(responses::timestamp(key.added_at)),
        accepted_until: key.ends_at.map(responses::timestamp),
    })
}

/// Returns whether the stamp covers every identifier in `tokens`. An identifier can have several
/// tokens, and is covered if at least one of them is in `stamped`.
///
/// Tokens derived from the last digits of a phone number do not count. An entry in `stamped` may
/// end with a dot and the subject's token in the parent namespace. That suffix is ignored.
pub fn covers_identifiers(stamped: &[String], tokens: &[SubjectToken]) -> bool {
    let stamped: Vec<&str> = stamped.iter().filter_map(|text| text.split('.').next()).collect();
    let is_stamped = |subject: &SubjectToken| {
        subject.role != TokenRole::Ambiguous
            && stamped.contains(&subject.token.to_string().as_str())
    };
    SubjectToken::identifiers(tokens).all(|group| group.iter().any(is_stamped))
}

fn seconds(at: Millis) -> u64 {
    at.0 / 1_000
}

/// Returns the decision ID to embed in a stamp.
///
/// `decision_id` may have a suffix that consists of a dot and one authentication tag per
/// identifier. This function removes that suffix. If any token is a group's or is not `Primary`, it
/// then appends a dot and one letter per token to record the roles.
fn with_roles(decision_id: &str, tokens: &[SubjectToken], types: &TypeRules) -> String {
    let (decision_id, _) = decision_id.split_once('.').unwrap_or((decision_id, ""));
    let letters = tokens.iter().map(|subject| match subject.role {
        TokenRole::Primary if types.is_group(subject.identifier_type.as_str()) => 'g',
        TokenRole::Primary => 'n',
        TokenRole::Alternate => 'a',
        TokenRole::Ambiguous => 'e',
        TokenRole::Alias => 'o',
    });
    if letters.clone().all(|letter| letter == 'n') {
        return decision_id.to_owned();
    }
    format!("{decision_id}.{}", letters.collect::<String>())
}

/// Returns a stamp's tokens with the types that the request or their links give them, unless an
/// identifier's type remains unknown.
fn with_types(
    state: &State,
    stamped: &[SubjectToken],
    named: &[SubjectToken],
) -> Option<Vec<SubjectToken>> {
    let type_of = |one: &SubjectToken| match named.iter().find(|named| named.token == one.token) {
        Some(named) => Some(named.identifier_type.clone()),
        None if one.identifier_type.as_str() != STAMPED => Some(one.identifier_type.clone()),
        None => one.parts().find_map(|token| state.linked_type(token)),
    };
    let mut typed = Vec::with_capacity(stamped.len());
    for identifier in SubjectToken::identifiers(stamped) {
        let known = identifier.iter().find_map(type_of)?;
        typed.extend(identifier.iter().map(|one| SubjectToken {
            identifier_type: type_of(one).unwrap_or_else(|| known.clone()),
            ..one.clone()
        }));
    }
    Some(typed)
}

fn tokens(claims: &Claims, types: &TypeRules) -> Result<Vec<SubjectToken>, Failure> {
    // Without types, no address has the last word. All group types decide alike.
    let stamped = IdentifierType::parse(STAMPED)?;
    let group = types.groups().find(|name| types.is_group(name.as_str())).unwrap_or(&stamped);
    let (_, letters) = claims.decision_id.split_once('.').unwrap_or_default();
    let mut letters = letters.bytes();
    let mut tokens = Vec::with_capacity(claims.tokens.len());
    for text in &claims.tokens {
        let letter = letters.next();
        let kind = if letter == Some(b'g') { group } else { &stamped };
        let role = match letter {
            Some(b'a') => TokenRole::Alternate,
            Some(b'e') => TokenRole::Ambiguous,
            Some(b'o') => TokenRole::Alias,
            _ => TokenRole::Primary,
        };
        let token = SubjectToken::parse(kind, text)?.swap_remove(0);
        tokens.push(SubjectToken { role, ..token });
    }
    // This check fails only for a stamp that no node issued.
    check_tokens(&tokens)
        .map_err(|_| StampError::Malformed("the stamp contains invalid subject tokens"))?;
    Ok(tokens)
}

impl From<StampError> for Failure {
    fn from(error: StampError) -> Self {
        match error {
            StampError::Expired => Input::StampExpired,
            other => Input::StampInvalid(other),
        }
        .into()
    }
}
