//! Calls for processing reports and their results: violations, scores and anomalies.

use refrain_proto::v1;

use super::{
    Client,
    encoded::{CallKind, EncodedCall},
    error::{Error, SideEffect},
};

impl Client {
    /// Sends a batch of processing reports. Before the call returns, the cluster checks the reports
    /// for violations and records any violations as events.
    ///
    /// Batches have no request ID, so the client does not retry if the response is lost. If you
    /// resend a batch after [`Outcome::Unknown`](super::error::Outcome::Unknown), the batch may be
    /// counted twice.
    pub async fn report_processing(
        &self,
        mut batch: v1::ReportProcessingRequest,
    ) -> Result<v1::ReportProcessingResponse, Error> {
        self.set_namespace(&mut batch.namespace);
        let call = EncodedCall { kind: CallKind::FirstItem, ..EncodedCall::new(&batch) };
        let (timeouts, effect) = (self.0.settings.timeouts, SideEffect::NonIdempotentWrite);
        let mut response = v1::ReportProcessingResponse::default();
        self.send(timeouts, effect, &call, &mut response).await?;
        Ok(response)
    }

    /// Lists violation events, newest first. Covers all namespaces unless the request specifies
    /// one.
    pub async fn violations(
        &self,
        request: v1::ListViolationsRequest,
    ) -> Result<v1::ListViolationsResponse, Error> {
        self.call(SideEffect::Read, request).await
    }

    /// Lists the processing activity that services reported for a person, and the decisions that
    /// the activity was based on.
    pub async fn processing(
        &self,
        mut request: v1::ListProcessingRequest,
    ) -> Result<v1::ListProcessingResponse, Error> {
        self.set_namespace(&mut request.namespace);
        self.call(SideEffect::Read, request).await
    }

    /// Returns each service's compliance score, which is based on the share of its processing
    /// reports that were violations.
    pub async fn scores(
        &self,
        request: v1::GetScoresRequest,
    ) -> Result<Vec<v1::ServiceScore>, Error> {
        let response = self.call(SideEffect::Read, request).await?;
        Ok(response.scores)
    }

    /// Lists anomaly events, newest first. Covers all namespaces unless the request specifies one.
    pub async fn anomalies(
        &self,
        request: v1::ListAnomaliesRequest,
    ) -> Result<v1::ListAnomaliesResponse, Error> {
        self.call(SideEffect::Read, request).await
    }

    /// Returns the anomaly detection settings.
    pub async fn anomaly_settings(&self) -> Result<v1::AnomalySettings, Error> {
        let response = self.call(SideEffect::Read, v1::GetAnomalySettingsRequest {});
        Ok(response.await?.settings.unwrap_or_default())
    }

    /// Updates the anomaly detection settings for the whole cluster.
    pub async fn configure_anomalies(
        &self,
        mut request: v1::ConfigureAnomaliesRequest,
    ) -> Result<v1::ConfigureAnomaliesResponse, Error> {
        self.set_request_id(&mut request.request_id);
        self.call(SideEffect::Write, request).await
    }
}
