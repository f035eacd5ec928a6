//! Unauthenticated routes for the `OpenAPI` document and a self-contained Swagger UI.

use std::sync::{Arc, LazyLock};

use axum::{
    Router,
    extract::Path,
    http::header,
    response::{IntoResponse, Redirect, Response},
    routing::get,
};
use bytes::Bytes;

use super::{
    super::status::{Failure, Transport},
    openapi,
    route::Route,
    swagger_ui,
};

const OPENAPI_PATH: &str = "/openapi.json";

/// Restricts Swagger UI to resources and connections on this node.
const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' \
     'unsafe-inline'; img-src 'self' data:; connect-src 'self'; frame-ancestors 'none'";

pub(super) fn routes(described: Vec<Arc<Route>>) -> Router {
    // Build the document lazily, because most nodes never serve it.
    let text = LazyLock::new(move || {
        openapi::document(&described).map(|document| Bytes::from(document.to_string()))
    });
    let text = Arc::new(text);
    let document = move || async move {
        match &**text {
            Ok(text) => {
                ([(header::CONTENT_TYPE, "application/json")], text.clone()).into_response()
            }
            Err(_) => Failure::Panicked.into_response(),
        }
    };
    Router::new()
        .route(OPENAPI_PATH, get(document))
        .route("/docs", get(|| async { Redirect::permanent("/docs/") }))
        .route("/docs/", get(|| async { static_file("index.html") }))
        .route("/docs/{*file}", get(|Path(file): Path<String>| async move { static_file(&file) }))
}

/// Serves a static Swagger UI file.
fn static_file(name: &str) -> Response {
    match swagger_ui::file(name) {
        Ok(Some((content_type, bytes))) => {
            let headers = [
                (header::CONTENT_TYPE, content_type),
                (header::CONTENT_SECURITY_POLICY, CONTENT_POLICY),
            ];
            (headers, bytes).into_response()
        }
        Ok(None) => Failure::from(Transport::RouteUnknown).into_response(),
        Err(_) => Failure::Panicked.into_response(),
    }
}
