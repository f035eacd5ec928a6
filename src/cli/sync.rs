//! Arguments and output of `refrain sync`.

use std::{
    cell::RefCell,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Args, Subcommand};
use refrain_cli_client::{
    Bad, Bold, ClientArgs, CommandError, CommandResult, Format, Good, Output, Plain, Session, exit,
    format_duration, group_digits, json, print_stderr, rfc3339, shutdown_signal, warn,
};
use refrain_client::Client;
use refrain_domain::escaped;
use refrain_proto::v1::{Connector, ConnectorState, ConnectorStatus};
use refrain_sync::{Action, Change, Config, Counts, Difference, Summary};
use serde_json::json;
use tokio_util::sync::CancellationToken;

const DEFAULT_CONFIG: &str = "refrain-sync.toml";

/// Sync opt-outs with databases, mail servers and email or SMS providers
///
/// Runs the connectors in the configuration file until it is stopped.
#[derive(Debug, Args)]
#[allow(clippy::doc_markdown, reason = "these doc comments are the --help text")]
pub struct SyncArgs {
    /// Configuration file
    #[arg(
        long,
        global = true,
        default_value = DEFAULT_CONFIG,
        value_name = "FILE"
    )]
    config: PathBuf,

    /// Bring each table and provider up to date once, then exit; exits with 1 if a run fails, and
    /// with 2 if it finishes but leaves opt-outs unenforced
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
    /// Show each connector's lag, last full run, errors and skipped items
    ///
    /// Exits with 2 if a connector is unhealthy.
    Status,
    /// Let a provider connector continue a run that exceeds its share of the audience
    ///
    /// Run this command with the connector's configuration file and state directory.
    Confirm {
        /// Connector name
        name: String,
        /// Number of addresses to suppress, as shown by `refrain sync status`
        count: u64,
    },
    /// List the IDs of text messages that may be opt-outs
    ///
    /// Likely opt-outs come first, followed by unrecognized replies. Look each message up at the
    /// provider, and record an opt-out if it is one.
    Review {
        /// Connector name
        name: String,
        /// Remove these messages from the list
        #[arg(long, value_name = "ID", num_args = 1, value_delimiter = ',')]
        dismiss: Vec<String>,
    },
    /// List the addresses that Refrain allows but a provider still suppresses
    ///
    /// These are mostly people who opted in again. Lift their suppressions at the provider.
    Drift {
        /// Connector name
        name: String,
    },
    /// Take a throwaway address through a round trip with a provider
    ///
    /// The address is opted out in Refrain and suppressed at the provider, for real and
    /// permanently. A connector without an audience waits for you to opt out at the provider.
    Test {
        /// Connector name
        name: String,
        /// An email address or phone number of your own that you no longer need
        #[arg(long)]
        address: String,
        /// Seconds to wait for the opt-out to appear at the provider
        #[arg(long, value_name = "SECONDS", default_value_t = 120)]
        wait: u32,
    },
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
        let load = || {
            Config::load(&self.config).map_err(|error| CommandError::usage(format!("{error:#}")))
        };
        if self.command.is_some() && (self.once || self.dry_run) {
            return Err(CommandError::usage(
                "--once and --dry-run cannot be used with a subcommand",
            ));
        }
        if let Some(command @ (SyncCommand::Confirm { .. } | SyncCommand::Review { .. })) =
            &self.command
        {
            return run_offline(command, &load()?, &output);
        }
        // `status` and `remove` also work without a configuration file.
        let uses_connectors =
            !matches!(self.command, Some(SyncCommand::Status | SyncCommand::Remove { .. }));
        let has_file =
            uses_connectors || self.config != Path::new(DEFAULT_CONFIG) || self.config.exists();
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
        // Connectors take their namespaces from the file.
        flags.is_cluster_wide = true;
        // The file's endpoints replace any context.
        if has_endpoints {
            flags.resolve_timeout(&on_command_line);
        } else {
            flags.resolve(&on_command_line)?;
        }
        if uses_connectors && let Some(config) = &config {
            check_namespace(config, &flags, on_command_line("namespace"), &output)?;
            if let Some(command @ SyncCommand::Sql { .. }) = &self.command {
                return run_offline(command, config, &output);
            }
        }
        if uses_connectors && config.as_ref().is_some_and(|config| config.omits_namespace) {
            check_default_is_used(&flags).await?;
        }
        let session = Session::new(flags, output)?;
        let result = match (&self.command, config) {
            (None, Some(config)) => self.run_connectors(&config, &session).await,
            (Some(SyncCommand::Drift { name }), Some(config)) => {
                drift(select(config, name)?, &session).await
            }
            (Some(SyncCommand::Test { name, address, wait }), Some(config)) => {
                let wait = Duration::from_secs((*wait).into());
                round_trip(select(config, name)?, (address, wait), &session).await
            }
            (Some(SyncCommand::Remove { name }), _) => remove(name, &session).await,
            _ => status(&session).await,
        };
        match result {
            Ok(status) => Ok(status),
            Err(failure) => Err(session.advise(failure).await),
        }
    }

    async fn run_connectors(&self, config: &Config, session: &Session) -> CommandResult {
        let client = connect(session)?;
        let show = |name: &str, difference: &Difference<'_>| {
            if !self.show_identifiers {
                return Ok(());
            }
            let (key, mut line) = match difference {
                Difference::Table(Change { key, after, .. }) => {
                    let allowed = after.map(|outcome| outcome.allowed);
                    let reason = after.map(refrain_sync::Outcome::reason_name);
                    (key, json!({ "allowed": allowed, "reason": reason }))
                }
                Difference::Provider(key, action) => {
                    let action = match action {
                        Action::Import => "import",
                        Action::Suppress => "suppress",
                        Action::Drift => "drift",
                        Action::Withhold => "withhold",
                    };
                    (*key, json!({ "action": action }))
                }
            };
            line["connector"] = name.into();
            line["identifier_type"] = key.kind.as_str().into();
            line["identifier"] = key.value.as_str().into();
            let line = session.output.line(line);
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
        let summaries = summaries.map_err(|error| failure(&error))?;
        for summary in &summaries {
            self.show_summary(summary, &session.output)?;
        }
        let is_enforced = summaries.iter().all(|one| one.status.error.is_empty());
        Ok(if is_enforced || self.dry_run { exit::OK } else { exit::ALARM })
    }

    fn show_summary(&self, summary: &Summary, output: &Output) -> CommandResult {
        let status = &summary.status;
        let verb = |planned, done| if self.dry_run { planned } else { done };
        let (changes, mut json) = match summary.counts {
            Counts::Table { allowed, denied, removed } => (
                format!(
                    "{} {} allowed, {} denied, {} removed",
                    verb("would write", "wrote"),
                    group_digits(allowed),
                    group_digits(denied),
                    group_digits(removed),
                ),
                json!({ "allowed": allowed, "denied": denied, "removed": removed }),
            ),
            Counts::Provider { imported, suppressed } => (
                format!(
                    "{} {}, {} {}; drift {}",
                    verb("would import", "imported"),
                    group_digits(imported),
                    verb("would suppress", "suppressed"),
                    group_digits(suppressed),
                    group_digits(status.drift),
                ),
                json!({ "imported": imported, "suppressed": suppressed, "drift": status.drift }),
            ),
        };
        json["connector"] = status.name.as_str().into();
        json["identifiers"] = status.identifiers.into();
        json["error"] = status.error.as_str().into();
        let skipped = status
            .skipped
            .iter()
            .filter(|items| items.count > 0)
            .map(|items| (items.reason.clone(), items.count.into()));
        json["skipped"] = skipped.collect::<serde_json::Map<_, _>>().into();
        json["invalid"] = status.invalid_identifiers.into();
        let text = format!(
            "{}: {} identifiers ({} invalid); {changes}",
            status.name,
            group_digits(status.identifiers),
            group_digits(status.invalid_identifiers),
        );
        json["to_review"] = status.to_review.into();
        match status.to_review {
            0 => output.show(text, json),
            count => output.show(format_args!("{text}; {count} replies to review"), json),
        }
    }
}

