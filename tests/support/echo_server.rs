//! Echo server that allows every check without evaluating it. It runs in a separate process and
//! measures the overhead of gRPC alone.

use std::io::Write as _;
use std::process::{Command, Stdio};

use axum::{body::Bytes, response::IntoResponse, routing::post};
use futures::{StreamExt as _, stream::BoxStream};
use prost::Message;
use refrain_proto::RawCodec;
use refrain_proto::v1::{
    BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, CheckResponse,
    CheckStreamRequest, CheckStreamResponse, Decision, batch_check_item, check_stream_response,
    decision_service_server::{DecisionService, DecisionServiceServer},
};
use tonic::{Request, Response, Status, Streaming, server::Grpc, service::Routes};

use crate::KillOnDrop;

/// Command-line flag that starts the benchmark binary as the echo server.
pub const SERVE: &str = "--echo";

struct EchoService;

fn allow_response() -> CheckResponse {
    CheckResponse {
        decision: Decision::Allow.into(),
        decision_id: "x".repeat(56),
        revision: 1,
        ..CheckResponse::default()
    }
}

#[tonic::async_trait]
impl DecisionService for EchoService {
    async fn check(&self, _: Request<CheckRequest>) -> Result<Response<CheckResponse>, Status> {
        Ok(Response::new(allow_response()))
    }

    async fn batch_check(
        &self,
        _: Request<BatchCheckRequest>,
    ) -> Result<Response<BatchCheckResponse>, Status> {
        Err(Status::internal("batches are routed to `allow_batch`"))
    }

    type CheckStreamStream = BoxStream<'static, Result<CheckStreamResponse, Status>>;

    async fn check_stream(
        &self,
        request: Request<Streaming<CheckStreamRequest>>,
    ) -> Result<Response<Self::CheckStreamStream>, Status> {
        let responses = request.into_inner().map(|message| {
            Ok(CheckStreamResponse {
                correlation_id: message?.correlation_id,
                result: Some(check_stream_response::Result::Ok(allow_response())),
            })
        });
        Ok(Response::new(responses.boxed()))
    }
}

/// A `BatchCheckRequest` whose items are only counted.
#[derive(Clone, PartialEq, Message)]
struct CountedBatch {
    #[prost(message, repeated, tag = "1")]
    items: Vec<()>,
}

/// Answers a batch without the generated messages, as a node does.
async fn allow_batch(request: axum::extract::Request) -> impl IntoResponse {
    let handler = tower::service_fn(|request: Request<Bytes>| async move {
        let batch = CountedBatch::decode(&request.get_ref()[..]);
        let batch = batch.map_err(|error| Status::internal(error.to_string()))?;
        let result = Some(batch_check_item::Result::Ok(allow_response()));
        let one = BatchCheckResponse { results: vec![BatchCheckItem { result }], revision: 0 };
        // Concatenating messages concatenates their lists.
        let all = one.encode_to_vec().repeat(batch.items.len());
        Ok::<_, Status>(Response::new(Bytes::from(all)))
    });
    Grpc::new(RawCodec).unary(handler, request).await
}

/// Prints the listen address to stdout, then serves until the process is killed.
pub fn serve() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        println!("{}", listener.local_addr()?);
        std::io::stdout().flush()?;
        let incoming =
            tonic::transport::server::TcpIncoming::from(listener).with_nodelay(Some(true));
        let routes = Routes::new(DecisionServiceServer::new(EchoService)).into_axum_router();
        let routes = routes.route("/refrain.v1.DecisionService/BatchCheck", post(allow_batch));
        tonic::transport::Server::builder()
            .add_routes(routes.into())
            .serve_with_incoming(incoming)
            .await?;
        Ok(())
    })
}

/// Handle to the echo server process. Kills the process on drop.
pub struct Process {
    pub server: KillOnDrop,
    pub address: String,
}

impl Process {
    pub fn start() -> anyhow::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        let (server, address) =
            KillOnDrop::spawn_and_read_line(command.arg(SERVE).stdin(Stdio::null()));
        Ok(Self { server, address })
    }
}
