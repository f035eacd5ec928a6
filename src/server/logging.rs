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
    let filter = EnvFilter::try_new(format!("{}{quiet}", settings.filter))?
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
}
