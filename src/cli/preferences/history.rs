//! `refrain preferences` and `refrain history`: a person's preferences, and how they came about.

use clap::Args;
use refrain::proto::v1::{
    Decision, GetPreferencesRequest, GetPreferencesResponse, LinkedIdentifiers, ListEventsRequest,
};
use refrain_formats::words::why;
use serde_json::{Value, json};

use crate::cli::program::{
    Bad, Bold, CallerArgs, Dim, Ended, Good, Paint, Plain, Session, SubjectArgs, event, grouped,
    json, moment, revision, word,
};

#[derive(Debug, Args)]
pub struct PreferencesArgs {
    /// Answer from a state that includes this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    min_revision: u64,

    /// Answer for all identifiers that are linked to those given, and show their tokens; needs the permission `audit` too
    #[arg(long)]
    linked: bool,

    /// Where the person is: EU, a country such as DE, or a part of one such as US-CA
    #[arg(long, value_name = "REGION", default_value = "")]
    region: String,

    #[command(flatten)]
    caller: CallerArgs,

    #[command(flatten)]
    subject: SubjectArgs,
}

#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// The most events to show, newest first
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    limit: u32,

    /// Only events before this revision
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    before: u64,

    /// Show the events of all identifiers that are linked to those given, and their tokens
    #[arg(long)]
    linked: bool,

    #[command(flatten)]
    caller: CallerArgs,

    #[command(flatten)]
    subject: SubjectArgs,
}

impl PreferencesArgs {
    pub async fn run(self, session: &Session) -> Ended {
        let request = GetPreferencesRequest {
            namespace: String::new(),
            identifiers: self.subject.identifiers()?,
            schema_version: self.caller.schema_version,
            min_revision: self.min_revision,
            service: self.caller.service,
            linked: self.linked,
            region: self.region,
        };
        let standing = session.client.preferences(request).await?;
        let text = as_text(&standing, session.output.paint);
        let persons = persons(&standing.linked);
        session.output.show(persons + &text, json(&standing))
    }
}

/// The identifiers of each person, by their tokens; nothing unless that was asked for.
fn persons(linked: &[LinkedIdentifiers]) -> String {
    let persons = linked.iter().map(|person| {
        let tokens = person.tokens.iter();
        let tokens = tokens.map(|it| format!("\n  {} {}", it.r#type, it.token));
        format!("One person:{}\n\n", tokens.collect::<String>())
    });
    persons.collect()
}

fn as_text(standing: &GetPreferencesResponse, paint: Paint) -> String {
    let decisions = paint.table(
        &standing.decisions,
        [
            ("PURPOSE", &|it| Plain.cell(&it.purpose)),
            ("DECISION", &|it| match it.decision() {
                Decision::Allow => Good.cell("ALLOW"),
                Decision::Deny | Decision::Unspecified => Bad.cell("DENY"),
            }),
            ("WHY", &|it| {
                let again = it.ask_again_at.as_ref().map(|at| {
                    let date = moment(Some(at));
                    format!(
                        "; may be asked again from {}",
                        date.split('T').next().unwrap_or_default()
                    )
                });
                Plain.cell(why(it.reason()).to_owned() + &again.unwrap_or_default())
            }),
        ],
    );
    let records = if standing.preferences.is_empty() {
        "No records: the defaults decide.".to_owned()
    } else {
        paint.table(
            &standing.preferences,
            [
                ("RECORD", &|it| {
                    let signalled = if it.signalled { " (signal)" } else { "" };
                    let change = if it.unconfirmed {
                        "UNCONFIRMED"
                    } else {
                        word(it.change().as_str_name(), "CHANGE_")
                    };
                    let until = it.valid_until.as_ref();
                    let until = until.map(|at| format!(" until {}", moment(Some(at))));
                    Bold.cell(format!("{change}{signalled}{}", until.unwrap_or_default()))
                }),
                ("PURPOSE", &|it| Plain.cell(&it.purpose)),
                ("OF", &|it| match &standing.linked[..] {
                    [] => Plain.cell(&it.r#type),
                    _ => Plain.cell(format!("{} {}", it.r#type, it.token)),
                }),
                ("REVISION", &|it| Plain.cell(grouped(it.revision))),
                ("RECEIVED", &|it| {
                    Plain.cell(moment(it.received_at.as_ref()))
                }),
            ],
        )
    };
    let revision = format!("as of revision {}", grouped(standing.revision));
    format!("{decisions}\n\n{records}\n\n{}", paint.text(Dim, revision))
}

impl HistoryArgs {
    pub async fn run(self, session: &Session) -> Ended {
        let request = ListEventsRequest {
            identifiers: self.subject.identifiers()?,
            schema_version: self.caller.schema_version,
            service: self.caller.service,
            linked: self.linked,
            ..Default::default()
        };
        let (mut revision, mut linked) = (0, Vec::new());
        let (events, next) = event::newest(self.limit, self.before, async |limit, before| {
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
        let persons = persons(&linked);
        if events.is_empty() {
            return session.output.show(persons + "No events.", json);
        }
        let table = session.output.paint.table(
            &events,
            [
                ("REVISION", &|it| Plain.cell(grouped(it.revision))),
                ("RECEIVED", &|it| {
                    Plain.cell(moment(it.received_at.as_ref()))
                }),
                ("EVENT", &|it| Bold.cell(event::kind(it))),
                ("PURPOSES", &|it| Plain.cell(event::about(it))),
                ("SIGNAL", &|it| Plain.cell(event::signal(it))),
                ("BY", &|it| Plain.cell(&it.principal)),
                ("ID", &|it| Dim.cell(&it.id)),
            ],
        );
        let older = match next {
            0 => String::new(),
            next => format!("\n\nolder ones: --before {next}"),
        };
        session.output.show(persons + &table + &older, json)
    }
}
