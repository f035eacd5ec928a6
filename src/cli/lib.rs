//! Command definitions and dispatch for the CLI.
//!
//! Commands are grouped by topic: `preferences` for a single person, `registry` for the cluster's
//! rules, `monitor` for events and violations, `proof` for receipts and the journal, and `cluster`
//! for nodes. `import`, `scrub`, `migrate`, `relay`, `gate` and `bench` are in `refrain_cli_bulk`,
//! and the other commands each have their own module. Common flags, contexts, output and error
//! handling are in `refrain_cli_client`.

mod audit;
mod backup;
mod cluster;
mod demo;
mod drop;
mod event;
mod gates;
mod help;
mod http_endpoint;
mod imports;
mod monitor;
mod preferences;
mod probe;
mod proof;
mod registry;
mod shell;
mod sync;

use std::{ffi::OsString, future::Future, io::Write as _, process::ExitCode};

use clap::{
    CommandFactory as _, FromArgMatches as _, Parser, Subcommand,
    error::{ContextKind, ContextValue, ErrorKind},
    parser::ValueSource,
};
use futures::FutureExt as _;
use refrain_cli_bulk::{bench, gate, import, migrate, relay, scrub};
use refrain_cli_client::{
    ClientArgs, CommandFuture, CommandResult, Format, Output, Paint, Session, block_on_with,
    context, exit, print_stderr, sanitize_line,
};
use refrain_server as server;
use serde_json::json;
use tokio::runtime::Builder;

use self::{
    cluster::{ClusterCommand, cert, doctor, health, principal, serve},
    monitor::{anomalies, processing, report, statistics, violations, watch},
    preferences::{change, check, erase, evidence, history, identifiers, link, stamp},
    proof::{journal, verify},
    registry::{apply, changes, namespace, overrides, purpose, schema},
};

/// Refrain, a self-hosted opt-out authority
///
/// Services query Refrain to find out whether they may process a person's data.
#[derive(Debug, Parser)]
#[command(name = "refrain", version, after_long_help = exit::HELP, max_term_width = 110)]
struct Cli {
    #[command(flatten)]
    client: ClientArgs,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node
    Serve(Box<serve::ServeCommand>),
    Demo(demo::DemoArgs),
    #[command(flatten)]
    Client(Box<ClientCommand>),
    Sync(sync::SyncArgs),
    /// Audit a website, or export events for an audit
    #[command(subcommand)]
    Audit(Box<audit::AuditCommand>),
    Verify(verify::VerifyArgs),
    Backup(backup::BackupArgs),
    Restore(backup::RestoreArgs),
    /// Create access tokens for callers
    #[command(subcommand)]
    Principal(principal::PrincipalCommand),
    Cert(cert::CertArgs),
    /// Save and switch between named cluster connections
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Generate a shell completion script
    Completions(shell::CompletionsArgs),
    /// Generate man pages
    Man(shell::ManArgs),
}

/// Commands that connect to a cluster.
#[derive(Debug, Subcommand)]
enum ClientCommand {
    /// Check whether a person's data may be used for a purpose
    ///
    /// Exits with 0 for ALLOW and 3 for DENY.
    #[command(after_help = exit::HELP)]
    Check(check::CheckArgs),
    /// Opt a person out of purposes
    OptOut(change::OptOutArgs),
    /// Record a person's consent to purposes, with evidence
    ///
    /// To load consents from a file, use `refrain migrate consents`.
    OptIn(change::OptInArgs),
    /// Show a person's preferences and the decision for each purpose
    Preferences(history::PreferencesArgs),
    /// Show a person's events, newest first
    History(history::HistoryArgs),
    /// Link or unlink a person's identifiers, such as an address and an account
    #[command(subcommand)]
    Identifiers(identifiers::IdentifiersCommand),
    Import(import::ImportArgs),
    /// List recent runs of `import`, with the IDs for undoing them
    Imports,
    Scrub(scrub::ScrubArgs),
    /// Load consents from another system, and compare its decisions with Refrain's
    #[command(subcommand)]
    Migrate(migrate::MigrateCommand),
    Drop(drop::DropArgs),
    Relay(relay::RelayArgs),
    Gate(gate::GateArgs),
    Gates(gates::GatesArgs),
    /// Verify stamps (signed decisions attached to messages)
    #[command(subcommand)]
    Stamp(stamp::StampCommand),
    /// Show or erase the evidence for a person's opt-ins
    #[command(subcommand)]
    Evidence(evidence::EvidenceCommand),
    Erase(erase::EraseArgs),
    /// Create a one-click unsubscribe URL and its email headers
    Link(link::LinkArgs),
    /// Create a short-lived URL for a person's preference center
    PageLink(link::PageLinkArgs),

