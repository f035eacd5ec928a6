//! Evidence and backups that were created by the previous release.

use std::process::Command;

use test_support::{Cluster, Node, binary, eventually, expect, not_denied, refrain};

use super::previous;
use crate::{
    backup::evidence::{is_readable, opt_in},
    erasure::{ADA, erase},
};

const PEOPLE: [&str; 3] = ["ada", "ben", "cyd"];

/// Returns the number of evidence records whose key is stored on only one node, or `None` if any
/// member is unreachable.
async fn unreplicated(node: &Node) -> Option<u64> {
    let members = node.status().await?.members.into_iter();
    members.map(|member| member.reachable.then_some(member.unreplicated_evidence)).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/run full upgrade"]
async fn upgrade_replicates_evidence_and_continues_backup() {
    let previous = previous();
    let mut cluster = Cluster::start_as(&previous, 3, &[]).await;
    let home = cluster.dir.path().to_owned();
    let at = home.display();
    let revisions = [0, 1, 2].map(|index| opt_in(&cluster.nodes[index], PEOPLE[index], &[]));
    let opted_out = ["dee@example.com".to_owned()];
    let run = |node: &Node, line: &str| expect(&node.run(&line.split(' ').collect::<Vec<_>>()), 0);
    run(&cluster.nodes[0], "opt-out --email dee@example.com --purpose analytics");
    let key = expect(&refrain("", &["backup", "key", &format!("{at}/backup.key")]), 0);
    let backup = format!("backup {at}/backup --recipient {}", key.trim());
    let restore = async |data: &str| {
        let line = format!(
            "restore {at}/backup --key {at}/backup.key --token-key-file {at}/token.key --data \
             {at}/{data}"
        );
        expect(&refrain("", &line.split(' ').collect::<Vec<_>>()), 0);
        let node =
            Node::start(&home.join(data), &home.join("token.key"), &["--erasure-period-minutes=0"])
                .await;
        node.until_ready().await;
        assert_eq!(not_denied(&node, &opted_out).await, [""; 0]);
        run(&node, "check --email ada@example.com --purpose profiling");
        node
    };
    let level = cluster.nodes[0].status().await.unwrap().feature_level;
    // Backups require feature level 5.
    if level >= 5 {
        let mut old = Command::new(&previous);
        old.args(backup.split(' '));
        old.env("REFRAIN_ENDPOINT", &cluster.nodes[0].client);
        expect(&old.output().unwrap(), 0);
        let restored = restore("from-old").await;
        erase(&restored).await;
        expect(&restored.run(&["check", ADA, "--purpose=profiling"]), 3);
        let receipt = restored.run(&["receipt", &revisions[0].to_string()]);
        assert!(expect(&receipt, 65).contains("EVENT_REMOVED"));
    }

    for node in &mut cluster.nodes {
        assert!(node.terminate().await.success());
        node.program = binary().into();
        node.restart().await;
        node.until_ready().await;
    }
    let first = &cluster.nodes[0];
    if level < 9 {
        assert_eq!(eventually("all members are reachable", || unreplicated(first)).await, 3);
    }
    run(first, "cluster upgrade");
    eventually("the keys are replicated", || async {
        (unreplicated(first).await? == 0).then_some(())
    })
    .await;
    cluster.nodes[2].kill();
    for node in &cluster.nodes[..2] {
        eventually("the evidence is readable", || async {
            is_readable(node, PEOPLE[2], revisions[2]).then_some(())
        })
        .await;
    }
    run(&cluster.nodes[0], &backup);
    let restored = restore("continued").await;
    for (person, revision) in PEOPLE.into_iter().zip(revisions) {
        assert!(is_readable(&restored, person, revision), "{person}");
    }
}
