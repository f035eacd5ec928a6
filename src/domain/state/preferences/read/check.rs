//! Validates a check and resolves its names. [`super::decide`] then evaluates it.

use super::decide::{DecisionQuery, Verdict};
use crate::decision::{ChoiceKind, Denial, Origin};
use crate::state::State;
use crate::state::registry::NamespaceId;
use crate::{
    Feature,
    ids::Revision,
    names::{ListName, Namespace},
    purpose::Purpose,
    registry::PurposeId,
    rejection::Rejection,
    token::{SubjectToken, Token},
    validate::{check_tokens, reject_identifier},
};
use std::collections::BTreeSet;

/// The origin of the opt-outs that deny a purpose for one identifier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OptOutOrigin<'a> {
    /// The oldest of the revisions at which the stated preferences and each list denied it.
    pub since: Revision,
    /// Whether the purpose is denied even without any list.
    pub is_direct: bool,
    /// The lists that each deny the purpose, unless `is_direct` is set.
    pub lists: Vec<&'a ListName>,
}

/// A validated query that can be repeated for other subjects.
pub struct CheckPlan<'a> {
    pub(crate) state: &'a State,
    pub(crate) query: DecisionQuery<'a>,
    pub(crate) namespace: NamespaceId,
    pub(crate) id: PurposeId,
    pub(crate) purpose: &'a Purpose,
}

impl CheckPlan<'_> {
    /// Returns the result of [`State::decide`] for the same query with different tokens.
    pub fn decide(&self, tokens: &[SubjectToken]) -> Result<Verdict, Rejection> {
        check_tokens(tokens)?;
        self.state.check_parent_tokens(self.namespace, tokens)?;
        Ok(self.verdict(tokens))
    }

    /// Returns the origin of an identifier's opt-outs, or `None` if it has not opted out.
    pub fn origin(&self, tokens: &[SubjectToken]) -> Option<OptOutOrigin<'_>> {
        let state = self.state;
        if !state.supports(Feature::LatestWish) {
            return self.legacy_origin(tokens);
        }
        let web = state.web(self.namespace, tokens);
        let mut denials =
            web.check(state, &web.named, state.evaluation_time(self.query.at)).denials(self.id);
        denials.retain(|denial| denial.choice.kind != ChoiceKind::OptIn);
        // A relative's list is not this namespace's business.
        let list = |denial: &Denial<'_>| {
            let list = state.namespaces.list_info(denial.choice.key.namespace())?;
            (denial.choice.origin != Origin::Relative).then_some(&list.name)
        };
        let lists: Option<BTreeSet<_>> = denials.iter().map(list).collect();
        // The identifier was denied from its notice, which can be later than the opt-out.
        let since = |denial: &Denial<'_>| {
            web.cited(state, denial).unwrap_or(denial.choice.record).revision()
        };
        Some(OptOutOrigin {
            since: denials.iter().map(since).min()?,
            is_direct: lists.is_none(),
            lists: lists.into_iter().flatten().collect(),
        })
    }

    /// Returns the smallest token among the identifiers that are linked to `subject`.
    pub fn person(&self, subject: &SubjectToken) -> Token {
        if self.state.supports(Feature::LatestWish) {
            let own = self.state.own_tokens(self.namespace, subject);
            return own
                .iter()
                .map(|one| one.token)
                .min_by_key(|token| token.bytes)
                .unwrap_or(subject.token);
        }
        let linked = self.state.persons(self.namespace, std::slice::from_ref(subject));
        let tokens = linked.iter().flatten().map(|other| other.key.token());
        tokens.min_by_key(|token| token.bytes).unwrap_or(subject.token)
    }

    fn verdict(&self, tokens: &[SubjectToken]) -> Verdict {
        let query = DecisionQuery { tokens, ..self.query };
        let state = self.state;
        let evaluation = state.evaluation(&query, self.namespace, (self.id, self.purpose), true);
        let from_links = || evaluation.of(&state.gather(self.namespace, tokens));
        if state.supports(Feature::LatestWish)
            && !evaluation.has_overrides
            && let Some(stored) = evaluation.stored_verdict()
        {
            debug_assert_eq!(
                stored.reason,
                from_links().reason,
                "a notice is out of date: {query:?}"
            );
            return stored;
        }
        from_links()
    }
}

