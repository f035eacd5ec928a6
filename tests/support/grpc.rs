//! gRPC client helpers for tests that run real nodes.

use std::time::Duration;

use refrain_proto::v1::{
    BatchCheckRequest, Decision, SetOptOutRequest, batch_check_item,
    decision_service_client::DecisionServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use tonic::transport::{Channel, Endpoint};

use crate::{
    Node,
    builders::{check_request, opt_out, request_id},
    eventually,
};

/// Returns a channel that connects on first use.
pub fn channel(address: &str) -> Option<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
    Some(endpoint.tcp_nodelay(true).connect_timeout(Duration::from_secs(1)).connect_lazy())
}

/// Builds an opt-out of `analytics` with a new request ID.
pub fn retryable_opt_out(address: &str) -> SetOptOutRequest {
    SetOptOutRequest { request_id: request_id(), ..opt_out(address, "analytics") }
}

/// Checks the `analytics` purpose for an email address on one node.
pub async fn check(node: &str, address: &str) -> Result<Decision, tonic::Status> {
    let channel = channel(node).ok_or_else(|| tonic::Status::internal("address"))?;
    let request = check_request(address, "analytics");
    Ok(DecisionServiceClient::new(channel).check(request).await?.into_inner().decision())
}

/// Records an opt-out and returns its revision. Retries with the same request ID until it is
/// acknowledged.
pub async fn opt_out_through(client: &mut PreferenceServiceClient<Channel>, address: &str) -> u64 {
    let request = retryable_opt_out(address);
    eventually("an opt-out is acknowledged", || {
        let (mut client, request) = (client.clone(), request.clone());
        async move { client.set_opt_out(request).await.ok().map(|done| done.into_inner().revision) }
    })
    .await
}

/// Returns the email addresses for which `node` does not return DENY. Sends the checks in batches,
/// and retries until the node is ready.
pub async fn not_denied(node: &Node, addresses: &[String]) -> Vec<String> {
    let client = DecisionServiceClient::new(channel(&node.client).unwrap());
    let mut wrong = Vec::new();
    for chunk in addresses.chunks(1_000) {
        let items = chunk.iter().map(|address| check_request(address, "analytics")).collect();
        let request = BatchCheckRequest { items };
        let response = eventually("the batch check succeeds", || {
            let (mut client, request) = (client.clone(), request.clone());
            async move { client.batch_check(request).await.ok() }
        })
        .await;
        let results = response.into_inner().results;
        assert_eq!(results.len(), chunk.len());
        for (address, item) in chunk.iter().zip(results) {
            match item.result {
                Some(batch_check_item::Result::Ok(ok)) if ok.decision() == Decision::Deny => {}
                other => wrong.push(format!("{address}: {other:?}")),
            }
        }
    }
    wrong
}
