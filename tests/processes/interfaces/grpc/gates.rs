//! The gate service on a cluster without TLS, where gates cannot register.

use refrain::proto::v1::{self, gate_service_client::GateServiceClient};

use super::Fixture;
use crate::interfaces::trio::ADA;

pub async fn registration_requires_tls(fixture: &Fixture) {
    let [mut near, mut far] = [fixture.near, fixture.far]
        .map(|index| GateServiceClient::new(fixture.trio.channel(index, ADA)));
    let rejected = near.register_gate(v1::RegisterGateRequest::default()).await.unwrap_err();
    assert!(rejected.message().contains("gate registration requires TLS"), "{rejected}");
    near.get_gate_snapshot(v1::GetGateSnapshotRequest::default()).await.unwrap_err();
    let renewed = near.renew_lease(v1::RenewLeaseRequest::default()).await.unwrap().into_inner();
    assert!(renewed.unknown && renewed.lease_ms == 0);
    near.configure_gates(v1::ConfigureGatesRequest { lease_ms: 700 }).await.unwrap();
    let listed = far.list_gates(v1::ListGatesRequest {}).await.unwrap().into_inner();
    assert_eq!((listed.gates.len(), listed.lease_ms), (0, 700));
}
