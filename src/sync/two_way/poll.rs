//! Polls a provider for the opt-outs whose webhooks were lost, and for lifted suppressions.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use anyhow::{Result, anyhow, ensure};
use futures::StreamExt as _;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{
    Connector,
    inbound::Source,
    ledger::{Digest, Record, State},
};
use crate::{
    limits,
    provider::{
        event::now,
        interface::{Poll, Polling},
    },
};

/// Maximum pause after a failed poll.
const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// Duration of a full poll after which the recent changes are polled beside it.
const SLOW_POLL: Duration = Duration::from_secs(2);
/// Time without a batch after which a poll makes the connector unhealthy.
const STALLED_POLL: Duration = Duration::from_secs(30);

impl Connector<'_> {
    pub(super) async fn keep_polling(&self) -> Infallible {
        let (settings, mut full_at) = (&self.config.settings, None);
        loop {
            let is_full = full_at.is_none_or(|at: Instant| at.elapsed() >= settings.full_run);
            let started_at = Instant::now();
            let result = tokio::select! {
                result = self.poll(is_full, None) => result,
                never = self.keep_polling_recent(now()), if is_full => match never {},
            };
            // Even a slow poll leaves part of the rate limit to others.
            let mut next = (started_at + settings.poll).max(Instant::now() + settings.poll / 2);
            if result.is_ok() {
                full_at = if is_full { Some(Instant::now()) } else { full_at };
                // The poll has recorded the opt-outs of any failed webhook.
                self.status.set("webhook", Ok(()));
            } else {
                next = next.min(Instant::now() + RETRY_PAUSE);
            }
            self.status.set("poll", result);
            sleep_until(next).await;
        }
    }

    /// Polls for recent changes while a full poll, which can take hours, is running.
    async fn keep_polling_recent(&self, full_started_at: u64) -> Infallible {
        let interval = self.config.settings.poll;
        let is_first = self.state.borrow().ledger.polled_at.is_none();
        sleep(if is_first { interval.max(SLOW_POLL) } else { SLOW_POLL }).await;
        loop {
            let next = Instant::now() + interval;
            if !self.is_always_full() {
                self.status.set("poll", self.poll(false, Some(full_started_at)).await);
            }
            sleep_until(next.max(Instant::now() + interval / 2)).await;
        }
    }

    pub(super) fn is_always_full(&self) -> bool {
        self.config.profile.polling == Polling::Full && !self.config.provider.can_filter()
    }

    /// Polls once. `beside` is the start of a full poll that is still running.
    pub(super) async fn poll(&self, wants_full: bool, beside: Option<u64>) -> Result<()> {
        let (started_at, polled_at) = (now(), self.state.borrow().ledger.polled_at);
        let (polling, retried) = (self.config.profile.polling, self.overflow_to_retry()?);
        let is_full = wants_full && polling != Polling::Log || self.is_always_full();
        if beside.is_none() && self.preview.is_none() && self.lacks_only_calls() {
            self.probe_calls().await?;
        }
        // A new number, phrase or purpose also applies to earlier messages.
        let is_changed = beside.is_none() && self.new_fingerprint().is_some();
        let previous = polled_at.or(beside).filter(|_| !is_changed);
        let extent = Poll {
            previous: previous.map(|time| retried.into_iter().flatten().fold(time, u64::min)),
            is_full,
        };
        let source = Source::Poll { started_at, is_first: previous.is_none() };
        let mut seen = BTreeSet::new();
        self.read(extent, source, &mut seen).await?;
        if is_full {
            let mut lifted = self.lifted(&seen, started_at);
            // A shifted page skips rows, so a suppression has ended only if two listings lack it.
            if polling == Polling::Incremental && !lifted.is_empty() {
                self.read(extent, source, &mut seen).await?;
                lifted = self.lifted(&seen, started_at);
            }
            self.commit(&lifted)?;
        } else if polling == Polling::Full {
            // A person with a consent may resubscribe and unsubscribe again before the next full
            // poll. The filtered listing is complete enough to show the first of these.
            let mut lifted = self.lifted(&seen, started_at);
            let has_drifted = |slot: &Digest| self.state.borrow().drift.contains_key(slot);
            lifted.retain(|record| matches!(record, Record::Entry(slot, _) if has_drifted(slot)));
            self.commit(&lifted)?;
        }
        self.clear_overflow(retried)?;
        let fingerprint = if beside.is_none() { self.new_fingerprint() } else { None };
        self.commit(fingerprint.map(Record::Fingerprint).as_slice())?;
        // Until the first poll has finished, the ledger must not claim one.
        if beside.is_none() || polled_at.is_some() {
            self.commit(&[Record::Polled(started_at)])?;
        }
        if !self.writes() && wants_full {
            self.status.finish_run(true, seen.len() as u64);
        }
        Ok(())
    }

    /// Returns the fingerprint if it differs from the ledger's. After a rejected opt-out of calls,
    /// it omits calls, so that a later process reads the log again once the cluster accepts them.
    fn new_fingerprint(&self) -> Option<Digest> {
        let state = self.state.borrow();
        let fingerprint = self.config.fingerprint(!state.lacks_calls);
        fingerprint.filter(|new| Some(*new) != state.ledger.fingerprint)
    }

    /// Returns whether the log would be read again only for its opt-outs of calls.
    fn lacks_only_calls(&self) -> bool {
        self.new_fingerprint().is_some()
            && self.state.borrow().ledger.fingerprint == self.config.fingerprint(false)
    }

    /// Records each batch of a listing as it arrives, and adds the slots to `seen`.
    async fn read(&self, extent: Poll, source: Source, seen: &mut BTreeSet<Digest>) -> Result<()> {
        let mut listing = self.config.provider.poll(&self.api, extent);
        let (mut count, mut logged_at) = (0, Instant::now());
        let mut result = Ok(());
        while let Some(batch) = self.watch(listing.next()).await {
            // A provider has several lists, and one that fails must not hide the others.
            let events = match batch {
                Ok(events) => events,
                Err(error) => {
                    result = result.and(Err(error));
                    continue;
                }
            };
            count += events.len();
            ensure!(count <= limits::MAX_POLLED_ROWS, "the listing has too many rows");
            seen.extend(self.record(events, source).await?);
            if logged_at.elapsed() >= limits::PROGRESS_INTERVAL {
                logged_at = Instant::now();
                self.status.log(&format!("read {count} provider rows"));
            }
            // A buffered response would otherwise keep webhooks waiting.
            tokio::task::yield_now().await;
        }
        result
    }

    /// Waits for a batch, and reports an error while it is overdue.
    async fn watch<T>(&self, mut batch: impl Future<Output = T> + Unpin) -> T {
        let batch = if let Ok(batch) = timeout(STALLED_POLL, &mut batch).await {
            batch
        } else {
            let error =
                anyhow!("no rows for {STALLED_POLL:?}; the provider is slow or rate-limited");
            self.status.set("listing", Err(error));
            batch.await
        };
        self.status.set("listing", Ok(()));
        batch
    }

    /// Returns the records for the suppressions that a full listing no longer contains.
    fn lifted(&self, seen: &BTreeSet<Digest>, started_at: u64) -> Vec<Record> {
        let (margin, state) = (self.margin(), self.state.borrow());
        let entries = state.ledger.entries().filter(|(slot, entry)| {
            let settled_at = entry.written.map_or(0, |(_, until)| until + margin);
            let is_settled = entry.as_of.max(settled_at) < started_at;
            entry.state != State::Absent && is_settled && !seen.contains(slot)
        });
        let lifted = entries.map(|(slot, entry)| entry.with(slot, State::Absent, started_at));
        lifted.collect()
    }
}
