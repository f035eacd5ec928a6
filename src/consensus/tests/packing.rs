//! Concurrent writes that share a log entry.

use futures::future::join_all;
use refrain_domain::{CommandOutcome, Decision};

use super::cluster::cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packed_writes_keep_their_outcomes_and_survive_a_crash() {
    let mut nodes = cluster(3).await;
    let index = |node: &super::cluster::Node| node.consensus.replica.progress().borrow().index;
    // One of the nodes leads, and the others forward.
    for (node, first) in nodes.iter().zip([0, 80, 160]) {
        node.decide(0).await.unwrap();
        let before = index(node);
        let outcomes = join_all((first..first + 80).map(|subject| node.write(subject))).await;
        let mut revisions: Vec<_> = outcomes
            .into_iter()
            .map(|outcome| match outcome.unwrap() {
                CommandOutcome::Preference(recorded) if recorded.changed => recorded.revision,
                other => panic!("{other:?}"),
            })
            .collect();
        revisions.sort_unstable();
        revisions.dedup();
        assert_eq!(revisions.len(), 80);
        node.decide(0).await.unwrap();
        assert!(index(node) - before < 80, "no writes shared an entry");
    }
    let restarted = nodes.remove(0).crash_and_restart(64 << 20).await;
    restarted.ready().await;
    for subject in 0..240 {
        assert_eq!(restarted.decide(subject).await, Ok(Decision::Deny));
    }
}
