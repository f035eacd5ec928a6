//! Logging setup: filter, output format, and a panic hook that omits panic messages.

use std::io::{IsTerminal as _, Write as _};
use std::panic;

use anyhow::Context as _;
use refrain_config::{DEFAULT_FILTER, LogFormat, LogSettings};
use refrain_telemetry::traces::TARGET;
use tracing::Dispatch;
use tracing_subscriber::{
    EnvFilter, Layer as _, fmt, layer::SubscriberExt as _, util::SubscriberInitExt as _,
};

use super::{
    log_sink::LogSink,
    thread_exit::{self, UnlessExiting},
    traces,
};
use crate::limits::{LOG_FLUSH_TIMEOUT, LOG_QUEUE_CAPACITY};

/// Filter directives that silence the warning that openraft logs on every attempt to reach a node
/// that is down.
///
/// They are appended to the default filter at startup instead of being part of it. Nodes compare
/// their filter settings to detect configuration drift, so the default must be the same in every
/// version.
const QUIET: &str =
    ",openraft::replication=error,openraft::engine::handler::replication_handler=error";

/// Maps module paths under `refrain::` to their log targets, for modules that have moved to another
/// crate. For example, `refrain::api::console` logs as `refrain_web::console`.
const MOVED: [(&str, &str); 3] = [
    ("api::console", "refrain_web::console"),
    ("api::people", "refrain_web::people"),
    ("storage::kept", "refrain_consensus::kept"),
];

/// The crate, former path and current path of each renamed module. The first matching prefix wins,
/// so each module must be listed before its parent.
const RENAMED: [(&str, &str, &str); 20] = [
    ("api", "rest::answers", "rest::responses"),
    ("consensus", "duties::encrypting", "tasks::peer_encryption"),
    ("consensus", "duties::kept", "tasks::spool"),
    ("consensus", "duties::leadership", "tasks::handover"),
    ("consensus", "duties::leading", "tasks::leader"),
    ("consensus", "duties::news", "tasks::status_log"),
    ("consensus", "duties::recalling", "tasks::backfill"),
    ("consensus", "duties::succession", "tasks::failover"),
    ("consensus", "duties::undoing", "tasks::import_undo"),
    ("consensus", "duties::upkeep", "tasks::compaction"),
    ("consensus", "duties", "tasks"),
    ("consensus", "kept", "spool"),
    ("consensus", "peers::recall", "peers::log_loss"),
    ("consensus", "raft::machine", "raft::state_machine"),
    ("consensus", "raft::room", "raft::snapshot_space"),
    ("consensus", "resending", "resend"),
    ("feed", "proven", "proofs"),
    ("storage", "starts", "incarnations"),
    ("web", "console::sign_on", "console::sso"),
    ("web", "people", "preference_center"),
];

/// Former and current paths of the modules that log and have moved within `refrain_consensus`.
/// Unlike a renamed module, each must also match the filters for its former parent.
const REGROUPED: [(&str, &str); 9] = [
    ("core::report_store", "reports::store"),
    ("evidence", "keys::evidence"),
    ("resend", "spool::resend"),
    ("tasks::erasure", "keys::erasure"),
    ("tasks::gates", "gates::eviction"),
    ("tasks::keyring", "keys::maintenance"),
    ("tasks::reports", "reports::flush"),
    ("tasks::signing", "keys::signing"),
    ("tasks::spool", "spool::replay"),
];

/// Splits a directive into its target and the remainder, such as `=debug`.
fn split_target(directive: &str) -> (&str, &str) {
    directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()))
}

