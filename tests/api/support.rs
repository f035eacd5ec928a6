//! An in-process, single-node cluster and helpers for calling it.

use std::{sync::Arc, time::Duration};

use refrain::{
    clock::{Clock, SystemClock, SystemEntropy},
    net::{Connector, Listener},
    node::{
        config::{Config, Secret, SecretSource},
        server::{self, NodeDependencies, RunningNode, disk::Disk},
        storage::{log::MemoryLog, memory::MemoryFiles},
    },
    proto::v1::{
        CheckResponse, SetOptOutResponse, cluster_service_client::ClusterServiceClient,
        decision_service_client::DecisionServiceClient,
        preference_service_client::PreferenceServiceClient,
        registry_service_client::RegistryServiceClient, watch_service_client::WatchServiceClient,
    },
};
use serde_json::{Value, json};
use tempfile::TempDir;
use test_support::{
    builders::{check_request, import_messages, import_row, new_namespace, opt_out, request_id},
    http::Server,
};
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tonic_types::StatusExt as _;

/// The token key shared by all test nodes.
pub const TOKEN_KEY: [u8; 32] = [7; 32];

/// A running node and a gRPC connection to it.
pub struct Node {
    pub running: RunningNode,
    pub channel: Channel,
    _dir: TempDir,
}

impl Node {
    /// Starts a single-node cluster and waits until it is ready.
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// Like `start`, but lets `change` modify the configuration.
    pub async fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        Self::start_on(MemoryLog::new(), MemoryFiles::new(), change).await
    }

    /// Like `start_with`, but uses the given storage, which can be reused after a restart.
    pub async fn start_on(
        log: MemoryLog,
        files: MemoryFiles,
        change: impl FnOnce(&mut Config),
    ) -> Self {
        Self::start_with_clock(Arc::new(SystemClock), log, files, change).await
    }

    /// Like `start_on`, but uses the given clock.
    pub async fn start_with_clock(
        clock: Arc<dyn Clock>,
        log: MemoryLog,
        files: MemoryFiles,
        change: impl FnOnce(&mut Config),
    ) -> Self {
        let dir = tempfile::tempdir().expect("temp dir");
        let mut config = Config::with_data_dir(dir.path());
        config.token_key = SecretSource::Inline(Secret::new(TOKEN_KEY));
        config.sealing_key = SecretSource::Inline(Secret::new([8; 32]));
        change(&mut config);
        let joins = config.join;
        let listen = || Listener::tcp("127.0.0.1:0".parse().expect("address"));
        let injected = NodeDependencies {
            client_listener: listen().await.expect("client listener"),
            peer_listener: listen().await.expect("peer listener"),
            public_listener: None,
            connector: Connector::tcp(),
            clock,
            entropy: Arc::new(SystemEntropy),
            disk: Disk::in_memory(log, files, &SystemEntropy).expect("disk"),
        };
        let running = Box::pin(server::start(config, injected)).await;
        let running = running.expect("start");
        let channel = connect(&running).await;
        let node = Self { running, channel, _dir: dir };
        if !joins {
            node.until_ready().await;
        }
        node
    }

    /// Waits until the health check reports `SERVING`.
    pub async fn until_ready(&self) {
        for _ in 0..1_000 {
            let request = HealthCheckRequest::default();
            let response = HealthClient::new(self.channel.clone()).check(request).await;
            if response.is_ok_and(|health| health.into_inner().status() == ServingStatus::Serving) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("the node never became ready");
    }

    pub fn decisions(&self) -> DecisionServiceClient<Channel> {
        DecisionServiceClient::new(self.channel.clone())
    }

    pub fn preferences(&self) -> PreferenceServiceClient<Channel> {
        PreferenceServiceClient::new(self.channel.clone())
    }

    pub fn watches(&self) -> WatchServiceClient<Channel> {
        WatchServiceClient::new(self.channel.clone())
    }

    pub fn registry(&self) -> RegistryServiceClient<Channel> {
        RegistryServiceClient::new(self.channel.clone())
    }

    pub fn cluster(&self) -> ClusterServiceClient<Channel> {
        ClusterServiceClient::new(self.channel.clone())
    }

    pub async fn add_namespace(&self, name: &str) {
        let added = self.registry().add_namespace(new_namespace(name)).await;
        added.expect("add the namespace");
    }

    /// Checks `purpose` for an email address.
    pub async fn check(&self, email: &str, purpose: &str) -> CheckResponse {
        let response = self.decisions().check(check_request(email, purpose)).await;
        response.expect("check").into_inner()
    }

    /// Opts an email address out of `purpose`.
    pub async fn opt_out(&self, email: &str, purpose: &str) -> SetOptOutResponse {
        let done = self.preferences().set_opt_out(opt_out(email, purpose)).await;
        done.expect("opt out").into_inner()
    }

    /// Imports opt-outs of `sale` for `0@example.com`, `1@example.com` and so on. Each address
    /// produces one event.
    pub async fn opt_out_many(&self, count: u64) {
        let rows = (0..count).map(|n| import_row(&format!("{n}@example.com"), "sale"));
        let messages = import_messages(&request_id(), rows, 500);
        let report = self.preferences().import_opt_outs(tokio_stream::iter(messages)).await;
        assert_eq!(report.expect("import").into_inner().changed, count);
    }
}

