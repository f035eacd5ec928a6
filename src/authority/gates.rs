//! Authorized access to the state for gates: registration, snapshots and leases.

use refrain_auth::{Caller, Permission, PermissionDenied, Requirements};
use refrain_base::limits;
use refrain_domain::{
    Body, ChangeGates, MistakeKind, MistakeSource, Proposal, Rejection, ServiceName, SharedTable,
    State, Subscription, TypeLabel,
};
use refrain_proto::v1::{GatePosition, RegisterGateRequest, RenewLeaseRequest, RenewLeaseResponse};
use tokio::time::Instant;

use super::{AccessError, Authority, Unavailable};

impl Authority {
    fn authorize_gate(
        &self,
        caller: &Caller,
        subscription: &Subscription,
    ) -> Result<(), PermissionDenied> {
        subscription.namespaces.iter().try_for_each(|namespace| {
            self.authorize(
                caller,
                &Requirements::for_each(Permission::Gate, namespace, &subscription.purposes),
            )
        })
    }

    pub async fn register_gate(
        &self,
        caller: &Caller,
        request: &RegisterGateRequest,
        deadline: Instant,
    ) -> Result<(), AccessError> {
        let subscription = Subscription::parse(request.subscription.as_ref())?;
        let service = Some(ServiceName::parse(&request.service)?).filter(|name| !name.is_none());
        self.authorize_gate(caller, &subscription)?;
        let validated = self.read_without_authorization(deadline, |state, _| {
            if request.feature_level < state.feature_level() {
                return Err(Rejection::GateRefused {
                    why: "the gate does not support the cluster's feature level: upgrade the gate",
                });
            }
            state.check_subscription(&subscription)
        });
        validated.await?;
        let body = Body::ChangeGates(ChangeGates {
            register: Some(request.id),
            service,
            ..Default::default()
        });
        let share = self.reserve_share(caller, SharedTable::Gates, &body, deadline);
        let _share = share.await?;
        self.consensus
            .write(Proposal { principal: caller.principal().clone(), body }, deadline)
            .await?;
        Ok(())
    }

    pub async fn state_for_gate(
        &self,
        caller: &Caller,
        subscription: &Subscription,
        deadline: Instant,
    ) -> Result<(State, GatePosition), AccessError> {
        self.authorize_gate(caller, subscription)?;
        self.consensus.read(deadline).await?;
        Ok(self.consensus.state_for_gate().ok_or(Unavailable::Replaying)?)
    }

    pub async fn renew_lease(
        &self,
        caller: &Caller,
        mut request: RenewLeaseRequest,
        deadline: Instant,
    ) -> Result<RenewLeaseResponse, AccessError> {
        let subscription = Subscription::parse(request.subscription.as_ref())?;
        self.authorize_gate(caller, &subscription)?;
        for mistake in
            std::mem::take(&mut request.mistakes).iter().take(limits::MAX_MISTAKES_PER_CALL)
        {
            let mut namespaces = subscription.namespaces.iter();
            // A newer gate may know more reasons.
            if let Some(namespace) = namespaces.find(|name| name.as_str() == mistake.namespace)
                && let Some(warning) = &mistake.warning
                && let Some(kind) = MistakeKind::from_reason(&warning.reason)
            {
                let source = MistakeSource {
                    namespace: namespace.clone(),
                    service: ServiceName::parse(&mistake.service)?,
                    kind,
                    label: TypeLabel::parse(&warning.identifier_type)?,
                };
                self.usage().count_mistake(source, mistake.calls);
            }
        }
        for (service, version) in request.services.iter().take(limits::MAX_GATE_SERVICES) {
            self.usage().count_call(&ServiceName::parse(service)?, *version, false);
        }
        Ok(self.consensus.renew_lease(caller.principal(), request, deadline).await?)
    }

    /// Returns whether any gate is registered, according to the local state. The result may be
    /// stale, so never use it to skip waiting for gates.
    pub fn has_gates(&self) -> bool {
        self.consensus.with_state(State::has_gates)
    }

    /// Waits for the gates to apply all writes that were committed before this call. Stops waiting
    /// for a gate if its lease expires.
    pub async fn await_effective(&self, deadline: Instant) -> Result<(), Unavailable> {
        self.consensus.read(deadline).await?;
        self.await_gates(deadline).await
    }

    /// Waits for the gates to apply all writes that the preceding read observed. Stops waiting for
    /// a gate if its lease expires. The caller must perform a linearizable read first.
    pub async fn await_gates(&self, deadline: Instant) -> Result<(), Unavailable> {
        if self.consensus.with_state(State::has_gates) {
            let no_op = Proposal::internal(Body::ChangeGates(ChangeGates::default()));
            self.consensus.write(no_op, deadline).await.map_err(|_| Unavailable::Deadline)?;
        }
        Ok(())
    }
}
