//! `refrain gate`, a process beside a service that answers its checks from memory; and `refrain gates`, which lists them.

pub mod listed;
mod socket;

use std::{convert::Infallible, net::SocketAddr, path::PathBuf, time::Duration};

use clap::Args;
use futures::{FutureExt as _, stream};
use refrain::{
    client::{
        Client,
        gate::{Gate, GateOptions},
    },
    net::Listener,
};
use refrain_api::sidecar::Sidecar;
use refrain_config::proxies;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::program::{Ended, Failure, Session, exit, say, stopped};

/// How long calls may go on after a signal: a watch never ends by itself.
const DRAIN: Duration = Duration::from_secs(2);

/// Answers the checks of services on this machine from memory, under a lease, and passes their other calls on
#[derive(Debug, Args)]
#[command(
    after_help = "It needs the permissions `gate` and `check`, TLS to the nodes, and nodes with a `peer_key_file`. \
Whoever reaches it checks as its principal. --namespace takes several, with commas."
)]
pub struct GateArgs {
    /// An address on loopback to listen at [default: 127.0.0.1:7410, unless there is a socket]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,

    /// A Unix socket to listen at
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,

    /// A purpose to hold, with its parts; others go to the cluster [default: all]
    #[arg(long, value_delimiter = ',')]
    purpose: Vec<String>,

    /// With more records than this, keep only a filter of whom they are about, and ask the cluster about those
    #[arg(long, value_name = "RECORDS", default_value_t = GateOptions::default().exact_up_to)]
    exact_up_to: u64,

    /// The name under which it is listed, and the service of checks that name none
    #[arg(long, value_name = "NAME", default_value = "")]
    service: String,

    /// The rules by which proxies ask, as for `serve`
    #[arg(long, value_name = "FILE")]
    proxies: Option<PathBuf>,
}

impl GateArgs {
    pub async fn run(self, session: &Session) -> Ended {
        let rules = self
            .proxies
            .as_deref()
            .map(proxies::read)
            .transpose()
            .map_err(|why| Failure::usage(why.to_string()))?;
        if self.listen.is_some_and(|it| !it.ip().is_loopback()) {
            return Err(Failure::usage(
                "a gate asks nobody for a token, so it listens on loopback alone",
            )
            .advise("use 127.0.0.1, or --socket"));
        }
        let flags = &session.flags;
        let namespaces = flags
            .namespace
            .iter()
            .flat_map(|it| it.split_terminator(','))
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
        // A check that names no namespace means `default`, as at a node.
        let gate = flags
            .lasting()?
            .namespace("")
            .service(&self.service)
            .build()?
            .gate_with(options)
            .await?;
        let sidecar = Sidecar::new(gate.clone(), cluster, rules.unwrap_or_default());
        let ended = tokio::select! {
            ended = self.serve(sidecar, session) => ended,
            never = tell_of_the_lease(&gate) => match never {},
        };
        gate.close().await;
        ended
    }

    /// Listens only now: during a long snapshot, callers are refused at once and go to their next endpoint.
    async fn serve(&self, sidecar: Sidecar, session: &Session) -> Ended {
        let (mut incoming, mut endpoints) = (Vec::new(), Vec::new());
        if let Some(address) = self
            .listen
            .or(self.socket.is_none().then(|| ([127, 0, 0, 1], 7410).into()))
        {
            let unusable = |why| {
                Failure::usage(format!("cannot listen on {address}: {why}"))
                    .advise("give another with --listen")
            };
            let listener = Listener::tcp(address).await.map_err(unusable)?;
            endpoints.push(format!("http://{}", listener.address));
            incoming.push(listener.incoming());
        }
        if let Some(path) = &self.socket {
            incoming.push(
                socket::listen(path)
                    .await
                    .map_err(Failure::file("listen on", path))?,
            );
            endpoints.push(format!("unix:{}", path.display()));
        }
        let stopped = stopped()?.shared();
        session.output.show(
            format_args!("the gate answers at {}", endpoints.join(" and ")),
            json!({ "endpoints": endpoints }),
        )?;
        let incoming = Box::pin(stream::select_all(incoming));
        let mut served = sidecar.serve(incoming, Box::pin(stopped.clone()));
        tokio::select! {
            () = &mut served => {}
            () = stopped => timeout(DRAIN, served).await.unwrap_or_default(),
        }
        Ok(exit::OK)
    }
}

async fn tell_of_the_lease(gate: &Gate) -> Infallible {
    let mut told = None;
    loop {
        sleep(Duration::from_millis(250)).await;
        let trouble = gate.lease().err();
        let reason = trouble.as_ref().map(|it| it.reason().to_owned());
        if std::mem::replace(&mut told, reason) != told {
            say(
                &trouble.map_or("the gate has a lease again".to_owned(), |why| {
                    format!("no lease, so checks go to the cluster: {why}")
                }),
            );
        }
    }
}