fn connect(session: &Session) -> Result<Client, CommandError> {
    let builder = session.flags.long_lived_builder()?;
    Ok(builder.service("refrain-sync").build()?)
}

fn failure(error: &anyhow::Error) -> CommandError {
    match error.downcast_ref::<refrain_client::Error>() {
        Some(cause) => CommandError::from(cause.clone()),
        None => CommandError::other(format!("{error:#}")),
    }
}

fn select(mut config: Config, name: &str) -> Result<Config, CommandError> {
    let selected = config.select(name);
    selected.map(|()| config).map_err(|error| CommandError::usage(error.to_string()))
}

async fn drift(config: Config, session: &Session) -> CommandResult {
    let addresses = RefCell::new(Vec::new());
    let collect = |_: &str, difference: &Difference<'_>| {
        if let Difference::Provider(key, Action::Drift) = difference {
            addresses.borrow_mut().push(key.value.clone());
        }
        Ok(())
    };
    let client = connect(session)?;
    let run = refrain_sync::dry_run(&config, &client, print_stderr, &collect);
    run.await.map_err(|error| failure(&error))?;
    let addresses = addresses.take();
    if addresses.is_empty() && session.output.format == Format::Table {
        print_stderr("No address has drifted.");
        return Ok(exit::OK);
    }
    let lines: Vec<_> = addresses.iter().map(|address| escaped(address).to_string()).collect();
    session.output.show(lines.join("\n"), json!({ "addresses": addresses }))
}

