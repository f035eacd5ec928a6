//! `refrain watch`: streams events as they happen.

use std::pin::pin;

use clap::Args;
use futures::StreamExt as _;
use refrain_cli_client::{
    Bold, CallerArgs, CommandError, CommandResult, Dim, Format, Paint, Session, exit, group_digits,
    json, revision, rfc3339, short_enum_name, without,
};
use refrain_client::Seen;
use refrain_proto::v1::{Standing, WatchRequest};
use serde_json::{Value, json};

use crate::event;

#[derive(Debug, Args)]
pub struct WatchArgs {
    /// Start at this revision; use 1 for all events [default: new events only]
    #[arg(long, value_name = "REVISION", default_value_t = 0, value_parser = revision)]
    from: u64,

    /// Print the current preferences before streaming events
    #[arg(long, conflicts_with = "from")]
    snapshot: bool,

    /// Exit at the end of the snapshot; the status is 0 only if the snapshot is complete
    #[arg(long, requires = "snapshot", conflicts_with_all = ["from", "limit"])]
    no_follow: bool,

    /// Show only events for this purpose, its ancestors, its descendants and the purposes that
    /// also deny it; may be repeated
    #[arg(long, value_name = "PURPOSE")]
    purpose: Vec<String>,

    /// Stop after this many events
    #[arg(long, value_name = "COUNT")]
    limit: Option<u64>,

    /// Also print heartbeats; each one confirms that all events up to a given revision have been
    /// printed
    #[arg(long)]
    heartbeats: bool,

    #[command(flatten)]
    caller: CallerArgs,
}

impl WatchArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let request = WatchRequest {
            from_revision: self.from,
            snapshot: self.snapshot,
            namespaces: session.flags.namespace.clone().into_iter().collect(),
            purposes: self.purpose,
            schema_version: self.caller.schema_version,
            service: self.caller.service,
            ..Default::default()
        };
        if self.no_follow {
            session.client.require_level_19("").await?;
        }
        let output = &session.output;
        let mut feed = session.client.watch(request);
        let mut events = 0;
        let mut started = false;
        let mut in_snapshot = self.snapshot;
        let mut interrupt = pin!(tokio::signal::ctrl_c());
        let limit = if self.no_follow { Some(0) } else { self.limit };
        while !output.closed() && (in_snapshot || limit.is_none_or(|limit| events < limit)) {
            let item = tokio::select! {
                item = feed.next() => item,
                _ = &mut interrupt => break,
            };
            let Some(item) = item.transpose()? else {
                break;
            };
            match &item {
                Seen::Event(_) => events += 1,
                Seen::Heartbeat(heartbeat) if !self.heartbeats => {
                    if !std::mem::replace(&mut started, true) {
                        let revision = group_digits(heartbeat.revision);
                        output.note(format_args!(
                            "watching at revision {revision}; press Ctrl-C to stop"
                        ));
                    }
                    continue;
                }
                // A restarted snapshot would follow rows that may be outdated.
                Seen::Interrupted { why, .. } if self.no_follow => {
                    return Err(incomplete(why).with_status(exit::UNAVAILABLE));
                }
                Seen::Interrupted { why, .. } => {
                    output.note(format_args!("connection lost, reconnecting: {why}"));
                }
                _ => {}
            }
            match output.format {
                Format::Json => output.line(as_json(&item))?,
                Format::Table => {
                    if let Some(text) = as_text(&item, output.paint) {
                        output.line(text)?;
                    }
                }
            }
            if matches!(item, Seen::Synced(_)) && !output.closed() {
                in_snapshot = false;
            }
        }
        if in_snapshot {
            return Err(incomplete("interrupted, or standard output was closed"));
        }
        Ok(exit::OK)
    }
}

fn incomplete(why: &str) -> CommandError {
    CommandError::other(format!("the snapshot is incomplete: {why}"))
        .advise("discard the output and run the command again")
}

fn consent_status(row: &Standing) -> String {
    match &row.valid_until {
        _ if row.unconfirmed => "  unconfirmed opt-in".to_owned(),
        _ if row.bounce => "  bounce".to_owned(),
        _ if row.ended => "  ended".to_owned(),
        Some(end) => format!("  until {}", rfc3339(Some(end))),
        None => String::new(),
    }
}

fn as_text(item: &Seen, paint: Paint) -> Option<String> {
    Some(match item {
        Seen::Event(event) => {
            let kind = paint.text(Bold, format!("{:<8}", event::kind(event)));
            let types: Vec<&str> = event.tokens.iter().map(|token| token.r#type.as_str()).collect();
            format!(
                "{:>10}  {}  {kind}  {}  {}  {}  {}",
                group_digits(event.revision),
                rfc3339(event.received_at.as_ref()),
                event.namespace,
                event::summary(event),
                types.join(" "),
                event::signal(event),
            )
        }
        Seen::Heartbeat(heartbeat) => {
            let text = format!("{:>10}  heartbeat", group_digits(heartbeat.revision));
            paint.text(Dim, text)
        }
        Seen::Standing(preference) => format!(
            "{:>10}  current  {:<8}  {}  {}  {}  {}{}",
            group_digits(preference.revision),
            short_enum_name(preference.change().as_str_name(), "CHANGE_"),
            preference.namespace,
            preference.purpose,
            preference.token,
            rfc3339(preference.stated_at.as_ref()),
            consent_status(preference),
        ),
        Seen::Synced(revision) => {
            let text = format!("{:>10}  end of snapshot", group_digits(*revision));
            paint.text(Dim, text)
        }
        Seen::Interrupted { from_the_start: true, .. } => {
            "            restarting the snapshot from the beginning".to_owned()
        }
        Seen::Interrupted { .. } => return None,
    })
}

fn as_json(item: &Seen) -> Value {
    match item {
        Seen::Event(event) => json!({ "event": event::as_json(event) }),
        Seen::Heartbeat(heartbeat) => json!({ "heartbeat": json(heartbeat) }),
        Seen::Standing(preference) => {
            json!({ "standing": without(json(preference), &["signalled"]) })
        }
        Seen::Synced(revision) => json!({ "synced": { "revision": revision } }),
        Seen::Interrupted { why, from_the_start } => {
            json!({ "interrupted": { "why": why, "from_the_start": from_the_start } })
        }
    }
}
