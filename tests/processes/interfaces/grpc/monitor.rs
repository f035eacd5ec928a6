//! Monitoring over gRPC. Reports are sent to one follower and queried on the other.

use std::time::SystemTime;

use refrain::proto::v1::{
    AnomalyKind, AnomalySettings, AuditedSubject, ConfigureAnomaliesRequest, ExportRequest,
    GetAnomalySettingsRequest, GetScoresRequest, GetStatisticsRequest, ListAnomaliesRequest,
    ListOptOutPeriodsRequest, ListProcessingRequest, ListViolationsRequest, Processing,
    SetOptInRequest, SetOptOutRequest, ViolationKind, audit_service_client::AuditServiceClient,
    monitor_service_client::MonitorServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use test_support::builders::{evidence, report_request};

use super::Fixture;
use crate::interfaces::trio::{ADA, email_identifiers};

pub async fn reports_and_anomalies(fixture: &Fixture) {
    let mut near = MonitorServiceClient::new(fixture.trio.channel(fixture.near, ADA));
    let batch = report_request(
        "grpc-shop",
        vec![Processing {
            identifiers: email_identifiers("processed@example.com"),
            purpose: "sale".to_owned(),
            processed_at: Some(SystemTime::now().into()),
            ..Processing::default()
        }],
    );
    let batches = tokio_stream::iter([batch.clone(), batch]);
    let mut responses = near.report_processing(batches).await.unwrap().into_inner();
    for _ in 0..2 {
        let response = responses.message().await.unwrap().unwrap();
        assert_eq!(response.violations[0].kind(), ViolationKind::NoCheck);
    }
    assert!(responses.message().await.unwrap().is_none());

    let mut far = MonitorServiceClient::new(fixture.trio.channel(fixture.far, ADA));
    let request = ListViolationsRequest {
        service: "grpc-shop".to_owned(),
        ..ListViolationsRequest::default()
    };
    let listed = far.list_violations(request).await.unwrap().into_inner();
    let counts = listed.events.iter().map(|event| event.violations.as_ref().unwrap().count);
    assert_eq!(counts.sum::<u64>(), 2);
    let query = ListProcessingRequest {
        identifiers: email_identifiers("processed@example.com"),
        ..ListProcessingRequest::default()
    };
    let processing = far.list_processing(query).await.unwrap().into_inner();
    assert_eq!((processing.reports.len(), processing.nodes_missing), (2, 0));
    assert_eq!(processing.violations, listed.events);
    let request =
        GetScoresRequest { service: "grpc-shop".to_owned(), ..GetScoresRequest::default() };
    let scores = far.get_scores(request).await.unwrap().into_inner().scores;
    assert_eq!(scores[0].score, Some(75.0));

    let request = near.get_anomaly_settings(GetAnomalySettingsRequest {});
    let current = request.await.unwrap().into_inner().settings.unwrap();
    let next = AnomalySettings { subject_turns: 2, ..current };
    let next = ConfigureAnomaliesRequest { request_id: String::new(), settings: Some(next) };
    near.configure_anomalies(next).await.unwrap();
    let mut people = PreferenceServiceClient::new(fixture.trio.channel(fixture.near, ADA));
    for _ in 0..2 {
        let person = email_identifiers("flaps@example.com");
        let purposes = vec!["sale".to_owned()];
        let out = SetOptOutRequest {
            identifiers: person.clone(),
            purposes: purposes.clone(),
            ..SetOptOutRequest::default()
        };
        people.set_opt_out(out).await.unwrap();
        let back = SetOptInRequest {
            identifiers: person,
            purposes,
            evidence: Some(evidence("asked again")),
            ..SetOptInRequest::default()
        };
        people.set_opt_in(back).await.unwrap();
    }
    let request = ListAnomaliesRequest {
        kind: AnomalyKind::Flapping.into(),
        ..ListAnomaliesRequest::default()
    };
    let found = far.list_anomalies(request).await.unwrap().into_inner();
    assert_eq!(found.events.len(), 1, "expected exactly one anomaly: {found:?}");

    // The audit export contains the same violation events.
    let mut auditor = AuditServiceClient::new(fixture.trio.channel(fixture.far, ADA));
    let request = ExportRequest { service: "grpc-shop".to_owned(), ..ExportRequest::default() };
    let mut pieces = auditor.export(request).await.unwrap().into_inner();
    let (mut exported, mut complete) = (Vec::new(), false);
    while let Some(piece) = pieces.message().await.unwrap() {
        exported.extend(piece.events);
        complete = piece.complete;
    }
    exported.reverse();
    assert!(complete);
    assert_eq!(exported, listed.events);
    let statistics = auditor.get_statistics(GetStatisticsRequest::default());
    let violations = statistics.await.unwrap().into_inner().violations;
    let found = violations.iter().find(|found| found.service == "grpc-shop");
    assert_eq!(found.map(|found| found.count), Some(2));
    let subjects = vec![AuditedSubject { identifiers: email_identifiers("ada@example.com") }];
    let request =
        ListOptOutPeriodsRequest { purpose: "sale".to_owned(), subjects, ..Default::default() };
    let results = auditor.list_opt_out_periods(request).await.unwrap().into_inner().results;
    assert!(matches!(&results[..], [one] if one.error.is_none()), "{results:?}");
    let was = ConfigureAnomaliesRequest { request_id: String::new(), settings: Some(current) };
    near.configure_anomalies(was).await.unwrap();
}
