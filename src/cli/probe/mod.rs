//! `refrain probe`: black-box test of the cluster's guarantees on every node.

mod consistency;
mod in_flight;
mod invalid_requests;
mod metrics;
mod nodes;
mod observations;
mod pass;
mod results;

use std::{net::SocketAddr, time::Duration};

use clap::Args;
use refrain_cli_client::{CommandError, CommandResult, Session, exit, serve_metrics, time};
use refrain_domain::Namespace;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{MissedTickBehavior, interval},
};

use self::{metrics::ProbeMetrics, results::PassResult};

/// Test the cluster's guarantees end to end on every node
///
/// Each pass records an opt-out and then an opt-in for a synthetic person in the `refrain-probe`
/// namespace, while sending checks to every node. The pass also verifies that invalid requests are
/// rejected, that watches deliver both events, and that all nodes have the same state and journal.
/// The pass fails if a node's state or journal cannot be compared with those of the other nodes.
/// Each pass writes at most two events.
///
/// The exit status is 0 if all steps succeed, 1 if any step fails, and 69 if no node responds.
#[derive(Debug, Args)]
pub struct ProbeArgs {
    /// Run a pass at this interval until interrupted
    #[arg(long, value_name = "TIME", value_parser = time::parse_timeout)]
    every: Option<Duration>,

    /// Serve Prometheus metrics at /metrics on this address
    #[arg(long, value_name = "HOST:PORT", requires = "every")]
    metrics_listen: Option<SocketAddr>,

    /// Create the `refrain-probe` namespace; needed once per cluster, and requires the `registry`
    /// permission
    #[arg(long)]
    prepare: bool,
}

impl ProbeArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let Session { client, output, .. } = session;
        let timeout = session.flags.timeout;
        let name = Namespace::probe().to_string();
        if self.prepare {
            client.add_namespace(&name).await?;
            output.note(format_args!("namespace `{name}` is ready"));
        }
        let nodes = nodes::discover(session).await?;
        let Some(every) = self.every else {
            if let Some(node) = nodes.first() {
                let listed = node.client.namespaces().await;
                if listed.is_ok_and(|response| !response.namespaces.contains(&name)) {
                    let advice = "run `refrain probe --prepare` once to create the namespace";
                    let missing = CommandError::data(format!("namespace `{name}` does not exist"));
                    return Err(missing.advise(advice));
                }
            }
            let pass = Box::pin(pass::run_pass(&nodes, 0, timeout)).await;
            output.show(pass.text(output.paint), pass.json())?;
            return Ok(exit_status(&pass));
        };
        let metrics = ProbeMetrics::default();
        let served_metrics = metrics.clone();
        let _serving = serve_metrics(self.metrics_listen, output, axum::Router::new(), move || {
            served_metrics.page()
        })
        .await?;
        let mut tick = interval(every);
        // After a slow pass, delay the next pass instead of catching up on missed ticks. Passes
        // never overlap.
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let signal_failure = |error: std::io::Error| {
            CommandError::other(format!("cannot install signal handlers: {error}"))
        };
        let mut interrupted = signal(SignalKind::interrupt()).map_err(signal_failure)?;
        let mut terminated = signal(SignalKind::terminate()).map_err(signal_failure)?;
        let mut worst = exit::OK;
        for number in 0.. {
            let next = async {
                tick.tick().await;
                // Discover the nodes again, because membership may have changed since the last
                // pass.
                let nodes = nodes::discover(session).await.unwrap_or_else(|_| nodes.clone());
                Box::pin(pass::run_pass(&nodes, number, timeout)).await
            };
            let pass = tokio::select! {
                pass = next => pass,
                _ = interrupted.recv() => break,
                _ = terminated.recv() => break,
            };
            output.show(pass.text(output.paint), pass.json())?;
            worst = worst.max(exit_status(&pass));
            metrics.record(pass);
            if output.closed() {
                break;
            }
        }
        Ok(worst)
    }
}

fn exit_status(pass: &PassResult) -> u8 {
    if pass.is_ok() {
        exit::OK
    } else if pass.all_unavailable {
        exit::UNAVAILABLE
    } else {
        exit::FAILED
    }
}
