//! The decisions of linked identifiers, which an opt-in does not reach unless it names them.

use std::collections::BTreeSet;

use refrain_api::{Api, Call, convert, status::Failure};
use refrain_auth::{Permission, Requirement};
use refrain_base::limits::{MAX_IDENTIFIERS, MAX_LINKED_TOKENS};
use refrain_domain::{
    Decision, DecisionQuery, Namespace, PurposeName, Reason, Rejection, ServiceName, State,
    SubjectToken, TokenRole,
};
use refrain_proto::v1::Identifier;

/// Linked identifiers, each with the purposes that it denies. Only auditors may see the tokens.
pub type Denials = Vec<(SubjectToken, Vec<String>)>;

/// Returns whether a namespace has children, whose own opt-outs its opt-ins do not revoke.
pub fn opt_in_skips_children(api: &Api, namespace: &Namespace) -> bool {
    !api.authority().token_settings(namespace).children.is_empty()
}

pub async fn denials(
    api: &Api,
    call: &Call,
    namespace: &str,
    subject: &[Identifier],
) -> Result<Denials, Failure> {
    read(api, call, namespace, subject, denials_in).await
}

/// Returns the purposes that a check allows if it has all of the subject's identifiers, with or
/// without a linked one. An address can have the last word there, although each is denied alone.
pub async fn allowed_together(
    api: &Api,
    call: &Call,
    namespace: &str,
    subject: &[Identifier],
) -> Result<BTreeSet<PurposeName>, Failure> {
    let find = |state: &State, query: &DecisionQuery<'_>| {
        let settings = state.read_settings(query.namespace);
        let mut linked = others(state, query.namespace, query.tokens)?;
        linked.retain(|one| settings.matches_parent(one));
        let mut allowed = BTreeSet::new();
        for other in linked.chunks(1).chain([&[][..]]) {
            let all = state.preferences_of(&[query.tokens, other].concat(), query)?.decisions;
            let all = all.into_iter().filter(|(_, one)| one.decision == Decision::Allow);
            allowed.extend(all.map(|(name, _)| name));
        }
        Ok(allowed)
    };
    read(api, call, namespace, subject, find).await
}

async fn read<T: Send>(
    api: &Api,
    call: &Call,
    namespace: &str,
    subject: &[Identifier],
    find: fn(&State, &DecisionQuery<'_>) -> Result<T, Rejection>,
) -> Result<T, Failure> {
    let (namespace, deadline) = (&convert::namespace(namespace)?, call.deadline().step());
    let need = Requirement::over(Permission::Check, Some(namespace));
    let read = api.read_all_purposes(call, deadline, need, MAX_LINKED_TOKENS, |state, at| {
        let query = DecisionQuery {
            namespace,
            tokens: &api.tokens_at(state, namespace, subject)?,
            purpose: &PurposeName::root(),
            service: &ServiceName::none(),
            schema_version: state.registry().schema_version(),
            min_revision: 0,
            at,
            region: None,
        };
        find(state, &query)
    });
    read.await
}

/// Returns the primary tokens that are linked to `own`.
fn others(
    state: &State,
    namespace: &Namespace,
    own: &[SubjectToken],
) -> Result<Vec<SubjectToken>, Rejection> {
    let mut all = state.identifiers(namespace, own)?.concat();
    all.retain(|one| one.role == TokenRole::Primary);
    all.retain(|one| own.iter().all(|own| !own.is_same_as(one)));
    all.truncate(MAX_IDENTIFIERS);
    Ok(all)
}

/// Returns the tokens with which each linked identifier is checked.
pub fn identifiers(
    state: &State,
    query: &DecisionQuery<'_>,
) -> Result<Vec<Vec<SubjectToken>>, Rejection> {
    let (parent, mut candidates) = (state.read_settings(query.namespace).parent, Vec::new());
    if let Some((index, parent)) = &parent {
        let own = query.tokens.iter().filter_map(|one| one.in_parent(*index));
        for one in others(state, parent, &own.collect::<Vec<_>>())? {
            let parent_token = [&index.to_be_bytes()[..], &one.token.bytes].concat();
            candidates.push((one.identifier_type, parent_token.try_into().ok()));
        }
    }
    let extend = |linked: SubjectToken| {
        // If the child has not shared the identifier, try each of the parent's tokens of its type.
        let mut tokens = vec![linked.clone()];
        for (kind, parent_token) in candidates.iter().filter(|_| linked.parent_token.is_none()) {
            let mut extended = linked.clone();
            extended.parent_token = *parent_token;
            tokens.extend((*kind == linked.identifier_type).then_some(extended));
        }
        tokens
    };
    Ok(others(state, query.namespace, query.tokens)?.into_iter().map(extend).collect())
}

pub fn denials_in(state: &State, query: &DecisionQuery<'_>) -> Result<Denials, Rejection> {
    let all_linked = identifiers(state, query)?;
    let has_address = |purpose: &PurposeName| {
        let mut all = query.tokens.iter().chain(all_linked.iter().flatten());
        all.any(|one| state.registry().is_decided_by(purpose, &one.identifier_type))
    };
    let evaluate = |tokens: Vec<SubjectToken>| {
        let denied = |tokens: &[SubjectToken]| {
            let mut all = state.preferences_of(tokens, query)?.decisions;
            all.retain(|(_, one)| one.decision != Decision::Allow && one.refused_part.is_none());
            Ok::<_, Rejection>(all)
        };
        let with_subject = denied(&[query.tokens, &tokens].concat())?;
        // A number that several people use has no owner, and its opt-outs may be anybody's.
        let owner = others(state, query.namespace, &tokens)?;
        let is_own = owner.iter().any(|one| query.tokens.iter().any(|own| own.is_same_as(one)));
        let mut alone = denied(&tokens)?;
        // An address may have the last word. Without one, a service can check any identifier alone.
        alone.retain(|(name, verdict)| {
            with_subject.iter().any(|(other, _)| other == name)
                || is_own && verdict.reason == Reason::OptedOut && !has_address(name)
        });
        Ok((tokens[0].clone(), alone.iter().map(|(name, _)| name.to_string()).collect()))
    };
    all_linked.iter().cloned().map(evaluate).collect()
}
