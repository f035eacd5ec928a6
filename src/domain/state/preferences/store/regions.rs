//! The regions of subjects, as supplied with their preference changes.

use refrain_proto::persisted::UsageSection;

use super::record::{Key, Statement, StatementKind};
use super::records::Records;
use super::region_row::{ROW_BYTES, from_row, row};
use crate::state::State;
use crate::state::snapshot::batches;
use crate::{Event, Feature, Millis, Rejection, encoding::DecodeError, registry::PurposeId};

impl Records {
    pub fn region_sections(&self) -> impl Iterator<Item = UsageSection> + '_ {
        let rows = self.regions().map(|(key, region)| row(&key, region));
        batches(rows, |_| ROW_BYTES).map(|regions| UsageSection {
            regions: regions.into_flattened().into(),
            ..UsageSection::default()
        })
    }
}

impl State {
    /// Stores the event's region, if it has one, for each of its tokens.
    pub fn fold_region(&mut self, event: &Event) -> Result<(), Rejection> {
        if let (Some(namespace), Some(region)) = (&event.namespace, event.region) {
            let namespace = self.namespaces.id(namespace)?;
            for token in &event.tokens {
                let key = Key::new(namespace, token.subject.token);
                self.records.set_region(key, region);
            }
        }
        Ok(())
    }

    /// Like [`Self::fold_region`], for an event that writes no statement. It leaves a tombstone, so
    /// that it is part of each token's history.
    pub fn fold_region_alone(&mut self, event: &Event) -> Result<(), Rejection> {
        if let Some(namespace) = &event.namespace
            && self.supports(Feature::LinkedRegions)
        {
            let (id, kind) = (self.namespaces.id(namespace)?, StatementKind::Outranked);
            let trace = Statement::new(PurposeId::ROOT, kind, event.id, event.revision, Millis(0));
            for token in &event.tokens {
                self.records.put(Key::new(id, token.subject.token), trace);
            }
        }
        self.fold_region(event)
    }

    /// Restores regions from a snapshot. Missing regions are detected later by the state hash.
    pub fn restore_regions(&mut self, rows: &[u8]) -> Result<(), DecodeError> {
        let (rows, rest) = rows.as_chunks::<ROW_BYTES>();
        for row in rows {
            let read = from_row(row).filter(|(key, _)| {
                self.namespaces.name(key.namespace()).is_some()
                    && self.records.region(key).is_none()
            });
            let (key, region) = read.ok_or(DecodeError::Damaged(
                "a region row is malformed, is a duplicate, or refers to an unknown namespace",
            ))?;
            self.records.set_region(key, region);
        }
        if rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::Damaged("a region row is truncated"))
        }
    }
}
