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
mod titles;
mod visitor;

use axum::{
    Router,
    http::StatusCode,
    middleware::from_fn,
    response::Redirect,
    routing::{get, post},
};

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
    (
        "Governance",
        &[
            (&approvals::NAV_ITEM, Icon::CHECK),
            (&overrides::NAV_ITEM, Icon::PAUSE),
        ],
    ),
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
        .route(home::NAV_ITEM.path, get(home::show))
        .route("/console/", get(home::show))
        .merge(person::routes())
        .merge(reports::routes())
        .route(lists::NAV_ITEM.path, get(lists::show).post(lists::undo))
        .route(
            lists::import::PATH,
            get(lists::show).post(lists::import::handle),
        )
        .route(
            lists::scrub::PATH,
            get(lists::show).post(lists::scrub::handle),
        )
        .route(
            namespaces::NAV_ITEM.path,
            get(namespaces::show).post(namespaces::submit),
        )
        .route(namespaces::PREVIEW_PATH, get(namespaces::preview))
        .route("/console/receipts/{revision}", get(receipts::download))
        .route(
            approvals::NAV_ITEM.path,
            get(approvals::show).post(approvals::decide),
        )
        .route(
            overrides::NAV_ITEM.path,
            get(overrides::show).post(overrides::submit),
        )
        .route(
            purposes::NAV_ITEM.path,
            get(purposes::show).post(purposes::submit),
        )
        .route(services::NAV_ITEM.path, get(services::show))
        .route(connectors::NAV_ITEM.path, get(connectors::show))
        .route(anomalies::NAV_ITEM.path, get(anomalies::show))
        .route(audit::NAV_ITEM.path, get(audit::show))
        .route(EXPORT_PATH, get(audit::export).post(audit::export))
        .route(cluster::NAV_ITEM.path, get(cluster::show))
        .route("/console/revision", get(revision))
        .route("/console/sign-in", get(home::show).post(sign_in::submit))
        .route("/console/sign-out", post(sign_in::sign_out))
        .route(sign_in::SSO_PATH, get(sso::begin))
        .route(OIDC_CALLBACK_PATH, get(sso::callback))
        .layer(from_fn(visitor::require_same_origin))
}

/// Returns this node's applied revision. Open pages poll this endpoint to detect changes.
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
