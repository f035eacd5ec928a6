//! Finds the people in an audience who must be suppressed at a provider.
//!
//! A mirror reports decisions as candidates. A second loop compares them with the ledger, and a
//! third writes, so that a provider's rate limit never delays the first two.

use std::{convert::Infallible, rc::Rc, time::SystemTime};

use anyhow::Result;
use async_stream::try_stream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use refrain_domain::{IdentifierType, spellings};
use refrain_proto::v1::{AudienceDecision, Decision};
use tokio::time::{Instant, sleep};

use super::{
    Connector,
    config::Audience,
    ledger::{Checkpoint, Digest, Entry, Record, State},
    queue::{Class, Priority},
    slot,
};
use crate::{
    audience, limits,
    mirror::{Mirror, Settings},
    postgres::Database,
    provider::{
        event::{Scope, now},
        interface::Polling,
    },
    reason::is_opt_out,
    target::{Batches, Change, Key, Stored, Target},
};

/// An opt-out that must be written.
#[derive(Clone, Copy)]
pub struct Needed {
    pub slot: Digest,
    /// The revision of the opt-out.
    pub since: u64,
    is_direct: bool,
}

/// Removes a display name or `mailto:`, which the cluster ignores but a provider does not.
fn bare_address(mut key: Key) -> Key {
    let is_decorated =
        key.value.contains(['<', ':', ',', ';']) || key.value.contains(char::is_whitespace);
    if key.kind == "email"
        && is_decorated
        && let Ok(address) =
            IdentifierType::parse("email").and_then(|kind| spellings(&kind, &key.value, None))
    {
        key.value = address.value.to_string();
    }
    key
}

