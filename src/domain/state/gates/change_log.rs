//! An in-memory log of the subjects modified by recent commands, used to send incremental updates
//! to gates.

use std::collections::VecDeque;

use prost::Message as _;
use refrain_proto::v1::{GateChanges, GatePosition};

use crate::{
    command::Command,
    event::EventKind,
    gate::Subscription,
    ids::{EventId, Revision},
    limits,
    outcome::Applied,
    state::{State, preferences::Key},
};

/// Capacity of the change log, measured in 20-byte keys. The same unit is used for `ENTRY_OVERHEAD`
/// (the overhead per command) and `BATCH_SIZE` (the target size of an update).
const CAPACITY: usize = 1 << 20;
const ENTRY_OVERHEAD: usize = 4;
const BATCH_SIZE: usize = 1 << 13;
/// Target size of the records in an update. A key can have a record for every purpose.
const BATCH_BYTES: usize = 1 << 20;

/// The recent changes, tracked locally by each node. The log is empty while no gate is registered.
#[derive(Default)]
pub struct ChangeLog {
    /// One entry per applied log entry, oldest first and without gaps.
    entries: VecDeque<ChangeLogEntry>,
    size: usize,
    /// Raft log index of the last command that may have changed the configuration that checks
    /// depend on, such as purposes, namespaces and schema floors.
    rules_changed_at: u64,
}

struct ChangeLogEntry {
    index: u64,
    command: EventId,
    revision: Revision,
    touched: Vec<Key>,
    removed: Vec<Key>,
}

impl ChangeLogEntry {
    fn position(&self) -> GatePosition {
        GatePosition { index: self.index, command_id: self.command.0.as_bytes().to_vec() }
    }

    fn size(&self) -> usize {
        self.touched.len() + self.removed.len() + ENTRY_OVERHEAD
    }
}

/// The changes that one command made to the data that gates replicate.
pub struct GateDelta {
    entry: ChangeLogEntry,
    changes_rules: bool,
    /// Whether gates need a snapshot, because records changed without a new revision.
    resets_time: bool,
}

impl GateDelta {
    /// Adds the changes of the entry's next commands.
    pub fn extend(&mut self, next: Self) {
        let ChangeLogEntry { index: _, command, revision, touched, removed } = next.entry;
        (self.entry.command, self.entry.revision) = (command, revision);
        self.entry.touched.extend(touched);
        self.entry.removed.extend(removed);
        self.changes_rules |= next.changes_rules;
        self.resets_time |= next.resets_time;
    }
}

impl State {
    /// Applies commands of the log entry at `index`. If any gate is registered, also returns
    /// the changes for [`ChangeLog::record`].
    pub fn apply_at(
        &mut self,
        index: u64,
        commands: &[Command],
    ) -> (Vec<Applied>, Option<GateDelta>) {
        let version = self.namespaces.version();
        self.records.touched = self.has_gates().then(Vec::new);
        let applied: Vec<Applied> = commands.iter().map(|command| self.apply(command)).collect();
        let mut touched = self.records.touched.take().unwrap_or_default();
        let removed = std::mem::take(&mut self.records.removed);
        let (true, Some(last)) = (self.has_gates(), commands.last()) else {
            return (applied, None);
        };
        let mut kinds = applied.iter().flat_map(|one| &one.events).map(|(event, _)| event.kind);
        let changes_rules = kinds.clone().any(may_change_rules);
        touched.sort_unstable();
        touched.dedup();
        let delta = GateDelta {
            entry: ChangeLogEntry {
                index,
                command: last.event_id,
                revision: self.revision,
                touched,
                removed,
            },
            resets_time: kinds.any(|kind| kind == EventKind::TimeReset),
            changes_rules: changes_rules || version != self.namespaces.version(),
        };
        (applied, Some(delta))
    }
}

