//! Fake `ClusterService`: a canned status, and additions that never complete.

use futures::{StreamExt as _, stream};
use refrain::proto::v1::{cluster_service_server::*, *};
use tonic::{Request, Response};

use super::{
    no_quorum,
    services::{Api, Feed, Reply},
};

#[tonic::async_trait]
impl ClusterService for Api {
    type AddStream = Feed<AddProgress>;

    async fn init(&self, _: Request<InitRequest>) -> Reply<InitResponse> {
        self.response(|_| Ok(InitResponse::default())).await
    }

    /// Repeats the first stage for the address `unreachable:7401`, and otherwise fails to promote.
    async fn add(&self, request: Request<AddRequest>) -> Reply<Self::AddStream> {
        let update = |stage: &str, lag| AddProgress {
            stage: stage.to_owned(),
            lag,
            ..AddProgress::default()
        };
        let updates = if request.into_inner().peer_address == "unreachable:7401" {
            stream::repeat(Ok(update("invited", 0))).boxed()
        } else {
            let stages = ["invited", "promoting"].map(|stage| Ok(update(stage, 0)));
            stream::iter(stages).chain(stream::iter([Err(no_quorum())])).boxed()
        };
        Ok(Response::new(Box::pin(updates.then(|update| async {
            // Each message must be sent before the next one can fail the call.
            tokio::task::yield_now().await;
            update
        }))))
    }

    async fn status(&self, _: Request<StatusRequest>) -> Reply<StatusResponse> {
        self.response(|model| {
            Ok(StatusResponse {
                cluster_id: "c".repeat(32),
                answered_by: "0000000000000001".to_owned(),
                leader_id: "0000000000000001".to_owned(),
                term: 3,
                members: model.members.clone(),
                alarms: model.alarms.clone(),
                feature_level: model.outdated_level.unwrap_or(19),
                ..StatusResponse::default()
            })
        })
        .await
    }

    not_implemented! {
        remove(RemoveRequest) -> RemoveResponse;
        transfer_leader(TransferLeaderRequest) -> TransferLeaderResponse;
        replaced(ReplacedRequest) -> ReplacedResponse;
        upgrade(UpgradeRequest) -> UpgradeResponse;
        reset_time(ResetTimeRequest) -> ResetTimeResponse;
        probe_peer(ProbePeerRequest) -> ProbePeerResponse;
    }
}
