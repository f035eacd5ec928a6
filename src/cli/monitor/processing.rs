//! `refrain processing`: what services did with one person's data, and under which decision.

use clap::Args;
use refrain::proto::v1::{Event, ListProcessingRequest};
use refrain_formats::words;

use crate::cli::program::{
    Bad, Bold, Ended, Good, Plain, Session, SubjectArgs, counted, json, moment, or,
};

#[derive(Debug, Args)]
pub struct ProcessingArgs {
    #[command(flatten)]
    subject: SubjectArgs,
}

impl ProcessingArgs {
    pub async fn run(self, session: &Session) -> Ended {
        let request = ListProcessingRequest {
            namespace: String::new(),
            identifiers: self.subject.identifiers()?,
        };
        let found = session.client.processing(request).await?;
        let paint = session.output.paint;
        let reports = if found.reports.is_empty() {
            "No reports.".to_owned()
        } else {
            paint.table(
                &found.reports,
                [
                    ("PROCESSED", &|it| {
                        Plain.cell(moment(it.processed_at.as_ref()))
                    }),
                    ("SERVICE", &|it| Bold.cell(&it.service)),
                    ("PURPOSE", &|it| Plain.cell(&it.purpose)),
                    ("ALLOWED", &|it| {
                        Plain.cell(or(&moment(it.allowed_at.as_ref()), "-"))
                    }),
                    ("VERDICT", &|it| match it.violation {
                        Some(_) => Bad.cell(words::violation(it.violation())),
                        None => Good.cell("correct"),
                    }),
                ],
            )
        };
        let since = moment(found.complete_since.as_ref());
        let mut parts = vec![
            reports,
            format!("Reports that came before {since} may be missing; violations are kept."),
        ];
        if found.nodes_missing > 0 {
            parts.push(format!(
                "{} didn't answer: newer reports may be missing too.",
                counted(found.nodes_missing.into(), "node")
            ));
        }
        if !found.violations.is_empty() {
            let of = |it: &Event| it.violations.clone().unwrap_or_default();
            parts.push(paint.table(
                &found.violations,
                [
                    ("RECORDED", &|it| {
                        Plain.cell(moment(it.received_at.as_ref()))
                    }),
                    ("SERVICE", &|it| Bold.cell(of(it).service)),
                    ("PURPOSE", &|it| Plain.cell(it.purposes.join(", "))),
                    ("VIOLATION", &|it| Bad.cell(words::violation(of(it).kind()))),
                    ("REVISION", &|it| Plain.cell(it.revision)),
                ],
            ));
        }
        session.output.show(parts.join("\n\n"), json(&found))
    }
}
