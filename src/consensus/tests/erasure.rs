//! Evidence erasure tests. After an erasure, the evidence's data key must be gone from every node's
//! log and snapshots. No node may keep a wrapping key that could decrypt an old copy of the data
//! key.

use std::path::Path;

use refrain_domain::{
    Body, CommandOutcome, EraseEvidence, Evidence, Namespace, ReadEvidence, Recorded, Revision,
    SEALING_RANDOM_BYTES, SealedEvidence, Sealer, State, WrappedKey,
};
use refrain_storage::{
    files::Files as _,
    log::Log as _,
    secrets::{EVIDENCE, Secret},
};
use tokio::time::{Instant, sleep};

use super::cluster::{Node, TIMEOUT, cluster, default_deadline, operator};
use super::proposals::{opt_out, proposal, request_id, token};
use crate::limits::TASK_INTERVAL;

/// Opts `subject` in through `node`. Returns the sealed evidence and the revision of the opt-in.
pub async fn opt_in(node: &Node, subject: u8) -> (SealedEvidence, Revision) {
    let evidence =
        Evidence { statement: format!("ticked the box {subject}"), ..Evidence::default() };
    let random = [subject; SEALING_RANDOM_BYTES];
    let sealer = node.consensus.sealer(default_deadline()).await.unwrap();
    let encrypted = sealer.seal(&evidence, &random).unwrap();
    let mut change = opt_out(subject);
    if let Body::SetPreference(set) = &mut change.body {
        set.opt_in = std::mem::take(&mut set.denied);
        set.evidence = Some(encrypted.clone());
        let last = |state: &State| state.last_revision_of(&set.namespace, &set.tokens);
        set.if_last_revision = Some(node.consensus.with_state(last));
    }
    match node.consensus.write(change, default_deadline()).await.unwrap() {
        CommandOutcome::Preference(Recorded { revision, .. }) => (encrypted, revision),
        other => panic!("{other:?}"),
    }
}

async fn erase(node: &Node, subject: u8) {
    let body = Body::EraseEvidence(EraseEvidence {
        request_id: request_id(),
        namespace: Namespace::default_namespace(),
        tokens: vec![token(subject)],
    });
    let outcome = node.consensus.write(proposal(body), default_deadline()).await.unwrap();
    assert!(matches!(outcome, CommandOutcome::Erased { erased: 1, .. }), "{outcome:?}");
}

/// Waits until all `nodes` have applied an erasure and finished the cleanup.
async fn wait_for_erasure(nodes: &[Node]) {
    let started = Instant::now();
    loop {
        let status = nodes[0].consensus.status(default_deadline()).await;
        let is_done = |member: &crate::Member| {
            let mut ids = nodes.iter().map(|node| node.consensus.node_id());
            let report = member.report.as_ref();
            !ids.any(|id| id == member.node_id)
                || report.is_ok_and(|report| report.pending_erasure.is_none())
        };
        let reached =
            |node: &Node| node.consensus.with_state(|state| state.evidence_erased_at() > 0);
        if status.members.iter().all(is_done) && nodes.iter().all(reached) {
            return;
        }
        assert!(started.elapsed() < TIMEOUT, "{status:?}");
        sleep(TASK_INTERVAL / 10).await;
    }
}

fn secrets(node: &Node) -> Vec<Secret> {
    EVIDENCE.load(&node.files).unwrap()
}

/// Returns whether the node's log, snapshots or state contain `bytes`.
fn contains_bytes(node: &Node, bytes: &[u8]) -> bool {
    let within = |all: &[u8]| all.windows(bytes.len()).any(|part| part == bytes);
    let entries = node.log.read(0..u64::MAX, usize::MAX).unwrap();
    let names = node.files.list(Path::new("snapshots")).unwrap();
    let mut snapshots = names.iter().map(|name| {
        let path = Path::new("snapshots").join(name);
        node.files.read(&path).unwrap().unwrap()
    });
    let chunks: Vec<_> = node.consensus.with_state(|state| state.chunks().collect());
    entries.iter().any(|entry| within(&entry.payload))
        || snapshots.any(|snapshot| within(&snapshot))
        || chunks.iter().any(|chunk| within(chunk))
}

fn can_decrypt(node: &Node, (sealed, revision): &(SealedEvidence, Revision)) -> bool {
    let key = node.consensus.with_state(|state| state.evidence_key(*revision));
    key.is_some_and(|key| decrypts(&node.consensus.held_keys(), sealed, &key))
}

