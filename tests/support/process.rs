//! A harness for running nodes as child processes.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus, Output, Stdio};

use refrain_auth::{Permission, TokenHash};
use refrain_proto::v1::{
    StatusRequest, StatusResponse, cluster_service_client::ClusterServiceClient,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::Runtime;
use crate::TEST_TIMEOUT;
use crate::binary;
use crate::channel;
use crate::check;
use crate::eventually;
use crate::expect;
use crate::refrain;

/// Returns a port for a server that cannot be started on port 0. Another process may claim it
/// before it is used.
pub fn free_port() -> u16 {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().port()
}

/// The binary and listen addresses for a node. Defaults to the current build on free loopback
/// ports.
pub struct LaunchOptions {
    pub program: PathBuf,
    /// The listen address for clients.
    pub client: String,
    /// The listen address for peers.
    pub peer: String,
    /// A command prefix that wraps the binary, for example to run it in another network namespace.
    pub wrapper: Vec<String>,
    pub runtime: Runtime,
}

impl Default for LaunchOptions {
    fn default() -> Self {
        Self {
            program: binary().into(),
            client: "127.0.0.1:0".to_owned(),
            peer: "127.0.0.1:0".to_owned(),
            wrapper: Vec::new(),
            runtime: Runtime::Automatic,
        }
    }
}

/// A node process that is killed on drop.
pub struct Node {
    pub data: PathBuf,
    /// The client address, as `host:port`.
    pub client: String,
    /// The peer address, as `host:port`.
    pub peer: String,
    /// The node ID, as 16 hex digits.
    pub id: String,
    /// Environment variables for the next start.
    pub env: Vec<(String, String)>,
    wrapper: Vec<String>,
    runtime: Runtime,
    /// The binary to run on the next start.
    pub program: PathBuf,
    args: Vec<String>,
    child: Option<Child>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

pub fn serve_args(data: &Path, key: &Path) -> Vec<String> {
    let path = |path: &Path| path.display().to_string();
    ["serve", "--data", &path(data), "--token-key-file", &path(key)].map(str::to_owned).to_vec()
}

impl Node {
    /// Starts a node on free ports, passing `extra` to `refrain serve`.
    pub async fn start(data: &Path, key: &Path, extra: &[&str]) -> Self {
        Self::start_in(data, key, extra, Vec::new()).await
    }

    /// Like [`Node::start`], but also sets environment variables.
    pub async fn start_in(
        data: &Path,
        key: &Path,
        extra: &[&str],
        env: Vec<(String, String)>,
    ) -> Self {
        Self::start_at(LaunchOptions::default(), data, key, extra, env).await
    }

    /// Like `start_in`, but with a custom binary and listen addresses.
    pub async fn start_at(
        options: LaunchOptions,
        data: &Path,
        key: &Path,
        extra: &[&str],
        env: Vec<(String, String)>,
    ) -> Self {
        let started = Self::launch(options, data, serve_args(data, key), extra, env).await;
        started.unwrap_or_else(|(_, output)| panic!("the node exited during startup:\n{output}"))
    }

    /// Starts a node that generates its own keys, and waits until it is ready.
    pub async fn start_default(data: &Path, extra: &[&str]) -> Self {
        let args = ["serve", "--data", data.to_str().unwrap()].map(str::to_owned).to_vec();
        let started = Self::launch(LaunchOptions::default(), data, args, extra, Vec::new()).await;
        let node = started.unwrap();
        let ready = format!("http://{}/readyz", node.client);
        eventually("the node is ready", || async { crate::get_page(&ready).ok() }).await;
        node
    }

    /// Like [`Node::start`], but returns the exit status and the log if the node fails to start.
    pub async fn try_start(
        data: &Path,
        key: &Path,
        extra: &[&str],
    ) -> Result<Self, (ExitStatus, String)> {
        Self::launch(LaunchOptions::default(), data, serve_args(data, key), extra, Vec::new()).await
    }

    async fn launch(
        options: LaunchOptions,
        data: &Path,
        mut args: Vec<String>,
        extra: &[&str],
        env: Vec<(String, String)>,
    ) -> Result<Self, (ExitStatus, String)> {
        args.extend(extra.iter().map(|arg| (*arg).to_owned()));
        let mut node = Self {
            data: data.to_owned(),
            client: options.client,
            peer: options.peer,
            id: String::new(),
            env,
            wrapper: options.wrapper,
            runtime: options.runtime,
            program: options.program,
            args,
            child: None,
        };
        match node.try_restart().await {
            Ok(()) => Ok(node),
            Err(status) => Err((status, node.log())),
        }
    }

    /// Starts a single-node cluster and waits until it is ready.
    pub async fn start_single(dir: &TempDir) -> Self {
        let key = token_key(dir.path());
        let node = Self::start(&dir.path().join("node"), &key, &[]).await;
        node.until_ready().await;
        node
    }

    /// Kills the process if it is running, and restarts it on the same ports.
    pub async fn restart(&mut self) {
        let started = self.try_restart().await;
        assert!(started.is_ok(), "the node exited during startup:\n{}", self.log());
    }

    /// Like `restart`, but returns the exit status if the node fails to start.
    pub async fn try_restart(&mut self) -> Result<(), ExitStatus> {
        self.kill();
        let ready_file = self.data.with_extension("ready.json");
        let _ = std::fs::remove_file(&ready_file);
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.data.with_extension("log"))
            .unwrap();
        let program = self.program.display().to_string();
        let mut command_line = self.wrapper.iter().chain([&program]);
        let child = self
            .runtime
            .command(command_line.next().unwrap())
            .args(command_line)
            .args(&self.args)
            .envs(self.env.iter().cloned())
            .args(["--listen", &self.client, "--peer-listen", &self.peer])
            .arg("--ready-file")
            .arg(&ready_file)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.child = Some(child);
        let ready: Value = eventually("the node listens", || {
            let ended = self.ended();
            let read = std::fs::read(&ready_file).ok();
            let ready = read.and_then(|bytes| serde_json::from_slice(&bytes).ok());
            async move { ended.map(Err).or(ready.map(Ok)) }
        })
        .await?;
        let text = |key: &str| ready[key].as_str().unwrap().to_owned();
        self.client = text("client");
        self.peer = text("peer");
        self.id = text("node_id");
        Ok(())
    }

    /// Sends SIGKILL to simulate a crash.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Sends SIGSTOP and waits until the process has stopped. The wait is needed because some
    /// threads can keep running briefly after the signal is sent.
    pub fn pause(&self) {
        use rustix::process::{Signal, WaitId, WaitIdOptions, kill_process, waitid};
        let pid = self.pid().expect("the node should be running");
        kill_process(pid, Signal::STOP).unwrap();
        waitid(WaitId::Pid(pid), WaitIdOptions::STOPPED).unwrap();
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub async fn terminate(&mut self) -> ExitStatus {
        let pid = self.pid().expect("the node should be running");
        let mut child = self.child.take().expect("the node should be running");
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        eventually("the node stops", || {
            let ended = child.try_wait().unwrap();
            async move { ended }
        })
        .await
    }

    /// Returns the process ID, or `None` after `kill` or `terminate`.
    pub fn pid(&self) -> Option<rustix::process::Pid> {
        self.child.as_ref().map(rustix::process::Pid::from_child)
    }

    pub fn is_running(&mut self) -> bool {
        self.child.is_some() && self.ended().is_none()
    }

    /// Returns the exit status if the process has exited on its own.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.as_mut()?.try_wait().unwrap()
    }

    /// Returns the node's stdout and stderr across all restarts.
    pub fn log(&self) -> String {
        // Skip the log if it is a named pipe, because reading it would block.
        let log = Some(self.data.with_extension("log")).filter(|log| log.is_file());
        let text = log.map(std::fs::read_to_string);
        text.and_then(Result::ok).unwrap_or_default()
    }

    /// Waits until the node can serve a check.
    pub async fn until_ready(&self) {
        eventually("the node is ready", || async {
            check(&self.client, "nobody@example.com").await.ok()
        })
        .await;
    }

    pub fn run(&self, args: &[&str]) -> Output {
        refrain(&self.client, args)
    }

    /// Returns the cluster status as reported by this node.
    pub async fn status(&self) -> Option<StatusResponse> {
        let mut client = ClusterServiceClient::new(channel(&self.client)?);
        client.status(StatusRequest {}).await.ok().map(tonic::Response::into_inner)
    }
}

/// Writes a key file that contains the hex value `byte` repeated 32 times. The file has mode 0600.
pub fn write_key(path: &Path, byte: &str) {
    write_secret(path, &byte.repeat(32));
}

/// Writes a file with mode 0600.
pub fn write_secret(path: &Path, content: &str) {
    std::fs::write(path, content).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).unwrap();
}

