//! `refrain override`: temporarily suspends opt-outs, with two-person approval.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use prost_types::Timestamp;
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_cli_client::{
    Bad, Bold, CommandResult, Dim, Paint, RequestArgs, Session, SubjectArgs, group_digits, json,
    non_empty_or, pluralize, rfc3339, sanitize_line, short_enum_name, time, with,
};
use refrain_formats::labels;
use refrain_proto::v1::{
    ApproveOverrideRequest, Identifier, ListOverridesResponse, Override, OverrideScope,
    OverrideState, ProposeOverrideRequest, RevokeOverrideRequest, identifier::Form,
};
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
pub enum OverrideCommand {
    /// Propose an override for another principal to approve
    ///
    /// With an identifier such as --email, the override suspends only that person's opt-outs.
    /// Without an identifier, the override applies to everyone.
    Propose(Box<ProposeArgs>),
    /// Approve and activate an override proposed by another principal
    Approve(OverrideArgs),
    /// End an active override or withdraw a proposed one
    Revoke(OverrideArgs),
    /// List proposed, active and recently ended overrides
    ///
    /// Also shows how many decisions each override changed.
    List,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("end").required(true).args(["for", "until"]))]
pub struct ProposeArgs {
    /// Suspend opt-outs for this purpose and its descendants; may be repeated
    #[arg(long, value_name = "PURPOSE", required = true)]
    purpose: Vec<String>,

    /// Service that the override applies to; may be repeated
    #[arg(long, value_name = "NAME", required = true)]
    service: Vec<String>,

    /// Reason for the override, recorded for auditors; must not contain personal data
    #[arg(long, value_name = "TEXT")]
    reason: String,

    /// Duration of the override, such as 30m or 2h, measured from now
    #[arg(
        long = "for",
        id = "for",
        value_name = "TIME",
        value_parser = time::parse_long_duration
    )]
    lasting: Option<Duration>,

    /// End time of the override, such as 2030-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time::parse_until)]
    until: Option<Timestamp>,

    #[command(flatten)]
    request: RequestArgs,

    #[command(flatten)]
    subject: SubjectArgs,
}

#[derive(Debug, Args)]
pub struct OverrideArgs {
    /// ID of the override, as shown by `refrain override list`
    #[arg(value_name = "OVERRIDE")]
    id: String,

    #[command(flatten)]
    request: RequestArgs,
}

impl OverrideCommand {
    pub async fn run(self, session: &Session) -> CommandResult {
        let output = &session.output;
        match self {
            Self::Propose(args) => args.run(session).await,
            Self::Approve(args) => {
                let mut listed = session.client.overrides().await?.overrides.into_iter();
                let entry = listed.find(|entry| entry.override_id.eq_ignore_ascii_case(&args.id));
                let unseen = entry.unwrap_or_default().unseen_services;
                warn_of_unseen(&unseen, session);
                let request = ApproveOverrideRequest {
                    request_id: args.request.id(session),
                    override_id: args.id.clone(),
                };
                let response = session.client.approve_override(request).await?;
                let (revision, id) = (group_digits(response.revision), args.id);
                let text = format!(
                    "approved, revision {revision}; to end the override early, run `refrain \
                     override revoke {id}`"
                );
                let json = with(json(&response), json!({ "unseen_services": unseen }));
                output.show(text, json)
            }
            Self::Revoke(args) => {
                let request = RevokeOverrideRequest {
                    request_id: args.request.id(session),
                    override_id: args.id,
                };
                let response = session.client.revoke_override(request).await?;
                let changed = !response.event_id.is_empty();
                let text = if changed {
                    let revision = group_digits(response.revision);
                    format!("revoked, revision {revision}")
                } else {
                    "the override has already ended".to_owned()
                };
                output.show(text, with(json(&response), json!({ "changed": changed })))
            }
            Self::List => list(session).await,
        }
    }
}

impl ProposeArgs {
    async fn run(self, session: &Session) -> CommandResult {
        let subject = self.subject.at_most_one()?;
        // Truncate to whole seconds, so that the printed end time is exact.
        let duration_secs = self.lasting.unwrap_or_default().as_secs();
        let seconds =
            i64::try_from(SystemClock.now().0 / 1_000 + duration_secs).unwrap_or(i64::MAX);
        let end = self.until.unwrap_or(Timestamp { seconds, nanos: 0 });
        let request_id = self.request.id(session);
        // A retry must send the same end time, so the suggested retry flags use `--until` instead
        // of the relative `--for`.
        session.set_retry_flags(format!("--until {end} --request-id {request_id}"));
        let request = ProposeOverrideRequest {
            request_id,
            scope: Some(OverrideScope {
                namespace: String::new(),
                purposes: self.purpose,
                services: self.service,
                subject,
            }),
            reason: self.reason,
            expires_at: Some(end),
        };
        let response = session.client.propose_override(request).await?;
        warn_of_unseen(&response.unseen_services, session);
        let text = format!(
            "proposed; another principal must approve the override:\n  refrain override approve \
             {}\n\
             expires at {end}",
            response.override_id,
        );
        let json = with(json(&response), json!({ "expires_at": end.to_string() }));
        session.output.show(text, json)
    }
}