/// Lets a log filter use module paths as well as log targets. For each directive with a module path
/// such as `refrain::consensus::reads`, adds a directive for the corresponding target,
/// `refrain_consensus::reads`.
fn with_crate_targets(filter: &str) -> String {
    let mut directives = Vec::new();
    for directive in filter.split(',') {
        directives.push(directive.to_owned());
        let Some(rest) = directive.trim().strip_prefix("refrain::") else {
            continue;
        };
        directives.push(format!("refrain_{rest}"));
        let (path, level) = split_target(rest);
        for (module, target) in MOVED {
            // Log filters match targets by prefix, so handle two cases: `path` is inside the moved
            // module, or `path` is an ancestor of that module.
            if let Some(below) = path.strip_prefix(module) {
                directives.push(format!("{target}{below}{level}"));
            } else if module.starts_with(path) && !filter.contains(&format!("refrain::{module}=")) {
                directives.push(format!("{target}{level}"));
            }
        }
    }
    for directive in &mut directives {
        let renamed = RENAMED.iter().find_map(|(name, former, current)| {
            let former = format!("refrain_{name}::{former}");
            let rest = directive.trim().strip_prefix(&former)?;
            Some(format!("refrain_{name}::{current}{rest}"))
        });
        if let Some(renamed) = renamed {
            *directive = renamed;
        }
    }
    // The last directive for a target wins, so put the aliases first, from least to most specific.
    let mut paths: Vec<_> = directives
        .iter()
        .filter_map(|directive| directive.trim().strip_prefix("refrain_consensus::"))
        .map(split_target)
        .collect();
    paths.sort_by_key(|(path, _)| path.len());
    let mut aliases = Vec::new();
    for (path, level) in paths {
        let matched = REGROUPED.iter().filter(|(old, _)| old.starts_with(path));
        aliases.extend(matched.map(|(_, new)| format!("refrain_consensus::{new}{level}")));
    }
    [aliases, directives].concat().join(",")
}

/// Guard that flushes the log when dropped, waiting at most `LOG_FLUSH_TIMEOUT`.
#[must_use = "the log is flushed when this guard is dropped"]
pub struct LoggingGuard(LogSink);

impl Drop for LoggingGuard {
    fn drop(&mut self) {
        self.0.flush(LOG_FLUSH_TIMEOUT);
    }
}

/// Writes a final error message to stderr, giving up after a timeout if stderr is blocked. Call
/// this after dropping the logging guard, so that the message comes last.
pub fn print_exit_message(text: &str) {
    // The log thread may still hold the stderr lock, so write from a new thread to avoid blocking
    // this one. If the thread cannot be spawned, the message is lost and only the exit status
    // indicates the failure.
    if let Ok(mut sink) = LogSink::spawn(std::io::stderr(), 1) {
        let _ = sink.write_all(format!("{text}\n").as_bytes());
        sink.flush(LOG_FLUSH_TIMEOUT);
    }
}

/// Installs the global subscriber, which logs to stderr and, if `traced` is set, collects spans.
/// Call this once per process.
pub fn install(settings: &LogSettings, traced: bool) -> anyhow::Result<LoggingGuard> {
    let quiet = if settings.filter == DEFAULT_FILTER { QUIET } else { "" };
    // Never log the spans that exist only for trace export, regardless of the configured filter.
    let filter = EnvFilter::try_new(with_crate_targets(&settings.filter) + quiet)?
        .add_directive(format!("{TARGET}=off").parse()?)
        // Silence the phone number library, which logs spurious warnings about its own
        // non-geographic region code, 001.
        .add_directive("rlibphonenumber=off".parse()?);
    let sink = LogSink::spawn(std::io::stderr(), LOG_QUEUE_CAPACITY)?;
    subscriber(filter, settings.format, traced, sink.clone())
        .try_init()
        .context("cannot initialize logging")?;
    let panic_sink = sink.clone();
    panic::set_hook(Box::new(move |info| {
        // Log only the location and backtrace, because a panic message may contain personal data
        // such as an identifier.
        let location = info.location().map(ToString::to_string);
        let backtrace = std::backtrace::Backtrace::capture();
        if thread_exit::is_exiting() {
            // The process is about to abort, and the subscriber discards this thread's events.
            let place = location.unwrap_or_default();
            let line = format!("the process panicked at {place}; please report this as a bug\n");
            // Writing to the sink never fails.
            let _ = panic_sink.clone().write_all(line.as_bytes());
            panic_sink.flush(LOG_FLUSH_TIMEOUT);
            return;
        }
        tracing::error!(
            place = location,
            %backtrace,
            "the process panicked; please report this as a bug"
        );
    }));
    Ok(LoggingGuard(sink))
}

