//! Power cuts and kills while a node removes the events of erased people.

use std::time::Duration;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use test_support::{Node, eventually, expect, skip, token_key};

use super::{
    loop_disk::{Cut, LoopDisk},
    traffic::{Acknowledged, Traffic, verify_acknowledged},
};
use crate::erasure::{ADA, Traces, wait_for_removal};

async fn start(disk: &LoopDisk) -> Node {
    let key = token_key(disk.scratch_dir());
    let node = Node::start(disk.mountpoint(), &key, &["--erasure-period-minutes=0"]).await;
    node.until_ready().await;
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_removal_loses_nothing_else() {
    let mut disk = match LoopDisk::create() {
        Ok(disk) => disk,
        Err(reason) => return skip("power cuts", &reason),
    };
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let mut rng = StdRng::seed_from_u64(number("POWER_SEED").unwrap_or(1));
    let mut known = Acknowledged::default();
    for cut in 0..number("POWER_CUTS").unwrap_or(super::CUTS) {
        if cut % super::CUTS == 0 {
            disk.format().unwrap();
            known = Acknowledged::default();
        }
        let mut node = start(&disk).await;
        let traces = Traces::record(&node).await;
        known.removed.push(traces.revision);
        let traffic = Traffic::start(&node, known.runs());
        eventually("a bundle is full", || {
            std::future::ready((traffic.acknowledged() > 256).then_some(()))
        })
        .await;
        expect(&node.run(&["erase", ADA, "--yes"]), 0);
        // The log is copied first, and the bundles are replaced directly afterward.
        let (copy, finished) =
            (node.data.join("log.new"), node.log().matches("removed the events").count());
        while !copy.exists() && node.log().matches("removed the events").count() == finished {
            assert!(node.is_running(), "{}", node.log());
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..60))).await;
        match cut % 3 {
            0 => disk.cut(Cut::Immediate).unwrap(),
            1 => disk.cut(Cut::WithJournal).unwrap(),
            _ => {}
        }
        node.kill();
        known.merge(traffic.end().await);
        disk.unmount().unwrap();
        disk.mount().unwrap();

        let node = start(&disk).await;
        wait_for_removal(&node).await;
        traces.assert_absent(&node);
        let verified = verify_acknowledged(&node, &mut known).await;
        verified.unwrap_or_else(|lost| panic!("after {cut} cuts: {lost}\n{}", node.log()));
    }
}
