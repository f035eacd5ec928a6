//! `refrain anomalies`: lists unusual activity and configures the detection thresholds.

use clap::{Args, Subcommand};
use refrain_cli_client::{
    Bad, Bold, CommandResult, EventArgs, Paint, Plain, Session, group_digits, json, one_of,
    rfc3339, short_enum_name,
};
use refrain_proto::v1::{
    AnomalyKind, AnomalySettings, ConfigureAnomaliesRequest, Event, ListAnomaliesRequest,
};
use serde_json::json;

use crate::event;

const KINDS: [(&str, &str); 6] = [
    ("flapping", "A person switched repeatedly between opt-out and opt-in"),
    ("many-changes", "A person's preferences changed unusually often"),
    ("burst", "A caller made an unusually large number of changes"),
    ("repeated", "The same request was repeated many times"),
    ("import-size", "An import was much larger or much smaller than the caller's previous import"),
    ("shared-identifier", "A write joined two accounts, or a person has too many identifiers"),
];

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct AnomaliesArgs {
    #[command(subcommand)]
    settings: Option<Settings>,

    /// Show only anomalies of this kind
    #[arg(
        long,
        value_name = "KIND",
        value_parser = one_of("ANOMALY_KIND_", &KINDS, AnomalyKind::from_str_name)
    )]
    kind: Option<AnomalyKind>,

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

#[derive(Debug, Subcommand)]
enum Settings {
    /// Show or change the cluster's anomaly thresholds
    ///
    /// Settings that are not specified keep their current values.
    Settings(SettingsArgs),
}

/// Thresholds to change. Omitted settings keep their current values.
#[derive(Debug, Args)]
struct SettingsArgs {
    /// Time window for counting changes to one person's preferences, in seconds (1 to 3600)
    #[arg(long, value_name = "SECONDS")]
    subject_window: Option<u32>,

    /// Report an anomaly after this many changes to one person's preferences within the window; 0
    /// to disable
    #[arg(long, value_name = "COUNT")]
    subject_changes: Option<u32>,

    /// Report an anomaly after one person switches between opt-out and opt-in this many times; 0 to
    /// disable
    #[arg(long, value_name = "COUNT")]
    subject_turns: Option<u32>,

    /// Time window for counting changes by one caller, in seconds (1 to 3600)
    #[arg(long, value_name = "SECONDS")]
    caller_window: Option<u32>,

    /// Report an anomaly after this many changes by one caller within the window; 0 to disable
    #[arg(long, value_name = "COUNT")]
    caller_changes: Option<u32>,

    /// Time window for counting repeats of the same request, in seconds (1 to 3600)
    #[arg(long, value_name = "SECONDS")]
    repeat_window: Option<u32>,

    /// Report an anomaly after this many repeats of the same request within the window; 0 to
    /// disable
    #[arg(long, value_name = "COUNT")]
    repeats: Option<u32>,

    /// Report an anomaly if an import is this many times larger or smaller than the previous
    /// import; 0 to disable
    #[arg(long, value_name = "FACTOR")]
    import_factor: Option<u32>,

    /// Minimum number of rows for --import-factor to apply; no anomaly is reported if the current
    /// and previous imports are both smaller than this
    #[arg(long, value_name = "ROWS")]
    import_rows: Option<u32>,
}

impl AnomaliesArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        if let Some(Settings::Settings(args)) = self.settings {
            return args.run(session).await;
        }
        let mut request = ListAnomaliesRequest {
            namespace: self.events.of_namespace,
            kind: self.kind.unwrap_or_default().into(),
            since: self.events.since,
            ..Default::default()
        };
        let anomaly_of = |event: &Event| event.anomaly.clone().unwrap_or_default();
        let within = |event: &Event| match anomaly_of(event).window_s {
            0 => format!("previously {}", group_digits(anomaly_of(event).expected)),
            seconds => format!("{seconds} s"),
        };
        event::list(
            self.limit,
            async |limit, before| {
                (request.limit, request.before_revision) = (limit, before);
                let page = session.client.anomalies(request.clone()).await?;
                Ok((page.events, page.next_before_revision))
            },
            ("anomalies", event::anomaly),
            "No anomalies.",
            [
                ("KIND", &|event| {
                    Bad.cell(short_enum_name(
                        anomaly_of(event).kind().as_str_name(),
                        "ANOMALY_KIND_",
                    ))
                }),
                ("COUNT", &|event| Plain.cell(group_digits(anomaly_of(event).count))),
                ("WITHIN", &|event| Plain.cell(within(event))),
                ("CALLER", &|event| Bold.cell(&event.principal)),
                ("SUBJECT", &|event| Plain.cell(anomaly_of(event).token)),
                ("NAMESPACE", &|event| Plain.cell(&event.namespace)),
                ("FOUND", &|event| Plain.cell(rfc3339(event.received_at.as_ref()))),
                ("EVENT", &|event| Plain.cell(&event.id)),
            ],
            &session.output,
        )
        .await
    }
}

impl SettingsArgs {
    async fn run(self, session: &Session) -> CommandResult {
        let client = &session.client;
        let current = client.anomaly_settings().await?;
        let next = AnomalySettings {
            subject_window_s: self.subject_window.unwrap_or(current.subject_window_s),
            subject_changes: self.subject_changes.unwrap_or(current.subject_changes),
            subject_turns: self.subject_turns.unwrap_or(current.subject_turns),
            caller_window_s: self.caller_window.unwrap_or(current.caller_window_s),
            caller_changes: self.caller_changes.unwrap_or(current.caller_changes),
            repeat_window_s: self.repeat_window.unwrap_or(current.repeat_window_s),
            repeats: self.repeats.unwrap_or(current.repeats),
            import_factor: self.import_factor.unwrap_or(current.import_factor),
            import_rows: self.import_rows.unwrap_or(current.import_rows),
        };
        let request = ConfigureAnomaliesRequest { request_id: String::new(), settings: Some(next) };
        let changed = next != current && client.configure_anomalies(request).await?.changed;
        let text = format_settings(&next, changed, session.output.paint);
        session.output.show(text, json!({ "changed": changed, "settings": json(&next) }))
    }
}

fn format_settings(settings: &AnomalySettings, changed: bool, paint: Paint) -> String {
    let rows = group_digits(settings.import_rows.into());
    let times = format!(
        "times larger or smaller than the previous import (if either has at least \
        {rows} rows)"
    );
    let (subject, caller) = (Some(settings.subject_window_s), Some(settings.caller_window_s));
    let kinds = [
        ("flapping", settings.subject_turns, "turns", subject),
        ("many_changes", settings.subject_changes, "changes", subject),
        ("burst", settings.caller_changes, "changes", caller),
        ("repeated", settings.repeats, "repeats", Some(settings.repeat_window_s)),
        ("import_size", settings.import_factor, &times, None),
    ];
    let table = paint.table(
        &kinds,
        [
            ("KIND", &|(kind, ..)| Bold.cell(kind)),
            ("THRESHOLD", &|(_, count, unit, _)| {
                Plain.cell(match *count {
                    0 => "never".to_owned(),
                    count => format!("{} {unit}", group_digits(count.into())),
                })
            }),
            ("WITHIN", &|(.., window)| {
                Plain.cell(window.map_or_else(|| "-".to_owned(), |seconds| format!("{seconds} s")))
            }),
        ],
    );
    let footer = if changed { "\n\nUpdated on all nodes." } else { "" };
    table + footer
}
