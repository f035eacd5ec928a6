//! The relay's main loop, which receives, checks, publishes and then acknowledges each batch.
//! Messages are checked again before every retry.

use std::{convert::Infallible, time::Duration};

use anyhow::{Context as _, Error, Result};
use futures::FutureExt as _;
use refrain_command::CommandError;
use tokio::{
    task::unconstrained,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    broker::{
        BacklogProbe, Broker, BrokerRejection, DECISION_ID, MAX_BATCH_MESSAGES, Message, OpenError,
        Outgoing, REASON, ROUTING_KEY, Route, STAMP,
    },
    checker::{Disposition, MAX_DECISION_AGE, MessageChecker},
    extract::IdentifierExtractor,
    selector::binding,
    stats::RelayStats,
    window::{Entry, Window},
};

/// Timeout for every broker operation except waiting for the next message.
const BROKER_TIMEOUT: Duration = Duration::from_secs(20);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit at shutdown for publishing the messages that others have overtaken.
const DRAIN_TIME: Duration = Duration::from_secs(10);
const MIN_BACKOFF: Duration = Duration::from_millis(500);
/// Maximum backoff after a failed connection attempt. This also limits how long a standby relay
/// takes to replace the active relay.
const MAX_CONNECT_BACKOFF: Duration = Duration::from_secs(4);
/// Maximum backoff when the relay can connect but not forward. Each failure may use up one of a
/// message's delivery attempts, or leave a duplicate in some of the output queues.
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
    /// Fails if opening the broker returns [`OpenError::Unsupported`].
    pub async fn run<B: Broker>(&self, settings: &B::Settings) -> Result<(), CommandError> {
        let (status, mut backoff) = (&self.stats.status, MIN_BACKOFF);
        loop {
            status.connecting();
            let open = with_timeout(B::open(self.route, settings, &status.client_errors));
            match self.stop.run_until_cancelled(open).await {
                None => return Ok(()),
                Some(Ok(broker)) => {
                    let (started, totals) = (Instant::now(), self.stats.totals());
                    self.serve(broker).await;
                    if self.stats.totals() != totals || started.elapsed() > MAX_BACKOFF {
                        backoff = MIN_BACKOFF;
                    }
                }
                Some(Err(error)) => {
                    backoff = backoff.min(MAX_CONNECT_BACKOFF);
                    match error.downcast_ref() {
                        Some(OpenError::Unsupported(text)) => {
                            return Err(CommandError::usage(text.clone()));
                        }
                        Some(OpenError::Standby) => status.standby(&error),
                        None => status.failed(&error),
                    }
                }
            }
            self.stop.run_until_cancelled(sleep(backoff)).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Relays messages until the connection fails or the relay is stopped.
    async fn serve(&self, mut broker: impl Broker) {
        let (status, probe) = (&self.stats.status, broker.backlog_probe());
        if let Some(warning) = broker.warning() {
            status.notify(warning);
        }
        status.connected();
        status.notify(&format!("reading `{}`", self.route.from));
        let result = tokio::select! {
            result = self.consume(&mut broker) => result,
            never = self.watch_backlog(probe) => match never {},
        };
        let result = result.inspect_err(|error| status.failed(error));
        // Closing a failed connection is expected to fail too.
        if let (Ok(()), Err(error)) = (result, with_timeout(broker.close()).await) {
            status.failed(&error);
        }
    }

    async fn watch_backlog(&self, probe: BacklogProbe) -> Infallible {
        loop {
            let backlog = with_timeout(probe()).await;
            self.stats.status.probed(backlog.context("the periodic check of --from failed"));
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn consume<B: Broker>(&self, broker: &mut B) -> Result<()> {
        // Start with one message at a time. If the previous connection ended with an error, the
        // same error may occur again.
        let (mut window, mut limit, mut backoff) = (Window::new(), 1, MIN_BACKOFF);
        while let Some(received) =
            self.stop.run_until_cancelled(self.receive(broker, &mut window)).await
        {
            received?;
            match self.step(broker, &mut window, limit).await? {
                Ok(next) => (limit, backoff) = (next, MIN_BACKOFF),
                Err(error) if broker.is_open() => {
                    // A failed message may have been stored, so retry only the oldest one.
                    limit = 1;
                    self.stats.status.failed(&error);
                    self.stop.run_until_cancelled(sleep(backoff)).await;
                    backoff = (backoff * 5 / 4).min(MAX_BACKOFF);
                }
                Err(error) => return Err(error),
            }
        }
        window.drop_tail();
        let stopped = Instant::now();
        while !window.entries.is_empty() && stopped.elapsed() < DRAIN_TIME {
            limit = self.step(broker, &mut window, limit).await??;
        }
        Ok(())
    }

    /// Adds the available messages to `window`. Waits for one only if the window is empty.
    async fn receive<B: Broker>(
        &self,
        broker: &mut B,
        window: &mut Window<B::Message>,
    ) -> Result<()> {
        while window.has_room() {
            let message = if window.entries.is_empty() {
                self.stats.status.holding(0);
                broker.next().await?
            } else if let Some(message) = unconstrained(broker.next()).now_or_never() {
                message?
            } else {
                break;
            };
            let extracted = self.extractor.extract(&message);
            window.push(message, extracted);
        }
        if window.drop_revoked() {
            self.stats.status.forget_backlog();
        }
        self.stats.status.holding(window.entries.len());
        Ok(())
    }

    /// Returns the result of [`Self::forward`] after acknowledging the finished messages. The outer
    /// error ends the connection.
    async fn step<B: Broker>(
        &self,
        broker: &mut B,
        window: &mut Window<B::Message>,
        limit: usize,
    ) -> Result<Result<usize>> {
        let result = self.forward(broker, window, limit).await;
        let done = window.pop_done();
        with_timeout(broker.acknowledge(&done)).await?;
        if result.is_ok() && !done.is_empty() {
            self.stats.status.progressed();
        }
        Ok(result)
    }

    /// Checks and publishes a batch of up to `limit` messages. Returns the limit for the next one.
    async fn forward<B: Broker>(
        &self,
        broker: &mut B,
        window: &mut Window<B::Message>,
        limit: usize,
    ) -> Result<usize> {
        with_timeout(broker.prepare()).await?;
        let (batch, entries) = (window.ready(limit), &mut window.entries);
        let extracted: Vec<_> = batch.iter().map(|index| &entries[*index].extracted).collect();
        let (mut dispositions, decided_at) = self.checker.check_batch(&extracted).await?;
        // A single message has not waited for any others, so checking it again would not produce a
        // fresher decision.
        if batch.len() > 1 && decided_at.elapsed() >= MAX_DECISION_AGE {
            return Ok(batch.len() / 2);
        }
        let mut outgoing = Vec::new();
        for (index, disposition) in batch.iter().zip(&mut dispositions) {
            let entry = &entries[*index];
            if let Some(reason) = entry.rejected
                && self.destination(disposition) == Some(&self.route.to)
            {
                *disposition = Disposition::Undeliverable(reason);
            }
            outgoing.extend(self.outgoing(entry, disposition));
        }
        let mut results = with_timeout(broker.send(outgoing)).await?.into_iter();
        let mut next = Ok((limit * 2).min(MAX_BATCH_MESSAGES.into()));
        for (index, disposition) in batch.iter().zip(&dispositions) {
            let entry = &mut entries[*index];
            if let Some(topic) = self.destination(disposition)
                && let Err(error) = results.next().context("the broker returned too few results")?
            {
                next = match error.downcast_ref() {
                    // Kafka rejects a whole batch because of one message, so isolate that message.
                    Some(BrokerRejection::TooLarge | BrokerRejection::Invalid)
                        if batch.len() > 1 =>
                    {
                        next.map(|_| batch.len() / 2)
                    }
                    _ => self.recover(entry, topic, error).and(next),
                };
            } else {
                entry.done = true;
                self.stats.count(&entry.extracted, disposition);
            }
        }
        next
    }

    /// Changes how a rejected message is sent next time. Fails if it can only be retried as it is.
    fn recover(&self, entry: &mut Entry<impl Message>, topic: &str, error: Error) -> Result<()> {
        let mut subject = format!("cannot publish a message to `{topic}`");
        let Some(&rejection) = error.downcast_ref::<BrokerRejection>() else {
            return Err(error.context(subject));
        };
        if rejection == BrokerRejection::Unroutable
            && let Some(key) = self.extractor.loggable_key(&entry.message)
        {
            subject = format!("{subject} (routing key `{}`)", key.escape_debug());
        }
        let action = if rejection == BrokerRejection::TooLarge && !entry.omit_headers {
            entry.omit_headers = true;
            format!("{rejection}; retrying without the stamp and the relay's other headers")
        } else if topic != self.route.to {
            return Err(error.context(subject));
        } else if self.route.dead_letter.is_none() {
            return Err(error.context(format!("{subject}; set --aside to dead-letter it")));
        } else {
            (entry.rejected, entry.omit_headers) = (Some(rejection.reason()), false);
            format!("{rejection}: {}; sending such messages to --aside", error.root_cause())
        };
        self.stats.log_rejection(format!("warning: {subject}: {action}"));
        Ok(())
    }

    /// Returns the topic for a message, or `None` to discard it.
    fn destination(&self, disposition: &Disposition) -> Option<&String> {
        match disposition {
            Disposition::Allowed(_) | Disposition::Bypassed(_) => Some(&self.route.to),
            Disposition::Denied(_) if self.route.drop => None,
            _ => self.route.dead_letter.as_ref(),
        }
    }

    fn outgoing<'a, M: Message>(
        &'a self,
        entry: &'a Entry<M>,
        disposition: &'a Disposition,
    ) -> Option<Outgoing<'a, M>> {
        let message = &entry.message;
        let topic = self.destination(disposition)?;
        let dead_letter = |reason: &'static str| {
            vec![(REASON, reason), (ROUTING_KEY, message.routing_key().unwrap_or_default())]
        };
        let mut headers = match disposition {
            Disposition::Allowed(allowed) => {
                let response = allowed.answer();
                let stamp = binding(message).map_or(STAMP, |(_, stamp)| stamp);
                vec![(DECISION_ID, &*response.decision_id), (stamp, &*response.stamp)]
            }
            Disposition::Bypassed(_) => Vec::new(),
            Disposition::Denied(reason) => {
                dead_letter(reason.as_str_name().trim_start_matches("REASON_"))
            }
            Disposition::Unreadable(reason) | Disposition::Undeliverable(reason) => {
                dead_letter(reason)
            }
        };
        headers.retain(|(_, value)| !value.is_empty() && !entry.omit_headers);
        Some(Outgoing { message, topic, is_dead_letter: *topic != self.route.to, headers })
    }
}

async fn with_timeout<T>(operation: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(BROKER_TIMEOUT, operation).await.ok().context("timed out waiting for the broker")?
}
