//! Calls every RPC.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use refrain::{
    client::identifier,
    node::limits,
    proto::v1::{self, pending_change::Change, watch_response::Item},
};

use crate::{
    data::{self, LISTED, max_purposes, person},
    driver::{APPROVER, Driver, OPERATOR, call},
};

/// A person who consents, with evidence.
const CONSENTING: usize = 1;
/// A person who first opts out after the child namespaces were added.
const IN_CHILDREN: usize = 2;
/// The first of the people who occur only in batches.
const BATCHED: usize = 10;

/// Time without a new event after which background work counts as finished.
const QUIET_TIME: Duration = Duration::from_secs(5);

/// Builds a message from the given fields and the defaults of all others.
macro_rules! message {
    ($message:ident $(, $field:ident: $value:expr)* $(,)?) => {{
        #[allow(clippy::needless_update, clippy::useless_conversion, reason = "in a macro")]
        let message = v1::$message { $($field: $value.into(),)* ..Default::default() };
        message
    }};
}

/// Measures a call and discards its responses.
macro_rules! rpc {
    ($driver:ident, $name:literal, $($message:tt)+) => {
        $driver.rpc($name, message!($($message)+)).await?
    };
}

/// Measures a call and returns its last response.
macro_rules! fetch {
    ($driver:ident, $name:literal -> $response:ident, $($message:tt)+) => {
        $driver.fetch::<v1::$response>($name, message!($($message)+)).await?
    };
}

fn check(number: usize) -> v1::CheckRequest {
    message!(CheckRequest, identifiers: person(number), purpose: "p0", want_stamp: true)
}

fn evidence() -> v1::Evidence {
    message!(Evidence, statement: "x".repeat(limits::MAX_EVIDENCE_STATEMENT_BYTES))
}

