//! The gRPC transport, which exchanges encoded messages with one endpoint.

use std::time::Duration;

use futures::stream;
use http::uri::PathAndQuery;
use prost::bytes::Bytes;
use refrain_proto::{RawCodec, Rpc};
use tonic::{Request, Status, Streaming, client::Grpc};

use super::{
    RESPONSE_BYTES_MAX,
    endpoints::{Channel, Endpoint},
};

/// A request that can be sent repeatedly without being encoded again.
pub(super) struct EncodedCall {
    pub(super) path: &'static str,
    pub(super) message: Bytes,
    pub(super) kind: CallKind,
}

/// The messages of a call that has one result.
pub(super) enum CallKind {
    Unary,
    /// The result is the first item of a streaming response.
    FirstItem,
}

impl EncodedCall {
    pub(super) fn new<Q: Rpc>(request: &Q) -> Self {
        Self { path: Q::PATH, message: request.to_bytes(), kind: CallKind::Unary }
    }

    /// Returns the encoded result, and propagates the timeout to the server.
    pub(super) async fn exchange(
        &self,
        endpoint: &Endpoint,
        limit: Duration,
    ) -> Result<Bytes, Status> {
        let mut grpc = ready(endpoint).await?;
        let (mut request, path) = (self.request(), PathAndQuery::from_static(self.path));
        request.set_timeout(limit);
        if matches!(self.kind, CallKind::FirstItem) {
            let mut items = grpc.streaming(request, path, RawCodec).await?.into_inner();
            let first = items.message().await?;
            return first.ok_or_else(|| Status::unavailable("the stream ended without a response"));
        }
        let response = grpc.client_streaming(request, path, RawCodec).await?;
        Ok(response.into_inner())
    }

    /// Opens a response stream. Sets no `grpc-timeout`, which would limit the stream's lifetime.
    pub(super) async fn open(&self, endpoint: &Endpoint) -> Result<Streaming<Bytes>, Status> {
        let mut grpc = ready(endpoint).await?;
        let path = PathAndQuery::from_static(self.path);
        let response = grpc.streaming(self.request(), path, RawCodec).await?;
        Ok(response.into_inner())
    }

    fn request(&self) -> Request<impl futures::Stream<Item = Bytes> + use<>> {
        Request::new(stream::iter([self.message.clone()]))
    }
}

async fn ready(endpoint: &Endpoint) -> Result<Grpc<Channel>, Status> {
    let mut grpc =
        Grpc::new(endpoint.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
    let not_ready = |error| Status::unknown(format!("Service was not ready: {error}"));
    grpc.ready().await.map_err(not_ready)?;
    Ok(grpc)
}
