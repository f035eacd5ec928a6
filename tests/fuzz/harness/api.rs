//! Fuzzes the gRPC and REST APIs of a node that has not joined a cluster.
//!
//! Each request is parsed, authorized and converted, but cannot be executed.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{Body, to_bytes},
    http::{HeaderValue, Request, Response, StatusCode, Uri, header},
};
use refrain_api::{ApiParts, ApiServer};
use refrain_auth::{
    Grant, Permission, Permissions, PrincipalEntry, PrincipalStore, Principals, TokenHash,
};
use refrain_authority::Authority;
use refrain_base::{
    clock::{SystemClock, SystemEntropy},
    limits,
};
use refrain_config::Deadlines;
use refrain_consensus::{self as consensus, Consensus, Peer, Timing};
use refrain_domain::{Principal, SealingKey, TokenKey, decision_id::DecisionKey};
use refrain_feed::Feed;
use refrain_net::Connector;
use refrain_storage::{identity::Identity, log::MemoryLog, memory::MemoryFiles, space::DiskSpace};
use refrain_telemetry::metrics::Meters;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use tower::{ServiceExt as _, util::BoxCloneSyncService};

use super::input::{length_prefixed, split_selector};

/// Timeout for detecting hangs. No request in this harness should block.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Access token of a principal with all permissions.
const TOKEN: &str = "rfp_fuzz";

type Service = BoxCloneSyncService<Request<Body>, Response<Body>, std::convert::Infallible>;

struct Node {
    runtime: Runtime,
    service: Service,
}

thread_local! {
    /// Each thread has its own node, so that threads do not share a runtime.
    static NODE: Node = Node::start();
}

impl Node {
    fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = { runtime }.enable_all().build().expect("failed to build the runtime");
        let service = runtime.block_on(service());
        Self { runtime, service }
    }

    /// Sends a request and asserts that the node responds without an internal error.
    fn call(&self, request: Request<Body>) {
        let request_line = format!("{} {}", request.method(), request.uri());
        let service = self.service.clone();
        let response = async {
            let response = service.oneshot(request).await;
            let (head, body) = response.unwrap_or_else(|never| match never {}).into_parts();
            to_bytes(body, usize::MAX).await.expect("failed to read the response body");
            head
        };
        let response =
            self.runtime.block_on(async { tokio::time::timeout(RESPONSE_TIMEOUT, response).await });
        let head = response.unwrap_or_else(|_| panic!("{request_line} timed out"));
        let internal = HeaderValue::from_static("13");
        assert!(
            head.status != StatusCode::INTERNAL_SERVER_ERROR
                && head.headers.get("grpc-status") != Some(&internal),
            "{request_line} returned an internal error"
        );
    }
}

async fn service() -> Service {
    let (files, entropy) = (MemoryFiles::new(), SystemEntropy);
    let (clock, token_key) = (Arc::new(SystemClock), TokenKey::new([7; 32]));
    let parts = consensus::Parts {
        log: Arc::new(MemoryLog::new()),
        files: Arc::new(files.clone()),
        space: Arc::new(DiskSpace::new(Arc::new(files), None)),
        connector: Connector::tcp(),
        certificate: None,
        clock: clock.clone(),
        entropy: Arc::new(entropy),
        identity: Identity::random(&entropy),
        advertised: Peer::default(),
        key_fingerprint: token_key.fingerprint(),
        sealing_key: SealingKey::new(&[7; 32]),
        timing: Timing {
            heartbeat_ms: 100,
            election_timeout_ms: (500, 1_000),
            snapshot_log_bytes: 64 << 20,
            log_entries_kept: limits::RETAINED_LOG_ENTRIES,
            usage_report_ms: 3_600_000,
            stamp_key_ms: 3_600_000,
            erasure_period_ms: 0,
        },
        meters: Meters::default(),
        settings: Arc::new(Vec::new),
        accept_loss: None,
        shared_key: None,
        report_retention: refrain_consensus::Retention { max_age_ms: 60_000, max_bytes: 1 << 22 },
    };
    let consensus = Consensus::start(parts).await.expect("failed to start the node");
    let drain = CancellationToken::new();
    let roster = PrincipalStore::new(principals(), clock.clone());
    let parts = ApiParts {
        authority: Authority::new(consensus.clone()),
        feed: Feed::new(consensus.journal(), consensus.committed(), drain.clone()),
        token_key,
        token_key_source: refrain_config::SecretSource::File("token.key".into()),
        token_key_admits_peers: true,
        decision_key: DecisionKey::derive(&[7; 32]),
        link_key: refrain_api::LinkKey::derive(&[7; 32]),
        opt_in_link_key: refrain_api::LinkKey::derive(&[7; 32]),
        pages: refrain_config::pages::ActivePages::default(),
        proxies: refrain_config::proxies::Rules::new(),
        clock,
        entropy: Arc::new(entropy),
        deadlines: Deadlines { default: Duration::from_secs(1), max: Duration::from_secs(1) },
        connection_max_age: Duration::ZERO,
        stamp_ttl: Duration::from_secs(60),
        erasure_period: Duration::ZERO,
        override_max_minutes: 60,
        principals: Arc::new(roster),
        insecure: true,
        meters: Meters::default(),
        drain,
    };
    let edge = ApiServer::new(parts, 16, true, |api| refrain_web::routes(api, &[7; 32]))
        .expect("failed to build the API service");
    edge.service()
}

