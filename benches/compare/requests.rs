//! Request generation for Refrain and the echo server, which implement the same gRPC API.

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, stream};
use refrain::proto::v1::{
    BatchCheckRequest, BatchCheckResponse, CheckResponse, CheckStreamResponse, Decision,
    SetOptOutResponse, batch_check_item, check_stream_response,
};
use test_support::{
    builders::{check_request, stream_request},
    retryable_opt_out,
};

use super::caller::NodePool;
use super::load::{BATCH, Load};
use super::{PEOPLE, Workload, is_opted_out, people};

const CHECK: &str = "/refrain.v1.DecisionService/Check";
const BATCH_CHECK: &str = "/refrain.v1.DecisionService/BatchCheck";
const CHECK_STREAM: &str = "/refrain.v1.DecisionService/CheckStream";
const SET_OPT_OUT: &str = "/refrain.v1.PreferenceService/SetOptOut";

/// Number of checks sent in one streaming call.
const CHECKS_PER_STREAM: usize = 20_000;

pub fn address(person: u64) -> String {
    format!("person{person}@example.com")
}

/// Builds the load for `workload`. Pass `false` for `verify_results` when the target is the echo
/// server, because that server ignores the request contents.
pub fn load(nodes: &NodePool, verify_results: bool, workload: Workload, callers: usize) -> Load {
    let nodes = nodes.clone();
    let verify = move |person: u64, response: &CheckResponse| {
        let denied = response.decision() != Decision::Allow;
        ensure!(
            !verify_results || denied == is_opted_out(person),
            "unexpected decision"
        );
        anyhow::Ok(())
    };
    let call = move |caller: usize| {
        let (number, connection) = nodes.next_call(workload, caller);
        async move {
            match workload {
                Workload::OptOut => {
                    let response: SetOptOutResponse = connection
                        .call(
                            SET_OPT_OUT,
                            retryable_opt_out(&format!("new{number}@example.com")),
                        )
                        .await?;
                    ensure!(!verify_results || !response.event_id.is_empty());
                }
                Workload::Batch => {
                    let people: Vec<u64> = people(number, BATCH).collect();
                    let items = people
                        .iter()
                        .map(|person| check_request(&address(*person), "analytics"))
                        .collect();
                    let batch: BatchCheckResponse = connection
                        .call(BATCH_CHECK, BatchCheckRequest { items })
                        .await?;
                    ensure!(batch.results.len() == BATCH);
                    for (person, item) in people.into_iter().zip(batch.results) {
                        let Some(batch_check_item::Result::Ok(response)) = item.result else {
                            anyhow::bail!("a batch item has no decision");
                        };
                        verify(person, &response)?;
                    }
                }
                Workload::Stream => {
                    let requests = people(number, CHECKS_PER_STREAM).map(|person| {
                        stream_request(
                            person.to_string(),
                            check_request(&address(person), "analytics"),
                        )
                    });
                    let results = connection
                        .stream(CHECK_STREAM, stream::iter(requests))
                        .await?;
                    let mut count = 0;
                    let mut results: tonic::Streaming<CheckStreamResponse> = results;
                    while let Some(response) = results.next().await {
                        let response = response?;
                        let Some(check_stream_response::Result::Ok(decision)) = response.result
                        else {
                            anyhow::bail!("a streamed check has no decision");
                        };
                        verify(response.correlation_id.parse()?, &decision)?;
                        count += 1;
                    }
                    ensure!(
                        count == CHECKS_PER_STREAM,
                        "the stream ended after {count} responses"
                    );
                }
                Workload::Check | Workload::CheckAllNodes | Workload::Sync => {
                    let person = number % PEOPLE;
                    let response: CheckResponse = connection
                        .call(CHECK, check_request(&address(person), "analytics"))
                        .await?;
                    verify(person, &response).context(address(person))?;
                }
            }
            Ok(())
        }
    };
    let results = match workload {
        Workload::Batch => BATCH,
        Workload::Stream => CHECKS_PER_STREAM,
        _ => 1,
    };
    Load::new(callers, results, call)
}
