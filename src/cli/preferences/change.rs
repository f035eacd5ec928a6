//! `refrain opt-out` and `refrain opt-in`.

use std::path::PathBuf;

use clap::Args;
use prost_types::Timestamp;
use refrain_cli_client::{
    CallerArgs, CommandError, CommandResult, Good, JOINED_ACCOUNTS, RequestArgs, Session,
    SubjectArgs, exit, group_digits, json, one_of, revision, rfc3339, time, without,
};
use refrain_formats::labels;
use refrain_proto::v1::{
    Channel, Evidence, Receipt, RemainingOptOut, SetOptInRequest, SetOptOutRequest,
    SetOptOutResponse, Signal,
};

use crate::proof::journal;

/// Maximum size of an evidence statement, matching the cluster's limit.
const STATEMENT_BYTES_MAX: u64 = 4_096;

const SIGNALS: [(&str, &str); 5] = [
    ("user", "A choice that the person made in a product's UI"),
    ("gpc", "Global Privacy Control"),
    ("list-unsubscribe", "One-click unsubscribe"),
    ("operator", "A member of staff or a cluster operator"),
    ("probe", "A synthetic change that tests the cluster"),
];

const CHANNELS: [(&str, &str); 7] = [
    ("email", "An email"),
    ("phone", "A phone call"),
    ("letter", "A letter or a paper form"),
    ("chat", "A chat or a support form"),
    ("in-person", "A request made in person"),
    ("agent", "The person's authorized agent"),
    ("other", "Any other channel"),
];

#[derive(Debug, Args)]
pub struct OptOutArgs {
    /// Channel through which the request reached staff; sets the signal to `operator`
    #[arg(
        long,
        value_name = "CHANNEL",
        conflicts_with = "signal",
        value_parser = one_of("CHANNEL_", &CHANNELS, Channel::from_str_name)
    )]
    channel: Option<Channel>,

    /// Ticket number or other reference, which is stored encrypted like evidence
    #[arg(long, value_name = "TEXT", requires = "channel")]
    reference: Option<String>,

    #[command(flatten)]
    change: ChangeArgs,
}

/// Flags shared by `opt-out` and `opt-in`.
#[derive(Debug, Args)]
pub struct ChangeArgs {
    /// Purpose to change, such as marketing.email; may be repeated
    #[arg(long, value_name = "PURPOSE")]
    purpose: Vec<String>,

    /// Change all non-essential purposes; same as --purpose '*'
    #[arg(long)]
    all: bool,

    /// Source of the person's choice
    #[arg(
        long,
        default_value = "user",
        value_name = "SIGNAL",
        value_parser = one_of("SIGNAL_", &SIGNALS, Signal::from_str_name)
    )]
    signal: Signal,

    /// Time at which the person made the choice, if in the past
    ///
    /// Use this flag to record, for example, the date on a paper form. Accepts a timestamp
    /// (2026-01-31T12:00:00Z), a date (2026-01-31) or a duration before now (1h, 7d).
    ///
    /// The choice counts from this time, so it does not cancel a newer one. A date means the end of
    /// that day in UTC for an opt-out, and its start for an opt-in.
    #[arg(long, value_name = "TIME", value_parser = time::ChoiceTime::parse)]
    said_at: Option<time::ChoiceTime>,

    /// Region to record for the person: EU, a country such as DE, or a subdivision such as US-CA
    #[arg(long, value_name = "REGION", default_value = "")]
    region: String,

    #[command(flatten)]
    request: RequestArgs,

    /// Apply the change only if the cluster has reached this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    min_revision: u64,

    /// Fail unless the person's most recent event has this revision
    ///
    /// Use this flag to detect concurrent changes. On a mismatch, an opt-in is rejected, but an
    /// opt-out is still applied. To find the revision, run `refrain preferences --output json`.
    #[arg(long, value_name = "REVISION", value_parser = revision)]
    if_last_revision: Option<u64>,

    #[command(flatten)]
    caller: CallerArgs,

    /// Write a receipt for the change to this file, for use with `refrain verify`
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,

    #[command(flatten)]
    subject: SubjectArgs,
}

#[derive(Debug, Args)]
pub struct OptInArgs {
    /// Evidence of consent: a description of the prompt that the person saw and the action they
    /// took
    #[arg(long, value_name = "TEXT", conflicts_with = "evidence_file")]
    evidence: Option<String>,

    /// Read the evidence from this file (UTF-8, at most 4,096 bytes)
    #[arg(long, value_name = "FILE")]
    evidence_file: Option<PathBuf>,

    /// IP address of the person, stored with the evidence
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    ip_address: String,

