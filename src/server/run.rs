//! Runs a node as a process, with real sockets, a real disk and signal handling.

use std::{
    io::{self, IsTerminal as _},
    net::SocketAddr,
    path::Path,
    sync::{Arc, mpsc},
    time::Duration,
};

use anyhow::Context as _;
use futures::future::LocalBoxFuture;
use refrain_base::atomic_file::{self, DEFAULT_MODE};
use refrain_base::clock::{SystemClock, SystemEntropy};
use refrain_config::{Config, ServeArgs};
use refrain_domain::NodeId;
use refrain_net::{Connector, Listener};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::task::AbortOnDropHandle;

use super::{NodeDependencies, RunningNode, disk::Disk, start, traces::Traces};
use crate::limits;

/// Number of file descriptors that a node needs. Allows for the maximum number of client
/// connections, an equal number of connections that have not sent any data yet, and a margin for
/// storage files.
const OPEN_FILES: u64 = 2 * limits::MAX_CLIENT_CONNECTIONS as u64 + 1_024;

/// Runs a node until SIGTERM or SIGINT, then shuts it down gracefully. A second signal stops the
/// node immediately. If the shutdown times out, the process exits with status 1.
///
/// `config` must have been loaded from `args`. The configuration is reloaded on SIGHUP and whenever
/// its file changes. The exception is a process started from a terminal: there, SIGHUP means that
/// the terminal was closed, so it stops the node.
///
/// If the error chain contains a [`ConfigError`](refrain_config::ConfigError), the process exits
/// with status 64.
pub fn run(config: Config, args: ServeArgs) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    // Boxed so that calling crates do not compile the future's body again.
    Box::pin(run_until_signal(config, args))
}

async fn run_until_signal(config: Config, args: ServeArgs) -> anyhow::Result<()> {
    // Install the signal handlers first, so that a signal cannot kill the process in the middle of
    // startup.
    let (mut stop, reload) = ShutdownSignals::new().context("cannot install signal handlers")?;
    raise_file_limit();
    refrain_base::pauses::watch().context("cannot start a thread")?;
    let clients = listen("clients", "--listen", config.listen).await?;
    let loading = super::loading::serve_probes(clients.try_clone()?, &config)?;
    let client_listener = Listener::from_std(clients)?;
    let peer_listener =
        Listener::from_std(listen("peers", "--peer-listen", config.peer_listen).await?)?;
    let public_listener = match config.public_listen {
        Some(address) => {
            Some(Listener::from_std(listen("visitors", "--public-listen", address).await?)?)
        }
        None => None,
    };
    let numbering_plans = std::thread::spawn(refrain_domain::load_numbering_plans);
    let disk = Disk::open(&config.data, config.join, &SystemEntropy)?;
    let traces = Traces::start(&config.traces, disk.identity.node_id)?;
    let ready_file = config.ready_file.clone();
    let stop_timeout = config.drain_delay + config.drain_timeout + limits::CLOSE_TIMEOUT;
    let scheme = if config.tls_cert.is_some() { "https" } else { "http" };
    let deps = NodeDependencies {
        client_listener,
        peer_listener,
        public_listener,
        connector: Connector::tcp(),
        clock: Arc::new(SystemClock),
        entropy: Arc::new(SystemEntropy),
        disk,
    };
    anyhow::ensure!(numbering_plans.join().is_ok(), "cannot load the phone numbering plans");
    let running = start(config, deps).await?;
    drop(loading);
    tracing::info!(
        client = %running.client_address,
        peer = %running.peer_address,
        node_id = %NodeId(running.node_id),
        version = env!("CARGO_PKG_VERSION"),
        "listening"
    );
    let mut console = running.client_address.to_string();
    if running.client_address.ip().is_unspecified() {
        console = format!("localhost:{}", running.client_address.port());
    }
    tracing::info!("the console is at {scheme}://{console}/console");
    if let Some(path) = ready_file {
        write_ready_file(&path, &running).with_context(|| {
            format!(
                "cannot write the ready file {}: choose a path in a writable directory",
                path.display()
            )
        })?;
    }
    let reloading = running.active_config.clone().watch(args, reload);
    let _reloading = AbortOnDropHandle::new(tokio::spawn(reloading));
    let drain = running.drain.clone();
    let end = async {
        running.wait().await?;
        // Flush spans only after a clean shutdown. After a fatal error, the node exits immediately.
        traces.shutdown().await;
        Ok(())
    };
    tokio::pin!(end);
    tokio::select! {
        result = &mut end => return result,
        () = stop.recv() => drain.cancel(),
    }
    let (_stopping, stopped) = mpsc::sync_channel(0);
    std::thread::spawn(move || exit_unless(&stopped, stop_timeout));
    tokio::select! {
        result = end => result,
        () = stop.recv() => anyhow::bail!("received a second shutdown signal; exiting immediately"),
    }
}

