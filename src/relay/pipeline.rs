//! The relay's main loop, which receives, checks, publishes and then acknowledges each batch.
//! Messages are checked again before every retry.

use std::{collections::HashSet, time::Duration};

use anyhow::{Context as _, Result};
use futures::FutureExt as _;
use refrain_cli_support::Failure;
use tokio::{
    task::unconstrained,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    broker::{
        Broker, DECISION_ID, MAX_BATCH_MESSAGES, Message, Outgoing, REASON, Route, STAMP,
        Unsupported,
    },
    checker::{Disposition, MAX_DECISION_AGE, MessageChecker},
    extract::{ExtractedIds, IdentifierExtractor, binding},
    stats::RelayStats,
};

const MAX_BATCH_BYTES: usize = 16 << 20;
/// Timeout for every broker operation except waiting for the next message.
const BROKER_TIMEOUT: Duration = Duration::from_secs(20);
/// Time after which an idle relay clears its stalled status. The relay is idle while it receives
/// neither messages nor errors.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const MIN_BACKOFF: Duration = Duration::from_millis(500);
/// Maximum backoff after a failed connection attempt. This also limits how long a standby relay
/// takes to replace the active relay.
const MAX_CONNECT_BACKOFF: Duration = Duration::from_secs(4);
/// Maximum backoff when a connection opens successfully but fails before relaying any message. The
/// broker limits the number of delivery attempts per message, and each such failure may use up one
/// attempt.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

pub struct Pipeline<'a> {
    pub route: &'a Route,
    pub extractor: &'a IdentifierExtractor,
    pub checker: MessageChecker,
    pub stats: &'a RelayStats,
    pub stop: CancellationToken,
}