/// Returns the TOML configuration for a principal whose access token is its name.
pub fn principal(name: &str, permissions: &[Permission]) -> String {
    let hash = TokenHash::of(name.as_bytes()).to_hex();
    let permissions: Vec<_> = permissions.iter().map(ToString::to_string).collect();
    format!(
        "[[principal]]\n\
         name = \"{name}\"\n\
         token_sha256 = \"{hash}\"\n\
         [[principal.grant]]\n\
         permissions = {permissions:?}\n"
    )
}

pub fn token_key(dir: &Path) -> PathBuf {
    let path = dir.join("token.key");
    write_key(&path, "5b");
    path
}

pub struct Cluster {
    /// The parent of the nodes' data directories.
    pub dir: TempDir,
    pub nodes: Vec<Node>,
    /// The binary that newly spawned nodes run.
    pub program: PathBuf,
    extra: Vec<String>,
}

impl Cluster {
    /// Starts a cluster of `size` voters, passing `extra` to `refrain serve`.
    pub async fn start(size: usize, extra: &[&str]) -> Self {
        Self::start_as(binary(), size, extra).await
    }

    /// Like `start`, but runs the given binary.
    pub async fn start_as(program: &Path, size: usize, extra: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        token_key(dir.path());
        let extra = extra.iter().map(|arg| (*arg).to_owned()).collect();
        let mut cluster = Self { dir, nodes: Vec::new(), program: program.to_owned(), extra };
        for _ in 0..size {
            cluster.spawn().await;
        }
        if let [first, others @ ..] = &cluster.nodes[..] {
            let timeout = format!("--timeout={}s", TEST_TIMEOUT.as_secs());
            expect(&first.run(&["cluster", "init", &timeout]), 0);
            for node in others {
                expect(&first.run(&["cluster", "add", &node.peer, &timeout]), 0);
            }
        }
        for node in &cluster.nodes {
            node.until_ready().await;
        }
        cluster
    }