fn decrypts(keys: &[Sealer], sealed: &SealedEvidence, key: &WrappedKey) -> bool {
    keys.iter().any(|sealer| sealer.unseal(&sealed.bytes, key).is_ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erased_evidence_is_unrecoverable_on_every_node() {
    let mut nodes = cluster(3).await;
    let mut retained = Vec::new();
    for (number, node) in (0..).zip(&nodes) {
        retained.push(opt_in(node, 10 + number).await);
    }
    let erased = opt_in(&nodes[1], 1).await;
    for node in &nodes {
        node.consensus.read(default_deadline()).await.unwrap();
    }
    assert!(can_decrypt(&nodes[1], &erased) && contains_bytes(&nodes[2], &erased.0.key.wrapped));
    let before: Vec<_> = nodes.iter().map(secrets).collect();

    erase(&nodes[2], 1).await;
    wait_for_erasure(&nodes).await;
    for (index, node) in nodes.iter().enumerate() {
        assert!(!contains_bytes(node, &erased.0.key.wrapped), "node {index}");
        assert!(!can_decrypt(node, &erased));
        assert!(!decrypts(&node.consensus.held_keys(), &erased.0, &erased.0.key));
        // The wrapping key was rotated, so a leftover copy of the wrapped key is useless.
        let now = secrets(node);
        assert_eq!(now.len(), 1);
        assert_ne!(now, before[index]);
        assert!(can_decrypt(node, &retained[index]), "node {index} lost unrelated evidence");
    }

    // After a power loss, the erased evidence is still gone and the other evidence is still
    // readable.
    nodes = {
        let mut restarted = Vec::new();
        for node in nodes {
            restarted.push(node.crash_and_restart(64 << 20).await);
        }
        restarted
    };
    for node in &nodes {
        node.ready().await;
    }
    wait_for_erasure(&nodes).await;
    for (index, node) in nodes.iter().enumerate() {
        assert!(!contains_bytes(node, &erased.0.key.wrapped) && !can_decrypt(node, &erased));
        assert!(can_decrypt(node, &retained[index]), "node {index} lost unrelated evidence");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_can_read_evidence_sealed_by_another() {
    let nodes = cluster(3).await;
    let (_, revision) = opt_in(&nodes[0], 1).await;
    let read = Body::ReadEvidence(ReadEvidence {
        request_id: request_id(),
        namespace: Namespace::default_namespace(),
        tokens: vec![token(1)],
        revision,
        reason: "the person asked for it".to_owned(),
    });
    let outcome = nodes[1].consensus.write(proposal(read), default_deadline()).await;
    let CommandOutcome::Registry { revision: read_at, .. } = outcome.unwrap() else {
        panic!("the read did not record an event");
    };
    for node in &nodes {
        let opened = node.consensus.open_evidence(read_at, default_deadline()).await;
        let opened = opened.unwrap().expect("evidence");
        assert_eq!(opened.statement, "ticked the box 1");
        // `open_evidence` requires the revision of a `ReadEvidence` event. The revision of the
        // opt-in itself returns nothing.
        let unread = node.consensus.open_evidence(revision, default_deadline()).await;
        assert_eq!(unread, Ok(None));
    }
    erase(&nodes[2], 1).await;
    for node in &nodes {
        let opened = node.consensus.open_evidence(read_at, default_deadline()).await;
        assert_eq!(opened, Ok(None), "erased evidence must be unreadable");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicated_data_contains_no_key_that_decrypts_evidence() {
    let nodes = cluster(3).await;
    let (sealed, _) = opt_in(&nodes[0], 1).await;
    let keys = nodes[0].consensus.held_keys();
    let wrapping = keys.iter().find(|key| key.id() == sealed.key.under).unwrap();
    let data_key = wrapping.unwrap_key(&sealed.key).unwrap();
    let own_secret = secrets(&nodes[0]).remove(0);
    for node in &nodes {
        node.consensus.read(default_deadline()).await.unwrap();
        assert!(contains_bytes(node, &sealed.key.wrapped));
        for secret in [&wrapping.secret()[..], &data_key[..], &own_secret[..]] {
            assert!(!contains_bytes(node, secret));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_destroys_the_key_of_a_removed_member() {
    erase_without_the_owner(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_destroys_copies_of_stopped_members_key() {
    erase_without_the_owner(false).await;
}

async fn erase_without_the_owner(remove: bool) {
    let mut nodes = cluster(3).await;
    let (retained, erased) = (opt_in(&nodes[2], 1).await, opt_in(&nodes[2], 2).await);
    let lost = nodes.pop().unwrap().consensus.node_id();
    if remove {
        let (first, operator) = (&nodes[0].consensus, operator());
        first.remove(lost, false, &operator, default_deadline()).await.unwrap();
    }
    erase(&nodes[0], 2).await;
    wait_for_erasure(&nodes).await;
    for node in &nodes {
        assert!(!decrypts(&node.consensus.held_keys(), &erased.0, &erased.0.key));
    }
    assert!(nodes.iter().any(|node| can_decrypt(node, &retained)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_erasure_is_reported_as_pending() {
    let nodes = cluster(1).await;
    for subject in [1, 2] {
        opt_in(&nodes[0], subject).await;
    }
    erase(&nodes[0], 1).await;
    wait_for_erasure(&nodes).await;
    erase(&nodes[0], 2).await;
    let status = nodes[0].consensus.status(default_deadline()).await;
    let report = status.members[0].report.as_ref().unwrap();
    let pending = report.pending_erasure.unwrap();
    assert!(pending.snapshot && pending.purge && pending.rotation, "{pending:?}");
    // The evidence is already unreadable, even though the cleanup is pending.
    assert_eq!(nodes[0].consensus.with_state(refrain_domain::State::evidence_key_count), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restart_with_wrong_sealing_key_destroys_no_keys() {
    let mut nodes = cluster(1).await;
    let retained = opt_in(&nodes[0], 1).await;
    opt_in(&nodes[0], 2).await;
    let before = secrets(&nodes[0]);
    let node = nodes.pop().unwrap().restart_with_sealing_key(9).await;
    node.ready().await;
    erase(&node, 2).await;
    assert!(!can_decrypt(&node, &retained));
    // Key rotation must not succeed with the wrong sealing key. Keep writing for a while, so that
    // an incorrect rotation would have time to finish.
    for subject in 10..20 {
        node.write(subject).await.unwrap();
        sleep(TASK_INTERVAL / 10).await;
    }
    let status = node.consensus.status(default_deadline()).await;
    let report = status.members[0].report.as_ref().unwrap();
    assert!(report.pending_erasure.unwrap().rotation);
    assert_eq!(secrets(&node), before);
    let node = node.restart_with_sealing_key(7).await;
    node.ready().await;
    let nodes = [node];
    wait_for_erasure(&nodes).await;
    assert!(can_decrypt(&nodes[0], &retained));
    assert_ne!(secrets(&nodes[0]), before);
}
