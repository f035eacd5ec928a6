//! Bit flips in the last acknowledged record. The log stores that record twice, so no write may be
//! lost.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::channel as pair;

use bytes::Bytes;
use rand::RngExt as _;
use refrain::node::storage::data_dir::DataDir;
use refrain::node::storage::log::{Done, Log as _, LogEntry, LogOptions, SledLog};
use refrain::proto::v1::{Decision, preference_service_client::PreferenceServiceClient};
use test_support::{Node, channel, check, opt_out_through, until_ring_is_used};

/// Number of times the node is killed.
const ROUNDS: usize = 6;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn opt_out_survives_bit_flip_in_its_record() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start_single(&dir).await;
    let file = until_ring_is_used(&node).await;
    for round in 0..ROUNDS {
        let address = format!("r{round}@example.com");
        let mut client = PreferenceServiceClient::new(channel(&node.client).unwrap());
        opt_out_through(&mut client, "before@example.com").await;
        let mut before = fs::read(&file).unwrap();
        opt_out_through(&mut client, &address).await;
        node.kill();
        let mut after = fs::read(&file).unwrap();
        before.resize(after.len(), 0);
        let changed = (0..after.len()).filter(|&at| before[at] != after[at]);
        let changed: Vec<usize> = changed.collect();
        let rng = &mut rand::rng();
        let (at, bit) = (changed[rng.random_range(0..changed.len())], rng.random_range(0..8));
        after[at] ^= 1 << bit;
        fs::write(&file, after).unwrap();
        node.restart().await;
        node.until_ready().await;
        let decision = check(&node.client, &address).await.unwrap();
        assert_eq!(
            decision,
            Decision::Deny,
            "acknowledged opt-out was lost after flipping bit {bit} at ring offset {at}"
        );
    }
}

fn entry(index: u64) -> LogEntry {
    LogEntry { term: 1, index, payload: Bytes::from(format!("entry {index}")) }
}

pub fn try_open(dir: &Path) -> Result<SledLog, String> {
    let files = Arc::new(DataDir::open(dir).unwrap());
    let fatal = Arc::new(|error: &std::io::Error| panic!("the log failed: {error}"));
    SledLog::open(files, dir, &LogOptions::default(), fatal).map_err(|error| error.to_string())
}

pub fn open(dir: &Path) -> SledLog {
    try_open(dir).unwrap()
}

/// Starts a log operation and blocks until it completes.
pub fn wait(begin: impl FnOnce(Done)) {
    let (sender, receiver) = pair();
    begin(Box::new(move |result| sender.send(result).unwrap()));
    receiver.recv().unwrap().unwrap();
}

#[test]
fn truncation_survives_damage_to_either_mark_slot() {
    for slot in [0, 4096] {
        let dir = tempfile::tempdir().unwrap();
        let log = open(dir.path());
        wait(|done| log.save_vote(Bytes::from_static(b"vote"), done));
        for index in 0..20 {
            wait(|done| log.append(vec![entry(index)], done).unwrap());
        }
        wait(|done| log.truncate_after(Some(15), done));
        // Simulate a killed process. Closing the log writes a new high-water mark, so save the
        // current mark now and write it back after closing.
        let mark = dir.path().join("log.mark");
        let mut bytes = fs::read(&mark).unwrap();
        drop(log);
        bytes[slot + 20] ^= 1;
        fs::write(&mark, bytes).unwrap();
        let log = open(dir.path());
        let last = log.ends().last;
        assert_eq!(last, Some((1, 15)), "truncated entries reappeared");
    }
}

#[test]
fn entry_survives_loss_of_its_record_without_the_ring() {
    let dir = tempfile::tempdir().unwrap();
    let log = open(dir.path());
    wait(|done| log.save_vote(Bytes::from_static(b"vote"), done));
    wait(|done| log.append(vec![entry(0)], done).unwrap());
    let before = fs::read(dir.path().join("log/db")).unwrap();
    wait(|done| log.append(vec![entry(1)], done).unwrap());
    let killed = super::copy(dir.path());
    fs::write(killed.path().join("node/log/db"), before).unwrap();
    let last = open(&killed.path().join("node")).ends().last;
    assert_eq!(last, Some((1, 1)), "an acknowledged entry was lost");
}
