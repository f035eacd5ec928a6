//! Records a provider's opt-outs, from webhooks and from polls.

use std::{collections::HashSet, convert::Infallible, time::Duration};

use anyhow::{Context as _, Result, bail};
use refrain_base::{clock::Millis, limits::MAX_BATCH_ITEMS};
use refrain_client::identifier;
use refrain_proto::v1::{AppendOptOutsRequest, Decision, ImportRow};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Action, Connector,
    ledger::{Digest, Entry, Record, State, digest},
    slot,
};
use crate::{
    limits,
    provider::{
        event::{Event, Kind, Scope, Time, now},
        interface::{Poll, Polling},
        webhook::{Nonce, Rejection, Request, Response},
    },
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Webhook,
    Poll { started_at: u64, is_first: bool },
}

/// The treatment of a suppression that a provider reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// The suppression is the connector's own write, or the poll's row is outdated.
    Ignore,
    Append,
    /// Appends the opt-out without changing the time of an existing one.
    AppendIfMissing,
}

/// Classifies a suppression, given the ledger's entry for its address and scope.
fn classify(event: &Event, entry: Entry, source: Source, margin: u64) -> Verdict {
    let mut writes = entry.writes().filter(|_| event.kind == Kind::Suppressed);
    let (
        Time::AtMost(time),
        Source::Poll {
            started_at,
            is_first,
        },
    ) = (event.time, source)
    else {
        let time = event.time.or(u64::MAX);
        let is_near = |(from, until): (u64, u64)| {
            (from.saturating_sub(margin)..=until + margin).contains(&time)
        };
        return if writes.any(is_near) {
            Verdict::Ignore
        } else {
            Verdict::Append
        };
    };
    // Without its own time, a row is identified by the state in which the ledger last saw it.
    let is_ours = writes.any(|(from, _)| time + margin >= from);
    match entry.state {
        State::Absent if entry.as_of > started_at => Verdict::Ignore,
        State::Writing | State::Listed if is_ours => Verdict::Ignore,
        State::Listed => Verdict::AppendIfMissing,
        _ if is_first => Verdict::AppendIfMissing,
        _ => Verdict::Append,
    }
}

