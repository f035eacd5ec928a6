//! Converts panics and hangs inside sled into errors, and keeps sled's panic messages off stderr.

use std::any::Any;
use std::cell::Cell;
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

use super::damaged;
use crate::open_error::{Cause, OpenError};

thread_local! {
    /// Whether a panic on this thread will be caught and reported by `catch_panic` or
    /// `with_watchdog`.
    static GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, converting a panic into an error that contains the panic message.
pub(super) fn catch_panic<T>(work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    install_panic_hook();
    let was_guarded = GUARDED.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    GUARDED.set(was_guarded);
    result.unwrap_or_else(|panic| {
        let message = panic_message(&*panic);
        Err(damaged(format!("sled panicked: {message}")))
    })
}

/// Runs `work` on a separate thread, and fails if it hangs. `work` must call its heartbeat callback
/// at least once per `timeout`. `path` is the file being opened, for use in errors.
///
/// A hung thread is leaked, which is acceptable because the process is about to exit.
pub(super) fn with_watchdog<T: Send + 'static>(
    path: &str,
    timeout: Duration,
    work: impl FnOnce(&dyn Fn()) -> Result<T, OpenError> + Send + 'static,
) -> Result<T, OpenError> {
    install_panic_hook();
    let (heartbeat_tx, heartbeat_rx) = sync_channel(1);
    let thread = thread::Builder::new().name("refrain-log-open".to_owned());
    let thread = thread.spawn(move || {
        GUARDED.set(true);
        // Send errors are harmless: either a heartbeat is already queued, or the watchdog has timed
        // out.
        work(&|| {
            let _ = heartbeat_tx.try_send(());
        })
    });
    let thread = thread.map_err(|error| OpenError::io(path, error))?;
    loop {
        match heartbeat_rx.recv_timeout(timeout) {
            Ok(()) => {}
            Err(RecvTimeoutError::Timeout) => {
                return Err(OpenError::new(path, Cause::Hung(timeout)));
            }
            // The sender is dropped when `work` returns or panics.
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    thread.join().unwrap_or_else(|panic| {
        let reason =
            format!("sled panicked while opening the database: {}", panic_message(&*panic));
        Err(OpenError::damaged(path, reason))
    })
}

/// Extracts the message from a panic payload.
pub(super) fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "no panic message".to_owned())
}

/// Installs a panic hook that logs sled's panics at debug level instead of printing them to stderr.
/// This applies to panics inside `catch_panic` or `with_watchdog`, and to panics on sled's I/O
/// threads. The code that catches such a failure reports it as an error.
fn install_panic_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let is_sled_thread =
                thread::current().name().is_some_and(|name| name.starts_with("sled-io-"));
            if is_sled_thread || GUARDED.get() {
                tracing::debug!(panic = %info, "panic in the Raft log's sled database");
            } else {
                previous_hook(info);
            }
        }));
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_becomes_error_with_message() {
        let error = catch_panic::<()>(|| panic!("segment {} is torn", 7)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert!(error.to_string().contains("segment 7 is torn"), "{error}");
        assert_eq!(catch_panic(|| Ok(5)).unwrap(), 5);
    }

    #[test]
    fn heartbeats_prevent_watchdog_timeout() {
        let result = with_watchdog("log", Duration::from_secs(1), |heartbeat| {
            for _ in 0..4 {
                thread::sleep(Duration::from_millis(300));
                heartbeat();
            }
            Ok("done")
        });
        assert_eq!(result.unwrap(), "done");
    }

    #[test]
    fn watchdog_distinguishes_hang_from_panic() {
        let hung = with_watchdog("log", Duration::from_millis(20), |_| {
            thread::sleep(Duration::from_millis(400));
            Ok(())
        });
        assert!(matches!(hung.unwrap_err().cause(), Cause::Hung(_)));
        let panicked =
            with_watchdog::<()>("log", Duration::from_secs(5), |_| panic!("no such segment"));
        let error = panicked.unwrap_err();
        assert!(error.damage().unwrap().ends_with("no such segment"));
    }
}