impl Target for &Connector<'_> {
    /// Returns no entries, so that every full run reports every decision.
    fn scan(&self) -> Batches<(Key, Stored)> {
        stream::empty().boxed_local()
    }

    async fn write(&mut self, changes: &[Change]) -> Result<()> {
        let queue = &mut self.state.borrow_mut().queue;
        for Change { key, before, after } in changes {
            let is_live = matches!(before, Stored::Is(_));
            let is_opted_out = after.is_some_and(|outcome| is_opt_out(outcome.reason));
            queue.read += u64::from(!is_live);
            if !is_opted_out {
                queue.remove(&key.value);
            }
            // An allowed address may have drifted. After a run, a poll finds that out.
            let may_drift = is_live || self.config.profile.polling == Polling::None;
            let is_allowed = after.is_some_and(|outcome| outcome.allowed);
            // The mirror does not know the imports of a dry run.
            let is_undecided = self.preview.is_some() && after.is_some();
            if is_opted_out || may_drift && is_allowed || is_undecided {
                let priority = if is_live { Priority::Live } else { Priority::Run };
                queue.add_candidate(key.value.clone(), priority);
                self.wake_comparer.notify_one();
            }
        }
        Ok(())
    }

    fn invalid_advice(&self) -> String {
        "correct the audience".to_owned()
    }

    async fn now(&mut self) -> Result<SystemTime> {
        Ok(SystemTime::UNIX_EPOCH)
    }

    async fn renew(&mut self, _: SystemTime, revision: u64) -> Result<()> {
        let state = &mut *self.state.borrow_mut();
        if !std::mem::replace(&mut state.queue.is_complete, true) {
            self.wake_writer.notify_one();
        }
        if state.queue.is_idle() {
            state.baseline = Some(revision);
        }
        let checkpoint = Checkpoint {
            revision: state.baseline.unwrap_or(revision),
            size: self.status.report().identifiers,
        };
        let is_due = |at: Instant| at.elapsed() >= limits::CHECKPOINT_INTERVAL;
        if state.ledger.checkpoint != Some(checkpoint) && state.checkpointed_at.is_none_or(is_due) {
            state.checkpointed_at = Some(Instant::now());
            let saved = state.ledger.commit(&[Record::Checkpoint(checkpoint)]);
            self.status.set("checkpoint", saved);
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
            additions: None,
            reports_all: true,
            unverified_types: Vec::new(),
            once,
        };
        Mirror::run(&settings, &mut &*self).await
    }

    fn audience(&self) -> Batches<Key> {
        let extract = |keys: Vec<Key>| keys.into_iter().map(bare_address).collect();
        self.raw_audience().map_ok(extract).boxed_local()
    }

    fn raw_audience(&self) -> Batches<Key> {
        let kind = self.config.profile.identifier_type.clone();
        let path = |file| self.config.directory.join(file);
        match &self.config.settings.audience {
            Some(Audience::File { file }) => {
                let keys = audience::read_file(&path(file), vec![kind.clone()], false);
                let of_kind = move |mut keys: Vec<Key>| {
                    keys.retain(|key| key.kind == kind || key.kind.is_empty());
                    keys
                };
                keys.map_ok(of_kind).boxed_local()
            }
            Some(Audience::Query { url, query, password_file, ca_file }) => {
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
                let (provider, api) = (Rc::clone(&self.config.provider), self.api.clone());
                Box::pin(try_stream! {
                    let mut pages = api.pages(async |cursor| provider.contacts(&api, cursor).await);
                    while let Some(addresses) = pages.try_next().await? {
                        let key = |value| Key { kind: kind.clone(), value };
                        yield addresses.into_iter().map(key).collect();
                    }
                })
            }
        }
    }

    pub(super) async fn keep_comparing(&self) -> Infallible {
        loop {
            let result = self.compare_candidates().await;
            let is_busy = result.as_ref().ok().copied();
            self.status.set("compare", result.map(drop));
            match is_busy {
                Some(true) => {}
                Some(false) => self.wake_comparer.notified().await,
                None => sleep(limits::RETRY_DELAY).await,
            }
        }
    }

    /// Queues the writes for one batch of candidates. Returns `false` if there were none.
    pub(super) async fn compare_candidates(&self) -> Result<bool> {
        let Some((batch, priority)) = self.state.borrow_mut().queue.take_candidates() else {
            return Ok(false);
        };
        self.state.borrow_mut().queue.is_comparing = true;
        drop(self.recording.write().await);
        let needed = self.compare(&batch).await;
        let state = &mut *self.state.borrow_mut();
        for (position, address) in batch.into_iter().enumerate() {
            match needed.as_ref().map(|needed| needed[position]) {
                Ok(Some(Needed { slot, since, is_direct })) => {
                    let (entry, is_live) = (state.ledger.entry(slot), priority == Priority::Live);
                    let class = match (is_live || Some(since) > state.baseline, is_direct) {
                        _ if entry.is_missing && entry.since == since => Class::Missing,
                        (true, true) => Class::Direct,
                        (true, false) => Class::Listed,
                        (false, _) => Class::Backlog,
                    };
                    state.queue.add_pending(&address, class, since);
                }
                Ok(None) => {}
                Err(_) => state.queue.add_candidate(address, priority),
            }
        }
        state.queue.is_comparing = false;
        self.wake_writer.notify_one();
        needed.map(|_| true)
    }

    /// Checks addresses and returns the opt-outs that must be written. Removes the other addresses
    /// from the queue.
    pub(super) async fn compare(&self, addresses: &[String]) -> Result<Vec<Option<Needed>>> {
        let _comparing = self.comparing.lock().await;
        let names: Vec<_> = addresses.iter().map(String::as_str).collect();
        let (results, mut records) = (self.check(&names).await?, Vec::new());
        let needed = names.into_iter().zip(&results);
        let needed =
            needed.map(|(address, result)| self.compare_one(address, result, &mut records));
        let needed = needed.collect();
        self.state.borrow_mut().ledger.commit(&records)?;
        Ok(needed)
    }

    fn compare_one(
        &self,
        address: &str,
        result: &AudienceDecision,
        records: &mut Vec<Record>,
    ) -> Option<Needed> {
        let state = &mut *self.state.borrow_mut();
        let origin = result.origin.clone().unwrap_or_default();
        let (since, is_blind) =
            (origin.since_revision, self.config.profile.polling == Polling::None);
        let scopes = [&self.config.profile.scope, &Scope::Account];
        let slots = scopes.map(|scope| slot(result, scope, address));
        let mut entries = slots.into_iter().flatten().map(|slot| (slot, state.ledger.entry(slot)));
        let current = entries.find(|(_, entry)| entry.state == State::Listed);
        // After a drift, someone may have lifted the suppression since the last poll.
        let current = current.filter(|(slot, _)| !state.drift.contains_key(slot));
        if !is_opt_out(result.reason()) {
            state.queue.remove(address);
            if let Some((slot, entry)) = current.filter(|_| result.decision() == Decision::Allow) {
                state.drift.insert(slot, address.to_owned());
                // No poll will tell whether the suppression lasts, so the next opt-out is sent.
                records.extend(is_blind.then(|| entry.with(slot, State::Absent, now())));
            }
            return None;
        }
        // A newer opt-out follows an opt-in that the connector did not see.
        let is_outdated = |entry: &Entry| is_blind && (1..since).contains(&entry.since);
        if let Some((slot, entry)) = current.filter(|(_, entry)| !is_outdated(entry)) {
            state.queue.settle(slot, address);
            if is_blind && entry.since != since {
                records.push(Record::Entry(slot, Entry { since, ..entry }));
            }
            return None;
        }
        // The person may have chosen this connector's topic and declined only the other one.
        let mut unmapped = self.unmapped.borrow_mut();
        if !origin.lists.is_empty() && origin.lists.iter().all(|list| unmapped.is_doubtful(list)) {
            for list in &origin.lists {
                unmapped.note_use(list);
            }
            state.queue.remove(address);
            state.queue.withheld.insert(address.to_owned());
            return None;
        }
        Some(Needed { slot: slots[0]?, since, is_direct: origin.direct })
    }
}
