//! Two services report mails to the same person, so that the console has something to show: one has asked in time, and one hasn't.

use refrain::{
    client::{Client, identifier},
    proto::v1::{CheckRequest, CreatePageLinkRequest, Processing, ReportProcessingRequest},
};
use refrain_base::limits::{PAGE_LINK_MINUTES, PROCESSED_GRACE_MS};
use refrain_table::now;
use tokio::time::{Duration, Instant, sleep_until};

use super::load::{PURPOSE, VISITOR, question};
use crate::cli::{preferences::check::decided, program::Failure};

const NEWSLETTER: &str = "newsletter";

/// Asks before it sends, as a service should.
pub async fn newsletter(client: &Client) -> Result<Processing, Failure> {
    let question = CheckRequest {
        service: NEWSLETTER.to_owned(),
        ..question(VISITOR)
    };
    let (_, answer) = decided(client.check(question).await)?;
    Ok(mail(answer.decision_id))
}

/// Reports that mail, and one that is sent without asking once her opt-out counts against it.
pub async fn report(
    client: &Client,
    permitted: Processing,
    opted_out: Instant,
) -> Result<(), Failure> {
    // Mails have their time to the second.
    sleep_until(opted_out + Duration::from_millis(PROCESSED_GRACE_MS + 1_000)).await;
    for (service, mail, violations) in [
        (NEWSLETTER, permitted, 0),
        ("old-crm", mail(String::new()), 1),
    ] {
        let batch = ReportProcessingRequest {
            service: service.to_owned(),
            reports: vec![mail],
            ..Default::default()
        };
        if client.report_processing(batch).await?.violations.len() != violations {
            return Err(Failure::other(format!(
                "the mail of {service} was judged wrongly"
            )));
        }
    }
    Ok(())
}

fn mail(decision_id: String) -> Processing {
    Processing {
        identifiers: vec![identifier::email(VISITOR)],
        purpose: PURPOSE.to_owned(),
        processed_at: Some(now()),
        decision_id,
        stamp: String::new(),
    }
}

/// The path of her own page.
pub async fn her_page(client: &Client) -> Result<String, Failure> {
    let request = CreatePageLinkRequest {
        identifiers: vec![identifier::email(VISITOR)],
        minutes: PAGE_LINK_MINUTES,
        ..Default::default()
    };
    Ok(client.create_page_link(request).await?.path)
}