    /// User agent of the person's browser, stored with the evidence
    #[arg(long, value_name = "TEXT", default_value = "")]
    user_agent: String,

    /// Number of days until the consent expires and must be renewed [default: no expiry]
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=36_500))]
    valid_for: Option<u32>,

    /// Version of the consent text that the person saw; required if the purpose specifies a version
    #[arg(long, value_name = "VERSION", default_value = "")]
    consent_text: String,

    /// Require the person to confirm the opt-in (double opt-in)
    ///
    /// Prints the path of a confirmation link for you to send to the person. Until the person
    /// confirms, their existing preferences stay in effect. If the person has no preference for a
    /// purpose in this opt-in, checks for that purpose return DENY in the meantime.
    #[arg(long)]
    confirm: bool,

    /// Instead of recording an opt-in, remove the person from this imported opt-out list for the
    /// given purposes
    #[arg(
        long,
        value_name = "NAME",
        default_value = "",
        conflicts_with_all = ["confirm", "valid_for", "consent_text"]
    )]
    list: String,

    #[command(flatten)]
    change: ChangeArgs,
}

impl OptOutArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let receipt = self.change.receipt.clone();
        let said_at = self.change.said_at.and_then(time::ChoiceTime::latest);
        let mut request = self.change.request(said_at, session)?;
        if let Some(channel) = self.channel {
            request.set_signal(Signal::Operator);
            request.set_channel(channel);
            request.reference = self.reference.unwrap_or_default();
        }
        let purposes = request.purposes.clone();
        let response = session.client.opt_out(request).await?;
        let is_in_effect = response.outranked_purposes.is_empty();
        let action = if is_in_effect { "opted out of" } else { "recorded an earlier opt-out of" };
        finish(response, action, &purposes, &[], receipt, session)
    }
}

impl ChangeArgs {
    fn request(
        self,
        said_at: Option<Timestamp>,
        session: &Session,
    ) -> Result<SetOptOutRequest, CommandError> {
        let mut purposes = self.purpose;
        purposes.extend(self.all.then(|| "*".to_owned()));
        if purposes.is_empty() {
            let message = "no purpose specified; use --purpose PURPOSE or --all";
            return Err(CommandError::usage(message));
        }
        let request_id = self.request.id(session);
        if let Some(at) = said_at {
            // A retry must send the same timestamp. In the suggested retry flags, replace a
            // relative value such as `7d` with the absolute time.
            session.set_retry_flags(format!("--said-at {at} --request-id {request_id}"));
        }
        Ok(SetOptOutRequest {
            request_id,
            namespace: String::new(),
            identifiers: self.subject.identifiers()?,
            purposes,
            signal: self.signal.into(),
            schema_version: self.caller.schema_version,
            min_revision: self.min_revision,
            service: self.caller.service,
            if_last_revision: self.if_last_revision,
            receipt: self.receipt.is_some(),
            expressed_at: said_at,
            region: self.region,
            ..SetOptOutRequest::default()
        })
    }
}

