//! Tests that corrupt each file in the data directory. The node must either repair the file or fail
//! to start with an error that identifies the file.
//!
//! Every kind of file that a node creates needs an entry in `KINDS`, or the test fails. The token
//! key is not included, because these tests store it outside the data directory. The startup tests
//! in `tests/cluster` cover it.
//!
//! Unit tests cover the individual formats in more depth: `src/storage/log/tests/damage.rs`,
//! `src/storage/snapshot/tests.rs` and `src/storage/journal/tests/damage.rs`. The journal tests
//! also cover the upper-level tiles of the Merkle tree, which a node creates only after 65,536
//! events.
//!
//! Run `DAMAGE=all cargo test --test processes damage` to try every kind of corruption.

mod corruption;
mod last_record;
mod ring;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use corruption::{ALL, Damage, QUICK};
use futures::StreamExt as _;
use refrain::proto::v1::{CheckRequest, decision_service_client::DecisionServiceClient};
use tempfile::TempDir;
use test_support::{Node, builders::check_request, channel, eventually, files_under, token_key};

use crate::power_cuts::traffic::{Acknowledged, Traffic, verify_acknowledged};

/// Node flags for an early snapshot and fast elections.
const ARGS: [&str; 8] = [
    "--snapshot-log-bytes",
    "65536",
    "--heartbeat-ms",
    "20",
    "--election-timeout-min-ms",
    "60",
    "--election-timeout-max-ms",
    "120",
];
/// Minimum number of writes, enough to produce several entry bundles, a snapshot and a purge.
const CHANGES: usize = 1_600;
/// Number of corrupted data directories that are tested concurrently.
const CONCURRENCY: usize = 4;

