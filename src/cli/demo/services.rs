//! Two simulated services that generate sample data for the web console. Each service reports that
//! it sent an email to the same person, but only one of the services runs a check first.

use refrain_base::limits::{MAX_PAGE_LINK_MINUTES, VIOLATION_GRACE_MS};
use refrain_cli_client::CommandError;
use refrain_client::{Client, identifier};
use refrain_lists::now;
use refrain_proto::v1::{
    CheckRequest, ConnectorStatus, CreatePageLinkRequest, Processing, ReportProcessingRequest,
};
use tokio::time::{Duration, Instant, sleep, sleep_until};

use super::load::{PURPOSE, VISITOR, check_request};
use crate::preferences::check::split_decision;

const NEWSLETTER: &str = "newsletter";

/// Simulates a compliant service that runs a check before sending an email. Returns the processing
/// report for that email.
pub async fn newsletter(client: &Client) -> Result<Processing, CommandError> {
    let request = CheckRequest { service: NEWSLETTER.to_owned(), ..check_request(VISITOR) };
    let (_, response) = split_decision(client.check(request).await)?;
    Ok(email_report(response.decision_id))
}

/// Submits processing reports for two emails, and verifies that only the second is flagged as a
/// violation.
///
/// The first email was allowed by a check, and `permitted` is its report. The second email was sent
/// without a check, after the opt-out's grace period had ended.
pub async fn report(
    client: &Client,
    permitted: Processing,
    opted_out: Instant,
) -> Result<(), CommandError> {
    // Wait an extra second, because the reported timestamps have one-second resolution.
    sleep_until(opted_out + Duration::from_millis(VIOLATION_GRACE_MS + 1_000)).await;
    for (service, processing, violations) in
        [(NEWSLETTER, permitted, 0), ("old-crm", email_report(String::new()), 1)]
    {
        let batch = ReportProcessingRequest {
            service: service.to_owned(),
            reports: vec![processing],
            ..Default::default()
        };
        if client.report_processing(batch).await?.violations.len() != violations {
            return Err(CommandError::other(format!(
                "the processing report from {service} produced an unexpected number of violations"
            )));
        }
    }
    Ok(())
}

fn email_report(decision_id: String) -> Processing {
    Processing {
        identifiers: vec![identifier::email(VISITOR)],
        purpose: PURPOSE.to_owned(),
        processed_at: Some(now()),
        decision_id,
        stamp: String::new(),
    }
}

/// Returns the URL path of the preference center (the page where people manage their preferences)
/// for the demo user `VISITOR`.
pub async fn preference_center_path(client: &Client) -> Result<String, CommandError> {
    let request = CreatePageLinkRequest {
        identifiers: vec![identifier::email(VISITOR)],
        minutes: MAX_PAGE_LINK_MINUTES,
        ..Default::default()
    };
    Ok(client.create_page_link(request).await?.path)
}

/// Reports the status of two made-up connectors for as long as the demo runs.
pub async fn report_connectors(client: &Client) {
    loop {
        for (name, kind) in [("sample-warehouse", "postgres"), ("sample-mail", "sendgrid")] {
            let status = ConnectorStatus {
                name: name.to_owned(),
                kind: kind.to_owned(),
                lag_ms: Some(0),
                max_lag_ms: 60_000,
                ..Default::default()
            };
            // The user may have killed nodes. The console then shows the connectors as behind.
            let _ = client.report_connector(status).await;
        }
        sleep(Duration::from_secs(5)).await;
    }
}
