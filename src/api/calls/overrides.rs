//! `OverrideService`: temporary, audited suspension of opt-outs, subject to two-person approval.

use std::collections::BTreeSet;

use refrain_auth::{Permission, Requirement};
use refrain_domain::{
    ChangeKind, EventId, Millis, Override, OverrideTerms, Pending, Principal, ProposedChange,
    PurposeName, ServiceName, State,
};
use refrain_proto::v1::{
    self, ApproveOverrideRequest, ApproveOverrideResponse, ListOverridesRequest,
    ListOverridesResponse, OverrideScope, OverrideState, ProposeOverrideRequest,
    ProposeOverrideResponse, RevokeOverrideRequest, RevokeOverrideResponse,
};

use crate::{
    Api, Call,
    convert::{self, responses},
    limits,
    status::{Failure, Input},
};

impl Api {
    /// Proposes an override. It has no effect until another principal approves it.
    pub async fn propose_override(
        &self,
        call: Call,
        request: ProposeOverrideRequest,
    ) -> Result<ProposeOverrideResponse, Failure> {
        let scope = request.scope.ok_or(Input::ScopeRequired)?;
        let expires_at = request.expires_at.ok_or(Input::ExpiryRequired)?;
        let expires_at = convert::time(&expires_at)?;
        let namespace = convert::namespace(&scope.namespace)?;
        let (mut subject, mut digest) = (None, None);
        if let Some(identifier) = scope.subject {
            let identifiers = convert::RawIdentifiers(vec![identifier]);
            let (permission, deadline) = (Permission::Override, call.deadline.step());
            let converter = self.authorized_converter(&call, permission, &namespace, deadline);
            let converter = converter.await?;
            subject = converter.tokens(&identifiers)?.into_iter().next();
            digest = Some(converter.settings.digest());
        }
        // Parse at most one more service than the limit allows. The extra entry is enough for
        // validation to reject a list that is too long.
        let services = scope.services.iter().take(limits::MAX_OVERRIDE_SERVICES + 1);
        let services = services.map(|name| ServiceName::parse(name));
        let change = ProposedChange::Override(OverrideTerms {
            purposes: convert::purposes(&scope.purposes)?,
            services: services.collect::<Result<_, _>>()?,
            namespace,
            subject,
            reason: request.reason,
            expires_at,
        });
        // Read before writing, so that a failed read cannot hide a committed proposal.
        let requirement = Requirement::anywhere(Permission::Override);
        let unseen_services = self
            .read(&call, requirement, |state, _| Ok(unseen(&scope.services, &seen_services(state))))
            .await?;
        let done = self.propose(&call, &request.request_id, change, digest, String::new()).await?;
        Ok(ProposeOverrideResponse {
            override_id: responses::event_id(done.event_id),
            revision: done.revision,
            request_id: done.request_id.to_string(),
            unseen_services,
        })
    }

    pub async fn approve_override(
        &self,
        call: Call,
        request: ApproveOverrideRequest,
    ) -> Result<ApproveOverrideResponse, Failure> {
        let (request_id, override_id) = (&request.request_id, &request.override_id);
        self.approve(&call, request_id, override_id, ChangeKind::Override).await
    }

    /// Revokes an active override immediately, or withdraws a pending one.
    pub async fn revoke_override(
        &self,
        call: Call,
        request: RevokeOverrideRequest,
    ) -> Result<RevokeOverrideResponse, Failure> {
        let (request_id, override_id) = (&request.request_id, &request.override_id);
        self.withdraw(&call, request_id, override_id, ChangeKind::Override).await
    }

    /// Lists pending, active and recently ended overrides.
    pub async fn list_overrides(
        &self,
        call: Call,
        _: ListOverridesRequest,
    ) -> Result<ListOverridesResponse, Failure> {
        self.overrides(call, Permission::Override).await
    }

    /// Lists overrides for an auditor, who can read the same terms in the audit log.
    pub async fn audit_overrides(&self, call: Call) -> Result<ListOverridesResponse, Failure> {
        self.overrides(call, Permission::Audit).await
    }

    async fn overrides(
        &self,
        call: Call,
        permission: Permission,
    ) -> Result<ListOverridesResponse, Failure> {
        // Require a cluster-wide permission, because the response covers all namespaces and
        // includes subject tokens.
        let requirement = Requirement::everywhere(permission);
        self.read(&call, requirement, |state, at| {
            let evaluated_at = state.evaluation_time(at);
            let approved = |entry: &Override, lifted| v1::Override {
                state: state_of(entry, evaluated_at).into(),
                approved_by: entry.approved_by.to_string(),
                lifted: responses::counts(lifted),
                ..override_to_proto(entry.id, &entry.terms, &entry.proposed_by, entry.proposed_at)
            };
            let current = state.overrides().map(|entry| {
                let lifted = state.override_counts(entry.id);
                let lifted = lifted.map(|(service, count)| (service.clone(), count));
                approved(entry, lifted.collect())
            });
            let ended = state.ended_overrides();
            let ended = ended.map(|entry| approved(&entry.definition, entry.lifted.clone()));
            let mut overrides: Vec<v1::Override> = current.chain(ended).collect();
            overrides.extend(state.pending_changes(at).filter_map(pending_to_proto));
            let seen = seen_services(state);
            for entry in &mut overrides {
                if matches!(entry.state(), OverrideState::Proposed | OverrideState::Active)
                    && let Some(scope) = &entry.scope
                {
                    entry.unseen_services = unseen(&scope.services, &seen);
                }
            }
            // IDs start with a timestamp, so this sorts chronologically.
            overrides.sort_unstable_by(|a, b| a.override_id.cmp(&b.override_id));
            Ok(ListOverridesResponse {
                overrides,
                revision: state.revision(),
                evaluated_at: Some(responses::timestamp(evaluated_at)),
            })
        })
        .await
    }
}

fn seen_services(state: &State) -> BTreeSet<&str> {
    let services = state.services();
    services.map(|seen| seen.usage.service.as_str()).collect()
}

fn unseen(services: &[String], seen: &BTreeSet<&str>) -> Vec<String> {
    let unseen = services.iter().filter(|name| !seen.contains(name.as_str()));
    unseen.cloned().collect()
}

fn pending_to_proto(pending: &Pending) -> Option<v1::Override> {
    let ProposedChange::Override(terms) = &pending.change else {
        return None;
    };
    Some(v1::Override {
        state: OverrideState::Proposed.into(),
        ..override_to_proto(pending.id, terms, &pending.proposed_by, pending.proposed_at)
    })
}

fn override_to_proto(
    id: EventId,
    terms: &OverrideTerms,
    proposed_by: &Principal,
    proposed_at: Millis,
) -> v1::Override {
    v1::Override {
        override_id: id.to_string(),
        scope: Some(OverrideScope {
            namespace: terms.namespace.to_string(),
            purposes: terms.purposes.iter().map(PurposeName::to_string).collect(),
            services: terms.services.iter().map(ServiceName::to_string).collect(),
            subject: terms.subject.as_ref().map(responses::identifier),
        }),
        reason: terms.reason.clone(),
        expires_at: Some(responses::timestamp(terms.expires_at)),
        proposed_by: proposed_by.to_string(),
        proposed_at: Some(responses::timestamp(proposed_at)),
        ..v1::Override::default()
    }
}

fn state_of(approved: &Override, at: Millis) -> OverrideState {
    if approved.revoked_at.is_some() {
        OverrideState::Revoked
    } else if approved.is_active(at) {
        OverrideState::Active
    } else {
        OverrideState::Expired
    }
}