/// The expected outcome of starting a node with a corrupted file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Expected {
    /// The node fails to start, with an error that contains this text.
    Reject(&'static str),
    /// The node starts and has lost no data.
    Repair,
    /// Depending on where the file is corrupted, the node either repairs the file or fails to
    /// start. If the node fails to start, its error must contain this text.
    Either(&'static str),
}

/// For each kind of file: a path pattern with at most one `*`, the expected outcome, and the
/// rationale.
const KINDS: [(&str, Expected, &str); 22] = [
    ("identity", Expected::Reject("identity is damaged"), "stores the node's identity"),
    ("vote", Expected::Reject("vote is damaged"), "a node that forgets its vote could vote twice"),
    ("log.mark", Expected::Either("log.mark is damaged"), "one valid slot is enough"),
    ("log.ring", Expected::Either("log.ring is damaged"), "stores each batch twice"),
    ("log.committed", Expected::Repair, "only a hint"),
    ("starts", Expected::Repair, "can be recovered from peers, if there are any"),
    ("log/db", Expected::Either("log is damaged"), "some bytes are unused"),
    ("log/conf", Expected::Either("log is damaged"), "sled recreates it if it is missing"),
    ("log/snap.*", Expected::Either("log is damaged"), "sled can scan the entire log instead"),
    (
        "snapshots/*",
        Expected::Reject(".snapshot is damaged"),
        "the log that it covers has been purged",
    ),
    (
        "journal/complete",
        Expected::Reject("journal/complete is damaged"),
        "records how much of the journal was stored",
    ),
    ("journal/checksums", Expected::Repair, "only a cache"),
    (
        "journal/tile/entries/*",
        Expected::Either("journal/tile/entries/"),
        "replay repairs events after the snapshot",
    ),
    (
        "journal/tile/0/*",
        Expected::Either("journal/tile/0/"),
        "replay repairs tiles after the snapshot",
    ),
    (
        "journal/evidence/*",
        Expected::Either("journal/evidence/"),
        "replay repairs evidence after the snapshot",
    ),
    ("stamp_secrets", Expected::Repair, "a new key replaces it"),
    ("journal_secrets", Expected::Repair, "a new key replaces it"),
    (
        "evidence_secrets",
        Expected::Reject("evidence_secrets is damaged"),
        "needed to unwrap evidence keys",
    ),
    (
        "sealing.key",
        Expected::Either("sealing.key"),
        "the checksum and whitespace are not part of the key",
    ),
    ("ballast", Expected::Repair, "only reserves disk space"),
    ("lock", Expected::Repair, "only used for locking"),
    ("aside/*", Expected::Repair, "temporary files are deleted at startup"),
];

fn kind(path: &str) -> Option<usize> {
    KINDS.iter().position(|(pattern, ..)| match pattern.split_once('*') {
        None => *pattern == path,
        Some((before, after)) => path
            .strip_prefix(before)
            .is_some_and(|rest| rest.strip_suffix(after).is_some_and(|name| !name.contains('/'))),
    })
}

#[derive(Debug)]
enum StartOutcome {
    Rejected(String),
    /// The node started without losing data. The string is the node's log output.
    Recovered(String),
    Wrong(String),
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_file_is_repaired_or_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let key = token_key(dir.path());
    let data = dir.path().join("node");
    let known = populate(&data, &key).await;
    let files = files(&data);
    let mut found: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for file in files {
        let Some(row) = kind(&file) else {
            panic!("{file}: unknown kind of file; add it to KINDS");
        };
        found.entry(row).or_default().push(file);
    }
    for (row, (pattern, ..)) in KINDS.iter().enumerate() {
        // The `aside` directory contains only temporary files, so it is expected to be empty on an
        // idle node.
        let seen = found.contains_key(&row) || *pattern == "aside/*";
        assert!(seen, "no file matches {pattern}; update KINDS");
    }
    let all = std::env::var("DAMAGE").is_ok_and(|value| value == "all");
    let ways = if all { &ALL[..] } else { &QUICK };
    let mut trials = Vec::new();
    for (row, files) in &found {
        let (first, last) = (files.first().unwrap(), files.last().unwrap());
        let some = [first, last].into_iter().take(files.len().min(2));
        for file in some {
            trials.extend(ways.iter().map(|damage| (*row, file.clone(), *damage)));
        }
    }
    let (data, key, known) = (&data, &key, &known);
    let outcomes = futures::stream::iter(trials).map(|(row, file, damage)| async move {
        let copy = copy(data);
        let damaged = copy.path().join("node");
        if !damage.apply(&damaged.join(&file)) {
            return None;
        }
        let outcome = open(&damaged, key, known).await;
        let fault = check_outcome(row, &file, damage, &outcome, data, &damaged);
        Some((row, outcome, fault))
    });
    let outcomes: Vec<_> = outcomes.buffer_unordered(CONCURRENCY).collect().await;
    let mut table: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
    let mut faults = Vec::new();
    for (row, outcome, fault) in outcomes.into_iter().flatten() {
        let counts = table.entry(row).or_default();
        match outcome {
            StartOutcome::Rejected(_) => counts.0 += 1,
            StartOutcome::Recovered(_) | StartOutcome::Wrong(_) => counts.1 += 1,
        }
        faults.extend(fault);
    }
    let mut err = std::io::stderr();
    for (row, (rejected, whole)) in table {
        let (pattern, _, reason) = KINDS[row];
        let _ =
            writeln!(err, "damage: {pattern}: {rejected} rejected, {whole} recovered ({reason})");
    }
    assert!(faults.is_empty(), "{}", faults.join("\n\n"));
}

/// Runs a node until it has created every kind of file, and returns the acknowledged writes.
async fn populate(data: &Path, key: &Path) -> Acknowledged {
    let mut node = Node::start(data, key, &ARGS).await;
    node.until_ready().await;
    eventually("a stamp is issued", || async {
        let mut client = DecisionServiceClient::new(channel(&node.client)?);
        let request = CheckRequest {
            want_stamp: true,
            service: "mailer".to_owned(),
            ..check_request("nobody@example.com", "analytics")
        };
        let response = client.check(request).await.ok()?.into_inner();
        (!response.stamp.is_empty()).then_some(())
    })
    .await;
    eventually("a checkpoint is signed", || async {
        let signed = node.run(&["journal", "checkpoint"]).status.success();
        signed.then_some(())
    })
    .await;
    // Concurrent writes would share log entries, and the log would be too short to be purged.
    let traffic = Traffic::with_clients(&node, 0, 1);
    eventually("enough writes are acknowledged", || {
        let snapshot = data.join("snapshots").exists();
        let ring = data.join("log.ring").exists();
        let enough = snapshot && ring && traffic.acknowledged() >= CHANGES;
        async move { enough.then_some(()) }
    })
    .await;
    node.kill();
    let mut known = Acknowledged::default();
    known.merge(traffic.end().await);
    // Some writes were in flight when the node was killed. Before corrupting any files, restart the
    // node to find out which of those writes were committed.
    node.restart().await;
    node.until_ready().await;
    verify_acknowledged(&node, &mut known).await.unwrap();
    node.kill();
    known
}

fn files(data: &Path) -> Vec<String> {
    let relative = |path: PathBuf| path.strip_prefix(data).unwrap().display().to_string();
    let mut files: Vec<_> = files_under(data).into_iter().map(relative).collect();
    files.sort();
    files
}

fn copy(data: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    for file in files(data) {
        let to = copy.path().join("node").join(&file);
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(data.join(&file), to).unwrap();
    }
    // sled requires this directory even if it is empty.
    fs::create_dir_all(copy.path().join("node/log/blobs")).unwrap();
    copy
}

/// Starts a node on `data` and verifies that it has all acknowledged writes.
async fn open(data: &Path, key: &Path, known: &Acknowledged) -> StartOutcome {
    let mut node = match Node::try_start(data, key, &ARGS).await {
        Ok(node) => node,
        Err((status, output)) => return ended(status.code(), output),
    };
    let connection = channel(&node.client).unwrap();
    let ended_at = eventually("the node is ready or has exited", || {
        let ended = node.ended();
        let mut client = DecisionServiceClient::new(connection.clone());
        async move {
            match ended {
                Some(status) => Some(Some(status)),
                None => client
                    .check(check_request("nobody@example.com", "analytics"))
                    .await
                    .is_ok()
                    .then_some(None),
            }
        }
    })
    .await;
    if let Some(status) = ended_at {
        return ended(status.code(), node.log());
    }
    match verify_acknowledged(&node, &mut known.clone()).await {
        Ok(_) => StartOutcome::Recovered(node.log()),
        Err(lost) => StartOutcome::Wrong(lost),
    }
}

fn ended(code: Option<i32>, output: String) -> StartOutcome {
    match code {
        // The exit codes for a disk error and an invalid setting.
        Some(1 | 64) => StartOutcome::Rejected(output),
        _ => StartOutcome::Wrong(format!("the node exited with {code:?}:\n{output}")),
    }
}

/// Returns a failure message if `outcome` is not acceptable for this kind of file.
fn check_outcome(
    row: usize,
    file: &str,
    damage: Damage,
    outcome: &StartOutcome,
    data: &Path,
    damaged: &Path,
) -> Option<String> {
    let (pattern, expected, _) = KINDS[row];
    let wrong = |value: &str| Some(format!("{file}, {damage:?}: {value}"));
    match (outcome, expected) {
        (StartOutcome::Wrong(value), _) => wrong(value),
        (StartOutcome::Rejected(output), Expected::Repair) => {
            wrong(&format!("not repaired:\n{output}"))
        }
        (
            StartOutcome::Rejected(output),
            Expected::Reject(fragment) | Expected::Either(fragment),
        ) => {
            // When a file is missing, the error may mention only the file's directory, so accept
            // that too.
            let component = pattern.split(['/', '*']).next().unwrap();
            let named = output.contains(fragment)
                || (damage == Damage::Removed
                    && output.contains(&format!("{component} is damaged")));
            let has_recovery_steps = output.contains("cluster remove") || pattern == "sealing.key";
            if named && has_recovery_steps {
                return None;
            }
            wrong(&format!("the error does not name the file or explain how to recover:\n{output}"))
        }
        (StartOutcome::Recovered(_), Expected::Reject(_)) => {
            wrong("the corruption was not detected")
        }
        (StartOutcome::Recovered(output), Expected::Repair | Expected::Either(_)) => {
            let now = fs::read(damaged.join(file)).ok();
            let whole = fs::read(data.join(file)).ok();
            // Rebuilt checksums may cover fewer bundles than the original file.
            let is_cache = pattern == "journal/checksums";
            if pattern.starts_with("journal/") && !is_cache && now != whole {
                return wrong("the file was not repaired");
            }
            let key = |bytes: &[u8]| bytes.get(..64).map(<[u8]>::to_vec);
            if pattern == "sealing.key"
                && now.as_deref().and_then(key) != whole.as_deref().and_then(key)
            {
                return wrong("a different key was silently accepted");
            }
            let logged = output.contains("the key file is damaged; a new key will be generated");
            if pattern.ends_with("_secrets") && damage != Damage::Removed && !logged {
                return wrong(&format!("the node did not log the key replacement:\n{output}"));
            }
            None
        }
    }
}
