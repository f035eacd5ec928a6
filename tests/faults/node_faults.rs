//! Faults that involve disks, fsync, log output, membership changes, snapshots and log compaction.

use std::fs::File;
use std::time::{Duration, Instant};

use refrain::proto::v1::Member;
use test_support::{
    TEST_TIMEOUT, eventually,
    invariants::history::{FailClosedReason, Node},
};
use tokio::time::sleep;

use crate::blocked_output::Pipe;
use crate::harness::ON_DISK;
use crate::links::LinkState;
use crate::nemesis::Nemesis;

/// Free space in bytes at which a node keeps running but stops accepting writes.
const LOW_SPACE_BYTES: u64 = 48 << 20;
/// Time allowed for a node to react to a failed fsync on an overloaded machine.
const DETECTION_DELAY: Duration = Duration::from_millis(200);
/// Maximum time to wait for a node to exit after its disk fills up. The node exits only when it
/// next needs more space.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

impl Nemesis {
    pub(crate) async fn nearly_full(&mut self, since: u64) -> String {
        let disk = self.harness.disk.as_ref().expect("this fault requires the tmpfs");
        disk.set_free_space(LOW_SPACE_BYTES);
        let duration = self.random_duration(1_500..3_000);
        self.hold_fault(duration, since).await;
        self.harness.disk.as_ref().expect("this fault requires the tmpfs").restore_size();
        format!("{LOW_SPACE_BYTES} bytes free on node {ON_DISK} for {duration:?}")
    }

    pub(crate) async fn full(&mut self, since: u64) -> String {
        let disk = self.harness.disk.as_ref().expect("this fault requires the tmpfs");
        disk.set_free_space(0);
        self.harness.record.lock().burst = true;
        let began = Instant::now();
        while self.harness.is_running(ON_DISK) && began.elapsed() < EXIT_TIMEOUT {
            sleep(Duration::from_millis(20)).await;
        }
        self.hold_fault(Duration::ZERO, since).await;
        self.harness.record.lock().burst = false;
        self.harness.disk.as_ref().expect("this fault requires the tmpfs").restore_size();
        if self.harness.is_running(ON_DISK) {
            return format!("node {ON_DISK} kept running");
        }
        self.harness.mark_down(ON_DISK);
        self.harness.restart(ON_DISK).await;
        format!("node {ON_DISK} exited")
    }

    pub(crate) async fn failed_sync(&mut self, since: u64) -> String {
        let node = self.victim().await;
        let trigger = self.harness.fail_sync_trigger(node);
        File::create(&trigger).unwrap();
        // The clients keep writing, so the node will call fsync soon. The fault injection shim
        // fails that call and deletes the trigger file.
        let began = Instant::now();
        while trigger.exists() {
            assert!(began.elapsed() < TEST_TIMEOUT, "node {node} never called fsync");
            sleep(Duration::from_millis(5)).await;
        }
        sleep(DETECTION_DELAY).await;
        let (window, from) = {
            let mut record = self.harness.record.lock();
            let window = record.begin_fail_closed(node, FailClosedReason::BrokenDisk);
            (window, record.history.ticks)
        };
        while self.harness.is_running(node) {
            assert!(
                began.elapsed() < TEST_TIMEOUT,
                "node {node} kept running after a failed fsync, which may have lost its writes"
            );
            sleep(Duration::from_millis(20)).await;
        }
        // Although the node has already exited, wait until the clients have tried to call it. The
        // coverage check requires calls during every period in which a node must fail closed.
        self.wait_for_probes(node, from).await;
        self.harness.record.lock().end_fail_closed(node, window);
        self.harness.mark_down(node);
        self.hold_fault(Duration::ZERO, since).await;
        self.harness.restart(node).await;
        format!("node {node}")
    }

    pub(crate) async fn blocked_log(&mut self, since: u64) -> String {
        let node = self.victim().await;
        self.harness.stop(node).await;
        let log = self.harness.node(node).data.with_extension("log");
        let saved_log = log.with_extension("log-before");
        std::fs::rename(&log, &saved_log).unwrap();
        let pipe = Pipe::create(&log);
        let chatty = ("REFRAIN_LOG".to_owned(), "debug".to_owned());
        self.harness.node_mut(node).env.push(chatty);
        self.harness.restart(node).await;
        eventually("the pipe is full", || async { pipe.full().await.then_some(()) }).await;
        // The node must keep serving while its log output is blocked.
        self.harness.wait_until_serving().await;
        let duration = self.random_duration(500..1_500);
        self.hold_fault(duration, since).await;
        self.harness.wait_until_serving().await;
        self.harness.stop(node).await;
        self.harness.node_mut(node).env.pop();
        drop(pipe);
        std::fs::rename(&saved_log, &log).unwrap();
        self.harness.restart(node).await;
        format!("node {node} for {duration:?}")
    }

