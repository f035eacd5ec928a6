//! One write to a provider, and its trace in the ledger.

use std::collections::HashSet;

use anyhow::{Error, Result, bail};
use tokio::time::Instant;

use super::{
    Connector,
    ledger::{Digest, Entry, Record, State},
};
use crate::{
    limits,
    provider::{api::check_status, event::now, webhook::Response},
};

impl Connector<'_> {
    pub(super) async fn write_batch(&self, batch: &[String]) -> Result<()> {
        // Two connectors that read and replace one record would erase each other's suppressions.
        let _exclusive = if self.config.profile.replaces_records {
            Some(self.record_lock.lock().await)
        } else {
            None
        };
        let failed = |error: Error| {
            self.state.borrow_mut().queue.note_error(batch, &error);
            error
        };
        // The request may carry a time from its preparation.
        let from = now();
        let Some(request) = self.prepare(batch).await.map_err(failed)? else {
            let queue = &mut self.state.borrow_mut().queue;
            for address in batch {
                queue.remove(address);
            }
            return Ok(());
        };
        let slots = self.compare(batch).await?.into_iter();
        let Some(slots) = slots.collect::<Option<Vec<_>>>() else {
            return Ok(());
        };
        let entry = |slot| (slot, self.state.borrow().ledger.entry(slot));
        let before: Vec<_> = slots.into_iter().map(entry).collect();
        // The write is recorded first, so that its echo is recognized even after a crash.
        let deadline = now() + limits::PROVIDER_TIMEOUT.as_secs() * 1_000;
        self.note(&before, |_, entry| {
            entry.after_write(State::Writing, from, deadline)
        })?;
        let response = self.api.send(request).await.map_err(failed)?;
        if response.status >= 500 {
            self.note(&before, |_, entry| {
                entry.after_write(State::Writing, from, now())
            })?;
            return check_status(&response).map_err(failed);
        }
        let confirmed = self.confirmed(batch, &response).map_err(failed)?;
        self.note(&before, |position, entry| {
            if confirmed[position] {
                entry.after_write(State::Listed, from, now())
            } else {
                entry
            }
        })?;
        self.settle(batch, &before, &confirmed, &response)
    }

    /// Builds the request and waits for the rate limit, so that nothing delays the write after the
    /// check that precedes it.
    async fn prepare(&self, batch: &[String]) -> Result<Option<reqwest::Request>> {
        let per_request = self.api.interval() + limits::READ_ALLOWANCE;
        let max_age = per_request.saturating_mul(u32::try_from(batch.len())? + 1);
        for _ in 0..2 {
            let started_at = Instant::now();
            let request = self.config.provider.prepare(&self.api, batch).await?;
            self.api.wait_for_turn().await;
            // The records may have changed during a long wait.
            if !self.config.profile.replaces_records || started_at.elapsed() <= max_age {
                return Ok(request);
            }
        }
        bail!("the provider responds too slowly to update its records safely")
    }

    /// Returns for each address whether the response confirms its suppression.
    fn confirmed(&self, batch: &[String], response: &Response) -> Result<Vec<bool>> {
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

    /// Updates the queue and the budget after a definite response.
    fn settle(
        &self,
        batch: &[String],
        entries: &[(Digest, Entry)],
        confirmed: &[bool],
        response: &Response,
    ) -> Result<()> {
        let mut state = self.state.borrow_mut();
        if let Err(error) = check_status(response) {
            match response.status {
                // These say nothing about the addresses.
                300..=399 | 401 | 403 | 429 => return Err(error),
                404 if self.config.profile.updates_contacts => state.queue.remove(&batch.concat()),
                _ => state.queue.fail(batch, error.to_string()),
            }
            return Ok(());
        }
        state.queue.note_success();
        let mut count = 0;
        for ((address, (slot, _)), is_confirmed) in batch.iter().zip(entries).zip(confirmed) {
            if *is_confirmed {
                count += 1;
                state.drift.remove(slot);
                state.queue.set_suppressed(*slot, address.clone());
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
