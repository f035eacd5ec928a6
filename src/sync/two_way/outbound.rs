//! Suppresses the opted-out people of an audience at a provider.
//!
//! A mirror reports changed decisions as candidates. A separate loop compares them with the ledger
//! and writes, so that a provider's rate limit never delays the mirror.

use std::{convert::Infallible, rc::Rc, time::SystemTime};

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use refrain_proto::v1::{Decision, Reason};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Action, Connector,
    config::Audience,
    ledger::{Budget, Digest, Record, State},
    queue::Priority,
    slot,
};
use crate::{
    audience, limits,
    mirror::{Mirror, Settings},
    postgres::Database,
    provider::{
        api::backoff,
        event::{Scope, now},
        interface::Polling,
    },
    target::{Batches, Change, Key, Stored, Target},
};

impl Target for &Connector<'_> {
    /// Returns no entries, so that every full run reports every decision.
    fn scan(&self) -> Batches<(Key, Stored)> {
        stream::empty().boxed_local()
    }

    async fn write(&mut self, changes: &[Change]) -> Result<()> {
        let queue = &mut self.state.borrow_mut().queue;
        for Change { key, before, after } in changes {
            let is_live = matches!(before, Stored::Is(_));
            let is_opted_out = after.is_some_and(|outcome| outcome.reason == Reason::OptedOut);
            if !is_opted_out {
                queue.remove(&key.value);
            }
            // An allowed address may have drifted. After a run, a poll finds that out.
            let may_drift = is_live || self.config.profile.polling == Polling::None;
            if is_opted_out || may_drift && after.is_some_and(|outcome| outcome.allowed) {
                let priority = if is_live {
                    Priority::Live
                } else {
                    Priority::Run
                };
                queue.add_candidate(key.value.clone(), priority);
                self.wake.notify_one();
            }
        }
        Ok(())
    }

    async fn now(&mut self) -> Result<SystemTime> {
        Ok(SystemTime::UNIX_EPOCH)
    }

    async fn renew(&mut self, _: SystemTime, _: u64) -> Result<()> {
        if !std::mem::replace(&mut self.state.borrow_mut().queue.is_complete, true) {
            self.wake.notify_one();
        }
        Ok(())
    }
}

