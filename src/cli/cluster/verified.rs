//! Fetches the cluster status and verifies that the cluster answers checks.

use std::time::Duration;

use refrain_cli_client::{CommandError, Session};
use refrain_client::{Client, Error};
use refrain_doctor::{TrialCheck, unready};
use refrain_proto::v1::StatusResponse;
use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::preferences::check::split_decision;

/// Time to wait for a node that has just started or joined. A node updates its readiness
/// periodically, so the status can lag behind a command that has just succeeded.
const READINESS_GRACE: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for the trial check if the status already shows that it may fail.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns a client that uses only one endpoint.
pub fn client_for(
    endpoint: &str,
    timeout: Duration,
    session: &Session,
) -> Result<Client, CommandError> {
    let mut flags = session.flags.clone();
    flags.endpoint = vec![endpoint.to_owned()];
    Ok(flags.builder()?.deadline(timeout).build()?)
}

/// Returns each endpoint that reports a cluster, with its status, unless there is only one.
pub async fn members(session: &Session) -> Vec<(&str, StatusResponse)> {
    let endpoints = session.flags.endpoints();
    let requests = endpoints.iter().filter(|_| endpoints.len() > 1).map(async |endpoint| {
        let client =
            client_for(endpoint, READINESS_GRACE.min(session.flags.timeout), session).ok()?;
        let status = client.cluster_status().await.ok()?;
        (!status.cluster_id.is_empty()).then_some((*endpoint, status))
    });
    futures::future::join_all(requests).await.into_iter().flatten().collect()
}

/// Returns the status, with alarms for unready nodes and for a failed trial check.
pub async fn status(session: &Session) -> Result<(StatusResponse, TrialCheck), CommandError> {
    let grace = Instant::now() + READINESS_GRACE.min(session.flags.timeout);
    let (status, members) = tokio::join!(session.client.cluster_status(), members(session));
    let mut status = status?;
    while status.alarms.is_empty()
        && !status.cluster_id.is_empty()
        && !unready(&status).is_empty()
        && Instant::now() < grace
    {
        sleep(POLL_INTERVAL).await;
        status = session.client.cluster_status().await?;
    }
    if let Some((_, member)) = members.first().filter(|_| status.cluster_id.is_empty()) {
        // A node that has lost its data knows nothing about the cluster.
        let alarm = format!(
            "node {} is one of the endpoints, but not a member; add it with `refrain cluster add \
             PEER_ADDRESS`",
            status.answered_by
        );
        status = member.clone();
        status.alarms.push(alarm);
    }
    for (_, other) in &members {
        // A stalled or isolated node may not know the leader that the others have elected.
        let has_leader = other.members.iter().any(|member| {
            member.node_id == other.leader_id
                && member.health.as_ref().is_some_and(|health| health.ready)
        });
        if status.leader_id.is_empty()
            && has_leader
            && other.cluster_id == status.cluster_id
            && other.term >= status.term
        {
            status.clone_from(other);
        }
    }
    for (endpoint, other) in &members {
        if other.cluster_id != status.cluster_id {
            let evidence = format!("{endpoint} belongs to cluster {}", other.cluster_id);
            status.alarms.insert(0, refrain_consensus::two_clusters(&evidence));
        }
    }
    let unready = unready(&status);
    let mut client = session.client.clone();
    if !unready.is_empty() {
        let timeout = OUTAGE_TIMEOUT.min(session.flags.timeout);
        client = session.flags.builder()?.deadline(timeout).build()?;
    }
    let trial = match try_check(&client).await {
        Ok(trial) => trial,
        Err(error) => from_error(&error),
    };
    status.alarms.extend(unready);
    trial.raise_alarm(&mut status);
    Ok((status, trial))
}

async fn try_check(client: &Client) -> Result<TrialCheck, Error> {
    match TrialCheck::request(&client.purposes().await?) {
        Ok(request) => split_decision(client.check(request).await).map(|_| TrialCheck::Passed),
        Err(skipped) => Ok(skipped),
    }
}

/// Distinguishes errors that concern only this caller from errors of the cluster.
fn from_error(error: &Error) -> TrialCheck {
    let text = format!("{} ({})", error.message(), error.reason());
    match error.code() {
        Code::PermissionDenied
        | Code::Unauthenticated
        | Code::NotFound
        | Code::InvalidArgument
        | Code::FailedPrecondition => TrialCheck::Skipped(text),
        Code::ResourceExhausted if error.reason() != "OVERLOADED" => TrialCheck::Skipped(text),
        _ => TrialCheck::Failed(text),
    }
}
