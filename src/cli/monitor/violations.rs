//! `refrain violations` and `refrain score`: show which services processed data without permission.

use clap::Args;
use refrain_cli_client::{
    Bad, Bold, CommandResult, EventArgs, Good, Paint, Plain, Session, group_digits, json,
    non_empty_or, rfc3339, short_enum_name,
};
use refrain_proto::v1::{Event, GetScoresRequest, ListViolationsRequest, ServiceScore};
use serde_json::{Value, json};

use crate::event;

#[derive(Debug, Args)]
pub struct ViolationsArgs {
    /// Show only this service's violations
    #[arg(long, value_name = "NAME", default_value_t)]
    service: String,

    #[command(flatten)]
    events: EventArgs,

    /// Maximum number of events to show, newest first
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=10_000)
    )]
    limit: u32,
}

#[derive(Debug, Args)]
pub struct ScoreArgs {
    /// Show only this service's score
    #[arg(value_name = "SERVICE", default_value_t)]
    service: String,

    /// Compute scores over the last HOURS hours
    #[arg(
        long,
        value_name = "HOURS",
        default_value_t = 24,
        value_parser = clap::value_parser!(u32).range(1..=168)
    )]
    hours: u32,
}

impl ViolationsArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let mut request = ListViolationsRequest {
            namespace: self.events.of_namespace,
            service: self.service,
            since: self.events.since,
            ..Default::default()
        };
        let violations_of = |event: &Event| event.violations.clone().unwrap_or_default();
        event::list(
            self.limit,
            async |limit, before| {
                (request.limit, request.before_revision) = (limit, before);
                let page = session.client.violations(request.clone()).await?;
                Ok((page.events, page.next_before_revision))
            },
            ("violations", event::violations),
            "No violations.",
            [
                ("SERVICE", &|event| Bold.cell(violations_of(event).service)),
                ("REPORTED BY", &|event| Plain.cell(&event.principal)),
                ("KIND", &|event| {
                    Bad.cell(short_enum_name(
                        violations_of(event).kind().as_str_name(),
                        "VIOLATION_KIND_",
                    ))
                }),
                ("TIMES", &|event| Plain.cell(group_digits(violations_of(event).count))),
                ("PURPOSE", &|event| Plain.cell(event.purposes.join(", "))),
                ("NAMESPACE", &|event| Plain.cell(&event.namespace)),
                ("LAST", &|event| Plain.cell(rfc3339(violations_of(event).last_at.as_ref()))),
                ("EVENT", &|event| Plain.cell(&event.id)),
            ],
            &session.output,
        )
        .await
    }
}

impl ScoreArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let hours = self.hours;
        let service = self.service;
        let request = GetScoresRequest { service, hours };
        let scores = session.client.scores(request).await?;
        let text = if scores.is_empty() {
            format!("No reports in the last {} hours.", 2 * hours)
        } else {
            table(&scores, session.output.paint)
        };
        let scores: Vec<Value> = scores.iter().map(json).collect();
        session.output.show(text, json!({ "hours": hours, "scores": scores }))
    }
}

fn table(scores: &[ServiceScore], paint: Paint) -> String {
    let number =
        |score: Option<f64>| score.map_or_else(|| "-".to_owned(), |score| format!("{score:.2}"));
    let violations = |entry: &ServiceScore| {
        let counts = entry.violations.iter().map(|violation| {
            let kind = short_enum_name(violation.kind().as_str_name(), "VIOLATION_KIND_");
            format!("{} {kind}", group_digits(violation.count))
        });
        counts.collect::<Vec<_>>().join(", ")
    };
    paint.table(
        scores,
        [
            ("SERVICE", &|entry| Bold.cell(non_empty_or(&entry.service, "(others)"))),
            ("SCORE", &|entry| {
                let tone = match entry.score {
                    Some(score) if score >= 100.0 => Good,
                    Some(_) => Bad,
                    None => Plain,
                };
                tone.cell(number(entry.score))
            }),
            ("BEFORE", &|entry| Plain.cell(number(entry.score_before))),
            ("REPORTS", &|entry| Plain.cell(group_digits(entry.judged))),
            ("VIOLATIONS", &|entry| Plain.cell(violations(entry))),
        ],
    )
}
