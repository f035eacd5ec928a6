//! Three-node etcd cluster for comparison. A check maps to a key lookup, and an opt-out maps to a
//! put.

use std::fs::File;
use std::io;
use std::process::{Command, Stdio};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use prost::Message;
use tempfile::TempDir;
use test_support::KillOnDrop;
use tokio::time::{Instant, sleep, timeout};

use super::caller::{NodePool, batches, frame};
use super::delay;
use super::load::{BATCH, Load};
use super::{PEOPLE, System, Workload, free_ports, is_opted_out, people};

const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";
const TXN: &str = "/etcdserverpb.KV/Txn";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";

static BATCHES: LazyLock<Arc<[Bytes]>> = LazyLock::new(|| {
    let lookup = |person| RequestOp { range: Some(key(person)), put: None };
    batches(|people| Txn { success: people.into_iter().map(lookup).collect() })
});

/// The message types from here on are copied from etcd's `rpc.proto` and `kv.proto`. They include
/// only the fields that the benchmark uses.
#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(int64, tag = "4")]
    count: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Txn {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeRequest>,
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnResponse {
    #[prost(message, repeated, tag = "3")]
    responses: Vec<ResponseOp>,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseOp {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeResponse>,
}

#[derive(Clone, PartialEq, Message)]
struct Status {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member_id: u64,
    #[prost(uint64, tag = "4")]
    raft_term: u64,
}

pub struct Etcd {
    servers: Vec<KillOnDrop>,
    nodes: NodePool,
    _dir: TempDir,
}

impl Etcd {
    /// Starts the cluster and loads the opt-outs. Returns `None` if `etcd` is not in `PATH`.
    pub async fn start(round_trip: Duration) -> anyhow::Result<Option<Self>> {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let ports = free_ports(6)?;
        let url = |index: usize| format!("http://127.0.0.1:{}", ports[index]);
        let peers = ports[3..].iter().map(|port| delay::proxy(*port, round_trip));
        let peers = peers.collect::<io::Result<Vec<_>>>()?;
        let peer_url = |index: usize| format!("http://{}", peers[index]);
        let cluster = (0..3).map(|index| format!("n{index}={}", peer_url(index)));
        let cluster = cluster.collect::<Vec<_>>().join(",");
        let mut servers = Vec::new();
        for index in 0..3 {
            let name = format!("n{index}");
            let log = File::create(dir.path().join(format!("{name}.log")))?;
            let server = Command::new("etcd")
                .args(["--name", &name, "--initial-cluster", &cluster])
                .args(["--listen-client-urls", &url(index), "--advertise-client-urls", &url(index)])
                .args(["--listen-peer-urls", &url(index + 3)])
                .args(["--initial-advertise-peer-urls", &peer_url(index)])
                .arg("--data-dir")
                .arg(dir.path().join(&name))
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log)
                .spawn();
            match server {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                server => servers.push(KillOnDrop(server?)),
            }
        }
        let addresses = [0, 1, 2].map(|index| format!("127.0.0.1:{}", ports[index]));
        let mut etcd = Self {
            servers,
            nodes: NodePool::connect_lazy(addresses.iter().map(String::as_str))?,
            _dir: dir,
        };
        etcd.leader_first().await?;
        let leader = &etcd.nodes.connections[0][0];
        let opted_out = (0..PEOPLE).filter(|person| is_opted_out(*person));
        let puts =
            opted_out.map(|one| leader.call::<RangeResponse>(PUT, frame(&put(one.to_string()))));
        futures::future::try_join_all(puts).await?;
        Ok(Some(etcd))
    }

    pub async fn term(&self) -> anyhow::Result<u64> {
        let status = self.nodes.connections[0][0].call::<Status>(STATUS, frame(&()));
        Ok(status.await?.header.context("no header")?.raft_term)
    }

    async fn leader_first(&mut self) -> anyhow::Result<()> {
        let nodes = &mut self.nodes.connections;
        let deadline = Instant::now() + Duration::from_secs(30);
        while Instant::now() < deadline {
            for index in 0..nodes.len() {
                let status = nodes[index][0].call::<Status>(STATUS, frame(&()));
                if let Ok(Ok(status)) = timeout(Duration::from_secs(1), status).await
                    && status.header.is_some_and(|header| header.member_id == status.leader)
                {
                    nodes.swap(0, index);
                    return Ok(());
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
        anyhow::bail!("etcd did not elect a leader")
    }
}

/// Builds a put request with a value about as large as a Refrain opt-out record.
fn put(key: String) -> PutRequest {
    PutRequest { key: key.into_bytes(), value: vec![b'x'; 150] }
}

impl System for Etcd {
    fn name(&self) -> &'static str {
        "etcd"
    }

    fn load(&self, workload: Workload, callers: usize) -> Option<Load> {
        let nodes = self.nodes.clone();
        let call = move |caller: usize| {
            let (number, connection) = nodes.next_call(workload, caller);
            async move {
                match workload {
                    Workload::OptOut => {
                        let _: RangeResponse =
                            connection.call(PUT, frame(&put(format!("new{number}")))).await?;
                    }
                    Workload::BatchOptOut(_) => {
                        let puts = (0..BATCH).map(|item| put(format!("new{number}-{item}")));
                        let puts = puts.map(|put| RequestOp { range: None, put: Some(put) });
                        let txn = frame(&Txn { success: puts.collect() });
                        let batch: TxnResponse = connection.call(TXN, txn).await?;
                        ensure!(batch.responses.len() == BATCH);
                    }
                    Workload::Batch => {
                        let txn = BATCHES[usize::try_from(number % PEOPLE)?].clone();
                        let batch: TxnResponse = connection.call(TXN, txn).await?;
                        ensure!(batch.responses.len() == BATCH);
                        for (person, response) in people(number, BATCH).zip(batch.responses) {
                            verify_lookup(
                                person,
                                &response.range.context("etcd returned no range response")?,
                            )?;
                        }
                    }
                    _ => {
                        let person = number % PEOPLE;
                        verify_lookup(person, &connection.call(RANGE, frame(&key(person))).await?)?;
                    }
                }
                Ok(())
            }
        };
        let results_per_call =
            if matches!(workload, Workload::Batch | Workload::BatchOptOut(_)) { BATCH } else { 1 };
        let supported = !matches!(workload, Workload::Stream | Workload::Sync);
        supported.then(|| Load::new(callers, results_per_call, call))
    }

    fn processes(&self) -> Vec<u32> {
        self.servers.iter().map(|server| server.0.id()).collect()
    }
}

fn key(person: u64) -> RangeRequest {
    RangeRequest { key: person.to_string().into_bytes() }
}

fn verify_lookup(person: u64, response: &RangeResponse) -> anyhow::Result<()> {
    ensure!(
        (response.count == 1) == is_opted_out(person),
        "etcd returned the wrong result for a key"
    );
    Ok(())
}
