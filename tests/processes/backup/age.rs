//! The metric for the age of the last backup.

use std::cell::Cell;
use std::fs;

use test_support::{Node, eventually, http::get};

use super::{Drill, text};

async fn age(node: &Node) -> Option<f64> {
    let page = get(node.client.as_str(), "/metrics").await.body;
    let line = page.lines().find(|line| line.starts_with("refrain_backup_age_seconds{"))?;
    Some(line.rsplit_once(' ')?.1.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_successful_backup_reaches_every_node_and_survives_restart() {
    let mut drill = Drill::start().await;
    let broken = drill.path("broken");
    // A directory in place of a segment makes the backup fail after it has fetched the data.
    fs::create_dir_all(broken.join("journal/00000000000000000001.age")).unwrap();
    let first = &drill.cluster.nodes[0];
    let args = ["backup", text(&broken), "--recipient", &drill.recipient];
    assert!(!first.run(&args).status.success());
    let page = get(first.client.as_str(), "/metrics").await;
    page.assert_contains("refrain_backup_destinations 0");

    drill.back_up(0, "backup");
    for node in &drill.cluster.nodes {
        eventually("the node has stored the report", || async {
            age(node).await.filter(|_| node.data.join("backup_reports").exists())
        })
        .await;
    }
    let before = age(&drill.cluster.nodes[2]).await;
    drill.cluster.nodes.iter_mut().for_each(Node::kill);
    drill.cluster.nodes[2].restart().await;
    assert!(age(&drill.cluster.nodes[2]).await > before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_follow_repeats_its_report() {
    let drill = Drill::of(1).await;
    let _following = drill.follow(0);
    let previous = Cell::new(0.0);
    eventually("the age drops", || async {
        let current = age(&drill.cluster.nodes[0]).await?;
        (current < previous.replace(current)).then_some(())
    })
    .await;
}
