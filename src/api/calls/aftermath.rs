//! Tells the caller of a write what it did not achieve: opt-outs that remain or are outranked,
//! missing consents, and marked identifiers.

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_domain::{
    DecisionQuery, IdentifierType, Mark, Millis, MistakeKind, Namespace, PurposeName, Reason,
    Rejection, Revision, ServiceName, State, SubjectToken, TypeRules,
};
use refrain_proto::v1::{IdentifierWarning, RemainingOptOut};

use crate::{Api, Call, limits};

impl Api {
    /// Returns the opt-outs of `purposes` and their descendants that remain after the write at
    /// `revision`, as far as the caller may check them.
    pub(super) async fn remaining_opt_outs(
        &self,
        call: &Call,
        (namespace, tokens): (&Namespace, &[SubjectToken]),
        purposes: &[PurposeName],
        revision: Revision,
    ) -> Vec<RemainingOptOut> {
        self.read_after_write(call, namespace, purposes, revision, |state, is_wanted, at| {
            state.remaining_opt_outs(namespace, tokens, is_wanted, at)
        })
        .await
    }

    /// Returns the purposes whose consent the person has and needs, but a linked address lacks.
    pub(super) async fn missing_consents(
        &self,
        call: &Call,
        (namespace, tokens): (&Namespace, &[SubjectToken]),
        revision: Revision,
    ) -> Vec<String> {
        let all = [PurposeName::root()];
        self.read_after_write(call, namespace, &all, revision, |state, is_wanted, at| {
            let missing = state.missing_consents(namespace, tokens, is_wanted, at)?;
            Ok(missing.iter().map(ToString::to_string).collect())
        })
        .await
    }

    /// Returns the purposes and descendants of an opt-out that a newer consent still allows. Omits
    /// those that the same request opted in to.
    pub(super) async fn outranked_purposes(
        &self,
        call: &Call,
        (namespace, tokens): (&Namespace, &[SubjectToken]),
        (opt_out, opt_in): (&[PurposeName], &[PurposeName]),
        revision: Revision,
    ) -> Vec<String> {
        self.read_after_write(call, namespace, opt_out, revision, |state, is_wanted, at| {
            let registry = state.registry();
            let is_outranked = |purpose: &&PurposeName| {
                let query = DecisionQuery {
                    namespace,
                    tokens,
                    purpose,
                    service: &ServiceName::none(),
                    schema_version: registry.schema_version(),
                    min_revision: 0,
                    at,
                    region: None,
                };
                is_wanted(purpose)
                    && !opt_in.iter().any(|chosen| registry.is_within(purpose, chosen))
                    && state.decide(&query).is_ok_and(|verdict| verdict.reason == Reason::OptedIn)
            };
            let names = registry.purposes().map(|purpose| &purpose.name).filter(is_outranked);
            Ok(names.take(limits::MAX_PURPOSES_PER_REQUEST).map(ToString::to_string).collect())
        })
        .await
    }

    /// Runs `read` on a state that includes the write at `revision`. Its filter accepts `purposes`
    /// and their descendants, as far as the caller may check them.
    async fn read_after_write<T>(
        &self,
        call: &Call,
        namespace: &Namespace,
        purposes: &[PurposeName],
        revision: Revision,
        read: impl Fn(&State, &dyn Fn(&PurposeName) -> bool, Millis) -> Result<Vec<T>, Rejection>,
    ) -> Vec<T> {
        let caller = &call.caller;
        if caller.authorize_namespace(&[Permission::Check], namespace).is_err() {
            return Vec::new();
        }
        let query = |state: &State, at: Millis| {
            let registry = state.registry();
            let is_wanted = |name: &PurposeName| {
                let needed =
                    Requirement::within(Permission::Check, namespace, AccessScope::One(name));
                purposes.iter().any(|changed| registry.is_within(name, changed))
                    && caller.authorize(&needed.into(), Some(registry)).is_ok()
            };
            read(state, &is_wanted, at)
        };
        let now = self.parts().clock.now();
        let local = self
            .authority()
            .with_local_state(|state| (state.revision() >= revision).then(|| query(state, now)));
        let found = if let Some(found) = local {
            found.map_err(Into::into)
        } else {
            let requirement = Requirement::within(Permission::Check, namespace, AccessScope::Any);
            self.read(call, requirement, query).await
        };
        // The write is committed, so a failed read must not fail the call.
        found.unwrap_or_else(|failure| {
            tracing::debug!(?failure, "cannot read the decisions after a write");
            Vec::new()
        })
    }

    /// Adds a warning for each marked identifier of a write.
    pub(super) fn warn_of_marks(
        &self,
        namespace: &Namespace,
        tokens: &[SubjectToken],
        warnings: &mut Vec<IdentifierWarning>,
    ) {
        let marks = self.authority().with_local_state(|state| state.marks(namespace, tokens));
        for (identifier, mark) in SubjectToken::identifiers(tokens).zip(&marks) {
            let name = identifier[0].identifier_type.as_str();
            let warning = match mark {
                // The review of the request has warned of a built-in placeholder.
                _ if identifier[0].identifier_type == IdentifierType::PLACEHOLDER => continue,
                Mark::Placeholder => {
                    TypeRules::default().warning(MistakeKind::ValuePlaceholder, name)
                }
                Mark::Shared if marks.len() > 1 => IdentifierWarning {
                    reason: "VALUE_SHARED".to_owned(),
                    identifier_type: name.to_owned(),
                    nearest_type: String::new(),
                    message: format!(
                        "an identifier of the type `{name}` is marked as shared, so it passes no \
                         opt-out to its users"
                    ),
                },
                Mark::Shared | Mark::Personal => continue,
            };
            if warnings.len() < limits::MAX_IDENTIFIER_WARNINGS && !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }
}
