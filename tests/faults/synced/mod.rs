//! Invariant I9: a node calls `fdatasync` before it acknowledges a log append or grants a vote. The
//! tests observe and delay the node's system calls with strace.
//!
//! Raft requires "persistent state on all servers, updated on stable storage before responding to
//! RPCs" (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", USENIX ATC
//! 2014, section 5, figure 2). The approach of checking crash consistency at the system call level
//! comes from Pillai et al. ("All File Systems Are Not Created Equal", OSDI 2014).

mod calls;
mod frames;

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use refrain::proto::v1::{
    TransferLeaderRequest, cluster_service_client::ClusterServiceClient,
    preference_service_client::PreferenceServiceClient,
};
use rustix::process::{Pid, Signal, kill_process};
use test_support::{
    Cluster, Node, TEST_TIMEOUT, channel, eventually, retryable_opt_out, skip, until_ring_is_used,
};

use self::{
    calls::{Syscall, read},
    frames::{Exchange, exchanges},
};

/// Number of writes to trace.
const CHANGES: usize = 20;

/// An strace process attached to a node.
struct Trace {
    strace: Child,
    to: std::path::PathBuf,
}

impl Trace {
    /// Attaches strace to a node, and delays each of its syncs. If strace cannot attach, prints a
    /// notice that the test is skipped and returns `None`.
    async fn attach(node: &Node, to: &Path, delay: Duration) -> Option<Self> {
        let pid = node.pid().unwrap();
        let strace = Command::new("strace")
            .args(["-f", "-xx", "-s", "1048576", "-o"])
            .arg(to)
            .args(["-e", "trace=fsync,fdatasync,close,/recv,/send,read,readv,write,writev"])
            .args(["-e", &format!("inject=fsync,fdatasync:delay_enter={}", delay.as_micros())])
            .args(["-p", &pid.as_raw_nonzero().to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(std::fs::File::create(to.with_extension("notes")).unwrap())
            .spawn();
        let mut strace = match strace {
            Ok(strace) => strace,
            Err(error) => {
                skip("strace", &format!("cannot trace system calls: {error}"));
                return None;
            }
        };
        // Output appears once strace has attached to all threads. If attaching is denied, strace
        // exits.
        let began = Instant::now();
        while std::fs::metadata(to).map_or(0, |file| file.len()) == 0 {
            if strace.try_wait().unwrap().is_some() {
                let notes = std::fs::read_to_string(to.with_extension("notes")).unwrap();
                skip("strace", &format!("cannot trace system calls: {notes}"));
                return None;
            }
            assert!(began.elapsed() < TEST_TIMEOUT, "strace produced no output");
            // Trigger some system calls in the node.
            let _ = node.status().await;
        }
        let to = to.to_owned();
        Some(Self { strace, to })
    }

    /// Stops tracing and returns the parsed system calls.
    fn end(mut self) -> Vec<Syscall> {
        kill_process(Pid::from_child(&self.strace), Signal::INT).unwrap();
        self.strace.wait().unwrap();
        read(&std::fs::read_to_string(&self.to).unwrap())
    }
}

/// Asserts that, for each response, an fsync began after the request arrived and completed before
/// the response was sent.
///
/// `exchanges` may contain several copies of the same request. The node only needs to sync the
/// first copy, so every response is compared with the earliest arrival.
fn assert_synced(calls: &[Syscall], exchanges: &[Exchange], label: &str) {
    let Some(arrived) = exchanges.iter().map(|exchange| exchange.arrived).min() else {
        return;
    };
    for sent in exchanges.iter().filter_map(|exchange| exchange.sent) {
        let synced = calls[arrived..sent].iter().any(|call| match call {
            Syscall::Synced { began } => *began > arrived,
            _ => false,
        });
        assert!(
            synced,
            "I9 is violated: {label} was acknowledged (call {sent} of the trace) without an fsync \
             after the request arrived (call {arrived})"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_syncs_before_acknowledging() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_single(&dir).await;
    until_ring_is_used(&node).await;
    // On a fast disk, a sync would complete before the response even if the node did not wait.
    let delay = Duration::from_millis(20);
    let Some(trace) = Trace::attach(&node, &dir.path().join("trace"), delay).await else {
        return;
    };
    let mut client = PreferenceServiceClient::new(channel(&node.client).unwrap());
    let mut request_ids = Vec::new();
    for at in 0..CHANGES {
        let request = retryable_opt_out(&format!("s{at}@example.com"));
        let id = request.request_id.clone().into_bytes();
        client.set_opt_out(request).await.unwrap();
        request_ids.push(id);
    }
    // A response can arrive before strace has logged it, so the last write is not checked.
    let last = retryable_opt_out("last@example.com");
    client.set_opt_out(last).await.unwrap();
    let calls = trace.end();
    for id in request_ids {
        let found = exchanges(&calls, |message| contains(message, &id));
        let is_answered = matches!(found[..], [Exchange { sent: Some(_), .. }]);
        assert!(is_answered, "expected exactly one request and response per write");
        assert_synced(&calls, &found, "a change");
    }
}

/// Peer traffic is encrypted, so this test cannot match messages with syncs. In a cluster of two
/// voters, however, every commit and election needs the follower, and must wait for its slow disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_syncs_before_acknowledging_and_voting() {
    const DELAY: Duration = Duration::from_millis(400);
    let timing = ["--election-timeout-min-ms=3000", "--election-timeout-max-ms=4000"];
    let cluster = Cluster::start(2, &timing).await;
    let leader = cluster.leader().await;
    let (fast, slow) = (&cluster.nodes[leader], &cluster.nodes[1 - leader]);
    let Some(trace) = Trace::attach(slow, &cluster.dir.path().join("trace"), DELAY).await else {
        return;
    };
    let mut client = PreferenceServiceClient::new(channel(&fast.client).unwrap());
    for at in 0..5 {
        let began = Instant::now();
        client.set_opt_out(retryable_opt_out(&format!("s{at}@example.com"))).await.unwrap();
        assert!(began.elapsed() >= DELAY, "I9 is violated: an append did not wait for its sync");
    }
    for _ in 0..2 {
        transfer_leadership(fast, slow).await;
        // Let the slow node finish its syncs, so that they cannot delay the vote.
        client.set_opt_out(retryable_opt_out("last@example.com")).await.unwrap();
        let election = transfer_leadership(slow, fast).await;
        assert!(election >= DELAY, "I9 is violated: a vote did not wait for its sync");
    }
    trace.end();
}

/// Returns the time until `to` has won the election, which excludes its first commit.
async fn transfer_leadership(from: &Node, to: &Node) -> Duration {
    let mut client = ClusterServiceClient::new(channel(&from.client).unwrap());
    let began = Instant::now();
    let transfer = client.transfer_leader(TransferLeaderRequest { node_id: to.id.clone() });
    let elected = eventually("the target leads", || async {
        (to.status().await?.leader_id == to.id).then(|| began.elapsed())
    });
    let (transferred, elapsed) = tokio::join!(transfer, elected);
    transferred.unwrap();
    elapsed
}

#[test]
#[should_panic(expected = "I9 is violated")]
fn sync_started_before_request_is_insufficient() {
    let received = |stream| Syscall::Received {
        descriptor: 9,
        bytes: vec![0, 0, 1, 0, 0, 0, 0, 0, stream, 7],
    };
    let headers = Syscall::Sends { descriptor: 9, bytes: vec![0, 0, 0, 1, 0, 0, 0, 0, 1] };
    let calls = [Syscall::Syncs, received(1), Syscall::Synced { began: 0 }, headers];
    let found = exchanges(&calls, |message| message == [7]);
    assert_eq!(found.len(), 1);
    assert_synced(&calls, &found, "a change");
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|window| window == part)
}
