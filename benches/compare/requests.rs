//! Request generation for Refrain and the echo server, which implement the same gRPC API.

use std::sync::{Arc, LazyLock};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use prost::Message;
use refrain::proto::v1::{
    BatchCheckRequest, BatchWriteItem, BatchWriteRequest, BatchWriteResponse, CheckRequest,
    Decision, SetOptInRequest, SetOptInResponse, SetOptOutResponse, SetPreferencesRequest,
    batch_write_result::Result as ItemResult,
};
use test_support::{
    builders::{check_request, opt_in, request_id, stream_request},
    retryable_opt_out,
};

use super::caller::{NodePool, batches, frame};
use super::load::{BATCH, Load};
use super::{PEOPLE, Workload, is_opted_out, people};

const CHECK: &str = "/refrain.v1.DecisionService/Check";
const BATCH_CHECK: &str = "/refrain.v1.DecisionService/BatchCheck";
const CHECK_STREAM: &str = "/refrain.v1.DecisionService/CheckStream";
const BATCH_WRITE: &str = "/refrain.v1.PreferenceService/BatchWrite";
const SET_OPT_IN: &str = "/refrain.v1.PreferenceService/SetOptIn";
const SET_OPT_OUT: &str = "/refrain.v1.PreferenceService/SetOptOut";

/// Number of checks sent in one streaming call.
const CHECKS_PER_STREAM: usize = 20_000;

static BATCHES: LazyLock<Arc<[Bytes]>> = LazyLock::new(|| {
    batches(|people| BatchCheckRequest { items: people.into_iter().map(check).collect() })
});

static STREAM: LazyLock<Bytes> = LazyLock::new(|| {
    let encode = |person: u64| frame(&stream_request(person.to_string(), check(person)));
    people(0, CHECKS_PER_STREAM).flat_map(encode).collect()
});

/// The response types have only the fields that the benchmark verifies.
#[derive(Clone, PartialEq, Message)]
struct CheckResponse {
    #[prost(int32, tag = "1")]
    decision: i32,
}

#[derive(Clone, PartialEq, Message)]
struct BatchCheckResponse {
    #[prost(message, repeated, tag = "1")]
    results: Vec<BatchCheckItem>,
}

#[derive(Clone, PartialEq, Message)]
struct BatchCheckItem {
    #[prost(message, optional, tag = "1")]
    ok: Option<CheckResponse>,
}

#[derive(Clone, PartialEq, Message)]
struct CheckStreamResponse {
    #[prost(string, tag = "1")]
    correlation_id: String,
    #[prost(message, optional, tag = "2")]
    ok: Option<CheckResponse>,
}

pub fn address(person: u64) -> String {
    format!("person{person}@example.com")
}

pub fn check(person: u64) -> CheckRequest {
    check_request(&address(person), "analytics")
}

fn opt_out_item(address: &str) -> BatchWriteItem {
    let single = retryable_opt_out(address);
    let change = SetPreferencesRequest {
        identifiers: single.identifiers,
        opt_out: single.purposes,
        ..SetPreferencesRequest::default()
    };
    BatchWriteItem { request_id: single.request_id, change: Some(change), link: None }
}

/// Builds the load for `workload`. Pass `false` for `has_opt_outs` when the target is the echo
/// server, which allows every check.
pub fn load(nodes: &NodePool, has_opt_outs: bool, workload: Workload, callers: usize) -> Load {
    let nodes = nodes.clone();
    let verify = move |person: u64, response: Option<CheckResponse>| {
        let expected =
            if has_opt_outs && is_opted_out(person) { Decision::Deny } else { Decision::Allow };
        let decision = response.context("a check has no decision")?.decision;
        ensure!(decision == expected as i32, "wrong decision for {person}");
        Ok(())
    };
    let call = move |caller: usize| {
        let (number, connection) = nodes.next_call(workload, caller);
        let first = number % PEOPLE;
        async move {
            match workload {
                Workload::OptOut => {
                    let request = frame(&retryable_opt_out(&format!("new{number}@example.com")));
                    let response: SetOptOutResponse = connection.call(SET_OPT_OUT, request).await?;
                    ensure!(response.changed && !response.event_id.is_empty());
                }
                Workload::BatchOptOut(size) => {
                    let item = |item| opt_out_item(&format!("new{number}-{item}@example.com"));
                    let items = (0..size).map(item).collect();
                    let request = frame(&BatchWriteRequest { namespace: String::new(), items });
                    let batch: BatchWriteResponse = connection.call(BATCH_WRITE, request).await?;
                    ensure!(batch.results.len() == size);
                    for item in batch.results {
                        let is_new =
                            matches!(&item.result, Some(ItemResult::Change(one)) if one.changed);
                        ensure!(is_new, "an opt-out failed: {item:?}");
                    }
                }
                Workload::OptIn => {
                    let request = frame(&SetOptInRequest {
                        request_id: request_id(),
                        ..opt_in(&format!("new{number}@example.com"), "sale")
                    });
                    let response: SetOptInResponse = connection.call(SET_OPT_IN, request).await?;
                    ensure!(response.changed);
                }
                Workload::Batch => {
                    let request = BATCHES[usize::try_from(first)?].clone();
                    let batch: BatchCheckResponse = connection.call(BATCH_CHECK, request).await?;
                    ensure!(batch.results.len() == BATCH);
                    for (person, item) in people(first, BATCH).zip(batch.results) {
                        verify(person, item.ok)?;
                    }
                }
                Workload::Stream => {
                    let mut count = 0;
                    let visit = |response: CheckStreamResponse| {
                        count += 1;
                        verify(response.correlation_id.parse()?, response.ok)
                    };
                    (connection.exchange(CHECK_STREAM, STREAM.clone(), visit)).await?;
                    ensure!(count == CHECKS_PER_STREAM, "the stream ended after {count} responses");
                }
                _ => {
                    let response = connection.call(CHECK, frame(&check(first))).await?;
                    verify(first, Some(response))?;
                }
            }
            Ok(())
        }
    };
    let results = match workload {
        Workload::Batch => BATCH,
        Workload::BatchOptOut(size) => size,
        Workload::Stream => CHECKS_PER_STREAM,
        _ => 1,
    };
    Load::new(callers, results, call)
}
