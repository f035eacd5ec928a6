//! The gRPC transport.

pub mod dispatcher;
pub mod encoded;
pub mod typed;

use std::convert::Infallible;

use axum::http;
use futures::future::BoxFuture;
use tonic::{Request, body::Body, codec::Codec, server::Grpc};

use super::{Api, Call, status::Failure};
use crate::limits;

type HttpRequest = http::Request<Body>;
type HttpResult = Result<http::Response<Body>, Infallible>;
pub type Handler = fn(Api, HttpRequest) -> BoxFuture<'static, HttpResult>;

fn grpc<C: Codec>(codec: C) -> Grpc<C> {
    Grpc::new(codec).max_decoding_message_size(limits::MAX_MESSAGE_BYTES)
}

impl Api {
    pub(crate) fn call_of<T>(&self, request: &Request<T>) -> Result<Call, Failure> {
        Ok(self.call(request.metadata().as_ref(), request.extensions())?)
    }

    fn open<T>(&self, request: Request<T>) -> Result<(Call, T), Failure> {
        Ok((self.call_of(&request)?, request.into_inner()))
    }
}
