//! An axum service that serves a personalized page only if the person has not opted out of
//! personalization. `GuardLayer` checks each request with Refrain before the handler runs.
//!
//! ```sh
//! refrain serve &
//! cargo run --example guarded_axum -- http://127.0.0.1:7400 127.0.0.1:8080
//! curl -i -H 'x-account: 4711' http://127.0.0.1:8080/recommendations     # 200
//! refrain opt-out --id account:4711 --purpose personalization
//! curl -i -H 'x-account: 4711' http://127.0.0.1:8080/recommendations     # 403
//! curl -i http://127.0.0.1:8080/recommendations                          # 403: no account header
//! ```

use axum::{Extension, Router, extract::Request, response::Response, routing::get};
use refrain::{
    client::{Allowed, Client, guard::GuardLayer, identifier},
    proto::v1::CheckRequest,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let endpoint = arguments.next();
    let listen = arguments.next();
    let client = Client::builder()
        .endpoint(endpoint.unwrap_or_else(|| "http://127.0.0.1:7400".to_owned()))
        .service("recommendations")
        .build()?;
    let guard = GuardLayer::<_, _, fn(_) -> Response>::http(client, build_check);

    // In axum, a layer applies only to the routes added before it. `/recommendations` is guarded,
    // and `/` is not.
    let app = Router::new()
        .route("/recommendations", get(recommendations))
        .layer(guard)
        .route("/", get(async || "This page is public."));
    let listen = listen.unwrap_or_else(|| "127.0.0.1:8080".to_owned());
    let listener = tokio::net::TcpListener::bind(listen).await?;
    println!("listening on {}", listener.local_addr()?);
    axum::serve(listener, app).await?;
    Ok(())
}

/// Builds the check for an HTTP request from the person's account and the purpose. Returning `None`
/// rejects the request.
///
/// A real service would take the account from its session instead of a header.
fn build_check(request: &Request) -> Option<CheckRequest> {
    let account = request.headers().get("x-account")?.to_str().ok()?;
    Some(CheckRequest {
        identifiers: vec![identifier::value("account", account)],
        purpose: "personalization".to_owned(),
        ..Default::default()
    })
}

/// Runs only after the guard has received an ALLOW for this request. The decision is available as a
/// request extension.
async fn recommendations(Extension(allowed): Extension<Allowed>) -> String {
    format!("Picked for you, as of revision {}.\n", allowed.answer().revision)
}