impl State {
    /// Loads the records that checks of `tokens` will read into the CPU's cache, so that the cache
    /// misses of a batch overlap.
    pub fn prefetch_checks(&self, tokens: &[SubjectToken]) {
        self.records.prefetch_records(tokens.iter().map(|subject| subject.token));
    }

    /// Decides whether the subject's data may be used for a purpose. If the tokens disagree, the
    /// least permissive result wins.
    ///
    /// # Errors
    /// Callers must treat every error as a denial: `IDENTIFIERS_REQUIRED`, `TOO_MANY_IDENTIFIERS`,
    /// `DUPLICATE_IDENTIFIER`, `CLUSTER_NOT_INITIALISED`, `NAMESPACE_UNKNOWN`, `SCHEMA_UNKNOWN`,
    /// `SCHEMA_TOO_OLD`, `REVISION_AHEAD`, `PURPOSE_UNKNOWN`, and `PURPOSE_INVALID` for `*`.
    pub fn decide(&self, query: &DecisionQuery<'_>) -> Result<Verdict, Rejection> {
        Ok(self.plan_check(query)?.verdict(query.tokens))
    }

    /// Validates a query and resolves its names. Fails like [`Self::decide`].
    pub fn plan_check<'a>(&'a self, query: &DecisionQuery<'a>) -> Result<CheckPlan<'a>, Rejection> {
        let namespace = self.validate_query(
            query.namespace,
            query.tokens,
            query.schema_version,
            query.min_revision,
        )?;
        if query.purpose.is_root() {
            return Err(Rejection::PurposeInvalid {
                why: "the wildcard `*` is not allowed in a check; specify the purpose that the \
                      data will be used for",
            });
        }
        self.check_parent_tokens(namespace, query.tokens)?;
        let (id, purpose) = self.purpose(query.purpose)?;
        self.floors.check(&self.registry, id, query.schema_version)?;
        Ok(CheckPlan { state: self, query: *query, namespace, id, purpose })
    }

    /// Validates the tokens against the namespace hierarchy. Opt-outs in a parent namespace also
    /// apply to its children. Each token for a child namespace must therefore include a parent
    /// token, which identifies the same person in the parent namespace. If the namespace has no
    /// parent, the tokens must not include a parent token.
    pub fn check_parent_tokens(
        &self,
        namespace: NamespaceId,
        tokens: &[SubjectToken],
    ) -> Result<(), Rejection> {
        let Some(parent) = self.namespaces.parent(namespace) else {
            let is_from_child = |token: &SubjectToken| token.parent_token.is_some();
            return reject_identifier(tokens, is_from_child, || Rejection::IdentifierInvalid {
                why: "the subject token was issued for a child namespace, but the request \
                    specifies a top-level namespace; specify the child namespace instead, or \
                    request a new token",
            });
        };
        let is_incomplete = |token: &SubjectToken| token.in_parent(parent.0).is_none();
        reject_identifier(tokens, is_incomplete, || Rejection::TokenIncomplete {
            parent: self.namespaces.name(parent).map_or_else(String::new, ToString::to_string),
        })
    }

    /// Runs the validation shared by all subject queries and returns the namespace ID.
    pub fn validate_query(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        schema_version: u32,
        min_revision: Revision,
    ) -> Result<NamespaceId, Rejection> {
        check_tokens(tokens)?;
        if self.cluster.is_none() {
            return Err(Rejection::ClusterNotInitialised);
        }
        let namespace = self.namespaces.id(namespace)?;
        self.registry.check_schema(schema_version)?;
        self.floors.check(&self.registry, PurposeId::ROOT, schema_version)?;
        self.check_reached(min_revision)?;
        Ok(namespace)
    }
}