/// Calls the RPCs that check or change the preferences of given people.
pub async fn preferences(driver: &Driver) -> Result<()> {
    let (items, listed) = (driver.options.items, || person(LISTED));
    let checked = driver.fetch("DecisionService/Check", check(LISTED));
    let checked: v1::CheckResponse = checked.await?;
    rpc!(driver, "StampService/Verify", VerifyStampRequest, stamp: checked.stamp.clone(),
        purpose: "p0", identifiers: listed());
    let distinct: Vec<_> = (BATCHED..).take(items).map(check).collect();
    rpc!(driver, "DecisionService/BatchCheck", BatchCheckRequest, items: distinct);
    rpc!(driver, "DecisionService/BatchCheck, on every list", BatchCheckRequest,
        items: vec![check(LISTED); items]);
    let streamed = vec![message!(CheckStreamRequest, check: check(LISTED)); items];
    let name = "DecisionService/CheckStream";
    driver.stream(name, OPERATOR, streamed, |()| false).await?;
    rpc!(driver, "SyncService/CheckAudience", CheckAudienceRequest, purpose: "p0",
        identifiers: listed().into_iter().cycle().take(items).collect::<Vec<_>>());

    rpc!(driver, "PreferenceService/LinkIdentifiers", LinkIdentifiersRequest,
        identifiers: listed());
    let batch = (0..limits::MAX_BATCH_WRITES).map(|number| {
        let address = test_support::builders::email(&format!("batch{number}@example.com"));
        let change =
            message!(SetPreferencesRequest, identifiers: vec![address], opt_out: max_purposes());
        message!(BatchWriteItem, change: change)
    });
    rpc!(driver, "PreferenceService/BatchWrite", BatchWriteRequest,
        items: batch.collect::<Vec<_>>());
    let opted_in = fetch!(driver, "PreferenceService/SetOptIn" -> SetOptInResponse, SetOptInRequest,
        identifiers: person(CONSENTING), purposes: max_purposes(), evidence: evidence());
    rpc!(driver, "PreferenceService/SetOptOut", SetOptOutRequest, identifiers: listed(),
        purposes: max_purposes(), receipt: true);
    // A full page of the largest events.
    let history = async {
        for turn in 0..items {
            let mut set = message!(SetPreferencesRequest, identifiers: listed());
            if turn % 2 == items % 2 {
                (set.opt_in, set.evidence) = (max_purposes(), Some(evidence()));
            } else {
                set.opt_out = max_purposes();
            }
            let method = "PreferenceService/SetPreferences";
            call(&driver.channel, method, OPERATOR, vec![set], |()| true).await?;
        }
        Ok(())
    };
    (driver.measure("PreferenceService/SetPreferences", history)).await?;
    rpc!(driver, "PreferenceService/ReportSignal", ReportSignalRequest, identifiers: listed(),
        signal: v1::Signal::Gpc);
    rpc!(driver, "PreferenceService/GetPreferences", GetPreferencesRequest, identifiers: listed(),
        linked: true);
    rpc!(driver, "PreferenceService/ListEvents", ListEventsRequest, identifiers: listed(),
        linked: true, page_size: u32::try_from(limits::MAX_EVENTS_PER_PAGE)?);
    rpc!(driver, "PreferenceService/Explain", ExplainRequest, identifiers: listed(),
        purpose: "marketing");
    rpc!(driver, "PreferenceService/GetTokens", GetTokensRequest, identifiers: listed());
    rpc!(driver, "PreferenceService/CreateLink", CreateLinkRequest,
        identifiers: &listed()[..limits::MAX_LINK_IDENTIFIERS],
        purposes: data::purposes(limits::MAX_LINK_PURPOSES));
    rpc!(driver, "PreferenceService/ReadEvidence", ReadEvidenceRequest,
        identifiers: person(CONSENTING), revision: opted_in.revision, reason: "audit");
    rpc!(driver, "BackupService/ExportEvidenceKeys", ExportEvidenceKeysRequest,
        from_revision: 1_u64, to_revision: u64::MAX);
    rpc!(driver, "BackupService/ReportBackup", ReportBackupRequest, destination: "/mnt/backup");
    rpc!(driver, "PreferenceService/EraseEvidence", EraseEvidenceRequest, identifiers: listed());
    rpc!(driver, "PreferenceService/ErasePerson", ErasePersonRequest, identifiers: listed(),
        linked: true, related_namespaces: true, preview: true);
    rpc!(driver, "JournalService/GetReceipt", GetReceiptRequest, namespace: "default",
        revision: opted_in.revision);

    let report = message!(Processing, identifiers: listed(), purpose: "p0", stamp: checked.stamp);
    let report = v1::Processing {
        processed_at: Some((SystemTime::now() + Duration::from_secs(30)).into()),
        ..report
    };
    // Stamps are large, so fewer reports may fit in a message.
    let fitting = limits::MAX_MESSAGE_BYTES / (prost::Message::encoded_len(&report) + 8);
    rpc!(driver, "MonitorService/ReportProcessing", ReportProcessingRequest, service: "mailer",
        reports: vec![report; items.min(fitting)]);
    rpc!(driver, "MonitorService/ListProcessing", ListProcessingRequest, identifiers: listed());
    Ok(())
}

