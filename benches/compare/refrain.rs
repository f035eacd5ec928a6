//! Three-node Refrain cluster with default settings.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use futures::{StreamExt as _, stream};
use refrain::proto::v1::{
    BatchWriteItem, BatchWriteRequest, preference_service_client::PreferenceServiceClient,
};
use test_support::{
    Cluster, LaunchOptions, Node, binary, channel, check, get_page, opt_out_through,
};

use super::caller::NodePool;
use super::load::Load;
use super::{PEOPLE, System, Workload, delay, free_ports, is_opted_out, requests};

const PEER_MESSAGES: &str = "refrain_peer_messages_total";

pub struct Refrain {
    name: String,
    cluster: Cluster,
    nodes: NodePool,
    /// The largest number of items in a batch write.
    max_batch_writes: usize,
}

impl Refrain {
    /// Starts one cluster for the current build and one for each of `binaries`. Each additional
    /// cluster is named after its file, or after the full path if that name is already in use.
    pub async fn start_all(
        binaries: &[PathBuf],
        round_trip: Duration,
    ) -> anyhow::Result<Vec<Self>> {
        let mut clusters = vec![Self::start("refrain".to_owned(), binary(), round_trip).await?];
        for binary in binaries {
            let program = binary.canonicalize();
            let program = program.with_context(|| format!("--binary {}", binary.display()))?;
            let file_name = binary.file_name().unwrap_or_default().to_string_lossy();
            let name = if clusters.iter().any(|cluster| cluster.name == file_name) {
                program.display().to_string()
            } else {
                file_name.into_owned()
            };
            clusters.push(Self::start(name, &program, round_trip).await?);
        }
        Ok(clusters)
    }

    pub async fn start(name: String, program: &Path, round_trip: Duration) -> anyhow::Result<Self> {
        Self::with_nodes(3, name, program, round_trip).await
    }

    pub async fn with_nodes(
        count: usize,
        name: String,
        program: &Path,
        round_trip: Duration,
    ) -> anyhow::Result<Self> {
        let mut cluster = Cluster::start_as(program, 0, &[]).await;
        for port in free_ports(count)? {
            let advertised = delay::proxy(port, round_trip)?;
            let options = LaunchOptions {
                program: program.to_owned(),
                peer: format!("127.0.0.1:{port}"),
                ..LaunchOptions::default()
            };
            let [data, key] =
                [&port.to_string(), "token.key"].map(|name| cluster.dir.path().join(name));
            let flags = ["--join", "--peer-advertise", &advertised];
            let node = Node::start_at(options, &data, &key, &flags, Vec::new()).await;
            let output = match cluster.nodes.first() {
                Some(first) => first.run(&["cluster", "add", &advertised]),
                None => node.run(&["cluster", "init"]),
            };
            anyhow::ensure!(output.status.success(), "{output:?}");
            node.until_ready().await;
            cluster.nodes.push(node);
        }
        let leader = cluster.leader().await;
        cluster.nodes.swap(0, leader);
        let channel = channel(&cluster.nodes[0].client);
        let channel =
            channel.ok_or_else(|| anyhow::anyhow!("the leader has no valid client address"))?;
        let client = PreferenceServiceClient::new(channel);
        let opt_out = async |person| {
            opt_out_through(&mut client.clone(), &requests::address(person)).await;
        };
        let opted_out = stream::iter((0..PEOPLE).filter(|person| is_opted_out(*person)));
        opted_out.for_each_concurrent(64, opt_out).await;
        // The items are invalid, so they write nothing.
        let mut max_batch_writes = 0;
        for size in [100, 1_000] {
            let items = vec![BatchWriteItem::default(); size];
            let request = BatchWriteRequest { namespace: String::new(), items };
            if client.clone().batch_write(request).await.is_ok() {
                max_batch_writes = size;
            }
        }
        Ok(Self {
            name,
            max_batch_writes,
            nodes: NodePool::connect_lazy(cluster.nodes.iter().map(|node| &*node.client))?,
            cluster,
        })
    }

    pub fn leader_address(&self) -> &str {
        &self.cluster.nodes[0].client
    }

    /// Runs the cluster's own binary as a client of the leader, and returns its output.
    pub fn run(&self, args: &[&str]) -> anyhow::Result<Vec<u8>> {
        let endpoint = ["--endpoint", self.leader_address()];
        let mut command = Command::new(&self.cluster.program);
        let output = command.args(args).args(endpoint).output()?;
        anyhow::ensure!(output.status.success(), "{output:?}");
        Ok(output.stdout)
    }

    pub async fn term(&self) -> anyhow::Result<u64> {
        let status = self.cluster.nodes[0].status().await;
        Ok(status.context("the node returned no status")?.term)
    }

    /// Imports a list, and waits until every node has applied it.
    pub async fn import(&self, list: &Path) -> anyhow::Result<()> {
        let list = list.display().to_string();
        self.run(&["import", &list, "--purpose", "sale"])?;
        for node in &self.cluster.nodes {
            check(&node.client, "ada@example.com").await?;
        }
        Ok(())
    }

    /// Returns the number of peer messages so far, summed over all nodes and labels. Returns `None`
    /// if a node's metrics are unavailable or the binary does not export the counter.
    pub fn peer_messages(&self) -> Option<f64> {
        let mut total = None;
        for node in &self.cluster.nodes {
            let page = get_page(&format!("http://{}/metrics", node.client)).ok()?;
            for line in page.lines() {
                if line.split(['{', ' ']).next() == Some(PEER_MESSAGES) {
                    let (_, value) = line.rsplit_once(' ')?;
                    total = Some(total.unwrap_or(0.0) + value.parse::<f64>().ok()?);
                }
            }
        }
        total
    }
}

impl System for Refrain {
    fn name(&self) -> &str {
        &self.name
    }

    fn load(&self, workload: Workload, callers: usize) -> Option<Load> {
        let is_supported = workload != Workload::Sync
            && !matches!(workload, Workload::BatchOptOut(size) if size > self.max_batch_writes);
        is_supported.then(|| requests::load(&self.nodes, true, workload, callers))
    }

    fn processes(&self) -> Vec<u32> {
        let nodes = self.cluster.nodes.iter();
        let processes = nodes.filter_map(|node| node.pid()?.as_raw_nonzero().get().try_into().ok());
        processes.collect()
    }
}
