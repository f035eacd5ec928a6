//! Determines which rows a gate needs for its subscription, and builds snapshots of those rows.

use std::collections::BTreeSet;
use std::iter;

use refrain_proto::v1::{GateChanges, GatePosition, GetGateSnapshotResponse};

use crate::{
    gate::Subscription,
    registry::PurposeId,
    rejection::Rejection,
    state::{
        State,
        preferences::{GateRow, Key, region_row},
        registry::NamespaceId,
        snapshot::batches,
    },
};

#[derive(Default)]
pub struct Scope {
    /// The IDs of the partitions whose records the gate needs: the subscribed namespaces, their
    /// parents, and the lists imported into any of those namespaces.
    pub partitions: BTreeSet<NamespaceId>,
    /// Purposes that the gate can check: the subscribed purposes and their descendants.
    pub checkable: BTreeSet<PurposeId>,
    /// Purposes whose records the gate needs: the purposes in `checkable`, the purposes in their
    /// `also_denied_by` lists, and the ancestors of all of these.
    pub purposes: BTreeSet<PurposeId>,
}

impl Scope {
    fn contains(&self, row: &GateRow) -> bool {
        self.partitions.contains(&row.key.namespace()) && self.purposes.contains(&row.purpose())
    }

    /// Appends the subject's region and in-scope records to `changes`.
    pub fn add(&self, state: &State, key: &Key, changes: &mut GateChanges) {
        if self.partitions.contains(&key.namespace()) {
            for row in state.records.gate_rows_of(*key).filter(|row| self.contains(row)) {
                row.encode(&mut changes.records);
            }
            changes.regions.extend(
                state
                    .records
                    .region(key)
                    .into_iter()
                    .flat_map(|region| region_row::row(key, region)),
            );
        }
    }
}

/// Returns the Bloom filter hash of a subject token. Tokens are already keyed hashes, so their last
/// eight bytes are used directly.
pub fn fingerprint(token: &[u8]) -> u64 {
    token.last_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

impl State {
    /// Rejects a subscription that includes an unregistered namespace or purpose.
    pub fn check_subscription(&self, subscription: &Subscription) -> Result<(), Rejection> {
        subscription.namespaces.iter().try_for_each(|name| self.namespaces.id(name).map(drop))?;
        subscription.purposes.iter().try_for_each(|name| self.purpose_id(name).map(drop))
    }

    pub(super) fn scope(&self, subscription: &Subscription) -> Scope {
        let namespaces = &self.namespaces;
        let registry = &self.registry;
        let own = subscription.namespaces.iter().filter_map(|name| namespaces.id(name).ok());
        let partitions = own
            .flat_map(|id| iter::once(id).chain(namespaces.parent(id)))
            .flat_map(|id| namespaces.partitions(id));
        let named: Vec<PurposeId> =
            subscription.purposes.iter().filter_map(|name| registry.id(name)).collect();
        let all = (1..).map(PurposeId).take(registry.in_order().count());
        let checkable: BTreeSet<PurposeId> =
            all.filter(|id| registry.path(*id).any(|step| named.contains(&step))).collect();
        let deciding =
            checkable.iter().flat_map(|id| iter::once(id).chain(registry.also_denied_by(*id)));
        Scope {
            partitions: partitions.collect(),
            purposes: deciding.flat_map(|id| registry.path(*id)).collect(),
            checkable,
        }
    }

    /// Returns a snapshot for a gate, in chunks of up to roughly 1 MiB. Producing each chunk
    /// requires a bounded amount of work.
    pub fn gate_snapshot(
        &self,
        subscription: &Subscription,
        exact_up_to: u64,
        position: GatePosition,
    ) -> impl Iterator<Item = GetGateSnapshotResponse> + use<'_> {
        let scope = self.scope(subscription);
        let counts = self.records.counts().filter(|(partition, purpose, _)| {
            scope.partitions.contains(partition) && scope.purposes.contains(purpose)
        });
        let regions = scope.partitions.iter().map(|id| self.records.regions_in(*id));
        let rows: u64 = counts.flat_map(|(.., counts)| counts).chain(regions).sum();
        let records = self.records.gate_rows().map(|row| (row.key, Some(row), None));
        let all =
            records.chain(self.records.regions().map(|(key, region)| (key, None, Some(region))));
        let chunks = batches(all, |_| GateRow::BYTES).map(move |batch| {
            let mut changes = GateChanges::default();
            for (key, record, region) in
                batch.into_iter().filter(|(key, ..)| scope.partitions.contains(&key.namespace()))
            {
                match record {
                    Some(record) if !scope.contains(&record) => {}
                    _ if rows > exact_up_to => {
                        changes.fingerprints.push(fingerprint(&key.token().bytes));
                    }
                    Some(record) => record.encode(&mut changes.records),
                    None => changes.regions.extend(
                        region.into_iter().flat_map(|region| region_row::row(&key, region)),
                    ),
                }
            }
            changes
        });
        let first = GateChanges { rules: self.rules(), ..GateChanges::default() };
        let last = GateChanges {
            position: Some(position),
            revision: self.revision,
            overrides: !self.overrides.is_empty(),
            ..GateChanges::default()
        };
        iter::once(first)
            .chain(chunks)
            .chain([last])
            .map(move |changes| GetGateSnapshotResponse { rows, changes: Some(changes) })
    }
}