impl Pipeline<'_> {
    /// Runs the pipeline until it is stopped, reconnecting with exponential backoff after errors.
    /// Fails if opening the broker returns [`Unsupported`].
    pub async fn run<B: Broker>(&self, settings: &B::Settings) -> Result<(), Failure> {
        let mut backoff = MIN_BACKOFF;
        while let Some(opened) = self
            .stop
            .run_until_cancelled(with_timeout(B::open(self.route, settings)))
            .await
        {
            let result = match opened {
                Ok(mut broker) => {
                    if let Some(warning) = broker.warning() {
                        self.stats.notify(warning);
                    }
                    self.stats.notify(&format!("reading `{}`", self.route.from));
                    let (started, totals) = (Instant::now(), self.stats.totals());
                    let result = self.consume(&mut broker).await;
                    if self.stats.totals() != totals || started.elapsed() > MAX_BACKOFF {
                        backoff = MIN_BACKOFF;
                    }
                    result.and(with_timeout(broker.close()).await)
                }
                Err(error) if error.is::<Unsupported>() => {
                    return Err(Failure::usage(error.to_string()));
                }
                Err(error) => {
                    backoff = backoff.min(MAX_CONNECT_BACKOFF);
                    Err(error)
                }
            };
            if let Err(error) = result {
                self.back_off(&error, backoff).await;
                backoff = (backoff * 2).min(MAX_BACKOFF);
            }
        }
        Ok(())
    }

    async fn consume<B: Broker>(&self, broker: &mut B) -> Result<()> {
        // Start by forwarding one message at a time. If the previous connection ended with an
        // error, the same error may occur again.
        let mut window = 1;
        while let Some(batch) = self
            .stop
            .run_until_cancelled(next_batch(broker, self.stats))
            .await
        {
            let batch = batch?;
            let extracted: Vec<_> = batch
                .iter()
                .map(|message| self.extractor.extract(message))
                .collect();
            let mut done = 0;
            while done < batch.len() && !self.stop.is_cancelled() {
                let (range, mut sent) = (done..batch.len().min(done + window), 0);
                let result = self
                    .forward(
                        broker,
                        &batch[range.clone()],
                        &extracted[range.clone()],
                        &mut sent,
                    )
                    .await;
                with_timeout(broker.acknowledge(&batch[done..done + sent])).await?;
                done += sent;
                match result {
                    Ok(()) => {
                        self.stats.clear_stall();
                        // Adjust the window so that the relay checks only as many messages as it
                        // can publish before their decisions expire.
                        window = if sent == 0 {
                            range.len() / 2
                        } else if done < range.end {
                            sent
                        } else {
                            (window * 2).min(MAX_BATCH_MESSAGES.into())
                        };
                    }
                    Err(error) if broker.is_open() => {
                        // Retry one message at a time. If the broker keeps rejecting one message,
                        // retrying the whole batch would publish the other messages repeatedly.
                        window = 1;
                        self.back_off(&error, MIN_BACKOFF).await;
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// Checks `messages` and publishes them in order, stopping early if the decisions expire.
    ///
    /// On return, the first `sent` messages are safe to acknowledge. This is also true after an
    /// error.
    async fn forward<B: Broker>(
        &self,
        broker: &mut B,
        messages: &[B::Message],
        extracted: &[Result<ExtractedIds, &'static str>],
        sent: &mut usize,
    ) -> Result<()> {
        let (dispositions, decided_at) = self.checker.check_batch(extracted).await?;
        // Skip the age limit for a single-message batch. The message has not waited behind any
        // others, so checking it again would not produce a fresher decision.
        while *sent < messages.len()
            && (messages.len() == 1 || decided_at.elapsed() < MAX_DECISION_AGE)
        {
            let run = *sent..*sent + distinct_key_prefix_len(&extracted[*sent..]);
            let outgoing = run
                .clone()
                .filter_map(|index| self.outgoing(&messages[index], &dispositions[index]));
            with_timeout(broker.send(outgoing.collect())).await?;
            *sent = run.end;
            self.stats.count(&dispositions[run]);
        }
        Ok(())
    }

    fn outgoing<'a, M: Message>(
        &'a self,
        message: &'a M,
        disposition: &'a Disposition,
    ) -> Option<Outgoing<'a, M>> {
        let (topic, mut headers) = match disposition {
            Disposition::Allowed(allowed) => {
                let response = allowed.answer();
                let stamp = binding(message).map_or(STAMP, |(_, stamp)| stamp);
                (
                    &self.route.to,
                    vec![
                        (DECISION_ID, &*response.decision_id),
                        (stamp, &*response.stamp),
                    ],
                )
            }
            Disposition::Tombstone => (&self.route.to, Vec::new()),
            Disposition::Denied(_) if self.route.drop => return None,
            Disposition::Denied(reason) | Disposition::Unreadable(reason) => {
                (self.route.dead_letter.as_ref()?, vec![(REASON, *reason)])
            }
        };
        headers.retain(|(_, value)| !value.is_empty());
        Some(Outgoing {
            message,
            topic,
            headers,
        })
    }

    async fn back_off(&self, error: &anyhow::Error, backoff: Duration) {
        self.stats.mark_stalled(error);
        self.stop.run_until_cancelled(sleep(backoff)).await;
    }
}

/// Waits for one message, then adds any others that are immediately available, up to the batch
/// limits.
async fn next_batch<B: Broker>(broker: &mut B, stats: &RelayStats) -> Result<Vec<B::Message>> {
    let first = loop {
        match timeout(IDLE_TIMEOUT, broker.next()).await {
            Ok(first) => break first?,
            Err(_) => stats.clear_stall(),
        }
    };
    let (mut batch, mut bytes) = (vec![first], 0);
    while batch.len() < MAX_BATCH_MESSAGES.into()
        && bytes < MAX_BATCH_BYTES
        && let Some(message) = unconstrained(broker.next()).now_or_never()
    {
        let message = message?;
        bytes += message.body().len();
        batch.push(message);
    }
    Ok(batch)
}

/// Returns the length of the longest prefix in which no two messages share an ordering key.
///
/// Messages that share a key must not be in flight together. The broker could reject the first and
/// store the second, and the retry would then reorder them.
fn distinct_key_prefix_len(extracted: &[Result<ExtractedIds, &'static str>]) -> usize {
    let mut keys = HashSet::<u64>::new();
    let prefix = extracted.iter().take_while(|extracted| {
        let message_keys = extracted.as_ref().map_or(&[][..], |message| &message.keys);
        let distinct = !message_keys.iter().any(|key| keys.contains(key));
        keys.extend(message_keys);
        distinct
    });
    prefix.count()
}

async fn with_timeout<T>(operation: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(BROKER_TIMEOUT, operation)
        .await
        .ok()
        .context("timed out waiting for the broker")?
}