    /// Starts a node without adding it to the cluster, and returns its index in `nodes`.
    pub async fn spawn(&mut self) -> usize {
        let index = self.nodes.len();
        let data = self.dir.path().join(format!("node{index}"));
        let mut extra: Vec<&str> = vec!["--join"];
        extra.extend(self.extra.iter().map(String::as_str));
        let key = self.dir.path().join("token.key");
        let options = LaunchOptions {
            program: self.program.clone(),
            runtime: Runtime::mixed(index),
            ..LaunchOptions::default()
        };
        let node = Node::start_at(options, &data, &key, &extra, Vec::new()).await;
        self.nodes.push(node);
        index
    }

    /// Waits until a majority agrees on the leader, and returns the leader's index in `nodes`.
    pub async fn leader(&self) -> usize {
        eventually("a leader is elected", || async {
            let mut votes = vec![0; self.nodes.len()];
            for node in &self.nodes {
                let Some(status) = node.status().await else {
                    continue;
                };
                if let Some(index) = self.nodes.iter().position(|n| n.id == status.leader_id) {
                    votes[index] += 1;
                }
            }
            votes.iter().position(|votes| votes * 2 > self.nodes.len())
        })
        .await
    }
}

/// Waits until the node's log has switched to the write-ahead ring, and returns the ring's path.
pub async fn until_ring_is_used(node: &Node) -> PathBuf {
    let ring = node.data.join("log.ring");
    eventually("the write-ahead ring exists", || async { ring.exists().then_some(()) }).await;
    ring
}