/// Returns whether gates must receive the configuration again after an event of this kind.
fn may_change_rules(kind: EventKind) -> bool {
    match kind {
        EventKind::OptOut
        | EventKind::OptIn
        | EventKind::Preferences
        | EventKind::Released
        | EventKind::Repeated
        | EventKind::Linked
        | EventKind::Region
        | EventKind::Violation
        | EventKind::Anomaly
        | EventKind::EventsRemoved => false,
        EventKind::Created
        | EventKind::Purpose
        | EventKind::Namespace
        | EventKind::FeatureLevel
        | EventKind::NamespaceSettings
        | EventKind::SchemaFloor
        | EventKind::ChangeProposed
        | EventKind::ChangeWithdrawn
        | EventKind::OverrideBegan
        | EventKind::OverrideRevoked
        | EventKind::OverrideEnded
        | EventKind::StampKey
        | EventKind::Membership
        | EventKind::AnomalySettings
        | EventKind::EvidenceErased
        | EventKind::JournalKey
        | EventKind::Unlinked
        | EventKind::NamespaceRemoved
        | EventKind::ImportUndone
        | EventKind::Restored
        | EventKind::EvidenceRead
        | EventKind::EvidenceKeysExported
        | EventKind::TimeReset => true,
    }
}

impl ChangeLog {
    /// Records the result of [`State::apply_at`]. Must be called for every log entry, in order.
    pub fn record(&mut self, delta: Option<GateDelta>) {
        let Some(mut delta) = delta else {
            *self = Self::default();
            return;
        };
        if delta.resets_time {
            *self = Self::default();
        }
        if delta.changes_rules {
            self.rules_changed_at = delta.entry.index;
        }
        while self.size > CAPACITY
            && let Some(oldest) = self.entries.pop_front()
        {
            self.size -= oldest.size();
        }
        delta.entry.touched.shrink_to_fit();
        self.size += delta.entry.size();
        self.entries.push_back(delta.entry);
    }

    /// Returns the position of the last applied command.
    pub fn last_position(&self) -> Option<GatePosition> {
        self.entries.back().map(ChangeLogEntry::position)
    }

    /// Returns whether the command at `position` is still in the change log.
    pub fn contains(&self, position: &GatePosition) -> bool {
        self.find(position).is_some()
    }

    fn find(&self, position: &GatePosition) -> Option<usize> {
        let at = self.entries.binary_search_by_key(&position.index, |entry| entry.index).ok()?;
        (self.entries[at].position() == *position).then_some(at)
    }

    /// Returns the current rows of the subjects that were modified after `position`. A large
    /// backlog is returned in batches, oldest first.
    ///
    /// Returns `None` if the gate needs a new snapshot, because the position is unknown or the
    /// update is too large.
    pub fn changes_since(
        &self,
        state: &State,
        subscription: &Subscription,
        position: &GatePosition,
    ) -> Option<GateChanges> {
        let mut later = self.entries.range(self.find(position)?..);
        let mut last = later.next()?;
        let mut size = 0;
        let scope = state.scope(subscription);
        let mut changes =
            GateChanges { overrides: !state.overrides.is_empty(), ..GateChanges::default() };
        if self.rules_changed_at > position.index {
            changes.rules = state.rules();
        }
        while size < BATCH_SIZE
            && changes.records.len() < BATCH_BYTES
            && let Some(entry) = later.next()
        {
            let removed =
                entry.removed.iter().filter(|key| scope.partitions.contains(&key.namespace()));
            changes.erased.extend(removed.flat_map(|key| key.to_bytes()));
            // An earlier update may have delivered rows that were written after the removal.
            for key in entry.touched.iter().chain(&entry.removed) {
                scope.add(state, key, &mut changes);
            }
            last = entry;
            size += entry.size();
        }
        changes.position = Some(last.position());
        changes.revision = last.revision;
        (changes.encoded_len() < limits::MAX_PEER_MESSAGE_BYTES / 2).then_some(changes)
    }
}
