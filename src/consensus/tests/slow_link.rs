//! Follower catch-up over a low-bandwidth link.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use refrain_domain::{
    Body, Decision, IdentifierType, ImportChunk, ImportRow, Namespace, PurposeName, SubjectToken,
    Token,
};
use refrain_net::{Connection, Connector};
use refrain_storage::{
    log::{Log as _, MemoryLog},
    memory::MemoryFiles,
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::cluster::{Node, TIMEOUT, default_deadline, operator};
use super::proposals::{proposal, request_id};
use crate::limits::RETAINED_LOG_ENTRIES;

/// Maximum number of bytes accepted per write.
const MAX_WRITE_BYTES: usize = 16 << 10;

/// A connection whose writes are throttled to `bytes_per_second`.
struct Throttled<T> {
    io: T,
    bytes_per_second: Arc<AtomicU32>,
    busy: Option<Pin<Box<Sleep>>>,
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Throttled<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(busy) = &mut self.busy {
            ready!(busy.poll_unpin(cx));
            self.busy = None;
        }
        let piece = &bytes[..bytes.len().min(MAX_WRITE_BYTES)];
        let written = ready!(Pin::new(&mut self.io).poll_write(cx, piece))?;
        let delay =
            Duration::from_secs(written as u64) / self.bytes_per_second.load(Ordering::Relaxed);
        self.busy = Some(Box::pin(sleep(delay)));
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Throttled<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

fn slow(bytes_per_second: Arc<AtomicU32>) -> Connector {
    Connector::new(move |address| {
        let bytes_per_second = Arc::clone(&bytes_per_second);
        Box::pin(async move {
            let io = Connector::tcp().connect(address).await?;
            let slow = Throttled { io, bytes_per_second, busy: None };
            Ok(Connection::new(slow, None))
        })
    })
}

/// Returns enough import rows for a command of about 90 KiB.
fn rows(chunk: u64) -> Vec<ImportRow> {
    let row = |n: u64| ImportRow::OptOut {
        tokens: vec![SubjectToken::new(
            IdentifierType::parse("email").unwrap(),
            Token { generation: 1, bytes: u128::from(chunk << 32 | n << 1 | 1).to_be_bytes() },
        )],
        purposes: ["analytics", "marketing", "sharing", "profiling"]
            .map(|name| PurposeName::parse(name).unwrap())
            .to_vec(),
        expressed_at: None,
        children: Vec::new(),
        is_bounce: false,
    };
    (0..1_000).map(row).collect()
}

/// Starts a single-node cluster whose outgoing connections are throttled, and imports `chunks`
/// commands.
async fn slow_leader(
    bytes_per_second: Arc<AtomicU32>,
    chunks: u64,
    snapshot_log_bytes: u64,
) -> Node {
    let connector = slow(bytes_per_second);
    let leader = Node::start_with_connector(
        "127.0.0.1:0",
        MemoryLog::new(),
        MemoryFiles::new(),
        7,
        snapshot_log_bytes,
        connector,
    )
    .await;
    leader.consensus.init(default_deadline()).await.unwrap();
    leader.ready().await;
    let import_id = request_id();
    for chunk in 0..chunks {
        let chunk = ImportChunk {
            import_id,
            namespace: Namespace::default_namespace(),
            schema_version: 0,
            first_row: chunk * 1_000,
            rows: rows(chunk),
            list: None,
            complete: None,
        };
        let imported = proposal(Body::ImportChunk(chunk));
        leader.consensus.write(imported, default_deadline()).await.unwrap();
    }
    leader
}

/// Commits enough entries for a purge, and builds a snapshot.
async fn outgrow_log(leader: &Node) {
    let core = &leader.consensus;
    // Concurrent writes would share entries.
    for _ in 0..=2 * RETAINED_LOG_ENTRIES {
        leader.write(1).await.unwrap();
    }
    let index = core.replica.progress().borrow().index;
    // Raft ignores the request while it builds an earlier snapshot.
    let built = async {
        while core.snapshots.position() < index {
            core.raft.trigger().snapshot().await.unwrap();
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, built).await.unwrap();
}

async fn until(condition: impl Fn() -> bool) {
    let deadline = default_deadline();
    while !condition() {
        assert!(tokio::time::Instant::now() < deadline, "timed out");
        sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_after_a_snapshot_in_transit_are_not_purged() {
    let rate = Arc::new(AtomicU32::new(32 << 10));
    let leader = slow_leader(Arc::clone(&rate), 10, 128 << 10).await;
    let purged = || leader.log.ends().purged.map_or(0, |(_, index)| index);
    outgrow_log(&leader).await;
    until(|| purged() > 0).await;
    let sent = leader.consensus.snapshots.position();
    let follower = Node::start(7).await;
    let mut adding = leader.consensus.add(follower.peer.clone(), true, operator());
    adding.next().await.unwrap().unwrap();
    let members = [follower.consensus.node_id()];
    let holds = leader.consensus.peers.log_holds();
    until(|| holds.purgeable(&members).is_some()).await;
    // One round fits into the recent entries, which every member keeps.
    outgrow_log(&leader).await;
    outgrow_log(&leader).await;
    until(|| purged() >= sent).await;
    assert_eq!(purged(), sent);
    rate.store(u32::MAX, Ordering::Relaxed);
    while let Some(step) = adding.next().await {
        step.unwrap();
    }
    assert_eq!(follower.decide(1).await, Ok(Decision::Deny));
    // The entries are purged once the follower has them and newer ones fill the log.
    outgrow_log(&leader).await;
    until(|| purged() > sent).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full cluster"]
async fn lagging_follower_catches_up_over_slow_link() {
    // At this rate, sending one full replication message takes longer than the heartbeat interval.
    let leader = slow_leader(Arc::new(AtomicU32::new(2 << 20)), 40, 64 << 20).await;
    let log = leader.consensus.status(default_deadline()).await.members[0]
        .report
        .as_ref()
        .unwrap()
        .log_bytes;
    assert!(log > 2 << 20, "a log of {log} bytes fits in one message");
    let follower = Node::start(7).await;
    let catch_up = async {
        let mut adding = leader.consensus.add(follower.peer.clone(), true, operator());
        while let Some(step) = adding.next().await {
            step.unwrap();
        }
        let behind = *leader.consensus.committed().borrow();
        let mut committed = follower.consensus.committed();
        committed.wait_for(|revision| *revision >= behind).await.unwrap();
    };
    tokio::time::timeout(TIMEOUT, catch_up).await.expect("the follower did not catch up");
    leader.write(1).await.unwrap();
    assert_eq!(follower.decide(1).await, Ok(Decision::Deny));
}