/// Calls the RPCs that read the whole state, the journal or a table.
pub async fn reads(driver: &Driver) -> Result<()> {
    let is_synced = |response: &v1::WatchResponse| matches!(response.item, Some(Item::Synced(_)));
    let unused = || max_purposes().split_off(limits::MAX_PURPOSES_PER_REQUEST - 1);
    for (name, purposes) in [
        ("WatchService/Watch, snapshot", Vec::new()),
        ("WatchService/Watch, filtered snapshot", unused()),
    ] {
        let watch = message!(WatchRequest, snapshot: true, purposes: purposes);
        driver.stream(name, OPERATOR, vec![watch], is_synced).await?;
    }
    let status = fetch!(driver, "ClusterService/Status" -> StatusResponse, StatusRequest);
    let revision = status.members.first().context("no members")?.revision;
    let is_current = |response: &v1::WatchResponse| match &response.item {
        Some(Item::Heartbeat(heartbeat)) => heartbeat.revision >= revision,
        _ => false,
    };
    for (name, purposes) in [
        ("WatchService/Watch, replay", Vec::new()),
        ("WatchService/Watch, filtered replay", unused()),
    ] {
        let watch = message!(WatchRequest, from_revision: 1_u64, purposes: purposes,
            heartbeat_interval_ms: limits::MIN_WATCH_HEARTBEAT_MS);
        (driver.stream(name, OPERATOR, vec![watch], is_current)).await?;
    }
    rpc!(driver, "AuditService/Export", ExportRequest);
    rpc!(driver, "AuditService/Export, filtered", ExportRequest, identifiers: person(CONSENTING));
    rpc!(driver, "BackupService/GetState", GetStateRequest);
    rpc!(driver, "BackupService/GetEvents", GetEventsRequest);

    let statistics = message!(GetStatisticsRequest, totals: true, checkpoint: true);
    test_support::eventually("the statistics have caught up", || async {
        let (method, request) = ("AuditService/GetStatistics", vec![statistics.clone()]);
        (call(&driver.channel, method, OPERATOR, request, |()| true).await).ok()
    })
    .await;
    driver.rpc("AuditService/GetStatistics", statistics).await?;
    let subjects =
        vec![v1::AuditedSubject { identifiers: person(CONSENTING) }; limits::MAX_BATCH_ITEMS];
    let periods =
        message!(ListOptOutPeriodsRequest, purpose: "sale".to_owned(), subjects: subjects);
    driver.rpc("AuditService/ListOptOutPeriods", periods).await?;
    let page = u32::try_from(limits::MAX_EVENTS_PER_PAGE)?;
    rpc!(driver, "MonitorService/ListViolations", ListViolationsRequest, limit: page);
    rpc!(driver, "MonitorService/ListAnomalies", ListAnomaliesRequest, limit: page);
    rpc!(driver, "MonitorService/GetScores", GetScoresRequest);
    rpc!(driver, "PreferenceService/ListImports", ListImportsRequest);
    rpc!(driver, "RegistryService/ListPurposes", ListPurposesRequest);
    rpc!(driver, "RegistryService/ListNamespaces", ListNamespacesRequest);
    rpc!(driver, "RegistryService/GetPhoneCountry", GetPhoneCountryRequest);
    rpc!(driver, "RegistryService/ListServices", ListServicesRequest);
    rpc!(driver, "StampService/ListKeys", ListStampKeysRequest);
    rpc!(driver, "JournalService/GetCheckpoint", GetCheckpointRequest);
    rpc!(driver, "JournalService/ListJournalKeys", ListJournalKeysRequest);
    rpc!(driver, "ClusterService/Replaced", ReplacedRequest);
    Ok(())
}

/// Calls the RPCs that change the registry, overrides and connectors.
pub async fn administration(driver: &Driver) -> Result<()> {
    (driver.rpc("RegistryService/PutPurpose", data::put_purpose("old", true))).await?;
    rpc!(driver, "RegistryService/RenamePurpose", RenamePurposeRequest, purpose: "old",
        new_name: "new");
    rpc!(driver, "RegistryService/RemovePurpose", RemovePurposeRequest, purpose: "new");
    rpc!(driver, "RegistryService/AddNamespace", AddNamespaceRequest, namespace: "brand");
    rpc!(driver, "RegistryService/RemoveNamespace", RemoveNamespaceRequest, namespace: "brand");
    rpc!(driver, "RegistryService/ConfigureNamespace", ConfigureNamespaceRequest,
        settings: message!(NamespaceSettings, gpc_purposes: vec!["*".to_owned()]));
    rpc!(driver, "RegistryService/SetSchemaFloor", SetSchemaFloorRequest,
        floor: message!(SchemaFloor, purpose: "marketing", version: 1_u32));
    let widening = data::put_purpose("p1", false).purpose.map(Change::Purpose);
    let proposed = fetch!(driver, "RegistryService/ProposeChange" -> ProposeChangeResponse,
        ProposeChangeRequest, change: v1::PendingChange { change: widening });
    rpc!(driver, "RegistryService/ListPendingChanges", ListPendingChangesRequest);
    rpc!(driver, "RegistryService/WithdrawChange", WithdrawChangeRequest,
        change_id: proposed.change_id);

    let scope = message!(OverrideScope, purposes: data::purposes(limits::MAX_OVERRIDE_PURPOSES),
        services: vec!["mailer".to_owned()]);
    let expires_at = prost_types::Timestamp::from(SystemTime::now() + Duration::from_secs(600));
    let id = fetch!(driver, "OverrideService/ProposeOverride" -> ProposeOverrideResponse,
        ProposeOverrideRequest, scope: scope, reason: "recall", expires_at: expires_at)
    .override_id;
    let approve = vec![message!(ApproveOverrideRequest, override_id: id.clone())];
    let name = "OverrideService/ApproveOverride";
    driver.stream(name, APPROVER, approve, |()| true).await?;
    rpc!(driver, "OverrideService/ListOverrides", ListOverridesRequest);
    rpc!(driver, "OverrideService/RevokeOverride", RevokeOverrideRequest, override_id: id);

    let current = fetch!(driver, "MonitorService/GetAnomalySettings" -> GetAnomalySettingsResponse,
        GetAnomalySettingsRequest);
    rpc!(driver, "MonitorService/ConfigureAnomalies", ConfigureAnomaliesRequest,
        settings: current.settings);
    rpc!(driver, "SyncService/ReportConnector", ReportConnectorRequest,
        status: message!(ConnectorStatus, name: "crm", kind: "postgres"));
    rpc!(driver, "SyncService/ListConnectors", ListConnectorsRequest);
    rpc!(driver, "SyncService/RemoveConnector", RemoveConnectorRequest, name: "crm");
    rpc!(driver, "ClusterService/Upgrade", UpgradeRequest);
    rpc!(driver, "ClusterService/ResetTime", ResetTimeRequest,
        now: prost_types::Timestamp::from(std::time::SystemTime::now()));
    Ok(())
}

