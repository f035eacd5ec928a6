//! `refrain cluster`: cluster initialization and membership changes.

use std::time::Duration;

use clap::{Args, Subcommand};
use futures::StreamExt as _;
use refrain_base::redact;
use refrain_cli_client::{
    CommandError, CommandResult, Good, Session, exit, group_digits, json, print_stderr,
    sanitize_line, spinner,
};
use refrain_client::Error;
use refrain_proto::v1::{AddRequest, RemoveRequest};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::{bring_in, replaced, status, upgrade, verified};

/// Maximum time that `add` waits for the list of existing members.
const PRIOR_STATUS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Initialize a new cluster
    ///
    /// The node at the first endpoint starts as the only voter. The nodes given with --with are
    /// then added to the cluster. Fails unless all of them, and all other endpoints, respond and
    /// belong to no cluster.
    Init(InitArgs),
    /// Add nodes to the cluster
    ///
    /// The nodes must have been started with `refrain serve --join`. Each one catches up with the
    /// log before it becomes a voter. For a member that has moved, records its new addresses.
    Add(AddArgs),
    /// Remove a node from the cluster
    Remove(RemoveArgs),
    /// Show the cluster's members and alarms
    ///
    /// Also tries a check, which requires the `check` permission. Exits with 2 if an alarm is
    /// active, a node is not ready or the check fails.
    Status,
    /// Transfer leadership to another voter
    TransferLeader {
        /// ID or ID prefix of the new leader [default: the most up-to-date voter]
        #[arg(value_name = "NODE_ID", default_value = "")]
        node: String,
    },
    Upgrade(upgrade::UpgradeArgs),
    /// Set the cluster's time back after a clock that was ahead has been corrected
    ///
    /// Opt-outs with a date in the future get the current time, and such opt-ins get the time of
    /// the last earlier event. All overrides and proposals end. Has no effect unless the cluster's
    /// time is ahead, and fails unless this machine's clock agrees with the leader's.
    ResetTime,
    /// List committed opt-outs that were overwritten in a node's Raft log
    ///
    /// A committed write can be overwritten if another node restarts from an outdated copy of its
    /// data directory. `refrain cluster status` then shows an alarm about replaced writes. This
    /// command connects to the first endpoint and lists the opt-outs that were overwritten on that
    /// node.
    Replaced {
        /// Resend the opt-outs so that they take effect
        #[arg(long)]
        send: bool,
    },
    BringIn(bring_in::BringInArgs),
}

#[derive(Debug, Args)]
pub struct InitArgs {
    /// Peer addresses of the other nodes to add to the new cluster; the nodes are added one at a
    /// time
    #[arg(long, value_name = "HOST:PORT", num_args = 1.., value_delimiter = ',')]
    with: Vec<String>,

    /// Skip steps that are already complete, so that the command is idempotent
    #[arg(long)]
    if_needed: bool,

    /// Has no effect, because the endpoints are always checked
    #[arg(long)]
    check_endpoints: bool,
}

#[derive(Debug, Args)]
pub struct AddArgs {
    /// Peer addresses of the new nodes
    #[arg(value_name = "HOST:PORT", required = true)]
    peers: Vec<String>,

    /// Add the nodes as learners, which replicate all data but do not vote
    ///
    /// Fails if a node is already a voter, because voters cannot be demoted.
    #[arg(long)]
    learner: bool,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// ID or ID prefix of the node to remove
    #[arg(value_name = "NODE_ID")]
    node: String,

    /// Remove the node even if too few of the remaining members have a complete copy of the journal
    #[arg(long)]
    force: bool,
}

