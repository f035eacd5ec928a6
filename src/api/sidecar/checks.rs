//! Check handling in the sidecar. Checks that the gate cannot decide locally are sent to the
//! cluster with the gate's credentials.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use futures::{StreamExt as _, stream::BoxStream};
use refrain_authority::Unavailable;
use refrain_client::{Cause, Error};
use refrain_config::proxies::Rule;
use refrain_domain::{Registry, Rejection, RejectionKind};
use refrain_proto::{
    envoy::{self, authorization_server::Authorization},
    v1::{self, batch_check_item, check_stream_response, decision_service_server::DecisionService},
};
use tonic::{Code, Request, Response, Status, Streaming};

use super::Sidecar;
use crate::{
    limits,
    proxy::{self, Decider, SignalScope},
    status::{Failure, Input},
};

impl Decider for Sidecar {
    fn rule(&self, name: &str) -> Option<&Rule> {
        self.proxies.get(name)
    }

    fn registry(&self) -> Option<Arc<Registry>> {
        self.gate.registry()
    }

    fn signal_scope(
        &self,
        namespace: &str,
        identifiers: &[v1::Identifier],
        revision: u64,
    ) -> Result<SignalScope, Failure> {
        let scope = self.gate.signal_scope(namespace, identifiers, revision);
        scope.ok_or(Failure::Unavailable(Unavailable::NoQuorum))
    }

    fn warn(&self, message: &str) {
        (self.log)(&format!("warning: {message}"));
    }

    async fn decide(&self, request: v1::CheckRequest) -> Result<v1::CheckResponse, Failure> {
        if let Some(response) = self.gate.answer(&request) {
            self.local_checks.fetch_add(1, Relaxed);
            return Ok(response);
        }
        self.forwarded_checks.fetch_add(1, Relaxed);
        // Box this large future. Otherwise it would enlarge the enclosing future for every check,
        // including those decided locally.
        match Box::pin(self.gate.client().check(request)).await.map_err(|error| error.cause) {
            Ok(allowed) => Ok(allowed.into_answer()),
            Err(Cause::Decided(response)) => Ok(*response),
            Err(Cause::Unanswered(error)) => Err(upstream_failure(&error)),
        }
    }
}

impl Sidecar {
    /// Evaluates a batch. All results must come from the same revision, so either the gate
    /// evaluates every item or the whole batch is forwarded to the cluster.
    pub(super) async fn decide_batch(
        &self,
        batch: v1::BatchCheckRequest,
    ) -> Result<v1::BatchCheckResponse, Failure> {
        let count = batch.items.len();
        if (1..=limits::MAX_BATCH_ITEMS).contains(&count)
            && let Some(responses) = self.gate.answer_all(&batch.items)
        {
            self.local_checks.fetch_add(count as u64, Relaxed);
            let item = |response| v1::BatchCheckItem {
                result: Some(batch_check_item::Result::Ok(response)),
            };
            return Ok(v1::BatchCheckResponse {
                revision: responses[0].revision,
                results: responses.into_iter().map(item).collect(),
            });
        }
        self.forwarded_checks.fetch_add(count as u64, Relaxed);
        Box::pin(self.gate.client().batch(batch.items))
            .await
            .map_err(|error| upstream_failure(&error))
    }
}

/// Converts an error from a cluster call into the failure to return to the caller.
fn upstream_failure(error: &Error) -> Failure {
    let kind = match error.code() {
        Code::InvalidArgument => RejectionKind::Invalid,
        Code::NotFound => RejectionKind::NotFound,
        Code::ResourceExhausted => return Unavailable::Overloaded.into(),
        _ if error.is_temporary() => {
            return Unavailable::from_reason(error.reason())
                .unwrap_or(Unavailable::NoQuorum)
                .into();
        }
        _ => RejectionKind::Precondition,
    };
    Rejection::relayed(error.reason(), error.message().to_owned(), kind).into()
}

/// The sidecar's gRPC decision service. It holds an `Arc` because each response stream needs its
/// own reference to the sidecar.
pub(super) struct Decisions(pub Arc<Sidecar>);

#[tonic::async_trait]
impl DecisionService for Decisions {
    async fn check(
        &self,
        request: Request<v1::CheckRequest>,
    ) -> Result<Response<v1::CheckResponse>, Status> {
        Ok(Response::new(self.0.decide(request.into_inner()).await?))
    }

    async fn batch_check(
        &self,
        request: Request<v1::BatchCheckRequest>,
    ) -> Result<Response<v1::BatchCheckResponse>, Status> {
        Ok(Response::new(self.0.decide_batch(request.into_inner()).await?))
    }

    type CheckStreamStream = BoxStream<'static, Result<v1::CheckStreamResponse, Status>>;

    async fn check_stream(
        &self,
        request: Request<Streaming<v1::CheckStreamRequest>>,
    ) -> Result<Response<Self::CheckStreamStream>, Status> {
        let sidecar = Arc::clone(&self.0);
        let responses = request.into_inner().map(move |message| {
            let sidecar = Arc::clone(&sidecar);
            async move {
                let v1::CheckStreamRequest { correlation_id, check } = message?;
                if correlation_id.len() > limits::MAX_CORRELATION_ID_BYTES {
                    return Err(Failure::from(Input::CorrelationIdInvalid).into());
                }
                let result = Some(
                    match async { sidecar.decide(check.ok_or(Input::CheckRequired)?).await }.await {
                        Ok(response) => check_stream_response::Result::Ok(response),
                        Err(failure) => check_stream_response::Result::Error(failure.into()),
                    },
                );
                Ok(v1::CheckStreamResponse { correlation_id, result })
            }
        });
        Ok(Response::new(responses.buffer_unordered(limits::MAX_STREAM_IN_FLIGHT).boxed()))
    }
}

#[tonic::async_trait]
impl Authorization for Sidecar {
    async fn check(
        &self,
        request: Request<envoy::CheckRequest>,
    ) -> Result<Response<envoy::CheckResponse>, Status> {
        Ok(Response::new(proxy::envoy::handle(self, request.into_inner()).await))
    }
}