/// Calls the RPCs that write many records, and those of a gate that has to follow such a write.
pub async fn bulk_writes(driver: &Driver, import_id: String) -> Result<()> {
    let items = driver.options.items;
    rpc!(driver, "GateService/ConfigureGates", ConfigureGatesRequest,
        lease_ms: *limits::LEASE_MS_RANGE.end());
    let client = driver.tls_client()?;
    let open = async { Ok(Some(client.gate().await?)) };
    let gate = driver.measure("GateService/RegisterGate", open).await?;
    rpc!(driver, "GateService/GetGateSnapshot", GetGateSnapshotRequest, exact_up_to: u64::MAX);
    rpc!(driver, "GateService/ListGates", ListGatesRequest);
    let rows = (0..items).map(|number| vec![identifier::email(format!("{number}@example.org"))]);
    let rows = rows.map(|identifiers| data::row(identifiers, max_purposes()));
    let (_, messages) = data::import(0, &rows.collect::<Vec<_>>());
    let follow = async {
        let method = "PreferenceService/ImportOptOuts";
        call(&driver.channel, method, OPERATOR, messages, |()| true).await?;
        gate.as_ref().context("no gate")?.close().await;
        Ok(())
    };
    (driver.measure("GateService/RenewLease, during an import", follow)).await?;

    let rows = |first: usize| -> Vec<_> {
        let people = (first..).take(items).map(person);
        people.map(|named| data::row(named, max_purposes())).collect()
    };
    let (_, messages) = data::import(0, &rows(BATCHED));
    let name = "PreferenceService/ImportOptOuts";
    let report: v1::ImportOptOutsResponse =
        driver.stream(name, OPERATOR, messages, |_| true).await?;
    let appended = fetch!(driver, "SyncService/AppendOptOuts" -> AppendOptOutsResponse,
        AppendOptOutsRequest, list: "appended", rows: rows(BATCHED + items));
    let entries = rows(BATCHED + 2 * items).into_iter().map(|row| v1::ImportEntry::new(row, false));
    let header = message!(ImportHeader, import_id: data::import(0, &[]).0, list: "list0");
    let batch = fetch!(driver, "PreferenceService/ImportEntries" -> ImportEntriesResponse,
        ImportEntriesRequest, header: header, entries: entries.collect::<Vec<_>>());
    let batch = batch.report.unwrap_or_default();
    let rejected = [report.refusals, appended.refusals, batch.refusals].concat();
    ensure!(rejected.is_empty(), "rejected rows: {rejected:?}");

    rpc!(driver, "PreferenceService/GetImport", GetImportRequest, import_id: import_id.clone());
    let undo = Change::UndoImport(message!(UndoImport, import_id: import_id));
    let proposed = fetch!(driver, "RegistryService/ProposeChange, undo" -> ProposeChangeResponse,
        ProposeChangeRequest, change: message!(PendingChange, change: undo));
    let approve = vec![message!(ApproveChangeRequest, change_id: proposed.change_id)];
    let undo = async {
        let method = "RegistryService/ApproveChange";
        call(&driver.channel, method, APPROVER, approve, |()| true).await?;
        until_quiet(driver).await
    };
    driver.measure("RegistryService/ApproveChange, undo", undo).await
}

