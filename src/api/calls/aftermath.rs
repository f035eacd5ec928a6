//! Tells the caller of a write what it did not achieve: opt-outs that remain or are outranked,
//! missing consents, and marked identifiers.

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_domain::{
    DecisionQuery, IdentifierType, Mark, Millis, MistakeKind, Namespace, PurposeName, Reason,
    Rejection, Revision, ServiceName, State, SubjectToken, TypeRules,
};
use refrain_proto::v1::{IdentifierWarning, RemainingOptOut};

use super::rows::Round;
use crate::{Api, limits};

impl Round<'_> {
    /// Returns whether the caller may check, and the local state includes the write at `revision`.
    /// The write is committed, so a failure to catch up must not fail the call.
    pub(super) async fn can_read_after(&mut self, revision: Revision) -> bool {
        self.call.caller.authorize_namespace(&[Permission::Check], self.namespace()).is_ok()
            && (self.api.authority().revision() >= revision || self.catch_up().await.is_ok())
    }

    /// Returns the opt-outs of `purposes` and their descendants that remain, as far as the caller
    /// may check them.
    pub(super) fn remaining_opt_outs(
        &self,
        tokens: &[SubjectToken],
        purposes: &[PurposeName],
    ) -> Vec<RemainingOptOut> {
        self.read_after_write(purposes, |state, is_wanted, at| {
            state.remaining_opt_outs(self.namespace(), tokens, is_wanted, at)
        })
    }

    /// Returns the purposes whose consent the person has and needs, but a linked address lacks.
    pub(super) fn missing_consents(&self, tokens: &[SubjectToken]) -> Vec<String> {
        self.read_after_write(&[PurposeName::root()], |state, is_wanted, at| {
            let missing = state.missing_consents(self.namespace(), tokens, is_wanted, at)?;
            Ok(missing.iter().map(ToString::to_string).collect())
        })
    }

    /// Returns the purposes and descendants of an opt-out that a newer consent still allows. Omits
    /// those that the same request opted in to.
    pub(super) fn outranked_purposes(
        &self,
        tokens: &[SubjectToken],
        opt_out: &[PurposeName],
        opt_in: &[PurposeName],
    ) -> Vec<String> {
        let namespace = self.namespace();
        self.read_after_write(opt_out, |state, is_wanted, at| {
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
    }

    /// Runs `read` on the local state. Its filter accepts `purposes` and their descendants, as far
    /// as the caller may check them.
    fn read_after_write<T>(
        &self,
        purposes: &[PurposeName],
        read: impl Fn(&State, &dyn Fn(&PurposeName) -> bool, Millis) -> Result<Vec<T>, Rejection>,
    ) -> Vec<T> {
        let now = self.api.parts().clock.now();
        let found = self.api.authority().with_local_state(|state| {
            let registry = state.registry();
            let is_wanted = |name: &PurposeName| {
                let needed = Requirement::within(
                    Permission::Check,
                    self.namespace(),
                    AccessScope::One(name),
                );
                purposes.iter().any(|changed| registry.is_within(name, changed))
                    && self.call.caller.authorize(&needed.into(), Some(registry)).is_ok()
            };
            read(state, &is_wanted, now)
        });
        found.unwrap_or_else(|rejection| {
            tracing::debug!(?rejection, "cannot read the decisions after a write");
            Vec::new()
        })
    }
}

impl Api {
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
