//! The gRPC transport, which passes each request to its handler in [`rpcs`].

pub mod encoded;
pub mod typed;

use std::{
    convert::Infallible,
    task::{self, Poll},
};

use axum::http;
use futures::future::{BoxFuture, Either};
use tonic::{Request, body::Body, codec::Codec, server::Grpc, service::Routes};
use tower::Service;

use super::{Api, Call, status::Failure};
use crate::{limits, rpcs};

type HttpRequest = http::Request<Body>;
type HttpResult = Result<http::Response<Body>, Infallible>;
pub type Handler = fn(Api, HttpRequest) -> BoxFuture<'static, HttpResult>;

/// Dispatches the calls of the public API, and passes all other requests to the router.
#[derive(Clone)]
pub struct Dispatcher {
    api: Api,
    routes: Routes,
}

impl Dispatcher {
    pub fn new(api: Api, routes: Routes) -> Self {
        Self { api, routes }
    }
}

impl Service<HttpRequest> for Dispatcher {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<BoxFuture<'static, HttpResult>, <Routes as Service<HttpRequest>>::Future>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: HttpRequest) -> Self::Future {
        match rpcs::grpc_handler(request.uri().path()) {
            Some(handler) => Either::Left(handler(self.api.clone(), request)),
            None => Either::Right(self.routes.call(request)),
        }
    }
}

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
