//! Passes each gRPC request to its handler in [`rpcs`].

use std::{
    convert::Infallible,
    task::{self, Poll},
};

use axum::http;
use futures::future::{BoxFuture, Either};
use tonic::{body::Body, service::Routes};
use tower::Service;

use super::{HttpRequest, HttpResult};
use crate::{Api, rpcs};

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
