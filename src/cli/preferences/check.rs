//! `refrain check`: may data about this person be used?

use clap::Args;
use refrain::{
    client::{Allowed, Cause, Denied, Error},
    proto::v1::{CheckRequest, CheckResponse},
};
use refrain_formats::words::why;
use serde_json::{Value, json};

use crate::cli::program::{
    Bad, CallerArgs, Ended, Good, Paint, Session, SubjectArgs, exit, grouped, json, moment, or,
    revision, with, without, word,
};

#[derive(Debug, Args)]
pub struct CheckArgs {
    /// The purpose that the data would be used for, such as marketing.email
    #[arg(long, value_name = "PURPOSE")]
    purpose: String,

    /// Where the person is: EU, a country such as DE, or a part of one such as US-CA
    #[arg(long, value_name = "REGION", default_value = "")]
    region: String,

    #[command(flatten)]
    caller: CallerArgs,

    /// Answer from a state that includes this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    min_revision: u64,

    #[command(flatten)]
    subject: SubjectArgs,
}

impl CheckArgs {
    pub async fn run(self, session: &Session) -> Ended {
        let question = CheckRequest {
            identifiers: self.subject.identifiers()?,
            purpose: self.purpose.clone(),
            service: self.caller.service,
            min_revision: self.min_revision,
            schema_version: self.caller.schema_version,
            region: self.region,
            ..Default::default()
        };
        let (allowed, answer) = decided(session.client.check(question).await)?;
        let text = as_text(allowed, &answer, &self.purpose, session.output.paint).join("\n");
        session.output.show(text, as_json(allowed, &answer))?;
        Ok(status(allowed))
    }
}

/// The answer to a check, and whether it is ALLOW; or why there is none, which denies too.
pub fn decided(asked: Result<Allowed, Denied>) -> Result<(bool, CheckResponse), Error> {
    match asked {
        Ok(allowed) => Ok((true, allowed.answer().clone())),
        Err(denied) => match denied.cause {
            Cause::Decided(answer) => Ok((false, *answer)),
            Cause::Unanswered(error) => Err(error),
        },
    }
}

pub fn status(allowed: bool) -> u8 {
    if allowed { exit::OK } else { exit::DENIED }
}

/// An answer line by line.
pub fn as_text(allowed: bool, answer: &CheckResponse, purpose: &str, paint: Paint) -> Vec<String> {
    let verdict = if allowed {
        paint.text(Good, "ALLOW")
    } else {
        paint.text(Bad, "DENY")
    };
    let reason = word(answer.reason().as_str_name(), "REASON_");
    let mut lines = vec![
        format!("{verdict}  {purpose}: {} ({reason})", why(answer.reason())),
        paint.fact("event", or(&answer.event_id, "none")),
        paint.fact("revision", grouped(answer.revision)),
        paint.fact("node time", moment(answer.evaluated_at.as_ref())),
        paint.fact("decision", or(&answer.decision_id, "none")),
    ];
    let part = &answer.refused_part;
    lines.extend((!part.is_empty()).then(|| paint.fact("refused", part)));
    let service = &answer.no_override_for;
    lines.extend((!service.is_empty()).then(|| {
        let text = format!("none applies: the token's principal doesn't speak for `{service}`");
        paint.fact("override", text)
    }));
    lines
}

pub fn as_json(allowed: bool, answer: &CheckResponse) -> Value {
    let decision = if allowed { "ALLOW" } else { "DENY" };
    let answer = without(json(answer), &["stamp"]);
    with(answer, json!({ "decision": decision }))
}
