//! The table of RPCs: the concurrency pool, streaming mode, placement and permissions of each.

use refrain_auth::Permission::{
    self, Audit, Backup, Check, Cluster, Erase, ErasePerson, Evidence, Gate, Import, OptIn, OptOut,
    Override, Registry, Report, Watch,
};

pub(super) const GRPC_PREFIX: &str = "/refrain.v1.";

/// The permissions of a call that requires no authentication.
const PUBLIC: &[Permission] = &[];

/// The middleware's rules for an API call.
///
/// REST routes and console pages use only the name and the permissions. They are admitted before
/// they are routed, so their path determines their pool and placement.
#[derive(Debug, Clone, Copy)]
pub struct CallPolicy {
    /// The call's `Service/Method` name, used as its metric label.
    pub call: &'static str,
    /// The caller needs at least one of these permissions, in any scope.
    pub permissions: &'static [Permission],
    pub(super) pool: PoolKind,
    pub(super) streaming: Streaming,
    pub(super) placement: Placement,
}

/// The concurrency limit that a call counts against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PoolKind {
    /// Ordinary calls, which release their permit when the response starts.
    Calls,
    /// Lease renewals, which are also exempt from rate limits. Writes can be waiting for a gate to
    /// renew its lease, so delaying a renewal would delay those writes.
    Renewals,
    /// Long-lived calls. They have a separate limit, so that idle streams cannot starve checks.
    Streams,
    /// Like `Streams`, but counted against the principal's limit on watches.
    Watches,
    /// Long-lived calls with a limit of their own, so that watchers cannot block backups and gates.
    Transfers,
}

impl PoolKind {
    /// Returns whether the response body holds the permit, runs in time slices, and ends when the
    /// caller's credentials become invalid.
    pub(super) fn is_long_lived(self) -> bool {
        matches!(self, Self::Streams | Self::Watches | Self::Transfers)
    }
}

/// The directions in which a call streams, and the queue in which it waits after a time slice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Streaming {
    Unary,
    /// A request stream with a single response.
    Upload,
    /// Request and response streams. They are latency-sensitive, so each call has its own queue.
    Duplex,
    /// A response stream in the queue of watches and exports.
    Feed,
    /// A response stream in the queue of backups and gate snapshots.
    Transfer,
    /// A response stream of small progress messages, which needs no time slices. It is not
    /// long-lived, so that open streams cannot prevent an operator from repairing the cluster.
    Progress,
}

impl Streaming {
    /// Returns whether the client streams. The handler then enforces its own idle timeout.
    pub(super) fn has_request_stream(self) -> bool {
        matches!(self, Self::Upload | Self::Duplex)
    }
}

/// The thread that polls a call's handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    /// The runtime thread.
    Inline,
    /// A thread of the blocking pool.
    Offloaded,
}

impl CallPolicy {
    /// The policy of `GET /metrics`, which has no RPC.
    pub(crate) const METRICS: Self = Self {
        call: "metrics",
        permissions: &[Permission::Metrics],
        pool: PoolKind::Calls,
        streaming: Streaming::Unary,
        placement: Placement::Inline,
    };

    /// Returns the policy for an API call. Panics if the call is unknown or public. In a const
    /// context, that panic becomes a compile error.
    pub const fn of(call: &'static str) -> Self {
        match find(call) {
            Some(policy) if !policy.is_public() => *policy,
            _ => panic!("unknown or public API call"),
        }
    }

    /// Returns the policy for a gRPC path. Envoy's authorization call is authorized and counted as
    /// `DecisionService/Check`.
    pub(super) fn for_path(path: &str) -> Option<&'static Self> {
        if path == "/envoy.service.auth.v3.Authorization/Check" {
            return find("DecisionService/Check");
        }
        find(path.strip_prefix(GRPC_PREFIX)?)
    }

    pub(super) const fn is_public(&self) -> bool {
        self.permissions.is_empty()
    }
}

/// Converts a name in the table, which has byte strings because a `const fn` cannot match a `str`.
const fn call_name(bytes: &'static [u8]) -> &'static str {
    let Ok(name) = std::str::from_utf8(bytes) else {
        panic!("the name of an API call must be UTF-8");
    };
    name
}

macro_rules! policies {
    ($($call:literal $pool:ident $streaming:ident $placement:ident $permissions:expr;)+) => {
        const fn find(call: &str) -> Option<&'static CallPolicy> {
            match call.as_bytes() {
                $($call => {
                    const POLICY: &CallPolicy = &CallPolicy {
                        call: call_name($call),
                        permissions: $permissions,
                        pool: PoolKind::$pool,
                        streaming: Streaming::$streaming,
                        placement: Placement::$placement,
                    };
                    Some(POLICY)
                })+
                _ => None,
            }
        }

        #[cfg(test)]
        const CALLS: &[&str] = &[$(call_name($call)),+];
    };
}

