//! Records a provider's opt-outs, from webhooks and from polls.

use std::collections::HashSet;

use anyhow::{Context as _, Result, bail};
use refrain_base::{clock::Millis, limits::MAX_BATCH_ITEMS};
use refrain_client::identifier;
use refrain_proto::v1::{
    AppendOptOutsRequest, AppendOptOutsResponse, AudienceDecision, Decision, ImportRow,
};
use tokio::time::timeout;

use super::{
    Action, Connector,
    ledger::{Digest, Entry, Record, State, digest},
    slot, unmapped_list,
};
use crate::{
    limits,
    provider::{
        event::{Event, Kind, Scope, Time, now},
        interface::Polling,
        webhook::{Nonce, Request, Response, WebhookRejection},
    },
    reason::is_opt_out,
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Webhook,
    Poll { started_at: u64, is_first: bool },
}

/// An event to append, with its slot and the key of its person.
pub(super) type Row<'a> = (&'a Event, Option<Digest>, &'a [u8]);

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
    let (Time::AtMost(time), Source::Poll { started_at, is_first }) = (event.time, source) else {
        let time = event.time.or(u64::MAX);
        let is_near = |(from, until): (u64, u64)| {
            (from.saturating_sub(margin)..=until + margin).contains(&time)
        };
        return if writes.any(is_near) { Verdict::Ignore } else { Verdict::Append };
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

fn is_undeclared(error: &anyhow::Error) -> bool {
    error.downcast_ref().map(refrain_client::Error::reason) == Some("IDENTIFIER_TYPE_UNDECLARED")
}

impl Connector<'_> {
    /// Handles a webhook request. Succeeds only once its opt-outs are durable.
    pub async fn receive(&self, request: &Request) -> Result<Response, WebhookRejection> {
        let record = async {
            let delivery = self.config.provider.receive(&self.api, request).await?;
            if let Some(nonce) = &delivery.nonce {
                self.use_nonce(nonce)?;
            }
            if !delivery.events.is_empty() {
                self.record(delivery.events, Source::Webhook).await?;
                self.status.set("webhook", Ok(()));
            }
            Ok::<_, WebhookRejection>(())
        };
        let recorded = timeout(limits::WEBHOOK_TIMEOUT, record).await;
        recorded.context("the request timed out")??;
        let respond = self.config.provider.respond(&self.api, request);
        let response = timeout(limits::FORWARD_TIMEOUT, respond).await;
        let response = response.context("forwarding the message timed out").flatten();
        Ok(response.unwrap_or_else(|error| {
            let message = format!("messages got no response from `forward_url`: {error:#}");
            self.status.skip("failed_forward", 1, &message);
            Response::text(502, "the application did not respond")
        }))
    }

    fn use_nonce(&self, nonce: &Nonce) -> Result<(), WebhookRejection> {
        let key = digest(&[nonce.value.as_bytes()]);
        let content = digest(&[nonce.value.as_bytes(), nonce.content.as_bytes()]);
        let ledger = &mut self.state.borrow_mut().ledger;
        match ledger.nonces.get(&key) {
            None => Ok(ledger.commit(&[Record::Nonce(key, now(), content)])?),
            Some((_, first)) if *first == content => Ok(()),
            Some(_) => Err(WebhookRejection::Unauthenticated(
                "the signature was already used for another event",
            )),
        }
    }

    pub(super) fn margin(&self) -> u64 {
        self.config.profile.echo_margin.as_secs() * 1_000
    }

    /// Commits records, and queues the opted-out addresses whose suppression has ended.
    pub(super) fn commit(&self, records: &[Record]) -> Result<()> {
        let mut state = self.state.borrow_mut();
        state.ledger.commit(records)?;
        let lifted = records.iter().filter_map(|record| match record {
            Record::Entry(slot, entry) if entry.state == State::Absent => Some(*slot),
            _ => None,
        });
        let lifted: HashSet<_> = lifted.collect();
        if !lifted.is_empty() {
            state.drift.retain(|slot, _| !lifted.contains(slot));
            state.queue.lifted(&lifted);
        }
        self.wake_comparer.notify_one();
        self.wake_writer.notify_one();
        Ok(())
    }

    /// Records events, and returns their slots.
    pub(super) async fn record(
        &self,
        mut events: Vec<Event>,
        source: Source,
    ) -> Result<Vec<Digest>> {
        let count = events.len();
        events.retain(|event| (1..=limits::MAX_IDENTIFIER_BYTES).contains(&event.address.len()));
        self.skip_invalid(count - events.len());
        // A bounce matters only as a row of a listing, where it can replace the connector's write.
        events.retain(|event| event.kind != Kind::Bounced || source != Source::Webhook);
        self.identify_messages(&mut events)?;
        self.identify_scopes(&mut events)?;
        let mut slots = Vec::new();
        for batch in events.chunks_mut(MAX_BATCH_ITEMS) {
            let addresses: Vec<_> = batch.iter().map(|event| &*event.address).collect();
            let results = self.check(&addresses).await;
            if source == Source::Webhook && results.as_ref().is_err_and(is_undeclared) {
                // The cluster still records opt-outs, and not every provider repeats a webhook.
                // Without tokens, the ledger cannot recognize the connector's own writes.
                let mut events = batch.to_vec();
                events.retain(|event| event.kind != Kind::Suppressed || !self.writes());
                let unknown = vec![AudienceDecision::default(); events.len()];
                self.record_batch(&mut events, unknown, source).await?;
            }
            let recorded = self.record_batch(batch, results?, source).await?;
            slots.extend(recorded.into_iter().flatten());
        }
        Ok(slots)
    }

    /// Gives the connector's own scope its configured spelling, and notes the unmapped scopes.
    fn identify_scopes(&self, events: &mut [Event]) -> Result<()> {
        let (mut all, mut records) = (self.unmapped.borrow_mut(), Vec::new());
        let (own, names) =
            (&self.config.profile.scope, all.names.entry(unmapped_list(self.name)).or_default());
        for event in events {
            if self.config.is_same(&event.scope, own) {
                event.scope.clone_from(own);
            } else if let Scope::Named(name) = &event.scope
                && event.kind != Kind::Resubscribe
                && self.config.is_unmapped(&event.scope)
                && names.len() < limits::MAX_UNMAPPED_SCOPES
            {
                // A wrong `scope_path` could select an address.
                let is_name = !name.contains('@') && name.len() <= 128;
                let name = if is_name { name } else { "(name omitted)" };
                if names.insert(name.to_owned()) && is_name {
                    records.push(Record::Unmapped(name.to_owned()));
                }
            }
        }
        self.state.borrow_mut().ledger.commit(&records)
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
                && provider.began_after(&self.api, &event.address, known).await?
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
        results: Vec<AudienceDecision>,
        source: Source,
    ) -> Result<Vec<Option<Digest>>> {
        let slots = events.iter().zip(&results);
        let slots = slots.map(|(event, result)| slot(result, &event.scope, &event.address));
        let slots: Vec<_> = slots.collect();
        self.find_repeats(events, &slots).await?;
        let _recording = self.recording.read().await;
        self.date(events, &slots, source)?;

        let (mut dated, mut if_missing, mut allowed) = (Vec::new(), Vec::new(), Vec::new());
        let mut repeated = Vec::new();
        for ((event, slot), result) in events.iter().zip(&slots).zip(&results) {
            let denies = !matches!(event.kind, Kind::Resubscribe | Kind::Bounced);
            if !denies || self.config.purposes(&event.scope).is_empty() {
                continue;
            }
            let mut state = self.state.borrow_mut();
            let entry = slot.map_or_else(Entry::default, |slot| state.ledger.entry(slot));
            let appended = slot.and_then(|slot| state.appended.get(&slot).copied());
            let appended = appended.filter(|_| source != Source::Webhook);
            let verdict = match event.time {
                // A log has no entries from which to tell whether the suppression is new.
                Time::AtMost(_) if !self.keeps_list() => Verdict::AppendIfMissing,
                _ => classify(event, entry, source, self.margin()),
            };
            let rows = match verdict {
                Verdict::Append if appended < Some(event.time.or(0)) => Some(&mut dated),
                Verdict::AppendIfMissing if appended.is_none() => Some(&mut if_missing),
                _ => None,
            };
            if let Some(rows) = rows {
                rows.push((event, *slot, &*result.person));
                if self.preview.is_some() && entry.state != State::Listed {
                    state.totals.imported += 1;
                    self.show(&event.address, Action::Import)?;
                } else if self.preview.is_some() && !is_opt_out(result.reason()) {
                    repeated.push(&*event.address);
                }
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
        for (rows, keep_times) in [(dated, false), (if_missing, true)] {
            let is_unmapped = |(event, ..): &Row<'_>| self.config.is_unmapped(&event.scope);
            let (unmapped, mapped): (Vec<_>, Vec<_>) = rows.into_iter().partition(is_unmapped);
            self.append(self.name, &mapped, keep_times).await?;
            self.append(&unmapped_list(self.name), &unmapped, keep_times).await?;
        }
        self.update_entries(events, &slots, source)?;
        // A dry run checks the addresses after all of its imports.
        if self.preview.is_some() {
            let allowed = allowed.into_iter().map(|(address, slot)| (slot, address.to_owned()));
            self.state.borrow_mut().drift.extend(allowed);
            self.show_repeated_imports(&repeated).await?;
        } else {
            self.find_drift(&allowed).await?;
        }
        Ok(slots)
    }

    fn keeps_list(&self) -> bool {
        match self.config.profile.polling {
            Polling::None => self.writes(),
            polling => polling != Polling::Log,
        }
    }

    async fn append(&self, list: &str, events: &[Row<'_>], keep_times: bool) -> Result<()> {
        if events.is_empty() {
            return Ok(());
        }
        let rows = events.iter().map(|(event, ..)| ImportRow {
            identifiers: vec![identifier::value(
                &self.config.profile.identifier_type,
                &event.address,
            )],
            purposes: self.config.purposes(&event.scope).to_vec(),
            expressed_at: Some(Millis(event.time.or(now())).timestamp()),
        });
        let request = AppendOptOutsRequest {
            namespace: self.config.settings.namespace.clone(),
            list: list.to_owned(),
            rows: rows.collect(),
            keep_times,
        };
        let response = if self.preview.is_some() {
            self.assume(request, &events.iter().map(|(.., person)| *person).collect::<Vec<_>>());
            AppendOptOutsResponse::default()
        } else {
            let response = self.client.append_opt_outs(request).await;
            response.context("cannot record opt-outs")?
        };
        // Any other rejection, such as an unknown purpose, can be fixed, so the event must return.
        if let Some(other) = response.refusals.iter().find(|one| one.reason != "IDENTIFIER_INVALID")
        {
            bail!("cannot record opt-outs: {}", other.message);
        }
        self.skip_invalid(response.refusals.len());
        if let Some(warning) = crate::status::mistakes(&response.warnings).next() {
            let message = format!("imports had a warning: {}", warning.message);
            self.status.skip("import_warning", 1, &message);
        }
        // This precedes the update of `appended`, so that a poll repeats a failed attempt.
        self.end_calls(list, events, keep_times).await?;
        let mut state = self.state.borrow_mut();
        state.totals.imported += response.changed;
        for (event, slot, _) in events {
            let time = if keep_times { 0 } else { event.time.or(0) };
            if let Some(known) = slot.map(|slot| state.appended.entry(slot).or_default()) {
                *known = time.max(*known);
            }
        }
        Ok(())
    }

    fn skip_invalid(&self, count: usize) {
        self.status.skip("invalid_address", count, "events had an invalid address");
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
            let Some(slot) = slot.filter(|_| event.kind != Kind::Bounced) else {
                continue;
            };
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
        self.commit(&records.into_iter().map(|(_, record)| record).collect::<Vec<_>>())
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
            } else {
                state.drift.insert(*slot, (*address).to_owned());
            }
        }
        Ok(())
    }

    /// Checks the drifted addresses again, because later imports may have opted them out.
    pub(super) async fn recheck_drift(&self) -> Result<()> {
        let drift = self.state.borrow().drift.clone();
        let drift: Vec<_> = drift.iter().map(|(slot, address)| (&**address, *slot)).collect();
        for batch in drift.chunks(MAX_BATCH_ITEMS) {
            self.find_drift(batch).await?;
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
            (Kind::Suppressed, AtMost(190), Listed, 50, None, AppendIfMissing),
        ] {
            let event =
                Event { kind, address: String::new(), scope: Scope::Account, time, id: None };
            let entry = Entry { state, as_of, written, ..Entry::default() };
            let source = Source::Poll { started_at: 200, is_first: false };
            assert_eq!(classify(&event, entry, source, 5), expected, "{time:?} {entry:?}");
        }
    }
}
