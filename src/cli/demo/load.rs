//! The load while the leader is killed: people opt out one after the other, and one of them is checked again and
//! again.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use refrain::{
    client::{Client, Error, identifier},
    proto::v1::{CheckRequest, SetOptOutRequest},
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

const WRITERS: u64 = 4;

const CHECK_PAUSE: Duration = Duration::from_millis(5);

pub const VISITOR: &str = "ada@example.com";

pub const PURPOSE: &str = "marketing.email";

#[derive(Default)]
pub struct Shown {
    /// When each opt-out was acknowledged, and its number.
    pub acknowledged: Vec<(Instant, u64)>,
    /// Why an opt-out was given up, if one was.
    pub failed: Option<Error>,
    /// Checks that were answered with DENY.
    pub denied: u64,
    /// Checks without an answer, which deny too.
    pub unanswered: u64,
    /// Checks that were answered with ALLOW: there must be none.
    pub allowed: u64,
}

impl Shown {
    /// The longest time between two acknowledged opt-outs.
    pub fn gap(&self) -> Duration {
        let pairs = self.acknowledged.windows(2);
        let gaps = pairs.map(|pair| pair[1].0.saturating_duration_since(pair[0].0));
        gaps.max().unwrap_or_default()
    }
}

pub struct Load {
    shown: Arc<Mutex<Shown>>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Load {
    /// Starts opt-outs through `writing`, and checks for `who` through each of `checking`.
    pub fn start(writing: &Client, checking: Vec<Client>, who: &str) -> Self {
        let shown = Arc::<Mutex<Shown>>::default();
        let (stop, mut tasks) = (CancellationToken::new(), JoinSet::new());
        for first in 0..WRITERS {
            tasks.spawn(write(
                writing.clone(),
                first,
                Arc::clone(&shown),
                stop.clone(),
            ));
        }
        for client in checking {
            tasks.spawn(check(
                client,
                question(who),
                Arc::clone(&shown),
                stop.clone(),
            ));
        }
        Self { shown, stop, tasks }
    }

    pub fn acknowledged(&self) -> usize {
        lock(&self.shown).acknowledged.len()
    }

    /// Waits for the calls under way.
    pub async fn stop(mut self) -> Shown {
        self.stop.cancel();
        while self.tasks.join_next().await.is_some() {}
        let mut shown = std::mem::take(&mut *lock(&self.shown));
        shown.acknowledged.sort_unstable();
        shown
    }
}

async fn write(client: Client, first: u64, shown: Arc<Mutex<Shown>>, stop: CancellationToken) {
    let mut number = first;
    while !stop.is_cancelled() {
        let done = client.opt_out(stop_mailing(&address(number))).await;
        let mut shown = lock(&shown);
        if let Err(error) = done {
            shown.failed = Some(error);
            return;
        }
        shown.acknowledged.push((Instant::now(), number));
        number += WRITERS;
    }
}

async fn check(
    client: Client,
    question: CheckRequest,
    shown: Arc<Mutex<Shown>>,
    stop: CancellationToken,
) {
    while !stop.is_cancelled() {
        match client.check(question.clone()).await {
            Ok(_) => lock(&shown).allowed += 1,
            Err(denied) if denied.answer().is_some() => lock(&shown).denied += 1,
            Err(_) => lock(&shown).unanswered += 1,
        }
        tokio::time::sleep(CHECK_PAUSE).await;
    }
}

/// The address of a person who opts out under load.
pub fn address(number: u64) -> String {
    format!("visitor-{number:06}@example.com")
}

/// May this person get marketing e-mail?
pub fn question(address: &str) -> CheckRequest {
    CheckRequest {
        identifiers: vec![identifier::email(address)],
        purpose: PURPOSE.to_owned(),
        service: "demo".to_owned(),
        ..Default::default()
    }
}

/// This person wants no marketing e-mail.
pub fn stop_mailing(address: &str) -> SetOptOutRequest {
    SetOptOutRequest {
        identifiers: vec![identifier::email(address)],
        purposes: vec![PURPOSE.to_owned()],
        ..Default::default()
    }
}

fn lock(shown: &Mutex<Shown>) -> MutexGuard<'_, Shown> {
    shown.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gap_is_the_longest_time_between_acknowledgements() {
        let zero = Instant::now();
        let at = |ms| (zero + Duration::from_millis(ms), ms);
        let shown = Shown {
            acknowledged: vec![at(0), at(5), at(905), at(910)],
            ..Default::default()
        };
        assert_eq!(shown.gap(), Duration::from_millis(900));
    }
}
