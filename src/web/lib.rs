//! The HTML pages of a node: the console for staff and the preference center for the public.
//!
//! Pages call the same methods of [`Api`] as gRPC and REST, with the same permissions.

mod console;
mod download;
mod fields;
mod linked;
mod preference_center;
mod sanitize;
mod state;

use axum::Router;
use refrain_api::Api;

use self::state::WebState;

/// Returns the routes of all pages. Sessions are encrypted with a key derived from `peer_key`,
/// which gates never receive.
pub fn routes(api: Api, peer_key: &[u8; 32]) -> Router {
    preference_center::routes().merge(console::routes()).with_state(WebState::new(api, peer_key))
}
