//! `refrain check`: checks whether a person's data may be used for a purpose.

use clap::Args;
use refrain_cli_client::{
    Bad, CallerArgs, CommandResult, Good, Paint, Session, SubjectArgs, exit, group_digits, json,
    non_empty_or, revision, rfc3339, short_enum_name, with, without,
};
use refrain_client::{Allowed, Cause, Denied, Error};
use refrain_formats::labels::{describe_reason, is_veto};
use refrain_proto::v1::{CheckRequest, CheckResponse, Decision};
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Purpose that the data would be used for, such as marketing.email
    #[arg(long, value_name = "PURPOSE")]
    purpose: String,

    /// Region of the person: EU, a country such as DE, or a subdivision such as US-CA
    #[arg(long, value_name = "REGION", default_value = "")]
    region: String,

    /// Say which identifier and statement decided, and what would change the answer
    ///
    /// Links and history require the `audit` permission.
    #[arg(long)]
    explain: bool,

    #[command(flatten)]
    caller: CallerArgs,

    /// Require the result to reflect at least this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    min_revision: u64,

    #[command(flatten)]
    subject: SubjectArgs,
}

impl CheckArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let request = CheckRequest {
            identifiers: self.subject.identifiers()?,
            purpose: self.purpose.clone(),
            service: self.caller.service,
            min_revision: self.min_revision,
            schema_version: self.caller.schema_version,
            region: self.region,
            ..Default::default()
        };
        if self.explain {
            return explain(request, session).await;
        }
        let (allowed, response) = split_decision(session.client.check(request).await)?;
        let text = as_text(allowed, &response, &self.purpose, session.output.paint).join("\n");
        session.output.show(text, as_json(allowed, &response))?;
        Ok(status(allowed))
    }
}

async fn explain(check: CheckRequest, session: &Session) -> CommandResult {
    let purpose = check.purpose.clone();
    let response = session.client.explain(check).await?;
    let explanation = response.explanation.unwrap_or_default();
    let check = response.check.unwrap_or_default();
    let allowed = check.decision() == Decision::Allow;
    let cause =
        if is_veto(&explanation) { "the group opted out" } else { describe_reason(check.reason()) };
    let mut lines = with_cause(allowed, &check, (&purpose, cause), session.output.paint);
    lines.push(String::new());
    lines.extend(explanation.sentences.iter().cloned());
    let json = with(as_json(allowed, &check), json!({ "explanation": json(&explanation) }));
    session.output.show(lines.join("\n"), json)?;
    Ok(status(allowed))
}

/// Splits a check result into an "allowed" flag and the response. Returns an error if no decision
/// was made. Callers must treat that error as DENY.
pub fn split_decision(result: Result<Allowed, Denied>) -> Result<(bool, CheckResponse), Error> {
    match result {
        Ok(allowed) => Ok((true, allowed.into_answer())),
        Err(denied) => match denied.cause {
            Cause::Decided(response) => Ok((false, *response)),
            Cause::Unanswered(error) => Err(error),
        },
    }
}

pub fn status(allowed: bool) -> u8 {
    if allowed { exit::OK } else { exit::DENIED }
}

/// Formats a decision as lines of text.
pub fn as_text(
    allowed: bool,
    response: &CheckResponse,
    purpose: &str,
    paint: Paint,
) -> Vec<String> {
    with_cause(allowed, response, (purpose, describe_reason(response.reason())), paint)
}

fn with_cause(
    allowed: bool,
    response: &CheckResponse,
    (purpose, cause): (&str, &str),
    paint: Paint,
) -> Vec<String> {
    let verdict = if allowed { paint.text(Good, "ALLOW") } else { paint.text(Bad, "DENY") };
    let reason = short_enum_name(response.reason().as_str_name(), "REASON_");
    let mut lines = vec![
        format!("{verdict}  {purpose}: {cause} ({reason})"),
        paint.field("event", non_empty_or(&response.event_id, "none")),
        paint.field("revision", group_digits(response.revision)),
        paint.field("node time", rfc3339(response.evaluated_at.as_ref())),
        paint.field("decision", non_empty_or(&response.decision_id, "none")),
    ];
    let part = &response.refused_part;
    lines.extend((!part.is_empty()).then(|| paint.field("denied by", part)));
    let id = &response.override_id;
    lines.extend((!id.is_empty()).then(|| paint.field("override", id)));
    let service = &response.no_override_for;
    lines.extend((!service.is_empty()).then(|| {
        let text =
            format!("not applied: the caller is not authorized to act for service `{service}`");
        paint.field("override", text)
    }));
    lines
}

pub fn as_json(allowed: bool, response: &CheckResponse) -> Value {
    let decision = if allowed { "ALLOW" } else { "DENY" };
    let response = without(json(response), &["stamp"]);
    with(response, json!({ "decision": decision }))
}