/// Warns if the member being removed stores consent evidence that no other member can decrypt.
/// Returns whether a warning was printed.
async fn warn_about_evidence(node: &str, session: &Session) -> bool {
    // Skip the warning if the cluster is unreachable. The removal request that follows will report
    // the error.
    let Ok(mut status) = session.client.cluster_status().await else {
        return false;
    };
    if status.cluster_id.is_empty() {
        (_, status) = verified::members(session).await.pop().unwrap_or_default();
    }
    let prefix = node.to_ascii_lowercase();
    let members = status.members.iter().filter(|member| member.node_id.starts_with(&prefix));
    let warnings: Vec<String> = members.filter_map(status::unreplicated).collect();
    for warning in &warnings {
        print_stderr(&format!(
            "warning: {warning}; removing the node will make this evidence unreadable\n  to keep \
             the evidence readable: start the node, and wait until this warning disappears from \
             `refrain cluster status`"
        ));
    }
    !warnings.is_empty()
}

impl ClusterCommand {
    pub async fn run(self, session: &Session) -> CommandResult {
        let Session { client, output, .. } = session;
        match self {
            Self::Init(args) => args.run(session).await,
            Self::Add(args) => {
                for peer in &args.peers {
                    add(peer, args.learner, session).await?;
                }
                Ok(exit::OK)
            }
            Self::Remove(args) => {
                if warn_about_evidence(&args.node, session).await
                    && !args.force
                    && !output.confirm("Remove it anyway?")
                {
                    return Err(CommandError::rejected("the node was not removed"));
                }
                let request = RemoveRequest { node_id: args.node, force: args.force };
                let response = client.cluster_remove(request).await?;
                output.show(format!("removed {}", response.node_id), json(&response))
            }
            Self::Status => status::run(session).await,
            Self::TransferLeader { node } => {
                let response = client.transfer_leader(&node).await?;
                output.show(format!("{} is now the leader", response.leader_id), json(&response))
            }
            Self::Upgrade(args) => args.run(session).await,
            Self::ResetTime => {
                if !output.confirm("The dates of recent choices will change. Are all clocks right?")
                {
                    return Err(CommandError::rejected("the time was not reset"));
                }
                let response = client.cluster_reset_time().await?;
                let text = if response.changed {
                    "the cluster's time was reset; now restart the nodes, one at a time, and \
                     the gates"
                } else {
                    "the cluster's time is not ahead; nothing was changed"
                };
                output.show(text.to_owned(), json(&response))
            }
            Self::Replaced { send } => replaced::run(send, session).await,
            Self::BringIn(args) => args.run(session).await,
        }
    }
}

impl InitArgs {
    async fn run(self, session: &Session) -> CommandResult {
        let Session { client, output, .. } = session;
        self.check_other_nodes(session).await?;
        match client.cluster_init().await {
            Ok(response) => {
                let created = output.paint.text(Good, "created");
                let (cluster, node) = (&response.cluster_id, &response.node_id);
                output.show(
                    format!("{created} cluster {cluster} with node {node}"),
                    json(&response),
                )?;
            }
            Err(error) if self.if_needed && error.reason() == "CLUSTER_ALREADY_INITIALISED" => {
                output.note("the cluster is already initialized");
            }
            Err(error) => return Err(error.into()),
        }
        let mut voters = Vec::new();
        if self.if_needed && !self.with.is_empty() {
            let status = client.cluster_status().await?;
            let voting = status.members.into_iter().filter(|member| member.role == "voter");
            voters.extend(voting.map(|member| member.peer_address));
        }
        for peer in &self.with {
            if voters.contains(peer) {
                output.note(format_args!("{peer} is already a member"));
            } else {
                add(peer, false, session).await?;
            }
        }
        Ok(exit::OK)
    }

