//! The defaults for anonymous visitors. Every page view may request them, so they come from the
//! local state, without a `ReadIndex` check.

use axum::{
    extract::{Path, rejection::PathRejection},
    http::{HeaderValue, header},
    response::{IntoResponse as _, Response},
};
use refrain_api::status::{Failure, Input};
use refrain_authority::Unavailable;
use refrain_domain::Namespace;
use serde_json::Value;

use super::{PageContext, json_response, region, rules::Rules};

pub async fn serve(mut ctx: PageContext, name: Result<Path<String>, PathRejection>) -> Response {
    ctx.for_site = true;
    let name = name.map_or_default(|Path(name)| name);
    match defaults(&ctx, &name) {
        Ok(json) => {
            let mut response = ctx.response(Ok(json_response(&json)));
            let max_age = HeaderValue::from_static("public, max-age=60");
            response.headers_mut().insert(header::CACHE_CONTROL, max_age);
            response
        }
        Err(failure) => ctx.response(Ok(failure.into_response())),
    }
}

fn defaults(ctx: &PageContext, namespace: &str) -> Result<Value, Failure> {
    let names = ctx.pages().published(namespace);
    if names.is_empty() {
        return Err(Input::NotPublished.into());
    }
    let authority = ctx.web.authority();
    // A node is ready only if its latest periodic ReadIndex check succeeded, which bounds the age
    // of its state.
    if !authority.health().borrow().ready {
        return Err(Unavailable::NoQuorum.into());
    }
    let gpc = authority.signal_purposes(&Namespace::parse(namespace)?)?;
    let registry = authority.registry();
    let rules = Rules {
        registry: &registry,
        pages: ctx.pages(),
        namespace,
        published: names.iter().filter_map(|name| registry.get(name)).collect(),
        gpc: &gpc,
        used: &[],
        region: region(ctx),
    };
    Ok(rules.to_json())
}