impl OptInArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let evidence = Evidence {
            statement: self.statement()?,
            ip_address: self.ip_address,
            user_agent: self.user_agent,
        };
        let receipt = self.change.receipt.clone();
        let said_at = self.change.said_at.map(|time| time.earliest);
        let change = self.change.request(said_at, session)?;
        let purposes = change.purposes.clone();
        let request = SetOptInRequest {
            request_id: change.request_id,
            namespace: change.namespace,
            identifiers: change.identifiers,
            purposes: change.purposes,
            signal: change.signal,
            schema_version: change.schema_version,
            min_revision: change.min_revision,
            evidence: Some(evidence),
            service: change.service,
            if_last_revision: change.if_last_revision,
            receipt: change.receipt,
            expressed_at: change.expressed_at,
            region: change.region,
            valid_for_days: self.valid_for.unwrap_or_default(),
            consent_text: self.consent_text,
            confirm: self.confirm,
            list: self.list.clone(),
        };
        let is_backdated = request.expressed_at.is_some();
        let mut response = session.client.opt_in(request).await.map_err(|error| {
            let failure = CommandError::from(error);
            if is_backdated && failure.reason() == "OPTED_OUT_SINCE" {
                failure
                    .reworded("the person opted out after the time in --said-at, so the opt-out stays in effect")
                    .advise("only a consent that is newer than the opt-out revokes it")
            } else {
                failure
            }
        })?;
        if self.confirm {
            let (path, purpose_list) = (&response.confirmation_path, purposes.join(", "));
            let status = format!(
                "until the person confirms the opt-in, earlier preferences apply, and purposes \
                 without one are denied: {purpose_list}"
            );
            let text = format!(
                "{status}\n\
                 Append this path to your cluster's public URL and send the resulting link to the \
                 person:\n\
                 {path}"
            );
            let proof = response.receipt.take().ok_or(response.receipt_missing.clone());
            let fields = without(json(&response), &["receipt_missing"]);
            session.output.show(text, fields)?;
            return write_receipt(proof, response.revision, receipt, session);
        }
        let remaining = response.remaining_opt_outs;
        let response = SetOptOutResponse {
            event_id: response.event_id,
            revision: response.revision,
            changed: response.changed,
            received_at: response.received_at,
            request_id: response.request_id,
            receipt: response.receipt,
            receipt_missing: response.receipt_missing,
            committed: response.committed,
            effective: response.effective,
            joined_accounts: response.joined_accounts,
            warnings: response.warnings,
            outranked_purposes: Vec::new(),
        };
        let action = match &*self.list {
            "" => "opted in to".to_owned(),
            list => format!("removed from the list {list} for"),
        };
        let exit = finish(response, &action, &purposes, &remaining, receipt, session)?;
        if !self.list.is_empty() && !remaining.is_empty() {
            session.output.note(
                "if the person's row had other identifiers, such as a phone number, remove those \
                 from the list too",
            );
        }
        Ok(exit)
    }

    fn statement(&self) -> Result<String, CommandError> {
        let Some(path) = &self.evidence_file else {
            return self.evidence.clone().ok_or_else(|| {
                CommandError::usage(
                    "an opt-in requires evidence of consent; use --evidence TEXT or \
                     --evidence-file FILE",
                )
            });
        };
        let display_path = path.display();
        let unreadable = |error| CommandError::data(format!("cannot read {display_path}: {error}"));
        let size = std::fs::metadata(path).map_err(unreadable)?.len();
        if size > STATEMENT_BYTES_MAX {
            return Err(CommandError::data(format!(
                "{display_path} is {size} bytes, but evidence is limited to {STATEMENT_BYTES_MAX} \
                 bytes"
            )));
        }
        let bytes = std::fs::read(path).map_err(unreadable)?;
        let text = String::from_utf8(bytes).map_err(|_| {
            CommandError::data(format!(
                "{display_path} is not valid UTF-8; evidence must be plain text"
            ))
        })?;
        Ok(text.trim_end().to_owned())
    }
}

/// Prints the result of a change, and writes its receipt if one was requested.
fn finish(
    mut response: SetOptOutResponse,
    action: &str,
    purposes: &[String],
    remaining: &[RemainingOptOut],
    path: Option<PathBuf>,
    session: &Session,
) -> CommandResult {
    let receipt = response.receipt.take().ok_or(response.receipt_missing.clone());
    let paint = session.output.paint;
    let action = if response.changed {
        paint.text(Good, action)
    } else {
        format!("nothing changed, already {action}")
    };
    let mut lines = vec![
        format!("{action} {}", purposes.join(", ")),
        paint.field("event", &response.event_id),
        paint.field("revision", group_digits(response.revision)),
        paint.field("received", rfc3339(response.received_at.as_ref())),
    ];
    lines.extend(response.joined_accounts.then(|| JOINED_ACCOUNTS.to_owned()));
    lines.extend(labels::remaining_opt_outs(remaining));
    lines.extend(labels::outranked_purposes(&response.outranked_purposes));
    let mut fields = without(json(&response), &["receipt_missing"]);
    if response.outranked_purposes.is_empty() {
        fields = without(fields, &["outranked_purposes"]);
    }
    if !remaining.is_empty() {
        fields["remaining_opt_outs"] = remaining.iter().map(json).collect();
    }
    session.output.show(lines.join("\n"), fields)?;
    write_receipt(receipt, response.revision, path, session)
}

/// Writes the receipt to `path`, if given. Fails with a hint if the receipt is not available yet.
fn write_receipt(
    receipt: Result<Receipt, String>,
    revision: u64,
    path: Option<PathBuf>,
    session: &Session,
) -> CommandResult {
    let Some(path) = path else {
        return Ok(exit::OK);
    };
    let hint = format!("fetch the receipt with `refrain receipt {revision} --out FILE`");
    let receipt = receipt.map_err(|reason| {
        let reason =
            format!("the change was applied, but its receipt is not available yet ({reason})");
        CommandError::other(reason).advise(&hint)
    })?;
    journal::write(&receipt, &path, &session.output)
        .map_err(|failure| failure.advise(format!("the change was applied; {hint}")))?;
    Ok(exit::OK)
}