    /// Fails if the first endpoint is an empty node, unless all other known nodes are empty too.
    async fn check_other_nodes(&self, session: &Session) -> Result<(), CommandError> {
        let check = |node: &str, cluster: Result<String, Error>| match cluster {
            Ok(cluster) if cluster.is_empty() => Ok(()),
            Ok(cluster) => Err(CommandError::rejected(format!(
                "{node} already belongs to cluster {cluster}"
            ))
            .advise(
                "to add the first endpoint's node to that cluster, run `refrain cluster add` \
                 against a member",
            )),
            Err(error) => Err(CommandError::from(error).advise(format!(
                "no cluster was created, because {node} may belong to one; make it \
                 reachable first"
            ))),
        };
        for (index, endpoint) in session.flags.endpoints().into_iter().enumerate() {
            let client = verified::client_for(endpoint, session.flags.timeout, session)?;
            let cluster = client.cluster_status().await.map(|status| status.cluster_id);
            if index > 0 {
                check(&redact::url(endpoint), cluster)?;
            } else if !cluster?.is_empty() {
                return Ok(());
            }
        }
        for peer in &self.with {
            let deadline = Instant::now() + session.flags.timeout;
            let probed = loop {
                match session.client.cluster_probe_peer(peer).await {
                    // The nodes may still be starting.
                    Err(error)
                        if error.code() == tonic::Code::Unavailable
                            && Instant::now() < deadline =>
                    {
                        sleep(Duration::from_millis(200)).await;
                    }
                    probed => break probed,
                }
            };
            check(peer, probed.map(|node| node.cluster_id))?;
        }
        Ok(())
    }
}

async fn add(peer: &str, learner: bool, session: &Session) -> CommandResult {
    let output = &session.output;
    let spinner = spinner();
    let peer_label = sanitize_line(peer);
    spinner.set_message(format!("adding {peer_label}"));
    // The status affects only the wording of the result, so it must not block the request.
    let before = timeout(PRIOR_STATUS_TIMEOUT, session.client.cluster_status()).await;
    let before = before.ok().and_then(Result::ok).unwrap_or_default();
    let mut progress =
        session.client.cluster_add(AddRequest { peer_address: peer.to_owned(), learner });
    while let Some(update) = progress.next().await {
        let update = update.inspect_err(|_| spinner.finish_and_clear())?;
        if update.done {
            spinner.finish_and_clear();
            let (node, role) = (update.node_id, if learner { "learner" } else { "voter" });
            if learner {
                verify_learner(peer, &node, session).await?;
            }
            let added = output.paint.text(Good, "added");
            let json = json!({ "node_id": node, "peer_address": peer, "role": role });
            let mut members = before.members.iter();
            let text = match members.find(|member| member.node_id == node && member.role == role) {
                Some(member) if member.reachable || member.peer_address == peer => {
                    format!(
                        "{peer} is already a member, as {role} {node}; its addresses are up to date"
                    )
                }
                Some(_) => format!("recorded {peer} as the address of {role} {node}"),
                None => format!("{added} {peer} as {role} {node}"),
            };
            return output.show(text, json);
        }
        let (stage, lag) = (update.stage, group_digits(update.lag));
        spinner.set_message(format!("adding {peer_label}: {stage}, {lag} entries behind"));
    }
    spinner.finish_and_clear();
    let message = format!("the request to add {peer} ended without a result");
    Err(CommandError::other(message))
}

/// Fails unless `node` is a learner. Adding an existing voter succeeds without changing its role.
async fn verify_learner(peer: &str, node: &str, session: &Session) -> Result<(), CommandError> {
    let advice = format!("{peer} was added, but its role is unknown; run `refrain cluster status`");
    let status = session.client.cluster_status().await;
    let status = status.map_err(|error| CommandError::from(error).advise(advice.clone()))?;
    let member = status.members.iter().find(|member| member.node_id == node);
    match member.map(|member| member.role.as_str()) {
        Some("learner") => Ok(()),
        Some("voter") => {
            let message = format!("{peer} is already voter {node}, and its role was not changed");
            Err(CommandError::rejected(message).advise(
                "a voter cannot be demoted; remove it with `refrain cluster remove`, and add a \
                 new node as a learner",
            ))
        }
        _ => {
            let message = format!("the cluster status does not list {node} as a learner");
            Err(CommandError::other(message).advise(advice))
        }
    }
}
