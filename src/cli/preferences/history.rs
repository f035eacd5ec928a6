//! `refrain preferences` and `refrain history`: a person's current preferences and past events.

use clap::Args;
use refrain_cli_client::{
    Bad, Bold, CallerArgs, CommandResult, Dim, Good, Paint, Plain, Session, SubjectArgs,
    group_digits, json, revision, rfc3339, short_enum_name,
};
use refrain_formats::labels::describe_reason;
use refrain_proto::v1::{
    Decision, Event, EventKind, GetPreferencesRequest, GetPreferencesResponse, LinkedIdentifiers,
    ListEventsRequest, Signal,
};
use serde_json::{Value, json};

use crate::event;

#[derive(Debug, Args)]
pub struct PreferencesArgs {
    /// Require the result to reflect at least this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    min_revision: u64,

    /// Include all linked identifiers and show their subject tokens; this flag requires the `audit`
    /// permission in addition to `check`
    #[arg(long)]
    linked: bool,

    /// Region of the person: EU, a country such as DE, or a subdivision such as US-CA
    #[arg(long, value_name = "REGION", default_value = "")]
    region: String,

    #[command(flatten)]
    caller: CallerArgs,

    #[command(flatten)]
    subject: SubjectArgs,
}

#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// Maximum number of events to show, newest first
    #[arg(
        long,
        value_name = "COUNT",
        default_value_t = 100,
        value_parser = clap::value_parser!(u32).range(1..=1_000_000)
    )]
    limit: u32,

    /// Show only events before this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    before: u64,

    /// Include the events of all linked identifiers and show their subject tokens
    #[arg(long)]
    linked: bool,

    #[command(flatten)]
    caller: CallerArgs,

    #[command(flatten)]
    subject: SubjectArgs,
}

impl PreferencesArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let request = GetPreferencesRequest {
            namespace: String::new(),
            identifiers: self.subject.identifiers()?,
            schema_version: self.caller.schema_version,
            min_revision: self.min_revision,
            service: self.caller.service,
            linked: self.linked,
            region: self.region,
        };
        let response = session.client.preferences(request).await?;
        let text = as_text(&response, session.output.paint);
        let groups = linked_summary(&response.linked);
        session.output.show(groups + &text, json(&response))
    }
}

/// Formats the subject tokens of each person's linked identifiers. Returns an empty string unless
/// `--linked` was given.
fn linked_summary(linked: &[LinkedIdentifiers]) -> String {
    let linked_summary = linked.iter().map(|person| {
        let tokens = person.tokens.iter();
        let tokens = tokens.map(|token| format!("\n  {} {}", token.r#type, token.token));
        format!("Linked identifiers:{}\n\n", tokens.collect::<String>())
    });
    linked_summary.collect()
}

fn as_text(response: &GetPreferencesResponse, paint: Paint) -> String {
    let decisions = paint.table(
        &response.decisions,
        [
            ("PURPOSE", &|decision| Plain.cell(&decision.purpose)),
            ("DECISION", &|decision| match decision.decision() {
                Decision::Allow => Good.cell("ALLOW"),
                Decision::Deny | Decision::Unspecified => Bad.cell("DENY"),
            }),
            ("REASON", &|decision| {
                let is_denied = decision.decision() != Decision::Allow;
                let again =
                    is_denied.then_some(decision.ask_again_at.as_ref()).flatten().map(|at| {
                        let date = rfc3339(Some(at));
                        format!(
                            "; may be asked to opt in again on or after {}",
                            date.split('T').next().unwrap_or_default()
                        )
                    });
                let reason = if decision.depends_on_region {
                    "denied by default in some regions, and the person's region is unknown"
                } else {
                    describe_reason(decision.reason())
                };
                Plain.cell(reason.to_owned() + &again.unwrap_or_default())
            }),
        ],
    );
    let records = if response.preferences.is_empty() {
        "No recorded preferences; the defaults apply.".to_owned()
    } else {
        paint.table(
            &response.preferences,
            [
                ("RECORD", &|preference| {
                    let signalled = if preference.signalled { " (signal)" } else { "" };
                    let change = if preference.unconfirmed {
                        "UNCONFIRMED"
                    } else if preference.bounce {
                        "BOUNCE"
                    } else {
                        short_enum_name(preference.change().as_str_name(), "CHANGE_")
                    };
                    let until = preference.valid_until.as_ref();
                    let until = until.map(|at| format!(" until {}", rfc3339(Some(at))));
                    Bold.cell(format!("{change}{signalled}{}", until.unwrap_or_default()))
                }),
                ("PURPOSE", &|preference| Plain.cell(&preference.purpose)),
                ("IDENTIFIER", &|preference| match &response.linked[..] {
                    [] => Plain.cell(&preference.r#type),
                    _ => Plain.cell(format!("{} {}", preference.r#type, preference.token)),
                }),
                ("REVISION", &|preference| Plain.cell(group_digits(preference.revision))),
                ("RECEIVED", &|preference| Plain.cell(rfc3339(preference.received_at.as_ref()))),
            ],
        )
    };
    let revision = format!("as of revision {}", group_digits(response.revision));
    let regions = match &*response.regions.join(", ") {
        "" => String::new(),
        regions => format!("\n\nStored region: {regions}"),
    };
    format!("{decisions}\n\n{records}{regions}\n\n{}", paint.text(Dim, revision))
}

impl HistoryArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let request = ListEventsRequest {
            identifiers: self.subject.identifiers()?,
            schema_version: self.caller.schema_version,
            service: self.caller.service,
            linked: self.linked,
            ..Default::default()
        };
        let (mut revision, mut linked) = (0, Vec::new());
        let (events, next) = event::fetch_newest(self.limit, self.before, async |limit, before| {
            let mut request = request.clone();
            (request.page_size, request.before_revision) = (limit, before);
            let page = session.client.list_events(request).await?;
            (revision, linked) = (page.revision, page.linked);
            Ok((page.events, page.next_before_revision))
        })
        .await?;
        let json = json!({
            "revision": revision,
            "next_before_revision": next,
            "events": events.iter().map(event::as_json).collect::<Vec<Value>>(),
            "linked": linked.iter().map(json).collect::<Vec<Value>>(),
        });
        let groups = linked_summary(&linked);
        if events.is_empty() {
            return session.output.show(groups + "No events.", json);
        }
        let table = session.output.paint.table(
            &events,
            [
                ("REVISION", &|event| Plain.cell(group_digits(event.revision))),
                ("RECEIVED", &|event| Plain.cell(rfc3339(event.received_at.as_ref()))),
                ("EVENT", &|event| Bold.cell(event_label(event))),
                ("PURPOSES", &|event| Plain.cell(event::summary(event))),
                ("SIGNAL", &|event| Plain.cell(event::signal(event))),
                ("BY", &|event| Plain.cell(&event.principal)),
                ("ID", &|event| Dim.cell(&event.id)),
            ],
        );
        let older = match next {
            0 => String::new(),
            next => format!("\n\nTo see older events, use --before {next}"),
        };
        session.output.show(groups + &table + &older, json)
    }
}

/// Names the events that are stored as opt-outs, although the person did not opt out.
fn event_label(event: &Event) -> &'static str {
    if event.signal() == Signal::Unconfirmed {
        "PENDING_OPT_IN"
    } else if event.bounce && event.kind() == EventKind::OptOut {
        "BOUNCE"
    } else {
        event::kind(event)
    }
}
