//! A cluster that is configured to accept gates, and `refrain gate` sidecar processes.

use std::process::Command;

use refrain_client::{Client, ClientBuilder};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::Cluster;
use crate::KillOnDrop;
use crate::TEST_TIMEOUT;
use crate::binary;
use crate::expect;
use crate::get_page;
use crate::refrain;
use crate::write_key;

pub struct Gated {
    /// The cluster, whose nodes accept both TLS and plaintext connections.
    pub cluster: Cluster,
    keys: TempDir,
}

/// A `refrain gate` process that is killed on drop.
pub struct Sidecar {
    child: KillOnDrop,
    pub address: String,
}

impl Gated {
    pub async fn start(size: usize) -> Self {
        Self::with_peer_key(size, "6c").await
    }

    /// Starts a cluster whose peer key is the hex byte `byte` repeated. Pass `5b` to make the peer
    /// key equal to the token key.
    pub async fn with_peer_key(size: usize, byte: &str) -> Self {
        Self::launch(size, byte, &[]).await
    }

    /// Starts a cluster whose nodes have additional flags.
    pub async fn with_flags(size: usize, extra: &[&str]) -> Self {
        Self::launch(size, "6c", extra).await
    }

    async fn launch(size: usize, byte: &str, extra: &[&str]) -> Self {
        let keys = tempfile::tempdir().unwrap();
        let file = |name| keys.path().join(name).display().to_string();
        expect(&refrain("", &["cert", "localhost", "127.0.0.1", "--folder", &file("")]), 0);
        write_key(file("peer.key").as_ref(), byte);
        let (certificate, key) = (file("localhost.pem"), file("peer.key"));
        let flags = ["--insecure", "--tls-cert", &certificate, "--peer-key-file", &key];
        let cluster = Cluster::start(size, &[&flags, extra].concat()).await;
        Self { cluster, keys }
    }

    fn endpoints(&self) -> Vec<String> {
        self.cluster.nodes.iter().map(|node| format!("https://{}", node.client)).collect()
    }

    /// Returns the CLI flags for connecting to the nodes over TLS.
    pub fn flags(&self) -> [String; 2] {
        [
            format!("--endpoint={}", self.endpoints().join(",")),
            format!("--ca-file={}/ca.pem", self.keys.path().display()),
        ]
    }

    pub fn client(&self) -> ClientBuilder {
        Client::builder()
            .endpoints(self.endpoints())
            .authorities(std::fs::read(self.keys.path().join("ca.pem")).unwrap())
            .deadline(TEST_TIMEOUT)
    }

    /// Returns the standard error of all sidecars.
    pub fn sidecar_log(&self) -> String {
        std::fs::read_to_string(self.keys.path().join("log")).unwrap()
    }

    pub fn sidecar(&self, more: &[&str]) -> Sidecar {
        let mut command = Command::new(binary());
        command
            .args(["gate", "--listen=127.0.0.1:0", "--timeout=30s"])
            .args(self.flags())
            .args(more);
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.keys.path().join("log"))
            .unwrap();
        let (child, output) = KillOnDrop::spawn_and_read_line(command.stderr(log));
        let address = output
            .split_whitespace()
            .find_map(|word| word.strip_prefix("http://"))
            .unwrap_or_default()
            .to_owned();
        assert!(!address.is_empty(), "{}", self.sidecar_log());
        Sidecar { child, address }
    }
}

impl Sidecar {
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child.0), signal).unwrap();
    }

    /// Returns the number of checks that the sidecar has decided locally.
    pub fn decided(&self) -> u64 {
        let page = get_page(&format!("http://{}/metrics", self.address)).unwrap();
        page.lines()
            .find_map(|line| line.strip_prefix("refrain_gate_checks_total{by=\"gate\"} "))
            .unwrap()
            .parse()
            .unwrap()
    }
}