/// Ends a shutdown that hangs, which is as safe as a crash. Needs its own thread, because closing
/// the storage can block the runtime.
fn exit_unless(stopped: &mpsc::Receiver<()>, timeout: Duration) {
    if stopped.recv_timeout(timeout) != Err(mpsc::RecvTimeoutError::Timeout) {
        return;
    }
    tracing::error!("the shutdown timed out; exiting. Check this node's disk");
    std::thread::sleep(limits::LOG_FLUSH_TIMEOUT);
    std::process::exit(1);
}

/// Atomically writes the ready file. The file contains the node's addresses, and its presence
/// signals that the node is listening.
fn write_ready_file(path: &Path, running: &RunningNode) -> io::Result<()> {
    let text = serde_json::json!({
        "client": running.client_address.to_string(),
        "peer": running.peer_address.to_string(),
        "node_id": NodeId(running.node_id).to_string(),
        "pid": std::process::id(),
    });
    atomic_file::write(path, DEFAULT_MODE, format!("{text}\n"))
}

/// Raises the soft limit on open files (often 1,024 by default) to `OPEN_FILES` or the hard limit,
/// whichever is lower. Failure is not fatal.
fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(OPEN_FILES).min(OPEN_FILES);
    if limit.current.is_none_or(|current| current >= wanted) {
        return;
    }
    let raised = Rlimit { current: Some(wanted), ..limit };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, wanted, "cannot raise the open file limit");
    }
}

/// Signals that shut down a node.
struct ShutdownSignals {
    terminate: Signal,
    interrupt: Signal,
    /// The SIGHUP that is sent when the terminal closes. `None` if the process has no terminal or
    /// ignores SIGHUP (for example, under `nohup`).
    hangup: Option<Signal>,
}

impl ShutdownSignals {
    /// Installs the signal handlers. If the process has no terminal, also returns a SIGHUP
    /// listener, which triggers configuration reloads.
    fn new() -> io::Result<(Self, Option<Signal>)> {
        let has_terminal =
            io::stdin().is_terminal() || io::stdout().is_terminal() || io::stderr().is_terminal();
        let hangup = if has_terminal && ignores_hangup() {
            None
        } else {
            Some(signal(SignalKind::hangup())?)
        };
        let (hangup, reload) = if has_terminal { (hangup, None) } else { (None, hangup) };
        let stop = Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup,
        };
        Ok((stop, reload))
    }

    async fn recv(&mut self) {
        // Handle SIGHUP only once. The shell and the kernel may both send it, and the duplicate
        // must not force an immediate exit.
        let hangup = self.hangup.take();
        let hung_up = async {
            match hangup {
                Some(mut signal) => signal.recv().await,
                None => std::future::pending().await,
            }
        };
        let signal = tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            _ = hung_up => "SIGHUP",
        };
        tracing::info!(signal, "received a shutdown signal");
    }
}

/// Returns whether SIGHUP is ignored, as it is under `nohup`.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & 1 == 1)
}

async fn listen(
    audience: &str,
    flag: &str,
    address: SocketAddr,
) -> anyhow::Result<std::net::TcpListener> {
    TcpListener::bind(address).await.and_then(TcpListener::into_std).map_err(|error| {
        let advice = match error.kind() {
            io::ErrorKind::AddrInUse => format!(
                "another process, possibly another refrain node, is using the port. Find the \
                 process with `ss -ltnp 'sport = :{}'` and stop it, or choose another port with \
                 {flag}",
                address.port()
            ),
            io::ErrorKind::AddrNotAvailable => {
                format!(
                    "the address is not assigned to this host: choose a local address with {flag}"
                )
            }
            io::ErrorKind::PermissionDenied => {
                format!("ports below 1024 require privileges: choose a higher port with {flag}")
            }
            _ => format!("choose another address with {flag}"),
        };
        anyhow::anyhow!("cannot listen for {audience} on {address}: {error}; {advice}")
    })
}
