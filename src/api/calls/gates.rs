//! `GateService`: gate registration, snapshots, lease renewal and administration.

use std::collections::HashMap;

use futures::Stream;
use refrain_auth::{Permission, Requirement};
use refrain_domain::{Body, ChangeGates, NodeId, Rejection, Subscription};
use refrain_net::sealed::seal;
use refrain_proto::v1;

use crate::{Api, Call, status::Failure};

impl Api {
    pub async fn register_gate(
        &self,
        call: Call,
        request: v1::RegisterGateRequest,
        encrypted: bool,
    ) -> Result<v1::RegisterGateResponse, Failure> {
        let reject = |reason| Failure::from(Rejection::GateRefused { why: reason });
        if !encrypted {
            return Err(reject(
                "gate registration requires TLS because the gate receives the token key: set \
                 `tls_cert` on the nodes and connect with https://",
            ));
        }
        if self.parts().token_key_admits_peers {
            return Err(reject(
                "cannot register a gate: this cluster uses the token key to authenticate its \
                 nodes. Gates receive the token key, so a gate could impersonate a node. \
                 Configure a separate peer key with `peer_key_file` on every node",
            ));
        }
        let sealed = seal(self.parts().token_key.expose(), &request.public_key);
        let (encapsulated, token_key) =
            sealed.ok_or_else(|| reject("`public_key` is not a valid X25519 key"))?;
        self.authority().register_gate(&call.caller, &request, call.deadline.step()).await?;
        tracing::info!(
            gate = %NodeId(request.id),
            principal = %call.caller.principal(),
            service = request.service,
            "registered a gate and sent it the token key"
        );
        Ok(v1::RegisterGateResponse { encapsulated, token_key })
    }

    pub async fn get_gate_snapshot(
        &self,
        call: Call,
        request: v1::GetGateSnapshotRequest,
    ) -> Result<
        impl Stream<Item = Result<v1::GetGateSnapshotResponse, Failure>> + Send + use<>,
        Failure,
    > {
        let subscription = Subscription::parse(request.subscription.as_ref())?;
        let (state, position) = self
            .authority()
            .state_for_gate(&call.caller, &subscription, call.deadline.long_call_step())
            .await?;
        let scan = async_stream::stream! {
            for chunk in state.gate_snapshot(&subscription, request.exact_up_to, position) {
                yield chunk;
            }
        };
        self.0.gate_snapshots.start(&call, scan)
    }

    pub async fn renew_lease(
        &self,
        call: Call,
        request: v1::RenewLeaseRequest,
    ) -> Result<v1::RenewLeaseResponse, Failure> {
        Ok(self.authority().renew_lease(&call.caller, request, call.deadline.step()).await?)
    }

    pub async fn list_gates(
        &self,
        call: Call,
        _: v1::ListGatesRequest,
    ) -> Result<v1::ListGatesResponse, Failure> {
        let administration = self.authority().administration(&call.caller)?;
        let statuses = administration.gate_statuses(call.deadline.step()).await;
        // The list is useful without the statuses, which a change of leader can interrupt.
        let statuses = statuses.unwrap_or_else(|why| {
            tracing::debug!(%why, "cannot get gate statuses from the leader");
            HashMap::new()
        });
        let read = self.read(&call, Requirement::everywhere(Permission::Cluster), |state, _| {
            let gates = state.gates().map(|gate| v1::RegisteredGate {
                id: NodeId(gate.id).to_string(),
                principal: gate.principal.to_string(),
                service: gate.service.to_string(),
                since: Some(gate.since.timestamp()),
                lease_ms: gate.lease_ms,
                ending: gate.ending,
                status: statuses.get(&gate.id).copied(),
            });
            Ok(v1::ListGatesResponse { gates: gates.collect(), lease_ms: state.lease_ms() })
        });
        read.await
    }

    pub async fn configure_gates(
        &self,
        call: Call,
        request: v1::ConfigureGatesRequest,
    ) -> Result<v1::ConfigureGatesResponse, Failure> {
        self.write(
            &call,
            Body::ChangeGates(ChangeGates {
                lease_ms: Some(request.lease_ms),
                ..Default::default()
            }),
        )
        .await?;
        Ok(v1::ConfigureGatesResponse {})
    }
}
