//! Identifies messages by their IDs, and lists the text messages that need a review.

use anyhow::Result;

use super::{
    Connector,
    ledger::{Overflow, Record, digest},
};
use crate::provider::event::{Event, Kind, Time, now};

/// The kind of event for each section of the review list.
const REVIEWED: [Kind; 2] = [Kind::Doubtful, Kind::Unrecognized];

impl Connector<'_> {
    /// Gives each message the time that it had when it was first seen. Moves the messages that need
    /// a review to the list.
    pub(super) fn identify_messages(&self, events: &mut Vec<Event>) -> Result<()> {
        let (ledger, mut records) = (&mut self.state.borrow_mut().ledger, Vec::new());
        let mut sections = [Vec::new(), Vec::new()];
        for event in events.iter_mut() {
            let Some(id) = &event.id else { continue };
            let key = digest(&[id.as_bytes()]);
            let known = ledger.messages.get(&key).copied();
            let time = known.unwrap_or(event.time.or(u64::MAX).min(now()));
            event.time = Time::Exact(time);
            match REVIEWED.iter().position(|kind| *kind == event.kind) {
                _ if known.is_some() => {}
                Some(section) => sections[section].push((id.as_str(), key, time)),
                None => records.push(Record::Message(key, time)),
            }
        }
        let mut overflow = ledger.overflow;
        for (section, messages) in sections.iter().enumerate() {
            if messages.is_empty() || self.preview.is_some() {
                continue;
            }
            let capacity = self.directory.review_capacity(section)?;
            let (listed, excess) = messages.split_at(capacity.min(messages.len()));
            let ids: Vec<_> = listed.iter().map(|(id, ..)| *id).collect();
            self.directory.add_to_review(section, &ids)?;
            records.extend(listed.iter().map(|(_, key, time)| Record::Message(*key, *time)));
            // The others stay unknown, so that a later poll lists them.
            let times = excess.iter().map(|(.., time)| *time);
            overflow[section] = times.chain(overflow[section]).min();
            let message = "replies did not fit on the review list";
            self.status.skip("review_list_full", excess.len(), message);
        }
        if overflow != ledger.overflow {
            records.push(Record::Overflow(overflow));
        }
        events.retain(|event| !REVIEWED.contains(&event.kind));
        ledger.commit(&records)
    }

    /// Returns the times from which to poll again, for the sections that have room again.
    pub(super) fn overflow_to_retry(&self) -> Result<Overflow> {
        let mut times = self.state.borrow().ledger.overflow;
        for (section, time) in times.iter_mut().enumerate() {
            if time.is_some() && self.directory.review_capacity(section)? == 0 {
                *time = None;
            }
        }
        Ok(times)
    }

    /// Ends the overflow of the sections that still have room after a poll from `retried`.
    pub(super) fn clear_overflow(&self, retried: Overflow) -> Result<()> {
        let has_room = self.overflow_to_retry()?;
        let ledger = &mut self.state.borrow_mut().ledger;
        let remaining = [0, 1].map(|section| {
            let is_over = retried[section].is_some() && has_room[section] == retried[section];
            ledger.overflow[section].filter(|_| !is_over)
        });
        let record = (remaining != ledger.overflow).then_some(Record::Overflow(remaining));
        ledger.commit(record.as_slice())
    }
}
