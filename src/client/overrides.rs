//! Calls for overrides, which temporarily suspend opt-outs and require two-person approval.

use refrain_proto::v1;

use super::{
    Client,
    error::{Error, SideEffect},
};

impl Client {
    /// Proposes an override. It has no effect until another principal approves it.
    ///
    /// # Errors
    ///
    /// Fails with `OVERRIDES_OFF` if fewer than two principals have the `override` permission.
    pub async fn propose_override(
        &self,
        mut request: v1::ProposeOverrideRequest,
    ) -> Result<v1::ProposeOverrideResponse, Error> {
        self.set_request_id(&mut request.request_id);
        if let Some(scope) = &mut request.scope {
            self.set_namespace(&mut scope.namespace);
        }
        self.call(SideEffect::Write, request).await
    }

    /// Approves an override that another principal proposed. The override takes effect immediately.
    ///
    /// # Errors
    ///
    /// Fails with `SECOND_PRINCIPAL_REQUIRED` if the caller is the proposer.
    pub async fn approve_override(
        &self,
        mut request: v1::ApproveOverrideRequest,
    ) -> Result<v1::ApproveOverrideResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.call(SideEffect::Write, request).await
    }

    /// Ends an active override immediately, or withdraws a proposed override.
    pub async fn revoke_override(
        &self,
        mut request: v1::RevokeOverrideRequest,
    ) -> Result<v1::RevokeOverrideResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.call(SideEffect::Write, request).await
    }

    /// Lists proposed and active overrides. An override that has ended stays in the list until its
    /// usage totals have been collected.
    pub async fn overrides(&self) -> Result<v1::ListOverridesResponse, Error> {
        self.call(SideEffect::Read, v1::ListOverridesRequest {}).await
    }
}