async fn round_trip(config: Config, test: (&str, Duration), session: &Session) -> CommandResult {
    let report = |step: &str, result: &str| {
        let json = json!({ "step": step, "result": result });
        let shown = session.output.show(format_args!("{step}: {result}"), json);
        shown.map(drop).map_err(|failure| anyhow::anyhow!(failure.text()))
    };
    let client = connect(session)?;
    let run = refrain_sync::round_trip(&config, &client, print_stderr, test, &report);
    run.await.map_err(|error| failure(&error))?;
    Ok(exit::OK)
}

/// Runs a subcommand that needs no cluster.
fn run_offline(command: &SyncCommand, config: &Config, output: &Output) -> CommandResult {
    let usage = |error| CommandError::usage(format!("{error:#}"));
    let failed = |error| CommandError::other(format!("{error:#}"));
    match command {
        SyncCommand::Sql { name } => {
            let sql = config.sql(name.as_deref()).map_err(usage)?;
            output.show(&sql, json!({ "sql": sql }))
        }
        SyncCommand::Confirm { name, count } => {
            let directory = config.state_dir(name).map_err(usage)?;
            directory.confirm(*count).map_err(failed)?;
            let text = format!("{name} may suppress {} addresses.", group_digits(*count));
            output.show(text, json!({ "connector": name, "confirmed": count }))
        }
        SyncCommand::Review { name, dismiss } => {
            let directory = config.state_dir(name).map_err(usage)?;
            let mut unknown = Vec::new();
            for id in dismiss {
                if directory.dismiss(id).map_err(failed)? {
                    output.show(format_args!("Dismissed {id}."), json!({ "dismissed": id }))?;
                } else {
                    unknown.push(id.as_str());
                }
            }
            if !unknown.is_empty() {
                let ids = unknown.join("`, `");
                return Err(CommandError::data(format!("`{ids}` is not on the review list")));
            } else if !dismiss.is_empty() {
                return Ok(exit::OK);
            }
            let [likely, unrecognized] = directory.to_review().map_err(failed)?;
            let ids = [&*likely, &unrecognized].concat();
            if output.format == Format::Table {
                if ids.is_empty() {
                    print_stderr("No messages to review.");
                    return Ok(exit::OK);
                }
                let (likely, others) = (likely.len(), unrecognized.len());
                print_stderr(&format!("{likely} likely opt-outs, then {others} other replies:"));
            }
            output.show(ids.join("\n"), json!({ "messages": ids, "unrecognized": unrecognized }))
        }
        _ => Err(CommandError::usage("this command needs a cluster")),
    }
}

/// Checks the namespace that a flag, variable or context selects. Connectors do not inherit it, so
/// one that falls back to `default` would miss its opt-outs.
fn check_namespace(
    config: &Config,
    flags: &ClientArgs,
    is_flag: bool,
    output: &Output,
) -> Result<(), CommandError> {
    let selected = flags.namespace.as_deref().filter(|name| !name.is_empty());
    // A bypassed context may belong to another cluster, so it causes at most a warning.
    let saved = flags.saved_namespace();
    let name = selected.or(saved.as_deref()).unwrap_or_default();
    let is_unused = selected.is_some() && config.uses("default") && !config.uses(name);
    if matches!(name, "" | "default") || !(is_unused || config.omits_namespace) {
        return Ok(());
    }
    let text = format!(
        "a connector uses the namespace `default`, not `{name}`; set `namespace` in each \
         connector's section of the configuration file"
    );
    if is_unused && (is_flag || config.omits_namespace) {
        return Err(CommandError::usage(text));
    }
    warn(output.format, &text);
    Ok(())
}

