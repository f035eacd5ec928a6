//! Tests for evidence keys, erasure and wrapping key rotation.

use crate::{fixtures::*, limits, *};

fn erase(harness: &mut StateHarness, subjects: &[u8]) -> Reply {
    let body = Body::EraseEvidence(EraseEvidence {
        request_id: harness.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: subjects.iter().map(|n| subject(*n)).collect(),
    });
    harness.send(body)
}

fn erased(reply: Reply) -> (bool, u64, u64) {
    match reply.unwrap() {
        CommandOutcome::Erased { event_id, erased, remaining, .. } => {
            (event_id.is_some(), erased, remaining)
        }
        other => panic!("{other:?}"),
    }
}

fn revisions_with_evidence(state: &State) -> Vec<Revision> {
    (1..=state.revision()).filter(|at| state.evidence_key(*at).is_some()).collect()
}

#[test]
fn erasure_removes_only_subject_evidence() {
    let mut harness = StateHarness::new();
    harness.set(Change::OptIn, &[1], &["sale"]).unwrap();
    harness.set(Change::OptIn, &[2], &["sale"]).unwrap();
    harness.set(Change::OptIn, &[3, 1], &["analytics"]).unwrap();
    harness.set(Change::OptOut, &[4], &["sale"]).unwrap();
    assert_eq!(revisions_with_evidence(&harness.state), [2, 3, 4]);
    assert_eq!(harness.state.evidence_erased_at(), 0);
    let counts = |state: &State| (state.records(), state.subjects());
    let before = counts(&harness.state);

    assert_eq!(erased(erase(&mut harness, &[1])), (true, 2, 0));
    assert_eq!(revisions_with_evidence(&harness.state), [3]);
    assert_eq!(harness.state.evidence_key_count(), 1);
    assert_eq!(counts(&harness.state), before);
    let event = harness.events.last().unwrap();
    assert_eq!(event.kind, EventKind::EvidenceErased);
    let Detail::ErasedEvidence(detail) = &event.detail else { panic!("{event:?}") };
    assert_eq!(detail.revisions, [2, 4]);
    assert!(event.subjects().eq([&subject(1)]));
    assert_eq!(harness.state.evidence_erased_at(), event.revision);
    // The opt-in event still contains the digest of its evidence.
    assert!(harness.events[1].evidence_sha256.is_some());

    // If there is no evidence to erase, neither the revision nor `stale_evidence_keys` changes.
    let (revision, stale) = (harness.state.revision(), harness.state.stale_evidence_keys());
    assert_eq!(erased(erase(&mut harness, &[1])), (false, 0, 0));
    assert_eq!(erased(erase(&mut harness, &[4])), (false, 0, 0));
    assert_eq!(harness.state.revision(), revision);
    assert_eq!(harness.state.stale_evidence_keys(), stale);
}

#[test]
fn evidence_reads_are_audited_until_erasure() {
    let mut harness = StateHarness::new();
    harness.opt_in(&[1], &["sale"]).unwrap();
    let revision = harness.state.revision();
    let read = |harness: &mut StateHarness, number: u8, revision, reason: &str| {
        let body = Body::ReadEvidence(ReadEvidence {
            request_id: harness.next_request_id(),
            namespace: Namespace::default_namespace(),
            tokens: vec![subject(number)],
            revision,
            reason: reason.to_owned(),
        });
        harness.send(body).map_err(|rejection| rejection.reason())
    };
    assert_eq!(read(&mut harness, 1, revision, " "), Err("REASON_REQUIRED"));
    let others = [(2, revision), (1, revision - 1), (1, revision + 1)];
    for (number, revision) in others {
        let result = read(&mut harness, number, revision, "an audit");
        assert_eq!(result, Err("EVIDENCE_UNKNOWN"));
    }
    assert_eq!(harness.state.revision(), revision, "rejected reads must emit no event");
    read(&mut harness, 1, revision, "an audit").unwrap();
    let event = harness.events.last().unwrap();
    let Detail::EvidenceRead(detail) = &event.detail else { panic!("{event:?}") };
    assert_eq!((detail.revision, detail.reason.as_str()), (revision, "an audit"));
    assert!(event.subjects().eq([&subject(1)]));
    erase(&mut harness, &[1]).unwrap();
    let result = read(&mut harness, 1, revision, "an audit");
    assert_eq!(result, Err("EVIDENCE_UNKNOWN"));
}

