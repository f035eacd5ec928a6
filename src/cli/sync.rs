//! Arguments and output of `refrain sync`.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use refrain::proto::v1::{Connector, ConnectorStatus};
use refrain_sync::{Change, Config, Summary};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::shared::{
    Bad, Bold, ClientArgs, CommandResult, Failure, Good, Output, Plain, Session, exit,
    format_duration, group_digits, json, print_stderr, rfc3339, shutdown_signal,
};

const DEFAULT_CONFIG: &str = "refrain-sync.toml";

/// Enforce opt-outs in PostgreSQL and Postfix
///
/// Runs the connectors in the configuration file until it is stopped.
#[derive(Debug, Args)]
#[allow(
    clippy::doc_markdown,
    reason = "these doc comments are the --help text"
)]
pub struct SyncArgs {
    /// Configuration file
    #[arg(
        long,
        global = true,
        default_value = DEFAULT_CONFIG,
        value_name = "FILE"
    )]
    config: PathBuf,

    /// Bring each table up to date once, then exit
    #[arg(long, conflicts_with = "dry_run")]
    once: bool,

    /// Count the changes that a run would make, without writing them
    #[arg(long)]
    dry_run: bool,

    /// With --dry-run, also print each change as a line of JSON that includes the identifier
    #[arg(long, requires = "dry_run")]
    show_identifiers: bool,

    #[command(subcommand)]
    command: Option<SyncCommand>,
}

#[derive(Debug, Subcommand)]
enum SyncCommand {
    /// Print the SQL that creates a connector's table, view, policy and role
    Sql {
        /// Connector name; optional if the file has only one database connector
        name: Option<String>,
    },
    /// Show each connector's lag, last full run and errors
    ///
    /// Exits with 2 if a connector is unhealthy.
    Status,
    /// Remove a decommissioned connector from the status and the metrics
    Remove {
        /// Connector name
        name: String,
    },
}

impl SyncArgs {
    pub async fn run(
        self,
        mut flags: ClientArgs,
        output: Output,
        on_command_line: impl Fn(&str) -> bool,
    ) -> CommandResult {
        let load =
            || Config::load(&self.config).map_err(|error| Failure::usage(format!("{error:#}")));
        if self.command.is_some() && (self.once || self.dry_run) {
            return Err(Failure::usage(
                "--once and --dry-run cannot be used with a subcommand",
            ));
        }
        if let Some(SyncCommand::Sql { name }) = &self.command {
            let sql = load()?.sql(name.as_deref());
            let sql = sql.map_err(|error| Failure::usage(format!("{error:#}")))?;
            return output.show(&sql, json!({ "sql": sql }));
        }
        // `status` and `remove` also work without a configuration file.
        let has_file = self.command.is_none()
            || self.config != Path::new(DEFAULT_CONFIG)
            || self.config.exists();
        let config = has_file.then(load).transpose()?;
        let is_explicit = on_command_line("endpoint") || on_command_line("context");
        let mut has_endpoints = false;
        if let Some(Config { cluster, .. }) = &config {
            has_endpoints = !is_explicit && !cluster.endpoints.is_empty();
            if has_endpoints {
                flags.endpoint.clone_from(&cluster.endpoints);
            }
            flags.token_file = flags.token_file.or(cluster.token_file.clone());
            flags.ca_file = flags.ca_file.or(cluster.ca_file.clone());
            flags.cert_file = flags.cert_file.or(cluster.cert_file.clone());
        }
        flags.resolve(|flag| on_command_line(flag) || (flag == "endpoint" && has_endpoints))?;
        let session = Session::new(flags, output)?;
        match (&self.command, config) {
            (None, Some(config)) => self.run_connectors(&config, &session).await,
            (Some(SyncCommand::Remove { name }), _) => {
                if !session.client.remove_connector(name).await? {
                    return Err(Failure::data(format!("no connector is named `{name}`")));
                }
                (session.output).show(format_args!("Removed {name}."), json!({ "removed": name }))
            }
            _ => status(&session).await,
        }
    }

