//! Fake `ClusterService`.

use futures::{StreamExt as _, stream};
use refrain::proto::v1::{cluster_service_server::*, *};
use tonic::{Code, Request, Response};

use super::{
    error_status,
    services::{Api, Feed, Reply},
};

/// Returns updates that never complete, for the addresses that simulate a stalled operation.
fn without_progress(address: &str) -> Option<Feed<AddProgress>> {
    let update = |stage: &str, lag| AddProgress {
        stage: stage.to_owned(),
        lag,
        ..AddProgress::default()
    };
    let updates = match address {
        "unreachable:7401" => stream::repeat(Ok(update("catching_up", u64::MAX))).boxed(),
        "never-promoted:7401" => {
            let error = error_status(Code::Unavailable, "NO_QUORUM", "not_applied");
            let stages = [
                Ok(update("invited", 0)),
                Ok(update("promoting", 0)),
                Err(error),
            ];
            stream::iter(stages).boxed()
        }
        _ => return None,
    };
    Some(Box::pin(updates.then(|update| async {
        // Each message must be sent before the next one can fail the call.
        tokio::task::yield_now().await;
        update
    })))
}

#[tonic::async_trait]
impl ClusterService for Api {
    type AddStream = Feed<AddProgress>;

    async fn init(&self, _: Request<InitRequest>) -> Reply<InitResponse> {
        self.response(|model| {
            if std::mem::replace(&mut model.initialised, true) {
                let reason = "CLUSTER_ALREADY_INITIALISED";
                return Err(error_status(
                    Code::FailedPrecondition,
                    reason,
                    "not_applied",
                ));
            }
            model.members.push(member(1, "127.0.0.1:7401"));
            Ok(InitResponse {
                cluster_id: "c".repeat(32),
                node_id: model.members[0].node_id.clone(),
            })
        })
        .await
    }

    async fn add(&self, request: Request<AddRequest>) -> Reply<Self::AddStream> {
        let request = request.into_inner();
        if let Some(updates) = without_progress(&request.peer_address) {
            return Ok(Response::new(updates));
        }
        let progress = self
            .response(|model| {
                let known = |existing: &Member| existing.peer_address == request.peer_address;
                if !model.members.iter().any(known) {
                    let number = model.members.len() as u64 + 1;
                    model.members.push(member(number, &request.peer_address));
                }
                let node_id = model.members.last().unwrap().node_id.clone();
                let stages = ["invited", "catching_up", "promoting", "done"];
                Ok(stages.map(|stage| AddProgress {
                    node_id: node_id.clone(),
                    stage: stage.to_owned(),
                    lag: 0,
                    done: stage == "done",
                }))
            })
            .await?
            .into_inner();
        Ok(Response::new(Box::pin(futures::stream::iter(
            progress.map(Ok),
        ))))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Reply<RemoveResponse> {
        let request = request.into_inner();
        self.response(|model| {
            model
                .members
                .retain(|existing| !existing.node_id.starts_with(&request.node_id));
            Ok(RemoveResponse {
                node_id: request.node_id,
            })
        })
        .await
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
                feature_level: 1,
                ..StatusResponse::default()
            })
        })
        .await
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Reply<TransferLeaderResponse> {
        let request = request.into_inner();
        self.response(|_| {
            Ok(TransferLeaderResponse {
                leader_id: request.node_id,
            })
        })
        .await
    }

    async fn replaced(&self, _: Request<ReplacedRequest>) -> Reply<ReplacedResponse> {
        self.response(|_| Ok(ReplacedResponse::default())).await
    }

    async fn upgrade(&self, _: Request<UpgradeRequest>) -> Reply<UpgradeResponse> {
        self.response(|_| Ok(UpgradeResponse { feature_level: 2 }))
            .await
    }
}

fn member(number: u64, peer_address: &str) -> Member {
    Member {
        node_id: format!("{number:016x}"),
        role: "voter".to_owned(),
        peer_address: peer_address.to_owned(),
        client_address: format!("127.0.0.1:{}", 7400 + number * 10),
        reachable: true,
        health: Some(Health {
            ready: true,
            reason: "ok".to_owned(),
        }),
        revision: 12,
        applied_lag: 0,
        log_bytes: 4096,
        snapshot_bytes: 0,
        journal_events: 12,
        state_hash: "ab".repeat(32),
        hash_revision: 0,
        journal_root: "cd".repeat(32),
        version: "0.1.0".to_owned(),
        error: String::new(),
        disk_free_bytes: 1 << 40,
        ..Member::default()
    }
}