/// Returns two principals with all permissions, because overrides require two-person approval.
fn principals() -> Principals {
    let mut principals = Principals::default();
    for (name, token) in [("ann", TOKEN), ("bob", "rfp_other")] {
        let name = Principal::parse(name).expect("valid principal name");
        let token = TokenHash::of(token.as_bytes());
        let full_access = Grant::unlimited(Permissions::of(&Permission::ALL));
        let entry = PrincipalEntry::new(name, vec![token], vec![full_access]);
        principals.add(entry).expect("failed to add the principal");
    }
    principals
}

/// The gRPC methods to fuzz.
const GRPC_METHODS: [&str; 56] = [
    "DecisionService/Check",
    "DecisionService/BatchCheck",
    "DecisionService/CheckStream",
    "PreferenceService/SetOptOut",
    "PreferenceService/SetOptIn",
    "PreferenceService/SetPreferences",
    "PreferenceService/ReportSignal",
    "PreferenceService/ImportOptOuts",
    "PreferenceService/GetImport",
    "PreferenceService/GetPreferences",
    "PreferenceService/ListEvents",
    "PreferenceService/GetTokens",
    "PreferenceService/CreateLink",
    "WatchService/Watch",
    "RegistryService/ListPurposes",
    "RegistryService/PutPurpose",
    "RegistryService/ListNamespaces",
    "RegistryService/AddNamespace",
    "RegistryService/ConfigureNamespace",
    "RegistryService/SetSchemaFloor",
    "RegistryService/ListServices",
    "RegistryService/ProposeChange",
    "RegistryService/ApproveChange",
    "RegistryService/WithdrawChange",
    "RegistryService/ListPendingChanges",
    "OverrideService/ProposeOverride",
    "OverrideService/ApproveOverride",
    "OverrideService/RevokeOverride",
    "OverrideService/ListOverrides",
    "StampService/Verify",
    "StampService/ListKeys",
    "ClusterService/Remove",
    "ClusterService/Status",
    "ClusterService/TransferLeader",
    "ClusterService/NoSuchCall",
    "JournalService/GetCheckpoint",
    "JournalService/ListJournalKeys",
    "JournalService/GetReceipt",
    "MonitorService/ReportProcessing",
    "MonitorService/ListViolations",
    "MonitorService/GetScores",
    "MonitorService/ListAnomalies",
    "AuditService/Export",
    "MonitorService/GetAnomalySettings",
    "MonitorService/ConfigureAnomalies",
    "PreferenceService/EraseEvidence",
    "PreferenceService/ReadEvidence",
    "PreferenceService/LinkIdentifiers",
    "PreferenceService/CreatePageLink",
    "PreferenceService/ListImports",
    "MonitorService/ListProcessing",
    "AuditService/GetStatistics",
    "PreferenceService/ErasePerson",
    "PreferenceService/BatchWrite",
    "PreferenceService/Explain",
    "AuditService/ListOptOutPeriods",
];

/// Fuzzes the gRPC API.
///
/// The first byte selects the method. The remaining bytes are the request message, or
/// length-prefixed messages for a streaming method. If the first byte is 128 or greater, the
/// remaining bytes are sent as is, without gRPC framing.
pub fn requests(data: &[u8]) {
    let Some((number, bytes)) = split_selector(data) else {
        return;
    };
    let framed = |message: &[u8]| {
        let length = u32::try_from(message.len()).unwrap_or_default();
        [&[0], &length.to_be_bytes()[..], message].concat()
    };
    let call = GRPC_METHODS[number % 128 % GRPC_METHODS.len()];
    let streams = ["DecisionService/CheckStream", "PreferenceService/ImportOptOuts"];
    let body = match number {
        128.. => bytes.to_vec(),
        _ if streams.contains(&call) => length_prefixed(bytes).flat_map(framed).collect(),
        _ => framed(bytes),
    };
    let request = Request::post(format!("http://node/refrain.v1.{call}"))
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers")
        .header(header::AUTHORIZATION, format!("Bearer {TOKEN}"))
        .body(Body::from(body));
    NODE.with(|node| node.call(request.expect("valid request")));
}