#[test]
fn large_erasure_reports_remaining_count() {
    let mut harness = StateHarness::new();
    let first = limits::MAX_ERASURES_PER_REQUEST as u64;
    let all = first + 5;
    for _ in 0..all {
        // Alternate with opt-outs so that every opt-in is a change.
        harness.set(Change::OptIn, &[1], &["sale"]).unwrap();
        harness.set(Change::OptOut, &[1], &["sale"]).unwrap();
    }
    assert_eq!(harness.state.evidence_key_count(), all);
    assert_eq!(erased(erase(&mut harness, &[1])), (true, first, all - first));
    assert_eq!(erased(erase(&mut harness, &[1])), (true, all - first, 0));
    assert_eq!(harness.state.evidence_key_count(), 0);
}

#[test]
fn retried_erasure_keeps_newer_evidence() {
    let mut harness = StateHarness::new();
    harness.set(Change::OptIn, &[1], &["sale"]).unwrap();
    let body = Body::EraseEvidence(EraseEvidence {
        request_id: harness.next_request_id(),
        namespace: Namespace::default_namespace(),
        tokens: vec![subject(1)],
    });
    let first = harness.send(body.clone()).unwrap();
    harness.set(Change::OptIn, &[1], &["analytics"]).unwrap();
    assert_eq!(harness.send(body).unwrap(), first);
    assert_eq!(harness.state.evidence_key_count(), 1);
}

/// Returns a sealer with a new wrapping key for the node that the fixtures use.
fn next_sealer() -> Sealer {
    SealingKey::new(&[1; 32]).sealer(0xFEED, &[4; 32])
}

fn rotate(harness: &mut StateHarness, abandoned: &[Revision]) {
    let body = Body::RotateWrappingKey(RotateWrappingKey {
        node_id: 0xFEED,
        since: harness.state.stale_evidence_keys(),
        retired: vec![sealer().id()],
        abandoned: abandoned.to_vec(),
    });
    harness.send(body).unwrap();
}

#[test]
fn unused_wrapping_key_is_retired_then_rejected() {
    let mut harness = StateHarness::new();
    harness.set(Change::OptIn, &[1], &["sale"]).unwrap();
    harness.set(Change::OptIn, &[2], &["sale"]).unwrap();
    assert!(!harness.state.must_rotate(0xFEED));
    erase(&mut harness, &[1]).unwrap();
    assert!(harness.state.must_rotate(0xFEED) && harness.state.must_rotate(7));

    // The other subject's evidence key is still wrapped under the old key.
    rotate(&mut harness, &[]);
    assert!(harness.state.must_rotate(0xFEED) && !harness.state.is_retired(sealer().id()));
    let (found, next) = harness.state.evidence_keys_wrapped_by(sealer().id(), 0);
    assert_eq!(next, None);
    let [(3, key)] = found[..] else { panic!("{found:?}") };
    let rewrapped = sealer().rewrap(&key, &next_sealer(), &[5; 24]).unwrap();
    let rewrap = RewrapEvidence { from: sealer().id(), keys: vec![(2, rewrapped), (3, rewrapped)] };
    let stale = harness.state.stale_evidence_keys();
    harness.send(Body::RewrapEvidence(rewrap.clone())).unwrap();
    // Rewrapping must not restore the erased key. However, the rewrap command adds another copy of
    // that key to the Raft log, so `stale_evidence_keys` increases.
    assert_eq!(revisions_with_evidence(&harness.state), [3]);
    assert_eq!(harness.state.stale_evidence_keys(), stale + 1);
    assert_eq!(harness.state.evidence_key(3), Some(rewrapped));
    // A duplicate or late rewrap is ignored, because the key is no longer wrapped under `from`.
    let late = RewrapEvidence { keys: vec![(3, key)], ..rewrap };
    harness.send(Body::RewrapEvidence(late)).unwrap();
    assert_eq!(harness.state.evidence_key(3), Some(rewrapped));

    rotate(&mut harness, &[]);
    assert!(harness.state.is_retired(sealer().id()) && !harness.state.must_rotate(0xFEED));
    assert!(harness.state.must_rotate(7));
    // An in-flight opt-in that was encrypted under the retired key is rejected.
    let late = harness.set(Change::OptIn, &[3], &["sale"]).unwrap_err();
    assert_eq!(late.reason(), "EVIDENCE_OUTDATED");
    assert_eq!(revisions_with_evidence(&harness.state), [3]);
}

#[test]
fn undecryptable_evidence_does_not_block_rotation() {
    let mut harness = StateHarness::new();
    harness.set(Change::OptIn, &[1], &["sale"]).unwrap();
    harness.set(Change::OptIn, &[2], &["sale"]).unwrap();
    harness.set(Change::OptIn, &[3], &["sale"]).unwrap();
    erase(&mut harness, &[1]).unwrap();
    // Rotation completes only if every evidence key has been either rewrapped or listed in the
    // command as abandoned. Otherwise, evidence added during the rotation could be lost.
    for abandoned in [&[3][..], &[2, 3], &[4], &[3, 5]] {
        rotate(&mut harness, abandoned);
        assert!(harness.state.must_rotate(0xFEED), "{abandoned:?}");
    }
    rotate(&mut harness, &[3, 4]);
    assert!(!harness.state.must_rotate(0xFEED));
    assert_eq!(revisions_with_evidence(&harness.state), [3, 4]);
}