    pub(crate) async fn membership(&mut self, since: u64) -> String {
        let members = self.harness.members();
        let leader = self.harness.leader().await;
        let cut = *members.iter().find(|node| **node != leader).unwrap();
        let link_states = self.link_states(cut, LinkState::Blackholed, LinkState::Blackholed);
        self.harness.links.set(link_states);
        let slots = self.harness.slots();
        let fresh = (0..slots).filter(|slot| !members.contains(slot));
        let fresh: Vec<Node> = fresh.collect();
        for node in &fresh {
            self.harness.add(leader, *node).await;
        }
        self.hold_fault(Duration::from_millis(300), since).await;
        // Remove two nodes, starting with the leader if possible. Keep the node with the dedicated
        // disk, because disk faults need it.
        let mut removed = self.harness.members();
        removed.retain(|node| ![cut, ON_DISK].contains(node));
        removed.sort_by_key(|node| *node != leader);
        removed.truncate(2);
        let through = self.harness.members();
        let stays = |node: &&Node| **node != cut && !removed.contains(node);
        let through = *through.iter().find(stays).unwrap();
        for node in &removed {
            self.harness.remove(through, *node);
        }
        self.hold_fault(Duration::from_millis(300), since).await;
        self.harness.links.open();
        if fresh.is_empty() {
            for node in &removed {
                self.harness.add(through, *node).await;
            }
        }
        format!("node {cut} isolated, nodes {fresh:?} added, nodes {removed:?} removed")
    }

    /// Runs the burst writers, which generate extra write load, until at least `min_writes` writes
    /// are acknowledged and the leader's status satisfies `done`.
    async fn burst_until(
        &mut self,
        description: &str,
        done: impl Fn(&Member) -> bool,
        min_writes: usize,
    ) {
        let before = self.harness.record.lock().acknowledged();
        self.harness.record.lock().burst = true;
        let began = Instant::now();
        loop {
            let leader = self.harness.leader().await;
            let status = self.harness.status(leader).await;
            let id = &self.harness.node(leader).id;
            let members = status.map_or_else(Vec::new, |status| status.members);
            let own = members.iter().find(|member| member.node_id == *id);
            let written = self.harness.record.lock().acknowledged() - before;
            if written >= min_writes && own.is_some_and(&done) {
                break;
            }
            assert!(began.elapsed() < TEST_TIMEOUT, "timed out waiting for {description}: {own:?}");
        }
        self.harness.record.lock().burst = false;
    }

    pub(crate) async fn snapshots(&mut self) -> String {
        for _ in 0..2 {
            let leader = self.harness.leader().await;
            let status = self.harness.status(leader).await;
            let id = self.harness.node(leader).id.clone();
            let own = status
                .and_then(|status| status.members.into_iter().find(|member| member.node_id == id));
            let before = own.map_or(0, |member| member.snapshot_bytes);
            let newer = |member: &Member| member.snapshot_bytes != before;
            self.burst_until("a newer snapshot", newer, 0).await;
        }
        "two".to_owned()
    }

    pub(crate) async fn purged_log(&mut self) -> String {
        let leader = self.harness.leader().await;
        let mut lagging = self.member();
        while lagging == leader {
            lagging = self.member();
        }
        let installed = self.harness.installed();
        self.harness.kill(lagging);
        // The log retains a limited number of entries after a snapshot. Write more than that, so
        // that the next purge removes entries that the killed node still needs.
        self.burst_until("more writes than the log retains", |_| true, 700).await;
        let longest = std::cell::Cell::new(0);
        let shrank = |member: &Member| {
            let before = longest.replace(member.log_bytes);
            member.log_bytes < before
        };
        // Concurrent writes share entries, so one purge may not be enough.
        for _ in 0..2 {
            self.burst_until("the log to be purged", shrank, 0).await;
        }
        self.harness.restart(lagging).await;
        self.harness.wait_until_serving().await;
        let by_snapshot = self.harness.installed() - installed;
        format!("node {lagging}; {by_snapshot} snapshots installed")
    }
}
