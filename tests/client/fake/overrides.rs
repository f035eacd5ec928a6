//! Fake `OverrideService`, which records proposals and lists canned overrides.

use refrain::proto::v1::{override_service_server::*, *};
use tonic::Request;

use super::{
    model::noon,
    services::{Api, Reply},
};

#[tonic::async_trait]
impl OverrideService for Api {
    async fn propose_override(
        &self,
        request: Request<ProposeOverrideRequest>,
    ) -> Reply<ProposeOverrideResponse> {
        let request = request.into_inner();
        self.response(|model| {
            model.request_ids.push(request.request_id.clone());
            model.proposed_expiry = request.expires_at;
            Ok(ProposeOverrideResponse { request_id: request.request_id, ..Default::default() })
        })
        .await
    }

    async fn list_overrides(
        &self,
        _: Request<ListOverridesRequest>,
    ) -> Reply<ListOverridesResponse> {
        self.response(|model| {
            Ok(ListOverridesResponse {
                overrides: model.overrides.clone(),
                revision: model.revision(),
                evaluated_at: Some(noon()),
            })
        })
        .await
    }

    not_implemented! {
        approve_override(ApproveOverrideRequest) -> ApproveOverrideResponse;
        revoke_override(RevokeOverrideRequest) -> RevokeOverrideResponse;
    }
}
