//! Golden tests. The expected bytes come from the serializers of openraft 0.10.0-alpha.37, which
//! earlier versions use directly. Never regenerate them.

use std::{collections::BTreeMap, time::Duration};

use openraft::{
    EntryPayload,
    raft::{self, AppendError},
};

use super::*;
use crate::raft::types::{
    EncodedCommand, Entry, Membership, Peer, SnapshotMeta, StoredMembership, Types, Vote, log_id,
};

fn golden(name: &str) -> &'static str {
    let lines = include_str!("../../../../tests/golden/raft.txt").lines();
    let mut values = lines.filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    values.next().unwrap()
}

fn stored<T: Wire + PartialEq + std::fmt::Debug>(name: &str, value: &T) {
    assert_eq!(to_json(value).unwrap(), golden(name), "{name}");
    assert_eq!(from_json::<T>(golden(name).as_bytes()).unwrap(), *value);
}

/// Checks both directions, and returns the decoded value.
fn sent<T: Wire>(name: &str, value: &T) -> T {
    let decoded = from_postcard(&hex::decode(golden(name)).unwrap()).unwrap();
    for value in [value, &decoded] {
        assert_eq!(hex::encode(to_postcard(value).unwrap()), golden(name), "{name}");
    }
    decoded
}

fn leader() -> Vote {
    Vote::new_committed(300, u64::MAX - 1)
}

fn candidate() -> Vote {
    Vote::new(301, 2)
}

/// A joint configuration with one learner.
fn members() -> Membership {
    let peer =
        |id| Peer { peer_address: format!("n{id}:7401"), client_address: format!("n{id}:7400") };
    let nodes: BTreeMap<u64, _> = (1..=4).map(|id| (id, peer(id))).collect();
    Membership::new(vec![[1, 2].into(), [2, 3].into()], nodes).unwrap()
}

fn snapshot() -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(log_id(300, 70_000)),
        last_membership: StoredMembership::new(Some(log_id(5, 9)), members()),
    }
}

#[test]
fn stored_values_keep_their_json() {
    stored("stored-vote", &leader());
    stored("stored-uncommitted-vote", &candidate());
    stored("stored-membership", &members());
    stored("stored-snapshot", &snapshot());
    stored("stored-empty-snapshot", &SnapshotMeta::default());
}

#[test]
fn append_requests_keep_their_bytes() {
    let mut request = raft::AppendEntriesRequest::<Types> {
        vote: leader(),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    sent("heartbeat", &request);
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(EncodedCommand(vec![0, 1, 255].into())),
        EntryPayload::Membership(members()),
    ];
    for (index, payload) in (127..).zip(payloads) {
        let log_id = log_id(300, index);
        request.entries.push(Entry { log_id, payload });
    }
    request.prev_log_id = Some(log_id(299, 126));
    request.leader_commit = Some(log_id(298, 120));
    sent("append", &request);
}

#[test]
fn transfer_messages_keep_their_bytes() {
    let request = raft::TransferLeaderRequest::<Types>::new(leader(), 2, Some(log_id(300, 129)));
    sent("transfer", &request);
    let response = |name, response: raft::TransferLeaderResponse<Types>| {
        assert_eq!(sent(name, &response), response);
    };
    response("transfer-accepted", Ok(()));
    let (expected, actual) = (leader(), candidate());
    let error = raft::TransferLeaderError::VoteChanged { expected, actual };
    response("transfer-vote-changed", Err(error));
    let (expected, actual) = (Some(log_id(300, 129)), None);
    let error = raft::TransferLeaderError::LogNotFlushed { expected, actual };
    response("transfer-log-not-flushed", Err(error));
}

#[test]
fn other_messages_keep_their_bytes() {
    let granted = raft::VoteResponse::<Types>::new(candidate(), Some(log_id(300, 128)), true);
    sent("vote-granted", &granted);
    sent("vote-denied", &raft::VoteResponse::<Types>::new(leader(), None, false));
    sent("snapshot", &(leader(), snapshot()));
    sent("snapshot-response", &raft::SnapshotResponse::<Types>::new(leader()));
    sent("confirm", &leader());
    sent("confirm-response", &true);
    sent("silent", &(leader(), Duration::from_millis(1_200)));
    sent("silent-response", &Some((300_u64, 129_u64)));
}

#[test]
fn append_responses_keep_their_bytes() {
    let (previous, last) = (log_id(299, 126), Some(log_id(300, 129)));
    let conflict = AppendError::Conflict { log_id: previous, hint: None };
    for (name, result) in [
        ("append-success", Ok(last)),
        ("append-conflict", Err(conflict)),
        ("append-higher-vote", Err(AppendError::HigherVote(candidate()))),
    ] {
        let response = sent(name, &AppendResponse::new(&result));
        assert_eq!(response.into_result(Some(previous), last).unwrap(), result);
    }
}

#[test]
fn vote_requests_keep_their_bytes() {
    for (name, from) in [("vote", None), ("vote-after-transfer", Some(leader()))] {
        let mut request = raft::VoteRequest::new(candidate(), Some(log_id(300, 129)));
        request.leadership_transfer_from = from;
        let received = sent(name, &VoteRequest::new(&request));
        assert_eq!(received.into_request(leader()).unwrap(), request);
    }
}

#[test]
fn impossible_values_are_rejected() {
    let vote = br#"{"leader_id":{"term":1,"voted_for":null},"committed":false}"#;
    assert!(from_json::<Vote>(vote).is_err());
    assert!(from_json::<Membership>(br#"{"configs":[[1]],"nodes":{}}"#).is_err());
    assert!(AppendResponse::Conflict.into_result(None, None).is_err());
}
