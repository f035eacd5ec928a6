//! Tracing overhead for checks.

use std::time::Duration;

use test_support::{Cluster, builders::email, collector::Collector};

use crate::load::checks_per_second;

/// Returns the checks per second on the leader of a three-node cluster.
async fn rate(extra: &[&str]) -> f64 {
    let cluster = Cluster::start(3, extra).await;
    let node = &cluster.nodes[cluster.leader().await];
    checks_per_second(node, &[email("ada@example.com")], Duration::from_secs(10)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "benchmark: takes minutes and needs a release build on an idle machine"]
async fn cost_of_traces_per_check() {
    let collector = Collector::start().await;
    let before = rate(&[]).await;
    let traced = ["--traces", &collector.url, "--traces-sampled"];
    let few = rate(&[&traced[..], &["0.01"]].concat()).await;
    let all = rate(&[&traced[..], &["1"]].concat()).await;
    let after = rate(&[]).await;
    let baseline = f64::midpoint(before, after);
    println!("checks per second without tracing: {before:.0} and {after:.0}");
    println!("1% sampled: {few:.0} ({:.2} of baseline)", few / baseline);
    println!("100% sampled: {all:.0} ({:.2} of baseline)", all / baseline);
    println!("spans received: {}", collector.spans().len());
}
