//! `refrain stamp`: verifies a stamp and rechecks its decision.

use std::io::Read as _;

use clap::{Args, Subcommand};
use prost_types::Timestamp;
use refrain_cli_client::{
    Bad, CallerArgs, CommandError, CommandResult, Session, SubjectArgs, exit, group_digits,
    non_empty_or, rfc3339,
};
use refrain_client::Error;
use refrain_proto::v1::{CheckResponse, VerifyStampRequest};
use refrain_stamp::{Claims, Stamped};
use serde_json::{Value, json};

use super::check::{as_json, as_text, split_decision, status};

/// Maximum number of bytes read from standard input. Large enough for any stamp plus surrounding
/// whitespace.
const INPUT_BYTES: u64 = 16 << 10;

/// Error reasons that mean the stamp is invalid. These errors are reported as DENY.
const INVALID_STAMP_REASONS: [&str; 5] = [
    "STAMP_INVALID",
    "STAMP_EXPIRED",
    "STAMP_NAMESPACE_DIFFERS",
    "STAMP_PURPOSE_DIFFERS",
    "STAMP_SUBJECT_DIFFERS",
];

#[derive(Debug, Subcommand)]
pub enum StampCommand {
    /// Verify a stamp and check whether the data may still be used
    ///
    /// A sender could attach another person's stamp to a message. To detect this, pass the
    /// identifier found in the message, preferably as a subject token (--token). If you pass no
    /// identifier, the decision applies to the person identified in the stamp.
    ///
    /// Exits with 0 if the current decision is ALLOW and with 3 if it is DENY. Also exits with 3 if
    /// the stamp is forged, has expired, or was issued for another namespace, purpose or person.
    /// Any other exit status means that no decision was made; do not process the data.
    #[command(after_help = exit::HELP)]
    Verify(VerifyArgs),
}

#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// Stamp from the message, or `-` for standard input
    stamp: String,

    /// Purpose that the data would be used for, such as marketing.email; must be one of the stamp's
    /// purposes
    #[arg(long, value_name = "PURPOSE")]
    purpose: String,

    /// Region of the person: EU, a country such as DE, or a subdivision such as US-CA
    #[arg(long, value_name = "REGION", default_value = "")]
    region: String,

    #[command(flatten)]
    caller: CallerArgs,

    #[command(flatten)]
    subject: SubjectArgs,
}

impl StampCommand {
    pub async fn run(self, session: &Session) -> CommandResult {
        let Self::Verify(args) = self;
        let stamp = match args.stamp.as_str() {
            "-" => read_stdin()?,
            stamp => stamp.trim().to_owned(),
        };
        let request = VerifyStampRequest {
            stamp: stamp.clone(),
            service: args.caller.service,
            schema_version: args.caller.schema_version,
            purpose: args.purpose.clone(),
            namespace: String::new(),
            identifiers: args.subject.optional_identifiers()?,
            region: args.region,
        };
        match split_decision(session.client.verify_stamp(request).await) {
            Ok((allowed, response)) => {
                show(allowed, &response, &stamp, &args.purpose, session)?;
                Ok(status(allowed))
            }
            Err(error) if INVALID_STAMP_REASONS.contains(&error.reason()) => {
                show_invalid(&error, &args.purpose, session)?;
                Ok(exit::DENIED)
            }
            Err(error) => Err(error.into()),
        }
    }
}

fn read_stdin() -> Result<String, CommandError> {
    let mut bytes = Vec::new();
    let input = std::io::stdin().lock();
    input.take(INPUT_BYTES + 1).read_to_end(&mut bytes)?;
    let text = String::from_utf8(bytes).unwrap_or_default();
    let stamp = text.trim();
    if stamp.is_empty() || text.len() as u64 > INPUT_BYTES {
        return Err(CommandError::data("standard input must contain exactly one stamp"));
    }
    Ok(stamp.to_owned())
}

/// Prints the current decision and the stamp's claims. The cluster has already verified the stamp.
fn show(
    allowed: bool,
    response: &CheckResponse,
    stamp: &str,
    purpose: &str,
    session: &Session,
) -> CommandResult {
    let claims =
        Claims::unverified(stamp).map_err(|error| CommandError::other(error.to_string()))?;
    let paint = session.output.paint;
    let revision = group_digits(claims.revision);
    let summary = format!("{} as of revision {revision}", decision_label(&claims));
    let mut lines = as_text(allowed, response, purpose, paint);
    lines.extend([
        paint.field("stamp", summary),
        paint.field("issued", format_time(claims.issued_at)),
        paint.field("expires", format_time(claims.expires_at)),
        paint.field("service", non_empty_or(&claims.service, "none")),
    ]);
    let mut output = as_json(allowed, response);
    output["stamp"] = claims_json(&claims);
    session.output.show(lines.join("\n"), output)
}

fn show_invalid(error: &Error, purpose: &str, session: &Session) -> CommandResult {
    let (reason, message) = (error.reason(), error.message());
    let verdict = session.output.paint.text(Bad, "DENY");
    let text = format!("{verdict}  {purpose}: {message} ({reason})");
    let json = json!({ "decision": "DENY", "reason": reason, "message": message });
    session.output.show(text, json)
}

fn claims_json(claims: &Claims) -> Value {
    json!({
        "decision": decision_label(claims),
        "revision": claims.revision,
        "namespace": claims.namespace,
        "tokens": claims.tokens,
        "purposes": claims.purposes,
        "service": claims.service,
        "issued_at": format_time(claims.issued_at),
        "expires_at": format_time(claims.expires_at),
        "decision_id": claims.decision_id,
    })
}

fn decision_label(claims: &Claims) -> &'static str {
    match claims.decision {
        Stamped::Allow => "ALLOW",
        Stamped::Deny => "DENY",
    }
}

/// Formats a Unix time in seconds as RFC 3339.
fn format_time(seconds: u64) -> String {
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    rfc3339(Some(&Timestamp { seconds, nanos: 0 }))
}