#[test]
fn unstored_evidence_becomes_stale_on_next_erasure() {
    let mut harness = StateHarness::new();
    let set = harness.preference(Change::OptIn, &[1], &["sale"]);
    harness.send(Body::SetPreference(set.clone())).unwrap();
    harness.set(Change::OptIn, &[2], &["sale"]).unwrap();
    assert_eq!(harness.state.stale_evidence_keys(), 0);
    // Three kinds of request leave evidence in the Raft log without storing it in the state: a
    // retry, a redundant opt-in and a rejected write.
    let strays: [fn(&mut StateHarness, SetPreference); 3] = [
        |harness, set| drop(harness.send(Body::SetPreference(set)).unwrap()),
        |harness, _| drop(harness.set(Change::OptIn, &[1], &["sale"]).unwrap()),
        |harness, _| drop(harness.set(Change::OptIn, &[1], &["nothing"]).unwrap_err()),
    ];
    for (n, stray) in (1..).zip(strays) {
        stray(&mut harness, set.clone());
        assert_eq!(harness.state.stale_evidence_keys(), n - 1);
        let restored = State::from_chunks(harness.state.chunks().map(Ok::<_, ()>)).unwrap();
        harness.state = restored;
        // The evidence was not stored but is still in the Raft log, and the state does not track
        // its subject. Every erasure must therefore trigger a log purge, even for a subject with no
        // stored evidence.
        assert_eq!(erased(erase(&mut harness, &[9])), (false, 0, 0));
        assert_eq!(harness.state.stale_evidence_keys(), n);
        assert!(harness.state.must_rotate(7));
    }
    assert_eq!(erased(erase(&mut harness, &[9])), (false, 0, 0));
    assert_eq!(harness.state.stale_evidence_keys(), 3);

    // If a request is retried after its evidence was erased, the retry writes the evidence to the
    // Raft log again. The new copy must immediately be counted as stale, so that the log is purged.
    assert_eq!(erased(erase(&mut harness, &[1])), (true, 1, 0));
    harness.send(Body::SetPreference(set)).unwrap();
    assert_eq!(harness.state.stale_evidence_keys(), 5);
    assert_eq!(revisions_with_evidence(&harness.state), [3]);
}

#[test]
fn evidence_key_scan_is_paginated() {
    let mut harness = StateHarness::new();
    for n in 0..600_u64 {
        let mut set = harness.preference(Change::OptIn, &[0], &["sale"]);
        set.tokens[0].token.bytes[..8].copy_from_slice(&n.to_be_bytes());
        harness.send(Body::SetPreference(set)).unwrap();
    }
    let (mut from, mut all) = (0, Vec::new());
    loop {
        let (found, next) = harness.state.evidence_keys_wrapped_by(sealer().id(), from);
        assert!(found.len() <= limits::REWRAPPED_KEYS);
        all.extend(found.into_iter().map(|(revision, _)| revision));
        let Some(next) = next else { break };
        from = next;
    }
    assert_eq!(all, revisions_with_evidence(&harness.state));
    assert_eq!(all.len(), 600);
    assert_eq!(*harness.state.wrapping_keys(), [(sealer().id(), 600)].into());
}

#[test]
fn evidence_keys_survive_snapshot() {
    let mut harness = StateHarness::new();
    for n in 1..40 {
        harness.set(Change::OptIn, &[n], &["sale"]).unwrap();
    }
    erase(&mut harness, &[5]).unwrap();
    let remaining = revisions_with_evidence(&harness.state);
    rotate(&mut harness, &remaining);
    let chunks: Vec<_> = harness.state.chunks().collect();
    let all_chunks = || chunks.clone().into_iter().map(Ok::<_, ()>);
    let restored = State::from_chunks(all_chunks()).unwrap();
    assert_eq!(revisions_with_evidence(&restored), revisions_with_evidence(&harness.state));
    assert_eq!(restored.evidence_key_count(), 38);
    assert_eq!(restored.evidence_erased_at(), harness.state.evidence_erased_at());
    assert_eq!(restored.stale_evidence_keys(), 1);
    assert!(restored.is_retired(sealer().id()) && !restored.must_rotate(0xFEED));
    assert!(restored.chunks().eq(chunks.iter().cloned()));
    // Restoring fails if any chunk is missing.
    for omitted in 0..chunks.len() {
        let some = all_chunks().enumerate().filter(|(at, _)| *at != omitted);
        assert!(State::from_chunks(some.map(|(_, chunk)| chunk)).is_err(), "{omitted}");
    }
}
