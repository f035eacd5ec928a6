//! Signal handling for commands that shut down gracefully.

use std::io::{self, IsTerminal as _};

use tokio::signal::unix::{SignalKind, signal};

/// Returns a future that completes on a termination signal. After this call, those signals no
/// longer kill the process.
pub fn shutdown_signal() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    // Handle `SIGHUP` only if standard error is a terminal. Under `nohup`, standard error is
    // redirected and the command must survive a hangup.
    let mut hangup = signal(if io::stderr().is_terminal() {
        SignalKind::hangup()
    } else {
        SignalKind::terminate()
    })?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}