// A call without a row is rejected as unknown. The permissions reference lists calls in this order.
policies! {
    b"GateService/ListGates"               Calls     Unary    Inline    &[Cluster];
    b"GateService/ConfigureGates"          Calls     Unary    Inline    &[Cluster];
    b"ClusterService/Init"                 Calls     Unary    Inline    &[Cluster];
    b"ClusterService/Add"                  Calls     Progress Inline    &[Cluster];
    b"ClusterService/Remove"               Calls     Unary    Inline    &[Cluster];
    b"ClusterService/Status"               Calls     Unary    Inline    &[Cluster];
    b"ClusterService/TransferLeader"       Calls     Unary    Inline    &[Cluster];
    b"ClusterService/Upgrade"              Calls     Unary    Inline    &[Cluster];
    b"ClusterService/ResetTime"            Calls     Unary    Inline    &[Cluster];
    b"ClusterService/ProbePeer"            Calls     Unary    Inline    &[Cluster];
    b"ClusterService/Replaced"             Calls     Unary    Inline    &[Cluster];
    b"GateService/RegisterGate"            Calls     Unary    Inline    &[Gate];
    b"GateService/GetGateSnapshot"         Transfers Transfer Inline    &[Gate];
    b"GateService/RenewLease"              Renewals  Unary    Inline    &[Gate];
    b"OverrideService/ProposeOverride"     Calls     Unary    Inline    &[Override];
    b"OverrideService/ApproveOverride"     Calls     Unary    Inline    &[Override];
    b"OverrideService/RevokeOverride"      Calls     Unary    Inline    &[Override];
    b"OverrideService/ListOverrides"       Calls     Unary    Inline    &[Override];
    b"RegistryService/PutPurpose"          Calls     Unary    Inline    &[Registry];
    b"RegistryService/RenamePurpose"       Calls     Unary    Inline    &[Registry];
    b"RegistryService/RemovePurpose"       Calls     Unary    Inline    &[Registry];
    b"RegistryService/AddNamespace"        Calls     Unary    Inline    &[Registry];
    b"RegistryService/RemoveNamespace"     Calls     Unary    Inline    &[Registry];
    b"RegistryService/ConfigureNamespace"  Calls     Unary    Inline    &[Registry];
    b"RegistryService/SetSchemaFloor"      Calls     Unary    Inline    &[Registry];
    b"RegistryService/ProposeChange"       Calls     Unary    Inline    &[Registry];
    b"RegistryService/ApproveChange"       Calls     Unary    Inline    &[Registry];
    b"RegistryService/WithdrawChange"      Calls     Unary    Inline    &[Registry];
    b"RegistryService/ListPendingChanges"  Calls     Unary    Inline    &[Registry];
    b"MonitorService/ConfigureAnomalies"   Calls     Unary    Inline    &[Registry];
    b"PreferenceService/ListEvents"        Calls     Unary    Offloaded &[Audit];
    b"MonitorService/ListViolations"       Calls     Unary    Offloaded &[Audit];
    b"MonitorService/ListProcessing"       Calls     Unary    Offloaded &[Audit];
    b"MonitorService/GetScores"            Calls     Unary    Offloaded &[Audit];
    b"MonitorService/ListAnomalies"        Calls     Unary    Offloaded &[Audit];
    b"MonitorService/GetAnomalySettings"   Calls     Unary    Inline    &[Audit];
    b"AuditService/Export"                 Streams   Feed     Inline    &[Audit];
    b"AuditService/GetStatistics"          Calls     Unary    Offloaded &[Audit];
    b"RegistryService/ListServices"        Calls     Unary    Offloaded &[Audit];
    b"JournalService/GetReceipt"           Calls     Unary    Inline    &[Audit];
    b"BackupService/GetState"              Transfers Transfer Inline    &[Backup];
    b"BackupService/GetEvents"             Transfers Transfer Inline    &[Backup];
    b"BackupService/ReportBackup"          Calls     Unary    Inline    &[Backup];
    b"BackupService/ExportEvidenceKeys"    Calls     Unary    Offloaded &[Backup];
    b"MonitorService/ReportProcessing"     Streams   Duplex   Inline    &[Report];
    b"SyncService/RemoveConnector"         Calls     Unary    Inline    &[Watch, Cluster];
    b"SyncService/ListConnectors"          Calls     Unary    Inline    &[Watch, Cluster, Audit];
    b"WatchService/Watch"                  Watches   Feed     Offloaded &[Watch];
    b"SyncService/ReportConnector"         Calls     Unary    Inline    &[Watch];
    b"PreferenceService/ReadEvidence"      Calls     Unary    Inline    &[Evidence];
    b"PreferenceService/ErasePerson"       Calls     Unary    Offloaded &[ErasePerson];
    b"PreferenceService/EraseEvidence"     Calls     Unary    Inline    &[Erase];
    b"RegistryService/CountUnsharedLinks"  Calls     Unary    Offloaded &[Registry, Audit];
    b"RegistryService/GetPhoneCountry"     Calls     Unary    Inline    &[Check, Import];
    b"PreferenceService/ImportOptOuts"     Calls     Upload   Offloaded &[Import];
    b"PreferenceService/GetImport"         Calls     Unary    Inline    &[Import];
    b"PreferenceService/ListImports"       Calls     Unary    Offloaded &[Import];
    b"SyncService/AppendOptOuts"           Calls     Unary    Offloaded &[Import];
    b"PreferenceService/SetPreferences"    Calls     Unary    Inline    &[OptOut, OptIn];
    b"PreferenceService/SetOptIn"          Calls     Unary    Inline    &[OptIn];
    b"PreferenceService/SetOptOut"         Calls     Unary    Inline    &[OptOut];
    b"PreferenceService/LinkIdentifiers"   Calls     Unary    Inline    &[OptOut];
    b"PreferenceService/ReportSignal"      Calls     Unary    Inline    &[OptOut];
    b"PreferenceService/CreateLink"        Calls     Unary    Inline    &[OptOut];
    b"PreferenceService/CreatePageLink"    Calls     Unary    Inline    &[OptOut];
    b"DecisionService/Check"               Calls     Unary    Inline    &[Check];
    b"DecisionService/BatchCheck"          Calls     Unary    Inline    &[Check];
    b"DecisionService/CheckStream"         Streams   Duplex   Inline    &[Check];
    b"PreferenceService/GetPreferences"    Calls     Unary    Offloaded &[Check];
    b"PreferenceService/GetTokens"         Calls     Unary    Inline    &[Check];
    b"RegistryService/ListPurposes"        Calls     Unary    Offloaded &[Check];
    b"RegistryService/ListNamespaces"      Calls     Unary    Offloaded &[Check];
    b"SyncService/CheckAudience"           Calls     Unary    Offloaded &[Check];
    b"StampService/Verify"                 Calls     Unary    Inline    &[Check];
    b"JournalService/GetCheckpoint"        Calls     Unary    Inline    PUBLIC;
    b"JournalService/ListJournalKeys"      Calls     Unary    Inline    PUBLIC;
    b"StampService/ListKeys"               Calls     Unary    Inline    PUBLIC;
}

