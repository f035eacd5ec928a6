//! A three-node cluster with configured principals, and authenticated clients for it.

use std::collections::BTreeSet;
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use refrain::node::auth::{Permission, TokenHash};
use refrain::proto::v1::{
    AddRequest, CheckRequest, CheckResponse, Identifier, Reason, SetOptOutRequest,
    SetOptOutResponse, StatusRequest, cluster_service_client::ClusterServiceClient,
    decision_service_client::DecisionServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use tempfile::TempDir;
use test_support::{
    LaunchOptions, Node, Runtime, binary,
    builders::{check_request, email, opt_out, request_id},
    channel, eventually, expect, token_key,
};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, GrpcMethod, Request, Status};

/// A principal with all permissions.
pub const ADA: &str = "ada";
/// A second principal with all permissions, for two-person approval.
pub const BOB: &str = "bob";
/// A principal that can only run checks and record opt-outs, and only for `marketing`.
pub const MAILER: &str = "mailer";
/// A principal with no permissions.
pub const STRANGER: &str = "stranger";

/// Node flags that set long election timeouts, to prevent spurious elections on a slow machine, and
/// a short interval between usage reports.
pub const STEADY: [&str; 6] = [
    "--election-timeout-min-ms",
    "8000",
    "--election-timeout-max-ms",
    "12000",
    "--usage-report-ms",
    "100",
];

/// Returns the TOML configuration for the test principals. Each principal's access token is its
/// name.
fn principals() -> String {
    let all = Permission::ALL.map(|one| format!("\"{one}\"")).join(", ");
    let one = |name: &str, grant: &str| {
        let hash = TokenHash::of(name.as_bytes()).to_hex();
        format!("[[principal]]\nname = \"{name}\"\ntoken_sha256 = \"{hash}\"\n{grant}")
    };
    let every = format!("[[principal.grant]]\npermissions = [{all}]\n");
    let few =
        "[[principal.grant]]\npermissions = [\"check\", \"opt_out\"]\npurposes = [\"marketing\"]\n";
    [one(ADA, &every), one(BOB, &every), one(MAILER, few), one(STRANGER, "")].concat()
}

/// The set of calls made, as pairs of node address and `refrain.v1.Service/Method`.
pub type Called = Arc<Mutex<BTreeSet<(String, String)>>>;

/// An interceptor that adds an access token to each call and records the method.
#[derive(Clone)]
pub struct Caller {
    principal: &'static str,
    node: String,
    called: Called,
}

impl Interceptor for Caller {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(to) = request.extensions().get::<GrpcMethod<'_>>() {
            let method = format!("{}/{}", to.service(), to.method());
            let mut called = self.called.lock().unwrap();
            called.insert((self.node.clone(), method));
        }
        let value = format!("Bearer {}", self.principal).parse().unwrap();
        request.metadata_mut().insert("authorization", value);
        request.set_timeout(Duration::from_secs(30));
        Ok(request)
    }
}

/// An authenticated channel to one node.
pub type AuthChannel = InterceptedService<Channel, Caller>;

pub struct Trio {
    pub nodes: Vec<Node>,
    pub called: Called,
    dir: TempDir,
    extra: Vec<String>,
}

impl Trio {
    /// Starts a three-node cluster, passing `extra` to `refrain serve`.
    pub async fn start(extra: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        token_key(dir.path());
        std::fs::write(dir.path().join("refrain.toml"), principals()).unwrap();
        let mut trio = Self {
            nodes: Vec::new(),
            called: Called::default(),
            dir,
            extra: extra.iter().map(|arg| (*arg).to_owned()).collect(),
        };
        for _ in 0..3 {
            let node = trio.spare().await;
            trio.nodes.push(node);
        }
        expect(&trio.output(0, ADA, &["cluster", "init"]), 0);
        for node in &trio.nodes[1..] {
            expect(&trio.output(0, ADA, &["cluster", "add", &node.peer]), 0);
        }
        for index in 0..3 {
            trio.until_ready(index).await;
        }
        eventually("every node has registered its checkpoint key", || async {
            let keys = trio.output(0, ADA, &["journal", "keys", "-o", "json"]).stdout;
            let keys = String::from_utf8(keys).unwrap();
            (keys.matches("\"verifier_key\"").count() == 3).then_some(())
        })
        .await;
        trio
    }

    /// Starts a node without adding it to the cluster.
    pub async fn spare(&self) -> Node {
        let dir = self.dir.path();
        let index = (0..100).find(|n| !dir.join(format!("node{n}.log")).exists()).unwrap();
        let data = dir.join(format!("node{index}"));
        let settings = dir.join("refrain.toml").display().to_string();
        let mut args = vec!["--join", "--config", &settings];
        args.extend(self.extra.iter().map(String::as_str));
        let options = LaunchOptions { runtime: Runtime::mixed(index), ..LaunchOptions::default() };
        Node::start_at(options, &data, &dir.join("token.key"), &args, Vec::new()).await
    }

