//! Usage statistics that each node reports periodically: calls per service, and decisions changed
//! by overrides.

use super::identifier_types::{MistakeKind, TypeLabel};
use super::ids::{EventId, Millis};
use super::names::{Namespace, ServiceName};

/// A node's usage counts since its last report, sent about once a minute. Duplicate reports are
/// ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportUsage {
    pub node_id: u64,
    /// A random ID that the node generates each time it starts.
    pub start: u64,
    /// The sequence number of this report. It restarts at 1 each time the node starts.
    pub number: u64,
    /// Call counts per service and schema version. Contains at most 256 entries.
    pub services: Vec<ServiceUsage>,
    /// Counts of overridden decisions per override and service. Contains at most 256 entries.
    pub lifted: Vec<OverrideUsage>,
    /// Mistakes in identifiers. Contains at most 256 entries. Ignored before feature level 16.
    pub mistakes: Vec<MistakeCount>,
}

/// A mistake in an identifier, and the service that made it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct MistakeSource {
    pub namespace: Namespace,
    pub service: ServiceName,
    pub kind: MistakeKind,
    pub label: TypeLabel,
}

/// The number of calls with the same mistake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MistakeCount {
    pub source: MistakeSource,
    pub calls: u64,
    /// The log time of the last report. Unused in a report itself.
    pub last_seen: Millis,
}

/// The number of checks and writes that a service sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceUsage {
    pub service: ServiceName,
    /// The schema version that the service was built against, or 0 if unknown.
    pub schema_version: u32,
    pub calls: u64,
    /// Number of calls whose schema version was below the required minimum.
    pub below_floor: u64,
}

/// The number of decisions that an override changed to ALLOW for one service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverrideUsage {
    pub override_id: EventId,
    pub service: ServiceName,
    pub count: u64,
}

/// The cluster-wide usage record of a service. Timestamps are in log time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceSeen {
    /// Cumulative counts since the service was first seen.
    pub usage: ServiceUsage,
    pub first_seen: Millis,
    pub last_seen: Millis,
}