/// The REST routes to fuzz. Each `*` is replaced with a value from the input.
const ROUTES: [(&str, &str); 48] = [
    ("POST", "/v1/*/check"),
    ("POST", "/v1/*/batch-check"),
    ("POST", "/v1/*/stamps/verify"),
    ("PATCH", "/v1/*/preferences"),
    ("DELETE", "/v1/*/subjects/*/permissions/*"),
    ("POST", "/v1/*/preferences:query"),
    ("GET", "/v1/*/subjects/*/preferences?*"),
    ("GET", "/v1/*/subjects/*/events?*"),
    ("POST", "/v1/*/signals"),
    ("POST", "/v1/*/tokens"),
    ("POST", "/v1/*/explain"),
    ("POST", "/v1/*/links"),
    ("GET", "/v1/*/changes?*"),
    ("GET", "/admin/v1/purposes?*"),
    ("PUT", "/admin/v1/purposes/*?*"),
    ("GET", "/admin/v1/namespaces?*"),
    ("PUT", "/admin/v1/namespaces/*"),
    ("GET", "/admin/v1/schema-floors?*"),
    ("PUT", "/admin/v1/schema-floors?*"),
    ("GET", "/admin/v1/services?*"),
    ("GET", "/admin/v1/overrides?*"),
    ("POST", "/admin/v1/overrides"),
    ("POST", "/admin/v1/overrides/*/approve"),
    ("POST", "/admin/v1/overrides/*/revoke"),
    ("POST", "/admin/v1/changes"),
    ("GET", "/admin/v1/changes?*"),
    ("POST", "/admin/v1/changes/*/approve"),
    ("POST", "/admin/v1/changes/*/withdraw"),
    ("GET", "/u/*"),
    ("POST", "/u/*"),
    ("GET", "/.well-known/gpc.json"),
    ("GET", "/openapi.json"),
    ("POST", "/*"),
    ("GET", "/checkpoint"),
    ("GET", "/journal/keys"),
    ("GET", "/tile/*"),
    ("GET", "/v1/*/receipts/*"),
    ("GET", "/admin/v1/receipts/*"),
    ("POST", "/v1/*/processing"),
    ("GET", "/admin/v1/violations?*"),
    ("GET", "/admin/v1/scores?*"),
    ("GET", "/admin/v1/anomalies?*"),
    ("GET", "/admin/v1/anomaly-settings"),
    ("PUT", "/admin/v1/anomaly-settings"),
    ("GET", "/metrics"),
    ("POST", "/v1/*/evidence:erase"),
    ("POST", "/v1/*/identifiers:link"),
    ("GET", "/admin/v1/statistics?*"),
];

/// Fuzzes the REST API.
///
/// The first byte selects the route. It is followed by a line of space-separated values for the
/// route's `*` placeholders, optional header lines, an empty line, and the body.
pub fn bodies(data: &[u8]) {
    let Some((number, bytes)) = split_selector(data) else {
        return;
    };
    let (method, route) = ROUTES[number % ROUTES.len()];
    let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
    let (first, mut rest) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    let mut values = first.split(|byte| *byte == b' ');
    let mut path = String::new();
    for part in route.split_inclusive('*') {
        path.push_str(part.trim_end_matches('*'));
        if part.ends_with('*') {
            path.push_str(&String::from_utf8_lossy(values.next().unwrap_or_default()));
        }
    }
    // An invalid URI would never get past the HTTP parser.
    let Ok(uri) = format!("http://node{path}").parse::<Uri>() else {
        return;
    };
    let mut request = Request::builder()
        .method(method)
        .uri(uri)
        .header(header::AUTHORIZATION, format!("Bearer {TOKEN}"));
    while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
        let line = &rest[..end];
        rest = &rest[end + 1..];
        let Some(colon) = line.iter().position(|byte| *byte == b':') else {
            break;
        };
        request = request.header(&line[..colon], &line[colon + 1..]);
    }
    if request.headers_ref().is_some_and(|headers| !headers.contains_key(header::CONTENT_TYPE)) {
        request = request.header(header::CONTENT_TYPE, "application/json");
    }
    if let Ok(request) = request.body(Body::from(rest.to_vec())) {
        NODE.with(|node| node.call(request));
    }
}
