//! `refrain gate`: runs a gate, which is a sidecar that serves checks from memory.

mod socket;

use std::{convert::Infallible, net::SocketAddr, path::PathBuf, time::Duration};

use clap::Args;
use futures::{FutureExt as _, stream};
use refrain_api::sidecar::Sidecar;
use refrain_cli_client::{
    CommandError, CommandFuture, CommandResult, Session, exit, print_stderr, shutdown_signal,
};
use refrain_client::{
    Client, SeenWarnings,
    gate::{Gate, GateOptions},
};
use refrain_config::proxies;
use refrain_net::Listener;
use refrain_proto::v1::IdentifierWarning;
use serde_json::json;
use tokio::time::{sleep, timeout};

/// Time allowed for in-flight calls after a shutdown signal. A limit is needed because watch
/// streams never end on their own.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Run a gate, a sidecar that serves checks from a local replica
///
/// While the gate holds a lease from the cluster, it answers checks from services on this machine
/// using its local replica. All other calls are forwarded to the cluster.
#[derive(Debug, Args)]
#[command(
    after_help = "The gate requires the `gate` and `check` permissions. It must connect to the \
        nodes over\nTLS, and the nodes must have `peer_key_file` set. Any process that can \
        connect to the\ngate can run checks as the gate's principal. --namespace accepts a \
        comma-separated list."
)]
pub struct GateArgs {
    /// Loopback address to listen on [default: 127.0.0.1:7410, unless --socket is given]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,

    /// Unix socket to listen on
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,

    /// Purpose to replicate locally, including its descendants; checks for other purposes are
    /// forwarded to the cluster [default: all]
    #[arg(long, value_delimiter = ',')]
    purpose: Vec<String>,

    /// Maximum number of records to keep in memory
    ///
    /// Above this limit, the gate keeps only a Bloom filter of the records. Checks that match the
    /// filter are forwarded to the cluster.
    #[arg(long, value_name = "RECORDS", default_value_t = GateOptions::default().exact_up_to)]
    exact_up_to: u64,

    /// Service name to show in `refrain gates` and to use for checks that do not specify a service
    #[arg(long, value_name = "NAME", default_value = "")]
    service: String,

    /// File with proxy authorization rules, in the same format as for `refrain serve`
    #[arg(long, value_name = "FILE")]
    proxies: Option<PathBuf>,
}

impl GateArgs {
    pub fn run(self, session: &Session) -> CommandFuture<'_> {
        Box::pin(self.execute(session))
    }

    async fn execute(self, session: &Session) -> CommandResult {
        let rules = self
            .proxies
            .as_deref()
            .map(proxies::read)
            .transpose()
            .map_err(|error| CommandError::usage(error.to_string()))?;
        if self.listen.is_some_and(|address| !address.ip().is_loopback()) {
            return Err(CommandError::usage(
                "--listen must be a loopback address, because the gate does not authenticate \
                 callers",
            )
            .advise("use 127.0.0.1 or --socket"));
        }
        let flags = &session.flags;
        let namespaces = flags
            .namespace
            .iter()
            .flat_map(|list| list.split_terminator(','))
            .map(str::to_owned)
            .collect();
        let options = GateOptions {
            namespaces,
            purposes: self.purpose.clone(),
            exact_up_to: self.exact_up_to,
        };
        let cluster = Client::builder()
            .endpoints(flags.endpoints())
            .authorities(flags.trust()?.authorities)
            .build()?;
        // Clear the client's namespace, so that the gate behaves like a node: a check that does not
        // specify a namespace uses `default`.
        let gate = flags
            .long_lived_builder()?
            .namespace("")
            .service(&self.service)
            .on_warning(log_caller_warning)
            .build()?
            .gate_with(options)
            .await?;
        let sidecar = Sidecar::new(gate.clone(), cluster, rules.unwrap_or_default(), print_stderr);
        let result = tokio::select! {
            result = self.serve(sidecar, session) => result,
            never = log_lease_changes(&gate) => match never {},
        };
        gate.close().await;
        result
    }

    /// Binds the listeners and serves until shutdown.
    ///
    /// The listeners are bound only after the initial snapshot has loaded. During the load,
    /// connection attempts fail immediately, so callers move on to their next endpoint instead of
    /// waiting.
    async fn serve(&self, sidecar: Sidecar, session: &Session) -> CommandResult {
        let (mut incoming, mut endpoints) = (Vec::new(), Vec::new());
        if let Some(address) =
            self.listen.or(self.socket.is_none().then(|| ([127, 0, 0, 1], 7410).into()))
        {
            let bind_failure = |error| {
                CommandError::usage(format!("cannot listen on {address}: {error}"))
                    .advise("choose another address with --listen")
            };
            let listener = Listener::tcp(address).await.map_err(bind_failure)?;
            endpoints.push(format!("http://{}", listener.address));
            incoming.push(listener.incoming());
        }
        if let Some(path) = &self.socket {
            incoming
                .push(socket::listen(path).await.map_err(CommandError::file("listen on", path))?);
            endpoints.push(format!("unix:{}", path.display()));
        }
        let stopped = shutdown_signal()?.shared();
        session.output.show(
            format_args!("gate listening on {}", endpoints.join(" and ")),
            json!({ "endpoints": endpoints }),
        )?;
        let incoming = Box::pin(stream::select_all(incoming));
        let mut served = sidecar.serve(incoming, Box::pin(stopped.clone()));
        tokio::select! {
            () = &mut served => {}
            () = stopped => timeout(DRAIN_TIMEOUT, served).await.unwrap_or_default(),
        }
        Ok(exit::OK)
    }
}

/// Logs only the reason, because a caller's type name could be a misplaced identifier.
fn log_caller_warning(IdentifierWarning { reason, .. }: &IdentifierWarning) {
    static SEEN: SeenWarnings = SeenWarnings::new();
    if SEEN.insert(reason, ()) {
        print_stderr(&format!(
            "warning: a check has a likely mistake in an identifier ({reason}); run `refrain \
             doctor` for the service and the type"
        ));
    }
}

async fn log_lease_changes(gate: &Gate) -> Infallible {
    let mut last_reason = None;
    loop {
        sleep(Duration::from_millis(250)).await;
        let lease_error = gate.lease().err();
        let reason = lease_error.as_ref().map(|error| error.reason().to_owned());
        if std::mem::replace(&mut last_reason, reason) != last_reason {
            print_stderr(
                &lease_error
                    .map_or("lease reacquired; serving checks locally again".to_owned(), |error| {
                        format!("no lease; forwarding checks to the cluster: {error}")
                    }),
            );
        }
    }
}