    /// Manage purposes
    #[command(subcommand)]
    Purpose(purpose::PurposeCommand),
    /// Manage namespaces
    #[command(subcommand)]
    Namespace(namespace::NamespaceCommand),
    Apply(apply::ApplyArgs),
    /// Set the minimum schema version for callers
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// List calling services with their schema versions and activity
    Services,
    /// Review proposals that need a second approver
    #[command(subcommand)]
    Changes(changes::ChangesCommand),
    /// Suspend opt-outs temporarily, with two-person approval
    #[command(subcommand)]
    Override(overrides::OverrideCommand),

    /// Stream events as they happen
    Watch(watch::WatchArgs),
    /// Submit a service's processing activity, to detect violations
    Report(report::ReportArgs),
    /// List the processing of one person that was submitted with `report`
    Processing(processing::ProcessingArgs),
    /// List violations (processing that was not allowed)
    Violations(violations::ViolationsArgs),
    /// Show each service's compliance score
    ///
    /// A score of 100 means that none of the service's processing reports was a violation.
    Score(violations::ScoreArgs),
    /// List anomalies and configure their thresholds
    Anomalies(anomalies::AnomaliesArgs),
    Statistics(statistics::StatisticsArgs),

    /// Get a receipt that proves an event was recorded
    ///
    /// Use `refrain verify` to verify the receipt.
    Receipt(journal::ReceiptArgs),
    /// Show the journal's checkpoint and verification keys
    #[command(subcommand)]
    Journal(journal::JournalCommand),

    /// Manage the cluster and its members
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Check whether a node is ready
    ///
    /// Exits with 0 if the node is ready, and with 1 otherwise.
    Health(health::HealthArgs),
    Doctor(doctor::DoctorArgs),
    Probe(probe::ProbeArgs),
    Bench(bench::BenchArgs),
}

fn build_cli() -> clap::Command {
    help::apply(Cli::command())
}

/// Parses the command line and runs the command.
pub fn run() -> ExitCode {
    let parsed = build_cli().try_get_matches().and_then(|matches| {
        let cli = Cli::from_arg_matches(&matches)?;
        Ok((cli, matches))
    });
    let (cli, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(error) if error.kind() == ErrorKind::MissingSubcommand => {
            // clap prints help automatically only if there are no arguments, and flags set through
            // environment variables count as arguments. To get the help text, parse the command
            // line again with environment variables disabled.
            let without_env = build_cli().mut_args(|arg| arg.env(None)).try_get_matches();
            return handle_parse_error(&without_env.err().unwrap_or(error));
        }
        Err(mut error) => {
            // clap suggests only commands at the same level.
            let unknown = error.get(ContextKind::InvalidSubcommand);
            if matches!(unknown, Some(ContextValue::String(name)) if name == "status") {
                let tip = "for the status of the cluster, run 'refrain cluster status'";
                error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
            }
            return handle_parse_error(&error);
        }
    };
    let on_command_line = |flag: &str| matches.value_source(flag) == Some(ValueSource::CommandLine);
    let format = cli.client.output;
    let is_server = matches!(cli.command, Command::Serve(_));
    match cli.execute(on_command_line) {
        Ok(status) => ExitCode::from(status),
        Err(failure) => {
            let text = match format {
                Format::Table => failure.text(),
                Format::Json => failure.json().to_string(),
            };
            if format == Format::Json && failure.implies_deny {
                print_denial(&text);
            }
            if is_server {
                // Avoid blocking at exit if the process that reads standard error has stalled.
                server::print_exit_message(&Paint::for_stream(&std::io::stderr()).sanitized(&text));
            } else {
                print_stderr(&text);
            }
            ExitCode::from(failure.status)
        }
    }
}

