//! Stamp signing keys: persistence, rotation and replacement. A retired key stays listed until its
//! stamps have expired.

use std::{path::Path, time::Duration};

use refrain::{
    node::storage::{files::Files as _, log::MemoryLog, memory::MemoryFiles, secrets::STAMPS},
    proto::v1::ListStampKeysRequest,
};
use test_support::http::send_raw;
use tonic::Code;

use super::{
    stamp::{ADA, NEWS, list, stamped, stamps, verify},
    support::{Node, assert_rejected},
};

#[tokio::test]
async fn key_survives_restart_and_corrupt_key_is_replaced() {
    let (log, files) = (MemoryLog::new(), MemoryFiles::new());
    let node = Node::start_on(log.clone(), files.clone(), |_| {}).await;
    let first = stamped(&node, ADA, NEWS).await.stamp;
    let before = list(&node).await.keys;
    stop(node).await;

    let node = Node::start_on(log.clone(), files.clone(), |_| {}).await;
    stamped(&node, ADA, NEWS).await;
    assert_eq!(list(&node).await.keys, before);
    assert!(verify(&node, &first, NEWS).await.is_ok());
    stop(node).await;

    let path = Path::new(STAMPS.name);
    files.write(path, b"damaged").expect("write");
    let node = Node::start_on(log.clone(), files.clone(), |_| {}).await;
    let second = stamped(&node, ADA, NEWS).await.stamp;
    let keys = list(&node).await.keys;
    assert_eq!(keys.len(), 2);
    assert!(keys[0].accepted_until.is_some() && keys[1].accepted_until.is_none());
    for stamp in [first, second] {
        assert!(verify(&node, &stamp, NEWS).await.is_ok());
    }
}

async fn stop(node: Node) {
    node.running.shutdown();
    node.running.wait().await.expect("stopped");
}

#[tokio::test]
async fn stamps_stay_valid_after_key_rotation() {
    let node = Node::start_with(|config| config.stamp_key_life = Duration::from_millis(1)).await;
    let first = stamped(&node, ADA, NEWS).await.stamp;
    let mut keys = list(&node).await.keys;
    let kid = keys[0].kid.clone();
    // Key age is measured in log time, which advances only when a command is committed. Keep
    // writing until the key is rotated.
    for n in 0..1_000 {
        node.opt_out(&format!("{n}@example.com"), "sale").await;
        keys = list(&node).await.keys;
        if keys.len() > 1 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let old = keys.iter().find(|key| key.kid == kid).expect("the old key is still listed");
    assert!(old.accepted_until.is_some());
    let in_use: Vec<_> = keys.iter().filter(|key| key.accepted_until.is_none()).collect();
    assert_eq!(in_use.len(), 1);
    assert!(
        verify(&node, &first, NEWS).await.is_ok(),
        "the old key is accepted for 20 more minutes"
    );
    let second = stamped(&node, ADA, NEWS).await.stamp;
    assert_ne!(first.split('.').next(), second.split('.').next());
    assert!(verify(&node, &second, NEWS).await.is_ok());
}

#[tokio::test]
async fn listing_keys_fails_without_cluster() {
    let waiting = Node::start_with(|config| config.join = true).await;
    let response = send_raw(&waiting, "GET", "/.well-known/jwks.json", "", b"").await;
    response.assert_status(503);
    let listed = stamps(&waiting.channel).list_keys(ListStampKeysRequest {}).await;
    assert_rejected(listed, Code::Unavailable, "WAITING_FOR_CLUSTER");
}