    async fn run_connectors(&self, config: &Config, session: &Session) -> CommandResult {
        let builder = session.flags.long_lived_builder()?;
        let client = builder.service("refrain-sync").build()?;
        let show = |name: &str, change: &Change| {
            if !self.show_identifiers {
                return Ok(());
            }
            let line = session.output.line(json!({
                "connector": name,
                "identifier_type": change.key.kind,
                "identifier": change.key.value,
                "allowed": change.after.map(|outcome| outcome.allowed),
                "reason": change.after.map(refrain_sync::Outcome::reason_name),
            }));
            line.map_err(|failure| anyhow::anyhow!(failure.text()))
        };
        let summaries = if self.dry_run {
            refrain_sync::dry_run(config, &client, print_stderr, &show).await
        } else if self.once {
            refrain_sync::run_once(config, &client, print_stderr).await
        } else {
            let (stop, signal) = (CancellationToken::new(), shutdown_signal()?);
            let guard = stop.clone().drop_guard();
            tokio::spawn(async move {
                signal.await;
                drop(guard);
            });
            let result = refrain_sync::run(config, &client, print_stderr, &stop).await;
            result.map(|()| Vec::new())
        };
        let summaries =
            summaries.map_err(
                |error| match error.downcast_ref::<refrain::client::Error>() {
                    Some(cause) => Failure::from(cause.clone()),
                    None => Failure::other(format!("{error:#}")),
                },
            )?;
        for summary in &summaries {
            self.show_summary(summary, &session.output)?;
        }
        Ok(exit::OK)
    }

    fn show_summary(&self, summary: &Summary, output: &Output) -> CommandResult {
        let status = &summary.status;
        let text = format!(
            "{}: {} identifiers ({} invalid); {} {} allowed, {} denied, {} removed",
            status.name,
            group_digits(status.identifiers),
            group_digits(status.invalid_identifiers),
            if self.dry_run { "would write" } else { "wrote" },
            group_digits(summary.allowed),
            group_digits(summary.denied),
            group_digits(summary.removed),
        );
        let json = json!({
            "connector": status.name,
            "identifiers": status.identifiers,
            "invalid": status.invalid_identifiers,
            "allowed": summary.allowed,
            "denied": summary.denied,
            "removed": summary.removed,
        });
        output.show(text, json)
    }
}

async fn status(session: &Session) -> CommandResult {
    let response = session.client.connectors().await?;
    let rows: Vec<(&Connector, &ConnectorStatus)> = (response.connectors.iter())
        .filter_map(|connector| Some((connector, connector.status.as_ref()?)))
        .collect();
    let text = if rows.is_empty() {
        "No connector has reported.".to_owned()
    } else {
        session.output.paint.table(
            &rows,
            [
                ("CONNECTOR", &|row| Bold.cell(&row.1.name)),
                ("KIND", &|row| Plain.cell(&row.1.kind)),
                ("LAG", &|row| {
                    let lag = row.1.lag_ms.map(Duration::from_millis);
                    Plain.cell(lag.map(format_duration).unwrap_or_default())
                }),
                ("LAST FULL RUN", &|row| {
                    Plain.cell(rfc3339(row.1.last_full_run_at.as_ref()))
                }),
                ("IDENTIFIERS", &|row| {
                    Plain.cell(group_digits(row.1.identifiers))
                }),
                ("INVALID", &|row| {
                    Plain.cell(group_digits(row.1.invalid_identifiers))
                }),
                ("ERRORS", &|row| Plain.cell(group_digits(row.1.errors))),
                ("STATUS", &|(connector, status)| match status.lag_ms {
                    _ if connector.healthy => Good.cell("ok"),
                    _ if !status.error.is_empty() => Bad.cell(&status.error),
                    None => Bad.cell("first run not finished"),
                    Some(_) => Bad.cell("stale"),
                }),
            ],
        )
    };
    session.output.show(text, json(&response))?;
    let is_healthy = rows.iter().all(|(connector, _)| connector.healthy);
    Ok(if is_healthy { exit::OK } else { exit::ALARM })
}
