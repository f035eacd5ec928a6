//! Backups and restores of a cluster that has erased people.

use serde_json::Value;
use test_support::{Node, assert_contains, expect, not_denied};

use super::Drill;
use crate::erasure::{ADA, Traces, erase, statistics, wait_for_removal};

async fn assert_restored(
    drill: &Drill,
    from: &str,
    options: &[&str],
    traces: &Traces,
    others: &[String],
) -> Node {
    let data = format!("restored-{from}{}", options.concat());
    let printed = drill.restore(from, &data, options, 0);
    if from == "backup" && !options.is_empty() {
        assert_contains(&printed, &["and 1 erasure that"]);
    }
    let node =
        Node::start(&drill.path(&data), &drill.path("token.key"), &["--erasure-period-minutes=0"])
            .await;
    node.until_ready().await;
    expect(&node.run(&["check", ADA, "--purpose=analytics"]), 3);
    assert_eq!(not_denied(&node, others).await, [""; 0]);
    wait_for_removal(&node).await;
    traces.assert_absent(&node);
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_and_new_backups_restore_the_erasure() {
    let drill = Drill::of(1).await;
    let node = &drill.cluster.nodes[0];
    let traces = Traces::record(node).await;
    let (mut others, before) = drill.opt_out(0..300).await;
    drill.back_up(0, "backup");
    erase(node).await;
    drill.back_up(0, "new");
    let base =
        serde_json::from_slice::<Value>(&std::fs::read(drill.path("new/manifest.json")).unwrap());
    let base = base.unwrap()["base"]["revision"].as_u64().unwrap();
    for people in [300..310, 310..320] {
        others.extend(drill.opt_out(people).await.0);
        for destination in ["backup", "new"] {
            let to = drill.path(destination);
            let output =
                node.run(&["backup", to.to_str().unwrap(), "--recipient", &drill.recipient]);
            expect(&output, 0);
            let warns = String::from_utf8_lossy(&output.stderr).contains("still holds");
            assert_eq!(warns, destination == "backup");
            drill.verify(destination, &[], 0);
        }
    }

    let (early, at_base) = (format!("--until={before}"), format!("--until={base}"));
    let error = drill.restore("new", "unreachable", &[&early], 64);
    assert_contains(&error, &[&format!("earliest possible point is revision {base}")]);
    assert!(!drill.path("unreachable").exists());
    for from in ["backup", "new"] {
        let restored = assert_restored(&drill, from, &[], &traces, &others).await;
        assert_eq!(statistics(&restored), statistics(node));
    }
    assert_restored(&drill, "new", &[&at_base], &traces, &others).await;
    assert_restored(&drill, "backup", &[&early], &traces, &others).await;
    assert_restored(&drill, "backup", &[&early, "--forget-later"], &traces, &others[..300]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repair_after_a_removal_adds_a_base_state() {
    let drill = Drill::of(1).await;
    let node = &drill.cluster.nodes[0];
    let traces = Traces::record(node).await;
    drill.back_up(0, "backup");
    erase(node).await;
    for directory in ["journal", "state"] {
        std::fs::remove_file(&drill.objects_in(directory)[0]).unwrap();
        drill.back_up(0, "backup");
        drill.verify("backup", &[], 0);
    }
    assert_restored(&drill, "backup", &[], &traces, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_follow_keeps_the_restore_points_before_a_removal() {
    let drill = Drill::of(1).await;
    let node = &drill.cluster.nodes[0];
    let traces = Traces::record(node).await;
    let following = drill.follow(0);
    // Only the first pass saves the index.
    let mut others = Vec::new();
    for people in [0..30, 30..32, 32..33] {
        let (opted_out, last) = drill.opt_out(people).await;
        others.extend(opted_out);
        drill.until_backed_up(last).await;
    }
    drop(following);
    erase(node).await;
    drill.back_up(0, "backup");
    let early = format!("--until={}", traces.revision);
    assert_restored(&drill, "backup", &[&early], &traces, &others).await;
}
