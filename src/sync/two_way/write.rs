//! Writes the pending suppressions to a provider, and their trace to the ledger.

use std::{collections::HashSet, convert::Infallible};

use anyhow::{Error, Result, bail, ensure};
use http::Method;
use refrain_base::clock::{Entropy as _, SystemEntropy};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Connector,
    config::Audience,
    ledger::{Digest, Entry, Record, State, digest},
    outbound::Needed,
    queue::{Class, Rank},
};
use crate::{
    limits,
    provider::{
        api::{backoff, check_status},
        event::now,
        interface::{Polling, Write},
        webhook::Response,
    },
};

#[derive(PartialEq, Eq)]
enum Step {
    Busy,
    Idle,
    /// The queue is incomplete, and nothing in it may be written yet.
    Waiting,
}

impl Connector<'_> {
    pub(super) async fn keep_writing(&self) -> Infallible {
        let (mut failures, mut retried_at) = (0, Instant::now());
        loop {
            if retried_at.elapsed() >= self.config.settings.poll {
                self.state.borrow_mut().queue.retry_rejected();
                self.wake_comparer.notify_one();
                retried_at = Instant::now();
            }
            let first = self.state.borrow().queue.first();
            let step = self.write_step().await;
            let is_busy = matches!(step, Ok(Step::Busy));
            failures = if step.is_err() { failures + 1 } else { 0 };
            if !matches!(step, Ok(Step::Waiting)) {
                self.status.set("write", step.map(drop));
            }
            self.status.set("rejected", self.check_rejections());
            if self.state.borrow().ledger.budget.is_held || failures == 0 && !is_busy {
                // The timeout lets the loop notice a confirmation.
                let _ = timeout(limits::RETRY_DELAY, self.wake_writer.notified()).await;
                failures = 0;
            } else if failures > 0 {
                sleep(backoff(0)).await;
                let _ = timeout(backoff(failures), self.outranked(first)).await;
            }
        }
    }

    pub(super) async fn write_all(&self) -> Result<()> {
        while self.write_step().await? == Step::Busy {}
        self.check_rejections()
    }

    fn check_rejections(&self) -> Result<()> {
        let queue = &self.state.borrow().queue;
        let (count, reason) = (queue.rejected(), &queue.last_failure);
        ensure!(count == 0, "{count} addresses are waiting for a retry: {reason}");
        Ok(())
    }

    /// Waits until an urgent write comes before `rank`.
    async fn outranked(&self, rank: Option<Rank>) {
        let is_outranked = || {
            let queue = &self.state.borrow().queue;
            queue.first() > rank && queue.first().is_some_and(|first| queue.is_urgent(first))
        };
        while !is_outranked() {
            self.wake_writer.notified().await;
        }
    }

    /// Returns the least urgent class of writes that may proceed. The backlog waits until its size
    /// is known, so that the brake can hold all of it.
    fn lowest_class(&self) -> Class {
        let state = self.state.borrow();
        // The first poll shows which addresses the provider suppresses already.
        let is_polled =
            state.ledger.polled_at.is_some() || self.config.profile.polling == Polling::None;
        if !is_polled || state.queue.has_candidates() {
            Class::Direct
        } else if state.queue.is_complete {
            Class::Missing
        } else {
            Class::Listed
        }
    }

    async fn write_step(&self) -> Result<Step> {
        let lowest = self.lowest_class();
        let may_write = self.apply_brake(lowest)?;
        let first = self.state.borrow().queue.first();
        match first.filter(|first| may_write && first.class >= lowest) {
            Some(first) => self.write_batch(first).await.map(|()| Step::Busy),
            None if lowest == Class::Missing => Ok(Step::Idle),
            None => Ok(Step::Waiting),
        }
    }

    async fn write_batch(&self, first: Rank) -> Result<()> {
        let (batch, is_urgent) = {
            let queue = &self.state.borrow().queue;
            (queue.next_batch(self.config.profile.batch), queue.is_urgent(first))
        };
        let failed = |error: Error| {
            self.state.borrow_mut().queue.note_error(&batch, &error);
            error
        };
        let prepare = async {
            // Two connectors that read and replace one record would erase each other's changes.
            let exclusive = if self.config.profile.replaces_records {
                Some(self.record_lock.lock().await)
            } else {
                None
            };
            // The request may carry a time from its preparation.
            (exclusive, now(), self.prepare(&batch, first.since, is_urgent).await)
        };
        // Preparing changes nothing, so a new opt-out can interrupt it.
        let (_exclusive, from, request) = tokio::select! {
            prepared = prepare => prepared,
            () = self.outranked(Some(first)), if !is_urgent => return Ok(()),
        };
        let request = request.map_err(failed)?;
        let needed = self.compare(&batch).await?.into_iter();
        let Some(needed) = needed.collect::<Option<Vec<Needed>>>() else {
            return Ok(());
        };
        let entry = |one: &Needed| (one.slot, self.state.borrow().ledger.entry(one.slot));
        let before: Vec<_> = needed.iter().map(entry).collect();
        let Some(request) = request else {
            return self.note_missing(&batch, &before, &needed);
        };
        let is_creation = self.config.profile.updates_contacts && request.method() == Method::POST;
        let after_write = |position: usize, entry: Entry, state, until| Entry {
            since: needed[position].since,
            ..entry.after_write(state, from, until)
        };
        // The write is recorded first, so that its echo is recognized even after a crash.
        let deadline = now() + limits::PROVIDER_TIMEOUT.as_secs() * 1_000;
        self.note(&before, |at, entry| after_write(at, entry, State::Writing, deadline))?;
        let interrupted = async {
            sleep(limits::SLOW_WRITE).await;
            self.outranked(Some(first)).await;
        };
        let response = tokio::select! {
            response = self.api.send(request) => response.map_err(failed)?,
            // The outcome is unknown, as after a timeout, so the batch stays in the queue.
            () = interrupted => return Ok(()),
        };
        if response.status >= 500 {
            self.note(&before, |at, entry| after_write(at, entry, State::Writing, now()))?;
            return check_status(response.status).map_err(failed);
        }
        let confirmed = self.confirmed(&batch, &response).map_err(failed)?;
        self.note(&before, |at, entry| {
            if confirmed[at] { after_write(at, entry, State::Listed, now()) } else { entry }
        })?;
        let Err(error) = check_status(response.status) else {
            return self.settle(&batch, &before, &confirmed);
        };
        let reason = match response.status {
            403 if is_creation => "the credentials may not create the missing contact".to_owned(),
            // These say nothing about the addresses.
            300..=399 | 401 | 403 | 429 => return Err(error),
            404 if self.config.profile.updates_contacts && !is_creation => {
                return self.note_missing(&batch, &before, &needed);
            }
            _ => error.to_string(),
        };
        self.state.borrow_mut().queue.fail(&batch, reason);
        Ok(())
    }

    /// Builds the request and waits for the rate limit, so that nothing delays the write after the
    /// check that precedes it.
    pub(super) async fn prepare(
        &self,
        batch: &[String],
        since: u64,
        is_urgent: bool,
    ) -> Result<Option<reqwest::Request>> {
        let mut cause = [0; 16];
        match since {
            0 => SystemEntropy.fill(&mut cause),
            _ => cause[..8].copy_from_slice(&since.to_be_bytes()),
        }
        let id = digest(&[self.name.as_bytes(), batch.concat().as_bytes(), &cause]);
        let write = Write {
            addresses: batch,
            id: &format!("{id:032x}"),
            // A contact that has left the provider's own list was deleted on purpose.
            may_create: !matches!(self.config.settings.audience, Some(Audience::Provider(_))),
        };
        let replaces_records = self.config.profile.replaces_records;
        let per_request = self.api.interval() + limits::READ_ALLOWANCE;
        let max_age = per_request.saturating_mul(u32::try_from(batch.len())? + 1);
        for _ in 0..2 {
            let api = self.api.with_priority(is_urgent);
            let request = self.config.provider.prepare(&api, write).await?;
            api.with_priority(is_urgent || replaces_records).wait_for_turn().await;
            // The records may have changed during a long wait.
            if !replaces_records || api.elapsed() <= max_age {
                return Ok(request);
            }
        }
        bail!("the provider responds too slowly to update its records safely")
    }

    /// Returns for each address whether the response confirms its suppression.
    pub(super) fn confirmed(&self, batch: &[String], response: &Response) -> Result<Vec<bool>> {
        if response.status >= 300 {
            return Ok(vec![false; batch.len()]);
        }
        let listed = self.config.provider.confirmed(response)?;
        let listed = listed.as_deref().unwrap_or(batch).iter();
        let listed: HashSet<_> = listed.map(|address| address.to_lowercase()).collect();
        let is_listed = |address: &String| listed.contains(&address.to_lowercase());
        Ok(batch.iter().map(is_listed).collect())
    }

    /// Replaces the entries of a batch. An entry that an event has listed meanwhile stays listed.
    fn note(
        &self,
        before: &[(Digest, Entry)],
        update: impl Fn(usize, Entry) -> Entry,
    ) -> Result<()> {
        let ledger = &mut self.state.borrow_mut().ledger;
        let records = before.iter().enumerate().map(|(position, (slot, entry))| {
            let (current, updated) = (ledger.entry(*slot), update(position, *entry));
            if current.state == State::Listed && current != *entry {
                return updated.with(*slot, State::Listed, current.as_of);
            }
            Record::Entry(*slot, updated)
        });
        ledger.commit(&records.collect::<Vec<_>>())
    }

    /// Records that the provider has no contact for the addresses.
    fn note_missing(
        &self,
        batch: &[String],
        before: &[(Digest, Entry)],
        needed: &[Needed],
    ) -> Result<()> {
        self.note(before, |position, entry| Entry {
            since: needed[position].since,
            state: State::Absent,
            as_of: now(),
            is_missing: true,
            ..entry
        })?;
        let queue = &mut self.state.borrow_mut().queue;
        for (address, (slot, _)) in batch.iter().zip(before) {
            queue.settle(*slot, address);
            queue.missing.insert(address.clone());
        }
        Ok(())
    }

    /// Updates the queue and the budget after a successful response.
    fn settle(
        &self,
        batch: &[String],
        entries: &[(Digest, Entry)],
        confirmed: &[bool],
    ) -> Result<()> {
        let mut state = self.state.borrow_mut();
        state.queue.note_success();
        let mut count = 0;
        for ((address, (slot, _)), is_confirmed) in batch.iter().zip(entries).zip(confirmed) {
            if *is_confirmed {
                count += 1;
                state.drift.remove(slot);
                state.queue.settle(*slot, address);
            } else {
                let reason = "the provider rejected an address".to_owned();
                state.queue.fail(std::slice::from_ref(address), reason);
            }
        }
        state.totals.suppressed += count;
        let budget = state.ledger.budget.spend(count, now());
        state.ledger.commit(&[Record::Budget(budget)])
    }
}
