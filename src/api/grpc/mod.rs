//! The gRPC transport.

pub mod dispatcher;
pub mod encoded;
pub mod typed;

use std::convert::Infallible;

use axum::http;
use futures::{FutureExt as _, future::BoxFuture};
use tonic::{
    Request,
    body::Body,
    codec::{Codec, CompressionEncoding::Gzip},
    server::Grpc,
};

use super::{Api, Call, status::Failure};
use crate::limits;

type HttpRequest = http::Request<Body>;
type HttpResult = Result<http::Response<Body>, Infallible>;
pub type Handler = fn(Api, HttpRequest) -> BoxFuture<'static, HttpResult>;

fn grpc<C: Codec>(codec: C) -> Grpc<C> {
    Grpc::new(codec).accept_compressed(Gzip).max_decoding_message_size(limits::MAX_MESSAGE_BYTES)
}

impl Api {
    pub(crate) fn call_of<T>(&self, request: &Request<T>) -> Result<Call, Failure> {
        self.call(request.metadata().as_ref(), request.extensions())
    }

    fn open<T>(&self, request: Request<T>) -> Result<(Call, T), Failure> {
        Ok((self.call_of(&request)?, request.into_inner()))
    }

    /// Like [`Self::open`], but fails before the response begins if the stream would end at once.
    /// gRPC libraries retry a call only until they receive its headers.
    fn open_stream<T>(&self, request: Request<T>) -> Result<(Call, T), Failure> {
        match self.until_streams_end().now_or_never() {
            Some(cause) => Err(cause.into()),
            None => self.open(request),
        }
    }
}
