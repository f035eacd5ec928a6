//! The server side of `refrain.js`, which stops a website's tags when a visitor opts out.
//!
//! [`script`] serves the script. It reads [`defaults`] for anonymous visitors and a [`stream`] for
//! signed-in ones, and both contain [`rules`]. [`upload`] records the browser's opt-outs.

pub mod defaults;
mod rules;
pub mod script;
pub mod stream;
pub mod upload;

use axum::{
    http::header,
    response::{IntoResponse as _, Response},
};
use refrain_domain::Region;
use serde_json::Value;

use super::context::PageContext;

/// Returns the visitor's region. An invalid code, such as a CDN's `XX`, counts as unknown.
fn region(ctx: &PageContext) -> Option<Region> {
    Region::parse(ctx.query.get("region")).ok()
}

fn json_response(json: &Value) -> Response {
    let headers = [(header::CONTENT_TYPE, "application/json")];
    (headers, json.to_string()).into_response()
}