/// Gives the default namespace the maximum number of children, and writes to it.
pub async fn children(driver: &Driver) -> Result<()> {
    for number in 0..limits::MAX_CHILD_NAMESPACES {
        let name = format!("child{number}");
        add_namespace(driver, &name).await?;
        let configure = message!(ConfigureNamespaceRequest, namespace: name,
            settings: message!(NamespaceSettings, parent: "default"));
        let method = "RegistryService/ConfigureNamespace";
        call(&driver.channel, method, OPERATOR, vec![configure], |()| true).await?;
    }
    rpc!(driver, "PreferenceService/LinkIdentifiers, 64 children", LinkIdentifiersRequest,
        identifiers: person(LISTED));
    rpc!(driver, "PreferenceService/ReportSignal, 64 children", ReportSignalRequest,
        identifiers: person(CONSENTING), signal: v1::Signal::Gpc);
    rpc!(driver, "PreferenceService/SetOptOut, 64 children", SetOptOutRequest,
        identifiers: person(LISTED), purposes: max_purposes());
    let few = &person(IN_CHILDREN)[..1];
    rpc!(driver, "PreferenceService/SetOptOut, 64 children and one identifier", SetOptOutRequest,
        identifiers: few, purposes: max_purposes());
    let appended = fetch!(driver, "SyncService/AppendOptOuts, 64 children" -> AppendOptOutsResponse,
        AppendOptOutsRequest, list: "appended",
        rows: vec![data::row(person(IN_CHILDREN), max_purposes())]);
    ensure!(appended.refusals.is_empty(), "{:?}", appended.refusals);
    Ok(())
}

/// Fills the namespace table with lists, and makes the calls that read or copy the whole table.
pub async fn slots(driver: &Driver) -> Result<()> {
    let append = |namespace: String, list: usize| async move {
        let row =
            data::row(vec![identifier::email(format!("{list}@example.net"))], data::purposes(1));
        let request = message!(AppendOptOutsRequest, namespace: namespace,
            list: format!("list{list}"), rows: vec![row]);
        let method = "SyncService/AppendOptOuts";
        let appended: v1::AppendOptOutsResponse =
            call(&driver.channel, method, OPERATOR, vec![request], |_| true).await?;
        ensure!(appended.refusals.is_empty(), "{:?}", appended.refusals);
        Ok(())
    };
    let fill = async {
        for number in 0..driver.options.full_namespaces {
            let name = format!("full{number}");
            add_namespace(driver, &name).await?;
            let lists = stream::iter(0..limits::MAX_LISTS_PER_NAMESPACE);
            let appends = lists.map(|list| append(name.clone(), list));
            appends.buffer_unordered(8).try_collect::<()>().await?;
        }
        Ok(())
    };
    (driver.measure("SyncService/AppendOptOuts, filling the slots", fill)).await?;
    rpc!(driver, "ClusterService/Status, full slots", StatusRequest);
    rpc!(driver, "BackupService/GetState, full slots", GetStateRequest);
    rpc!(driver, "RegistryService/AddNamespace, full slots", AddNamespaceRequest, namespace: "last");
    Ok(())
}

async fn add_namespace(driver: &Driver, name: &str) -> Result<()> {
    let add = vec![message!(AddNamespaceRequest, namespace: name)];
    let method = "RegistryService/AddNamespace";
    call(&driver.channel, method, OPERATOR, add, |()| true).await
}

/// Waits until background tasks have stopped recording events.
async fn until_quiet(driver: &Driver) -> Result<()> {
    let mut before = None;
    loop {
        let (method, request) = ("ClusterService/Status", vec![v1::StatusRequest {}]);
        let status: v1::StatusResponse =
            call(&driver.channel, method, OPERATOR, request, |_| true).await?;
        let revision = status.members.first().context("no members")?.revision;
        if before.replace(revision) == Some(revision) {
            return Ok(());
        }
        tokio::time::sleep(QUIET_TIME).await;
    }
}

/// Adds a second node, which receives the whole state, and removes it again.
pub async fn membership(driver: &Driver) -> Result<()> {
    let second = driver.launch_second().await;
    rpc!(driver, "ClusterService/ProbePeer", ProbePeerRequest, peer_address: second.peer.clone());
    rpc!(driver, "ClusterService/Add", AddRequest, peer_address: second.peer.clone());
    rpc!(driver, "ClusterService/TransferLeader", TransferLeaderRequest,
        node_id: second.id.clone());
    rpc!(driver, "ClusterService/Remove", RemoveRequest, node_id: second.id.clone(), force: true);
    Ok(())
}
