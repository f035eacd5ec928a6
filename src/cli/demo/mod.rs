//! `refrain demo`: runs a local three-node cluster, imports a suppression list and shows that
//! opt-outs survive a leader failure.

mod history;
mod load;
mod node;
mod node_process;
mod providers;
mod reporter;
mod scenario;
mod send_log;
mod services;
#[cfg(feature = "nats")]
mod shop;
mod storefront;
mod temp_dir;

use std::{io, time::Duration};

use clap::Args;
use futures::future::select_all;
use refrain_cli_client::{Bold, CommandError, CommandResult, Dim, Format, Output, Paint, exit};
use refrain_client::{Client, ClientBuilder};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use self::{
    load::LoadResults, node::DemoNode, reporter::DemoReporter, storefront::Storefront,
    temp_dir::DemoDir,
};

const DEMO_TIMEOUT: Duration = Duration::from_secs(60);

const ABOUT: &str = "Run a demo cluster of three nodes on this machine\n\nStarts three node \
    processes on free loopback ports, with their data in a temporary directory, and forms a \
    cluster. The demo then imports opt-outs for 12,000 hashed email addresses, records an opt-out \
    and then an opt-in for one person, and kills the leader. It verifies that no check returns \
    ALLOW for a person whose opt-out is in effect.\n\nAfterward, the cluster keeps running so \
    that you can experiment with it, and its console shows several months of made-up activity. \
    Press Ctrl-C to stop it. With --once, the demo records no such history and exits as soon as \
    it finishes. The exit status is 0 if all guarantees held and 1 otherwise.";

#[derive(Debug, Args)]
#[command(about = "Run a demo cluster of three nodes on this machine", long_about = ABOUT)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct DemoArgs {
    /// Exit when the demo is complete instead of leaving the cluster running
    #[arg(long)]
    once: bool,

    /// Run the shop demo instead of the failover demo
    ///
    /// Shows a single opt-out taking effect in a proxy, a message broker and a worker. Requires
    /// nginx, nats-server and the `nats` feature, which release binaries include and the default
    /// build does not. To build it, run `cargo install --locked --path . --features nats`.
    #[arg(long)]
    shop: bool,

    /// Run the provider demo instead of the failover demo
    ///
    /// Shows a STOP text message denying checks and reaching a mail provider's suppression list.
    /// Local stand-ins replace the providers.
    #[arg(long, conflicts_with = "shop")]
    providers: bool,

    /// Keep the temporary directory with the nodes' data and logs
    #[arg(long)]
    keep: bool,

    /// Run one of the demo's child processes
    #[arg(long, hide = true, num_args = 3)]
    node: Vec<String>,
}

impl DemoArgs {
    /// Runs the demo. The node processes are killed on every exit path.
    pub async fn run(self, output: &Output) -> CommandResult {
        if !self.node.is_empty() {
            let result = node_process::run(&self.node).await;
            result.map_err(|error| CommandError::other(format!("{error:#}")))?;
            return Ok(exit::OK);
        }
        if self.shop && !cfg!(feature = "nats") {
            return Err(refrain_relay::built_without("nats"));
        }
        let mut interrupts = [
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
        ];
        let interrupted =
            select_all(interrupts.iter_mut().map(|listener| Box::pin(listener.recv())));
        let mut passed = false;
        tokio::select! {
            result = self.run_scenario(output, &mut passed) => {
                result.map_err(|failure| failure.with_status(exit::FAILED))?;
            }
            _ = interrupted => {
                let _ = output.line("\nstopping the nodes");
            }
        }
        Ok(if passed { exit::OK } else { exit::FAILED })
    }

    /// Runs the scenario, and sets `passed` once all guarantees have been verified.
    async fn run_scenario(&self, output: &Output, passed: &mut bool) -> Result<(), CommandError> {
        let reporter = DemoReporter::new(output);
        let dir = DemoDir::create(self.keep)?;
        reporter.print(format_args!(
            "Running three Refrain nodes as local processes, with all data in {}",
            dir.path().display()
        ))?;
        let token_key = dir.write_token_key()?;
        // Declared after `dir`, so that the nodes are killed before their data is removed.
        let mut nodes: Vec<DemoNode> =
            (1..=3).map(|number| DemoNode::new(number, dir.path(), &token_key)).collect();

        std::fs::write(dir.path().join(node::RULES_FILE), include_str!("rules.toml"))?;
        let storefront = Storefront::bind().await?;
        let site = storefront.url.clone();
        let pages = format!(
            "sites = [\"{site}\"]\n[company]\nname = \"Example Shop\"\n\
             [forms.do-not-sell]\npurposes = [\"sale\", \"sharing\", \"advertising.targeted\"]\n"
        );
        std::fs::write(dir.path().join(node::PAGES_FILE), pages)?;
        reporter.section("Starting a cluster")?;
        if !(self.once || self.shop || self.providers) {
            Box::pin(history::record(&mut nodes[0], dir.path(), &reporter)).await?;
        }
        scenario::start(&mut nodes, &reporter).await?;
        scenario::form_cluster(&nodes, &reporter).await?;
        let delays = match (self.shop, self.providers) {
            #[cfg(feature = "nats")]
            (true, _) => Some(Box::pin(shop::run(&nodes, dir.path(), &reporter)).await?),
            (_, true) => Some(Box::pin(providers::run(&nodes, dir.path(), &reporter)).await?),
            _ => None,
        };
        if let Some(delays) = delays {
            *passed = true;
            return if output.format == Format::Json { output.line(delays) } else { Ok(()) };
        }
        let (imported, results) = scenario::run(&mut nodes, &reporter).await?;
        send_log::audit(&client_builder(&nodes).build()?, dir.path(), &reporter).await?;
        *passed = true;
        reporter.print(summary(&results, output.paint))?;
        if !self.once {
            let page = services::preference_center_path(&client_builder(&nodes).build()?).await?;
            storefront.serve(&nodes[0].uri(), client_builder(&nodes).build()?);
            reporter.print(next_steps(&nodes, &page, &site, dir.path(), output.paint))?;
        }
        if output.format == Format::Json {
            output.line(as_json(&nodes, imported, &results))?;
        }
        if !self.once {
            let data = if self.keep { "keeps" } else { "removes" };
            let end = format!("\nCtrl-C stops the nodes and {data} their data.");
            reporter.print(output.paint.text(Dim, end))?;
            services::report_connectors(&client_builder(&nodes).build()?).await;
        }
        Ok(())
    }
}

