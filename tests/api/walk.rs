//! Authorization tests for every gRPC method and for the HTTP middleware. `rest/walk.rs` covers the
//! individual REST routes.

use std::collections::{BTreeMap, BTreeSet};

use prost_types::FileDescriptorSet;
use refrain::{
    node::auth::{Permission, Permissions},
    proto::v1::DESCRIPTORS,
};
use test_support::http::send_raw;
use tonic::{Code, Request, Status, client::Grpc, codegen::http::uri::PathAndQuery};
use tonic_prost::ProstCodec;

use super::{
    principals::{grant, with_principals},
    support::{Node, assert_status},
};

/// Methods grouped by the permissions that authorize them; any one of the listed permissions is
/// enough, and an empty list means that the method is public. The test fails if a method is missing
/// from this table.
const CALLS: [(&[Permission], &[&str]); 21] = [
    (&[Permission::Report], &["MonitorService/ReportProcessing"]),
    (
        &[],
        &[
            "StampService/ListKeys",
            "JournalService/GetCheckpoint",
            "JournalService/ListJournalKeys",
        ],
    ),
    (
        &[Permission::Check],
        &[
            "DecisionService/Check",
            "DecisionService/BatchCheck",
            "DecisionService/CheckStream",
            "PreferenceService/GetPreferences",
            "PreferenceService/Explain",
            "PreferenceService/GetTokens",
            "RegistryService/ListPurposes",
            "RegistryService/ListNamespaces",
            "StampService/Verify",
            "SyncService/CheckAudience",
        ],
    ),
    (
        &[Permission::OptOut],
        &[
            "PreferenceService/SetOptOut",
            "PreferenceService/LinkIdentifiers",
            "PreferenceService/ReportSignal",
            "PreferenceService/CreateLink",
            "PreferenceService/CreatePageLink",
        ],
    ),
    (&[Permission::OptIn], &["PreferenceService/SetOptIn"]),
    (
        &[Permission::OptOut, Permission::OptIn],
        &["PreferenceService/SetPreferences", "PreferenceService/BatchWrite"],
    ),
    (
        &[Permission::Import],
        &[
            "PreferenceService/ImportOptOuts",
            "PreferenceService/ImportEntries",
            "PreferenceService/GetImport",
            "PreferenceService/ListImports",
            "SyncService/AppendOptOuts",
        ],
    ),
    (&[Permission::Watch], &["WatchService/Watch", "SyncService/ReportConnector"]),
    (&[Permission::Watch, Permission::Cluster], &["SyncService/RemoveConnector"]),
    (&[Permission::Watch, Permission::Cluster, Permission::Audit], &["SyncService/ListConnectors"]),
    (
        &[Permission::Check, Permission::Import, Permission::Audit],
        &["RegistryService/GetPhoneCountry"],
    ),
    (&[Permission::Registry, Permission::Audit], &["RegistryService/CountUnsharedLinks"]),
    (&[Permission::Erase], &["PreferenceService/EraseEvidence"]),
    (&[Permission::ErasePerson], &["PreferenceService/ErasePerson"]),
    (
        &[Permission::Gate],
        &["GateService/RegisterGate", "GateService/GetGateSnapshot", "GateService/RenewLease"],
    ),
    (&[Permission::Evidence], &["PreferenceService/ReadEvidence"]),
    (
        &[Permission::Backup],
        &["BackupService/GetState", "BackupService/GetEvents", "BackupService/ReportBackup"],
    ),
    (
        &[Permission::Audit],
        &[
            "MonitorService/ListViolations",
            "MonitorService/ListProcessing",
            "MonitorService/GetScores",
            "MonitorService/ListAnomalies",
            "MonitorService/GetAnomalySettings",
            "AuditService/Export",
            "AuditService/GetStatistics",
            "AuditService/ListOptOutPeriods",
            "PreferenceService/ListEvents",
            "RegistryService/ListServices",
            "JournalService/GetReceipt",
        ],
    ),
    (
        &[Permission::Registry],
        &[
            "RegistryService/PutPurpose",
            "RegistryService/RenamePurpose",
            "RegistryService/RemovePurpose",
            "RegistryService/AddNamespace",
            "RegistryService/RemoveNamespace",
            "RegistryService/ConfigureNamespace",
            "RegistryService/SetSchemaFloor",
            "RegistryService/ProposeChange",
            "RegistryService/ApproveChange",
            "RegistryService/WithdrawChange",
            "RegistryService/ListPendingChanges",
            "MonitorService/ConfigureAnomalies",
        ],
    ),
    (
        &[Permission::Override],
        &[
            "OverrideService/ProposeOverride",
            "OverrideService/ApproveOverride",
            "OverrideService/RevokeOverride",
            "OverrideService/ListOverrides",
        ],
    ),
    (
        &[Permission::Cluster],
        &[
            "GateService/ListGates",
            "GateService/ConfigureGates",
            "ClusterService/Init",
            "ClusterService/Add",
            "ClusterService/Remove",
            "ClusterService/Status",
            "ClusterService/TransferLeader",
            "ClusterService/Upgrade",
            "ClusterService/ResetTime",
            "ClusterService/ProbePeer",
            "ClusterService/Replaced",
        ],
    ),
];

/// HTTP routes as (method, path, whether the route is public).
const ROUTES: [(&str, &str, bool); 11] = [
    ("GET", "/livez", true),
    ("GET", "/readyz", true),
    ("GET", "/openapi.json", true),
    ("GET", "/docs", true),
    ("GET", "/.well-known/gpc.json", true),
    ("GET", "/.well-known/jwks.json", true),
    ("GET", "/u/link", true),
    ("POST", "/u/link", true),
    ("GET", "/", true),
    // Unknown routes require authentication too.
    ("GET", "/nothing", false),
    ("POST", "/v1/default/nothing", false),
];