/// Fails if only namespaces other than `default` are in use. This runs once, so that a new
/// namespace cannot stop a running connector. The connectors handle all other errors themselves.
async fn check_default_is_used(flags: &ClientArgs) -> Result<(), CommandError> {
    let client = flags.builder()?.implicit_namespace(true).build()?;
    match client.purposes().await {
        Err(error) if error.reason() == "NAMESPACE_REQUIRED" => Err(CommandError::from(error)
            .reworded(
                "a connector has no `namespace`, and namespaces other than `default` have records",
            )
            .advise("set `namespace` in each connector's section of the configuration file")),
        _ => Ok(()),
    }
}

/// Describes a healthy connector, with the counts that deserve a look.
fn healthy(status: &ConnectorStatus) -> String {
    let counts = [
        (status.pending, "pending"),
        (status.drift, "drifted"),
        (status.to_review, "to review"),
        (
            status.skipped.iter().fold(0, |sum: u64, items| sum.saturating_add(items.count)),
            "skipped",
        ),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let is_finished = status.state() == ConnectorState::Finished;
    let label = if is_finished { "not running, last run ok" } else { "ok" };
    counts.fold(label.to_owned(), |text, (count, label)| {
        format!("{text}, {} {label}", group_digits(count))
    })
}

async fn remove(name: &str, session: &Session) -> CommandResult {
    if !session.client.remove_connector(name).await? {
        return Err(CommandError::data(format!("no connector is named `{name}`")));
    }
    session.output.show(format_args!("Removed {name}."), json!({ "removed": name }))
}

async fn status(session: &Session) -> CommandResult {
    let response = session.client.connectors().await?;
    let rows: Vec<(&Connector, &ConnectorStatus)> = response
        .connectors
        .iter()
        .filter_map(|connector| Some((connector, connector.status.as_ref()?)))
        .collect();
    let mut text = if rows.is_empty() {
        "No connector has reported.".to_owned()
    } else {
        session.output.paint.table(
            &rows,
            [
                ("CONNECTOR", &|row| Bold.cell(&row.1.name)),
                ("KIND", &|row| Plain.cell(&row.1.kind)),
                ("LAG", &|row| {
                    let lag = row.1.lag_ms.map(Duration::from_millis);
                    Plain.cell(lag.map_or_default(format_duration))
                }),
                ("LAST FULL RUN", &|row| Plain.cell(rfc3339(row.1.last_full_run_at.as_ref()))),
                ("IDENTIFIERS", &|row| Plain.cell(group_digits(row.1.identifiers))),
                ("INVALID", &|row| Plain.cell(group_digits(row.1.invalid_identifiers))),
                ("ERRORS", &|row| Plain.cell(group_digits(row.1.errors))),
                ("STATUS", &|(connector, status)| match status.lag_ms {
                    _ if connector.healthy => Good.cell(healthy(status)),
                    _ if status.state() == ConnectorState::Stopped => match &*status.error {
                        "" => Bad.cell("stopped"),
                        error => Bad.cell(format!("stopped; last error: {error}")),
                    },
                    _ if !status.error.is_empty() => Bad.cell(&status.error),
                    None => Bad.cell("first run not finished"),
                    Some(_) => Bad.cell("stale"),
                }),
            ],
        )
    };
    for (_, status) in &rows {
        for items in &status.skipped {
            let (name, count) = (&status.name, group_digits(items.count));
            let message = escaped(&items.message);
            text = match items.count {
                0 => format!("{text}\n{name}: {message}"),
                _ => format!("{text}\n{name}: {count} {message} ({})", items.reason),
            };
        }
        if status.to_review > 0 {
            let wait = format_duration(Duration::from_millis(status.review_wait_ms));
            text = format!("{text}\n{}: a reply has waited {wait} for a review", status.name);
        }
    }
    session.output.show(text, json(&response))?;
    let is_healthy = rows.iter().all(|(connector, _)| connector.healthy);
    Ok(if is_healthy { exit::OK } else { exit::ALARM })
}
