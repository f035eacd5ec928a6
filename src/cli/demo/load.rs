//! Background load for the failover demo: a stream of opt-outs, plus repeated checks of one
//! opted-out person.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use refrain_base::ignore_poison;
use refrain_client::{Client, Error, identifier};
use refrain_proto::v1::{CheckRequest, SetOptOutRequest, Signal};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

const WRITERS: u64 = 4;

const CHECK_PAUSE: Duration = Duration::from_millis(5);

pub const VISITOR: &str = "ada@example.com";

pub const PURPOSE: &str = "marketing.email";

#[derive(Default)]
pub struct LoadResults {
    /// Acknowledgment time and sequence number of each opt-out.
    pub acknowledged: Vec<(Instant, u64)>,
    /// Error that stopped a writer, if any.
    pub failed: Option<Error>,
    /// Number of checks that returned DENY.
    pub denied: u64,
    /// Number of checks that failed without a decision. The client treats these as DENY.
    pub unanswered: u64,
    /// Number of checks that returned ALLOW. Expected to be zero, because the person has opted out.
    pub allowed: u64,
}

impl LoadResults {
    /// Returns the longest interval between two consecutive opt-out acknowledgments.
    pub fn gap(&self) -> Duration {
        let pairs = self.acknowledged.windows(2);
        let gaps = pairs.map(|pair| pair[1].0.saturating_duration_since(pair[0].0));
        gaps.max().unwrap_or_default()
    }
}

pub struct Load {
    results: Arc<Mutex<LoadResults>>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Load {
    /// Starts sending opt-outs through `writer` and repeatedly checking `email` through each client
    /// in `checkers`.
    pub fn start(writer: &Client, checkers: Vec<Client>, email: &str) -> Self {
        let results = Arc::<Mutex<LoadResults>>::default();
        let (stop, mut tasks) = (CancellationToken::new(), JoinSet::new());
        for first in 0..WRITERS {
            tasks.spawn(write(writer.clone(), first, Arc::clone(&results), stop.clone()));
        }
        for client in checkers {
            tasks.spawn(check(client, check_request(email), Arc::clone(&results), stop.clone()));
        }
        Self { results, stop, tasks }
    }

    pub fn acknowledged(&self) -> usize {
        lock(&self.results).acknowledged.len()
    }

    /// Stops the load and waits for in-flight calls to complete.
    pub async fn stop(mut self) -> LoadResults {
        self.stop.cancel();
        while self.tasks.join_next().await.is_some() {}
        let mut results = std::mem::take(&mut *lock(&self.results));
        results.acknowledged.sort_unstable();
        results
    }
}

async fn write(
    client: Client,
    first: u64,
    results: Arc<Mutex<LoadResults>>,
    stop: CancellationToken,
) {
    let mut number = first;
    while !stop.is_cancelled() {
        // The signal keeps the load out of the statistics.
        let mut request = opt_out_request(&address(number));
        request.set_signal(Signal::Probe);
        let outcome = client.opt_out(request).await;
        let mut results = lock(&results);
        if let Err(error) = outcome {
            results.failed = Some(error);
            return;
        }
        results.acknowledged.push((Instant::now(), number));
        number += WRITERS;
    }
}

async fn check(
    client: Client,
    request: CheckRequest,
    results: Arc<Mutex<LoadResults>>,
    stop: CancellationToken,
) {
    while !stop.is_cancelled() {
        match client.check(request.clone()).await {
            Ok(_) => lock(&results).allowed += 1,
            Err(denied) if denied.answer().is_some() => lock(&results).denied += 1,
            Err(_) => lock(&results).unanswered += 1,
        }
        tokio::time::sleep(CHECK_PAUSE).await;
    }
}

/// Returns the email address of the synthetic person with this sequence number.
pub fn address(number: u64) -> String {
    format!("visitor-{number:06}@example.com")
}

pub fn check_request(address: &str) -> CheckRequest {
    CheckRequest {
        identifiers: vec![identifier::email(address)],
        purpose: PURPOSE.to_owned(),
        service: "demo".to_owned(),
        ..Default::default()
    }
}

pub fn opt_out_request(address: &str) -> SetOptOutRequest {
    SetOptOutRequest {
        identifiers: vec![identifier::email(address)],
        purposes: vec![PURPOSE.to_owned()],
        ..Default::default()
    }
}

fn lock(results: &Mutex<LoadResults>) -> MutexGuard<'_, LoadResults> {
    ignore_poison(results.lock())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gap_is_longest_interval_between_acknowledgments() {
        let zero = Instant::now();
        let at = |ms| (zero + Duration::from_millis(ms), ms);
        let results = LoadResults {
            acknowledged: vec![at(0), at(5), at(905), at(910)],
            ..Default::default()
        };
        assert_eq!(results.gap(), Duration::from_millis(900));
    }
}
