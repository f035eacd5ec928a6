//! Calls for connectors, which enforce decisions in other systems.

use refrain_proto::v1;

use super::{
    Client,
    error::{Error, Outcome, SideEffect},
};

impl Client {
    /// Decides one purpose for up to 1,000 identifiers, ignoring overrides. Each result includes
    /// the subject tokens whose events can change it.
    pub async fn check_audience(
        &self,
        mut request: v1::CheckAudienceRequest,
    ) -> Result<v1::CheckAudienceResponse, Error> {
        self.set_namespace(&mut request.namespace);
        self.set_service(&mut request.service, &mut request.schema_version);
        let count = request.identifiers.len();
        let response = self.call(SideEffect::Read, request).await?;
        self.warn_once(&response.warnings);
        if response.results.len() != count {
            return Err(Error::invalid_response(
                Outcome::NotApplied,
                "the number of results does not match the number of identifiers",
            ));
        }
        Ok(response)
    }

    /// Appends up to 1,000 opt-outs to a named list. Each counts from the time in its row, so the
    /// call is safe to repeat.
    pub async fn append_opt_outs(
        &self,
        mut request: v1::AppendOptOutsRequest,
    ) -> Result<v1::AppendOptOutsResponse, Error> {
        self.set_namespace(&mut request.namespace);
        let response = self.call(SideEffect::Write, request).await?;
        self.warn_once(&response.warnings);
        Ok(response)
    }

    /// Reports the status of a connector.
    pub async fn report_connector(&self, status: v1::ConnectorStatus) -> Result<(), Error> {
        let request = v1::ReportConnectorRequest { status: Some(status) };
        self.call(SideEffect::Write, request).await.map(drop)
    }

    /// Lists the last report of each connector that the caller may see.
    pub async fn connectors(&self) -> Result<v1::ListConnectorsResponse, Error> {
        let request = v1::ListConnectorsRequest {};
        self.call(SideEffect::Read, request).await
    }

    /// Removes the report of a decommissioned connector. Returns whether there was one.
    pub async fn remove_connector(&self, name: impl Into<String>) -> Result<bool, Error> {
        let request = v1::RemoveConnectorRequest { name: name.into() };
        Ok(self.call(SideEffect::Write, request).await?.removed)
    }
}