    pub fn channel(&self, index: usize, principal: &'static str) -> AuthChannel {
        self.channel_to(&self.nodes[index], principal)
    }

    /// Returns a channel to `node` that authenticates as `principal`.
    pub fn channel_to(&self, node: &Node, principal: &'static str) -> AuthChannel {
        let caller =
            Caller { principal, node: node.client.clone(), called: Arc::clone(&self.called) };
        InterceptedService::new(channel(&node.client).unwrap(), caller)
    }

    pub async fn until_ready(&self, index: usize) {
        eventually("the node is ready", || async {
            self.check(index, ADA, check_request("nobody@example.com", "sale")).await.ok()
        })
        .await;
    }

    pub async fn check(
        &self,
        index: usize,
        principal: &'static str,
        request: CheckRequest,
    ) -> Result<CheckResponse, Status> {
        let mut client = DecisionServiceClient::new(self.channel(index, principal));
        Ok(client.check(request).await?.into_inner())
    }

    /// Asserts that each of the given nodes responds to the check with `reason`.
    pub async fn assert_reason(&self, indexes: &[usize], request: &CheckRequest, reason: Reason) {
        for index in indexes {
            let response = eventually("the check succeeds", || async {
                unless_unavailable(self.check(*index, ADA, request.clone()).await)
            })
            .await;
            assert_eq!(response.reason(), reason, "node {index}: {response:?}");
        }
    }

    /// Records an opt-out on a node, retrying with the same request ID until it succeeds.
    pub async fn opt_out(&self, index: usize, address: &str, purpose: &str) -> SetOptOutResponse {
        let out = SetOptOutRequest { request_id: request_id(), ..opt_out(address, purpose) };
        let done = eventually("an opt-out is acknowledged", || async {
            let mut client = PreferenceServiceClient::new(self.channel(index, ADA));
            unless_unavailable(client.set_opt_out(out.clone()).await)
        });
        done.await.into_inner()
    }

    /// Returns the index of the leader, followed by those of the two followers.
    pub async fn roles(&self) -> [usize; 3] {
        let leader = eventually("a leader is elected", || async {
            let mut client = ClusterServiceClient::new(self.channel(0, ADA));
            let status = client.status(StatusRequest {}).await.ok()?.into_inner();
            self.nodes.iter().position(|node| node.id == status.leader_id)
        })
        .await;
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// Runs the CLI against a node as `principal`, asserts that it succeeds, and returns its JSON
    /// output.
    pub fn run(&self, index: usize, principal: &str, args: &[&str]) -> serde_json::Value {
        let output = self.output(index, principal, args);
        expect(&output, 0);
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Like `run`, but returns the raw output without checking the exit status.
    pub fn output(&self, index: usize, principal: &str, args: &[&str]) -> Output {
        Command::new(binary())
            .args(args)
            .env("REFRAIN_ENDPOINT", format!("http://{}", self.nodes[index].client))
            .env("REFRAIN_TOKEN", principal)
            .env("REFRAIN_OUTPUT", "json")
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }
}

/// Adds `node` as a voter and returns the progress stages that were reported.
pub async fn add(through: &ClusterServiceClient<AuthChannel>, node: &Node) -> Vec<String> {
    let request = AddRequest { peer_address: node.peer.clone(), learner: false };
    let mut progress = through.clone().add(request).await.unwrap().into_inner();
    let mut stages = Vec::new();
    while let Some(step) = progress.message().await.unwrap() {
        assert_eq!(step.done, step.stage == "done", "{step:?}");
        stages.push(step.stage);
    }
    assert_eq!(stages.last().map(String::as_str), Some("done"));
    stages
}

/// Returns the response, or `None` if the node was unavailable or timed out. Panics on any other
/// error.
#[track_caller]
pub fn unless_unavailable<T>(response: Result<T, Status>) -> Option<T> {
    match response {
        Ok(response) => Some(response),
        Err(status) if [Code::Unavailable, Code::DeadlineExceeded].contains(&status.code()) => None,
        Err(rejected) => panic!("{rejected:?}"),
    }
}

/// Builds a check request on behalf of `service`.
pub fn service_check_request(service: &str, address: &str, purpose: &str) -> CheckRequest {
    CheckRequest { service: service.to_owned(), ..check_request(address, purpose) }
}

pub fn email_identifiers(address: &str) -> Vec<Identifier> {
    vec![email(address)]
}