fn subscriber(filter: EnvFilter, format: LogFormat, traced: bool, sink: LogSink) -> Dispatch {
    let colors = std::io::stderr().is_terminal();
    let log = fmt::layer().with_ansi(colors).with_writer(sink);
    let log = UnlessExiting(match format {
        LogFormat::Text => log.boxed(),
        LogFormat::Json => log.json().boxed(),
    });
    let registry = tracing_subscriber::registry();
    if traced {
        let logged = registry.with(log.with_filter(filter));
        logged.with(traces::layer()).into()
    } else {
        registry.with(log).with(filter).into()
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    /// A failure aborts the test process.
    #[test]
    fn event_from_thread_local_destructor_does_not_panic() {
        struct LogsOnDrop;
        impl Drop for LogsOnDrop {
            fn drop(&mut self) {
                tracing::error!("too late");
            }
        }
        thread_local!(static LATE: LogsOnDrop = const { LogsOnDrop });

        for (format, traced) in [(LogFormat::Text, false), (LogFormat::Json, true)] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let sink = LogSink::spawn(file.reopen().unwrap(), 16).unwrap();
            let dispatch = subscriber(EnvFilter::new("trace"), format, traced, sink.clone());
            let thread = std::thread::spawn(move || {
                // Keep the subscriber installed while the thread exits.
                std::mem::forget(tracing::dispatcher::set_default(&dispatch));
                LATE.with(|_| {});
                tracing::error_span!("work", step = 7).in_scope(|| tracing::error!("in time"));
            });
            thread.join().unwrap();
            sink.flush(std::time::Duration::from_secs(60));
            let text = std::fs::read_to_string(file.path()).unwrap();
            assert!(text.contains("in time") && text.contains("step"), "{text}");
            assert!(!text.contains("too late"), "{text}");
        }
    }

    #[test]
    fn filter_with_former_path_matches_regrouped_module() {
        let enables = |filter: &str, module: &str| {
            let filter = with_crate_targets(&filter.replace('@', "refrain::consensus::"));
            let targets: Targets = filter.parse().unwrap();
            targets.would_enable(&format!("refrain_consensus::{module}"), &Level::DEBUG)
        };
        for (former, current) in REGROUPED {
            let parent = former.split("::").next().unwrap();
            for path in [former, parent, &parent.replace("tasks", "duties")] {
                assert!(enables(&format!("@{path}=debug"), current), "{path}");
                assert!(!enables(&format!("debug,@{path}=off"), current), "{path}");
            }
        }
        assert!(enables("@duties::kept=debug,@tasks=off", "spool::replay"));
        assert!(enables("@resending=debug", "spool::resend"));
        assert!(enables("@keys::signing=debug,@tasks=off", "keys::signing"));
        assert!(!enables("@tasks=debug", "keys::evidence"));
    }

    #[test]
    fn filter_accepts_module_paths_and_crate_names() {
        for (filter, target, enabled) in [
            ("refrain=debug", "refrain_consensus::reads", true),
            ("refrain_consensus=debug", "refrain_consensus::reads", true),
            ("info,refrain::consensus=debug", "refrain_consensus::reads", true),
            ("info,refrain::consensus=debug", "refrain_storage::log", false),
            ("refrain::consensus::reads", "refrain_consensus::reads", true),
            ("refrain::api=debug", "refrain_web::console::sso", true),
            ("refrain::api::people::mailer=debug", "refrain_web::preference_center::mailer", true),
            ("refrain::api::people=debug", "refrain_web::console", false),
            ("refrain::api::console=off,refrain::api=debug", "refrain_web::console", false),
            ("refrain::storage=debug", "refrain_consensus::spool", true),
            ("refrain_consensus::duties=debug", "refrain_consensus::tasks::health", true),
            (
                "refrain::consensus::duties::upkeep=debug",
                "refrain_consensus::tasks::compaction",
                true,
            ),
            ("refrain::storage=debug", "refrain_consensus::reads", false),
        ] {
            let targets: Targets = with_crate_targets(filter).parse().unwrap();
            assert_eq!(targets.would_enable(target, &Level::DEBUG), enabled, "{filter}: {target}");
        }
    }
}
