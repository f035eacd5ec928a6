//! `refrain processing`: lists the uses of a person's data that services have reported, along with
//! the decision that each use relied on.

use clap::Args;
use refrain_cli_client::{
    Bad, Bold, CommandResult, Good, Plain, Session, SubjectArgs, json, non_empty_or, pluralize,
    rfc3339,
};
use refrain_formats::labels;
use refrain_proto::v1::{Event, ListProcessingRequest};

#[derive(Debug, Args)]
pub struct ProcessingArgs {
    #[command(flatten)]
    subject: SubjectArgs,
}

impl ProcessingArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let request = ListProcessingRequest {
            namespace: String::new(),
            identifiers: self.subject.identifiers()?,
        };
        let response = session.client.processing(request).await?;
        let paint = session.output.paint;
        let reports = if response.reports.is_empty() {
            "No reports.".to_owned()
        } else {
            paint.table(
                &response.reports,
                [
                    ("PROCESSED", &|report| Plain.cell(rfc3339(report.processed_at.as_ref()))),
                    ("SERVICE", &|report| Bold.cell(&report.service)),
                    ("PURPOSE", &|report| Plain.cell(&report.purpose)),
                    ("ALLOWED", &|report| {
                        Plain.cell(non_empty_or(&rfc3339(report.allowed_at.as_ref()), "-"))
                    }),
                    ("VERDICT", &|report| match report.violation {
                        Some(_) => Bad.cell(labels::violation(report.violation())),
                        None => Good.cell("correct"),
                    }),
                ],
            )
        };
        let since = rfc3339(response.complete_since.as_ref());
        let mut parts = vec![
            reports,
            format!(
                "Reports received before {since} may be missing. Violations from that period \
                are still on record."
            ),
        ];
        if response.nodes_missing > 0 {
            parts.push(format!(
                "{} did not respond, so newer reports may also be missing.",
                pluralize(response.nodes_missing.into(), "node")
            ));
        }
        if !response.violations.is_empty() {
            let violations_of = |event: &Event| event.violations.clone().unwrap_or_default();
            parts.push(paint.table(
                &response.violations,
                [
                    ("RECORDED", &|event| Plain.cell(rfc3339(event.received_at.as_ref()))),
                    ("SERVICE", &|event| Bold.cell(violations_of(event).service)),
                    ("PURPOSE", &|event| Plain.cell(event.purposes.join(", "))),
                    ("VIOLATION", &|event| {
                        Bad.cell(labels::violation(violations_of(event).kind()))
                    }),
                    ("REVISION", &|event| Plain.cell(event.revision)),
                ],
            ));
        }
        session.output.show(parts.join("\n\n"), json(&response))
    }
}
