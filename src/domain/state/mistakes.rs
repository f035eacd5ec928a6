//! The mistakes in identifiers that nodes have reported. They are excluded from the state hash.

use std::collections::BTreeMap;

use refrain_proto::{persisted::UsageSection, v1};

use super::State;
use super::snapshot::{append, unhashed_sections};
use crate::{
    encoding::{DecodeError, Stored},
    ids::Millis,
    limits,
    usage::{MistakeCount, MistakeSource},
};

/// A bounded table with the number of calls and the time of the last one.
#[derive(Debug, Clone)]
pub struct Mistakes<const CAPACITY: usize>(BTreeMap<MistakeSource, (u64, Millis)>);

impl<const CAPACITY: usize> Default for Mistakes<CAPACITY> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<const CAPACITY: usize> Mistakes<CAPACITY> {
    /// Counts calls. A full table evicts expired rows first and then those with a checksum, because
    /// one caller that swaps type and value produces thousands of them.
    pub fn add(&mut self, source: MistakeSource, calls: u64, at: Millis) {
        let row = self.0.entry(source).or_default();
        *row = (row.0.saturating_add(calls), at);
        if self.0.len() > CAPACITY {
            let least = self.0.iter().min_by_key(|(source, (calls, last_seen))| {
                (is_recent(*last_seen, at), !source.label.is_checksum(), *last_seen, *calls)
            });
            if let Some(source) = least.map(|(source, _)| source.clone()) {
                self.0.remove(&source);
            }
        }
    }

    pub fn rows(&self) -> impl Iterator<Item = MistakeCount> + '_ {
        self.0.iter().map(|(source, (calls, last_seen))| MistakeCount {
            source: source.clone(),
            calls: *calls,
            last_seen: *last_seen,
        })
    }

    pub(super) fn sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        unhashed_sections(self.rows().map(|row| row.store()), |section| &mut section.mistakes)
    }

    pub(super) fn restore(&mut self, section: &UsageSection) -> Result<(), DecodeError> {
        section.mistakes.iter().try_for_each(|row| {
            let row = MistakeCount::load(row)?;
            append(&mut self.0, row.source, (row.calls, row.last_seen))
        })
    }
}

fn is_recent(last_seen: Millis, now: Millis) -> bool {
    last_seen.0.saturating_add(limits::SERVICE_SEEN_MS) >= now.0
}

impl State {
    /// Returns the mistakes of the last day that still apply, including this node's `unreported`
    /// ones.
    pub fn mistakes(
        &self,
        unreported: Vec<MistakeCount>,
        now: Millis,
    ) -> Vec<v1::IdentifierMistake> {
        let mut all = Mistakes::clone(&self.mistakes);
        for row in unreported {
            all.add(row.source, row.calls, now);
        }
        all.rows()
            .filter(|row| is_recent(row.last_seen, now))
            .filter_map(|MistakeCount { source, calls, last_seen }| {
                self.namespaces.id(&source.namespace).ok()?;
                let rules = self.read_settings(&source.namespace).types;
                rules.still_applies(source.kind, &source.label).then(|| v1::IdentifierMistake {
                    namespace: source.namespace.to_string(),
                    service: source.service.to_string(),
                    warning: Some(rules.warning(source.kind, source.label.as_str())),
                    calls,
                    last_seen: Some(last_seen.timestamp()),
                })
            })
            .collect()
    }
}
