//! The regions of subjects, as supplied with their preference changes.

use refrain_proto::persisted::UsageSection;

use super::record::Key;
use super::records::Records;
use super::region_row::{ROW_BYTES, from_row, row};
use crate::state::State;
use crate::state::snapshot::batches;
use crate::{encoding::DecodeError, event::Event, rejection::Rejection};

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