/// Returns a client builder for `nodes`, with timeouts long enough for a busy machine.
fn client_builder<'a>(nodes: impl IntoIterator<Item = &'a DemoNode>) -> ClientBuilder {
    Client::builder()
        .endpoints(nodes.into_iter().map(DemoNode::uri))
        .deadline(DEMO_TIMEOUT)
        .attempt_timeout(Duration::from_secs(5))
}

fn summary(results: &LoadResults, paint: Paint) -> String {
    format!(
        "\n{}\n  During failover, {} of {} checks returned DENY, {} failed (treated as DENY), and \
         {} returned ALLOW.\n  {} opt-outs were acknowledged during the test, and every node \
         enforces all of them.",
        paint.text(Bold, "Results"),
        results.denied,
        results.denied + results.unanswered + results.allowed,
        results.unanswered,
        results.allowed,
        results.acknowledged.len(),
    )
}

/// Formats the node addresses and some example commands to try.
fn next_steps(
    nodes: &[DemoNode],
    page: &str,
    site: &str,
    dir: &std::path::Path,
    paint: Paint,
) -> String {
    let log = dir.join(send_log::FILE).display().to_string();
    let executable = executable().unwrap_or_else(|_| "refrain".to_owned());
    let endpoint = &nodes[0].client;
    let heading = |text: &str| paint.text(Bold, text);
    let addresses = nodes.iter().map(|node| {
        let (number, clients, peers) = (node.number, &node.client, &node.peer);
        format!("  node {number}   clients {clients}   peers {peers}")
    });
    format!(
        "\n\
         {}\n\
         {}\n  console  http://{endpoint}/console\n\n\
         {}\n  Look up ada@example.com in the console:\n    \
         http://{endpoint}/console/person\n  \
         Review a proposal (to approve one of your own, switch roles at the top of the page):\n    \
         http://{endpoint}/console/approvals\n  Open Ada's preference center:\n    \
         http://{endpoint}{page}\n  Opt out in the shop and watch its tracker stop:\n    {site}\n  \
         curl http://{endpoint}/readyz\n  grpcurl -plaintext -d \
         '{{\"identifiers\":[{{\"type\":\"email\",\"value\":\"grace@example.com\"}}],\
         \"purpose\":\"marketing.email\"}}' \
         {endpoint} refrain.v1.DecisionService/Check\n  {executable} --endpoint {endpoint} check \
         --email grace@example.com --purpose marketing.email\n  {executable} --endpoint {endpoint} \
         audit log {log} --purpose marketing.email --by sender",
        heading("Endpoints"),
        addresses.collect::<Vec<_>>().join("\n"),
        heading("Try it"),
    )
}

/// Returns the path of this executable, relative to the current directory if possible.
fn executable() -> io::Result<String> {
    let executable = std::env::current_exe()?;
    let current_dir = std::env::current_dir()?;
    let path = match executable.strip_prefix(&current_dir) {
        Ok(relative) => std::path::Path::new(".").join(relative),
        Err(_) => executable,
    };
    Ok(path.display().to_string())
}

fn as_json(nodes: &[DemoNode], imported: u64, results: &LoadResults) -> serde_json::Value {
    json!({
        "imported": imported,
        "gap_in_writes_ms": u64::try_from(results.gap().as_millis()).unwrap_or(u64::MAX),
        "acknowledged": results.acknowledged.len(),
        "checks": {
            "denied": results.denied,
            "unanswered": results.unanswered,
            "allowed": results.allowed,
        },
        "nodes": nodes.iter().map(|node| json!({
            "client": node.client,
            "peer": node.peer,
        })).collect::<Vec<_>>(),
    })
}
