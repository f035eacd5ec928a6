//! Per-node clients for the probe. They never fail over, so every failure is attributed to the
//! right node.

use std::{sync::Arc, time::Instant};

use futures::future::join_all;
use refrain_base::redact;
use refrain_cli_client::{ClientArgs, CommandError, Session};
use refrain_client::{Client, identifier};
use refrain_domain::Namespace;
use refrain_net::tls::Trust;
use refrain_proto::v1::{CheckRequest, Identifier};
use zeroize::Zeroizing;

use super::results::StepResult;

#[derive(Clone)]
pub struct ProbeNode {
    pub address: String,
    /// Client that connects only to this node.
    pub client: Client,
    /// Access token for REST requests to this node.
    pub bearer: Option<Arc<Zeroizing<String>>>,
    pub trust: Trust,
}

/// Returns the identifiers of the synthetic person. Every pass reuses the same person, so probing
/// adds events to the journal but does not grow the cluster's state.
pub fn subject() -> Vec<Identifier> {
    vec![identifier::value("account", "refrain-probe")]
}

/// Builds a check request for the synthetic person.
pub fn check_request(purpose: &str) -> CheckRequest {
    CheckRequest {
        namespace: Namespace::probe().to_string(),
        identifiers: subject(),
        purpose: purpose.to_owned(),
        ..Default::default()
    }
}

/// Returns the nodes to probe. With several `--endpoint` values, returns exactly those nodes. With
/// a single endpoint, queries that node and returns all cluster members.
pub async fn discover(session: &Session) -> Result<Vec<ProbeNode>, CommandError> {
    let args = &session.flags;
    let mut addresses = args.endpoint.clone();
    if let [endpoint] = &addresses[..] {
        // Member addresses have no URL scheme, so reuse the scheme of the given endpoint.
        let scheme = endpoint.find("://").map_or("", |at| &endpoint[..at + 3]).to_owned();
        let status = session.client.cluster_status().await?;
        let members = status.members.into_iter().map(|member| member.client_address);
        let members = members.filter(|address| !address.is_empty());
        addresses = members.map(|address| format!("{scheme}{address}")).collect();
        addresses.sort_unstable();
    }
    // Use the current schema version, so that the probe keeps working when the minimum schema
    // version is raised.
    let purposes = session.client.purposes().await;
    let schema_version = purposes.map_or(0, |registry| registry.schema_version);
    let (bearer, trust) = (args.token()?.map(Arc::new), args.trust()?);
    let nodes = addresses.into_iter().map(|address| {
        let node_args = ClientArgs {
            endpoint: vec![address.clone()],
            namespace: Some(Namespace::probe().to_string()),
            ..args.clone()
        };
        Ok(ProbeNode {
            // Reports quote the address, and requests do not use its user information.
            address: redact::url(&address).replace("[redacted]@", ""),
            client: node_args
                .builder()?
                .service("refrain-probe")
                .schema_version(schema_version)
                .build()?,
            bearer: bearer.clone(),
            trust: trust.clone(),
        })
    });
    nodes.collect()
}

/// Runs `call` on all nodes concurrently, and records each latency in `step`.
pub async fn call_all<'a, T>(
    step: &mut StepResult,
    nodes: &'a [ProbeNode],
    call: impl AsyncFn(&'a ProbeNode) -> T,
) -> Vec<(&'a ProbeNode, T)> {
    let call = &call;
    let calls = nodes.iter().map(|node| async move {
        let started_at = Instant::now();
        (node, call(node).await, started_at.elapsed())
    });
    let results = join_all(calls).await.into_iter();
    let results = results.map(|(node, output, latency)| {
        step.latencies.push(latency);
        (node, output)
    });
    results.collect()
}
