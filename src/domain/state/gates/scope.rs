//! Which rows can decide what a gate has subscribed to, and a snapshot of them.

use std::collections::BTreeSet;
use std::iter;

use refrain_proto::v1::{GateChanges, GatePosition, GetGateSnapshotResponse};

use super::super::State;
use super::super::preferences::{Key, Record, record, region_row};
use super::super::registry::NamespaceId;
use super::super::snapshot::batches;
use crate::{gate::Subscription, ids::Millis, refusal::Refusal, registry::PurposeId};

/// A record's row, and the time that is noted of it.
const RECORD_BYTES: usize = record::ROW_BYTES + 8;

#[derive(Default)]
pub struct Scope {
    /// The namespaces, their parents, and the lists of both.
    pub places: BTreeSet<NamespaceId>,
    /// What can be asked: the purposes with their parts.
    pub asked: BTreeSet<PurposeId>,
    /// These, those whose opt-outs deny them too, and all that lies above either.
    pub purposes: BTreeSet<PurposeId>,
}

impl Scope {
    fn has(&self, key: &Key, record: &Record) -> bool {
        self.places.contains(&key.namespace()) && self.purposes.contains(&record.purpose())
    }

    /// Adds all that stands for a subject.
    pub fn add(&self, state: &State, key: &Key, changes: &mut GateChanges) {
        if self.places.contains(&key.namespace()) {
            for record in state.records.get(key).all().filter(|it| self.has(key, it)) {
                write_record(key, record, changes);
            }
            changes.regions.extend(
                state
                    .records
                    .region(key)
                    .into_iter()
                    .flat_map(|it| region_row::row(key, it)),
            );
        }
    }
}

fn write_record(key: &Key, record: &Record, changes: &mut GateChanges) {
    changes.records.extend(record::row(key, record));
    changes.records.extend(record.noted().0.to_be_bytes());
}

/// None for a row that is none.
pub fn read_records(rows: &[u8]) -> impl Iterator<Item = Option<(Key, Record)>> {
    rows.chunks(RECORD_BYTES).map(|row| {
        let (row, noted) = row.split_first_chunk()?;
        let (key, mut record) = record::from_row(row)?;
        record.note(Millis(u64::from_be_bytes(noted.try_into().ok()?)));
        Some((key, record))
    })
}

/// Of a token, which is a keyed hash already.
pub fn fingerprint(token: &[u8]) -> u64 {
    token.last_chunk().map_or(0, |it| u64::from_le_bytes(*it))
}

impl State {
    /// Refuses names that are not registered.
    pub fn check_subscription(&self, to: &Subscription) -> Result<(), Refusal> {
        to.namespaces
            .iter()
            .try_for_each(|it| self.namespaces.id(it).map(drop))?;
        to.purposes
            .iter()
            .try_for_each(|it| self.purpose_id(it).map(drop))
    }

    pub(super) fn scope(&self, to: &Subscription) -> Scope {
        let (namespaces, registry) = (&self.namespaces, &self.registry);
        let own = to.namespaces.iter().filter_map(|it| namespaces.id(it).ok());
        let places = own
            .flat_map(|it| iter::once(it).chain(namespaces.parent(it)))
            .flat_map(|it| namespaces.places(it));
        let named: Vec<PurposeId> = to
            .purposes
            .iter()
            .filter_map(|it| registry.id(it))
            .collect();
        let all = (1..).map(PurposeId).take(registry.in_order().count());
        let asked: BTreeSet<PurposeId> = all
            .filter(|id| registry.path(*id).any(|step| named.contains(&step)))
            .collect();
        let deciding = asked
            .iter()
            .flat_map(|id| iter::once(id).chain(registry.also_denied_by(*id)));
        Scope {
            places: places.collect(),
            purposes: deciding.flat_map(|id| registry.path(*id)).collect(),
            asked,
        }
    }

    /// Pieces of about 1 MiB at most, each of which takes a bounded time to make.
    pub fn gate_snapshot(
        &self,
        to: &Subscription,
        exact_up_to: u64,
        at: GatePosition,
    ) -> impl Iterator<Item = GetGateSnapshotResponse> + use<'_> {
        let scope = self.scope(to);
        let counts = self.records.counts().filter(|(place, purpose, _)| {
            scope.places.contains(place) && scope.purposes.contains(purpose)
        });
        let regions = scope.places.iter().map(|it| self.records.regions_in(*it));
        let rows: u64 = counts.flat_map(|(.., counts)| counts).chain(regions).sum();
        let records = self
            .records
            .iter()
            .map(|(key, record)| (key, Some(record), None));
        let all = records.chain(
            self.records
                .regions()
                .map(|(key, region)| (key, None, Some(region))),
        );
        let pieces = batches(all, |_| RECORD_BYTES).map(move |some| {
            let mut changes = GateChanges::default();
            for (key, record, region) in some
                .into_iter()
                .filter(|(key, ..)| scope.places.contains(&key.namespace()))
            {
                match record {
                    Some(record) if !scope.has(&key, &record) => {}
                    _ if rows > exact_up_to => {
                        changes.fingerprints.push(fingerprint(&key.token().bytes));
                    }
                    Some(record) => write_record(&key, &record, &mut changes),
                    None => changes
                        .regions
                        .extend(region.into_iter().flat_map(|it| region_row::row(&key, it))),
                }
            }
            changes
        });
        let first = GateChanges {
            rules: self.rules(),
            ..GateChanges::default()
        };
        let last = GateChanges {
            position: Some(at),
            revision: self.revision,
            overrides: !self.overrides.is_empty(),
            ..GateChanges::default()
        };
        iter::once(first)
            .chain(pieces)
            .chain([last])
            .map(move |changes| GetGateSnapshotResponse {
                rows,
                changes: Some(changes),
            })
    }
}
