//! Cluster administration: bootstrap, membership, gates and health checks.

use futures::stream::BoxStream;
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_proto::{
    health::{HealthCheckRequest, health_check_response::ServingStatus},
    v1,
};
use tokio::time::Instant;

use super::{
    Client,
    error::{Error, Outcome, SideEffect},
    stream::{ResumableStream, StreamTimeouts},
};

impl Client {
    /// Creates a cluster with the first configured endpoint as its only voter.
    ///
    /// This call never fails over, because retrying on another node could create a second cluster.
    pub async fn cluster_init(&self) -> Result<v1::InitResponse, Error> {
        self.call_first(SideEffect::Write, v1::InitRequest {}).await
    }

    /// Adds a node to the cluster.
    ///
    /// The returned stream reports progress and ends after the item with `done` set. If the stream
    /// is interrupted, the client reconnects and the operation resumes.
    ///
    /// The stream yields an error if the new node cannot be reached within the client's deadline.
    /// It also yields an error if the operation makes no progress for longer than the client's
    /// `import_deadline`.
    pub fn cluster_add(
        &self,
        request: v1::AddRequest,
    ) -> BoxStream<'static, Result<v1::AddProgress, Error>> {
        let client = self.clone();
        let import_deadline = self.0.settings.import_deadline;
        let timeouts = StreamTimeouts {
            open: import_deadline,
            idle: import_deadline,
            first_item: None,
            progress: import_deadline,
        };
        Box::pin(async_stream::try_stream! {
            let mut progress = ResumableStream::new(&client, SideEffect::Write, timeouts);
            let mut update = progress.next(&request).await?;
            let mut deadline = Instant::now() + import_deadline;
            loop {
                // Every reconnect repeats the other stages.
                let progressed = update.stage == "catching_up";
                let (done, received_at) = (update.done, Instant::now());
                yield update;
                if done {
                    return;
                }
                deadline = if progressed {
                    Instant::now() + import_deadline
                } else {
                    deadline + received_at.elapsed()
                };
                update = progress.next_before(deadline, &request).await?;
            }
        })
    }

    /// Removes a node from the cluster.
    pub async fn cluster_remove(
        &self,
        request: v1::RemoveRequest,
    ) -> Result<v1::RemoveResponse, Error> {
        let node_id = request.node_id.clone();
        match self.call(SideEffect::Write, request).await {
            // An earlier attempt removed the node, but its response was lost.
            Err(error)
                if error.reason() == "NODE_UNKNOWN" && error.outcome() == Outcome::Unknown =>
            {
                Ok(v1::RemoveResponse { node_id })
            }
            result => result,
        }
    }

    /// Returns the status of every cluster member.
    pub async fn cluster_status(&self) -> Result<v1::StatusResponse, Error> {
        self.call(SideEffect::Read, v1::StatusRequest {}).await
    }

    /// Transfers leadership to the voter whose ID equals or starts with `node_id`.
    ///
    /// If `node_id` is empty, the voter with the most complete log becomes the leader.
    pub async fn transfer_leader(
        &self,
        node_id: &str,
    ) -> Result<v1::TransferLeaderResponse, Error> {
        let request = v1::TransferLeaderRequest { node_id: node_id.to_owned() };
        self.call(SideEffect::Write, request).await
    }

    /// Lists opt-outs that were committed on the first configured endpoint and later overwritten in
    /// its Raft log. This can happen after another node's data directory is restored from an older
    /// copy.
    ///
    /// If `send` is `true`, the opt-outs are resubmitted to the cluster.
    pub async fn replaced(&self, send: bool) -> Result<v1::ReplacedResponse, Error> {
        self.call_first(SideEffect::Write, v1::ReplacedRequest { send }).await
    }

    /// Raises the cluster's feature level to the highest level supported by the node that receives
    /// the call.
    pub async fn cluster_upgrade(&self) -> Result<v1::UpgradeResponse, Error> {
        self.call(SideEffect::Write, v1::UpgradeRequest {}).await
    }

    /// Sets the cluster's time back to the leader's clock, which must agree with this machine's.
    pub async fn cluster_reset_time(&self) -> Result<v1::ResetTimeResponse, Error> {
        let now = Some(SystemClock.now().timestamp());
        self.call(SideEffect::Write, v1::ResetTimeRequest { now }).await
    }

    /// Has the first endpoint ask the node at a peer address which cluster it belongs to.
    pub async fn cluster_probe_peer(
        &self,
        peer_address: &str,
    ) -> Result<v1::ProbePeerResponse, Error> {
        let peer_address = peer_address.to_owned();
        self.call_first(SideEffect::Read, v1::ProbePeerRequest { peer_address }).await
    }

    /// Lists the registered gates. A write is acknowledged only after each of these gates has
    /// applied it or lost its lease.
    pub async fn gates(&self) -> Result<v1::ListGatesResponse, Error> {
        self.call(SideEffect::Read, v1::ListGatesRequest {}).await
    }

    /// Sets the lease duration for gates. An unresponsive gate can delay a write by at most this
    /// duration.
    pub async fn configure_gates(
        &self,
        request: v1::ConfigureGatesRequest,
    ) -> Result<v1::ConfigureGatesResponse, Error> {
        self.call(SideEffect::Write, request).await
    }

    /// Returns whether the first configured endpoint passes a health check.
    ///
    /// `service` selects the check:
    ///
    /// - `"live"`: liveness
    /// - `""`: readiness
    /// - `"links"`: readiness to accept one-click unsubscribes and browser opt-out signals
    /// - the full name of a gRPC service: the status of that service
    pub async fn health(&self, service: &str) -> Result<bool, Error> {
        let request = HealthCheckRequest { service: service.to_owned() };
        let response = self.call_first(SideEffect::Read, request).await?;
        Ok(response.status() == ServingStatus::Serving)
    }
}
