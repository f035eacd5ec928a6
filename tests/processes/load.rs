//! A closed-loop load generator for measuring check throughput.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use refrain::proto::v1::{
    CheckRequest, Identifier, decision_service_client::DecisionServiceClient,
};
use test_support::{Node, channel};

/// Number of concurrent clients, each sending checks back to back.
const CALLERS: usize = 4;

/// Checks one person repeatedly for `duration` and returns the number of checks per second.
#[allow(clippy::cast_precision_loss, reason = "the result is only displayed")]
pub async fn checks_per_second(node: &Node, person: &[Identifier], duration: Duration) -> f64 {
    let checks = Arc::new(AtomicU64::new(0));
    let ends = Instant::now() + duration;
    let callers = (0..CALLERS).map(|_| {
        let checks = Arc::clone(&checks);
        let mut client = DecisionServiceClient::new(channel(&node.client).unwrap());
        let request = CheckRequest {
            identifiers: person.to_vec(),
            purpose: "analytics".to_owned(),
            ..CheckRequest::default()
        };
        tokio::spawn(async move {
            while Instant::now() < ends {
                client.check(request.clone()).await.unwrap();
                checks.fetch_add(1, Ordering::Relaxed);
            }
        })
    });
    for caller in futures::future::join_all(callers).await {
        caller.unwrap();
    }
    checks.load(Ordering::Relaxed) as f64 / duration.as_secs_f64()
}
