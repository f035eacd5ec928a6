//! The REST transport, which exposes the same calls as gRPC with JSON bodies.

mod body;
mod body_fields;
mod builder;
mod docs;
pub mod event_stream;
mod openapi;
mod parse_error;
mod preference_map;
mod problem;
mod proposed_change;
mod request;
mod resources;
pub mod responses;
mod route;
mod route_spec;
mod swagger_ui;
#[cfg(test)]
mod tests;
mod transcode;

use axum::{Router, middleware::from_fn, response::IntoResponse as _};
use tower::util::MapRequestLayer;

pub(super) use self::{
    request::read_posted,
    responses::{batch_response, message_response},
    route::Routes,
    route_spec::path_affixes,
};
use super::{
    Api,
    status::{Failure, Transport},
    trace::name_route,
};

/// Returns a router for the REST routes, the HTML pages and the `OpenAPI` document.
pub(super) fn router(api: Api, routes: Routes, pages: Router) -> Router {
    routes
        .router()
        .merge(resources::routes())
        .with_state(api)
        .merge(pages)
        .merge(docs::routes(routes.described()))
        .route_layer(from_fn(event_stream::retry_as_event_stream))
        .route_layer(MapRequestLayer::new(name_route))
        .method_not_allowed_fallback(|| async {
            Failure::from(Transport::MethodNotAllowed).into_response()
        })
}
