//! The console: pages for those who answer for opt-outs, made of the same calls as gRPC and REST.
//!
//! [`visitor`] finds out who looks, and makes calls in that name; [`frame`] is what is around each page. The other files are one page each.

mod anomalies;
mod approvals;
mod audit;
mod cluster;
mod frame;
mod history;
mod home;
mod overrides;
mod person;
mod purposes;
mod services;
pub mod session;
mod sign_in;
mod sign_on;
mod visitor;

use axum::{
    Router,
    middleware::from_fn,
    routing::{get, post},
};

use self::{frame::Place, visitor::Visitor};
use super::Api;
use crate::admission::SIGNED_ON;

/// The menu.
const PLACES: [&Place; 9] = [
    &home::PLACE,
    &person::PLACE,
    &approvals::PLACE,
    &overrides::PLACE,
    &purposes::PLACE,
    &services::PLACE,
    &anomalies::PLACE,
    &audit::PLACE,
    &cluster::PLACE,
];

pub fn routes() -> Router<Api> {
    Router::new()
        .route(home::PLACE.path, get(home::show))
        .route(person::PLACE.path, get(person::show).post(person::show))
        .route("/console/person/opt-out", post(person::stop))
        .route("/console/person/opt-in", post(person::agree))
        .route("/console/person/evidence", post(person::prove))
        .route("/console/person/erase", post(person::forget))
        .route("/console/receipts/{revision}", get(history::download))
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
        .route("/console/audit/events.jsonl", get(audit::export))
        .route(cluster::PLACE.path, get(cluster::show))
        .route("/console/revision", get(revision))
        .route("/console/sign-in", post(sign_in::enter))
        .route("/console/sign-out", post(sign_in::leave))
        .route(sign_on::BEGIN, get(sign_on::begin))
        .route(SIGNED_ON, get(sign_on::end))
        .layer(from_fn(visitor::from_own_pages))
}

/// Up to which event this node has applied the log: an open page asks whether there is anything new.
async fn revision(visitor: Visitor) -> String {
    visitor.api.authority().revision().to_string()
}
