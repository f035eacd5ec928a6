//! The web console for privacy officers and other staff. Pages call the same API methods as gRPC
//! and REST.
//!
//! [`visitor`] authenticates the user and makes calls on their behalf, and [`layout`] adds the
//! navigation to each page. [`components`], [`events`], [`changes`] and [`chart`] contain shared
//! rendering code. Most other modules implement one page each.

mod anomalies;
mod approvals;
mod audit;
mod changes;
mod chart;
mod cluster;
mod components;
mod connectors;
mod events;
mod filters;
mod home;
mod icons;
mod identifier_types;
mod layout;
mod lists;
mod namespaces;
mod overrides;
mod person;
mod purposes;
mod receipts;
mod reports;
mod services;
pub mod session;
mod sign_in;
mod site_audits;
mod sso;
mod sso_issuer;
pub mod sso_session;
mod titles;
mod visitor;

use axum::{
    Router,
    http::StatusCode,
    middleware::from_fn,
    response::Redirect,
    routing::{get, post},
};
use refrain_api::handler::erased;

use refrain_api::EXPORT_PATH;
use refrain_auth::OIDC_CALLBACK_PATH;

pub use self::lists::slots::UploadSlots;
use self::{components::NavItem, icons::Icon, visitor::Visitor};
use super::WebState;

/// The navigation menu, in display order: groups of pages, each with its icon.
const MENU: [(&str, &[(&NavItem, Icon)]); 4] = [
    (
        "",
        &[
            (&home::NAV_ITEM, Icon::HOME),
            (&person::NAV_ITEM, Icon::PERSON),
            (&lists::NAV_ITEM, Icon::LIST),
        ],
    ),
    (
        "Compliance",
        &[
            (&reports::NAV_ITEM, Icon::CHART),
            (&services::NAV_ITEM, Icon::SERVICES),
            (&connectors::NAV_ITEM, Icon::PLUG),
            (&anomalies::NAV_ITEM, Icon::PULSE),
            (&audit::NAV_ITEM, Icon::CLOCK),
        ],
    ),
    ("Governance", &[(&approvals::NAV_ITEM, Icon::CHECK), (&overrides::NAV_ITEM, Icon::PAUSE)]),
    (
        "Settings",
        &[
            (&purposes::NAV_ITEM, Icon::TAG),
            (&namespaces::NAV_ITEM, Icon::FOLDER),
            (&cluster::NAV_ITEM, Icon::SERVER),
        ],
    ),
];

pub fn routes() -> Router<WebState> {
    Router::new()
        .route("/", get(async || Redirect::to(home::NAV_ITEM.path)))
        .route(home::NAV_ITEM.path, get(erased(home::show)))
        .route("/console/", get(erased(home::show)))
        .merge(person::routes())
        .merge(reports::routes())
        .route(lists::NAV_ITEM.path, get(erased(lists::show)).post(erased(lists::undo)))
        .route(lists::import::PATH, get(erased(lists::show)).post(erased(lists::import::handle)))
        .route(lists::audit::PATH, get(erased(lists::show)).post(erased(lists::audit::handle)))
        .route(lists::scrub::PATH, get(erased(lists::show)).post(erased(lists::scrub::handle)))
        .route(
            namespaces::NAV_ITEM.path,
            get(erased(namespaces::show)).post(erased(namespaces::submit)),
        )
        .route(namespaces::PREVIEW_PATH, get(erased(namespaces::preview)))
        .route("/console/receipts/{revision}", get(erased(receipts::download)))
        .route(
            approvals::NAV_ITEM.path,
            get(erased(approvals::show)).post(erased(approvals::decide)),
        )
        .route(
            overrides::NAV_ITEM.path,
            get(erased(overrides::show)).post(erased(overrides::submit)),
        )
        .route(purposes::NAV_ITEM.path, get(erased(purposes::show)).post(erased(purposes::submit)))
        .route(services::NAV_ITEM.path, get(erased(services::show)))
        .route(connectors::NAV_ITEM.path, get(erased(connectors::show)))
        .route(anomalies::NAV_ITEM.path, get(erased(anomalies::show)))
        .route(audit::NAV_ITEM.path, get(erased(audit::show)))
        .route(EXPORT_PATH, get(erased(audit::export)).post(erased(audit::export)))
        .route(cluster::NAV_ITEM.path, get(erased(cluster::show)))
        .route("/console/revision", get(erased(revision)))
        .route("/console/sign-in", get(erased(home::show)).post(erased(sign_in::submit)))
        .route("/console/sign-out", post(erased(sign_in::sign_out)))
        .route(sign_in::SSO_PATH, get(erased(sso::begin)))
        .route(OIDC_CALLBACK_PATH, get(erased(sso::callback)))
        .layer(from_fn(visitor::require_same_origin))
}

/// Returns this node's applied revision. Open pages poll this endpoint to detect changes.
async fn revision(visitor: Visitor) -> (StatusCode, String) {
    let authority = visitor.web.authority();
    let is_ready = authority.health().borrow().ready;
    let status = if is_ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, authority.revision().to_string())
}