impl Server for &Node {
    fn address(&self) -> String {
        self.running.client_address.to_string()
    }
}

/// Opens a new connection to the node.
pub async fn connect(running: &RunningNode) -> Channel {
    Endpoint::from_shared(format!("http://{}", running.client_address))
        .expect("endpoint")
        .tcp_nodelay(true)
        .connect()
        .await
        .expect("connect")
}

/// Asserts that a call was rejected with this code and reason, and that nothing was applied.
#[track_caller]
pub fn assert_rejected<T: std::fmt::Debug>(response: Result<T, Status>, code: Code, reason: &str) {
    let status = response.expect_err("the call must be rejected");
    assert_status(&status, code, reason);
}

/// Asserts that `status` has this code and reason, the outcome `not_applied`, and a `what_to_do`
/// hint.
#[track_caller]
pub fn assert_status(status: &Status, code: Code, reason: &str) {
    assert_outcome(status, code, reason, "not_applied");
}

/// Asserts that a call failed with this code and reason but still recorded the opt-outs for
/// `purposes`.
#[track_caller]
pub fn assert_opted_out<T: std::fmt::Debug>(
    response: Result<T, Status>,
    code: Code,
    reason: &str,
    purposes: &str,
) {
    let status = response.expect_err("must fail");
    assert_outcome(&status, code, reason, "opt_outs_taken");
    let info = status.get_details_error_info().expect("info");
    assert_eq!(info.metadata["opted_out"], purposes);
    assert_ne!(info.metadata["event_id"], "");
}

#[track_caller]
fn assert_outcome(status: &Status, code: Code, reason: &str, expected: &str) {
    let info =
        status.get_details_error_info().unwrap_or_else(|| panic!("no ErrorInfo: {status:?}"));
    assert_eq!((status.code(), info.reason.as_str()), (code, reason), "{status:?}");
    assert_eq!(info.domain, "refrain");
    let outcome = info.metadata.get("outcome").map(String::as_str);
    assert_eq!(outcome, Some(expected), "{status:?}");
    assert!(info.metadata.contains_key("what_to_do"));
    assert_ne!(status.message(), "");
}

/// Returns the default anomaly thresholds.
pub fn thresholds() -> Value {
    json!({
        "subject_window_s": 600,
        "subject_changes": 20,
        "subject_turns": 6,
        "caller_window_s": 60,
        "caller_changes": 6_000,
        "repeat_window_s": 600,
        "repeats": 20,
        "import_factor": 10,
        "import_rows": 1_000,
    })
}
