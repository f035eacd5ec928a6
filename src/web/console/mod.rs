//! The console: pages for those who answer for opt-outs, made of the same calls as gRPC and REST.
//!
//! [`visitor`] finds out who looks, and makes calls in that name; [`layout`] adds the menu to each page; [`frame`], [`events`],
//! [`changes`] and [`chart`] are pieces that pages share. The other files and folders are one page each.

mod anomalies;
mod approvals;
mod audit;
mod changes;
mod chart;
mod cluster;
mod events;
mod frame;
mod home;
mod layout;
mod lists;
mod namespaces;
mod overrides;
mod person;
mod purposes;
mod receipts;
mod services;
pub mod session;
mod sign_in;
mod sign_on;
mod visitor;

use axum::{
    Router,
    http::StatusCode,
    middleware::from_fn,
    routing::{get, post},
};

use refrain_admission::SIGNED_ON;
use refrain_api::EXPORT_PATH;

use self::{frame::Place, visitor::Visitor};
use super::WebState;

/// The menu.
const PLACES: [&Place; 11] = [
    &home::PLACE,
    &person::PLACE,
    &lists::PLACE,
    &approvals::PLACE,
    &overrides::PLACE,
    &purposes::PLACE,
    &namespaces::PLACE,
    &services::PLACE,
    &anomalies::PLACE,
    &audit::PLACE,
    &cluster::PLACE,
];

pub fn routes() -> Router<WebState> {
    Router::new()
        .route(home::PLACE.path, get(home::show))
        .route("/console/", get(home::show))
        .merge(person::routes())
        .route(lists::PLACE.path, get(lists::show).post(lists::undo))
        .route(
            lists::import::PATH,
            get(lists::show).post(lists::import::take),
        )
        .route(
            lists::scrub::PATH,
            get(lists::show).post(lists::scrub::take),
        )
        .route(
            namespaces::PLACE.path,
            get(namespaces::show).post(namespaces::act),
        )
        .route("/console/receipts/{revision}", get(receipts::download))
        .route(
            approvals::PLACE.path,
            get(approvals::show).post(approvals::decide),
        )
        .route(
            overrides::PLACE.path,
            get(overrides::show).post(overrides::act),
        )
        .route(
            purposes::PLACE.path,
            get(purposes::show).post(purposes::act),
        )
        .route(services::PLACE.path, get(services::show))
        .route(anomalies::PLACE.path, get(anomalies::show))
        .route(audit::PLACE.path, get(audit::show))
        .route(EXPORT_PATH, get(audit::export).post(audit::export))
        .route(cluster::PLACE.path, get(cluster::show))
        .route("/console/revision", get(revision))
        .route("/console/sign-in", get(home::show).post(sign_in::enter))
        .route("/console/sign-out", post(sign_in::leave))
        .route(sign_in::SIGN_ON, get(sign_on::begin))
        .route(SIGNED_ON, get(sign_on::end))
        .layer(from_fn(visitor::from_own_pages))
}

/// Up to which event this node has applied the log: an open page asks whether there is anything new.
async fn revision(visitor: Visitor) -> (StatusCode, String) {
    let authority = visitor.web.authority();
    let is_ready = authority.health().borrow().ready;
    let status = if is_ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, authority.revision().to_string())
}