impl Cli {
    fn execute(self, on_command_line: impl Fn(&str) -> bool) -> CommandResult {
        let mut client = self.client;
        let output = Output::new(client.output);
        match self.command {
            Command::Serve(args) => args.run(),
            Command::Demo(args) => block_on(args.run(&output)),
            Command::Client(command) => {
                let is_check =
                    matches!(*command, ClientCommand::Check(_) | ClientCommand::Stamp(_));
                let runtime = match *command {
                    // These commands need a multi-threaded runtime, because they run all their
                    // requests on worker threads.
                    ClientCommand::Bench(_) | ClientCommand::Relay(_) | ClientCommand::Gate(_) => {
                        Builder::new_multi_thread()
                    }
                    _ => Builder::new_current_thread(),
                };
                client.is_cluster_wide = matches!(
                    *command,
                    ClientCommand::Cluster(_)
                        | ClientCommand::Health(_)
                        | ClientCommand::Namespace(_)
                        | ClientCommand::Purpose(_)
                );
                client.needs_namespace = command.needs_namespace();
                if let ClientCommand::Purpose(purpose) = &*command
                    && on_command_line("namespace")
                {
                    purpose.reject_namespace()?;
                }
                if let ClientCommand::Scrub(scrub) = &*command {
                    scrub.prepare()?;
                }
                let resolved = client.resolve(on_command_line);
                let result = resolved.and_then(|()| {
                    let run = async {
                        let session = Session::new(client, output)?;
                        match command.run(&session).await {
                            Err(failure) => Err(session.advise(failure).await),
                            done => done,
                        }
                    };
                    block_on_with(runtime, Box::pin(run))
                });
                result.map_err(|failure| if is_check { failure.into_denial() } else { failure })
            }
            Command::Sync(args) => block_on(args.run(client, output, on_command_line)),
            Command::Audit(command) => block_on(command.run(client, output, on_command_line)),
            Command::Verify(args) => {
                if args.uses_network() {
                    client.resolve(on_command_line)?;
                }
                block_on(args.run(&client, &output))
            }
            Command::Backup(args) => {
                if args.needs_cluster() {
                    client.is_cluster_wide = true;
                    client.resolve(on_command_line)?;
                }
                block_on(args.run(client, output))
            }
            Command::Restore(args) => block_on(args.run(&output)),
            Command::Principal(command) => {
                // `REFRAIN_NAMESPACE` selects where requests go, so it must not narrow a grant.
                let namespace = client.namespace.filter(|_| on_command_line("namespace"));
                command.run(namespace.as_deref(), &output)
            }
            Command::Cert(args) => args.run(&output),
            // Validating a context builds a client, which needs a runtime.
            Command::Context(command) => {
                block_on(async { command.run(client, &output, on_command_line) })
            }
            Command::Completions(args) => args.run(build_cli(), &output),
            Command::Man(args) => args.run(build_cli(), &output),
        }
    }
}

impl ClientCommand {
    /// Returns whether the command reads or changes the people of one namespace.
    fn needs_namespace(&self) -> bool {
        match self {
            Self::Check(_)
            | Self::OptOut(_)
            | Self::OptIn(_)
            | Self::Preferences(_)
            | Self::History(_)
            | Self::Identifiers(_)
            | Self::Import(_)
            | Self::Imports
            | Self::Scrub(_)
            | Self::Migrate(_)
            | Self::Drop(_)
            | Self::Relay(_)
            | Self::Evidence(_)
            | Self::Erase(_)
            | Self::Link(_)
            | Self::PageLink(_)
            | Self::Report(_)
            | Self::Processing(_) => true,
            Self::Override(command) => matches!(command, overrides::OverrideCommand::Propose(_)),
            // A gate forwards requests that name their own namespace, as does a stamp.
            Self::Gate(_)
            | Self::Stamp(_)
            | Self::Watch(_)
            | Self::Gates(_)
            | Self::Purpose(_)
            | Self::Namespace(_)
            | Self::Apply(_)
            | Self::Schema(_)
            | Self::Services
            | Self::Changes(_)
            | Self::Violations(_)
            | Self::Score(_)
            | Self::Anomalies(_)
            | Self::Statistics(_)
            | Self::Receipt(_)
            | Self::Journal(_)
            | Self::Cluster(_)
            | Self::Health(_)
            | Self::Doctor(_)
            | Self::Probe(_)
            | Self::Bench(_) => false,
        }
    }

