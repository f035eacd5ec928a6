//! A partitioned leader must not return a stale ALLOW on a check stream that was opened before the
//! partition.

use std::time::Duration;

use refrain::proto::v1::{
    CheckStreamRequest, Decision, check_stream_response,
    decision_service_client::DecisionServiceClient,
};
use test_support::builders::{check_request, stream_request};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use super::harness::{delay_cut_off, find_leader, opt_out, others, run_scenario_with_config};
use crate::operator::form;
use crate::world::{channel, name};

fn numbered_check(number: usize) -> CheckStreamRequest {
    stream_request(number.to_string(), check_request("s1@example.com", "analytics"))
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn open_stream_stops_allowing_after_leadership_loss() {
    run_scenario_with_config(71, 3, None, delay_cut_off, |_| async move {
        form(3).await;
        let old = find_leader(0).await;
        let (sender, receiver) = mpsc::channel(64);
        sender.send(numbered_check(0)).await.unwrap();
        let mut client = DecisionServiceClient::new(channel(old));
        let stream = client.check_stream(ReceiverStream::new(receiver)).await.unwrap();
        let mut stream = stream.into_inner();
        let first = stream.message().await.unwrap().unwrap();
        let allowed = |result: Option<check_stream_response::Result>| match result {
            Some(check_stream_response::Result::Ok(response)) => {
                response.decision() == Decision::Allow
            }
            _ => false,
        };
        assert!(allowed(first.result), "the stream must return ALLOW before the opt-out");

        for other in others(old) {
            turmoil::partition(name(old), name(other));
        }
        opt_out(others(old)[0], "s1").await;
        let mut rejected = 0;
        for number in 1..20 {
            if sender.send(numbered_check(number)).await.is_err() {
                break;
            }
            let response = timeout(Duration::from_secs(10), stream.message()).await;
            let Ok(Ok(Some(response))) = response else {
                break;
            };
            rejected += 1;
            assert!(
                !allowed(response.result),
                "the old leader returned a stale ALLOW on the open stream"
            );
        }
        assert!(rejected > 0, "the stream returned no responses after the partition");
    });
}
