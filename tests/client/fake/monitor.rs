//! Fake `MonitorService`, which only counts processing reports, including duplicates.

use refrain::proto::v1::{monitor_service_server::*, *};
use tonic::{Request, Status, Streaming};

use super::services::{Api, Feed, Reply};

#[tonic::async_trait]
impl MonitorService for Api {
    type ReportProcessingStream = Feed<ReportProcessingResponse>;

    async fn report_processing(
        &self,
        request: Request<Streaming<ReportProcessingRequest>>,
    ) -> Reply<Self::ReportProcessingStream> {
        let batch = request.into_inner().message().await?;
        let batch = batch.ok_or_else(|| Status::invalid_argument("no batch"))?;
        let judged = u32::try_from(batch.reports.len()).unwrap();
        let reply = self.response(|model| {
            model.reported += judged;
            Ok(ReportProcessingResponse { judged, ..ReportProcessingResponse::default() })
        });
        let response = reply.await?.into_inner();
        let stream: Self::ReportProcessingStream = Box::pin(tokio_stream::once(Ok(response)));
        Ok(tonic::Response::new(stream))
    }

    not_implemented! {
        list_violations(ListViolationsRequest) -> ListViolationsResponse;
        list_processing(ListProcessingRequest) -> ListProcessingResponse;
        get_scores(GetScoresRequest) -> GetScoresResponse;
        list_anomalies(ListAnomaliesRequest) -> ListAnomaliesResponse;
        get_anomaly_settings(GetAnomalySettingsRequest) -> GetAnomalySettingsResponse;
        configure_anomalies(ConfigureAnomaliesRequest) -> ConfigureAnomaliesResponse;
    }
}
