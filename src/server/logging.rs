//! Logging setup: filter, output format, and a panic hook that omits panic messages.

use std::{
    io::{self, IsTerminal as _, Write as _},
    panic,
    sync::{OnceLock, mpsc},
    thread,
};

use anyhow::Context as _;
use refrain_config::{DEFAULT_FILTER, LogFormat, LogSettings};
use refrain_telemetry::traces::TARGET;
use tracing::Dispatch;
use tracing_appender::non_blocking::{ErrorCounter, NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::{
    EnvFilter, Layer as _, filter::LevelFilter, fmt, layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

use super::{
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

static DROPPED_LINES: OnceLock<ErrorCounter> = OnceLock::new();

/// Returns the number of log lines that did not fit in the queue.
pub(super) fn dropped_lines() -> u64 {
    DROPPED_LINES.get().map_or(0, |counter| counter.dropped_lines() as u64)
}

/// Guard that flushes the log when dropped, waiting at most `LOG_FLUSH_TIMEOUT`.
#[must_use = "the log is flushed when this guard is dropped"]
pub struct LoggingGuard(Option<WorkerGuard>);

impl Drop for LoggingGuard {
    fn drop(&mut self) {
        // If the queue is full, the worker's guard prints to stdout, which may be blocked too.
        let worker = self.0.take();
        write_with_timeout(move || drop(worker));
    }
}

/// Writes a final error message to stderr, giving up after a timeout if stderr is blocked. Call
/// this after dropping the logging guard, so that the message comes last.
pub fn print_exit_message(text: &str) {
    let line = format!("{text}\n");
    // There is nowhere left to report a failure.
    write_with_timeout(move || drop(io::stderr().write_all(line.as_bytes())));
}

/// Runs `write` on a new thread, and waits at most `LOG_FLUSH_TIMEOUT` for it. If the thread cannot
/// be spawned, the output is lost and only the exit status indicates a failure.
fn write_with_timeout(write: impl FnOnce() + Send + 'static) {
    let (done, wait) = mpsc::sync_channel::<()>(0);
    let _ = thread::Builder::new().spawn(move || {
        write();
        drop(done);
    });
    let _ = wait.recv_timeout(LOG_FLUSH_TIMEOUT);
}

fn filter(text: &str) -> anyhow::Result<EnvFilter> {
    let quiet = if text == DEFAULT_FILTER { QUIET } else { "" };
    // A mistyped level or target is a valid filter that matches nothing, and would hide all errors.
    let has_default =
        text.split_terminator(',').any(|directive| directive.parse::<LevelFilter>().is_ok());
    let floor = if has_default { "" } else { "refrain=warn," };
    // Never log the spans that exist only for trace export, regardless of the configured filter.
    Ok(EnvFilter::try_new(format!("{floor}{text}{quiet}"))?
        .add_directive(format!("{TARGET}=off").parse()?)
        // Silence the phone number library, which logs spurious warnings about its own
        // non-geographic region code, 001.
        .add_directive("rlibphonenumber=off".parse()?))
}

/// Installs the global subscriber, which logs to stderr and, if `traced` is set, collects spans.
/// Call this once per process.
pub fn install(settings: &LogSettings, traced: bool) -> anyhow::Result<LoggingGuard> {
    // A slow or stalled log consumer must not block the node.
    let (sink, worker) = NonBlockingBuilder::default()
        .lossy(true)
        .buffered_lines_limit(LOG_QUEUE_CAPACITY)
        .thread_name("log")
        .finish(io::stderr());
    subscriber(filter(&settings.filter)?, settings.format, traced, sink.clone())
        .try_init()
        .context("cannot initialize logging")?;
    DROPPED_LINES.get_or_init(|| sink.error_counter());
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
            let _ = sink.clone().write_all(line.as_bytes());
            thread::sleep(LOG_FLUSH_TIMEOUT);
            return;
        }
        tracing::error!(
            place = location,
            %backtrace,
            "the process panicked; please report this as a bug"
        );
    }));
    Ok(LoggingGuard(Some(worker)))
}

fn subscriber(filter: EnvFilter, format: LogFormat, traced: bool, sink: NonBlocking) -> Dispatch {
    let colors = io::stderr().is_terminal();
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
    use std::{env, process, time::Duration};

    use tokio::{process::Command, time::timeout};

    use super::*;

    #[test]
    fn only_an_explicit_level_hides_warnings() {
        for (text, has_warnings) in [
            ("warning", true),
            ("refrain::consensus=debug", true),
            ("refrain::consensus=debug,", true),
            ("info", true),
            ("error", false),
            ("refrain=error", false),
        ] {
            let subscriber = tracing_subscriber::registry().with(filter(text).unwrap());
            let is_enabled = || tracing::enabled!(tracing::Level::WARN);
            assert_eq!(
                tracing::subscriber::with_default(subscriber, is_enabled),
                has_warnings,
                "{text}"
            );
        }
    }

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
            let (sink, worker) = NonBlocking::new(file.reopen().unwrap());
            let dispatch = subscriber(EnvFilter::new("trace"), format, traced, sink);
            let thread = thread::spawn(move || {
                // Keep the subscriber installed while the thread exits.
                std::mem::forget(tracing::dispatcher::set_default(&dispatch));
                LATE.with(|_| {});
                tracing::error_span!("work", step = 7).in_scope(|| tracing::error!("in time"));
            });
            thread.join().unwrap();
            drop(worker);
            let text = std::fs::read_to_string(file.path()).unwrap();
            assert!(text.contains("in time") && text.contains("step"), "{text}");
            assert!(!text.contains("too late"), "{text}");
        }
    }

    /// Runs itself again, with stdout and stderr on one pipe that is never read.
    #[tokio::test]
    async fn blocked_output_drops_lines_and_does_not_prevent_exit() {
        const CHILD: &str = "REFRAIN_TEST_BLOCKED_OUTPUT";
        const DROPPED_STATUS: i32 = 42;
        if env::var_os(CHILD).is_some() {
            let settings = LogSettings { filter: "info".to_owned(), format: LogFormat::Text };
            let guard = install(&settings, false).unwrap();
            for line in 0..4 * LOG_QUEUE_CAPACITY {
                tracing::info!(line, "{:200}", "padding that fills the pipe");
            }
            drop(guard);
            print_exit_message("the node failed");
            process::exit(if dropped_lines() > 0 { DROPPED_STATUS } else { 1 });
        }
        let (_unread, output) = io::pipe().unwrap();
        let name = "logging::tests::blocked_output_drops_lines_and_does_not_prevent_exit";
        let mut child = Command::new(env::current_exe().unwrap())
            .args(["--exact", name, "--nocapture"])
            .env(CHILD, "1")
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let status = timeout(Duration::from_secs(60), child.wait()).await.unwrap().unwrap();
        assert_eq!(status.code(), Some(DROPPED_STATUS));
    }
}