/// Returns every method of every service in the compiled descriptors.
fn calls() -> Vec<String> {
    let all: FileDescriptorSet = prost::Message::decode(DESCRIPTORS).expect("descriptors");
    let files = all.file.iter().filter(|file| file.package() == "refrain.v1");
    let services = files.flat_map(|file| &file.service);
    services
        .flat_map(|service| {
            let name = service.name();
            let methods = service.method.iter();
            methods.map(move |method| format!("{name}/{}", method.name()))
        })
        .collect()
}

/// Calls `method` with one empty message. Unary and streaming calls have the same wire format.
async fn call(node: &Node, method: &str, token: Option<&str>) -> Result<(), Status> {
    let mut client = Grpc::new(node.channel.clone());
    client.ready().await.expect("ready");
    let mut request = Request::new(tokio_stream::iter([()]));
    if let Some(token) = token {
        let value = format!("Bearer {token}").parse().expect("value");
        request.metadata_mut().insert("authorization", value);
    }
    let path: PathAndQuery = format!("/refrain.v1.{method}").parse().expect("path");
    let codec = ProstCodec::<(), ()>::default();
    client.streaming(request, path, codec).await.map(drop)
}

fn denied(response: &Result<(), Status>) -> bool {
    let code = response.as_ref().err().map(Status::code);
    assert_ne!(code, Some(Code::Unauthenticated), "{response:?}");
    code == Some(Code::PermissionDenied)
}

#[tokio::test]
async fn every_method_requires_token_and_permission() {
    let each = Permission::ALL.map(|one| (format!("only-{one}"), vec![grant(&[one], None, None)]));
    let all_but = Permission::ALL.map(|one| {
        let mut grant = grant(&[], None, None);
        grant.permissions = Permissions::of(&Permission::ALL).without(one);
        (format!("all-but-{one}"), vec![grant])
    });
    let nothing = [("nothing".to_owned(), Vec::new())];
    let node = with_principals(each.into_iter().chain(all_but).chain(nothing)).await;

    let mut table: BTreeMap<&str, &[Permission]> = BTreeMap::new();
    for (permissions, methods) in CALLS {
        table.extend(methods.iter().map(|method| (*method, permissions)));
    }
    let mut calls = calls();
    // This method requires a combination of two permissions and is tested in `evidence.rs`.
    calls.retain(|method| method != "BackupService/ExportEvidenceKeys");
    assert!(calls.len() > 30, "the descriptors were not read");
    let walked: BTreeSet<&str> = calls.iter().map(String::as_str).collect();
    let expected: BTreeSet<&str> = table.keys().copied().collect();
    assert_eq!(walked, expected, "CALLS does not match the service descriptors");

    for method in &calls {
        let permissions = table[method.as_str()];
        let unknown = call(&node, method, None).await;
        if permissions.is_empty() {
            assert!(!denied(&unknown), "{method}: {unknown:?}");
            continue;
        }
        for token in [None, Some("nobody's")] {
            let result = call(&node, method, token).await;
            let status = result.expect_err("a call without a known token");
            assert_status(&status, Code::Unauthenticated, "UNAUTHENTICATED");
        }
        let result = call(&node, method, Some("nothing")).await;
        let status = result.expect_err("a call without a grant");
        assert_status(&status, Code::PermissionDenied, "PERMISSION_DENIED");
        for permission in Permission::ALL {
            let allowed = permissions.contains(&permission);
            let response = call(&node, method, Some(&format!("only-{permission}"))).await;
            assert_eq!(denied(&response), !allowed, "{method} with {permission}: {response:?}");
            let without = format!("all-but-{permission}");
            let response = call(&node, method, Some(&without)).await;
            let needed = permissions == [permission];
            assert_eq!(denied(&response), needed, "{method} {without}: {response:?}");
        }
    }
}

async fn http(node: &Node, method: &str, path: &str, header: &str) -> (u16, String) {
    let response = send_raw(node, method, path, header, b"").await;
    (response.status, response.text())
}

#[tokio::test]
async fn non_public_routes_require_token() {
    let node =
        with_principals([("mailer".to_owned(), vec![grant(&[Permission::Check], None, None)])])
            .await;
    for (method, path, open) in ROUTES {
        let (status, response) = http(&node, method, path, "").await;
        assert_eq!(status != 401, open, "{method} {path}: {response}");
        if open {
            continue;
        }
        let lower = response.to_ascii_lowercase();
        for part in [
            "www-authenticate: bearer",
            "content-type: application/problem+json",
            "\"reason\":\"unauthenticated\"",
        ] {
            assert!(lower.contains(part), "{part}: {response}");
        }
        for bad in ["Basic mailer", "Bearer nobody's", "mailer", "Bearer mailer x"] {
            let header = format!("Authorization: {bad}\r\n");
            let (status, response) = http(&node, method, path, &header).await;
            assert_eq!(status, 401, "{bad}: {response}");
            assert!(!response.contains("nobody's"), "{response}");
        }
        let twice = "Authorization: Bearer mailer\r\n".repeat(2);
        assert_eq!(http(&node, method, path, &twice).await.0, 401);
        let once = "authorization: bearer mailer\r\n";
        let (status, response) = http(&node, method, path, once).await;
        assert_eq!(status, 404, "{response}");
    }
}
