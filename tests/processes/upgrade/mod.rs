//! Rolling upgrade and downgrade of a three-node cluster between the previous release and the
//! current build.
//!
//! Set `TEST_PREVIOUS_BIN` to the path of the previous release's binary. If the variable is not
//! set, the current build is used for both versions, which at least exercises the test code.

mod clients;
mod speed;
mod transfer;
mod writes;

use std::path::{Path, PathBuf};
use std::time::Instant;

use clients::Clients;
use refrain::node::domain::FEATURE_LEVEL;
use refrain::proto::v1::{
    Member, StatusResponse, preference_service_client::PreferenceServiceClient,
};
use test_support::{
    Cluster, TEST_TIMEOUT, binary, channel, eventually, expect, retryable_opt_out, skip,
};

/// Number of writes and checks to wait for after each step.
const CALLS_PER_STEP: usize = 30;

/// A low snapshot threshold, so that a few hundred writes trigger a snapshot and a log purge.
const SMALL: [&str; 2] = ["--snapshot-log-bytes", "65536"];

/// Returns the path of the previous release, or of the current build if `TEST_PREVIOUS_BIN` is not
/// set.
pub fn previous() -> PathBuf {
    let named = std::env::var_os("TEST_PREVIOUS_BIN").map(PathBuf::from);
    named.unwrap_or_else(|| {
        skip("previous", "TEST_PREVIOUS_BIN is not set; upgrading the current build to itself");
        binary().into()
    })
}

/// A cluster under continuous client load.
struct Upgrade {
    cluster: Cluster,
    clients: Clients,
    previous: PathBuf,
    /// The feature level of the previous release.
    level: u32,
}

impl Upgrade {
    async fn start() -> Self {
        let previous = previous();
        let cluster = Cluster::start_as(&previous, 3, &SMALL).await;
        purge(&cluster).await;
        let status = cluster.nodes[0].status().await.unwrap();
        Self { clients: Clients::start(&cluster), cluster, previous, level: status.feature_level }
    }

    /// Gracefully restarts a node with the given binary.
    async fn restart_with(&mut self, index: usize, program: &Path) {
        let node = &mut self.cluster.nodes[index];
        assert!(node.terminate().await.success(), "{}", node.log());
        program.clone_into(&mut node.program);
        node.restart().await;
        node.until_ready().await;
        self.assert_healthy().await;
    }

    async fn upgrade(&mut self, index: usize) {
        self.restart_with(index, binary()).await;
    }

    /// Reverts a node to the previous release. Call this only before the feature level is raised.
    async fn downgrade(&mut self, index: usize) {
        assert_eq!(self.status().await.feature_level, self.level);
        self.restart_with(index, &self.previous.clone()).await;
    }

    /// Transfers leadership to a node and waits until writes succeed with the new leader.
    async fn lead(&self, index: usize) {
        let node = &self.cluster.nodes[index];
        eventually("leadership is transferred", || async {
            let transfer = node.run(&["cluster", "transfer-leader", &node.id]);
            let led = node.status().await?.leader_id == node.id;
            (transfer.status.success() && led).then_some(())
        })
        .await;
        self.assert_healthy().await;
        assert_eq!(self.cluster.leader().await, index, "the leader changed unexpectedly");
    }

    /// Adds a node that runs `program`, verifies that it catches up from a snapshot, and removes
    /// it.
    async fn join_and_remove(&mut self, program: &Path) {
        program.clone_into(&mut self.cluster.program);
        let index = self.cluster.spawn().await;
        let mut joined = self.cluster.nodes.remove(index);
        let first = &self.cluster.nodes[0];
        expect(&first.run(&["cluster", "add", &joined.peer]), 0);
        joined.until_ready().await;
        let output = joined.log();
        assert!(output.contains("installed a snapshot"), "{output}");
        self.assert_healthy().await;
        self.clients.assert_all_denied(&joined).await;
        let first = &self.cluster.nodes[0];
        expect(&first.run(&["cluster", "remove", &joined.id]), 0);
        joined.kill();
        // Delete the node's files, because the next spawned node reuses the same paths.
        std::fs::remove_dir_all(&joined.data).unwrap();
        std::fs::remove_file(joined.data.with_extension("log")).unwrap();
    }

    async fn status(&self) -> StatusResponse {
        eventually("the node reports its status", || self.cluster.nodes[0].status()).await
    }

