//! The replicated state machine.
//!
//! The state is built by applying ("folding") events in order. Some data changes without an event.
//! That data is stored in *unhashed tables*, which are replicated but excluded from the state hash.
//!
//! Each table has its own module, which defines how the table is updated, encoded in snapshots and
//! hashed.

mod anomalies;
mod append;
mod apply;
mod approvals;
mod capacity;
mod cluster;
mod digest;
mod evidence;
mod fold;
mod gates;
mod hash;
mod idempotency;
mod imports;
mod log_time;
mod members;
mod mistakes;
mod monitor;
mod node_keys;
mod opaque_keys;
mod preferences;
mod registry;
mod requests;
mod restored;
mod rewind;
mod sharded_map;
mod shared_map;
mod shares;
mod snapshot;
#[cfg(test)]
mod tests;
mod usage;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;

use super::anomaly::AnomalySettings;
use super::change::{Override, Pending};
use super::ids::{EventId, Millis, Revision};
use super::member::Member;
use super::registry::Registry;
use super::rejection::Rejection;
use anomalies::Anomalies;
use cluster::Cluster;
use evidence::EvidenceKeys;
use gates::Gates;
use imports::Imports;
use monitor::Monitor;
use opaque_keys::OpaqueKeys;
pub(crate) use preferences::{Key, Statement};
use preferences::{PendingRepeats, Records};
pub(crate) use registry::NamespaceId;
use registry::{Floors, Namespaces};
use requests::Requests;
use usage::Usage;

pub use capacity::Capacity;
pub use gates::{ChangeLog, GateDelta, PartialReplica};
pub use imports::ReplacedBaselines;
pub use mistakes::Mistakes;
pub use node_keys::{JournalKey, StampKey};
#[cfg(test)]
pub(crate) use preferences::IGNORE_ROW_PLANS;
pub use preferences::{
    Audience, AuditedSubject, CheckPlan, DecisionQuery, Erased, ErasedSubjects, ErasureScope,
    Explainer, OptOutOrigin, PeopleCounts, Period, PeriodKind, PeriodQuery, PreferenceEffect,
    Preferences, Reason, RemovalProgress, StoredPreference, Verdict, Visibility,
    linkable_identifiers,
};
pub use rewind::Rewind;
pub use shares::SharedTable;
pub use snapshot::RestoreError;

/// The replicated state of a cluster. Cloning is cheap, because large tables are shared and use
/// fine-grained copy-on-write.
#[derive(Clone, Default)]
pub struct State {
    /// `None` until the cluster is created.
    cluster: Option<Cluster>,
    revision: Revision,
    registry: Arc<Registry>,
    namespaces: Arc<Namespaces>,
    floors: Floors,
    /// Changes awaiting a second approver, keyed by the ID of the proposal event.
    pending: BTreeMap<EventId, Pending>,
    /// Approved overrides, keyed by the ID of the proposal event. An override stays in this map
    /// until an event records that it has ended.
    overrides: BTreeMap<EventId, Override>,
    stamp_keys: Vec<StampKey>,
    journal_keys: Vec<JournalKey>,
    members: BTreeMap<u64, Member>,
    /// `None` if never configured.
    anomaly_settings: Option<AnomalySettings>,
    records: Records,
    erasures: preferences::Erasures,
    /// Recent state hashes by revision, oldest first.
    hash_points: VecDeque<(Revision, [u8; 32])>,
    // The remaining fields change without events, so they are excluded from the state hash.
    log_time: Millis,
    skewed: log_time::SkewedDates,
    time_resets: Vec<Revision>,
    /// See [`State::unload`].
    is_unloaded: bool,
    repeat_count: u64,
    /// The time at which tracking of repeated opt-outs began, or 0 if tracking has always been
    /// enabled.
    repeats_tracked_since: Millis,
    link_backfill: JournalScan,
    type_backfill: JournalScan,
    family_backfill: JournalScan,
    /// The progress of the conversion to feature level 20.
    converted_shards: u32,
    pending_repeats: PendingRepeats,
    requests: Requests,
    opaque_keys: OpaqueKeys,
    imports: Imports,
    usage: Usage,
    mistakes: Arc<Mistakes<{ crate::limits::MAX_TRACKED_MISTAKES }>>,
    monitor: Arc<Monitor>,
    anomalies: Anomalies,
    evidence: EvidenceKeys,
    gates: Gates,
}

/// The progress of a scan that derives new state from the events before a change of rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct JournalScan {
    /// The last revision that has been scanned.
    pub scanned_to: Revision,
    /// The last revision to scan, or 0 if no scan is needed.
    pub scan_until: Revision,
}

impl JournalScan {
    pub fn is_done(self) -> bool {
        self.scanned_to >= self.scan_until
    }
}

/// Prints only counters, because subject tokens are personal data.
impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State")
            .field("revision", &self.revision)
            .field("subjects", &self.subjects())
            .finish_non_exhaustive()
    }
}

impl State {
    /// Returns the revision of the latest event, which equals the number of events.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the log time: the latest timestamp of any applied command. Only a reset lowers it.
    pub fn log_time(&self) -> Millis {
        self.log_time
    }

    /// Returns the time to use for expiry checks: the later of `at` and the log time.
    pub fn evaluation_time(&self, at: Millis) -> Millis {
        self.log_time.max(at)
    }

    /// Returns the state hashes retained for comparing nodes, oldest first. One is computed every
    /// 1,024 revisions, and the last 64 are retained.
    pub fn hash_points(&self) -> impl Iterator<Item = (Revision, [u8; 32])> + '_ {
        self.hash_points.iter().copied()
    }

    /// Removes the large tables to make room for a snapshot, and returns the complete state. The
    /// remainder still describes the cluster, but must not answer queries about people.
    #[must_use]
    pub fn unload(&mut self) -> Self {
        let complete = self.clone();
        self.is_unloaded = true;
        self.records.unload();
        self.evidence.unload();
        (self.requests, self.opaque_keys, self.anomalies) = Default::default();
        complete
    }

    /// Returns a clone for queries about people. It omits the tables that every write changes and
    /// that only writes read, so that those are not copied while it exists.
    #[must_use]
    pub fn clone_for_reads(&self) -> Self {
        let (requests, opaque_keys, anomalies) = Default::default();
        Self { requests, opaque_keys, anomalies, ..self.clone() }
    }

    pub fn is_unloaded(&self) -> bool {
        self.is_unloaded
    }

    /// Fails if the state has not reached the requested revision.
    fn check_reached(&self, requested: Revision) -> Result<(), Rejection> {
        if requested <= self.revision {
            Ok(())
        } else {
            Err(Rejection::RevisionAhead { asked: requested, reached: self.revision })
        }
    }
}

#[cfg(test)]
impl State {
    /// Sets the capacities of the request and import tables, so that tests can overflow them
    /// quickly.
    pub(super) fn set_table_capacities(&mut self, requests: usize, imports: usize) {
        self.requests.set_capacity(requests);
        self.imports.set_capacity(imports);
    }
}

/// Appends an item and drops the oldest items beyond `limit`.
fn push_bounded<T>(list: &mut VecDeque<T>, item: T, limit: usize) {
    list.push_back(item);
    while list.len() > limit {
        list.pop_front();
    }
}
