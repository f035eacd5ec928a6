//! Reads the cluster that receives the opt-outs.

use std::{convert::Infallible, iter};

use futures::TryStreamExt as _;
use refrain_client::{Client, Error};
use refrain_command::CommandError;
use refrain_consensus::StoppedNode;
use refrain_domain::{Revision, State};
use refrain_proof::tiles::entry_hash;
use refrain_proto::v1::StateHead;
use tonic::Code;

pub fn failure(error: Error) -> CommandError {
    if error.code() != Code::PermissionDenied {
        return error.into();
    }
    CommandError::from(error).advise(
        "keep the directory, and run this command again with the permissions `backup`, `cluster`, \
         `import` and `opt_out`",
    )
}

/// Returns `None` if the caller may not read the state.
pub async fn head(client: &Client) -> Result<Option<StateHead>, CommandError> {
    let first = match client.stored_state().try_next().await {
        Err(error) if error.code() == Code::PermissionDenied => return Ok(None),
        first => first?,
    };
    let head = first.and_then(|part| part.head);
    head.map(Some).ok_or_else(|| CommandError::other("the cluster sent its state without a header"))
}

/// Downloads the state. A download that restarts fails the verification of the state's hash.
pub async fn state(client: &Client) -> Result<State, CommandError> {
    let (sender, mut chunks) = tokio::sync::mpsc::channel(4);
    let rebuild = tokio::task::spawn_blocking(move || {
        let chunks = iter::from_fn(|| chunks.blocking_recv()).map(Ok::<_, Infallible>);
        State::from_chunks(chunks).map_err(|error| error.to_string())
    });
    let mut parts = client.stored_state();
    while let Some(part) = parts.try_next().await? {
        if !part.chunk.is_empty() && sender.send(part.chunk).await.is_err() {
            break;
        }
    }
    drop(sender);
    let decoded = rebuild.await.unwrap_or_else(|error| Err(error.to_string()));
    decoded.map_err(|error| {
        CommandError::unavailable(format!("cannot download the cluster's state: {error}"))
            .advise("run this command again")
    })
}

/// Returns the last readable revision that the node shares with the cluster, and whether the node
/// has an event that the cluster lacks. Events have unique IDs, so histories never converge.
pub async fn shared_history(
    client: &Client,
    node: &mut StoppedNode,
    head: &StateHead,
) -> Result<(Revision, bool), CommandError> {
    let mut has_diverged = node.state.revision() > head.revision;
    let (mut shared, mut last) = (0, node.state.revision().min(head.revision));
    // A binary search that starts at the end, where an ordinary member matches.
    let mut from = last;
    while shared < last {
        let own = (from..=last).find_map(|revision| Some((revision, node.leaf(revision)?)));
        if let Some((revision, leaf)) = own {
            let batch = client.stored_events(revision).try_next().await?;
            let event = batch.and_then(|batch| batch.events.into_iter().next());
            if event.is_some_and(|event| entry_hash(&event.leaf) == entry_hash(&leaf)) {
                shared = revision;
            } else {
                has_diverged = true;
            }
        }
        if shared < from {
            last = from - 1;
        }
        from = shared + (last - shared).div_ceil(2);
    }
    Ok((shared, has_diverged))
}

/// Returns whether Raft has given the cluster every write that the node acknowledged. That is true
/// for a member or former member, unless the cluster runs from a copy of the same directory.
pub async fn has_replicated(
    client: &Client,
    node: &StoppedNode,
    head: &StateHead,
) -> Result<bool, CommandError> {
    let is_member = |id: [u8; 16]| id[..] == head.cluster_id[..];
    let identity = node.identity;
    let Some(identity) = identity.filter(|own| own.cluster_id.is_some_and(is_member)) else {
        return Ok(false);
    };
    let id = refrain_base::NodeId(identity.node_id).to_string();
    let members = client.cluster_status().await.map_err(failure)?.members;
    Ok(!members.iter().any(|member| member.node_id == id && member.reachable))
}