#[cfg(test)]
mod tests {
    use prost_reflect::MethodDescriptor;
    use refrain_proto::descriptors;

    use super::*;

    /// Returns the name and descriptor of each RPC.
    fn methods() -> Vec<(String, MethodDescriptor)> {
        let mut methods = Vec::new();
        for service in descriptors::pool().services() {
            for method in service.methods() {
                methods.push((format!("{}/{}", service.name(), method.name()), method));
            }
        }
        methods
    }

    #[test]
    fn table_lists_every_method_exactly_once() {
        let mut declared: Vec<String> = methods().into_iter().map(|(name, _)| name).collect();
        let mut listed = CALLS.to_vec();
        declared.sort_unstable();
        listed.sort_unstable();
        assert_eq!(declared, listed);
    }

    #[test]
    fn streaming_mode_and_pool_agree_with_descriptors() {
        for (name, method) in methods() {
            let policy = CallPolicy::for_path(&format!("{GRPC_PREFIX}{name}")).expect(&name);
            let requests = policy.streaming.has_request_stream();
            let responses = !matches!(policy.streaming, Streaming::Unary | Streaming::Upload);
            assert_eq!(requests, method.is_client_streaming(), "{name}");
            assert_eq!(responses, method.is_server_streaming(), "{name}");
            let has_queue = responses && policy.streaming != Streaming::Progress;
            assert_eq!(policy.pool.is_long_lived(), has_queue, "{name}");
            // The response of an offloaded call is buffered unless the call is long-lived.
            if policy.streaming == Streaming::Progress {
                assert_eq!(policy.placement, Placement::Inline, "{name}");
            }
        }
    }

    #[test]
    fn only_checkpoints_and_public_keys_are_public() {
        let mut public = CALLS.to_vec();
        public.retain(|call| find(call).unwrap().is_public());
        let expected = [
            "JournalService/GetCheckpoint",
            "JournalService/ListJournalKeys",
            "StampService/ListKeys",
        ];
        assert_eq!(public, expected);
    }
}
