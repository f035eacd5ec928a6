//! `refrain serve`: runs a node.

use clap::Args;
use refrain_cli_client::{CommandError, CommandResult, block_on_with, exit};
use refrain_command::with_causes;
use refrain_config::{Config, ConfigError, ServeArgs};
use refrain_server as server;
use tokio::runtime::Builder;

/// Node settings, plus a hidden flag used by test harnesses.
#[derive(Debug, Args)]
pub struct ServeCommand {
    #[command(flatten)]
    settings: ServeArgs,

    /// Exit immediately when the parent process exits
    #[arg(long, hide = true)]
    end_with_parent: bool,
}

impl ServeCommand {
    pub fn run(&self) -> CommandResult {
        if self.end_with_parent {
            end_with_parent()?;
        }
        let config =
            Config::load(&self.settings).map_err(|error| CommandError::usage(error.to_string()))?;
        // The guard flushes the log when this function returns, so log output appears before any
        // error that the caller prints.
        let _logging = server::install_logging(&config.log, config.traces.collector.is_some())
            .map_err(|error| CommandError::other(format!("{error:#}")))?;
        let node = async {
            match server::run(config, self.settings.clone()).await {
                Ok(()) => Ok(exit::OK),
                Err(error) if error.is::<ConfigError>() => {
                    Err(CommandError::usage(with_causes(&*error)))
                }
                Err(error) => Err(CommandError::other(with_causes(&*error))),
            }
        };
        block_on_with(runtime(), Box::pin(node))
    }
}

/// Selects the node's runtime.
///
/// On up to two cores, a single thread is faster: it batches the responses on each connection into
/// one write and never wakes another worker. The second core serves the log and the blocking pool.
fn runtime() -> Builder {
    refrain_base::always_use_blocking_pool();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    // Setting this variable selects the multi-thread runtime, which reads the value.
    let is_configured = std::env::var_os("TOKIO_WORKER_THREADS").is_some();
    if cores > 2 || is_configured {
        Builder::new_multi_thread()
    } else {
        Builder::new_current_thread()
    }
}

/// Asks the kernel to send `SIGKILL` to this process when its parent exits.
#[cfg(target_os = "linux")]
pub fn end_with_parent() -> std::io::Result<()> {
    let kill = Some(rustix::process::Signal::KILL);
    Ok(rustix::process::set_parent_process_death_signal(kill)?)
}

/// No-op on platforms other than Linux. If the demo crashes on such a platform, its nodes keep
/// running.
#[cfg(not(target_os = "linux"))]
pub fn end_with_parent() -> std::io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_cause_is_printed_once() {
        let error = anyhow::anyhow!("no such directory")
            .context("cannot open data: no such directory")
            .context("cannot start");
        let text = "cannot start: cannot open data: no such directory";
        assert_eq!(with_causes(&*error), text);
    }
}
