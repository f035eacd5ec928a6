//! Tells the caller of a write what it did not achieve: opt-outs that remain, and identifiers that
//! were not linked because of their marks.

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_domain::{
    IdentifierType, Mark, Millis, MistakeKind, Namespace, PurposeName, Revision, State,
    SubjectToken, TypeRules,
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
            state.remaining_opt_outs(namespace, tokens, &is_wanted, at)
        };
        let now = self.parts().clock.now();
        let local = self
            .authority()
            .with_local_state(|state| (state.revision() >= revision).then(|| query(state, now)));
        let remaining = if let Some(remaining) = local {
            remaining.map_err(Into::into)
        } else {
            let requirement = Requirement::within(Permission::Check, namespace, AccessScope::Any);
            self.read(call, requirement, query).await
        };
        // The write is committed, so a failed read must not fail the call.
        remaining.unwrap_or_else(|failure| {
            tracing::debug!(?failure, "cannot read the opt-outs that remain after a write");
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
                        "an identifier of the type `{name}` is marked as shared by several people, \
                         so it was not linked"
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
