//! `refrain demo`: three real nodes on this machine, a suppression list, a dead leader, and not one ALLOW too many.

mod act;
mod folder;
mod load;
mod node;
mod services;
#[cfg(feature = "nats")]
mod shop;
mod story;

use std::{io, time::Duration};

use clap::Args;
use futures::future::select_all;
use refrain::client::{Client, ClientBuilder};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use self::{folder::Folder, load::Shown, node::Node, story::Story};
use super::program::{Bold, Dim, Ended, Failure, Format, Output, Paint, exit};

const PATIENCE: Duration = Duration::from_secs(60);

const ABOUT: &str = "\
Starts three nodes on this machine (real processes, free ports on loopback, data in a temporary folder), forms a \
cluster, imports a list of 12,000 hashed e-mail opt-outs, opts a person out and in, kills the leader, and shows that \
nobody who opted out is let through. Stays up until Ctrl-C, so that you can try it; with --once it stops by itself, \
with exit status 0 if every promise held, else 1.";

#[derive(Debug, Args)]
#[command(about = "Shows a three-node cluster at work on this machine", long_about = ABOUT)]
pub struct DemoArgs {
    /// Stop when everything has been shown
    #[arg(long)]
    once: bool,

    /// Show a shop instead: one opt-out stops a proxy, a broker and a worker. Needs nginx, nats-server and the feature `nats`
    #[arg(long)]
    shop: bool,

    /// Keep the folder with the nodes' data and logs
    #[arg(long)]
    keep: bool,
}

impl DemoArgs {
    /// Runs the demonstration. However it ends, the nodes end with it.
    pub async fn run(self, output: &Output) -> Ended {
        if self.shop && !cfg!(feature = "nats") {
            return Err(refrain_relay::built_without("nats"));
        }
        let mut interrupts = [
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
        ];
        let interrupted = select_all(interrupts.iter_mut().map(|it| Box::pin(it.recv())));
        let mut held = false;
        tokio::select! {
            result = self.show(output, &mut held) => {
                result.map_err(|failure| failure.with_status(exit::FAILED))?;
            }
            _ = interrupted => {
                let _ = output.line("\nending the nodes");
            }
        }
        Ok(if held { exit::OK } else { exit::FAILED })
    }

    /// Sets `held` once every promise was seen to hold.
    async fn show(&self, output: &Output, held: &mut bool) -> Result<(), Failure> {
        let story = Story::new(output);
        let folder = Folder::make(self.keep)?;
        story.say(format_args!(
            "Refrain on this machine: three nodes, real processes, all data under {}",
            folder.path().display()
        ))?;
        let token_key = folder.write_token_key()?;
        // Declared after the folder, so that the nodes end before their data goes.
        let mut nodes: Vec<Node> = (1..=3)
            .map(|number| Node::new(number, folder.path(), &token_key))
            .collect();

        std::fs::write(
            folder.path().join(node::RULES),
            include_str!("../../../deploy/proxies/rules.toml"),
        )?;
        story.chapter("A cluster")?;
        act::start(&mut nodes, &story).await?;
        act::form(&nodes, &story).await?;
        #[cfg(feature = "nats")]
        if self.shop {
            let stopped = Box::pin(shop::play(&nodes, folder.path(), &story)).await?;
            *held = true;
            return if output.format == Format::Json {
                output.line(stopped)
            } else {
                Ok(())
            };
        }
        let (imported, shown) = act::play(&mut nodes, &story).await?;
        *held = true;
        story.say(summary(&shown, output.paint))?;
        if !self.once {
            let page = services::her_page(&client_of(&nodes).build()?).await?;
            story.say(invitation(&nodes, &page, output.paint))?;
        }
        if output.format == Format::Json {
            output.line(as_json(&nodes, imported, &shown))?;
        }
        if !self.once {
            let data = if self.keep { "leaves" } else { "removes" };
            let end = format!("\nCtrl-C ends the nodes and {data} their data.");
            story.say(output.paint.text(Dim, end))?;
            std::future::pending::<()>().await;
        }
        Ok(())
    }
}

/// A client of some of the nodes, patient enough for a busy machine.
fn client_of<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> ClientBuilder {
    Client::builder()
        .endpoints(nodes.into_iter().map(Node::uri))
        .deadline(PATIENCE)
        .attempt_timeout(Duration::from_secs(5))
}

fn summary(shown: &Shown, paint: Paint) -> String {
    format!(
        "\n{}\n  {} of {} checks during the fail-over said DENY, {} had no answer (which denies too), {} said ALLOW.\n  \
         {} opt-outs were acknowledged meanwhile, and every one is denied on every node.",
        paint.text(Bold, "What held"),
        shown.denied,
        shown.denied + shown.unanswered + shown.allowed,
        shown.unanswered,
        shown.allowed,
        shown.acknowledged.len(),
    )
}

/// Where the nodes are, and what to try on them.
fn invitation(nodes: &[Node], page: &str, paint: Paint) -> String {
    let program = program().unwrap_or_else(|_| "refrain".to_owned());
    let one = &nodes[0].client;
    let head = |text: &str| paint.text(Bold, text);
    let addresses = nodes.iter().map(|it| {
        let (number, clients, peers) = (it.number, &it.client, &it.peer);
        format!("  node {number}   clients {clients}   peers {peers}")
    });
    format!(
        "\n{}\n{}\n  console  http://{one}/console\n\n{}\n  \
         Look up ada@example.com; on this machine you are signed in as `local`:\n    http://{one}/console/person\n  \
         Her own page:\n    http://{one}{page}\n  \
         curl http://{one}/readyz\n  \
         grpcurl -plaintext -d '{{\"identifiers\":[{{\"type\":\"email\",\"value\":\"grace@example.com\"}}],\"purpose\":\
         \"marketing.email\"}}' {one} refrain.v1.DecisionService/Check\n  \
         {program} --endpoint {one} check --email grace@example.com --purpose marketing.email",
        head("Where"),
        addresses.collect::<Vec<_>>().join("\n"),
        head("Try"),
    )
}

/// How to call this program from the current folder.
fn program() -> io::Result<String> {
    let program = std::env::current_exe()?;
    let here = std::env::current_dir()?;
    let shown = match program.strip_prefix(&here) {
        Ok(relative) => std::path::Path::new(".").join(relative),
        Err(_) => program,
    };
    Ok(shown.display().to_string())
}

fn as_json(nodes: &[Node], imported: u64, shown: &Shown) -> serde_json::Value {
    json!({
        "imported": imported,
        "gap_in_writes_ms": u64::try_from(shown.gap().as_millis()).unwrap_or(u64::MAX),
        "acknowledged": shown.acknowledged.len(),
        "checks": {
            "denied": shown.denied,
            "unanswered": shown.unanswered,
            "allowed": shown.allowed,
        },
        "nodes": nodes.iter().map(|it| json!({
            "client": it.client,
            "peer": it.peer,
        })).collect::<Vec<_>>(),
    })
}
