//! Cluster membership calls, sent to followers.

use refrain::proto::v1::{
    InitRequest, ProbePeerRequest, RemoveRequest, ReplacedRequest, ResetTimeRequest, StatusRequest,
    StatusResponse, TransferLeaderRequest, UpgradeRequest,
    cluster_service_client::ClusterServiceClient,
};
use test_support::eventually;
use tonic::Code;

use super::Fixture;
use crate::interfaces::trio::{ADA, AuthChannel, add};

async fn status(client: &ClusterServiceClient<AuthChannel>) -> StatusResponse {
    let response = client.clone().status(StatusRequest {}).await;
    response.unwrap().into_inner()
}

pub async fn membership_changes(fixture: &Fixture) {
    let near = ClusterServiceClient::new(fixture.trio.channel(fixture.near, ADA));
    let far = ClusterServiceClient::new(fixture.trio.channel(fixture.far, ADA));
    let again = near.clone().init(InitRequest {}).await;
    let rejected = again.unwrap_err();
    assert_eq!(rejected.code(), Code::FailedPrecondition, "{rejected:?}");
    assert!(rejected.message().contains("cluster"), "{rejected:?}");

    let spare = fixture.trio.spare().await;
    let stages = add(&near, &spare).await;
    assert!(stages.len() > 1, "{stages:?}");
    // A follower's view of the membership can lag briefly.
    eventually("the other follower lists the new voter", || async {
        let response = status(&far).await.members;
        let mut joined = response.into_iter().filter(|member| member.node_id == spare.id);
        (joined.next()?.role == "voter").then_some(())
    })
    .await;
    let remove = RemoveRequest { node_id: spare.id.clone(), force: false };
    let removed = far.clone().remove(remove).await.unwrap().into_inner();
    assert_eq!(removed.node_id, spare.id);
    eventually("the other follower no longer lists the node", || async {
        let response = status(&near).await.members;
        let gone = response.iter().all(|member| member.node_id != spare.id);
        (gone && response.len() == 3).then_some(())
    })
    .await;

    let none = ReplacedRequest::default();
    let none = near.clone().replaced(none).await.unwrap().into_inner();
    assert_eq!((none.count, none.sent), (0, 0), "{none:?}");
    let now = Some(std::time::SystemTime::now().into());
    let reset = near.clone().reset_time(ResetTimeRequest { now }).await;
    assert!(!reset.unwrap().into_inner().changed);
    let known = status(&far).await;
    let peer_address = known.members[0].peer_address.clone();
    let probed = near.clone().probe_peer(ProbePeerRequest { peer_address }).await;
    assert_eq!(probed.unwrap().into_inner().cluster_id, known.cluster_id);
    // A new cluster starts at the highest feature level, so the upgrade is a no-op.
    let level = near.clone().upgrade(UpgradeRequest {}).await;
    let level = level.unwrap().into_inner().feature_level;
    let response = status(&far).await;
    assert_eq!((response.feature_level, response.waits_for_upgrade), (level, vec![]));

    let own = fixture.trio.nodes[fixture.near].id.clone();
    let hand_over = TransferLeaderRequest { node_id: own.clone() };
    let done = near.clone().transfer_leader(hand_over).await;
    assert_eq!(done.unwrap().into_inner().leader_id, own);
    eventually("the others see the new leader", || async {
        (status(&far).await.leader_id == own).then_some(())
    })
    .await;
}