fn warn_of_unseen(services: &[String], session: &Session) {
    if let Some(warning) = labels::unseen_services(services) {
        session
            .output
            .note(format!("warning: {warning}\n  new callers are reported once a minute"));
    }
}

async fn list(session: &Session) -> CommandResult {
    let response = session.client.overrides().await?;
    let json = as_json(&response);
    if response.overrides.is_empty() {
        let message = "No overrides.";
        return session.output.show(message, json);
    }
    let entries = response.overrides.iter().map(|entry| as_text(entry, session.output.paint));
    session.output.show(entries.collect::<Vec<String>>().join("\n\n"), json)
}

fn as_text(entry: &Override, paint: Paint) -> String {
    let (tone, end) = match entry.state() {
        // Highlight active overrides.
        OverrideState::Active => (Bad, "until"),
        OverrideState::Proposed => (Bold, "would end"),
        _ => (Dim, "scheduled end"),
    };
    let state = paint.text(tone, short_enum_name(entry.state().as_str_name(), "OVERRIDE_STATE_"));
    let id = paint.text(Bold, &entry.override_id);
    let scope = entry.scope.clone().unwrap_or_default();
    let target = match &scope.subject {
        None => "all opt-outs".to_owned(),
        Some(subject) => format!("opt-outs by {} {}", subject.r#type, token(subject)),
    };
    let suspends = format!("{target} for {}", scope.purposes.join(", "));
    let proposed = format!("{}, {}", entry.proposed_by, rfc3339(entry.proposed_at.as_ref()));
    let mut lines = vec![
        format!("{state}  {id}  {end} {}", rfc3339(entry.expires_at.as_ref())),
        paint.field("suspends", suspends),
        paint.field("namespace", &scope.namespace),
        paint.field("services", scope.services.join(", ")),
        paint.field("reason", sanitize_line(&entry.reason)),
        paint.field("proposed", proposed),
        paint.field("approved", non_empty_or(&entry.approved_by, "no")),
        paint.field("allowed", format_allowed_counts(entry)),
    ];
    let warning = labels::unseen_services(&entry.unseen_services);
    lines.extend(warning.map(|warning| paint.field("warning", warning)));
    lines.join("\n")
}

fn format_allowed_counts(entry: &Override) -> String {
    let total: u64 = entry.lifted.iter().map(|by| by.count).sum();
    if total == 0 {
        return "0 decisions so far".to_owned();
    }
    let by = entry.lifted.iter().map(|by| {
        let service = non_empty_or(&by.service, "(unnamed)");
        format!("{service} {}", group_digits(by.count))
    });
    let by: Vec<String> = by.collect();
    format!("{}: {}", pluralize(total, "decision"), by.join(", "))
}

fn token(subject: &Identifier) -> &str {
    match &subject.form {
        Some(Form::Token(token)) => token,
        _ => "",
    }
}

/// Converts the response to JSON, moving the fields of each override's `scope` up into the override
/// object.
fn as_json(response: &ListOverridesResponse) -> Value {
    let overrides = response.overrides.iter().cloned().map(|mut entry| {
        let mut scope = entry.scope.take().unwrap_or_default();
        let subject = scope.subject.take();
        let subject =
            subject.map(|subject| json!({ "type": subject.r#type, "token": token(&subject) }));
        with(with(json(&entry), json(&scope)), json!({ "subject": subject }))
    });
    let overrides: Vec<Value> = overrides.collect();
    with(json(response), json!({ "overrides": overrides }))
}

#[cfg(test)]
mod tests {
    use refrain_client::identifier;
    use refrain_proto::v1::ServiceCount;

    use super::*;

    #[test]
    fn allowed_decisions_are_summed_and_listed_by_service() {
        let summary = |counts: &[u64]| {
            let lifted =
                counts.iter().map(|&count| ServiceCount { service: "shop".to_owned(), count });
            let lifted = lifted.collect();
            format_allowed_counts(&Override { lifted, ..Override::default() })
        };
        assert_eq!(summary(&[]), "0 decisions so far");
        assert_eq!(summary(&[1]), "1 decision: shop 1");
        assert_eq!(summary(&[1, 1]), "2 decisions: shop 1, shop 1");
    }
    #[test]
    fn json_flattens_scope_into_override() {
        let scope = OverrideScope {
            namespace: "acme".to_owned(),
            purposes: vec!["sale".to_owned()],
            services: vec!["shop".to_owned()],
            subject: Some(identifier::token("email", "1:ab")),
        };
        let active = Override {
            override_id: "an id".to_owned(),
            state: OverrideState::Active.into(),
            scope: Some(scope),
            ..Override::default()
        };
        let response =
            ListOverridesResponse { overrides: vec![active], revision: 7, evaluated_at: None };
        let expected = json!({
            "overrides": [{
                "override_id": "an id",
                "state": "ACTIVE",
                "namespace": "acme",
                "purposes": ["sale"],
                "services": ["shop"],
                "subject": { "type": "email", "token": "1:ab" },
                "reason": "",
                "expires_at": "",
                "proposed_by": "",
                "approved_by": "",
                "proposed_at": "",
                "lifted": [],
                "unseen_services": [],
            }],
            "revision": 7,
            "evaluated_at": "",
        });
        assert_eq!(as_json(&response), expected);
    }
}