impl Connector<'_> {
    /// Handles a webhook request. Succeeds only once its opt-outs are durable.
    pub async fn receive(&self, request: &Request) -> Result<Response, Rejection> {
        let record = async {
            let delivery = self.config.provider.receive(&self.api, request).await?;
            if let Some(nonce) = &delivery.nonce {
                self.use_nonce(nonce)?;
            }
            if !delivery.events.is_empty() {
                self.record(delivery.events, Source::Webhook).await?;
                self.status.set("webhook", Ok(()));
            }
            Ok::<_, Rejection>(())
        };
        let recorded = timeout(limits::WEBHOOK_TIMEOUT, record).await;
        recorded.context("the request timed out")??;
        let respond = self.config.provider.respond(&self.api, request);
        let response = timeout(limits::WEBHOOK_TIMEOUT, respond).await;
        let response = response
            .context("forwarding the message timed out")
            .flatten();
        Ok(response.unwrap_or_else(|error| {
            self.status.warn(&format!("{error:#}"));
            Response::text(502, "the application did not respond")
        }))
    }

    fn use_nonce(&self, nonce: &Nonce) -> Result<(), Rejection> {
        let key = digest(&[nonce.value.as_bytes()]);
        let content = digest(&[nonce.value.as_bytes(), nonce.content.as_bytes()]);
        let ledger = &mut self.state.borrow_mut().ledger;
        match ledger.nonces.get(&key) {
            None => Ok(ledger.commit(&[Record::Nonce(key, now(), content)])?),
            Some((_, first)) if *first == content => Ok(()),
            Some(_) => Err(Rejection::Unauthenticated(
                "the signature was already used for another event",
            )),
        }
    }

    pub(super) async fn keep_polling(&self) -> Infallible {
        let (settings, mut full_at) = (&self.config.settings, None);
        loop {
            let is_full = full_at.is_none_or(|at: Instant| at.elapsed() >= settings.full_run);
            let result = self.poll(is_full).await;
            let mut pause = settings.poll;
            if result.is_ok() {
                full_at = if is_full {
                    Some(Instant::now())
                } else {
                    full_at
                };
                // The poll has recorded the opt-outs of any failed webhook.
                self.status.set("webhook", Ok(()));
            } else {
                pause = pause.min(Duration::from_secs(30));
            }
            self.status.set("poll", result);
            sleep(pause).await;
        }
    }

    pub(super) async fn poll(&self, wants_full: bool) -> Result<()> {
        let (started_at, previous) = (now(), self.state.borrow().ledger.polled_at);
        let polling = self.config.profile.polling;
        let is_full = polling == Polling::Full || wants_full && polling == Polling::Incremental;
        let source = Source::Poll {
            started_at,
            is_first: previous.is_none(),
        };
        // Offsets shift when the list changes, so everything is read before anything is written.
        let read = async || {
            let events = (self.config.provider).poll(&self.api, Poll { previous, is_full });
            self.record(events.await?, source).await
        };
        let mut seen = read().await?;
        let lifted = |seen: &HashSet<Digest>| {
            let (margin, state) = (self.margin(), self.state.borrow());
            let entries = state.ledger.entries.iter().filter(|(slot, entry)| {
                let settled_at = entry.written.map_or(0, |(_, until)| until + margin);
                let is_settled = entry.as_of.max(settled_at) < started_at;
                is_full && entry.state != State::Absent && is_settled && !seen.contains(slot)
            });
            let lifted = entries.map(|(slot, entry)| entry.with(*slot, State::Absent, started_at));
            lifted.collect::<Vec<_>>()
        };
        // A shifted page skips rows, so a suppression has ended only if two listings lack it.
        if polling == Polling::Incremental && self.preview.is_none() && !lifted(&seen).is_empty() {
            seen.extend(read().await?);
        }
        self.commit(&[lifted(&seen), vec![Record::Polled(started_at)]].concat())?;
        if !self.writes() && wants_full {
            self.status.finish_run(true, seen.len() as u64, 0);
        }
        Ok(())
    }

    fn margin(&self) -> u64 {
        self.config.profile.echo_margin.as_secs() * 1_000
    }

    /// Commits records, and queues the opted-out addresses whose suppression has ended.
    fn commit(&self, records: &[Record]) -> Result<()> {
        let mut state = self.state.borrow_mut();
        state.ledger.commit(records)?;
        let lifted = records.iter().filter_map(|record| match record {
            Record::Entry(slot, entry) if entry.state == State::Absent => Some(*slot),
            _ => None,
        });
        let lifted: HashSet<_> = lifted.collect();
        if !lifted.is_empty() {
            state.drift.retain(|slot| !lifted.contains(slot));
            state.queue.lifted(&lifted);
        }
        self.wake.notify_one();
        Ok(())
    }

    /// Records events, and returns their slots.
    async fn record(&self, mut events: Vec<Event>, source: Source) -> Result<HashSet<Digest>> {
        let count = events.len();
        events.retain(|event| (1..=limits::MAX_IDENTIFIER_BYTES).contains(&event.address.len()));
        self.warn_invalid(count - events.len());
        self.identify_messages(&mut events)?;
        let mut seen = HashSet::new();
        for batch in events.chunks_mut(MAX_BATCH_ITEMS) {
            self.record_batch(batch, source, &mut seen).await?;
        }
        Ok(seen)
    }

    /// Gives each message the time that it had when it was first seen. Moves doubtful messages to
    /// the review list.
    fn identify_messages(&self, events: &mut Vec<Event>) -> Result<()> {
        let (ledger, mut records) = (&mut self.state.borrow_mut().ledger, Vec::new());
        let mut doubtful = Vec::new();
        for event in events.iter_mut() {
            let Some(id) = &event.id else { continue };
            let key = digest(&[id.as_bytes()]);
            if let Some(time) = ledger.messages.get(&key) {
                event.time = Time::Exact(*time);
                continue;
            }
            if event.kind == Kind::Doubtful && self.preview.is_none() {
                doubtful.push(id.as_str());
            }
            event.time = Time::Exact(event.time.or(u64::MAX).min(now()));
            records.push(Record::Message(key, event.time.or(0)));
        }
        if !doubtful.is_empty() {
            let skipped = self.directory.add_to_review(&doubtful)?;
            if skipped > 0 {
                (self.status).warn(&format!(
                    "the review list is full; skipped {skipped} messages"
                ));
            }
        }
        events.retain(|event| event.kind != Kind::Doubtful);
        ledger.commit(&records)
    }

    /// Asks the provider whether a known suppression with a later time is a second unsubscribe or
    /// only an edit of the contact.
    async fn find_repeats(&self, events: &mut [Event], slots: &[Option<Digest>]) -> Result<()> {
        for (event, slot) in events.iter_mut().zip(slots) {
            let (Time::Recent(time), Some(slot)) = (event.time, slot) else {
                continue;
            };
            let entry = self.state.borrow().ledger.entry(*slot);
            let written = entry.written.map_or(0, |(_, until)| until + self.margin());
            let (known, provider) = (entry.as_of.max(written), &self.config.provider);
            if entry.state != State::Absent
                && time / 1_000 > known / 1_000
                && provider
                    .began_after(&self.api, &event.address, known)
                    .await?
            {
                event.time = Time::Exact(time);
            }
        }
        Ok(())
    }

    /// Dates the events whose time is missing or in the future. The cluster would date them anew on
    /// every repetition.
    fn date(&self, events: &mut [Event], slots: &[Option<Digest>], source: Source) -> Result<()> {
        let (ledger, mut records) = (&mut self.state.borrow_mut().ledger, Vec::new());
        let now = now();
        for (event, slot) in events.iter_mut().zip(slots) {
            event.time = match event.time {
                Time::Unknown if source == Source::Webhook => Time::Exact(now),
                Time::Unknown => Time::AtMost(now),
                // A suppression began no later than the ledger saw it.
                Time::AtMost(time) | Time::Recent(time) => {
                    let entry = slot.map(|slot| ledger.entry(slot));
                    let listed = entry.filter(|entry| entry.state == State::Listed);
                    Time::AtMost(time.min(listed.map_or(now, |entry| entry.as_of)))
                }
                Time::Exact(time) => {
                    let key =
                        digest(&[&slot.unwrap_or_default().to_be_bytes(), &time.to_be_bytes()]);
                    let first = ledger.messages.get(&key).copied();
                    if first.is_none() && time > now {
                        records.push(Record::Message(key, now));
                    }
                    Time::Exact(first.unwrap_or(time.min(now)))
                }
            };
        }
        ledger.commit(&records)
    }

    async fn record_batch(
        &self,
        events: &mut [Event],
        source: Source,
        seen: &mut HashSet<Digest>,
    ) -> Result<()> {
        let addresses: Vec<_> = events.iter().map(|event| &*event.address).collect();
        let results = self.check(&addresses).await?;
        let slots = events.iter().zip(&results);
        let slots = slots.map(|(event, result)| slot(result, &event.scope, &event.address));
        let slots: Vec<_> = slots.collect();
        seen.extend(slots.iter().flatten());
        self.find_repeats(events, &slots).await?;
        let _recording = self.recording.read().await;
        self.date(events, &slots, source)?;

        let (mut dated, mut if_missing, mut allowed) = (Vec::new(), Vec::new(), Vec::new());
        for ((event, slot), result) in events.iter().zip(&slots).zip(&results) {
            let mut state = self.state.borrow_mut();
            let entry = slot.map_or_else(Entry::default, |slot| state.ledger.entry(slot));
            let appended = slot.and_then(|slot| state.appended.get(&slot).copied());
            let appended = appended.filter(|_| source != Source::Webhook);
            if event.kind == Kind::Resubscribe || self.config.purposes(&event.scope).is_empty() {
                continue;
            }
            let rows = match classify(event, entry, source, self.margin()) {
                Verdict::Append if appended < Some(event.time.or(0)) => Some(&mut dated),
                Verdict::AppendIfMissing if appended.is_none() => Some(&mut if_missing),
                _ => None,
            };
            let is_import = rows.is_some() && entry.state != State::Listed;
            if self.preview.is_some() && is_import {
                state.totals.imported += 1;
                self.show(&event.address, Action::Import)?;
                continue;
            }
            if let Some(rows) = rows {
                rows.push((event, *slot));
            }
            let is_covered = [&self.config.profile.scope, &Scope::Account].contains(&&event.scope);
            if let Some(slot) = slot.filter(|_| is_covered && self.keeps_list()) {
                if result.decision() == Decision::Allow {
                    allowed.push((&*event.address, slot));
                } else {
                    state.drift.remove(&slot);
                }
            }
        }
        // A dated row comes first, because the other kind would not correct its time.
        self.append(&dated, false).await?;
        self.append(&if_missing, true).await?;
        self.update_entries(events, &slots, source)?;
        self.find_drift(&allowed).await
    }

    fn keeps_list(&self) -> bool {
        match self.config.profile.polling {
            Polling::None => self.writes(),
            polling => polling != Polling::Log,
        }
    }

    async fn append(&self, events: &[(&Event, Option<Digest>)], keep_times: bool) -> Result<()> {
        if events.is_empty() || self.preview.is_some() {
            return Ok(());
        }
        let rows = events.iter().map(|(event, _)| ImportRow {
            identifiers: vec![identifier::value(
                &self.config.profile.identifier_type,
                &event.address,
            )],
            purposes: self.config.purposes(&event.scope).to_vec(),
            expressed_at: Some(Millis(event.time.or(now())).timestamp()),
        });
        let response = self.client.append_opt_outs(AppendOptOutsRequest {
            namespace: self.config.settings.namespace.clone(),
            list: self.name.to_owned(),
            rows: rows.collect(),
            keep_times,
        });
        let response = response.await.context("cannot record opt-outs")?;
        // Any other rejection, such as an unknown purpose, can be fixed, so the event must return.
        if let Some(other) =
            (response.refusals.iter()).find(|one| one.reason != "IDENTIFIER_INVALID")
        {
            bail!("cannot record opt-outs: {}", other.message);
        }
        self.warn_invalid(response.refusals.len());
        let mut state = self.state.borrow_mut();
        state.totals.imported += response.changed;
        for (event, slot) in events {
            let time = if keep_times { 0 } else { event.time.or(0) };
            if let Some(known) = slot.map(|slot| state.appended.entry(slot).or_default()) {
                *known = time.max(*known);
            }
        }
        Ok(())
    }

    fn warn_invalid(&self, count: usize) {
        if count > 0 {
            (self.status).warn(&format!("skipped {count} events with an invalid address"));
        }
    }

    /// Notes the provider's state in the ledger, unless the ledger has a newer one.
    fn update_entries(
        &self,
        events: &[Event],
        slots: &[Option<Digest>],
        source: Source,
    ) -> Result<()> {
        let mut records = Vec::new();
        for (event, slot) in events.iter().zip(slots).filter(|_| self.keeps_list()) {
            let Some(slot) = *slot else { continue };
            let entry = self.state.borrow().ledger.entry(slot);
            let (state, as_of) = match (source, event.kind) {
                // A repeated unsubscribe advances the entry, so that it is found only once.
                (Source::Poll { .. }, _) if entry.state == State::Listed => match event.time {
                    Time::Exact(time) if time > entry.as_of => (State::Listed, time),
                    _ => continue,
                },
                (Source::Poll { started_at, .. }, _) => (State::Listed, started_at),
                (Source::Webhook, Kind::Resubscribe) => (State::Absent, event.time.or(0)),
                (Source::Webhook, _) => (State::Listed, event.time.or(0)),
            };
            if as_of >= entry.as_of {
                // A slow poll can find a suppression that began after the poll started.
                let known_at = as_of.max(event.time.or(0));
                records.push((as_of, entry.with(slot, state, known_at)));
            }
        }
        records.sort_by_key(|(as_of, _)| *as_of);
        self.commit(
            &records
                .into_iter()
                .map(|(_, record)| record)
                .collect::<Vec<_>>(),
        )
    }

    /// Records the suppressed addresses that are still allowed after their opt-outs were appended.
    async fn find_drift(&self, suppressed: &[(&str, Digest)]) -> Result<()> {
        if suppressed.is_empty() {
            return Ok(());
        }
        let addresses: Vec<_> = suppressed.iter().map(|(address, _)| *address).collect();
        let results = self.check(&addresses).await?;
        let mut state = self.state.borrow_mut();
        for ((address, slot), result) in suppressed.iter().zip(results) {
            let is_listed = state.ledger.entry(*slot).state == State::Listed;
            if result.decision() != Decision::Allow || !is_listed {
                state.drift.remove(slot);
            } else if state.drift.insert(*slot) {
                self.show(address, Action::Drift)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{State::*, Time::*, Verdict::*, *};

    #[test]
    fn only_a_possible_echo_of_a_write_is_ignored() {
        let written = Some((100, 110));
        for (kind, time, state, as_of, written, expected) in [
            (Kind::Suppressed, Exact(115), Listed, 110, written, Ignore),
            (Kind::Suppressed, Exact(105), Absent, 150, written, Ignore),
            (Kind::OptOut, Exact(105), Listed, 110, written, Append),
            (Kind::Suppressed, Exact(116), Listed, 110, written, Append),
            (Kind::Suppressed, Exact(94), Writing, 100, written, Append),
            (Kind::Suppressed, AtMost(190), Writing, 100, written, Ignore),
            (Kind::Suppressed, AtMost(90), Writing, 100, written, Append),
            (Kind::Suppressed, AtMost(190), Absent, 150, written, Append),
            (Kind::Suppressed, AtMost(190), Absent, 210, None, Ignore),
            (
                Kind::Suppressed,
                AtMost(190),
                Listed,
                50,
                None,
                AppendIfMissing,
            ),
        ] {
            let event = Event {
                kind,
                address: String::new(),
                scope: Scope::Account,
                time,
                id: None,
            };
            let entry = Entry {
                state,
                as_of,
                written,
                first_written: None,
            };
            let source = Source::Poll {
                started_at: 200,
                is_first: false,
            };
            assert_eq!(
                classify(&event, entry, source, 5),
                expected,
                "{time:?} {entry:?}"
            );
        }
    }
}
