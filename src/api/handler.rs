//! One type for all HTTP handlers, because axum compiles its routing for each handler type.

use std::sync::Arc;

use axum::{extract::Request, handler::Handler, response::Response};
use futures::future::BoxFuture;

type ResponseFuture = BoxFuture<'static, Response>;

/// A handler for a router whose state is `S`.
#[derive(Clone)]
pub struct ErasedHandler<S>(pub(crate) Arc<dyn Fn(S, Request) -> ResponseFuture + Send + Sync>);

/// Erases the type of a handler. This adds no allocation to a request.
pub fn erased<T, S>(handler: impl Handler<T, S, Future = ResponseFuture>) -> ErasedHandler<S> {
    ErasedHandler(Arc::new(move |state, request| handler.clone().call(request, state)))
}

impl<S: Clone + 'static> Handler<(), S> for ErasedHandler<S> {
    type Future = ResponseFuture;

    fn call(self, request: Request, state: S) -> ResponseFuture {
        (self.0)(state, request)
    }
}