    fn run(self, session: &Session) -> CommandFuture<'_> {
        match self {
            Self::Check(args) => args.run(session).boxed_local(),
            Self::OptOut(args) => args.run(session).boxed_local(),
            Self::OptIn(args) => args.run(session).boxed_local(),
            Self::Preferences(args) => args.run(session).boxed_local(),
            Self::History(args) => args.run(session).boxed_local(),
            Self::Identifiers(command) => command.run(session).boxed_local(),
            Self::Import(args) => args.run(session),
            Self::Scrub(args) => args.run(session),
            Self::Migrate(command) => command.run(session),
            Self::Drop(args) => args.run(session).boxed_local(),
            Self::Relay(args) => args.run(session),
            Self::Gate(args) => args.run(session),
            Self::Gates(args) => args.run(session).boxed_local(),
            Self::Stamp(command) => command.run(session).boxed_local(),
            Self::Erase(args) => args.run(session).boxed_local(),
            Self::Evidence(command) => command.run(session).boxed_local(),
            Self::Link(args) => args.run(session).boxed_local(),
            Self::PageLink(args) => args.run(session).boxed_local(),
            Self::Imports => imports::run(session).boxed_local(),
            Self::Purpose(command) => command.run(session).boxed_local(),
            Self::Namespace(command) => command.run(session).boxed_local(),
            Self::Apply(args) => args.run(session).boxed_local(),
            Self::Schema(command) => command.run(session).boxed_local(),
            Self::Services => schema::services(session).boxed_local(),
            Self::Changes(command) => command.run(session).boxed_local(),
            Self::Override(command) => command.run(session).boxed_local(),
            Self::Watch(args) => args.run(session).boxed_local(),
            Self::Report(args) => args.run(session).boxed_local(),
            Self::Processing(args) => args.run(session).boxed_local(),
            Self::Violations(args) => args.run(session).boxed_local(),
            Self::Score(args) => args.run(session).boxed_local(),
            Self::Anomalies(args) => args.run(session).boxed_local(),
            Self::Statistics(args) => args.run(session).boxed_local(),
            Self::Receipt(args) => args.run(session).boxed_local(),
            Self::Journal(command) => command.run(session).boxed_local(),
            Self::Cluster(command) => command.run(session).boxed_local(),
            Self::Health(args) => args.run(session).boxed_local(),
            Self::Doctor(args) => args.run(session).boxed_local(),
            Self::Probe(args) => args.run(session).boxed_local(),
            Self::Bench(args) => args.run(session),
        }
    }
}

/// Runs a command on a single-threaded runtime.
fn block_on(command: impl Future<Output = CommandResult>) -> CommandResult {
    block_on_with(Builder::new_current_thread(), Box::pin(command))
}

/// Prints the error message for a failed check to standard output. The message contains `DENY`, so
/// a script sees the denial even if it ignores standard error.
fn print_denial(failure: &str) {
    // Ignore write errors, because the nonzero exit status already indicates DENY.
    let _ = writeln!(std::io::stdout(), "{}", sanitize_line(failure));
}

/// Prints a usage error, or the output of `--help` or `--version`, and returns the exit code.
fn handle_parse_error(error: &clap::Error) -> ExitCode {
    if !error.use_stderr() {
        let _ = error.print();
        return ExitCode::from(exit::OK);
    }
    // A PEM value starts with dashes, so clap quotes it as an unexpected argument.
    let redacted = error.to_string().contains("-----BEGIN").then(|| {
        clap::Error::raw(error.kind(), "an argument contains PEM data; pass the path of a file\n")
    });
    let error = redacted.as_ref().unwrap_or(error);
    if wants_json() {
        let message = error.to_string();
        let error = json!({ "status": exit::USAGE, "message": message.trim_end() });
        let mut body = json!({ "error": error });
        if std::env::args_os().any(|arg| arg == "check" || arg == "stamp") {
            body["decision"] = "DENY".into();
            print_denial(&body.to_string());
        }
        print_stderr(&body.to_string());
    } else if std::env::args_os()
        .any(|arg| *sanitize_line(&arg.to_string_lossy()) != *arg.to_string_lossy())
    {
        // An argument contains control characters, and the error message may quote that argument.
        // Use `print_stderr`, which escapes control characters.
        print_stderr(error.to_string().trim_end());
    } else {
        let _ = error.print();
    }
    ExitCode::from(exit::USAGE)
}

/// Guesses whether JSON output was requested. Used when argument parsing has failed.
fn wants_json() -> bool {
    let mut previous = OsString::new();
    for argument in std::env::args_os() {
        let follows_flag = previous == "--output" || previous == "-o";
        let is_combined =
            ["--output=json", "-o=json", "-ojson"].iter().any(|form| argument == *form);
        if is_combined || (follows_flag && argument == "json") {
            return true;
        }
        previous = argument;
    }
    std::env::var_os("REFRAIN_OUTPUT").is_some_and(|form| form == "json")
}
