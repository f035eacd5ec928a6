//! Invariant I9: a node calls `fdatasync` before it acknowledges a log append or grants a vote. The
//! test observes the node with strace.
//!
//! Raft requires "persistent state on all servers, updated on stable storage before responding to
//! RPCs" (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", USENIX ATC
//! 2014, section 5, figure 2). The approach of checking crash consistency at the system call level
//! comes from Pillai et al. ("All File Systems Are Not Created Equal", OSDI 2014).

mod calls;
mod frames;

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use refrain::proto::v1::preference_service_client::PreferenceServiceClient;
use rustix::process::{Pid, Signal, kill_process};
use test_support::{
    LaunchOptions, Node, Runtime, TEST_TIMEOUT, channel, eventually, expect, retryable_opt_out,
    skip, token_key, until_ring_is_used,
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
    /// Attaches strace to a node. If strace cannot attach, prints a notice that the test is skipped
    /// and returns `None`.
    async fn attach(node: &Node, to: &Path) -> Option<Self> {
        let pid = node.pid().unwrap();
        let strace = Command::new("strace")
            .args(["-f", "-xx", "-s", "1048576", "-o"])
            .arg(to)
            .args(["-e", "trace=fsync,fdatasync,close,/recv,/send,read,readv,write,writev"])
            // Delay each sync by 20 ms. On a fast disk, it would otherwise complete before the
            // response even if the node did not wait for it.
            .args(["-e", "inject=fsync,fdatasync:delay_enter=20000"])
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
    let Some(trace) = Trace::attach(&node, &dir.path().join("trace")).await else {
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full upgrade"]
async fn follower_syncs_before_acknowledging_and_voting() {
    // The current version encrypts peer traffic, so strace cannot see the messages. To keep the
    // traffic in plaintext, the traced node's two peers run an older release that does not encrypt.
    let Some(previous) = std::env::var_os("TEST_PREVIOUS_BIN") else {
        skip(
            "previous",
            "cannot trace appends: set TEST_PREVIOUS_BIN to a release that does not encrypt peer \
             traffic",
        );
        return;
    };
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let mut nodes = Vec::new();
    for slot in 0..3 {
        let data = dir.path().join(format!("node{slot}"));
        let mut home = LaunchOptions { runtime: Runtime::mixed(slot), ..LaunchOptions::default() };
        if slot != 1 {
            home.program = (&previous).into();
        }
        nodes.push(Node::start_at(home, &data, &key, &["--join"], Vec::new()).await);
    }
    // Attach before the node joins, so that every peer connection is traced from its start.
    let Some(trace) = Trace::attach(&nodes[1], &dir.path().join("trace")).await else {
        return;
    };
    expect(&nodes[0].run(&["cluster", "init"]), 0);
    for node in &nodes[1..] {
        expect(&nodes[0].run(&["cluster", "add", &node.peer]), 0);
    }
    for node in &nodes {
        node.until_ready().await;
    }
    let mut client = PreferenceServiceClient::new(channel(&nodes[0].client).unwrap());
    let mut acknowledged = Vec::new();
    for at in 0..CHANGES {
        let request = retryable_opt_out(&format!("s{at}@example.com"));
        let id: uuid::Uuid = request.request_id.parse().unwrap();
        client.set_opt_out(request).await.unwrap();
        acknowledged.push(id);
    }
    // Transfer leadership between the other two nodes, so that they request the traced node's vote.
    for to in [2, 0, 2, 0] {
        let id = nodes[to].id.clone();
        expect(&nodes[1].run(&["cluster", "transfer-leader", &id]), 0);
        eventually("the node reports the new leader", || async {
            let status = nodes[1].status().await?;
            (status.leader_id == id).then_some(())
        })
        .await;
    }
    let calls = trace.end();

    let mut found = 0;
    for id in acknowledged {
        let of_change = exchanges(&calls, |message| {
            frames::is_raft_message(message, frames::APPEND) && contains(message, id.as_bytes())
        });
        // The leader may send an entry more than once.
        found += of_change.iter().filter(|exchange| exchange.sent.is_some()).count();
        assert_synced(&calls, &of_change, "an append");
    }
    assert!(found >= CHANGES, "only {found} appends were traced");
    let votes = exchanges(&calls, |message| frames::is_raft_message(message, frames::VOTE));
    let granted: Vec<Exchange> = votes.into_iter().filter(Exchange::grants).collect();
    assert!(!granted.is_empty(), "no granted vote was traced");
    for vote in granted {
        assert_synced(&calls, &[vote], "a vote");
    }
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