impl Connector<'_> {
    pub(super) async fn keep_mirroring(&self) -> Infallible {
        loop {
            if let Err(error) = self.mirror(false).await {
                self.status.fail(&error);
            }
            sleep(limits::RUN_RETRY_DELAY.min(self.config.settings.refresh)).await;
        }
    }

    pub(super) async fn mirror(&self, once: bool) -> Result<()> {
        let settings = Settings {
            client: self.client,
            status: &self.status,
            request: self.config.request(),
            audience: &|| self.audience(),
            refresh: self.config.settings.refresh,
            full_run: self.config.settings.full_run,
            once,
        };
        Mirror::run(&settings, &mut &*self).await
    }

    fn audience(&self) -> Batches<Key> {
        let kind = self.config.profile.identifier_type.clone();
        let path = |file| self.config.directory.join(file);
        match &self.config.settings.audience {
            Some(Audience::File { file }) => {
                let of_kind = move |mut keys: Vec<Key>| {
                    keys.retain(|key| key.kind == kind || key.kind.is_empty());
                    keys
                };
                audience::read_file(&path(file))
                    .map_ok(of_kind)
                    .boxed_local()
            }
            Some(Audience::Query {
                url,
                query,
                password_file,
                ca_file,
            }) => {
                let database = Database {
                    url: url.clone(),
                    password_file: password_file.as_ref().map(path),
                    ca_file: ca_file.as_ref().map(path),
                };
                let query = query.trim().trim_end_matches(';');
                let query = format!("SELECT address::text FROM ({query}\n) AS audience (address)");
                database.read_keys(query, vec![kind])
            }
            _ => {
                let (provider, api) = (Rc::clone(&self.config.provider), Rc::clone(&self.api));
                // The state is the cursor of the next page, or `None` after the last page.
                let pages =
                    stream::try_unfold(Some(None), move |cursor: Option<Option<String>>| {
                        let (provider, api, kind) =
                            (Rc::clone(&provider), Rc::clone(&api), kind.clone());
                        async move {
                            let Some(cursor) = cursor else {
                                return Ok(None);
                            };
                            let (addresses, next) = provider.contacts(&api, cursor.clone()).await?;
                            ensure!(
                                next.is_none() || next != cursor,
                                "the provider returned the same page twice"
                            );
                            let key = |value| Key {
                                kind: kind.clone(),
                                value,
                            };
                            Ok(Some((
                                addresses.into_iter().map(key).collect(),
                                next.map(Some),
                            )))
                        }
                    });
                pages.boxed_local()
            }
        }
    }

    pub(super) async fn keep_writing(&self) -> Infallible {
        let (mut failures, mut retried_at) = (0, Instant::now());
        loop {
            if retried_at.elapsed() >= self.config.settings.poll {
                self.state.borrow_mut().queue.retry_rejected();
                retried_at = Instant::now();
            }
            let result = self.write_step().await;
            let is_busy = matches!(result, Ok(true));
            failures = if result.is_err() { failures + 1 } else { 0 };
            self.status.set("write", result.map(drop));
            self.status.set("rejected", self.check_rejections());
            if self.state.borrow().ledger.budget.is_held || failures == 0 && !is_busy {
                // The timeout lets the loop notice a confirmation.
                let _ = timeout(limits::RETRY_DELAY, self.wake.notified()).await;
                failures = 0;
            } else if failures > 0 {
                sleep(backoff(failures)).await;
            }
        }
    }

    pub(super) fn check_rejections(&self) -> Result<()> {
        let queue = &self.state.borrow().queue;
        let (count, reason) = (queue.rejected(), &queue.last_failure);
        ensure!(
            count == 0,
            "{count} addresses are waiting for a retry: {reason}"
        );
        Ok(())
    }

    /// Compares all candidates with the ledger, and writes one batch. Returns `false` if there was
    /// nothing to write.
    pub(super) async fn write_step(&self) -> Result<bool> {
        // The first poll shows which addresses the provider suppresses already.
        let is_polled = self.state.borrow().ledger.polled_at.is_some();
        if !is_polled && self.config.profile.polling != Polling::None {
            return Ok(false);
        }
        self.sort_candidates().await?;
        if !self.state.borrow().queue.is_complete {
            return Ok(false);
        }
        if self.preview.is_none() {
            self.apply_brake()?;
        }
        let batch = self
            .state
            .borrow()
            .queue
            .next_batch(self.config.profile.batch);
        if batch.is_empty() {
            self.state.borrow_mut().queue.mark_idle();
            return Ok(false);
        }
        if self.preview.is_none() {
            self.write_batch(&batch).await?;
            return Ok(true);
        }
        let mut state = self.state.borrow_mut();
        for address in &batch {
            state.queue.remove(address);
            state.totals.suppressed += 1;
            self.show(address, Action::Suppress)?;
        }
        Ok(true)
    }

    async fn sort_candidates(&self) -> Result<()> {
        loop {
            let Some((batch, priority)) = self.state.borrow_mut().queue.take_candidates() else {
                return Ok(());
            };
            drop(self.recording.write().await);
            let slots = self.compare(&batch).await;
            let queue = &mut self.state.borrow_mut().queue;
            for (position, address) in batch.into_iter().enumerate() {
                match &slots {
                    Ok(slots) if slots[position].is_some() => queue.add_pending(address, priority),
                    Ok(_) => {}
                    Err(_) => queue.add_candidate(address, priority),
                }
            }
            slots?;
        }
    }

    /// Checks addresses and returns the slot of each one that must be suppressed. Removes the
    /// others from the queue.
    pub(super) async fn compare(&self, addresses: &[String]) -> Result<Vec<Option<Digest>>> {
        let names: Vec<_> = addresses.iter().map(String::as_str).collect();
        let results = self.check(&names).await?;
        let (mut state, mut needed, mut records) =
            (self.state.borrow_mut(), Vec::new(), Vec::new());
        for (address, result) in addresses.iter().zip(&results) {
            let scopes = [&self.config.profile.scope, &Scope::Account];
            let slots = scopes.map(|scope| slot(result, scope, address));
            let is_listed = |slot: &Digest| state.ledger.entry(*slot).state == State::Listed;
            let listed = slots.into_iter().flatten().find(is_listed);
            let is_opted_out = result.reason() == Reason::OptedOut;
            // After a drift, someone may have lifted the suppression since the last poll.
            let current = listed.filter(|slot| !state.drift.contains(slot));
            needed.push(slots[0].filter(|_| is_opted_out && current.is_none()));
            match current {
                Some(slot) if is_opted_out => state.queue.set_suppressed(slot, address.clone()),
                None if is_opted_out => {}
                _ => state.queue.remove(address),
            }
            if let Some(slot) = current.filter(|_| result.decision() == Decision::Allow) {
                state.drift.insert(slot);
                self.show(address, Action::Drift)?;
                // No poll will tell whether the suppression lasts, so the next opt-out is sent.
                if self.config.profile.polling == Polling::None {
                    records.push(state.ledger.entry(slot).with(slot, State::Absent, now()));
                }
            }
        }
        state.ledger.commit(&records)?;
        Ok(needed)
    }

    #[allow(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the share is between 0 and 1, and audiences are far smaller than 2^52"
    )]
    fn apply_brake(&self) -> Result<()> {
        let (settings, mut state) = (&self.config.settings, self.state.borrow_mut());
        let (pending, size) = (
            state.queue.pending() as u64,
            self.status.report().identifiers,
        );
        let limit = (settings.max_share * size as f64) as u64;
        let confirmed = self.directory.take_confirmation()?.map(Budget::confirm);
        let budget = confirmed.unwrap_or(state.ledger.budget);
        let budget = budget.update(pending, limit, settings.full_run.as_secs() * 1_000, now());
        if budget != state.ledger.budget {
            state.ledger.commit(&[Record::Budget(budget)])?;
        }
        ensure!(
            !budget.is_held,
            "suppressing {pending} more of {size} addresses would exceed `max_share`; review them \
             with `refrain sync --dry-run`, then run `refrain sync confirm {} {pending}`",
            self.name
        );
        Ok(())
    }
}