    /// Waits for the clients to make progress, and asserts that no node reports a state mismatch.
    async fn assert_healthy(&self) {
        self.clients.wait_for_progress(CALLS_PER_STEP).await;
        for node in &self.cluster.nodes {
            let alarms = eventually("the node reports its status", || node.status()).await.alarms;
            let differ = alarms.iter().any(|alarm| alarm.contains("DIFFERS"));
            assert!(!differ, "{alarms:?}");
        }
    }

    /// Asserts that all nodes have every acknowledged write and identical state and journal hashes.
    /// The clients must be stopped.
    async fn assert_converged(&self) {
        for node in &self.cluster.nodes {
            self.clients.assert_all_denied(node).await;
        }
        let converged = eventually("all nodes reach the same revision", || async {
            let status = self.cluster.nodes[0].status().await?;
            let reports = status.members.into_iter().map(|member| {
                assert_eq!(member.revision, member.hash_revision);
                let Member { revision, journal_events, .. } = member;
                let all = member.reachable && journal_events == revision;
                all.then_some((revision, member.state_hash, member.journal_root))
            });
            let reports: Vec<_> = reports.collect::<Option<_>>()?;
            reports.iter().all(|one| one.0 == reports[0].0).then_some(reports)
        })
        .await;
        assert_eq!(converged.len(), 3);
        assert!(converged.iter().all(|one| *one == converged[0]), "{converged:?}");
    }
}

/// Sends redundant opt-outs until every node has purged its log, so that a new node needs a
/// snapshot.
async fn purge(cluster: &Cluster) {
    let client = PreferenceServiceClient::new(channel(&cluster.nodes[0].client).unwrap());
    let (mut longest, mut purged) = ([0; 3], [false; 3]);
    let began = Instant::now();
    while purged != [true; 3] {
        assert!(began.elapsed() < TEST_TIMEOUT, "the logs were never purged: {longest:?}");
        // Concurrent writes would share a log entry.
        for _ in 0..100 {
            let _ = client.clone().set_opt_out(retryable_opt_out("again@example.com")).await;
        }
        let status = eventually("the node reports its status", || cluster.nodes[0].status()).await;
        for (index, member) in status.members.iter().enumerate() {
            // An unreachable member's log size is unknown.
            if !member.reachable {
                continue;
            }
            purged[index] |= member.log_bytes < longest[index];
            longest[index] = longest[index].max(member.log_bytes);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full upgrade"]
async fn rolling_upgrade_and_downgrade_lose_no_writes() {
    let mut up = Upgrade::start().await;
    let current = binary();
    let previous = up.previous.clone();
    let level = up.level;

    // While the leader runs the previous release, upgrade a follower and add a new node that runs
    // the current build.
    up.lead(0).await;
    up.upgrade(1).await;
    up.lead(0).await;
    up.join_and_remove(current).await;

    // Add a node that runs the previous release to a cluster whose leader runs the current build.
    up.lead(1).await;
    up.join_and_remove(&previous).await;

    // Downgrade the leader, then upgrade it again.
    up.downgrade(1).await;
    up.upgrade(1).await;
    up.upgrade(2).await;

    // `cluster upgrade` is rejected while any node runs a release with a lower feature level. If
    // the levels are equal, it succeeds and must not prevent the downgrades below.
    up.lead(1).await;
    let early = up.cluster.nodes[1].run(&["cluster", "upgrade"]);
    if level < FEATURE_LEVEL {
        let output = String::from_utf8_lossy(&early.stderr);
        assert!(output.contains("FEATURE_LEVEL_TOO_LOW"), "{output}");
    } else {
        expect(&early, 0);
    }
    up.lead(0).await;
    up.upgrade(0).await;

    // Every node can be downgraded until the feature level is raised.
    for index in [2, 1, 0] {
        up.downgrade(index).await;
    }
    up.lead(2).await;
    for index in [0, 1, 2] {
        up.upgrade(index).await;
    }
    assert_eq!(up.status().await.feature_level, level);
    expect(&up.cluster.nodes[1].run(&["cluster", "upgrade"]), 0);
    eventually("the feature level is raised", || async {
        (up.status().await.feature_level == FEATURE_LEVEL).then_some(())
    })
    .await;
    up.assert_healthy().await;
    let (done, denied) = up.clients.counts();
    up.clients.end().await;
    up.assert_converged().await;
    eprintln!(
        "{done} writes acknowledged, {denied} checks denied; the previous feature level was {level}"
    );
}
