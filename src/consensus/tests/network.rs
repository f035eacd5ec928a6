//! Peer RPC tests: delivery of Raft messages, and rejection of messages for another node or
//! cluster.

use std::time::Duration;

use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use refrain_net::Connector;
use refrain_proto::peer::{Envelope, ReadIndexRequest};
use refrain_telemetry::metrics::Meters;

use super::cluster::{Node, cluster};
use crate::{
    peers::{Peers, network::Network},
    raft::types::{Peer, Vote},
};

/// Returns the connections of a node that has `node`'s cluster ID but is not a member.
pub fn non_member(node: &Node) -> Peers {
    let loss_detector = node.consensus.core.loss_detector.clone();
    let cluster_id = node.consensus.cluster_id();
    Peers::new(Connector::tcp(), 99, cluster_id, loss_detector, Meters::default())
}

async fn link(
    node: &Node,
    to: u64,
) -> <Network as openraft::network::RaftNetworkFactory<crate::raft::types::Types>>::Network {
    let peers = non_member(node);
    let mut network = Network { peers };
    let target = Peer { peer_address: node.peer.clone(), client_address: String::new() };
    network.new_client(to, &target).await
}

fn option() -> RPCOption {
    RPCOption::new(Duration::from_secs(5))
}

/// openraft treats an unimplemented pre-vote as granted, so a denial proves that the request
/// reached the peer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pre_vote_is_denied_while_leader_is_active() {
    let nodes = cluster(3).await;
    let (leader, _) = nodes[0].consensus.leader().unwrap();
    let follower = nodes.iter().find(|node| node.consensus.node_id() != leader).unwrap();
    let mut link = link(follower, follower.consensus.node_id()).await;
    let request = VoteRequest::new(Vote::new(1_000, 99), None);
    let response = link.pre_vote(request, option()).await.unwrap();
    assert!(!response.vote_granted, "{response:?}");
}

/// openraft's default implementation of `transfer_leader` returns `Unreachable` without sending
/// anything. A successful call therefore proves that the request reached the peer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_transfer_request_is_delivered() {
    let nodes = cluster(1).await;
    let mut link = link(&nodes[0], nodes[0].consensus.node_id()).await;
    let request = TransferLeaderRequest::new(Vote::new(0, 99), 98, None);
    link.transfer_leader(request, option()).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn message_for_wrong_node_or_cluster_is_rejected() {
    let nodes = cluster(1).await;
    let mut wrong_node = link(&nodes[0], 12_345).await;
    let request = VoteRequest::new(Vote::new(1, 99), None);
    let error = wrong_node.vote(request.clone(), option()).await.unwrap_err().to_string();
    assert!(error.contains("previously used this address"), "{error}");

    let recall = nodes[0].consensus.core.loss_detector.clone();
    let peers = Peers::new(Connector::tcp(), 99, Some([1; 16]), recall, Meters::default());
    let mut client = peers.client(&nodes[0].peer).unwrap();
    let envelope = Some(Envelope {
        cluster_id: vec![1; 16].into(),
        to: nodes[0].consensus.node_id(),
        from: 99,
        ..Envelope::default()
    });
    let error = client.read_index(ReadIndexRequest { envelope, term: None }).await.unwrap_err();
    assert!(error.message().contains("another cluster"), "{error}");

    let envelope = Some(Envelope {
        cluster_id: nodes[0].consensus.cluster_id().unwrap().to_vec().into(),
        to: nodes[0].consensus.node_id(),
        from: 99,
        ..Envelope::default()
    });
    let error = client.read_index(ReadIndexRequest { envelope, term: None }).await.unwrap_err();
    assert_eq!(error.message(), "REMOVED", "a non-member must not get a read index");
}

/// Operators wipe a node that is reported as removed. A removal may therefore be reported only by a
/// node whose view of the membership is known to be current.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_leader_with_quorum_reports_node_as_removed() {
    let nodes = cluster(3).await;
    let (leader, _) = nodes[0].consensus.leader().unwrap();
    for node in &nodes {
        let id = node.consensus.node_id();
        let peers = non_member(node);
        let envelope = peers.envelope(id);
        let mut client = peers.client(&node.peer).unwrap();
        let result = client.read_index(ReadIndexRequest { envelope, term: None }).await;
        let status = result.unwrap_err();
        let expected = if id == leader { "REMOVED" } else { "NO_QUORUM" };
        assert_eq!(status.message(), expected);
    }
}
